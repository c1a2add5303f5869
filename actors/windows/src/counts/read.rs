//! The one read of a decision's windows, from this node's memory, the homes of exact windows and Valkey.
//!
//! The stores only give values and causes. Plain decisions and all arms of a rollout get their marks here.

use std::sync::Arc;
use std::time::Instant;

use verdict_compiler::{ServedFlow, ServingState};
use verdict_config::{TimestampMs, Value};
use verdict_decisions::{Counting, Session, WindowQuery};
use verdict_journal::{DecisionId, Journal, SeriesId};
use verdict_rules::WindowRead;
use verdict_windows::Query;

use super::WindowCounts;
use super::homes::states_exact;
use crate::backfill::BeforeRead;
use crate::causes::{Cause, Causes};
use crate::peers::Horizon;
use crate::readings::Reading;
use crate::reservations::Reservations;
use crate::running::ReadStep;
use crate::series::{ReadSeries, series_of_session};

/// The decision that reads its windows.
#[derive(Clone, Copy)]
pub struct ReadRequest<'a> {
    /// Its id.
    pub id: DecisionId,
    /// The state that it has pinned.
    pub state: &'a ServingState,
    /// The flow that decides.
    pub served: &'a ServedFlow,
    /// The arrival time of its request.
    pub received_at: TimestampMs,
    /// The time by which its response must be ready.
    pub deadline: Instant,
    /// The hash under which batches announce its request id.
    pub shared_request: Option<u128>,
    /// Whether the sender prefers a refusal to a decision without windows.
    pub requires_windows: bool,
    /// Whether the sender reports that earlier requests may be undecided.
    pub is_out_of_order: bool,
    /// Whether the sender reports that earlier outcomes may be unreported.
    pub has_pending_outcomes: bool,
}

/// What a read returns beside the values, which it gives to the session.
#[derive(Debug, Default)]
pub struct ReadResult {
    /// The causes for which the values may be wrong.
    pub causes: Causes,
    /// The values that a retry at another node must read again.
    pub readings: Vec<Reading>,
}

/// The values of a session's windows in this node's memory.
pub(super) struct MemoryValues {
    /// In the order of the session's queries.
    pub values: Vec<Option<Value>>,
    pub series: ReadSeries,
    /// Whether every value counts all requests of its window. A series keeps only the window that ends
    /// with its newest request, so a window in the past may be incomplete.
    pub complete: bool,
    /// Whether an eviction may be the cause of that.
    pub may_be_evicted: bool,
}

fn read_values(
    journal: &Journal,
    session: &Session,
    series: ReadSeries,
    step: &ReadStep<'_>,
) -> MemoryValues {
    let (mut complete, mut may_be_evicted) = (true, false);
    let read = |(window, (read, series)): (&WindowQuery, &(Arc<WindowRead>, SeriesId))| {
        let query = Query::of(series.name(), read, session.as_of())?;
        let reading = step.read(journal, session, window, query);
        complete &= reading.complete;
        may_be_evicted |= !reading.complete && journal.windows().may_be_evicted(query);
        reading.value.ok()
    };
    let values = session.window_queries().iter().zip(&series).map(read).collect();
    MemoryValues { values, series, complete, may_be_evicted }
}

/// A read in progress.
pub(super) struct Read {
    pub horizon: Option<Horizon>,
    pub before: BeforeRead,
    /// In the order of the session's queries.
    pub values: Vec<Option<Value>>,
    pub lag_ms: u64,
    pub causes: Causes,
    /// Whether the values are those of an earlier attempt, so that no other store is asked.
    pub has_first_values: bool,
}

/// The stores and the request of one read.
pub(super) struct Reader<'a> {
    pub counts: &'a WindowCounts,
    pub request: ReadRequest<'a>,
    pub readings: Vec<Reading>,
}

impl WindowCounts {
    /// Gives a session its window values and their marks. With `reservations`, the decision may be
    /// recorded, so the read also reserves its events.
    pub async fn read(
        &self,
        request: ReadRequest<'_>,
        session: &mut Session,
        reservations: Option<&mut Reservations>,
    ) -> ReadResult {
        let mut reader = Reader { counts: self, request, readings: Vec::new() };
        let causes = reader.read(session, reservations).await;
        ReadResult { causes, readings: reader.readings }
    }
}

impl Reader<'_> {
    async fn read(
        &mut self,
        session: &mut Session,
        reservations: Option<&mut Reservations>,
    ) -> Causes {
        let started = Instant::now();
        let mut read = self.begin_read(session);

        // The boxes keep the future of flows without these stores small.
        if self.request.served.flow.definition().uses_valkey() {
            Box::pin(self.read_valkey(session, reservations, &mut read)).await;
        } else {
            let mut reservations = reservations;
            let series = self.read_memory(session, reservations.as_deref_mut(), &mut read);
            if let Some(reservations) = reservations {
                reservations.series = series;
                let has_exact = self.needs_homes(session);
                if has_exact && read.has_first_values {
                    read.causes.add_if(Cause::Inexact, states_exact(session));
                } else if has_exact {
                    Box::pin(self.read_homes(session, reservations, &mut read)).await;
                }
            }

            // Valkey may have the past of a flow that has left it.
            let lacks_past = read.causes.has(Cause::RecordLacksPast);
            if lacks_past && self.counts.valkey.is_some() && !read.has_first_values {
                Box::pin(self.read_valkey(session, None, &mut read)).await;
            }
        }

        self.check_outboxes(session, &mut read, started);
        self.finish_read(session, read)
    }

    /// Takes lag and coverage before any value, so that they claim nothing that the values lack.
    fn begin_read(&self, session: &Session) -> Read {
        let flow = &self.request.served.flow;
        let backfill = &self.counts.backfill;
        let horizon = self.counts.peers.horizon(self.request.state, flow, session.as_of());
        let before = backfill.before_read(self.request.state, self.request.served, session);
        let lacks_past = backfill.lacks_past(
            self.request.state,
            self.request.served,
            session.as_of(),
            |window| {
                window.storage.in_valkey
                    || session.window_queries().iter().any(|query| *query.read == *window)
            },
        );

        let mut causes = Causes::default();
        causes.add_if(Cause::RecordLacksPast, lacks_past);
        causes.add_if(Cause::MissingEvents, horizon.is_some_and(|horizon| horizon.has_gap));
        if backfill.is_partial(before) {
            causes.add(backfill.cause_of_partial(self.request.served));
        }
        Read { horizon, before, values: Vec::new(), lag_ms: 0, causes, has_first_values: false }
    }

    fn needs_homes(&self, session: &Session) -> bool {
        let mut queries = session.window_queries().iter();
        self.counts.exact.has_peers()
            && queries.any(|query| session.counting(query) == Counting::Exact)
    }

    /// Reads this node's counts. With `reservations`, it reserves the decision's events in the same step.
    fn read_memory(
        &mut self,
        session: &Session,
        reservations: Option<&mut Reservations>,
        read: &mut Read,
    ) -> ReadSeries {
        let counts = self.counts;
        let series = series_of_session(&counts.journal, session);

        let step = counts.running.begin_step(self.request.id);
        let mut found = read_values(&counts.journal, session, series, &step);
        match reservations.filter(|reservations| !reservations.is_repeat()) {
            Some(reservations) => {
                let names = found.series.iter().map(|(_, series)| series.name());
                step.reserve(session, names, &mut reservations.on_node);
            }
            None => drop(step),
        }

        self.leave_out_first_attempt(session, &mut found, read);

        read.values = found.values;
        read.causes.add_if(Cause::Evicted, found.may_be_evicted);
        let lag_ms = read.horizon.map_or(0, |horizon| self.counts.peers.judge(horizon).0);
        self.add_report(session, read, lag_ms, !found.complete);
        found.series
    }

    /// Adds a store's lag, and whether it reports partial values. Stores do not name the cause.
    pub(super) fn add_report(
        &self,
        session: &Session,
        read: &mut Read,
        lag_ms: u64,
        is_partial: bool,
    ) {
        let lag_ms_max = self.counts.peers.settings().partial_after_ms;
        read.lag_ms = read.lag_ms.max(lag_ms);
        read.causes.add_if(Cause::Lag, lag_ms >= lag_ms_max);

        if is_partial && !read.causes.marks().is_partial {
            let is_dated = session.as_of() != self.request.received_at;
            read.causes.add(if is_dated { Cause::Time } else { Cause::MissingEvents });
        }
    }

    /// Adds the causes for which a window over labels may lack an acknowledged outcome.
    fn check_outboxes(&self, session: &Session, read: &mut Read, started: Instant) {
        let peers = &self.counts.peers;
        for query in session.window_queries().iter().filter(|query| query.read.counts_labels()) {
            let may_lack =
                peers.may_lack_label(&self.request.served.flow, &query.read, started, read.lag_ms);
            read.causes.add_if(Cause::PendingLabel, may_lack);

            // Only batches report outboxes, so their lag also matters for a window in Valkey.
            let lag_ms = read.horizon.map_or(0, |horizon| peers.judge(horizon).0);
            read.causes.add_if(Cause::Lag, lag_ms >= peers.settings().partial_after_ms);
        }
    }

    fn finish_read(&self, session: &mut Session, read: Read) -> Causes {
        let mut causes = read.causes;
        if causes.has(Cause::Unavailable) {
            session.set_window_bounds(read.values);
        } else {
            session.set_windows(read.values, read.lag_ms);
        }

        // The window key may have changed during the read.
        if self.counts.backfill.is_partial(read.before) {
            causes.add(self.counts.backfill.cause_of_partial(self.request.served));
        }
        causes.add_if(Cause::Order, self.request.is_out_of_order || self.may_lack_labels(session));

        let marks = causes.marks();
        if marks.is_partial {
            session.mark_windows_partial();
        }
        if marks.is_record_partial {
            session.mark_record_partial();
        }
        if marks.has_failed {
            session.mark_windows_failed();
        }
        causes
    }

    fn may_lack_labels(&self, session: &Session) -> bool {
        self.request.has_pending_outcomes
            && session.window_queries().iter().any(|query| query.read.counts_labels())
    }
}
