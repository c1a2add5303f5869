//! Folder of entries by key, for checkpoints and for the cache.
//!
//! An entry is a file that is named by the hash of its key and begins with the hash of its content.
//! A rename puts it in place, so a kill leaves the old entry or the new one. Only the owner can read
//! it, because it derives from training rows.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::PathBuf;

use sha2::{Digest, Sha256};
use verdict_config::model::sha256_hex;

/// Ending of the store's files. The store removes no others.
const ENDING: &str = ".verdict-entry";

pub(super) struct FileStore {
    pub folder: PathBuf,
}

impl FileStore {
    fn path(&self, key: &str) -> PathBuf {
        self.folder.join(sha256_hex(key.as_bytes()) + ENDING)
    }

    /// Returns an entry, or `None` if there is none. A corrupted entry is an error.
    pub fn read(&self, key: &str) -> io::Result<Option<Vec<u8>>> {
        let path = self.path(key);
        if !path.exists() {
            return Ok(None);
        }
        let (mut file, mut hash, mut bytes) = (File::open(path)?, [0; 32], Vec::new());
        file.read_exact(&mut hash)?;
        file.read_to_end(&mut bytes)?;
        if Sha256::digest(&bytes)[..] != hash {
            return Err(io::ErrorKind::InvalidData.into());
        }
        Ok(Some(bytes))
    }

    pub fn write(&self, key: &str, bytes: &[u8]) -> io::Result<()> {
        fs::create_dir_all(&self.folder)?;
        // With this ending, `shrink` also removes the partial file of a killed process.
        let mut file = tempfile::Builder::new().suffix(ENDING).tempfile_in(&self.folder)?;
        file.write_all(&Sha256::digest(bytes))?;
        file.write_all(bytes)?;
        file.as_file().sync_data()?;
        file.persist(self.path(key)).map(drop).map_err(|error| error.error)
    }

    /// Removes entries until at most `bytes_max` bytes remain, the least recently used first.
    pub fn shrink(&self, bytes_max: u64) -> io::Result<()> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(&self.folder).into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().ends_with(ENDING)
                && let Ok(metadata) = entry.metadata()
            {
                let used = metadata.accessed().ok().max(metadata.modified().ok());
                entries.push((used, metadata.len().max(1), entry.path()));
            }
        }
        entries.sort();
        let mut bytes = 0;
        for (_, size, path) in entries.into_iter().rev() {
            bytes += size;
            // Another training may remove the same entry of the cache.
            if bytes > bytes_max
                && let Err(error) = fs::remove_file(path)
                && error.kind() != io::ErrorKind::NotFound
            {
                return Err(error);
            }
        }
        Ok(())
    }
}
