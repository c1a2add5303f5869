//! The folders of a node's state: locks, formats, and atomic writes of files.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::path::{Path, PathBuf};
use std::time::Duration;

use verdict_disk::state_files::RAFT_FORMAT;
use verdict_disk::{Access, Durability, StateError, write_atomically};

use crate::error::LogError;

/// The type of a folder, with the format that this program writes.
#[derive(Debug, Clone, Copy)]
pub struct Layout {
    /// The text before the number in the format file.
    pub label: &'static str,
    /// The newest known format.
    pub format: u32,
}

pub fn io_error(path: &Path, source: std::io::Error) -> LogError {
    LogError::Io { file: path.display().to_string(), source }
}

pub fn corruption(path: &Path, offset: u64, detail: impl Into<String>) -> LogError {
    LogError::Damaged { file: path.display().to_string(), offset, detail: detail.into() }
}

impl From<StateError> for LogError {
    fn from(error: StateError) -> Self {
        match error {
            StateError::Io { path, source } => io_error(&path, source),
            StateError::Corrupted { path, detail } => corruption(&path, 0, detail),
        }
    }
}

/// A folder that this process has locked.
#[derive(Debug)]
pub struct Folder {
    pub path: PathBuf,
    /// Whether the folder has no format file yet.
    pub is_new: bool,
    /// Whether the folder has an earlier format than this program writes.
    pub is_outdated: bool,
    layout: Layout,
    /// Holds the lock as long as the file is open.
    _lock: File,
}

impl Folder {
    /// Locks a folder and checks its format.
    pub fn open(path: &Path, layout: Layout) -> Result<Self, LogError> {
        fs::create_dir_all(path).map_err(|source| io_error(path, source))?;
        let lock_path = path.join("lock");
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&lock_path)
            .map_err(|source| io_error(&lock_path, source))?;
        lock_soon(&lock).map_err(|error| match error {
            TryLockError::WouldBlock => LogError::Locked(path.display().to_string()),
            TryLockError::Error(source) => io_error(&lock_path, source),
        })?;
        let format = check_format(path, layout)?;
        let is_outdated = format.is_some_and(|format| format < layout.format);
        Ok(Self {
            path: path.to_owned(),
            is_new: format.is_none(),
            is_outdated,
            layout,
            _lock: lock,
        })
    }

    /// Writes the format file. Called last, so that an interrupted creation or migration starts over.
    pub fn finish_new(&self) -> Result<(), LogError> {
        let text = format!("{} {}\n", self.layout.label, self.layout.format);
        Ok(RAFT_FORMAT.write(&self.path, text.as_bytes())?)
    }
}

/// Checks that a node's state folder has no log of a program before clusters as its only log.
/// Starting without that log would begin an empty catalogue.
///
/// # Errors
/// [`LogError::Obsolete`].
pub fn check_state_folder(data_dir: &Path) -> Result<(), LogError> {
    let old = data_dir.join("log");
    if !data_dir.join("raft").exists() && old.join("format").is_file() {
        return Err(LogError::Obsolete(old.display().to_string()));
    }
    Ok(())
}

/// Returns the files of a folder named `PREFIX-NUMBER.SUFFIX`, by number.
pub fn numbered(
    folder: &Path,
    prefix: &str,
    suffix: &str,
) -> Result<Vec<(u64, PathBuf)>, LogError> {
    let mut found = Vec::new();
    let entries = fs::read_dir(folder).map_err(|source| io_error(folder, source))?;
    for entry in entries {
        let path = entry.map_err(|source| io_error(folder, source))?.path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let number = name
            .strip_prefix(prefix)
            .and_then(|rest| rest.strip_prefix('-'))
            .and_then(|rest| rest.strip_suffix(suffix))
            .and_then(|number| number.parse().ok());
        if let Some(number) = number {
            found.push((number, path));
        }
    }
    found.sort_unstable();
    Ok(found)
}

/// Takes a lock, with retries for one second. A process that has just ended may still hold it, and
/// a starting child process briefly holds its parent's files.
fn lock_soon(lock: &File) -> Result<(), TryLockError> {
    for _ in 0..100 {
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) => std::thread::sleep(Duration::from_millis(10)),
            other => return other,
        }
    }
    lock.try_lock()
}

/// Checks the format file, and returns its number; `None` if there is none.
fn check_format(folder: &Path, layout: Layout) -> Result<Option<u32>, LogError> {
    let parse = |body: &[u8]| {
        String::from_utf8_lossy(body)
            .strip_prefix(layout.label)
            .and_then(|rest| rest.trim().parse::<u32>().ok())
            .ok_or_else(|| format!("expected \"{} N\"", layout.label))
    };
    let Some(found) = RAFT_FORMAT.try_read(folder, parse)?.intact() else { return Ok(None) };

    if found > layout.format {
        let folder = folder.display().to_string();
        return Err(LogError::Newer { folder, found, known: layout.format });
    }
    Ok(Some(found))
}

/// Makes the file names in a folder durable.
pub fn sync_folder(folder: &Path) -> Result<(), LogError> {
    verdict_disk::sync_folder(folder).map_err(|source| io_error(folder, source))
}

/// Writes a file atomically and durably.
pub fn write_whole(folder: &Path, name: &str, bytes: &[u8]) -> Result<(), LogError> {
    write_with(folder, name, bytes, Access::Shared)
}

/// Writes a file like [`write_whole`], readable only by its owner from the first byte on.
pub fn write_private(folder: &Path, name: &str, bytes: &[u8]) -> Result<(), LogError> {
    write_with(folder, name, bytes, Access::Owner)
}

fn write_with(folder: &Path, name: &str, bytes: &[u8], access: Access) -> Result<(), LogError> {
    let (unfinished, path) = (folder.join(format!("{name}.tmp")), folder.join(name));
    write_atomically(&path, &unfinished, bytes, access, Durability::Full)
        .map_err(|source| io_error(&path, source))
}

#[cfg(test)]
mod tests {
    use verdict_config::Code;

    use super::*;

    #[test]
    fn a_log_from_before_clusters_is_refused_unless_a_newer_one_replaced_it() {
        let data_dir = tempfile::tempdir().unwrap();
        check_state_folder(data_dir.path()).unwrap();
        let old = data_dir.path().join("log");
        fs::create_dir(&old).unwrap();
        fs::write(old.join("format"), "verdict log 1\n").unwrap();
        let refused = check_state_folder(data_dir.path()).unwrap_err();
        assert_eq!(refused.code(), Code::StateObsolete, "{refused}");
        fs::create_dir(data_dir.path().join("raft")).unwrap();
        check_state_folder(data_dir.path()).unwrap();
    }
}
