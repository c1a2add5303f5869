//! The choice of the snapshot that a state machine starts from.
//!
//! ```text
//!   choose: reads only ─> the caller checks that the snapshot reaches the beginning of the log
//!   repair: a copy over its corrupted snapshot ─> corrupted snapshots without a copy set aside
//! ```
//!
//! A process may end after each step, or the disk may be full. The remaining files must then
//! suffice for the next start. Therefore a copy is written over its snapshot before anything is
//! renamed. A snapshot is set aside only if another one replaces it. Files of a newer program are
//! never changed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use verdict_config::Code;

use super::replicated_state::ReplicatedState;
use super::snapshot_file;
use crate::error::{LogError, Unreadable};
use crate::state_folder::{io_error, numbered};

const SUFFIX: &str = ".vraft";
/// The suffix of snapshots that were set aside.
const ASIDE: &str = ".vraft.corrupted";

/// The snapshot that was chosen, with the repairs that the folder needs.
#[derive(Debug, Default)]
pub struct SnapshotChoice {
    /// The newest valid state.
    pub state: Option<ReplicatedState>,
    /// The number of snapshots that are corrupted, or missing although their copy exists.
    pub corrupted: u64,
    /// The index of the newest valid state.
    index: u64,
    /// The bytes of the copy that must replace its snapshot.
    copy: Option<Vec<u8>>,
    /// Corrupted snapshots without a valid copy, newer than the chosen one.
    unusable: Vec<PathBuf>,
    /// Whether an earlier start has set a snapshot aside.
    has_aside: bool,
}

/// A state with its valid bytes, or `None` if they are absent or corrupted.
type Whole = Option<(ReplicatedState, Vec<u8>)>;

/// Reads a snapshot or a copy.
///
/// # Errors
/// The disk failed, or a newer program wrote the file.
fn read_whole(path: &Path) -> Result<Whole, LogError> {
    match snapshot_file::read(path)? {
        Ok(read) => Ok(Some(read)),
        Err(Unreadable::Damaged(detail)) => {
            let code = Code::StateDamaged;
            tracing::error!(%code, path = %path.display(), detail, "a snapshot is corrupted");
            Ok(None)
        }
        Err(newer) => Err(newer.into_log_error(path)),
    }
}

/// Finds the newest valid state in a snapshot or its copy, without changing anything.
///
/// # Errors
/// The disk failed, or a newer program wrote the file that would be chosen.
pub fn choose(folder: &Path) -> Result<SnapshotChoice, LogError> {
    let files = |prefix| numbered(folder, prefix, SUFFIX).map(BTreeMap::from_iter);
    let (snapshots, copies) = (files(snapshot_file::SNAPSHOT)?, files(snapshot_file::COPY)?);
    let has_aside = !numbered(folder, snapshot_file::SNAPSHOT, ASIDE)?.is_empty();
    let mut choice = SnapshotChoice { has_aside, ..SnapshotChoice::default() };
    let indexes: BTreeSet<u64> = snapshots.keys().chain(copies.keys()).copied().collect();
    for index in indexes.into_iter().rev() {
        let read = |files: &BTreeMap<u64, PathBuf>| match files.get(&index) {
            Some(path) => read_whole(path),
            None => Ok(None),
        };
        choice.index = index;
        if let Some((state, _)) = read(&snapshots)? {
            choice.state = Some(state);
            return Ok(choice);
        }
        choice.corrupted += 1;
        if let Some((state, bytes)) = read(&copies)? {
            (choice.state, choice.copy) = (Some(state), Some(bytes));
            return Ok(choice);
        }
        choice.unusable.extend(snapshots.get(&index).cloned());
    }
    Ok(choice)
}

impl SnapshotChoice {
    /// Returns whether there were snapshots and none of them is valid.
    pub fn is_lost(&self) -> bool {
        self.state.is_none() && (self.corrupted > 0 || self.has_aside)
    }

    /// Returns the index of the last entry in the state.
    pub fn last_index(&self) -> Option<u64> {
        self.state.as_ref()?.last_applied.map(|id| id.index)
    }

    /// Repairs the folder so that a later start chooses the same state. Returns the file of that
    /// state.
    ///
    /// # Errors
    /// The disk failed. The folder can still be opened again.
    pub fn repair(&mut self, folder: &Path) -> Result<Option<PathBuf>, LogError> {
        if self.state.is_none() {
            return Ok(None);
        }
        if let Some(bytes) = self.copy.take() {
            snapshot_file::write(folder, self.index, &bytes)?;
            tracing::warn!(self.index, "a corrupted snapshot was replaced by its copy");
        }
        // A later start must not fall back to them.
        for path in self.unusable.drain(..) {
            let mut aside = path.clone().into_os_string();
            aside.push(".corrupted");
            fs::rename(&path, &aside).map_err(|source| io_error(&path, source))?;
        }
        Ok(Some(folder.join(snapshot_file::name(self.index))))
    }
}

#[cfg(test)]
mod tests;
