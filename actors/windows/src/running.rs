//! The window events of the decisions that run on this node.
//!
//! A decision reads its windows and reserves its events under one lock. Its record replaces the
//! reservation under the same lock. So parallel requests count each other once, however long rules
//! and models take.

use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, MutexGuard};
use smallvec::SmallVec;
use verdict_config::{TimestampMs, Value};
use verdict_decisions::{Counting, ReservedEvents, Session, WindowEvent, WindowQuery};
use verdict_journal::{DecisionId, EventReservation, Journal};
use verdict_rules::WindowRead;
use verdict_rules::window::WindowReading;
use verdict_supervision::clock;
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

/// Returns whether later buckets of a window show that a request is out of order. Labels and other
/// flows have their own order, and a delayed window leaves out young events on purpose.
pub(crate) fn follows_requests(read: &WindowRead, flow: &str) -> bool {
    !read.counts_labels() && read.delay_ms() == 0 && read.counted_flow(flow) == flow
}

/// The running decisions of this node. Clones share them.
#[derive(Clone)]
pub(crate) struct RunningDecisions(Arc<Mutex<Table>>);

impl Default for RunningDecisions {
    fn default() -> Self {
        let lists = (0..LISTS).map(|_| Vec::new()).collect();
        Self(Arc::new(Mutex::new(Table { lists })))
    }
}

impl RunningDecisions {
    /// Begins the step in which a decision reads and reserves. No other decision does either, or
    /// counts its events, until the step ends.
    pub fn begin_step(&self, id: DecisionId) -> ReadStep<'_> {
        ReadStep { running: self, table: self.0.lock(), id }
    }
}

/// The lock under which one decision reads its windows and reserves its events.
pub(crate) struct ReadStep<'a> {
    running: &'a RunningDecisions,
    table: MutexGuard<'a, Table>,
    id: DecisionId,
}

impl ReadStep<'_> {
    /// Reads a window with the events of the other running decisions.
    pub fn read(
        &self,
        journal: &Journal,
        session: &Session,
        window: &WindowQuery,
        query: Query,
    ) -> WindowReading {
        let store = journal.windows();
        if session.counting(window) == Counting::AfterRecord {
            if follows_requests(&window.read, session.flow().name()) {
                return store.read_live(query, clock::now);
            }
            return store.read(query);
        }

        let events: Vec<_> = self.table.lists[usize::from(list_of(query.series))]
            .iter()
            .filter(|entry| entry.series == query.series && entry.decision.id != self.id)
            .filter_map(|entry| entry.event(journal))
            .collect();
        if events.is_empty() {
            return store.read_live(query, clock::now);
        }
        store.read_with(query, clock::now, |_| events)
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
