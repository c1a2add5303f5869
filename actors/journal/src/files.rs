//! File operations in the journal's folder: private permissions, locking, atomic writes.

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

use verdict_disk::state_files::JOURNAL_FORMAT;
use verdict_disk::{Access, Durability, write_atomically};

use super::JournalError;

/// The newest format of the folder. One of format 1 has no compacted segments.
const FORMAT: u32 = JOURNAL_FORMAT.version;

fn io(path: &Path) -> impl Fn(std::io::Error) -> JournalError {
    move |error| JournalError::io(path, &error)
}

/// Creates a folder and its parents, readable only by their owner.
pub fn make_folder(path: &Path) -> Result<(), JournalError> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(io(path))
}

/// Locks the folder and checks its format. The lock lasts while the file is open.
pub fn lock_folder(path: &Path) -> Result<File, JournalError> {
    make_folder(path)?;
    let lock_path = path.join("lock");
    let lock = open_private(&lock_path)?;
    retry_lock(&lock).map_err(|error| match error {
        TryLockError::WouldBlock => JournalError::Locked(path.display().to_string()),
        TryLockError::Error(error) => JournalError::io(&lock_path, &error),
    })?;
    check_format(path)?;
    Ok(lock)
}

/// Takes a lock, retrying for one second. A process that has just ended may still hold the lock,
/// and one that is starting briefly holds its parent's files.
fn retry_lock(lock: &File) -> Result<(), TryLockError> {
    for _ in 0..100 {
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) => std::thread::sleep(Duration::from_millis(10)),
            other => return other,
        }
    }
    lock.try_lock()
}

fn format_text() -> String {
    format!("verdict journal {FORMAT}\n")
}

fn parse_format(body: &[u8]) -> Result<u32, String> {
    String::from_utf8_lossy(body)
        .strip_prefix("verdict journal ")
        .and_then(|rest| rest.trim_end().parse().ok())
        .ok_or_else(|| "expected \"verdict journal N\"".to_owned())
}

fn check_format(folder: &Path) -> Result<(), JournalError> {
    let Some(found) = JOURNAL_FORMAT.try_read(folder, parse_format)?.intact() else {
        return Ok(JOURNAL_FORMAT.write(folder, format_text().as_bytes())?);
    };

    if found > FORMAT {
        let folder = folder.display().to_string();
        return Err(JournalError::Newer { folder, found, known: FORMAT });
    }
    Ok(())
}

/// Gives the folder the newest format, unless it has it already.
pub fn write_format(folder: &Path) -> Result<(), JournalError> {
    ensure_file(folder, JOURNAL_FORMAT.name, &JOURNAL_FORMAT.encode(format_text().as_bytes()))
}

/// Returns whether bytes are an intact format file of a known format.
pub(crate) fn is_known_format(bytes: &[u8]) -> bool {
    let format = JOURNAL_FORMAT.decode(bytes).and_then(|body| parse_format(&body));

    format.is_ok_and(|format| (1..=FORMAT).contains(&format))
}

/// Reads a range of a file.
pub fn read_range(path: &Path, range: std::ops::Range<u64>) -> Result<Vec<u8>, JournalError> {
    let mut bytes = vec![0; range.end.saturating_sub(range.start) as usize];
    let file = File::open(path).map_err(io(path))?;
    file.read_exact_at(&mut bytes, range.start).map_err(io(path))?;
    Ok(bytes)
}

/// Opens a file for reading and writing, or creates it. Only its owner can read it.
pub fn open_private(path: &Path) -> Result<File, JournalError> {
    OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(path)
        .map_err(io(path))
}

/// Syncs a folder, which makes the names in it durable.
pub fn sync_folder(folder: &Path) -> Result<(), JournalError> {
    verdict_disk::sync_folder(folder).map_err(io(folder))
}

/// Writes a file atomically and durably.
pub fn replace_file(folder: &Path, name: &str, bytes: &[u8]) -> Result<(), JournalError> {
    write_file(folder, name, bytes, Durability::Full)
}

/// Writes a file atomically, unless it has this content already. The caller syncs the folder.
pub fn ensure_file(folder: &Path, name: &str, bytes: &[u8]) -> Result<(), JournalError> {
    if fs::read(folder.join(name)).is_ok_and(|content| content == bytes) {
        return Ok(());
    }
    write_file(folder, name, bytes, Durability::Content)
}

fn write_file(
    folder: &Path,
    name: &str,
    bytes: &[u8],
    durability: Durability,
) -> Result<(), JournalError> {
    let (unfinished, path) = (folder.join(format!("{name}.tmp")), folder.join(name));
    write_atomically(&path, &unfinished, bytes, Access::Owner, durability).map_err(io(&path))
}

/// Reads a file, or returns `None` if it does not exist.
pub fn read_if_present(folder: &Path, name: &str) -> Result<Option<Vec<u8>>, JournalError> {
    let path = folder.join(name);
    match fs::read(&path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some).map_err(io(&path)),
    }
}

/// Reads a file for a check. One that is gone or has unreadable sectors counts as empty.
pub(crate) fn read_remains(folder: &Path, name: &str) -> Result<Vec<u8>, JournalError> {
    const EIO: i32 = 5;
    let path = folder.join(name);
    match fs::read(&path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) if error.raw_os_error() == Some(EIO) => Ok(Vec::new()),
        read => read.map_err(io(&path)),
    }
}

/// Returns the names in a folder.
pub fn names(folder: &Path) -> Result<Vec<String>, JournalError> {
    let entries = fs::read_dir(folder).map_err(io(folder))?;
    entries
        .map(|entry| Ok(entry.map_err(io(folder))?.file_name().to_string_lossy().into()))
        .collect()
}

/// Returns the sorted numbers of files named `PREFIX-NUMBER.SUFFIX`.
pub fn numbered(folder: &Path, prefix: &str, suffix: &str) -> Result<Vec<u64>, JournalError> {
    let number_of = |name: &String| {
        name.strip_prefix(prefix)?.strip_prefix('-')?.strip_suffix(suffix)?.parse().ok()
    };
    let mut found: Vec<u64> = names(folder)?.iter().filter_map(number_of).collect();
    found.sort_unstable();
    Ok(found)
}
