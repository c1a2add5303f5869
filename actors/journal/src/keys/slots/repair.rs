//! The search for corrupted slots, and their repair from a copy.

use std::io::Seek;
use std::path::Path;
use std::sync::Arc;

use super::{
    SLOT_BYTES, SLOTS_PER_READ, Slots, erased_slot, hash_of, live_key, offset, read_state,
};
use crate::keys::Keys;
use crate::{JournalError, files};

impl Slots {
    /// Gives the open file its name and its length again, if it has lost them.
    fn rewrite_file(&mut self) -> Result<(), JournalError> {
        let io = |error: std::io::Error| JournalError::io(&self.path, &error);
        let length = self.file_bytes();
        if self.file.metadata().map_err(io)?.len() < length {
            // Zeros are corrupted slots.
            self.file.set_len(length).map_err(io)?;
        }
        let Some(folder) = self.path.parent() else { return Ok(()) };
        if !self.path.try_exists().map_err(io)? {
            files::make_folder(folder)?;
            let unfinished = folder.join("units.tmp");
            let (mut old, mut new) = (&*self.file, files::open_private(&unfinished)?);
            old.rewind().and_then(|()| std::io::copy(&mut old, &mut new)).map_err(io)?;
            new.sync_data().and_then(|()| std::fs::rename(&unfinished, &self.path)).map_err(io)?;
            files::sync_folder(folder)?;
            self.file = Arc::new(new);
        }
        Ok(())
    }
}

impl Keys {
    /// Returns whether bytes are a slot that matches its checksum.
    pub fn is_intact_slot(bytes: &[u8; SLOT_BYTES]) -> bool {
        read_state(bytes).is_some()
    }

    /// Returns the bytes of all slots.
    pub fn file_bytes(&self) -> u64 {
        self.slots.lock().file_bytes()
    }

    /// Writes the files of keys again that are gone, and the window key if it is corrupted.
    pub fn rewrite_files(&self, journal: &Path) -> Result<(), JournalError> {
        self.slots.lock().rewrite_file()?;
        let is_intact = self.is_window_key(&files::read_remains(journal, "keys/windows")?);
        let key = self.window_key().filter(|_| !is_intact);
        key.map_or(Ok(()), |key| self.store_window_key(journal, key))
    }

    /// Returns the number of slots, and the corrupted ones.
    pub fn find_corrupted(&self) -> Result<(u64, Vec<u32>), JournalError> {
        let count = {
            let mut slots = self.slots.lock();
            slots.rewrite_file()?;
            slots.generations.slots()
        };
        let mut corrupted = Vec::new();
        for first in (0..count).step_by(SLOTS_PER_READ) {
            let bytes = self.read_slots(offset(first)..offset(first + SLOTS_PER_READ as u32))?;
            let slots = (first..).zip(bytes.as_chunks::<SLOT_BYTES>().0);
            corrupted.extend(slots.filter(|(_, it)| !Self::is_intact_slot(it)).map(|it| it.0));
        }
        Ok((count.into(), corrupted))
    }

    /// Takes the slots that are corrupted here, or erased only there, from a range of a copy's file.
    pub fn restore(&self, start: u64, copied: &[u8]) -> Result<(), JournalError> {
        let mut slots = self.slots.lock();
        let own = slots.read_bytes(start..start + copied.len() as u64)?;
        let pairs = own.as_chunks::<SLOT_BYTES>().0.iter().zip(copied.as_chunks::<SLOT_BYTES>().0);
        for (slot, (own, copied)) in ((start / SLOT_BYTES as u64) as u32..).zip(pairs) {
            if let Some(key) = live_key(own).filter(|key| *copied == erased_slot(key.unit)) {
                self.cached.lock().remove(&slot);
                slots.erase(slot, key.unit)?;
            }
            if Self::is_intact_slot(own) || !Self::is_intact_slot(copied) {
                continue;
            }
            let Some(key) = live_key(copied) else {
                slots.write(slot, copied)?;
                continue;
            };
            let erased_until = self.erased.lock().get(&key.unit).copied();
            if erased_until.is_some_and(|until| key.created_ms <= until) {
                slots.write(slot, &erased_slot(key.unit))?;
            } else if slots.indexed_slot(key.unit)?.is_none_or(|known| known == slot) {
                // A unit must not get a second key, because an erasure destroys one.
                slots.write(slot, copied)?;
                slots.forget(slot, key.unit)?;
                slots.by_unit.add(&mut [(hash_of(key.unit), slot)]);
            }
        }
        slots.sync()
    }
}
