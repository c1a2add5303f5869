//! Free space on the journal's disk.
//!
//! The journal stops before the disk is full, so that the log keeps working and the node can start
//! again. It drops no record that the settings retain.

use std::path::Path;

use super::core::JournalCore;
use super::policy::RetentionFile;
use super::{JournalError, files};

/// Maximum bytes that the journal leaves free. With smaller segments it leaves one segment.
const RESERVE_BYTES_MAX: u64 = 32 << 20;

/// The id index leaves this many times the room that a new segment needs.
const INDEX_MARGIN: u64 = 3;

const NO_RESERVE: &str = "No space left on device beside the reserve";

/// Returns the free bytes that a new segment needs, with the reserve.
fn needed_bytes(segment_bytes: u64) -> u64 {
    segment_bytes + segment_bytes.min(RESERVE_BYTES_MAX)
}

/// Returns the free bytes that a journal needs if this failure was its refusal of a new segment.
#[must_use]
pub fn room_to_resume(failure: &str, segment_bytes: u64) -> Option<u64> {
    failure.contains(NO_RESERVE).then(|| needed_bytes(segment_bytes))
}

/// Returns the free bytes of a folder's disk. A disk that reports no size counts as large.
pub fn free_bytes(folder: &Path) -> u64 {
    let space = fs2::statvfs(folder).ok().filter(|space| space.total_space() > 0);
    space.map_or(u64::MAX, |space| space.available_space())
}

/// Returns the bound in bytes for a journal that has no setting: a third of its disk, which leaves as
/// much for another node's copy. It is less on a disk that others have filled, but at least 2 GiB.
#[must_use]
pub fn default_bytes_max(folder: &Path) -> u64 {
    let share = |(free, total): (u64, u64)| (total / 3).min(stored_bytes(folder) + free / 2);
    disk_space(folder).map_or(0, share).clamp(2 << 30, 1 << 44)
}

/// Returns the free and the total bytes of the disk that has, or would have, a folder.
#[must_use]
pub fn disk_space(folder: &Path) -> Option<(u64, u64)> {
    let space =
        folder.ancestors().chain([Path::new(".")]).find_map(|path| fs2::statvfs(path).ok())?;
    Some((space.available_space(), space.total_space())).filter(|(_, total)| *total > 0)
}

/// Returns the bytes of the segments in a folder.
#[must_use]
pub fn stored_bytes(folder: &Path) -> u64 {
    segment_files(folder).unwrap_or_default().iter().map(|file| file.2).sum()
}

/// Returns the number, the name and the size of each file of segments, oldest first.
fn segment_files(folder: &Path) -> Result<Vec<(u64, String, u64)>, JournalError> {
    let describe = |name: String| {
        let number = name.strip_prefix("segment-")?.get(..10)?.parse().ok()?;
        // The bound does not count the sidecars of plain segments.
        let bytes = folder.join(&name).metadata().ok()?.len() * u64::from(!name.ends_with(".vx"));
        Some((number, name, bytes))
    };
    let mut found: Vec<_> = files::names(folder)?.into_iter().filter_map(describe).collect();
    found.sort_unstable();
    Ok(found)
}

/// Drops the oldest segments of a closed journal while it exceeds `bytes_max` and its disk lacks
/// the reserve. It writes nothing, so a node can call it first on a full disk. It drops nothing
/// while a unit has a hold.
///
/// # Errors
/// Another process uses the folder, its format is newer, or the disk fails.
pub fn trim_if_full(folder: &Path, bytes_max: u64, segment_bytes: u64) -> Result<(), JournalError> {
    let is_full = || free_bytes(folder) < needed_bytes(segment_bytes);
    if !is_full() {
        return Ok(());
    }
    let _lock = files::lock_folder(folder)?;
    if !RetentionFile::open(folder, &mut Vec::new())?.current.load().policy.holds.is_empty() {
        return Ok(());
    }
    let found = segment_files(folder)?;
    let mut bytes: u64 = found.iter().map(|file| file.2).sum();
    let segments: Vec<_> = found.chunk_by(|left, right| left.0 == right.0).collect();
    let Some((_, sealed)) = segments.split_last() else { return Ok(()) };
    for segment in sealed {
        if bytes <= bytes_max || !is_full() {
            break;
        }
        super::loss::forget_dropped(folder);
        for (_, name, length) in *segment {
            bytes = bytes.saturating_sub(*length);
            let path = folder.join(name);
            std::fs::remove_file(&path).map_err(|error| JournalError::io(&path, &error))?;
        }
        let number = segment[0].0;
        tracing::warn!(
            segment = number,
            "the disk is full: a segment beyond journal.retention_bytes was dropped, with any \
             events for experiments that it had not delivered"
        );
    }
    files::sync_folder(folder)
}

impl JournalCore {
    /// Checks that the disk has room for another segment.
    pub fn require_room(&self) -> Result<(), JournalError> {
        if free_bytes(&self.folder) >= needed_bytes(self.options.segment_bytes) {
            return Ok(());
        }
        Err(JournalError::Failed(format!(
            "{}: {NO_RESERVE} (os error 28); lower \
             journal.retention_bytes if the disk cannot hold it",
            self.folder.display()
        )))
    }

    /// Returns the free bytes that the id index may take. A cache must never stop the journal.
    pub fn spare_bytes(&self) -> u64 {
        let margin = INDEX_MARGIN * needed_bytes(self.options.segment_bytes);
        free_bytes(&self.folder).saturating_sub(margin)
    }

    /// Returns the bytes that the disk lacks for a journal at its size limit.
    pub fn missing_bytes(&self) -> u64 {
        let used = self.disk_bytes();
        let wanted = self.options.bytes_max + needed_bytes(self.options.segment_bytes);
        wanted.saturating_sub(used).saturating_sub(free_bytes(&self.folder))
    }
}
