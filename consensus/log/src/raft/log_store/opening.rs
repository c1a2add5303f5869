//! The opening of a log store. It reads and checks everything once before any of it is used.

use std::io;
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use super::super::types::{LogId, Vote};
use super::super::wire::{LogIdV1, VoteV1, decode_entry};
use super::cache::Cache;
use super::{Inner, LogStore, StoreState, chunks};
use crate::command::EnvelopeError;
use crate::durable::{Durable, LogEngine, Mark, MarkState};
use crate::error::{LogError, Unreadable};
use crate::state_folder::{corruption, io_error, write_whole};

/// The report of opening a log store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct OpenReport {
    pub entries: u64,
    pub last_index: u64,
}

/// Writes the marks of a new folder.
pub fn create_marks(folder: &Path) -> Result<(), LogError> {
    let empty = Mark::new_file(MarkState::default());
    write_whole(folder, "mark", &empty)?;
    write_whole(folder, "committed", &empty)
}

/// Opens the store in a folder on an open engine.
pub fn open(folder: &Path, engine: Arc<dyn LogEngine>) -> Result<(LogStore, OpenReport), LogError> {
    let store_path = folder.join("store");
    let to_log_error = |error: io::Error| open_error(&store_path, error);
    let mark_path = folder.join("mark");
    let mark = Mark::open(&mark_path).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::InvalidData => corruption(
            &mark_path,
            0,
            format!(
                "the mark cannot be read: {}",
                verdict_config::error_messages::plain_io_error(&error)
            ),
        ),
        _ => io_error(&mark_path, error),
    })?;
    let committed = open_committed(folder)?;
    let vote = chunks::read_meta::<VoteV1>(&*engine, chunks::VOTE_KEY).map_err(to_log_error)?;
    let purged =
        chunks::read_meta::<LogIdV1>(&*engine, chunks::PURGED_KEY).map_err(to_log_error)?;
    let purged = purged.map(LogId::from);
    let (last, entries) = check_entries(&*engine, purged).map_err(to_log_error)?;
    let last_index = last.max(purged).map_or(0, |id| id.index);
    check_mark(folder, mark.state, last_index, vote)?;
    let durable = Durable::start(engine, mark).map_err(|error| io_error(folder, error))?;
    let state = StoreState { last, purged, vote: vote.map(Vote::from), cache: Cache::default() };
    let inner = Inner {
        durable: Arc::new(durable),
        state: Mutex::new(state),
        // The file may come from a killed process and not be synced yet.
        committed_durable: AtomicU64::new(0),
        probe: OnceLock::new(),
        purge_limit: OnceLock::new(),
        committed: Mutex::new(committed),
    };
    let store = LogStore { inner: Arc::new(inner) };
    if let Some(purged) = purged {
        // Removes the rest of an interrupted purge.
        store
            .remove(0, purged.index.saturating_add(1), false)
            .map_err(|error| corruption(&store_path, 0, error.to_string()))?;
    }
    Ok((store, OpenReport { entries, last_index }))
}

/// Returns the reason why a store cannot be opened: the disk, corruption, or a newer program.
fn open_error(store: &Path, error: io::Error) -> LogError {
    let newer = error.get_ref().and_then(|inner| inner.downcast_ref::<EnvelopeError>());
    match newer {
        Some(error) => Unreadable::from(error.clone()).into_log_error(store),
        None if error.kind() == io::ErrorKind::InvalidData => {
            corruption(store, 0, verdict_config::error_messages::plain_io_error(&error))
        }
        None => io_error(store, error),
    }
}

/// Opens the file with the last committed entry, or creates an empty one. Without this hint,
/// entries wait until the leader reports them as committed.
fn open_committed(folder: &Path) -> Result<Mark, LogError> {
    let path = folder.join("committed");
    if let Ok(mark) = Mark::open(&path) {
        return Ok(mark);
    }
    write_whole(folder, "committed", &Mark::new_file(MarkState::default()))?;
    Mark::open(&path).map_err(|error| io_error(&path, error))
}

/// Reads every entry after the purge mark and checks that none is missing.
fn check_entries(
    engine: &dyn LogEngine,
    purged: Option<LogId>,
) -> io::Result<(Option<LogId>, u64)> {
    let first = purged.map_or(0, |id| id.index.saturating_add(1));
    let (mut last, mut entries) = (None, 0);
    let mut last_bytes = Vec::new();
    chunks::scan(engine, first, u64::MAX, &mut |index, bytes| {
        if entries == 0 && index != first {
            let detail = format!("the log begins at entry {index}, not at {first}");
            return Err(io::Error::new(io::ErrorKind::InvalidData, detail));
        }
        entries += 1;
        last_bytes.clear();
        last_bytes.extend_from_slice(bytes);
        Ok(true)
    })?;
    if entries > 0 {
        let entry = decode_entry(&last_bytes).map_err(chunks::unreadable)?;
        last = Some(entry.log_id);
    }
    Ok((last, entries))
}

fn check_mark(
    folder: &Path,
    mark: MarkState,
    last_index: u64,
    vote: Option<VoteV1>,
) -> Result<(), LogError> {
    let gap = |detail: String| LogError::Gap { folder: folder.display().to_string(), detail };
    if last_index < mark.index {
        let detail =
            format!("entries {} to {} were acknowledged and are gone", last_index + 1, mark.index);
        return Err(gap(detail));
    }
    let found = vote.map(|vote| (vote.term, vote.node_id, vote.committed));
    let marked = mark.vote.map(|vote| (vote.term, vote.node_id, vote.committed));
    if found < marked {
        let term = mark.vote.map_or(0, |vote| vote.term);
        let detail =
            format!("a vote of term {term} was cast and is gone: the folder is older than it");
        return Err(gap(detail));
    }
    Ok(())
}
