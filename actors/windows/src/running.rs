//! The window events of the decisions that run on this node.
//!
//! A decision reads its windows and reserves its events under one lock. Its record replaces the
//! reservation under the same lock. So parallel requests count each other once, however long rules
//! and models take.

use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, MutexGuard};
use smallvec::SmallVec;
use verdict_config::{TimestampMs, Value};
use verdict_decisions::{Counting, ReservedEvents, Session, WindowEvent};
use verdict_journal::{DecisionId, EventReservation, Journal};
use verdict_rules::WindowRead;
use verdict_rules::window::{WindowReading, WindowSpan};
use verdict_windows::Query;

/// The number of lists in the table: one for each value of a byte.
const LISTS: usize = 256;

/// One decision between its read and its record.
struct RunningDecision {
    id: DecisionId,
    reserved: ReservedEvents,
    /// The events with their values as windows store them, once another decision has needed them.
    events: OnceLock<Vec<WindowEvent>>,
}

/// The position of a running decision in one series.
struct Entry {
    series: u128,
    read: Arc<WindowRead>,
    decision: Arc<RunningDecision>,
}

impl Entry {
    /// Returns time and value of the event. A test has none, nor has a request that fails the
    /// window's condition.
    fn event(&self, journal: &Journal) -> Option<(TimestampMs, Option<Value>)> {
        let as_stored = |event: WindowEvent| {
            let value =
                event.value.as_ref().and_then(|value| journal.window_value(&event.read, value));
            WindowEvent { value, ..event }
        };
        let compute = || self.decision.reserved.compute().into_iter().map(as_stored).collect();
        let events: &Vec<WindowEvent> = self.decision.events.get_or_init(compute);

        let event = events.iter().find(|event| Arc::ptr_eq(&event.read, &self.read))?;
        Some((event.at, event.value.clone()))
    }
}

struct Table {
    /// The entries by [`list_of`] their series. Admission bounds their number.
    lists: Vec<Vec<Entry>>,
    /// The newest time of a decision for the present.
    newest: TimestampMs,
}

impl Table {
    fn remove(&mut self, id: DecisionId, lists: &[u8]) {
        for list in lists {
            self.lists[usize::from(*list)].retain(|entry| entry.decision.id != id);
        }
    }
}

/// The name of a series is a hash, so any of its bytes spreads the entries.
const fn list_of(series: u128) -> u8 {
    series as u8
}

/// Returns the time at which a window ends. Requests overtake each other, and a window that ended at
/// the request's own time would miss the events that the next bucket already has.
pub(crate) fn window_end(span: WindowSpan, as_of: TimestampMs, newest: TimestampMs) -> TimestampMs {
    if newest > as_of && span.bucket_of(newest) > span.bucket_of(as_of) { newest } else { as_of }
}

/// The running decisions of this node. Clones share them.
#[derive(Clone)]
pub(crate) struct RunningDecisions(Arc<Mutex<Table>>);

impl Default for RunningDecisions {
    fn default() -> Self {
        let lists = (0..LISTS).map(|_| Vec::new()).collect();
        Self(Arc::new(Mutex::new(Table { lists, newest: TimestampMs(0) })))
    }
}

impl RunningDecisions {
    /// Begins the step in which a decision reads and reserves. No other decision does either, or
    /// counts its events, until the step ends. `present` is its time, unless the client chose one.
    pub fn begin_step(&self, id: DecisionId, present: Option<TimestampMs>) -> ReadStep<'_> {
        let mut table = self.0.lock();
        if let Some(present) = present {
            if table.newest > present {
                // The clock may have been set back.
                table.newest = table.newest.min(verdict_supervision::clock::now());
            }
            table.newest = table.newest.max(present);
        }

        let newest = present.map(|_| table.newest);
        ReadStep { running: self, table, id, newest }
    }
}

/// The lock under which one decision reads its windows and reserves its events.
pub(crate) struct ReadStep<'a> {
    running: &'a RunningDecisions,
    table: MutexGuard<'a, Table>,
    id: DecisionId,
    newest: Option<TimestampMs>,
}

impl ReadStep<'_> {
    /// Reads a window with the events of the other running decisions.
    pub fn read(&self, journal: &Journal, mut query: Query, counting: Counting) -> WindowReading {
        if counting == Counting::AfterRecord {
            return journal.windows().read(query);
        }
        if let Some(newest) = self.newest {
            query.as_of = window_end(query.span, query.as_of, newest);
        }

        let events: Vec<_> = self.table.lists[usize::from(list_of(query.series))]
            .iter()
            .filter(|entry| entry.series == query.series && entry.decision.id != self.id)
            .filter_map(|entry| entry.event(journal))
            .collect();
        if events.is_empty() {
            return journal.windows().read(query);
        }
        journal.windows().read_with(query, |_| events)
    }

    /// Reserves a session's events in its series, which are in the order of its queries. A second
    /// attempt in a rollout extends the reservation of the first.
    pub fn reserve(
        mut self,
        session: &Session,
        series: impl Iterator<Item = u128>,
        reservation: &mut Option<NodeReservation>,
    ) {
        let id = self.id;
        let reserved = session.reserved_events();
        let decision = Arc::new(RunningDecision { id, reserved, events: OnceLock::new() });
        let reservation = reservation.get_or_insert_with(|| NodeReservation {
            running: self.running.clone(),
            id,
            lists: SmallVec::new(),
        });

        for (query, series) in session.window_queries().iter().zip(series) {
            let entries = &mut self.table.lists[usize::from(list_of(series))];
            // Several windows may share a series, which counts the decision once.
            let is_reserved =
                entries.iter().any(|entry| entry.series == series && entry.decision.id == id);
            if is_reserved || session.counting(query) == Counting::AfterRecord {
                continue;
            }

            let read = Arc::clone(&query.read);
            entries.push(Entry { series, read, decision: Arc::clone(&decision) });
            reservation.lists.push(list_of(series));
        }
    }
}

/// The reserved events of one decision. Dropping them without a record takes them back.
pub(crate) struct NodeReservation {
    running: RunningDecisions,
    id: DecisionId,
    lists: SmallVec<[u8; 16]>,
}

impl NodeReservation {
    /// Notes that the journal has ended the reservation, so that the drop needs no lock.
    pub fn forget(mut self) {
        self.lists.clear();
    }
}

impl std::fmt::Debug for NodeReservation {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "NodeReservation({})", self.id)
    }
}

impl EventReservation for NodeReservation {
    fn end_with(&self, count: &dyn Fn()) {
        let mut table = self.running.0.lock();
        count();
        table.remove(self.id, &self.lists);
    }
}

impl Drop for NodeReservation {
    fn drop(&mut self) {
        if !self.lists.is_empty() {
            self.running.0.lock().remove(self.id, &self.lists);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_ends_later_only_if_a_newer_request_is_in_another_bucket() {
        let span = WindowSpan::new(3_600_000).unwrap();
        let next_bucket = TimestampMs(span.bucket_ms());
        let as_of = TimestampMs(next_bucket.0 - 2);

        assert_eq!(window_end(span, as_of, TimestampMs(as_of.0 + 1)), as_of);
        assert_eq!(window_end(span, as_of, next_bucket), next_bucket);
        assert_eq!(window_end(span, next_bucket, as_of), next_bucket);
    }
}
