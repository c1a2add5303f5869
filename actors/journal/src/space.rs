//! Free space on the journal's disk.
//!
//! The journal stops before the disk is full, so that the log keeps working and the node can start
//! again. It drops no record that the settings retain.

use std::path::Path;

use super::core::JournalCore;
use super::{JournalError, files, segment, sidecar};

/// Maximum bytes that the journal leaves free. With smaller segments it leaves one segment.
const RESERVE_BYTES_MAX: u64 = 32 << 20;

/// Returns the free bytes that a new segment needs, with the reserve.
fn needed_bytes(segment_bytes: u64) -> u64 {
    segment_bytes + segment_bytes.min(RESERVE_BYTES_MAX)
}

/// Returns the free bytes of a folder's disk. A disk that reports no size counts as large.
fn free_bytes(folder: &Path) -> u64 {
    let space = fs2::statvfs(folder).ok().filter(|space| space.total_space() > 0);
    space.map_or(u64::MAX, |space| space.available_space())
}

/// Drops the oldest segments of a closed journal while it exceeds `bytes_max` and its disk lacks
/// the reserve. It writes nothing, so a node can call it first on a full disk.
///
/// # Errors
/// Another process uses the folder, its format is newer, or the disk fails.
pub fn trim_if_full(folder: &Path, bytes_max: u64, segment_bytes: u64) -> Result<(), JournalError> {
    let is_full = || free_bytes(folder) < needed_bytes(segment_bytes);
    if !is_full() {
        return Ok(());
    }
    let _lock = files::lock_folder(folder)?;
    let numbers = files::numbered(folder, "segment", ".vj")?;
    let path_of = |number: &u64| folder.join(segment::name(*number));
    let length_of = |number: &u64| path_of(number).metadata().map_or(0, |file| file.len());
    let mut bytes: u64 = numbers.iter().map(length_of).sum();
    let Some((_, sealed)) = numbers.split_last() else { return Ok(()) };
    for number in sealed {
        if bytes <= bytes_max || !is_full() {
            break;
        }
        bytes = bytes.saturating_sub(length_of(number));
        let path = path_of(number);
        std::fs::remove_file(&path).map_err(|error| JournalError::io(&path, &error))?;
        // Recovery removes an index that is left.
        let _ = std::fs::remove_file(folder.join(sidecar::name(*number)));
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
            "{}: No space left on device beside the reserve (os error 28); lower \
             journal.retention_bytes if the disk cannot hold it",
            self.folder.display()
        )))
    }

    /// Returns the bytes that the disk lacks for a journal at its size limit.
    pub fn missing_bytes(&self) -> u64 {
        let used: u64 = self.segments.read().iter().map(|segment| segment.length()).sum();
        let wanted = self.options.bytes_max + needed_bytes(self.options.segment_bytes);
        wanted.saturating_sub(used).saturating_sub(free_bytes(&self.folder))
    }
}
