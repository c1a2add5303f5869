//! The table of one shard: its rows, and a summary for each run that follows them.
//!
//! A change of a row takes its old contribution back and adds the new one. So reading a summary
//! costs nothing for the rows that did not change. The table does no IO: it returns [`Change`]s,
//! which a store writes and replays.

mod admission;
mod deferral;
mod designs;
mod expiry;
mod remainder;
mod transfer;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::sync::Arc;

pub use admission::{Admission, Applied, Room};
pub use designs::Designs;
pub use remainder::Remainder;
pub use transfer::{Change, ExportCursor};

use crate::event::{UnitId, starts_with_outcome};
use crate::metric::NEVER;
use crate::row::Row;
use crate::summary::{Summary, add_weighted};
use crate::tally::Tally;

/// A row with this many events stays unpacked between reads of summaries. Otherwise each event of a
/// busy unit would cost as much as its whole row.
const LARGE_ROW_EVENTS: usize = 64;
const OPEN_ROWS_MAX: usize = 16;
/// The memory of a row beside its bytes: its place in the tree, and the allocator's rounding.
const ROW_OVERHEAD_BYTES: usize = 64;
/// The time of a table ignores smaller steps back. After a larger one it rebuilds its summaries.
const STEP_BACK_MS_MAX: i64 = 60_000;

/// The rows of one shard.
#[derive(Debug)]
pub struct Table {
    packed: BTreeMap<UnitId, Box<[u8]>>,
    packed_bytes: usize,
    /// The packed rows without an exposure, and their memory.
    unexposed_rows: u64,
    unexposed_bytes: u64,
    /// Rows that are newer than their packed form. No tally has them until they are closed.
    open: BTreeMap<UnitId, OpenRow>,
    /// Packed events that wait to enter large rows. No open row has any.
    deferred: BTreeMap<UnitId, Vec<u8>>,
    runs: BTreeMap<u64, Run>,
    summary_bytes: usize,
    /// For each row that time will change, an entry at or before that time.
    due: BinaryHeap<Reverse<(i64, UnitId)>>,
    /// The time at which all tallies have their rows.
    now_ms: i64,
    /// No outcome of a unit without an exposure was received earlier.
    oldest_unexposed_ms: i64,
    remainder: Remainder,
    designs: Arc<Designs>,
    events_max: usize,
    has_deleted: bool,
}

/// A run that has rows in the table.
#[derive(Debug)]
struct Run {
    /// `None` while the run has no design, and from a change of the design until the next refresh.
    tally: Option<Tally>,
}

#[derive(Debug)]
struct OpenRow {
    row: Row,
    /// The due time and the number of events of the packed form.
    due_ms: i64,
    events: usize,
}

/// Unpacks bytes that the table packed itself, or checked when it loaded them.
fn unpack(bytes: &[u8]) -> Row {
    Row::unpack(bytes).unwrap_or_default()
}

impl Table {
    /// Creates an empty table. `events_max` is the setting `experiments.unit_events_max`.
    #[must_use]
    pub fn new(events_max: u32) -> Self {
        Self {
            packed: BTreeMap::new(),
            packed_bytes: 0,
            unexposed_rows: 0,
            unexposed_bytes: 0,
            open: BTreeMap::new(),
            deferred: BTreeMap::new(),
            runs: BTreeMap::new(),
            summary_bytes: 0,
            due: BinaryHeap::new(),
            now_ms: i64::MIN,
            oldest_unexposed_ms: NEVER,
            remainder: Remainder::default(),
            designs: Arc::default(),
            events_max: events_max as usize,
            has_deleted: false,
        }
    }

    /// Returns the number of rows.
    #[must_use]
    pub fn rows(&self) -> u64 {
        self.packed.len() as u64
    }

    /// Returns the number of rows without an exposure, and their memory in bytes.
    #[must_use]
    pub const fn unexposed(&self) -> (u64, u64) {
        (self.unexposed_rows, self.unexposed_bytes)
    }

    /// Estimates the memory of rows and summaries in bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        let rows = self.packed_bytes + self.packed.len() * ROW_OVERHEAD_BYTES;
        (rows + self.due.len() * size_of::<(i64, UnitId)>() + self.summary_bytes) as u64
    }

    /// Returns whether the table has deleted data since the last call. Earlier changes still have
    /// that data, so a store replaces them with a snapshot.
    pub fn take_has_deleted(&mut self) -> bool {
        std::mem::take(&mut self.has_deleted)
    }

    /// Sets the designs. The next refresh rebuilds the summaries whose meaning has changed.
    pub fn set_designs(&mut self, designs: &Arc<Designs>) {
        if !Arc::ptr_eq(designs, &self.designs) {
            self.designs = Arc::clone(designs);
            for (id, run) in &mut self.runs {
                run.tally =
                    run.tally.take().and_then(|tally| tally.continue_with(designs.get(*id)?));
            }
        }
    }

    /// Adds the shard's summary of a run at `now_ms` to `total`. Returns false, and adds nothing, if
    /// the run has no design with the fingerprint of `total`.
    #[must_use]
    pub fn add_summary(&mut self, run: u64, now_ms: i64, total: &mut Summary) -> bool {
        if self.designs.get(run).is_none_or(|design| design.fingerprint != total.fingerprint) {
            return false;
        }
        self.close_all();
        self.refresh(now_ms);
        if let Some(tally) = self.runs.get(&run).and_then(|run| run.tally.as_ref()) {
            total.add(&tally.summary);
        }
        self.remainder.add_summary(run, total);
        true
    }

    /// Brings all summaries to `now_ms`. No row may be open.
    fn refresh(&mut self, now_ms: i64) {
        if now_ms < self.now_ms.saturating_sub(STEP_BACK_MS_MAX) {
            self.runs.values_mut().for_each(|run| run.tally = None);
            self.due.clear();
            self.now_ms = now_ms;
        }
        self.advance(now_ms.max(self.now_ms));
        self.rebuild();
    }

    fn advance(&mut self, now_ms: i64) {
        let mut units = Vec::new();
        while self.due.peek().is_some_and(|Reverse((due_ms, _))| *due_ms <= now_ms) {
            units.extend(self.due.pop().map(|Reverse((_, unit))| unit));
        }
        units.sort_unstable();
        units.dedup();
        for unit in units {
            let row = self.packed_row(unit);
            self.count(&row, self.now_ms, -1);
            let due_ms = self.count(&row, now_ms, 1);
            self.schedule(unit, due_ms);
        }
        self.now_ms = now_ms;
        if self.due.len() < self.due.capacity() / 4 {
            self.due.shrink_to_fit();
        }
    }

    /// Builds the tallies that are missing, in one pass over the rows.
    fn rebuild(&mut self) {
        let mut tallies = Vec::new();
        for (id, run) in self.runs.iter_mut().filter(|(_, run)| run.tally.is_none()) {
            tallies
                .extend(self.designs.get(*id).map(|design| run.tally.insert(Tally::new(design))));
        }
        if tallies.is_empty() {
            return;
        }
        let mut due = std::mem::take(&mut self.due).into_vec();
        for (unit, bytes) in &self.packed {
            let row = unpack(bytes);
            let due_ms = tallies.iter_mut().map(|tally| tally.add(&row, self.now_ms, 1)).min();
            due.extend(due_ms.filter(|ms| *ms != NEVER).map(|ms| Reverse((ms, *unit))));
        }
        due.sort_unstable_by_key(|Reverse((due_ms, unit))| (*unit, *due_ms));
        due.dedup_by_key(|Reverse((_, unit))| *unit);
        self.due = due.into();
    }

    fn schedule(&mut self, unit: UnitId, due_ms: i64) {
        if due_ms != NEVER {
            self.due.push(Reverse((due_ms, unit)));
        }
    }

    /// Adds a row to all its runs with the weight 1, or takes it back with -1. Returns its due time.
    fn count(&mut self, row: &Row, now_ms: i64, weight: i64) -> i64 {
        let mut due_ms = NEVER;
        for id in row.runs() {
            let new_run = || Run { tally: self.designs.get(id).map(Tally::new) };
            let run = self.runs.entry(id).or_insert_with(new_run);
            if let Some(tally) = &mut run.tally {
                due_ms = due_ms.min(tally.add(row, now_ms, weight));
            }
        }
        due_ms
    }

    fn packed_row(&self, unit: UnitId) -> Row {
        self.packed.get(&unit).map(|bytes| unpack(bytes)).unwrap_or_default()
    }

    /// Gives a unit's row to `change`, which returns whether it changed the row.
    fn edit(&mut self, unit: UnitId, change: impl FnOnce(&mut Row) -> bool) {
        let open = if let Some(mut open) = self.open.remove(&unit) {
            change(&mut open.row);
            open
        } else {
            let before = self.packed_row(unit);
            let mut row = before.clone();
            let deferred = self.deferred.remove(&unit).unwrap_or_default();
            self.packed_bytes -= deferred.len();
            let has_grown = !deferred.is_empty() && row.insert_packed(&deferred).is_ok();
            if !change(&mut row) && !has_grown && row.len() < LARGE_ROW_EVENTS {
                return;
            }
            OpenRow { row, due_ms: self.count(&before, self.now_ms, -1), events: before.len() }
        };
        // Closing applies the limits. It happens when a row has doubled, so its cost is amortised.
        if !(LARGE_ROW_EVENTS..open.events * 2).contains(&open.row.len()) {
            return self.close(unit, open);
        }
        self.open.insert(unit, open);
        if self.open.len() > OPEN_ROWS_MAX {
            let smallest = self.open.iter().min_by_key(|(_, open)| open.events).map(|(id, _)| *id);
            smallest.into_iter().for_each(|unit| self.close_unit(unit));
        }
    }

    fn close(&mut self, unit: UnitId, mut open: OpenRow) {
        for (run, lost) in open.row.trim(self.events_max) {
            self.remainder.count_over_limit(run, lost);
        }
        let due_ms = self.count(&open.row, self.now_ms, 1);
        if due_ms < open.due_ms {
            self.schedule(unit, due_ms);
        }
        self.note_unexposed(&open.row);
        self.put(unit, open.row.pack());
    }

    fn put(&mut self, unit: UnitId, bytes: Box<[u8]>) {
        self.packed_bytes += bytes.len();
        self.count_unexposed(&bytes, 1);
        let before = if bytes.is_empty() {
            self.packed.remove(&unit)
        } else {
            self.packed.insert(unit, bytes)
        };
        let before = before.unwrap_or_default();
        self.packed_bytes -= before.len();
        self.count_unexposed(&before, -1);
    }

    fn count_unexposed(&mut self, row: &[u8], weight: i64) {
        // The decisions are the first events of a row.
        if starts_with_outcome(row) {
            add_weighted(&mut self.unexposed_rows, 1, weight);
            add_weighted(
                &mut self.unexposed_bytes,
                (row.len() + ROW_OVERHEAD_BYTES) as u64,
                weight,
            );
        }
    }

    fn close_unit(&mut self, unit: UnitId) {
        if self.deferred.contains_key(&unit) {
            self.edit(unit, |_| false);
        }
        if let Some(open) = self.open.remove(&unit) {
            self.close(unit, open);
        }
    }

    fn close_all(&mut self) {
        self.close_some(usize::MAX);
    }

    /// Closes the open rows, and then rows with deferred events until it has read `bytes_max`.
    fn close_some(&mut self, bytes_max: usize) {
        while let Some((unit, open)) = self.open.pop_first() {
            self.close(unit, open);
        }
        let mut bytes = 0;
        while let Some(&unit) = self.deferred.keys().next().filter(|_| bytes < bytes_max) {
            bytes += self.packed.get(&unit).map_or(0, |row| row.len());
            self.close_unit(unit);
        }
    }
}
