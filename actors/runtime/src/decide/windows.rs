//! The one read of a decision's windows, from this node's memory, the homes of exact windows and Valkey.
//!
//! The stores only give values and causes. Plain decisions and all arms of a rollout get their marks here.

use std::time::Instant;

use verdict_config::Value;
use verdict_decisions::{Counting, Session};
use verdict_journal::DecisionId;

use super::Decision;
use super::exact::states_exact;
use super::valkey::is_first_record;
use crate::error::RuntimeError;
use crate::recording::{ReadSeries, RecordOrigin};
use crate::windows::causes::{Cause, Causes};
use crate::windows::filling::BeforeRead;
use crate::windows::peers::Horizon;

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

impl Decision<'_> {
    /// Gives a session its window values and their marks. With an `origin`, the decision may be
    /// recorded, so the read also reserves its events.
    pub(super) async fn read_windows(
        &mut self,
        id: DecisionId,
        session: &mut Session,
        origin: Option<&mut RecordOrigin>,
    ) {
        let reads_valkey =
            self.served.flow.definition().uses_valkey() && !session.window_queries().is_empty();
        if session.window_queries().is_empty() {
            // A failed challenger may have left its series.
            origin.into_iter().for_each(|origin| origin.series.clear());
            return;
        }
        let started = Instant::now();
        let mut read = self.begin_read(session);

        // The boxes keep the future of flows without these stores small.
        if reads_valkey {
            Box::pin(self.read_valkey(id, session, origin, &mut read)).await;
        } else {
            let mut origin = origin;
            let series = self.read_memory(id, session, origin.as_deref_mut(), &mut read);
            if let Some(origin) = origin {
                origin.series = series;
                let has_exact = self.needs_homes(session);
                if has_exact && read.has_first_values {
                    read.causes.add_if(Cause::Inexact, states_exact(session));
                } else if has_exact {
                    Box::pin(self.read_homes(session, origin, &mut read)).await;
                }
            }

            // Valkey may have the past of a flow that has left it.
            let lacks_past = read.causes.has(Cause::RecordLacksPast);
            if lacks_past && self.core.valkey.is_some() && !read.has_first_values {
                Box::pin(self.read_valkey(id, session, None, &mut read)).await;
            }
        }

        self.check_outboxes(session, &mut read, started);
        self.finish_read(session, read);
        self.durations.windows = Some(started.elapsed());
        self.durations.starts_us.windows = self.timing.microseconds_until(started) as u32;
    }

    /// Refuses a request without windows if its sender can wait for them.
    pub(super) fn require_windows(&self) -> Result<(), RuntimeError> {
        if self.timing.requires_windows && self.window_causes.has(Cause::Unavailable) {
            return Err(RuntimeError::WindowsUnavailable);
        }
        Ok(())
    }

    /// Takes lag and coverage before any value, so that they claim nothing that the values lack.
    fn begin_read(&self, session: &Session) -> Read {
        let flow = &self.served.flow;
        let filling = &self.core.filling;
        let horizon = self.core.window_peers.horizon(self.state, flow, session.as_of());
        let before = filling.before_read(self.state, self.served, session);
        let lacks_past = filling.lacks_past(self.state, self.served, session.as_of(), |window| {
            window.storage.in_valkey
                || session.window_queries().iter().any(|query| *query.read == *window)
        });

        let mut causes = Causes::default();
        causes.add_if(Cause::RecordLacksPast, lacks_past);
        causes.add_if(Cause::MissingEvents, horizon.is_some_and(|horizon| horizon.has_gap));
        if filling.is_partial(before) {
            causes.add(filling.cause_of_partial(self.served));
        }
        Read { horizon, before, values: Vec::new(), lag_ms: 0, causes, has_first_values: false }
    }

    fn needs_homes(&self, session: &Session) -> bool {
        let mut queries = session.window_queries().iter();
        self.core.exact.has_peers()
            && queries.any(|query| session.counting(query) == Counting::Exact)
    }

    /// Reads this node's counts. With an `origin`, it reserves the decision's events in the same step.
    fn read_memory(
        &mut self,
        id: DecisionId,
        session: &Session,
        origin: Option<&mut RecordOrigin>,
        read: &mut Read,
    ) -> ReadSeries {
        let core = self.core;
        let series = core.recording.series_of_session(session);
        let present = Some(session.as_of()).filter(|as_of| *as_of == self.timing.received_at);

        let step = core.running.begin_step(id, present);
        let mut found = core.recording.read_windows(session, series, &step);
        match origin.filter(|origin| is_first_record(origin)) {
            Some(origin) => {
                let names = found.series.iter().map(|(_, series)| series.name());
                step.reserve(session, names, &mut origin.on_node);
            }
            None => drop(step),
        }

        self.leave_out_first_attempt(session, &mut found, read);

        read.values = found.values;
        read.causes.add_if(Cause::Evicted, found.may_be_evicted);
        let lag_ms = read.horizon.map_or(0, |horizon| self.core.window_peers.judge(horizon).0);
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
        let lag_ms_max = self.core.window_peers.settings().partial_after_ms;
        read.lag_ms = read.lag_ms.max(lag_ms);
        read.causes.add_if(Cause::Lag, lag_ms >= lag_ms_max);

        if is_partial && !read.causes.marks().is_partial {
            let is_dated = session.as_of() != self.timing.received_at;
            read.causes.add(if is_dated { Cause::Time } else { Cause::MissingEvents });
        }
    }

    /// Adds the causes for which a window over labels may lack an acknowledged outcome.
    fn check_outboxes(&self, session: &Session, read: &mut Read, started: Instant) {
        let peers = &self.core.window_peers;
        for query in session.window_queries().iter().filter(|query| query.read.counts_labels()) {
            let may_lack =
                peers.may_lack_label(&self.served.flow, &query.read, started, read.lag_ms);
            read.causes.add_if(Cause::PendingLabel, may_lack);

            // Only batches report outboxes, so their lag also matters for a window in Valkey.
            let lag_ms = read.horizon.map_or(0, |horizon| peers.judge(horizon).0);
            read.causes.add_if(Cause::Lag, lag_ms >= peers.settings().partial_after_ms);
        }
    }

    fn finish_read(&mut self, session: &mut Session, read: Read) {
        let mut causes = read.causes;
        if causes.has(Cause::Unavailable) {
            session.set_window_bounds(read.values);
        } else {
            session.set_windows(read.values, read.lag_ms);
        }

        // The window key may have changed during the read.
        if self.core.filling.is_partial(read.before) {
            causes.add(self.core.filling.cause_of_partial(self.served));
        }
        causes.add_if(Cause::Order, self.timing.is_out_of_order || self.may_lack_labels(session));
        self.window_causes = causes;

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
    }

    fn may_lack_labels(&self, session: &Session) -> bool {
        self.timing.has_pending_outcomes
            && session.window_queries().iter().any(|query| query.read.counts_labels())
    }
}
