//! Events that windows counted and that this folder does not have.
//!
//! A restore brings no journal, and an old copy of a disk lacks what came after it. Without a note
//! of that, the windows would be too small and still look complete.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::UNIX_EPOCH;

use verdict_config::TimestampMs;
use verdict_windows::Cursor;

use super::files::{self, read_number};
use super::{Journal, JournalError};

/// The file with the time until which events are lost. Without a time it means "until this start".
const LOST_FILE: &str = "windows.lost";
/// The file that holds its own time of creation. A copy of it has another one.
const ORIGINAL_FILE: &str = "windows.original";
/// Notes in the folder of a closed journal that it lacks events until its next start. If the folder
/// is absent, that start reports its loss.
///
/// # Errors
/// The disk fails.
pub fn note_lost_events(folder: &Path) -> Result<(), JournalError> {
    if !folder.exists() {
        files::make_folder(folder)?;
        super::loss::note_lost_folder(folder)?;
    }
    files::replace_file(folder, LOST_FILE, b"")
}

/// Notes lost events if a closed journal's files are copies, because the original may have later
/// records. It misses a snapshot of a whole disk, and needs a file system with times of creation.
///
/// # Errors
/// The disk fails.
pub fn note_if_copied(folder: &Path) -> Result<(), JournalError> {
    let path = folder.join(ORIGINAL_FILE);
    let created_ns =
        || Some(path.metadata().ok()?.created().ok()?.duration_since(UNIX_EPOCH).ok()?.as_nanos());
    let stored_ns = read_number::<u128>(folder, ORIGINAL_FILE);
    if stored_ns.zip(created_ns()).is_some_and(|(stored, created)| stored != created) {
        tracing::error!(
            "the state folder is a copy and may lack later records: decisions say windows_partial \
             until such events have left the windows"
        );
        note_lost_events(folder)?;
    }
    // Each start makes a new file, because a copy over an existing one keeps that one's time.
    // Without the file the next start only detects less.
    if files::replace_file(folder, ORIGINAL_FILE, b"").is_ok()
        && let Some(created) = created_ns()
    {
        let _ = std::fs::write(&path, created.to_string());
    }
    Ok(())
}

impl Journal {
    /// Returns true for the first cursor of a member that proves this folder to be an old copy.
    #[must_use]
    pub fn detect_old_copy(&self, cursor: &Cursor) -> bool {
        let epochs = &self.core().windows.epochs;
        epochs.is_of_lost_run(cursor.epoch())
            && !epochs.has_seen_later_run.swap(true, Ordering::Relaxed)
    }

    /// Returns the time until which events are lost, if any are. Blocking.
    #[must_use]
    pub fn lost_until(&self) -> Option<TimestampMs> {
        let stored = || read_number(self.folder(), LOST_FILE).map(TimestampMs);
        let is_noted = self.folder().join(LOST_FILE).exists();
        is_noted.then(|| stored().unwrap_or_else(|| self.record_lost_events()))
    }

    /// Records that events until the present are lost, and returns that time. Blocking.
    pub fn record_lost_events(&self) -> TimestampMs {
        let now = self.core().now();
        let text = now.0.to_string();
        if let Err(error) = files::replace_file(self.folder(), LOST_FILE, text.as_bytes()) {
            tracing::warn!(%error, "the time of lost events cannot be written: check the disk");
        }
        now
    }
}
