//! The journals in the folders of a cluster, read without the program's code.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, bail};
use tokio::time::Instant;
use verdict_config::model::sha256_hex;

use super::cluster::{Cluster, POLL_INTERVAL};
use super::fault_runner::CONVERGE_TIMEOUT;
use super::http::ApiRequest;

/// Time that a copy may be behind its journal, unless its node reports a longer lag.
pub const COPY_LAG: Duration = Duration::from_secs(1);
/// Time that a copy may be behind its journal at most, while the node reaches a member.
pub const COPY_LAG_MAX: Duration = Duration::from_secs(10);
/// A segment of at most this size has no frame.
const EMPTY_BYTES: u64 = 32;
/// The size of a slot in `keys/units`. Its first byte is 1 while it has a key.
const SLOT_BYTES: usize = 128;

/// The folder of a journal, or of its copy.
struct Folder {
    node: u64,
    path: PathBuf,
    is_copy: bool,
    /// The master key, which a journal shares with its copies only.
    master: Vec<u8>,
}

/// Lists a folder. Running nodes delete files at any time, so an error is no entry.
fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn folders(cluster: &Cluster) -> Vec<Folder> {
    let mut found = Vec::new();
    for node in cluster.ids() {
        let data = cluster.dir(node).join("data");
        let owned = entries(&data.join("inherited")).chain([data.join("journal")]);
        // A copy that is set aside has a dot in its name, and nothing reads it.
        let copies = entries(&data.join("copies")).filter(|path| path.extension().is_none());
        let copies = copies.map(|path| (path, true));
        for (path, is_copy) in owned.map(|path| (path, false)).chain(copies) {
            let master = std::fs::read(path.join("keys/master")).ok();
            found.extend(master.map(|master| Folder { node, path, is_copy, master }));
        }
    }
    found
}

/// Returns the size of each segment with frames. A compacted one is whole, and has the largest size.
fn segments(folder: &Path) -> BTreeMap<u64, u64> {
    let describe = |path: PathBuf| {
        let number =
            path.file_name()?.to_str()?.strip_prefix("segment-")?.get(..10)?.parse().ok()?;
        let bytes = match path.extension()?.to_str()? {
            "vi" => u64::MAX,
            "vj" => path.metadata().ok()?.len(),
            _ => return None,
        };
        (bytes > EMPTY_BYTES).then_some((number, bytes))
    };
    let mut found: Vec<(u64, u64)> = entries(folder).filter_map(describe).collect();
    // The last entry of a number wins.
    found.sort_unstable();
    found.into_iter().collect()
}

/// Counts the compacted segments in a node's own journal.
#[must_use]
pub fn count_compacted(cluster: &Cluster, node: u64) -> usize {
    let sizes = segments(&cluster.dir(node).join("data/journal")).into_values();
    sizes.filter(|bytes| *bytes == u64::MAX).count()
}

/// A compacted segment of a journal, in every folder that has it.
pub struct Segment {
    master: Vec<u8>,
    number: u64,
}

/// Returns the compacted segments of a node's own journal.
#[must_use]
pub fn compacted_segments(cluster: &Cluster, node: u64) -> Vec<Segment> {
    let folder = cluster.dir(node).join("data/journal");
    let master = std::fs::read(folder.join("keys/master")).unwrap_or_default();
    let compacted = segments(&folder).into_iter().filter(|(_, bytes)| *bytes == u64::MAX);
    compacted.map(|(number, _)| Segment { master: master.clone(), number }).collect()
}

impl Segment {
    /// Returns its files, each with its node.
    #[must_use]
    pub fn files(&self, cluster: &Cluster) -> Vec<(u64, PathBuf)> {
        let prefix = format!("segment-{:010}", self.number);
        let is_own = |path: &PathBuf| {
            path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(&prefix))
        };
        let mut found = Vec::new();
        for folder in folders(cluster).into_iter().filter(|it| it.master == self.master) {
            found.extend(entries(&folder.path).filter(is_own).map(|path| (folder.node, path)));
        }
        found
    }

    /// Returns the files with its records, without the indexes.
    #[must_use]
    pub fn blocks(&self, cluster: &Cluster) -> Vec<(u64, PathBuf)> {
        let mut files = self.files(cluster);
        files.retain(|(_, path)| path.extension().is_some_and(|extension| extension == "vp"));
        files
    }

    /// Returns whether two nodes have its records, and all that have them have the same bytes.
    #[must_use]
    pub fn is_whole_twice(&self, cluster: &Cluster) -> bool {
        let blocks = self.blocks(cluster);
        let nodes: BTreeSet<u64> = blocks.iter().map(|(node, _)| *node).collect();
        let contents: BTreeSet<_> =
            blocks.iter().map(|(_, path)| std::fs::read(path).ok()).collect();
        nodes.len() >= 2 && contents.len() == 1
    }
}

/// Waits until the loss of any one disk would lose nothing: every journal has an owner and a whole copy
/// that keeps up, and no outbox has an entry.
///
/// # Errors
/// That does not happen in time.
pub async fn wait_copied(cluster: &Cluster) -> Result<()> {
    let until = Instant::now() + CONVERGE_TIMEOUT;
    while let Err(error) = check_copied(cluster).await {
        if Instant::now() >= until {
            return Err(error);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

async fn check_copied(cluster: &Cluster) -> Result<()> {
    for node in cluster.ids() {
        let status = cluster.ask(node, ApiRequest::get("/v1/status")).await;
        let outbox = status.map(|mut status| status.body["outbox"].take());
        if !outbox.as_ref().is_ok_and(|outbox| outbox["entries"] == 0) {
            bail!("the outbox of node {node} stays: {outbox:?}");
        }
    }
    let until = Instant::now() + COPY_LAG;
    let (copies, owned): (Vec<_>, Vec<_>) = folders(cluster).into_iter().partition(|it| it.is_copy);
    if let Some(copy) = copies.iter().find(|copy| owned.iter().all(|it| it.master != copy.master)) {
        bail!("no node has inherited {}", copy.path.display());
    }
    let wanted: Vec<_> = owned.iter().map(|journal| segments(&journal.path)).collect();
    for (journal, wanted) in owned.iter().zip(wanted) {
        let has_all = |copy: &Folder| {
            let found = segments(&copy.path);
            wanted.iter().all(|(number, bytes)| found.get(number) >= Some(bytes))
        };
        let is_other = |copy: &&Folder| copy.master == journal.master && copy.node != journal.node;
        while !copies.iter().filter(is_other).any(has_all) {
            if Instant::now() >= until {
                bail!("{} has no whole copy that keeps up", journal.path.display());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

/// Counts for each unit the journals and copies that have a key of it.
#[must_use]
pub fn count_keys(cluster: &Cluster, units: &[&str]) -> BTreeMap<String, usize> {
    let sha256 = |parts: &[&[u8]]| hex::decode(sha256_hex(&parts.concat())).unwrap_or_default();
    let length = |text: &str| (text.len() as u64).to_le_bytes();
    let mut counts = BTreeMap::new();
    for Folder { path, master, .. } in folders(cluster) {
        let secret = sha256(&[b"verdict journal key 1 hashes", &master[..master.len().min(32)]]);
        let file = std::fs::read(path.join("keys/units")).unwrap_or_default();
        let slots = file.as_chunks::<SLOT_BYTES>().0.iter().filter(|slot| slot[0] == 1);
        let mut live: Vec<&[u8]> = slots.map(|slot| &slot[16..32]).collect();
        live.sort_unstable();
        for unit in units {
            let hash = sha256(&[&secret, &length("unit"), b"unit", &length(unit), unit.as_bytes()]);
            let has_key = live.binary_search(&&hash[..16]).is_ok();
            *counts.entry((*unit).to_owned()).or_default() += usize::from(has_key);
        }
    }
    counts
}

/// Returns the files below a folder whose bytes have a text.
#[must_use]
pub fn files_with(folder: &Path, text: &str) -> Vec<PathBuf> {
    let search = |path: PathBuf| {
        if path.is_dir() {
            return files_with(&path, text);
        }
        let bytes = std::fs::read(&path).unwrap_or_default();
        let first = String::from_utf8_lossy(&bytes).find(text);
        first.map(|_| path).into_iter().collect()
    };
    entries(folder).flat_map(search).collect()
}
