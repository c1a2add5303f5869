//! Key file of the journal: slots of 128 bytes.
//!
//! `[state u8][0; 3][crc32 of the rest][key id u64][unit u128][nonce 24][sealed key 48][made at
//! i64][0; 16]`. A slot costs about one byte of memory. Keys and their index are read on demand.

mod repair;

use std::collections::HashMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chacha20poly1305::XChaCha20Poly1305;

use super::generations::Generations;
use super::unit_index::{UnitIndex, hash_of};
use super::{NODE_SLOT, open, seal};
use crate::{JournalError, files};

pub const SLOT_BYTES: usize = 128;
const STATE_FREE: u8 = 0;
const STATE_LIVE: u8 = 1;
const STATE_ERASED: u8 = 2;
const SEALED_BYTES: usize = 24 + 32 + 16;
const CREATED_AT_OFFSET: usize = 32 + SEALED_BYTES;
const INDEX_FILE: &str = "units.index";
/// The index is built in at most this many batches. Each writes to all its pages.
const INDEX_BATCHES_MAX: usize = 16;
const INDEX_BATCH_ENTRIES_MIN: usize = if cfg!(test) { 500 } else { 1 << 19 };
const SLOTS_PER_READ: usize = 8_192;
/// Maximum changes that are noted for a copy. After more, the copy compares all slots.
const CHANGES_MAX: usize = 262_144;

/// A key with its id and unit.
pub struct Slot {
    pub id: u64,
    pub unit: u128,
    pub key: [u8; 32],
    /// When the key was made, in milliseconds since the epoch; 0 in slots of older programs.
    pub created_ms: i64,
}

/// What a slot says of its key in clear text.
pub struct LiveKey {
    pub id: u64,
    pub unit: u128,
    pub created_ms: i64,
}

pub enum SlotState {
    Free,
    Live(Slot),
    Erased,
    Corrupted,
}

/// A file with unsynced changes. It can be synced while other threads write to it.
pub struct UnsyncedSlots {
    file: Arc<File>,
    path: PathBuf,
}

impl UnsyncedSlots {
    pub fn sync(&self) -> Result<(), JournalError> {
        self.file
            .sync_data()
            .map_err(|error| JournalError::Failed(format!("{}: {error}", self.path.display())))
    }
}

pub struct Slots {
    file: Arc<File>,
    path: PathBuf,
    cipher: XChaCha20Poly1305,
    /// The live slots.
    by_unit: UnitIndex,
    pub generations: Generations,
    corrupted: u64,
    is_dirty: bool,
    /// The slots that the journal's copy lacks; `None` while that is not known.
    pub changed: Option<Vec<u32>>,
    /// The changed slots of a file that must stay as it is.
    pub scratch: Option<HashMap<u32, [u8; SLOT_BYTES]>>,
}

impl Slots {
    pub fn open(
        folder: &Path,
        cipher: XChaCha20Poly1305,
        newest_segment: u64,
    ) -> Result<Self, JournalError> {
        let path = folder.join("units");
        let file = files::open_private(&path)?;
        let length = file.metadata().map_err(|error| JournalError::io(&path, &error))?.len();
        // An incomplete slot was being added when the process ended, so no record refers to it.
        let count = u32::try_from(length / SLOT_BYTES as u64).unwrap_or(NODE_SLOT);
        let mut slots = Self {
            file: Arc::new(file),
            path,
            cipher,
            by_unit: UnitIndex::new(folder.join(INDEX_FILE), 0),
            generations: Generations::new(count, newest_segment),
            corrupted: 0,
            is_dirty: false,
            changed: None,
            scratch: None,
        };
        slots.load()?;
        Ok(slots)
    }

    /// Checks all slots, and builds their index.
    fn load(&mut self) -> Result<(), JournalError> {
        let count = self.generations.slots();
        let mut index = UnitIndex::new(self.path.with_file_name(INDEX_FILE), count);
        let batch_max = INDEX_BATCH_ENTRIES_MIN.max(count as usize / INDEX_BATCHES_MAX);
        let mut batch = Vec::with_capacity(batch_max.min(count as usize));
        let length =
            self.file.metadata().map_err(|error| JournalError::io(&self.path, &error))?.len();
        self.corrupted = 0;
        for first in (0..count).step_by(SLOTS_PER_READ) {
            let end = first.saturating_add(SLOTS_PER_READ as u32).min(count);
            let mut bytes = self.read_bytes(offset(first)..offset(end).min(length))?;
            // The file may have been cut off, and that of a copy lacks its new slots.
            bytes.resize((end - first) as usize * SLOT_BYTES, 0);
            for (slot, bytes) in (first..end).zip(bytes.as_chunks::<SLOT_BYTES>().0) {
                match read_state(self.in_scratch(slot).unwrap_or(bytes)) {
                    Some((STATE_LIVE, _, unit)) => batch.push((hash_of(unit), slot)),
                    Some((STATE_FREE, ..)) => self.generations.free(slot),
                    Some(_) => {}
                    None => self.corrupted += 1,
                }
                if batch.len() == batch_max {
                    index.add(&mut batch);
                    batch.clear();
                }
            }
        }
        index.add(&mut batch);
        self.by_unit = index;
        Ok(())
    }

    /// Uses the index. If that fails, it builds the index again and retries.
    fn with_index<T>(
        &mut self,
        access: impl Fn(&mut UnitIndex) -> std::io::Result<T>,
    ) -> Result<T, JournalError> {
        access(&mut self.by_unit).or_else(|error| {
            let path = self.path.with_file_name(INDEX_FILE);
            let error = JournalError::io(&path, &error);
            tracing::warn!(code = %error.code(), %error, "the node rebuilds the index of unit keys");
            self.load()?;
            access(&mut self.by_unit).map_err(|error| JournalError::io(&path, &error))
        })
    }

    pub const fn corrupted(&self) -> u64 {
        self.corrupted
    }

    pub const fn units(&self) -> u64 {
        self.by_unit.entries()
    }

    /// Returns the slot that the index has for a unit. The caller must check its content.
    pub fn indexed_slot(&mut self, unit: u128) -> Result<Option<u32>, JournalError> {
        self.with_index(|index| index.get(hash_of(unit)))
    }

    /// Returns the slot of a unit's key, which may be corrupted.
    pub fn find_unit(&mut self, unit: u128) -> Result<Option<u32>, JournalError> {
        let Some(slot) = self.indexed_slot(unit)? else { return Ok(None) };
        // A slot that was corrupted when it was freed stays in the index.
        let content = read_state(&self.read_slot(slot)?);
        let is_own = content.is_none_or(|(state, _, owner)| state == STATE_LIVE && owner == unit);
        Ok(is_own.then_some(slot))
    }

    /// Takes a unit's slot out of the index.
    pub fn forget(&mut self, slot: u32, unit: u128) -> Result<(), JournalError> {
        self.with_index(|index| index.remove((hash_of(unit), slot)))
    }

    fn in_scratch(&self, slot: u32) -> Option<&[u8; SLOT_BYTES]> {
        self.scratch.as_ref()?.get(&slot)
    }

    fn read_slot(&self, slot: u32) -> Result<[u8; SLOT_BYTES], JournalError> {
        let mut bytes = [0; SLOT_BYTES];
        match self.in_scratch(slot) {
            Some(changed) => Ok(*changed),
            None => self.read_at(&mut bytes, offset(slot)).map(|()| bytes),
        }
    }

    fn file_bytes(&self) -> u64 {
        offset(self.generations.slots())
    }

    pub fn read(&self, slot: u32) -> Result<SlotState, JournalError> {
        if slot >= self.generations.slots() {
            return Ok(SlotState::Corrupted);
        }
        let bytes = self.read_slot(slot)?;
        Ok(match read_state(&bytes) {
            Some((STATE_FREE, ..)) => SlotState::Free,
            Some((STATE_ERASED, ..)) => SlotState::Erased,
            Some((STATE_LIVE, id, unit)) => {
                let key = open(&self.cipher, &bytes[32..32 + SEALED_BYTES], &context(id, unit));
                key.and_then(|key| key.try_into().ok()).map_or(SlotState::Corrupted, |key| {
                    SlotState::Live(Slot { id, unit, key, created_ms: read_created_at(&bytes) })
                })
            }
            Some(_) | None => SlotState::Corrupted,
        })
    }

    /// Reads a range of the file, up to its last slot.
    pub fn read_bytes(&self, range: std::ops::Range<u64>) -> Result<Vec<u8>, JournalError> {
        let end = range.end.min(self.file_bytes());
        let mut bytes = vec![0; end.saturating_sub(range.start) as usize];
        self.read_at(&mut bytes, range.start).map(|()| bytes)
    }

    fn read_at(&self, bytes: &mut [u8], at: u64) -> Result<(), JournalError> {
        self.file.read_exact_at(bytes, at).map_err(|error| JournalError::io(&self.path, &error))
    }

    pub fn insert(&mut self, key: &Slot, segment: u64) -> Result<u32, JournalError> {
        let slot = self.generations.next_free();
        if slot == NODE_SLOT {
            let limit = self.file_bytes() as usize;
            let what = "a file of unit keys";
            return Err(JournalError::TooLarge { what, bytes: limit + SLOT_BYTES, limit });
        }
        let sealed = seal(&self.cipher, &key.key, &context(key.id, key.unit))?;
        let content = [sealed.as_slice(), &key.created_ms.to_le_bytes()].concat();
        self.write(slot, &encode_slot(STATE_LIVE, key.id, key.unit, &content))?;
        // A slot that a full disk has refused does not count, or it would seem lost.
        self.generations.mark_used(slot, segment);
        self.by_unit.add(&mut [(hash_of(key.unit), slot)]);
        Ok(slot)
    }

    /// Overwrites a key. The slot still records the key's unit.
    pub fn erase(&mut self, slot: u32, unit: u128) -> Result<(), JournalError> {
        self.write(slot, &erased_slot(unit))?;
        self.forget(slot, unit)
    }

    /// Frees a slot to which no segment refers.
    pub fn free(&mut self, slot: u32) -> Result<(), JournalError> {
        let key = self.read_slot(slot).ok().and_then(|bytes| live_key(&bytes));
        self.write(slot, &encode_slot(STATE_FREE, 0, 0, &[]))?;
        self.generations.free(slot);
        key.map_or(Ok(()), |key| self.forget(slot, key.unit))
    }

    fn write(&mut self, slot: u32, bytes: &[u8; SLOT_BYTES]) -> Result<(), JournalError> {
        if let Some(scratch) = &mut self.scratch {
            scratch.insert(slot, *bytes);
            return Ok(());
        }
        match &mut self.changed {
            Some(changed) if changed.len() < CHANGES_MAX => changed.push(slot),
            changed => *changed = None,
        }
        self.is_dirty = true;
        self.file
            .write_all_at(bytes, offset(slot))
            .map_err(|error| JournalError::Failed(format!("{}: {error}", self.path.display())))
    }

    /// Returns the file if it has unsynced changes. The caller must sync it.
    pub fn dirty(&mut self) -> Result<Option<UnsyncedSlots>, JournalError> {
        let dirty = std::mem::take(&mut self.is_dirty);
        Ok(dirty.then(|| self.handle()))
    }

    /// Returns the file. It still counts as changed, so that a commit does not rely on this caller.
    pub fn handle(&self) -> UnsyncedSlots {
        UnsyncedSlots { file: Arc::clone(&self.file), path: self.path.clone() }
    }

    pub fn sync(&mut self) -> Result<(), JournalError> {
        match self.dirty()? {
            Some(dirty) => dirty.sync(),
            None => Ok(()),
        }
    }
}

fn offset(slot: u32) -> u64 {
    u64::from(slot) * SLOT_BYTES as u64
}

fn context(id: u64, unit: u128) -> [u8; 24] {
    let mut context = [0; 24];
    context[..8].copy_from_slice(&id.to_le_bytes());
    context[8..].copy_from_slice(&unit.to_le_bytes());
    context
}

fn encode_slot(state: u8, id: u64, unit: u128, sealed: &[u8]) -> [u8; SLOT_BYTES] {
    let mut bytes = [0; SLOT_BYTES];
    bytes[0] = state;
    bytes[8..16].copy_from_slice(&id.to_le_bytes());
    bytes[16..32].copy_from_slice(&unit.to_le_bytes());
    if let Some(place) = bytes.get_mut(32..32 + sealed.len()) {
        place.copy_from_slice(sealed);
    }
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&[state]);
    hasher.update(&bytes[8..]);
    bytes[4..8].copy_from_slice(&hasher.finalize().to_le_bytes());
    bytes
}

pub fn erased_slot(unit: u128) -> [u8; SLOT_BYTES] {
    encode_slot(STATE_ERASED, 0, unit, &[])
}

/// Describes the key in a slot. It skips the checksum, so an erasure also reaches a corrupted slot.
pub fn live_key(bytes: &[u8; SLOT_BYTES]) -> Option<LiveKey> {
    let id = u64::from_le_bytes(bytes[8..16].try_into().ok()?);
    let unit = u128::from_le_bytes(bytes[16..32].try_into().ok()?);
    (bytes[0] == STATE_LIVE).then(|| LiveKey { id, unit, created_ms: read_created_at(bytes) })
}

/// Returns when the key of a slot was made.
fn read_created_at(bytes: &[u8; SLOT_BYTES]) -> i64 {
    let place = bytes[CREATED_AT_OFFSET..].first_chunk();
    place.map_or(0, |made| i64::from_le_bytes(*made))
}

/// Returns a slot's state, key id and unit; `None` if the slot is corrupted.
fn read_state(bytes: &[u8; SLOT_BYTES]) -> Option<(u8, u64, u128)> {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&bytes[..1]);
    hasher.update(&bytes[8..]);
    let checksum = u32::from_le_bytes(bytes[4..8].try_into().ok()?);
    let id = u64::from_le_bytes(bytes[8..16].try_into().ok()?);
    let unit = u128::from_le_bytes(bytes[16..32].try_into().ok()?);
    (hasher.finalize() == checksum && bytes[0] <= STATE_ERASED).then_some((bytes[0], id, unit))
}
