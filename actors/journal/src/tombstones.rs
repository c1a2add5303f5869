//! Tombstones of erased units. No key of a unit protects its events, so readers drop them.
//!
//! The file is a sequence of `[unit 16][ordered i64][until i64][segment u64][crc32]`, and a later
//! entry replaces an earlier one. A tombstone ends with the last segment that it can apply to.

use std::collections::{BTreeSet, HashMap};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use parking_lot::{Mutex, RwLock};
use verdict_experiments::event::{Event, EventKind, UnitId};

use super::keys::CLOCK_DIFFERENCE_MAX_MS;
use super::{CorruptedRange, JournalError, files};

pub const FILE_NAME: &str = "tombstones";
/// The empty file by which a start detects that tombstones are gone.
const MARKER_NAME: &str = "tombstones-kept";
const ENTRY_BYTES: usize = 44;
/// Maximum tombstones of a node.
pub const TOMBSTONES_MAX: usize = 16_000_000;
/// The longest that the issuer of an order takes for its own erasure, which it dates by its clock.
const ISSUER_DELAY_MS: i64 = 60_000;

/// The last erasure of a unit. Times are milliseconds since the epoch.
#[derive(Debug, Clone, Copy)]
pub struct Tombstone {
    /// Time of the order. It identifies an order that arrives again.
    pub ordered_ms: i64,
    /// The last time of receipt that is erased.
    pub until_ms: i64,
    /// The newest segment that can have erased events.
    pub segment: u64,
}

impl Tombstone {
    /// Returns whether it has erased all that an order asks for. One with a date in the future has not.
    const fn performs(&self, ordered_ms: i64) -> bool {
        ordered_ms == self.ordered_ms
            || (ordered_ms < self.ordered_ms && ordered_ms < self.until_ms)
    }

    /// Returns the time for the unit's next order. If this node's clock is slow, the time that has passed
    /// here counts from the last order: other nodes ignore an order that seems older than that one.
    pub fn next_order_ms(&self, now_ms: i64) -> i64 {
        let is_slow = self.ordered_ms > self.until_ms.min(now_ms);
        // An order further ahead was issued while a clock was wrong.
        if !is_slow || self.ordered_ms.saturating_sub(now_ms) >= CLOCK_DIFFERENCE_MAX_MS {
            return now_ms;
        }

        let passed_ms = now_ms.saturating_sub(self.until_ms).clamp(1, ISSUER_DELAY_MS);
        now_ms.max(self.ordered_ms.saturating_add(passed_ms))
    }

    /// Returns whether its order may have been on its way to this node at a time.
    const fn was_in_transit(&self, at_ms: i64) -> bool {
        // Beyond that difference, `until_ms` is not the time of arrival.
        let is_capped = self.until_ms.saturating_sub(self.ordered_ms) >= CLOCK_DIFFERENCE_MAX_MS;
        self.ordered_ms < at_ms && (at_ms <= self.until_ms || is_capped)
    }

    /// Returns the later one of the order's time and the time at which this node performed it.
    fn latest_ms(&self) -> i64 {
        self.ordered_ms.max(self.until_ms)
    }
}

pub struct Tombstones {
    folder: PathBuf,
    units: RwLock<HashMap<UnitId, Tombstone>>,
    /// The units by [`Tombstone::latest_ms`].
    by_time: RwLock<BTreeSet<(i64, UnitId)>>,
    /// Lock of the file, so that readers of `units` never wait for the disk.
    writing: Mutex<()>,
}

impl Tombstones {
    pub fn open(folder: &Path, damage: &mut Vec<CorruptedRange>) -> Result<Self, JournalError> {
        let bytes = files::read_if_present(folder, FILE_NAME)?.unwrap_or_default();
        let is_gone = bytes.len() < ENTRY_BYTES && folder.join(MARKER_NAME).exists();
        // An incomplete last entry was never acknowledged.
        let entries = bytes.as_chunks().0;
        let intact: Vec<_> = entries.iter().filter_map(decode).collect();
        let lost = entries.len() - intact.len();
        if lost > 0 || is_gone {
            damage.push(CorruptedRange {
                file: FILE_NAME.to_owned(),
                offset: 0,
                bytes: (lost * ENTRY_BYTES) as u64,
                records: Some(0),
                detail: "erasures no longer apply to exports: unless a copy has them, repeat them"
                    .to_owned(),
            });
        }
        let units: HashMap<UnitId, Tombstone> = intact.into_iter().collect();
        let by_time = RwLock::new(index_by_time(&units));
        let (units, writing) = (RwLock::new(units), Mutex::new(()));
        Ok(Self { folder: folder.to_owned(), units, by_time, writing })
    }

    /// Returns the units whose erasure was ordered or performed from a time on, each with the time
    /// of its order.
    pub fn since(&self, since_ms: i64) -> Vec<(UnitId, i64)> {
        let found: Vec<UnitId> =
            self.by_time.read().range((since_ms, UnitId([0; 16]))..).map(|entry| entry.1).collect();
        let with_time = |unit| Some((unit, self.units.read().get(&unit)?.ordered_ms));
        found.into_iter().filter_map(with_time).collect()
    }

    pub fn get(&self, unit: UnitId) -> Option<Tombstone> {
        self.units.read().get(&unit).copied()
    }

    /// Returns the units whose order may have been on its way at a time, each with the time of its order.
    pub fn in_transit_at(&self, at_ms: i64) -> Vec<(UnitId, i64)> {
        let units = self.units.read();
        let in_transit = units.iter().filter(|(_, tombstone)| tombstone.was_in_transit(at_ms));
        in_transit.map(|(unit, tombstone)| (*unit, tombstone.ordered_ms)).collect()
    }

    /// Returns whether an erasure covers what this node received of a unit at a time.
    pub fn covers(&self, unit: UnitId, received_ms: i64) -> bool {
        self.units.read().get(&unit).is_some_and(|tombstone| received_ms <= tombstone.until_ms)
    }

    /// Returns whether any erasure can cover what this node received at a time.
    pub fn may_cover(&self, received_ms: i64) -> bool {
        self.by_time.read().last().is_some_and(|(latest_ms, _)| received_ms <= *latest_ms)
    }

    /// Returns the last time of receipt that is erased of a unit.
    pub fn until_ms(&self, unit: UnitId) -> Option<i64> {
        self.units.read().get(&unit).map(|tombstone| tombstone.until_ms)
    }

    /// Returns the events that no erasure covers.
    pub fn filter(&self, mut events: Vec<Event>) -> Vec<Event> {
        events.retain(|event| match &event.kind {
            EventKind::Decision(_) => !self.covers(event.unit, event.at_ms),
            EventKind::Outcome(outcome) => !self.covers(event.unit, outcome.received_ms),
            EventKind::Erasure => true,
        });
        events
    }

    /// Returns whether a unit has the tombstone of an order, or of a later one.
    pub fn has_order(&self, unit: UnitId, ordered_ms: i64) -> bool {
        self.units.read().get(&unit).is_some_and(|known| known.ordered_ms >= ordered_ms)
    }

    /// Returns whether an order has nothing left to erase.
    pub fn has_performed(&self, unit: UnitId, ordered_ms: i64) -> bool {
        self.units.read().get(&unit).is_some_and(|known| known.performs(ordered_ms))
    }

    pub fn count(&self) -> usize {
        self.units.read().len()
    }

    /// Stores a tombstone durably, unless its order is performed. Blocking.
    pub fn add(&self, unit: UnitId, mut tombstone: Tombstone) -> Result<(), JournalError> {
        let _writing = self.writing.lock();
        let known = self.get(unit);
        match known {
            Some(known) if known.performs(tombstone.ordered_ms) => return Ok(()),
            Some(known) => tombstone.until_ms = tombstone.until_ms.max(known.until_ms),
            None if self.units.read().len() >= TOMBSTONES_MAX => {
                let detail = format!(
                    "the limit erasures is reached, with {TOMBSTONES_MAX} units: keep records for fewer days"
                );
                return Err(JournalError::Io { file: FILE_NAME.to_owned(), detail });
            }
            None => {}
        }
        let path = self.folder.join(FILE_NAME);
        let file = files::open_private(&path)?;
        let append = || {
            let length = file.metadata()?.len();
            file.write_all_at(&encode(unit, tombstone), length - length % ENTRY_BYTES as u64)?;
            file.sync_data()
        };
        append().map_err(|error| JournalError::io(&path, &error))?;
        files::sync_folder(&self.folder)?;
        // A full disk must not refuse the erasure for it.
        drop(files::open_private(&self.folder.join(MARKER_NAME)));
        self.remember(unit, tombstone);
        Ok(())
    }

    /// Applies a tombstone without storing it.
    pub fn remember(&self, unit: UnitId, tombstone: Tombstone) {
        let known = self.units.write().insert(unit, tombstone);
        let mut by_time = self.by_time.write();
        if let Some(known) = known {
            by_time.remove(&(known.latest_ms(), unit));
        }
        by_time.insert((tombstone.latest_ms(), unit));
    }

    /// Deletes the tombstones that apply to no segment from `oldest` on. Blocking.
    pub fn collect(&self, oldest: u64) -> Result<(), JournalError> {
        let _writing = self.writing.lock();
        if self.units.read().values().all(|tombstone| tombstone.segment >= oldest) {
            return Ok(());
        }
        self.units.write().retain(|_, tombstone| tombstone.segment >= oldest);
        let by_time = index_by_time(&self.units.read());
        *self.by_time.write() = by_time;
        self.rewrite()
    }

    /// Adds the tombstones of a copy's file that this one lacks. `segment` is the newest one here.
    /// Returns their units, each with the last time that is erased. Blocking.
    pub fn merge(&self, file: &[u8], segment: u64) -> Result<Vec<(UnitId, i64)>, JournalError> {
        let (_writing, mut added) = (self.writing.lock(), Vec::new());
        for (unit, tombstone) in file.as_chunks().0.iter().filter_map(decode) {
            if !self.has_order(unit, tombstone.ordered_ms) {
                self.remember(unit, Tombstone { segment, ..tombstone });
                added.push((unit, tombstone.until_ms));
            }
        }
        self.rewrite().map(|()| added)
    }

    /// Writes the file again if it lacks an intact entry. Returns its size. Blocking.
    pub fn rewrite_if_corrupted(&self) -> Result<u64, JournalError> {
        let _writing = self.writing.lock();
        let bytes = files::read_remains(&self.folder, FILE_NAME)?;
        let count = self.units.read().len();
        let is_marked_wrongly = count == 0 && self.folder.join(MARKER_NAME).exists();
        if !is_intact(&bytes) || bytes.len() < count * ENTRY_BYTES || is_marked_wrongly {
            self.rewrite()?;
        }
        Ok(bytes.len() as u64)
    }

    fn rewrite(&self) -> Result<(), JournalError> {
        let bytes: Vec<u8> =
            self.units.read().iter().flat_map(|(unit, one)| encode(*unit, *one)).collect();
        if bytes.is_empty() {
            drop(std::fs::remove_file(self.folder.join(MARKER_NAME)));
        }
        files::replace_file(&self.folder, FILE_NAME, &bytes)
    }
}

/// Returns whether each whole entry of a file matches its checksum.
pub fn is_intact(file: &[u8]) -> bool {
    file.as_chunks().0.iter().all(|entry| decode(entry).is_some())
}

fn index_by_time(units: &HashMap<UnitId, Tombstone>) -> BTreeSet<(i64, UnitId)> {
    units.iter().map(|(unit, tombstone)| (tombstone.latest_ms(), *unit)).collect()
}

fn encode(unit: UnitId, tombstone: Tombstone) -> Vec<u8> {
    let mut bytes = unit.0.to_vec();
    bytes.extend(tombstone.ordered_ms.to_le_bytes());
    bytes.extend(tombstone.until_ms.to_le_bytes());
    bytes.extend(tombstone.segment.to_le_bytes());
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    bytes
}

fn decode(entry: &[u8; ENTRY_BYTES]) -> Option<(UnitId, Tombstone)> {
    let (body, checksum) = entry.split_last_chunk()?;
    let (unit, numbers) = body.split_first_chunk()?;
    let [ordered, until, segment] = *numbers.as_chunks().0 else { return None };
    let tombstone = Tombstone {
        ordered_ms: i64::from_le_bytes(ordered),
        until_ms: i64::from_le_bytes(until),
        segment: u64::from_le_bytes(segment),
    };
    (crc32fast::hash(body) == u32::from_le_bytes(*checksum)).then_some((UnitId(*unit), tombstone))
}
