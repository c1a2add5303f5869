//! Blobs that hold large object values outside the log. They are loaded before an entry is applied.
//!
//! An entry refers to a blob by hash and length. Applying an entry is a pure function of the state,
//! the entry and its blobs. A hash allows only one blob, so that every node applies the same value.
//! A node that lacks a blob waits with that entry and continues to serve the applied state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use openraft::EntryPayload as Content;

use super::entry::EntryCommand;
use super::log_store::LogStore;
use super::types::{Entry, LogId};
use crate::command::{BlobRef, ChangeSet, Command, EnvelopeError};

/// The number of entries read at once.
const READ_ENTRIES: u64 = 256;

/// The storage of blobs. Its functions block, and they verify the hash of what they return.
pub trait BlobLoader: Send + Sync {
    /// Loads a blob that this node has and that is not corrupted.
    fn load(&self, blob: BlobRef) -> Option<Vec<u8>>;

    /// Loads a blob like `load`, or fetches it from other nodes. Returns `None` if no node has
    /// provided it yet.
    fn fetch(&self, blob: BlobRef) -> Option<Vec<u8>>;
}

/// Loaded blobs.
pub type Blobs = BTreeMap<BlobRef, Vec<u8>>;

/// The error of an entry that was not applied. The state is unchanged.
#[derive(Debug, PartialEq, Eq)]
pub enum ApplyError {
    /// The entry was written by a newer program or is corrupted.
    Unreadable(EnvelopeError),
    /// These blobs must be loaded first.
    Missing(BTreeSet<BlobRef>),
}

impl From<EnvelopeError> for ApplyError {
    fn from(error: EnvelopeError) -> Self {
        Self::Unreadable(error)
    }
}

impl std::fmt::Display for ApplyError {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Unreadable(error) => error.fmt(formatter),
            Self::Missing(blobs) => write!(formatter, "{} bodies are not here", blobs.len()),
        }
    }
}

impl std::error::Error for ApplyError {}

/// Iterates over the blobs that a change set refers to and does not contain.
pub fn missing(set: &ChangeSet) -> impl Iterator<Item = BlobRef> + '_ {
    set.changes.iter().filter(|change| change.body.is_none()).filter_map(|change| change.blob)
}

/// Fills in values from loaded blobs, and returns the references without a blob.
pub fn fill(set: &mut ChangeSet, blobs: &Blobs) -> BTreeSet<BlobRef> {
    for change in &mut set.changes {
        if let (None, Some(stored)) = (&change.body, change.blob) {
            change.body = blobs.get(&stored).cloned();
        }
    }
    missing(set).collect()
}

/// Loads blobs, with `from_peers` also from other nodes. Blocking.
pub fn load(
    store: Option<&Arc<dyn BlobLoader>>,
    wanted: &BTreeSet<BlobRef>,
    from_peers: bool,
) -> Blobs {
    let Some(store) = store else { return Blobs::new() };
    let load_one = |blob: &BlobRef| {
        let found = store.load(*blob).or_else(|| from_peers.then(|| store.fetch(*blob)).flatten());
        found.map(|bytes| (*blob, bytes))
    };
    wanted.iter().filter_map(load_one).collect()
}

/// Returns the blobs that an entry refers to.
fn blobs_of_entry(entry: &Entry) -> BTreeSet<BlobRef> {
    let Content::Normal(payload) = &entry.payload else { return BTreeSet::new() };
    // Commands of format 1 have no blobs and are by far the most frequent.
    let second = [b"VDCM".as_slice(), &[2, 0]].concat();
    if !payload.0.windows(second.len()).any(|window| window == second) {
        return BTreeSet::new();
    }
    let Ok(EntryCommand::Changes { commands, .. }) = EntryCommand::decode(payload) else {
        return BTreeSet::new();
    };
    let mut named = BTreeSet::new();
    for bytes in commands {
        if let Ok(Command::Propose(propose)) = Command::decode(&bytes) {
            named.extend(missing(&propose.change_set));
        }
    }
    named
}

/// Returns the last committed entry that can be applied with the blobs on this node. Opening the
/// log applies no further. Missing blobs are fetched once the node runs.
pub fn last_applicable(
    log: &LogStore,
    store: Option<&Arc<dyn BlobLoader>>,
    applied: Option<LogId>,
) -> std::io::Result<Option<LogId>> {
    let committed = log.committed();
    let (Some(store), Some(last)) = (store, committed) else { return Ok(committed) };
    let mut reached = applied;
    let mut next = applied.map_or(0, |id| id.index.saturating_add(1));
    while next <= last.index {
        let end = next.saturating_add(READ_ENTRIES).min(last.index.saturating_add(1));
        let entries = log.read(next, end, usize::MAX)?;
        let Some(newest) = entries.last() else { break };
        next = newest.log_id.index.saturating_add(1);
        for entry in &entries {
            if blobs_of_entry(entry).iter().any(|blob| store.load(*blob).is_none()) {
                return Ok(reached);
            }
            reached = Some(entry.log_id);
        }
    }
    Ok(committed)
}
