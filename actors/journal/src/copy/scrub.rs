//! The holder's search for corrupted and missing files of its copy.
//!
//! It deletes nothing. It ends the link, and the next holdings leave out what is corrupted, so the owner
//! sends that again.

use std::collections::BTreeSet;
use std::path::Path;

use super::{CopyFolder, kind_of};
use crate::checks::{intact_length, is_intact};
use crate::keys::notes::{BLOCK_BYTES, UNITS_FILE};
use crate::repair_list::MASTER_FILE;
use crate::{FileKind, JournalError, files};

impl CopyFolder {
    /// Returns the names of the files that have checksums.
    ///
    /// # Errors
    /// The disk fails.
    pub fn checked_names(&self) -> Result<Vec<String>, JournalError> {
        let mut names: BTreeSet<String> = self.names()?.into_iter().collect();
        names.retain(|name| kind_of(name).is_some());
        names.extend(self.known.keys().cloned().chain([MASTER_FILE.to_owned()]));
        Ok(names.into_iter().collect())
    }

    /// Reads a file without the lock of its copy. Returns its size if it is intact.
    #[must_use]
    pub fn read_intact(folder: &Path, name: &str) -> Option<u64> {
        // Only the copy has the checksum of a small file.
        kind_of(name).filter(|kind| *kind != FileKind::State && name != "keys/windows")?;
        if name == UNITS_FILE {
            let (path, block) = (folder.join(name), BLOCK_BYTES);
            let length = path.metadata().ok()?.len();
            let is_block_intact = |start: u64| {
                let bytes = files::read_range(&path, start..length.min(start + block));
                bytes.is_ok_and(|bytes| is_intact(name, &bytes))
            };
            return (0..length).step_by(block as usize).all(is_block_intact).then_some(length);
        }
        let bytes = std::fs::read(folder.join(name)).ok()?;
        is_intact(name, &bytes).then_some(bytes.len() as u64)
    }

    /// Compares a file with its checksums.
    ///
    /// # Errors
    /// The disk fails.
    pub fn check(&mut self, name: &str) -> Result<(), JournalError> {
        let known = self.known.get(name).copied();
        if known.is_none() && name != MASTER_FILE && !self.path.join(name).exists() {
            return Ok(());
        }
        if name == UNITS_FILE {
            // The copy still has every frame, and the next link compares the keys.
            if Self::read_intact(&self.path, name).is_none() {
                self.end_for_damage(name);
            }
            return Ok(());
        }
        let bytes = files::read_remains(&self.path, name)?;
        let has_changed = known.flatten().is_some_and(|sum| sum != crc32fast::hash(&bytes));
        if !has_changed && is_intact(name, &bytes) {
            return Ok(());
        }
        if matches!(kind_of(name), Some(FileKind::Fixed | FileKind::Growing)) {
            let is_growing = kind_of(name) == Some(FileKind::Growing);
            let intact = if is_growing { intact_length(name, &bytes) } else { 0 };
            self.corrupted.insert(name.to_owned(), intact as u64);
        }
        self.end_for_damage(name);
        self.set_complete(false)
    }

    /// Checks that no file is gone. It reads none.
    ///
    /// # Errors
    /// The disk fails.
    pub fn check_presence(&mut self) -> Result<(), JournalError> {
        let names: BTreeSet<String> = self.names().unwrap_or_default().into_iter().collect();
        let is_gone = |name: &&String| {
            !names.contains(*name) && matches!(self.path.join(name).try_exists(), Ok(false))
        };
        let Some(name) = self.known.keys().find(is_gone).cloned() else { return Ok(()) };
        self.end_for_damage(&name);
        self.set_complete(false)
    }

    fn end_for_damage(&mut self, name: &str) {
        if self.turn.take().is_some() || self.is_complete() {
            let folder = self.path.display();
            tracing::warn!(%folder, name, "a file of a copy is corrupted or gone: check the disk");
            metrics::counter!("verdict_journal_corrupted_total", "in" => "copy").increment(1);
        }
    }
}
