//! Faults of compacted segments in journals and copies, and an erasure that only a copy can serve.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use hyper::Method;
use serde_json::{Value as Json, json};
use tokio::time::Instant;

use super::{CONVERGE_TIMEOUT, FaultRunner, Roles};
use crate::chaos::backups;
use crate::chaos::cluster::POLL_INTERVAL;
use crate::chaos::history::Record;
use crate::chaos::http::ApiRequest;
use crate::chaos::journals::{self, Segment};
use crate::chaos::records::{self, ERASABLE, FLOW, Sought, fetch};
use crate::chaos::schedule::{Fault, Step};

/// Interval between two checks that read many files or records.
pub(super) const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// Time in which the scrub, which rests longer after a larger journal, must have repaired a segment.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(180);
/// Time in which an erasure must reach the searches of the nodes that run.
const ERASURE_TIMEOUT: Duration = Duration::from_secs(30);

impl FaultRunner {
    /// Returns a compacted segment of a node's own journal that has a copy.
    pub(super) async fn choose_segment(&self, node: u64, choice: u64) -> Result<Segment> {
        let until = Instant::now() + CONVERGE_TIMEOUT;
        loop {
            let mut segments = journals::compacted_segments(self.cluster(), node);
            segments.retain(|segment| segment.is_whole_twice(self.cluster()));
            if !segments.is_empty() {
                return Ok(segments.swap_remove(usize::try_from(choice)? % segments.len()));
            }
            ensure!(Instant::now() < until, "node {node} has no compacted segment with a copy");
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    /// Flips a bit of a segment or deletes it, in the journal or in the copy, while its node runs or
    /// is down. A backup follows at once. The nodes must repair the segment by themselves.
    pub(super) async fn damage_segment(&self, step: Step, roles: &Roles) -> Result<()> {
        self.record_fault(step, &[]);
        journals::wait_copied(self.cluster()).await?;
        let owner = if step.choice.is_multiple_of(3) { roles.leader } else { roles.follower };
        let segment = self.choose_segment(owner, step.choice / 12).await?;
        let mut blocks = segment.blocks(self.cluster()).into_iter();
        let is_in_copy = step.fault == Fault::DamagedCopy;
        let (node, path) =
            blocks.find(|(node, _)| (*node != owner) == is_in_copy).context("a file")?;
        let restarts = step.choice % 4 < 2;
        if restarts {
            self.cluster().kill(node);
        }
        if step.choice.is_multiple_of(2) {
            let mut bytes = std::fs::read(&path)?;
            let middle = bytes.len() / 2;
            *bytes.get_mut(middle).context("a byte")? ^= 1;
            std::fs::write(&path, bytes)?;
        } else {
            std::fs::remove_file(&path)?;
        }
        if restarts {
            self.cluster().restart(node).await?;
        }
        // It may fail. If it reports success, it must restore.
        backups::make(&self.shared).await.ok();
        let until = Instant::now() + REPAIR_TIMEOUT;
        while !segment.is_whole_twice(self.cluster()) {
            ensure!(Instant::now() < until, "{} is not repaired", path.display());
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
        Ok(())
    }

    /// Erases a unit while the node with its compacted record is down, and searches for the unit.
    pub(super) async fn erase_while_away(&self, step: Step, roles: &Roles) -> Result<()> {
        self.record_fault(step, &[]);
        let (cluster, away) = (self.cluster(), roles.follower);
        let input = self.decide_for_erasure(away).await?;
        // The first of the next two may have been closed before the decision.
        let compacted = journals::count_compacted(cluster, away);
        let until = Instant::now() + CONVERGE_TIMEOUT;
        while journals::count_compacted(cluster, away) < compacted + 2 {
            ensure!(Instant::now() < until, "node {away} compacts nothing");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        journals::wait_copied(cluster).await?;
        cluster.kill(away);
        self.erase(roles.leader, &input).await?;
        let others = cluster.ids().into_iter().filter(|node| *node != away);
        self.record_searches(others.collect(), &input).await
    }

    /// Decides for a new unit at a node. Returns the input.
    pub(super) async fn decide_for_erasure(&self, node: u64) -> Result<Json> {
        let number = self.shared.recorder.now_us();
        let input = records::input(&format!("{ERASABLE}-away"), number, false);
        let (path, body) = (format!("/v1/decisions/{FLOW}"), json!({ "input": input }));
        fetch(self.cluster(), node, ApiRequest::post(&path, &body)).await.map(|_| input)
    }

    /// Erases the unit of an input at a node.
    pub(super) async fn erase(&self, node: u64, input: &Json) -> Result<()> {
        let path = format!("/v1/units/{}", input["card"].as_str().unwrap_or_default());
        let erasure = ApiRequest { method: Method::DELETE, ..ApiRequest::get(&path) };
        let until = Instant::now() + CONVERGE_TIMEOUT;
        while let Err(error) = fetch(self.cluster(), node, erasure.clone()).await {
            ensure!(Instant::now() < until, "no erasure is accepted: {error:#}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Records what some nodes find of an erased unit, once that is nothing or after a timeout.
    pub(super) async fn record_searches(&self, nodes: Vec<u64>, input: &Json) -> Result<()> {
        let until = Instant::now() + ERASURE_TIMEOUT;
        for node in nodes {
            let sought = loop {
                let sought = records::seek(self.cluster(), node, input).await;
                let is_gone = |all: &Vec<Sought>| all.iter().all(|sought| sought.found == 0);
                if sought.as_ref().is_ok_and(is_gone) || Instant::now() >= until {
                    break sought?;
                }
                tokio::time::sleep(LOOK_INTERVAL).await;
            };
            sought.into_iter().for_each(|sought| self.shared.recorder.add(Record::Sought(sought)));
        }
        Ok(())
    }
}
