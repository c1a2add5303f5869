//! Length of the newest segment at its last sync, in a separate file. It reveals a truncated
//! segment that otherwise reads well up to its end. The file is written but not synced: after a
//! machine crash it may be out of date, and then it detects less.

use std::path::Path;

use verdict_disk::state_files::{KEYS_MARK, SEGMENT_MARK};
use verdict_disk::{StateFile, parse_numbers};

use super::keys::notes::UNITS_FILE;
use super::{JournalError, files};

/// Writes the segment's number and synced length.
pub fn write(folder: &Path, number: u64, bytes: u64) -> Result<(), JournalError> {
    write_mark(&SEGMENT_MARK, folder, number, bytes)
}

/// Writes the synced length of the file with the keys of units.
pub fn write_keys(folder: &Path, bytes: u64) -> Result<(), JournalError> {
    write_mark(&KEYS_MARK, folder, 0, bytes)
}

/// Fills the file of keys with corrupted slots up to its synced length. Otherwise new keys would take
/// the slots of the lost ones, also in the copy.
pub fn restore_length_of_keys(folder: &Path) -> Result<(), JournalError> {
    let (_, synced) = read_mark(&KEYS_MARK, folder).unwrap_or_default();
    let path = folder.join(UNITS_FILE);
    let is_short = path.metadata().map_or(0, |file| file.len()) < synced;
    if !is_short || !folder.join("keys/master").exists() {
        return Ok(());
    }
    files::open_private(&path)?.set_len(synced).map_err(|error| JournalError::io(&path, &error))
}

fn write_mark(
    file: &StateFile,
    folder: &Path,
    number: u64,
    bytes: u64,
) -> Result<(), JournalError> {
    Ok(file.overwrite(folder, [number, bytes].map(u64::to_le_bytes).as_flattened())?)
}

/// Reads the segment's number and synced length; `None` if there is no intact mark.
pub fn read(folder: &Path) -> Option<(u64, u64)> {
    read_mark(&SEGMENT_MARK, folder)
}

fn read_mark(file: &StateFile, folder: &Path) -> Option<(u64, u64)> {
    let [number, length] = file.read(folder, parse_numbers::<2>).intact()?;
    Some((number, length))
}
