//! The way of events into a table: the check before an acknowledgement, and the insertion.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Change, Designs, Remainder, Table};
use crate::event::{Event, EventKind, OutcomeEvent, encode};
use crate::row::Row;

/// The effect that an event would have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Admission {
    /// The row has room for it.
    New,
    /// The row has it already.
    Repeated,
    /// The row has another outcome with this id.
    Conflict,
    /// The unit has `experiments.unit_events_max` outcomes.
    UnitFull,
    /// The node has reached `experiments.rows_max` or `experiments.rows_bytes_max`.
    RowsFull,
}

/// Numbers of events, by their effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Applied {
    /// Events that a row took. A large row detects repetitions and applies its limits later.
    pub stored: u64,
    /// Events whose id the row had already.
    pub repeated: u64,
    /// Events of an erased unit or of deleted runs.
    pub obsolete: u64,
    /// Events for which the node had no room.
    pub dropped: u64,
    /// Erasures that deleted events.
    pub erased: u64,
}

/// The room that a node has left. It is negative beyond a limit.
///
/// Exposures have priority, because a client can repeat a refused outcome but no dropped exposure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Room {
    /// Further rows for outcomes. All rows count against it.
    pub rows: i64,
    /// Further rows for exposures. Only rows with an exposure count against it.
    pub exposed_rows: i64,
    /// Further memory.
    pub bytes: i64,
    /// Further memory for rows without an exposure.
    pub unexposed_bytes: i64,
    /// Memory beyond both limits, for outcomes that are acknowledged already.
    pub spare_bytes: i64,
}

impl Room {
    /// The room of a table without a limit.
    pub const UNLIMITED: Self = Self {
        rows: i64::MAX,
        exposed_rows: i64::MAX,
        bytes: i64::MAX,
        unexposed_bytes: i64::MAX,
        spare_bytes: 0,
    };

    fn bytes_for(&self, is_exposed: bool) -> i64 {
        if is_exposed { self.bytes } else { self.bytes.min(self.unexposed_bytes) }
    }

    /// Takes the room for an outcome that is not acknowledged yet, if there is any.
    fn admit(&mut self, is_new_row: bool, is_exposed: bool) -> bool {
        let rows = if is_exposed { self.exposed_rows } else { self.rows };
        let fits = (!is_new_row || rows > 0) && self.bytes_for(is_exposed) > 0;
        self.rows -= i64::from(fits && is_new_row);
        self.exposed_rows -= i64::from(fits && is_new_row && is_exposed);
        fits
    }

    /// Takes the room for a delivered event, if there is any.
    fn take(&mut self, kind: &EventKind, row: &Row) -> bool {
        match kind {
            EventKind::Decision(_) => self.admit(row.len() == 0, true),
            _ => self.bytes_for(!row.decisions.is_empty()).saturating_add(self.spare_bytes) > 0,
        }
    }
}

/// Returns whether two outcomes with one id are the same report. An outcome without a time of its
/// own has the time of its receipt, which differs in a retry.
fn is_same_report(left: &(i64, OutcomeEvent), right: &(i64, OutcomeEvent)) -> bool {
    let have_no_time = left.0 == left.1.received_ms && right.0 == right.1.received_ms;
    (left.0 == right.0 || have_no_time)
        && left.1 == OutcomeEvent { received_ms: left.1.received_ms, ..right.1 }
}

/// Returns the positions of events, with those of one unit together and in their order.
fn order_by_unit(events: &[&Event]) -> Vec<usize> {
    let mut order: Vec<usize> = (0..events.len()).collect();
    order.sort_by_key(|position| events[*position].unit);
    order
}

/// Returns an event without its exposures to deleted runs, or `None` if it is obsolete.
fn live_part(event: &Event, erased_ms: Option<i64>, designs: &Designs) -> Option<EventKind> {
    let mut kind = event.kind.clone();
    let received_ms = match &mut kind {
        EventKind::Decision(decision) => {
            decision.exposures.retain(|exposed| !designs.is_deleted(exposed.run));
            decision.exposures.first().map(|_| event.at_ms)
        }
        EventKind::Outcome(outcome) => Some(outcome.received_ms),
        EventKind::Erasure => None,
    };
    (received_ms > erased_ms).then_some(kind)
}

/// Returns the runs whose results may lack a dropped event.
fn affected_runs(kind: &EventKind, row: &Row, designs: &Designs) -> Vec<u64> {
    match kind {
        EventKind::Decision(decision) => decision.exposures.iter().map(|e| e.run).collect(),
        // The exposure of a unit without one may be on its way.
        EventKind::Outcome(outcome) if row.decisions.is_empty() => {
            designs.readers(outcome.name).collect()
        }
        _ => row.runs().into_vec(),
    }
}

impl Table {
    /// Returns the effect that each event would have after those before it, and stores nothing.
    /// Only outcomes are ever refused.
    pub fn check(&mut self, events: &[&Event], room: &mut Room) -> Vec<Admission> {
        let mut admissions = vec![Admission::New; events.len()];
        let events_max = self.events_max;
        for group in order_by_unit(events).chunk_by(|a, b| events[*a].unit == events[*b].unit) {
            self.edit(events[group[0]].unit, |row| {
                let mut admitted = BTreeMap::new();
                let mut is_exposed = !row.decisions.is_empty();
                for &position in group {
                    let event = events[position];
                    let EventKind::Outcome(outcome) = event.kind else {
                        is_exposed |= matches!(event.kind, EventKind::Decision(_));
                        if row.contains(&event.kind) {
                            admissions[position] = Admission::Repeated;
                        }
                        continue;
                    };
                    let new = (event.at_ms, outcome);
                    let known = row.outcomes.get(&outcome.id).or(admitted.get(&outcome.id));
                    let is_full = row.outcomes.len() + admitted.len() >= events_max;
                    let is_new_row = row.len() + admitted.len() == 0;
                    admissions[position] = match known {
                        Some(known) if is_same_report(known, &new) => Admission::Repeated,
                        Some(_) => Admission::Conflict,
                        None if is_full => Admission::UnitFull,
                        None if !room.admit(is_new_row, is_exposed) => Admission::RowsFull,
                        None => {
                            admitted.insert(outcome.id, new);
                            Admission::New
                        }
                    };
                }
                false
            });
        }
        admissions
    }

    /// Stores events, and then performs the erasures among them. Counts each event in `applied`,
    /// and returns the changes that repeat the effect.
    pub fn apply(
        &mut self,
        events: &[&Event],
        room: &mut Room,
        applied: &mut Applied,
    ) -> Vec<Change> {
        let (erasures, events): (Vec<&Event>, Vec<&Event>) =
            events.iter().partition(|event| matches!(event.kind, EventKind::Erasure));
        let designs = Arc::clone(&self.designs);
        let (mut stored, mut removed) = (Vec::new(), Remainder::default());
        for group in order_by_unit(&events).chunk_by(|a, b| events[*a].unit == events[*b].unit) {
            let unit = events[group[0]].unit;
            let erased_ms = self.remainder.erased_ms(unit);
            let live = group.iter().map(|position| events[*position]);
            let live =
                live.filter_map(|event| Some((event, live_part(event, erased_ms, &designs)?)));
            let live: Vec<(&Event, EventKind)> = live.collect();
            applied.obsolete += (group.len() - live.len()) as u64;
            if live.is_empty() || (room.bytes > 0 && self.defer(unit, &live)) {
                applied.stored += live.len() as u64;
                live.iter().for_each(|(event, _)| encode(event, &mut stored));
                continue;
            }
            self.edit(unit, |row| {
                let before = stored.len();
                for (event, kind) in live {
                    if !row.contains(&kind) && !room.take(&kind, row) {
                        applied.dropped += 1;
                        removed.count_dropped(&affected_runs(&kind, row, &designs));
                    } else if row.insert(event.at_ms, kind) {
                        applied.stored += 1;
                        encode(event, &mut stored);
                    } else {
                        applied.repeated += 1;
                    }
                }
                stored.len() > before
            });
        }
        for erasure in erasures {
            applied.erased += u64::from(self.erase(erasure.unit, erasure.at_ms, &mut removed));
        }
        self.remainder.add(&removed);
        let stored = (!stored.is_empty()).then_some(Change::Events(stored));
        let removed = (removed != Remainder::default()).then_some(Change::Removed(removed));
        stored.into_iter().chain(removed).collect()
    }
}
