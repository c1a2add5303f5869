//! The remainder of a shard: tombstones, the sums of erased units, and counts of dropped events.
//!
//! Sums are no sets, so two copies of a shard cannot unite theirs. They keep the larger sums and all
//! tombstones. Every unit in these sums has a tombstone, so no row counts it a second time.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Table;
use crate::event::UnitId;
use crate::row::Row;
use crate::summary::{Summary, add};
use crate::tally::Tally;

/// The tombstones of one shard. Beyond this number the oldest ones go.
const TOMBSTONES_MAX: usize = 16_384;

/// The state of a shard that belongs to no row.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Remainder {
    /// The time of each unit's last erasure.
    pub(super) tombstones: BTreeMap<UnitId, i64>,
    pub(super) runs: BTreeMap<u64, RunRemainder>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) struct RunRemainder {
    /// The sums of erased units by fingerprint; 0 if the node had no design of the run.
    erased: BTreeMap<u64, Summary>,
    over_limit: u64,
    dropped: u64,
    /// The time since which this node has had no design of the run.
    pub unknown_since_ms: Option<i64>,
}

impl RunRemainder {
    fn add_erased(&mut self, summary: &Summary) {
        let fingerprint = summary.fingerprint;
        self.erased.entry(fingerprint).or_insert_with(|| Summary::new(fingerprint)).add(summary);
    }

    /// Returns the numbers of units and of events in the sums.
    fn extent(&self) -> (u64, u64) {
        let (mut units, mut events) = (0, 0);
        for summary in self.erased.values() {
            add(&mut units, summary.health.units_erased);
            add(&mut events, summary.health.exposures);
            summary.arrivals.iter().for_each(|arrivals| add(&mut events, arrivals.count));
        }
        (units, events)
    }
}

impl Remainder {
    pub(super) fn erased_ms(&self, unit: UnitId) -> Option<i64> {
        self.tombstones.get(&unit).copied()
    }

    pub(super) fn count_over_limit(&mut self, run: u64, events: u64) {
        add(&mut self.runs.entry(run).or_default().over_limit, events);
    }

    pub(super) fn count_dropped(&mut self, runs: &[u64]) {
        runs.iter().for_each(|run| add(&mut self.runs.entry(*run).or_default().dropped, 1));
    }

    /// Adds the remainder of further events.
    pub(super) fn add(&mut self, other: &Self) {
        self.unite_tombstones(other);
        for (run, other) in &other.runs {
            let own = self.runs.entry(*run).or_default();
            other.erased.values().for_each(|summary| own.add_erased(summary));
            add(&mut own.over_limit, other.over_limit);
            add(&mut own.dropped, other.dropped);
            own.unknown_since_ms = own.unknown_since_ms.or(other.unknown_since_ms);
        }
    }

    /// Merges the remainder of another copy of the shard.
    pub(super) fn merge(&mut self, other: &Self) {
        self.unite_tombstones(other);
        for (run, other) in &other.runs {
            let own = self.runs.entry(*run).or_default();
            if other.extent() > own.extent() {
                own.erased.clone_from(&other.erased);
            }
            own.over_limit = own.over_limit.max(other.over_limit);
            own.dropped = own.dropped.max(other.dropped);
        }
    }

    fn unite_tombstones(&mut self, other: &Self) {
        for (unit, at_ms) in &other.tombstones {
            let own = self.tombstones.entry(*unit).or_insert(*at_ms);
            *own = (*own).max(*at_ms);
        }
        if self.tombstones.len() > TOMBSTONES_MAX {
            let mut newest: Vec<_> = std::mem::take(&mut self.tombstones).into_iter().collect();
            newest.sort_by_key(|(_, at_ms)| std::cmp::Reverse(*at_ms));
            // The gap spares the next erasures this work.
            self.tombstones.extend(newest.into_iter().take(TOMBSTONES_MAX - TOMBSTONES_MAX / 32));
        }
    }

    pub(super) fn add_summary(&self, run: u64, total: &mut Summary) {
        let Some(run) = self.runs.get(&run) else { return };
        for summary in run.erased.values() {
            if summary.fingerprint == total.fingerprint {
                total.add(summary);
            } else {
                add(&mut total.health.units_erased_left_out, summary.health.units_erased);
            }
        }
        add(&mut total.health.events_over_limit, run.over_limit);
        add(&mut total.health.events_dropped, run.dropped);
    }
}

impl Table {
    /// Deletes a unit's events until `at_ms`, and puts their contribution and a tombstone into
    /// `removed`. Returns whether there were any.
    pub(super) fn erase(&mut self, unit: UnitId, at_ms: i64, removed: &mut Remainder) -> bool {
        if self.remainder.erased_ms(unit).max(removed.erased_ms(unit)) >= Some(at_ms) {
            return false;
        }
        removed.tombstones.insert(unit, at_ms);
        let row = self.delete_until(unit, at_ms);
        for run in row.runs() {
            let mut summary = self.designs.get(run).map_or_else(Summary::default, |design| {
                // The erasure's own time decides on maturity, so that both homes get the same sums.
                let mut tally = Tally::new(design);
                tally.add(&row, at_ms, 1);
                tally.summary
            });
            // No later design can place the unit, so the count would stay for ever.
            if summary.health.units_unplaced > 0 {
                summary = Summary::default();
            }
            summary.health.units_erased = 1;
            removed.runs.entry(run).or_default().add_erased(&summary);
        }
        row.len() > 0
    }

    /// Deletes the events that the tombstones of `remainder` cover.
    pub(super) fn delete_erased(&mut self, remainder: &Remainder) {
        for (unit, at_ms) in &remainder.tombstones {
            self.delete_until(*unit, *at_ms);
        }
    }

    fn delete_until(&mut self, unit: UnitId, at_ms: i64) -> Row {
        let mut deleted = Row::default();
        self.close_unit(unit);
        self.edit(unit, |row| {
            deleted = row.take_until(at_ms);
            deleted.len() > 0
        });
        self.close_unit(unit);
        self.has_deleted |= deleted.len() > 0;
        deleted
    }
}
