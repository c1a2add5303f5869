//! Events that windows counted and that this folder does not have.
//!
//! A restore brings no journal, and an old copy of a disk lacks what came after it. Without a note
//! of that, the windows would be too small and still look complete.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::UNIX_EPOCH;

use rand::Rng;
use verdict_config::TimestampMs;
use verdict_windows::Cursor;

use super::{Journal, JournalError, files};

/// The file with the time until which events are lost. Without a time it means "until this start".
const LOST_FILE: &str = "windows.lost";
/// The file with the epoch of the folder's last run.
const EPOCH_FILE: &str = "windows.epoch";
/// The file that holds its own time of creation. A copy of it has another one.
const ORIGINAL_FILE: &str = "windows.original";
/// Maximum distance between an epoch and that of a later run. A random epoch of an older program is
/// this near with a chance of 2^-20.
const LATER_EPOCHS: u64 = 1 << 44;

fn read_number<T: std::str::FromStr>(folder: &Path, name: &str) -> Option<T> {
    std::fs::read_to_string(folder.join(name)).ok()?.parse().ok()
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

/// The epochs of a folder's last run and of this one. Each run adds a random step, so the epoch in
/// a member's cursor shows whether the member has seen a run that the folder has not.
#[derive(Debug)]
pub struct Epochs {
    last: Option<u64>,
    pub current: u64,
    has_seen_later_run: AtomicBool,
}

impl Epochs {
    /// Chooses and stores the epoch of this run.
    pub fn begin(folder: &Path) -> Self {
        let (last, random) = (read_number::<u64>(folder, EPOCH_FILE), rand::rng().next_u64());
        let next = last.map_or(random, |last| last.wrapping_add(1 + (random >> 32)));
        let stored = files::replace_file(folder, EPOCH_FILE, next.to_string().as_bytes());
        // The next start would take an epoch that is not stored for that of a lost run.
        let current = if stored.is_ok() { next } else { random };
        Self { last, current, has_seen_later_run: AtomicBool::new(false) }
    }

    fn is_of_lost_run(&self, epoch: u64) -> bool {
        let is_later = |last: u64| (1..LATER_EPOCHS).contains(&epoch.wrapping_sub(last));
        epoch != self.current && self.last.is_some_and(is_later)
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_run_after_the_copy_counts_as_lost() {
        let [folder, copy] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let before = [(); 2].map(|()| Epochs::begin(folder.path()).current);
        std::fs::copy(folder.path().join(EPOCH_FILE), copy.path().join(EPOCH_FILE)).unwrap();
        let after = [(); 2].map(|()| Epochs::begin(folder.path()).current);

        let [whole, old] = [&folder, &copy].map(|it| Epochs::begin(it.path()));
        assert!(!before.iter().chain(&after).any(|epoch| whole.is_of_lost_run(*epoch)));
        assert!(!before.iter().chain([&old.current]).any(|epoch| old.is_of_lost_run(*epoch)));
        assert!(after.iter().all(|epoch| old.is_of_lost_run(*epoch)));
    }
}
