//! Faults of disks: corruption and lack of space.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tokio::time::Instant;
use verdict_config::model::sha256_hex;

use super::{CONVERGE_TIMEOUT, FaultRunner, Roles};
use crate::chaos::cluster::POLL_INTERVAL;
use crate::chaos::history::{Kind, Reply};
use crate::chaos::http::ApiRequest;
use crate::chaos::journals;
use crate::chaos::links::Mode;
use crate::chaos::records::fetch;
use crate::chaos::schedule::Step;

/// Values in a list that is too large for the log.
const LIST_VALUES: u64 = 2_000;
/// Timeout until a node with a corrupted log store is ready or reports why it ends.
const EXIT_TIMEOUT: Duration = Duration::from_secs(20);
/// The size up to which files may grow on a full disk, so that some writes are torn.
const ROOM_BYTES: u64 = 2 << 10;
/// A size that no file of an episode reaches.
const AMPLE_BYTES: u64 = 1 << 40;

/// Returns the number of large objects in a node's blob store, and the names of the corrupted ones.
///
/// # Errors
/// A disk error.
pub fn count_objects(dir: &Path) -> Result<(u64, Vec<String>)> {
    let (mut count, mut damaged) = (0, Vec::new());
    for (name, path) in list_objects(dir)? {
        // Garbage collection may have removed it meanwhile.
        let Ok(bytes) = std::fs::read(path) else { continue };
        count += 1;
        if sha256_hex(&bytes) != name {
            damaged.push(name);
        }
    }
    Ok((count, damaged))
}

fn list_objects(dir: &Path) -> Result<Vec<(String, PathBuf)>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir.join("data/blobs/objects"))? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if name.len() == 64 {
            found.push((name, path));
        }
    }
    Ok(found)
}

/// Flips a bit of a file, truncates it, or empties it.
///
/// # Errors
/// A disk error.
pub fn corrupt_file(path: &Path, choice: u64) -> Result<()> {
    let mut bytes = std::fs::read(path).with_context(|| path.display().to_string())?;
    let place = usize::try_from(choice)? % bytes.len().max(1);
    match choice % 4 {
        0 => bytes.truncate(place),
        1 => bytes.clear(),
        _ => bytes[place] ^= 1 << (choice / 7 % 8),
    }
    // Overwrite the file in place, as a disk fault would, without a rename.
    Ok(std::fs::write(path, bytes)?)
}

fn largest_file(folder: &Path) -> Result<(u64, PathBuf)> {
    let mut largest = (0, folder.to_owned());
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        let found = if entry.file_type()?.is_dir() {
            largest_file(&entry.path())?
        } else {
            (entry.metadata()?.len(), entry.path())
        };
        if found.0 > largest.0 {
            largest = found;
        }
    }
    Ok(largest)
}

impl FaultRunner {
    /// Corrupts two large objects: one at the leader, while a node that was down can fetch it only
    /// from there, and one at the third node, which is killed and must detect the corruption
    /// itself.
    pub(super) async fn damaged_blob(&mut self, step: Step, roles: &Roles) -> Result<()> {
        self.record_fault(step, &[]);
        let away = roles.follower;
        let first = self.put_large(roles.leader).await?;
        self.cluster().kill(away);
        let second = self.put_large(roles.leader).await?;
        let leader = self.wait_for_other_leader(away).await?;
        let third = self.cluster().ids().into_iter().find(|id| ![away, leader].contains(id));
        let third = third.context("a third node")?;
        let file =
            |node, hash: &str| self.cluster().dir(node).join("data/blobs/objects").join(hash);
        for (node, (hash, _)) in [(leader, &second), (third, &first)] {
            let path = file(node, hash);
            // A node that caught up through a snapshot has no file for the object.
            if path.is_file() {
                corrupt_file(&path, step.choice)?;
            }
        }
        self.cluster().links.set((away, third), Mode::Cut);
        self.cluster().links.set((third, away), Mode::Cut);
        self.cluster().spawn(away)?;
        self.wait_until_served(away, second.1, Duration::from_millis(2 * step.hold_ms)).await;
        self.cluster().links.heal();
        self.cluster().kill(third);
        self.cluster().spawn(third)?;
        if !file(away, &second.0).is_file() {
            // The node caught up through a snapshot, so no node requested the object from the
            // leader. The leader verifies it at its next start.
            self.cluster().kill(leader);
            self.cluster().spawn(leader)?;
        }
        let until = Instant::now() + CONVERGE_TIMEOUT;
        for id in self.cluster().ids() {
            loop {
                let (_, damaged) = count_objects(&self.cluster().dir(id))?;
                if damaged.is_empty() {
                    break;
                }
                ensure!(Instant::now() < until, "node {id} does not repair {damaged:?}");
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    /// Changes an object whose value is stored outside the log. Returns its hash and the revision.
    async fn put_large(&mut self, node: u64) -> Result<(String, u64)> {
        self.probes += 1;
        let number = self.probes;
        let value = |value: u64| json!({ "value": format!("large-{number}-{value:012}") });
        let list = json!({ "entries": (0..LIST_VALUES).map(value).collect::<Vec<_>>() });
        let body = json!({
            "request_id": format!("large-{number}-{:x}", self.seed), "why": "probe",
            "changes": [{ "kind": "list", "name": "large", "op": "put", "body": list }],
        });
        let hash = sha256_hex(list.to_string().as_bytes());
        let until = Instant::now() + CONVERGE_TIMEOUT;
        loop {
            match self.client.try_change(Kind::Change, &body, node).await {
                Reply::Ok { body, .. } => {
                    return Ok((hash, body["revision"].as_u64().context("a revision")?));
                }
                other => ensure!(Instant::now() < until, "a large body is not taken: {other:?}"),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns the leader while node `away` is down.
    async fn wait_for_other_leader(&self, away: u64) -> Result<u64> {
        let until = Instant::now() + CONVERGE_TIMEOUT;
        loop {
            if let Some(leader) = self.cluster().leader().await.filter(|leader| *leader != away) {
                return Ok(leader);
            }
            ensure!(Instant::now() < until, "no leader is seen");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits, at most `limit`, until a node serves a revision.
    async fn wait_until_served(&self, node: u64, revision: u64, limit: Duration) {
        let until = Instant::now() + limit;
        while Instant::now() < until {
            let api_request = ApiRequest::get("/v1/status").at_least(revision).within(limit);
            if self.cluster().ask(node, api_request).await.is_ok_and(|answer| answer.status == 200)
            {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Fills the disk of the leader or of a follower, until the node reports it. The repair only frees
    /// the disk, and the node must go on by itself.
    pub(super) async fn disk_full(&self, step: Step, roles: &Roles) -> Result<()> {
        let cluster = self.cluster();
        let node = if step.choice.is_multiple_of(2) { roles.leader } else { roles.follower };
        self.record_fault(step, &[]);

        cluster.kill(node);
        cluster.spawn_limited(node, AMPLE_BYTES)?;
        cluster.wait_ready(node).await?;
        cluster.change_limit(node, ROOM_BYTES)?;

        let until = Instant::now() + CONVERGE_TIMEOUT;
        while fetch(cluster, node, ApiRequest::get("/readyz")).await.is_ok() {
            ensure!(Instant::now() < until, "node {node} stays ready with a full disk");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Flips a bit in a follower's log store. The follower must report the corruption and end, or
    /// not need the data. A follower that does not start is replaced.
    pub(super) async fn flipped_bit(&self, step: Step, roles: &Roles) -> Result<()> {
        self.record_fault(step, &[]);
        journals::wait_copied(self.cluster()).await?;
        self.record_copy_lag(roles.follower).await;
        let (one, at_us) = (roles.follower, self.shared.recorder.now_us());
        self.cluster().kill(one);
        let (length, path) = largest_file(&self.cluster().dir(one).join("data/raft"))?;
        let mut bytes = std::fs::read(&path)?;
        let place = usize::try_from(step.choice.wrapping_mul(7_919) % length.max(1))?;
        bytes[place] ^= 1 << (step.choice % 8);
        std::fs::write(&path, bytes)?;
        self.cluster().spawn(one)?;
        let until = Instant::now() + EXIT_TIMEOUT;
        while Instant::now() < until {
            if let Some((id, log)) = self.cluster().find_ended()
                && id == one
            {
                ensure!(log.contains("VD0"), "node {one} does not say why it ends: {log}");
                self.cluster().kill(one);
                return self.replace_follower(roles, at_us).await;
            }
            let ready = self.cluster().ask(one, ApiRequest::get("/readyz")).await;
            if ready.is_ok_and(|answer| answer.status == 200) {
                tokio::time::sleep(Duration::from_millis(step.hold_ms)).await;
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.cluster().kill(one);
        self.replace_follower(roles, at_us).await
    }
}
