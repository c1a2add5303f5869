//! Length of the newest segment at its last sync, in a separate file. It reveals a truncated
//! segment that otherwise reads well up to its end. The file is written but not synced: after a
//! machine crash it may be out of date, and then it detects less.

use std::fs::OpenOptions;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use super::JournalError;

const FILE_NAME: &str = "mark";
const FILE_BYTES: usize = 20;

/// Writes the segment's number and synced length.
pub fn write(folder: &Path, number: u64, bytes: u64) -> Result<(), JournalError> {
    let path = folder.join(FILE_NAME);
    let mut mark = [0; FILE_BYTES];
    mark[..8].copy_from_slice(&number.to_le_bytes());
    mark[8..16].copy_from_slice(&bytes.to_le_bytes());
    let checksum = crc32fast::hash(&mark[..16]);
    mark[16..].copy_from_slice(&checksum.to_le_bytes());
    OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(&path)
        .and_then(|file| file.write_all_at(&mark, 0))
        .map_err(|error| JournalError::io(&path, &error))
}

/// Reads the segment's number and synced length; `None` if there is no intact mark.
pub fn read(folder: &Path) -> Option<(u64, u64)> {
    let bytes = std::fs::read(folder.join(FILE_NAME)).ok()?;
    let (mark, checksum) = bytes.split_first_chunk::<16>()?;
    if *checksum != crc32fast::hash(mark).to_le_bytes() {
        return None;
    }
    let number = u64::from_le_bytes(mark[..8].try_into().ok()?);
    let length = u64::from_le_bytes(mark[8..].try_into().ok()?);
    Some((number, length))
}
