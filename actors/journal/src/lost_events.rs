//! Events that windows counted and that this folder does not have.
//!
//! A restore brings no journal, and an old copy of a disk lacks what came after it. Without a note
//! of that, the windows would be too small and still look complete.

use std::path::Path;
use std::str::FromStr;
use std::sync::atomic::Ordering;
use std::time::UNIX_EPOCH;

use verdict_config::TimestampMs;
use verdict_disk::state_files::{WINDOWS_LOST, WINDOWS_ORIGINAL};
use verdict_disk::{Stored, parse_text};
use verdict_windows::Cursor;

use super::{Journal, JournalError, files};

/// Parses a time. Both files are empty until their time is known.
fn parse_time<T: FromStr>(body: &[u8]) -> Result<Option<T>, String> {
    if body.is_empty() { Ok(None) } else { parse_text(body).map(Some) }
}

/// Returns the time until which a closed journal lacks events; `None` if that is its next start.
pub fn noted_until_ms(folder: &Path) -> Option<i64> {
    match WINDOWS_LOST.read(folder, parse_time) {
        Stored::Absent => Some(i64::MIN),
        Stored::Intact(until_ms) => until_ms,
        Stored::Corrupted => None,
    }
}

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
    Ok(WINDOWS_LOST.write(folder, b"")?)
}

/// Notes lost events if a closed journal's files are copies, because the original may have later
/// records. It misses a snapshot of a whole disk, and needs a file system with times of creation.
///
/// # Errors
/// The disk fails.
pub fn note_if_copied(folder: &Path) -> Result<(), JournalError> {
    let path = WINDOWS_ORIGINAL.path(folder);
    let created_ns =
        || Some(path.metadata().ok()?.created().ok()?.duration_since(UNIX_EPOCH).ok()?.as_nanos());
    let stored_ns = WINDOWS_ORIGINAL.read(folder, parse_time::<u128>).intact().flatten();
    if stored_ns.zip(created_ns()).is_some_and(|(stored, created)| stored != created) {
        tracing::error!(
            "the state folder is a copy and may lack later records: decisions say windows_partial \
             until you run `verdict admin losses accept`, or such events have left the windows"
        );
        note_lost_events(folder)?;
    }
    // Each start makes a new file, because a copy over an existing one keeps that one's time.
    // Without the file the next start only detects less.
    if WINDOWS_ORIGINAL.write(folder, b"").is_ok()
        && let Some(created) = created_ns()
    {
        let _ = WINDOWS_ORIGINAL.overwrite(folder, created.to_string().as_bytes());
    }
    Ok(())
}

impl Journal {
    /// Lets the next start accept a copy of this folder. Call it at an orderly stop, if a member that
    /// keeps running has this run's last batch: that member detects a copy that is out of date.
    pub fn allow_move(&self) {
        // If the file stays, a moved node only marks its decisions.
        let _ = std::fs::remove_file(WINDOWS_ORIGINAL.path(self.folder()));
    }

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
        let until_ms = noted_until_ms(self.folder()).unwrap_or_else(|| {
            let now = self.core().now();
            self.store_lost_until(now);
            now.0
        });
        (until_ms != i64::MIN).then_some(TimestampMs(until_ms))
    }

    /// Records that events until a time are lost. Blocking.
    pub fn record_lost_events(&self, until: TimestampMs) {
        self.core().windows.recount.lock().otherwise_lost_ms = None;
        self.store_lost_until(until);
    }

    fn store_lost_until(&self, until: TimestampMs) {
        let text = until.0.to_string();
        if let Err(error) = WINDOWS_LOST.write(self.folder(), text.as_bytes()) {
            tracing::warn!(%error, "the time of lost events cannot be written: check the disk");
        }
    }
}
