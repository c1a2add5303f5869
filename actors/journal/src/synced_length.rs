//! Length of the newest segment at its last sync, in a separate file. It reveals a truncated
//! segment that otherwise reads well up to its end. The file is written but not synced: after a
//! machine crash it may be out of date, and then it detects less.

use std::fs::OpenOptions;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use super::keys::notes::UNITS_FILE;
use super::{JournalError, files};

const FILE_NAME: &str = "mark";
/// The same for the keys of units.
const KEYS_FILE_NAME: &str = "mark.keys";
const FILE_BYTES: usize = 20;

/// Writes the segment's number and synced length.
pub fn write(folder: &Path, number: u64, bytes: u64) -> Result<(), JournalError> {
    write_mark(&folder.join(FILE_NAME), number, bytes)
}

/// Writes the synced length of the file with the keys of units.
pub fn write_keys(folder: &Path, bytes: u64) -> Result<(), JournalError> {
    write_mark(&folder.join(KEYS_FILE_NAME), 0, bytes)
}

/// Fills the file of keys with corrupted slots up to its synced length. Otherwise new keys would take
/// the slots of the lost ones, also in the copy.
pub fn restore_length_of_keys(folder: &Path) -> Result<(), JournalError> {
    let (_, synced) = read_mark(&folder.join(KEYS_FILE_NAME)).unwrap_or_default();
    let path = folder.join(UNITS_FILE);
    let is_short = path.metadata().map_or(0, |file| file.len()) < synced;
    if !is_short || !folder.join("keys/master").exists() {
        return Ok(());
    }
    files::open_private(&path)?.set_len(synced).map_err(|error| JournalError::io(&path, &error))
}

fn write_mark(path: &Path, number: u64, bytes: u64) -> Result<(), JournalError> {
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
        .open(path)
        .and_then(|file| file.write_all_at(&mark, 0))
        .map_err(|error| JournalError::io(path, &error))
}

/// Reads the segment's number and synced length; `None` if there is no intact mark.
pub fn read(folder: &Path) -> Option<(u64, u64)> {
    read_mark(&folder.join(FILE_NAME))
}

fn read_mark(path: &Path) -> Option<(u64, u64)> {
    let bytes = std::fs::read(path).ok()?;
    let (mark, checksum) = bytes.split_first_chunk::<16>()?;
    if *checksum != crc32fast::hash(mark).to_le_bytes() {
        return None;
    }
    let number = u64::from_le_bytes(mark[..8].try_into().ok()?);
    let length = u64::from_le_bytes(mark[8..].try_into().ok()?);
    Some((number, length))
}
