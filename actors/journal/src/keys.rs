//! Encryption keys of units: one random key per unit, in a separate file.
//!
//! `keys/master` holds 32 random bytes, from which the node's own keys are derived. `keys/units`
//! holds slots of 128 bytes, each with a unit's key encrypted with the master key. Erasing a unit
//! overwrites its slot in place and syncs. The key is then gone, while the slot still records which
//! unit was erased, as a keyed hash. Only the owner can read both files. A slot is freed after the
//! last segment that can refer to it is gone. The next key in the slot has another id, so an old
//! record never matches a new key.
//!
//! A copy of the folder that the cluster does not manage, or a file system that keeps old blocks,
//! keeps old keys.

mod generations;
pub mod notes;
mod slots;
#[cfg(test)]
mod tests;
mod unit_index;
mod window_key;

use std::collections::HashMap;
use std::path::Path;
use std::sync::atomic::AtomicU64;

use arc_swap::ArcSwapOption;
use chacha20poly1305::aead::{Aead, KeyInit, Payload};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use parking_lot::{Mutex, MutexGuard};
use rand::Rng;
use sha2::{Digest, Sha256};
use siphasher::sip128::SipHasher13;
use smallvec::SmallVec;
use verdict_config::TimestampMs;
use verdict_experiments::event::UnitId;

use super::head::KeyRef;
use super::{JournalError, JournalId, files};
pub use slots::SLOT_BYTES;
use slots::{Slot, SlotState, Slots};
pub use window_key::{WindowKey, unit_tag};

const NONCE_BYTES: usize = 24;
/// Slot number for the node's own key.
pub const NODE_SLOT: u32 = u32::MAX;
/// Maximum decrypted keys in memory.
const CACHED_MAX: usize = 4_096;
/// Allowed difference between the clocks of two nodes in milliseconds, since each is within an hour
/// of the newest change. A key that seems slightly newer than an erasure may be older.
pub const CLOCK_DIFFERENCE_MAX_MS: i64 = 7_200_000;
/// Slots that a collection searches while it holds the lock.
const SLOTS_PER_SEARCH: u32 = 1 << 16;
/// Maximum recent erasures in memory.
const ERASED_MAX: usize = 65_536;

/// Returns the name of a unit's second key.
pub fn key_name(unit: UnitId) -> String {
    format!("\0sealed {}", hex::encode(unit.0))
}

/// A key with its reference.
#[derive(Clone)]
pub struct UnitKey {
    pub reference: KeyRef,
    cipher: XChaCha20Poly1305,
}

/// Result of a key lookup.
pub enum KeyLookup {
    /// The key exists.
    Key(UnitKey),
    /// The key was destroyed.
    Erased,
    /// The key's slot is corrupted.
    Corrupted,
}

pub struct Keys {
    node: XChaCha20Poly1305,
    /// Secret for hashes of units and window keys. Without it, the hashes reveal nothing.
    hash_secret: [u8; 32],
    /// The cluster's window key, once the node has it.
    window_key: ArcSwapOption<WindowKey>,
    /// Number of window keys that this process has stored.
    window_key_changes: AtomicU64,
    mask: SipHasher13,
    slots: Mutex<Slots>,
    cached: Mutex<HashMap<u32, UnitKey>>,
    /// Recently erased units, each with the latest creation time of keys that the erasure covers.
    erased: Mutex<HashMap<u128, i64>>,
}

impl Keys {
    /// Opens the keys of a folder, or creates them. Also returns the number of unreadable slots.
    pub fn open(journal: &Path, newest_segment: u64) -> Result<(Self, u64), JournalError> {
        let folder = journal.join("keys");
        files::make_folder(&folder)?;
        let master = master_key(journal)?;
        let derived = |purpose: &str| derive(&master, purpose);
        let cipher = |key: [u8; 32]| XChaCha20Poly1305::new(&key.into());
        let slots = Slots::open(&folder, cipher(derived("units")), newest_segment)?;
        let damaged = slots.corrupted();
        let keys = Self {
            node: cipher(derived("node")),
            hash_secret: derived("hashes"),
            window_key: ArcSwapOption::empty(),
            window_key_changes: AtomicU64::new(0),
            mask: SipHasher13::new_with_key(&first_half(derived("events")).to_le_bytes()),
            slots: Mutex::new(slots),
            cached: Mutex::new(HashMap::new()),
            erased: Mutex::new(HashMap::new()),
        };
        keys.load_window_key(&folder)?;
        Ok((keys, damaged))
    }

    /// Returns a keyed hash of the parts. Each part is hashed with its length.
    pub fn hash(&self, domain: &[u8], parts: &[&[u8]]) -> u128 {
        keyed_hash(&self.hash_secret, domain, parts)
    }

    /// Masks or unmasks bytes with keyed hashes of a nonce and a counter. It authenticates nothing.
    pub fn mask(&self, nonce: [u8; 8], bytes: &mut [u8]) {
        for (counter, block) in (0u64..).zip(bytes.chunks_mut(16)) {
            let mask = self.mask.hash([nonce, counter.to_le_bytes()].as_flattened()).as_bytes();
            block.iter_mut().zip(mask).for_each(|(byte, mask)| *byte ^= mask);
        }
    }

    /// Returns the mask of a record's amount in a series. Its input is longer than any of [`Self::mask`].
    pub fn amount_mask(&self, record: u128, series: u128) -> [u8; 16] {
        self.mask.hash([record.to_le_bytes(), series.to_le_bytes()].as_flattened()).as_bytes()
    }

    pub fn unit_hash(&self, unit: &str) -> u128 {
        self.hash(b"unit", &[unit.as_bytes()])
    }

    /// Returns the key of a unit, created if necessary, or the node's own key for no unit.
    /// `segment` is the segment that will refer to the key.
    pub fn for_unit(&self, unit: Option<&str>, segment: u64) -> Result<UnitKey, JournalError> {
        let Some(unit) = unit else {
            let reference = KeyRef { slot: NODE_SLOT, id: 0, unit: 0 };
            return Ok(UnitKey { reference, cipher: self.node.clone() });
        };
        let unit = self.unit_hash(unit);
        let mut slots = self.slots.lock();
        while let Some(slot) = slots.indexed_slot(unit)? {
            slots.generations.mark_used(slot, segment);
            if let Some(key) =
                self.cached.lock().get(&slot).filter(|key| key.reference.unit == unit)
            {
                return Ok(key.clone());
            }
            if let SlotState::Live(slot_key) = slots.read(slot)?
                && slot_key.unit == unit
            {
                return Ok(self.cache(slot, &slot_key));
            }
            slots.forget(slot, unit)?;
        }
        let mut key = [0; 32];
        rand::rng().fill_bytes(&mut key);
        let created_ms = self.newer_than_erasures(unit);
        let made = Slot { id: rand::rng().next_u64(), unit, key, created_ms };
        let slot = slots.insert(&made, segment)?;
        Ok(self.cache(slot, &made))
    }

    fn cache(&self, slot: u32, key: &Slot) -> UnitKey {
        let reference = KeyRef { slot, id: key.id, unit: key.unit };
        let key = UnitKey { reference, cipher: XChaCha20Poly1305::new(&key.key.into()) };
        let mut cached = self.cached.lock();
        if cached.len() >= CACHED_MAX {
            cached.clear();
        }
        cached.insert(slot, key.clone());
        key
    }

    /// Returns the key that a record refers to.
    pub fn find(&self, reference: &KeyRef) -> Result<KeyLookup, JournalError> {
        if reference.slot == NODE_SLOT {
            return Ok(KeyLookup::Key(UnitKey {
                reference: *reference,
                cipher: self.node.clone(),
            }));
        }
        if let Some(key) = self.cached.lock().get(&reference.slot)
            && key.reference.id == reference.id
        {
            return Ok(KeyLookup::Key(key.clone()));
        }
        let state = self.slots.lock().read(reference.slot)?;
        Ok(match state {
            SlotState::Live(key) if key.id == reference.id => {
                KeyLookup::Key(self.cache(reference.slot, &key))
            }
            // The slot was freed or reused. Since the record still exists, its unit was erased.
            SlotState::Live(_) | SlotState::Erased | SlotState::Free => KeyLookup::Erased,
            SlotState::Corrupted => KeyLookup::Corrupted,
        })
    }

    /// Returns the creation time of a new key. It is later than all keys that an erasure of the
    /// unit covers.
    fn newer_than_erasures(&self, unit: u128) -> i64 {
        let now = verdict_supervision::clock::now().0;
        let erased = self.erased.lock();
        erased.get(&unit).map_or(now, |until| now.max(until.saturating_add(1)))
    }

    /// Returns the time for an order to erase a unit: now, or just after the last order.
    pub fn next_erasure_time(&self, unit: &str) -> TimestampMs {
        let (unit, now) = (self.unit_hash(unit), verdict_supervision::clock::now().0);
        let last = self
            .erased
            .lock()
            .get(&unit)
            .map(|until| until.saturating_sub(CLOCK_DIFFERENCE_MAX_MS));
        // An order further ahead was issued while a clock was wrong.
        let last = last.filter(|last| last.saturating_sub(now) < CLOCK_DIFFERENCE_MAX_MS);
        TimestampMs(last.map_or(now, |last| now.max(last.saturating_add(1))))
    }

    /// Destroys the key of a unit durably, and returns whether there was one. A key made after
    /// `ordered` stays, because its data is newer than the erasure. A key from the future was made
    /// while the clock was wrong, and is destroyed. Without `ordered`, any key is destroyed.
    pub fn erase(&self, unit: &str, ordered: Option<TimestampMs>) -> Result<bool, JournalError> {
        let unit = self.unit_hash(unit);
        let now = verdict_supervision::clock::now().0;
        let until = ordered.map_or(now, |at| at.0).saturating_add(CLOCK_DIFFERENCE_MAX_MS);
        let mut slots = self.slots.lock();
        // Latest creation time that a trusted clock can have given to an existing key.
        let latest = {
            let mut erased = self.erased.lock();
            erased.retain(|_, until| *until > now);
            if until > now && (erased.len() < ERASED_MAX || erased.contains_key(&unit)) {
                let known = erased.entry(unit).or_insert(until);
                *known = until.max(*known);
            }
            let known = erased.get(&unit).copied().unwrap_or(now);
            known.max(now.saturating_add(CLOCK_DIFFERENCE_MAX_MS)).saturating_add(1)
        };
        let is_newer = |key: &Slot| (until.saturating_add(1)..=latest).contains(&key.created_ms);
        let meant = |key: &Slot| key.unit == unit && (ordered.is_none() || !is_newer(key));
        let found = match slots.find_unit(unit)? {
            Some(slot) if matches!(slots.read(slot)?, SlotState::Live(key) if meant(&key)) => {
                Some(slot)
            }
            _ => None,
        };
        self.erase_slot(slots, found, unit).map(|()| found.is_some())
    }

    /// Destroys a key durably, whenever it was made, without a note for later keys of its name.
    pub fn destroy(&self, name: &str) -> Result<(), JournalError> {
        let unit = self.unit_hash(name);
        let mut slots = self.slots.lock();
        let found = slots.find_unit(unit)?;
        self.erase_slot(slots, found, unit)
    }

    /// Syncs without the lock, which decisions need also while the disk is stalled. It syncs without
    /// a slot too, because another erasure of the unit may not be durable yet.
    fn erase_slot(
        &self,
        mut slots: MutexGuard<'_, Slots>,
        slot: Option<u32>,
        unit: u128,
    ) -> Result<(), JournalError> {
        if let Some(slot) = slot {
            self.cached.lock().remove(&slot);
            slots.erase(slot, unit)?;
        }
        let file = slots.handle();
        drop(slots);
        file.sync()
    }

    /// Makes new keys durable.
    pub fn sync(&self) -> Result<(), JournalError> {
        let handle = self.slots.lock().dirty()?;
        match handle {
            Some(file) => file.sync(),
            None => Ok(()),
        }
    }

    /// Frees the slots that no segment from `oldest` on can refer to. Calls must not overlap.
    pub fn collect(&self, oldest: u64) -> Result<(), JournalError> {
        let mut slots = self.slots.lock();
        while slots.generations.has_ended(oldest) {
            let mut next = 0;
            while next < slots.generations.slots() {
                let end = next.saturating_add(SLOTS_PER_SEARCH).min(slots.generations.slots());
                let found = slots.generations.find_oldest(next..end);
                if let Some(slot) = found {
                    self.cached.lock().remove(&slot);
                    slots.free(slot)?;
                }
                next = found.unwrap_or(end);
                // Decisions wait for this lock.
                MutexGuard::bump(&mut slots);
            }
            slots.generations.drop_oldest();
        }
        Ok(())
    }

    /// Returns the slots that have changed since the last call; `None` at first, or if they are too many.
    pub fn take_changes(&self) -> Option<Vec<u32>> {
        self.slots.lock().changed.replace(Vec::new())
    }

    /// Returns whether [`Self::take_changes`] has anything to report.
    pub fn has_changes(&self) -> bool {
        self.slots.lock().changed.as_ref().is_none_or(|changed| !changed.is_empty())
    }

    /// Reads the existing slots in a range of their file. None of them is half written.
    pub fn read_slots(&self, range: std::ops::Range<u64>) -> Result<Vec<u8>, JournalError> {
        self.slots.lock().read_bytes(range)
    }

    /// Keeps all later changes in memory, because the slots of a copy are its owner's.
    pub fn detach(&self) {
        self.slots.lock().scratch = Some(HashMap::new());
    }

    /// Drops the decrypted keys, so that a change of the file takes effect.
    pub fn forget_cached(&self) {
        self.cached.lock().clear();
    }

    /// Returns whether a unit may have a key. A failed read must not stop an erasure.
    pub fn has_unit(&self, unit: &str) -> bool {
        self.slots.lock().find_unit(self.unit_hash(unit)) != Ok(None)
    }

    /// Returns the number of units with a key.
    pub fn units(&self) -> u64 {
        self.slots.lock().units()
    }
}

impl UnitKey {
    /// Encrypts bytes. Decryption needs the same context.
    pub fn seal(&self, plain: &[u8], context: &[u8]) -> Result<Vec<u8>, JournalError> {
        seal(&self.cipher, plain, context)
    }

    /// Encrypts bytes under an id that no other bytes have. The id is the nonce, which then compresses.
    pub fn seal_once(&self, plain: &[u8], id: u128) -> Result<Vec<u8>, JournalError> {
        let mut nonce = [0; NONCE_BYTES];
        nonce[..16].copy_from_slice(&id.to_le_bytes());
        seal_with(&self.cipher, nonce, plain, &id.to_le_bytes())
    }

    /// Decrypts bytes. Returns `None` for another key or context, or for corrupted data.
    pub fn open(&self, sealed: &[u8], context: &[u8]) -> Option<Vec<u8>> {
        open(&self.cipher, sealed, context)
    }
}

fn derive(master: &[u8; 32], purpose: &str) -> [u8; 32] {
    let mut hasher = Sha256::new();
    hasher.update(b"verdict journal key 1 ");
    hasher.update(purpose.as_bytes());
    hasher.update(master);
    hasher.finalize().into()
}

/// Returns the id of the journal that has this file of a master key.
pub fn journal_id(master_file: &[u8], node: u16) -> Option<JournalId> {
    let hash = keyed_hash(&derive(&parse_master(master_file)?, "hashes"), b"journal id", &[]);
    Some(JournalId((hash as u64) << 16 | u64::from(node)))
}

fn keyed_hash(secret: &[u8; 32], domain: &[u8], parts: &[&[u8]]) -> u128 {
    // One digest over contiguous bytes costs less than many small updates.
    let mut bytes: SmallVec<[u8; 256]> = SmallVec::new();
    bytes.extend_from_slice(secret);
    for part in std::iter::once(&domain).chain(parts) {
        bytes.extend_from_slice(&(part.len() as u64).to_le_bytes());
        bytes.extend_from_slice(part);
    }
    first_half(Sha256::digest(&bytes).into())
}

fn first_half(hash: [u8; 32]) -> u128 {
    let mut half = [0; 16];
    half.copy_from_slice(&hash[..16]);
    u128::from_le_bytes(half)
}

/// Encrypts bytes to `[nonce][ciphertext and tag]`.
fn seal(cipher: &XChaCha20Poly1305, plain: &[u8], context: &[u8]) -> Result<Vec<u8>, JournalError> {
    let mut nonce = [0; NONCE_BYTES];
    rand::rng().fill_bytes(&mut nonce);
    seal_with(cipher, nonce, plain, context)
}

fn seal_with(
    cipher: &XChaCha20Poly1305,
    nonce: [u8; NONCE_BYTES],
    plain: &[u8],
    context: &[u8],
) -> Result<Vec<u8>, JournalError> {
    let sealed = cipher
        .encrypt(&XNonce::from(nonce), Payload { msg: plain, aad: context })
        .map_err(|_| JournalError::TooLarge {
            what: "a sensitive part",
            bytes: plain.len(),
            limit: super::frame::PAYLOAD_BYTES_MAX,
        })?;
    let mut bytes = Vec::with_capacity(NONCE_BYTES + sealed.len());
    bytes.extend_from_slice(&nonce);
    bytes.extend_from_slice(&sealed);
    Ok(bytes)
}

fn open(cipher: &XChaCha20Poly1305, sealed: &[u8], context: &[u8]) -> Option<Vec<u8>> {
    let (nonce, sealed) = sealed.split_first_chunk::<NONCE_BYTES>()?;
    cipher.decrypt(&XNonce::from(*nonce), Payload { msg: sealed, aad: context }).ok()
}

/// Reads the master key's file: `[32 random bytes][crc32]`.
fn parse_master(bytes: &[u8]) -> Option<[u8; 32]> {
    let (key, checksum) = bytes.split_first_chunk::<32>()?;
    (checksum == crc32fast::hash(key).to_le_bytes()).then_some(*key)
}

/// Reads the master key of the journal in a folder.
fn read_master(journal: &Path) -> Result<[u8; 32], JournalError> {
    let path = journal.join("keys/master");
    let bytes = std::fs::read(&path).map_err(|error| JournalError::io(&path, &error))?;
    parse_master(&bytes).ok_or_else(|| corrupted_master(&path, "the master key is not whole"))
}

fn corrupted_master(path: &Path, cause: &str) -> JournalError {
    let advice = "take it from copies/ID/keys/ of the member that holds this node's copy, or move \
                  the whole journal away";
    JournalError::corrupted(path, 0, format!("{cause}: {advice}"))
}

/// Reads or creates the master key of the journal in a folder.
fn master_key(journal: &Path) -> Result<[u8; 32], JournalError> {
    let folder = journal.join("keys");
    if files::read_if_present(&folder, "master")?.is_none() {
        if folder.join("units").exists() {
            let detail = "the master key is absent, but keys of units are there";
            return Err(corrupted_master(&folder.join("master"), detail));
        }
        let mut key = [0; 32];
        rand::rng().fill_bytes(&mut key);
        let bytes = [&key[..], &crc32fast::hash(&key).to_le_bytes()].concat();
        files::replace_file(&folder, "master", &bytes)?;
    }
    read_master(journal)
}
