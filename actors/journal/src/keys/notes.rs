//! Erasures in the keys of a closed journal: a copy, or a backup.
//!
//! A note names its unit by hashes under the journal's master key, so it may be stored anywhere. The
//! file `erasures` has one note of JSON on each line, and the next opening makes tombstones of them.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_experiments::event::UnitId;
use verdict_windows::UnitTag;

use super::slots::{self, SLOT_BYTES};
use super::{CLOCK_DIFFERENCE_MAX_MS, Keys, derive, key_name, keyed_hash, read_master};
use crate::{JournalError, Policy, files};

pub const FILE_NAME: &str = "erasures";
/// The file of slots, within a journal's folder.
pub const UNITS_FILE: &str = "keys/units";
/// Bytes of slots that are read and compared together.
pub const BLOCK_BYTES: u64 = 256 << 10;

/// The erasure of a unit in one journal. It has no unit in clear text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErasureNote {
    /// The hashes of the unit and of the name of its second key.
    units: Vec<u128>,
    /// The keys that existed. Their time of creation may seem later than the order.
    keys: Vec<u64>,
    pub(crate) id: Option<UnitId>,
    /// The tag of its long series.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub series: Option<UnitTag>,
    /// The tags of the short series with its last texts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    last_texts: Vec<UnitTag>,
    /// The `unit` of each flow, for a backup from before the flow had one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) unit_fields: BTreeMap<String, String>,
    pub(crate) ordered_ms: i64,
    /// The last time of receipt that is erased.
    pub(crate) until_ms: i64,
}

impl ErasureNote {
    /// Describes an erasure for the journal in a folder, open or closed, of which it needs only `keys`.
    /// Call it before the key is destroyed. `ordered` is the time of the order; now if absent. Blocking.
    ///
    /// # Errors
    /// The keys cannot be read.
    pub fn new(
        folder: &Path,
        unit: &str,
        id: Option<UnitId>,
        ordered: Option<TimestampMs>,
    ) -> Result<Self, JournalError> {
        let master = read_master(folder)?;
        let series = super::window_key::read_unit_tag(folder, &master, unit);
        let secret = derive(&master, "hashes");
        let hash = |name: &str| keyed_hash(&secret, b"unit", &[name.as_bytes()]);
        let (first, second) = (hash(unit), id.map(|id| hash(&key_name(id))));
        let now = verdict_supervision::clock::now().0;
        let ordered_ms = ordered.map_or(now, |at| at.0);
        let tolerated = |at: i64| at.saturating_add(CLOCK_DIFFERENCE_MAX_MS);
        // The same keys stay as in an open journal.
        let newer = tolerated(ordered_ms).saturating_add(1)
            ..=tolerated(now.max(ordered_ms)).saturating_add(1);
        let mut keys = Vec::new();
        each_block(folder, &mut |block| {
            for key in block.as_chunks().0.iter().filter_map(slots::live_key) {
                let is_newer = ordered.is_some() && newer.contains(&key.created_ms);
                if (key.unit == first && !is_newer) || Some(key.unit) == second {
                    keys.push(key.id);
                }
            }
            false
        })?;
        let units = std::iter::once(first).chain(second).collect();
        let until_ms = now.min(tolerated(ordered_ms));
        Ok(Self {
            units,
            keys,
            id,
            series,
            last_texts: Vec::new(),
            unit_fields: BTreeMap::new(),
            ordered_ms,
            until_ms,
        })
    }

    /// Adds the fields by which the flows name their units at the time of the erasure.
    #[must_use]
    pub fn with_unit_fields(self, policy: &Policy) -> Self {
        Self { unit_fields: policy.unit_fields.clone(), ..self }
    }

    /// Adds the result of [`crate::Journal::last_text_tags`], which is the same for all journals.
    #[must_use]
    pub fn with_last_texts(self, last_texts: Vec<UnitTag>) -> Self {
        Self { last_texts, ..self }
    }

    /// Returns the tags of all series that the erasure removes.
    pub(crate) fn tags(&self) -> impl Iterator<Item = UnitTag> {
        self.series.iter().chain(&self.last_texts).copied()
    }
}

/// Destroys the keys of erased units in the folder of a closed journal, and stores the notes there, so
/// that the opened journal hides the units. Returns whether there was a key. Blocking.
///
/// # Errors
/// The disk fails.
pub fn erase_in_folder(folder: &Path, notes: &[ErasureNote]) -> Result<bool, JournalError> {
    // The keys go first, because that needs no free space.
    let (erased, mut found) = (ErasedKeys::of(notes), false);
    each_block(folder, &mut |block| {
        let is_changed = erased.destroy_in(block);
        found |= is_changed;
        is_changed
    })?;
    append(folder, notes).map(|()| found)
}

/// Does the same for an open journal, whose `keys` must write the slots.
pub(crate) fn erase_in_open(
    folder: &Path,
    keys: &Keys,
    notes: &[ErasureNote],
) -> Result<(), JournalError> {
    let (erased, mut offset, mut result) = (ErasedKeys::of(notes), 0, Ok(()));
    each_block(folder, &mut |block| {
        if result.is_ok() && erased.destroy_in(block) {
            result = keys.restore(offset, block);
        }
        offset += BLOCK_BYTES;
        false
    })?;
    result.and_then(|()| append(folder, notes))
}

fn append(folder: &Path, notes: &[ErasureNote]) -> Result<(), JournalError> {
    let path = folder.join(FILE_NAME);
    let file = files::open_private(&path)?;
    let append = || {
        file.write_all_at(&encode(notes), file.metadata()?.len())?;
        file.sync_data()
    };
    append().map_err(|error| JournalError::io(&path, &error))?;
    files::sync_folder(folder)
}

/// Begins each note with a line break, so that an incomplete one damages no other.
pub fn encode(notes: &[ErasureNote]) -> Vec<u8> {
    let line = |note| [b"\n".to_vec(), serde_json::to_vec(note).unwrap_or_default()].concat();
    notes.iter().flat_map(line).collect()
}

/// Reads the notes in a folder. An incomplete one was never acknowledged.
pub fn read(folder: &Path) -> Result<Vec<ErasureNote>, JournalError> {
    let bytes = files::read_if_present(folder, FILE_NAME)?.unwrap_or_default();
    let lines = bytes.split(|byte| *byte == b'\n');
    Ok(lines.filter_map(|line| serde_json::from_slice(line).ok()).collect())
}

/// The keys that some notes cover.
#[derive(Default)]
pub struct ErasedKeys {
    /// The latest order for each unit.
    orders: HashMap<u128, i64>,
    keys: HashSet<u64>,
}

impl ErasedKeys {
    pub fn of(notes: &[ErasureNote]) -> Self {
        let mut erased = Self::default();
        notes.iter().for_each(|note| erased.add(note));
        erased
    }

    pub fn add(&mut self, note: &ErasureNote) {
        self.keys.extend(&note.keys);
        for unit in &note.units {
            let latest = self.orders.entry(*unit).or_insert(i64::MIN);
            *latest = note.ordered_ms.max(*latest);
        }
    }

    /// Overwrites the covered keys among some slots. Returns whether there was one.
    pub fn destroy_in(&self, bytes: &mut [u8]) -> bool {
        let mut found = false;
        for slot in bytes.as_chunks_mut::<SLOT_BYTES>().0 {
            let Some(key) = slots::live_key(slot) else { continue };
            let Some(ordered_ms) = self.orders.get(&key.unit) else { continue };
            if key.created_ms <= *ordered_ms || self.keys.contains(&key.id) {
                (*slot, found) = (slots::erased_slot(key.unit), true);
            }
        }
        found
    }
}

/// Returns a checksum of each block of slots.
pub fn block_checksums(folder: &Path) -> Result<Vec<u32>, JournalError> {
    let mut checksums = Vec::new();
    each_block(folder, &mut |block| {
        checksums.push(crc32fast::hash(block));
        false
    })?;
    Ok(checksums)
}

/// Visits the slots in blocks, and durably writes back those for which `visit` returns true.
fn each_block(folder: &Path, visit: &mut dyn FnMut(&mut [u8]) -> bool) -> Result<(), JournalError> {
    let path = folder.join(UNITS_FILE);
    let mut scan = || {
        let file = File::options().read(true).write(true).open(&path)?;
        let (length, mut buffer) = (file.metadata()?.len(), vec![0; BLOCK_BYTES as usize]);
        for start in (0..length).step_by(BLOCK_BYTES as usize) {
            let block = &mut buffer[..BLOCK_BYTES.min(length - start) as usize];
            file.read_exact_at(block, start)?;
            if visit(block) {
                file.write_all_at(block, start)?;
                file.sync_data()?;
            }
        }
        Ok::<(), std::io::Error>(())
    };
    match scan() {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        scanned => scanned.map_err(|error| JournalError::io(&path, &error)),
    }
}
