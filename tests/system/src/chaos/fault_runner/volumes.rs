//! Faults of whole volumes: a stall, a clone, losses in turn, and a loss beside a slow holder.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tokio::time::Instant;
use verdict_harness::launcher::{self, Node};
use verdict_harness::ports::PortBlock;

use super::segments::LOOK_INTERVAL;
use super::{CONVERGE_TIMEOUT, FaultRunner, Roles};
use crate::chaos::cluster::KEY;
use crate::chaos::history::Record;
use crate::chaos::http::{ApiRequest, ask};
use crate::chaos::journals::{self, COPY_LAG_MAX};
use crate::chaos::links::Mode;
use crate::chaos::records::fetch;
use crate::chaos::schedule::Step;

/// Copies a folder with its permissions.
pub(super) fn copy_folder(from: &Path, to: &Path) -> Result<()> {
    let output = Command::new("cp").arg("-a").args([from, to]).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Checks that the node at an address is not ready, and refuses a decision with 503 and a code.
async fn check_left(address: &str) -> Result<()> {
    let ready = ask(address, KEY, ApiRequest::get("/readyz")).await.map(|it| it.status);
    ensure!(ready == Ok(503), "/readyz gives {ready:?}");
    let body = json!({ "test": true, "input": { "amount": 1 } });
    let decided = ask(address, KEY, ApiRequest::post("/v1/decisions/pay", &body)).await;
    let decided = decided.map(|it| (it.status, it.body["code"].is_string()));
    ensure!(decided == Ok((503, true)), "a decision gives {decided:?}");
    Ok(())
}

impl FaultRunner {
    /// Waits until a node has left the service, and records whether it has.
    pub(super) async fn record_leaving(&self, step: Step, node: u64, address: &str) {
        let until = Instant::now() + CONVERGE_TIMEOUT;
        let mut left = check_left(address).await;
        while left.is_err() && Instant::now() < until {
            tokio::time::sleep(LOOK_INTERVAL).await;
            left = check_left(address).await;
        }
        self.record_distrust(step, node, left);
    }

    fn record_distrust(&self, step: Step, node: u64, left: Result<()>) {
        let fault = step.fault.name().to_owned();
        let failure = left.err().map(|error| format!("{error:#}"));
        self.shared.recorder.add(Record::Distrusted { fault, node, failure });
    }

    /// Stalls the syncs of a node until it has left the service. The repair ends the stall.
    pub(super) async fn stall_disk(&self, step: Step, roles: &Roles) -> Result<()> {
        self.record_fault(step, &[]);
        let node = if step.choice.is_multiple_of(2) { roles.leader } else { roles.follower };
        self.cluster().set_stalled(node, true)?;
        self.record_leaving(step, node, &self.cluster().address(node)).await;
        Ok(())
    }

    /// Starts a clone of a follower's volume beside the follower. The clone must leave the service.
    pub(super) async fn clone_volume(&self, step: Step) -> Result<()> {
        self.record_fault(step, &[]);
        let cluster = self.cluster();
        cluster.share_secret().await?;
        let original = self.roles(step.choice).await?.follower;
        let folder = tempfile::tempdir_in(cluster.dir(original).parent().context("a folder")?)?;
        let (from, to) = (cluster.dir(original), folder.path().join("clone"));
        cluster.terminate(original).await?;
        copy_folder(&from, &to)?;
        cluster.restart(original).await?;
        let ports = PortBlock::claim()?;
        let address = format!("127.0.0.1:{}", ports.first() + 1);
        let settings = std::fs::read_to_string(to.join("node.toml"))?;
        let relocate = |line: &str| match line.split_once(" = ") {
            Some(("data_dir", _)) => format!("data_dir = {:?}\n", to.join("data")),
            Some(("address", value)) if value != "\"off\"" => format!("address = {address:?}\n"),
            Some(("peer_address", _)) => {
                format!("peer_address = '127.0.0.1:{}'\n", ports.first() + 2)
            }
            _ => format!("{line}\n"),
        };
        std::fs::write(to.join("node.toml"), settings.lines().map(relocate).collect::<String>())?;
        let clone = Node::new(original, &to, &address, KEY);
        clone.spawn(launcher::command(cluster.program()))?;
        self.record_leaving(step, original, &address).await;
        // A node that starts is not ready either, so it must also stay out.
        tokio::time::sleep(Duration::from_millis(2 * step.hold_ms)).await;
        self.record_leaving(step, original, &address).await;
        let ready = fetch(cluster, original, ApiRequest::get("/readyz")).await;
        ready.map(drop).context("the original has left in place of its clone")
    }

    /// Waits until a node names its holder. After a restart, its first push may come later than its readiness.
    async fn holder_of(&self, node: u64) -> Result<u64> {
        let until = Instant::now() + CONVERGE_TIMEOUT;
        loop {
            let status = fetch(self.cluster(), node, ApiRequest::get("/v1/status")).await?;
            if let Some(holder) = status["runtime"]["journal"]["copy"]["holder"].as_u64() {
                return Ok(holder);
            }

            ensure!(Instant::now() < until, "node {node} names no holder");
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    /// Replaces the volume of a node, and then that of its holder. In between the operator waits only
    /// until all nodes are ready.
    pub(super) async fn lose_volumes_in_turn(&self, step: Step) -> Result<()> {
        self.record_fault(step, &[]);
        self.cluster().share_secret().await?;
        journals::wait_copied(self.cluster()).await?;
        let first = self.roles(step.choice).await?.follower;
        for node in [first, self.holder_of(first).await?] {
            self.replace_volume(node).await?;
            for other in self.cluster().ids() {
                self.cluster().wait_ready(other).await?;
            }
        }
        Ok(())
    }

    /// Destroys a node with its folder, and starts an empty one with its name.
    pub(super) async fn replace_volume(&self, node: u64) -> Result<()> {
        self.record_copy_lag(node).await;
        self.shared.recorder.add(Record::Destroyed { node, at_us: self.shared.recorder.now_us() });
        self.cluster().remove_node(node);
        std::fs::remove_dir_all(self.cluster().dir(node).join("data"))?;
        self.cluster().start_successor(node).await.map(drop)
    }

    /// Records the lag of its copy that a node reports, which is what its loss may cost.
    pub(super) async fn record_copy_lag(&self, node: u64) {
        let at_us = self.shared.recorder.now_us();
        let status = fetch(self.cluster(), node, ApiRequest::get("/v1/status")).await;
        let lag_ms = status.ok().and_then(|it| it["runtime"]["journal"]["copy"]["lag_ms"].as_u64());
        if let Some(lag_ms) = lag_ms {
            self.shared.recorder.add(Record::CopyLag { node, at_us, lag_ms });
        }
    }

    /// Returns whether a node has a recent copy at another member than the slow one.
    async fn has_passed_over(&self, (node, slow): (u64, u64)) -> bool {
        let status = fetch(self.cluster(), node, ApiRequest::get("/v1/status")).await;
        let copy = status.unwrap_or_default()["runtime"]["journal"]["copy"].clone();
        let is_recent = |lag_ms| Duration::from_millis(lag_ms) < COPY_LAG_MAX / 2;
        copy["holder"] != slow && copy["lag_ms"].as_u64().is_some_and(is_recent)
    }

    /// Delays the link from a node to its holder for longer than any copy may lag, and destroys the
    /// node. It must have continued with the third member.
    pub(super) async fn slow_holder(&self, step: Step, roles: &Roles) -> Result<()> {
        self.record_fault(step, &[]);
        journals::wait_copied(self.cluster()).await?;
        let mut slow = (roles.follower, self.holder_of(roles.follower).await?);
        if slow.1 == roles.leader {
            // Behind a slow link to the leader it would acknowledge no change.
            let other = roles.others.iter().find(|other| **other != roles.follower);
            let other = *other.context("a third node")?;
            slow = (other, self.holder_of(other).await?);
        }
        self.cluster().links.set(slow, Mode::Delay { ms: 2_500, jitter_ms: 500 });
        tokio::time::sleep(COPY_LAG_MAX + Duration::from_millis(step.hold_ms)).await;
        // The next holder first needs the keys and the flows, which takes long on a busy machine.
        let until = Instant::now() + CONVERGE_TIMEOUT;
        while !self.has_passed_over(slow).await {
            ensure!(Instant::now() < until, "node {} stays with its slow holder", slow.0);
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
        self.record_copy_lag(slow.0).await;
        let at_us = self.shared.recorder.now_us();
        self.cluster().kill(slow.0);
        self.cluster().links.heal();
        let roles = Roles { leader: roles.leader, follower: slow.0, others: roles.others.clone() };
        self.replace_follower(&roles, at_us).await
    }
}
