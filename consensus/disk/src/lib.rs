//! Atomic writes of files: a reader sees the old content or the new one, never a part.
//!
//! The content goes into a temporary file, which then gets the final name. The caller names the
//! temporary file, because recovery and folder watchers recognise such files by their names.
//!
//! [`StateFile`] adds checks for the small files of a node's state, which [`state_files`] lists.

mod state_file;
pub mod state_files;
mod text_checksum;

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

pub use state_file::{
    Check, OnDamage, Replication, StateError, StateFile, Stored, parse_json, parse_numbers,
    parse_text,
};

/// The users who may read a file, from its first byte on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// All users that the umask allows.
    Shared,
    /// Only the owner. Secrets need this.
    Owner,
}

/// The part of a write that survives a power loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// Nothing for certain: the file may be incomplete afterwards.
    Unsynced,
    /// The content: the file is the old or the new one, until somebody calls [`sync_folder`].
    Content,
    /// The content and the name: the file is the new one.
    Full,
}

/// A temporary file that will replace another one. Dropping it removes it, so that a full disk
/// gets its space back.
#[derive(Debug)]
#[must_use]
pub struct PendingFile {
    temporary: PathBuf,
    is_renamed: bool,
}

impl PendingFile {
    /// Creates the temporary file, and opens it for writing.
    ///
    /// # Errors
    /// An error of the file system.
    pub fn create(temporary: &Path, access: Access) -> io::Result<(Self, File)> {
        // A file left by an interrupted process may have other permissions.
        match fs::remove_file(temporary) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let mode = if access == Access::Owner { 0o600 } else { 0o666 };
        let file = OpenOptions::new().write(true).create_new(true).mode(mode).open(temporary)?;
        Ok((Self { temporary: temporary.to_owned(), is_renamed: false }, file))
    }

    /// Gives the file its final name. It syncs nothing.
    ///
    /// # Errors
    /// An error of the file system.
    pub fn rename(mut self, path: &Path) -> io::Result<()> {
        fs::rename(&self.temporary, path)?;
        self.is_renamed = true;
        Ok(())
    }
}

impl Drop for PendingFile {
    fn drop(&mut self) {
        if !self.is_renamed {
            // The caller reports the error that came first.
            let _ = fs::remove_file(&self.temporary);
        }
    }
}

/// Creates or replaces the file `path` atomically. `temporary` must be in the same folder.
///
/// # Errors
/// An error of the file system. No temporary file remains.
pub fn write_atomically(
    path: &Path,
    temporary: &Path,
    bytes: &[u8],
    access: Access,
    durability: Durability,
) -> io::Result<()> {
    let (pending, mut file) = PendingFile::create(temporary, access)?;
    file.write_all(bytes)?;
    if durability != Durability::Unsynced {
        file.sync_all()?;
    }
    pending.rename(path)?;
    if durability == Durability::Full {
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
        sync_folder(folder.unwrap_or(Path::new(".")))?;
    }
    Ok(())
}

/// Makes the names in a folder durable.
///
/// # Errors
/// An error of the file system.
pub fn sync_folder(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_secret_does_not_inherit_the_permissions_of_a_leftover() {
        let folder = tempfile::tempdir().unwrap();
        let (path, temporary) = (folder.path().join("key"), folder.path().join("key.tmp"));
        fs::write(&path, "old").unwrap();
        fs::write(&temporary, "a leftover").unwrap();
        fs::set_permissions(&temporary, fs::Permissions::from_mode(0o644)).unwrap();
        write_atomically(&path, &temporary, b"new", Access::Owner, Durability::Full).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert!(!temporary.exists());
    }

    #[test]
    fn a_failed_write_leaves_no_temporary_file() {
        let folder = tempfile::tempdir().unwrap();
        let (path, temporary) = (folder.path().join("a"), folder.path().join("a.tmp"));
        // A folder in the file's place lets the write succeed and the rename fail.
        fs::create_dir(&path).unwrap();
        write_atomically(&path, &temporary, b"x", Access::Shared, Durability::Content).unwrap_err();
        assert!(path.is_dir() && !temporary.exists());
    }
}
