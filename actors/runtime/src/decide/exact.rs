//! The step of a decision that asks the homes of its exact windows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use futures::future::join_all;
use verdict_config::Value;
use verdict_decisions::record::StoredValue;
use verdict_decisions::{Session, WindowEvent, WindowQuery};
use verdict_journal::slot_of_key;
use verdict_rules::window::WindowMeasure;
use verdict_windows::{EventValue, Query};

use super::Decision;
use super::windows::Read;
use crate::core::RuntimeCore;
use crate::recording::RecordOrigin;
use crate::windows::causes::Cause;
use crate::windows::exact::{Addition, ExactRead, ExactValues, Reservation, Tickets};

/// The reads for each home, each with the index of its query. `None` has those without a home.
type ReadsByHome = BTreeMap<Option<u64>, (Vec<usize>, Vec<ExactRead>)>;

impl Decision<'_> {
    /// Replaces the exchanged values of a session's exact windows by those of their homes, and
    /// reserves the decision's events there. `origin` has the series that the session has read.
    pub(super) async fn read_homes(
        &mut self,
        session: &Session,
        origin: &mut RecordOrigin,
        read: &mut Read,
    ) {
        let (core, started, as_of) = (self.core, Instant::now(), session.as_of());
        // Rules and journal keep half of the time that is left.
        let half = self.timing.deadline.saturating_duration_since(started) / 2;
        let deadline = started + core.exact.timeout.min(half);
        let (flow, is_present) = (self.served.flow.name(), as_of == self.timing.received_at);
        let request = self.shared_request;
        let asking =
            self.plan_reads(session, origin).into_iter().map(|(home, (queries, reads))| {
                let flow = flow.to_string();
                let reservation = Reservation { flow, as_of, is_present, reads, request };
                async move {
                    let values = match home {
                        None => None,
                        Some(home) if home == u64::from(core.options.node_id) => {
                            Some(core.reserve_exact(home, &reservation))
                        }
                        Some(home) => core.exact.send(home, reservation, deadline).await,
                    };
                    (queries, values)
                }
            });
        let mut result = "exact";
        for (queries, found) in join_all(asking).await {
            let Some(found) = found.filter(|found| found.values.len() == queries.len()) else {
                result = "no_response";
                continue;
            };
            let ExactValues { values, is_exact, is_partial, lag_ms } = found;
            // The values of a home that lacks a confirmation still beat the exchanged ones.
            for (query, value) in queries.into_iter().zip(values) {
                read.values[query] = value.as_ref().map(Value::from);
                if let Some(reading) = self.readings.get_mut(query) {
                    reading.value = value;
                }
            }
            self.add_report(session, read, lag_ms, is_partial);
            if !is_exact && result == "exact" {
                result = "unconfirmed";
            }
        }
        metrics::counter!("verdict_windows_exact_total", "result" => result).increment(1);
        read.causes.add_if(Cause::Inexact, result != "exact");
    }

    /// Opens the tickets of a session, and groups its exact windows by home.
    fn plan_reads(&self, session: &Session, origin: &mut RecordOrigin) -> ReadsByHome {
        let (exact, journal) = (&self.core.exact, &self.core.recording.journal);
        let counts = session.as_of() <= journal.latest_event_time();
        let events = if counts { session.exact_events() } else { Vec::new() };
        let value_of = |WindowEvent { read, value, .. }: &WindowEvent| {
            let value = journal.window_value(read, value.as_ref()?)?;
            EventValue::of(WindowMeasure::of(read.function), &value)
        };
        let tickets = origin.tickets.get_or_insert_with(|| Tickets::new(Arc::clone(exact)));
        let mut by_home = ReadsByHome::new();
        let queries = session.window_queries().iter().zip(&origin.series).enumerate();
        for (index, (WindowQuery { read, key, .. }, (_, series))) in queries {
            let Some(span) = read.span().filter(|_| read.exact) else {
                continue;
            };
            let (slot, series) = (slot_of_key(key), series.name());
            let event = events.iter().find(|event| Arc::ptr_eq(&event.read, read));
            let (home, addition) = match event {
                None => (exact.home_of(slot), None),
                Some(event) => {
                    let opened = tickets.open(&mut exact.router.lock(), slot, series);
                    let add = |(home, ticket)| (home, Addition { ticket, value: value_of(event) });
                    opened.map(add).unzip()
                }
            };
            let (function, result) = (read.function, read.result);
            let (indices, reads) = by_home.entry(home).or_default();
            indices.push(index);
            reads.push(ExactRead { slot, series, span, function, result, addition });
        }
        by_home
    }
}

impl RuntimeCore {
    /// Handles the reservation of a member, which may be this node.
    pub(crate) fn reserve_exact(&self, from: u64, reservation: &Reservation) -> ExactValues {
        let (state, store) = (self.serving.state(), self.recording.journal.windows());
        let served = state.flows.get(reservation.flow.as_str());
        let horizon =
            served.and_then(|it| self.window_peers.horizon(&state, &it.flow, reservation.as_of));
        let lacks_past = served.is_some_and(|served| {
            self.filling.lacks_past(&state, served, reservation.as_of, |read| read.exact)
        });
        let mut found =
            self.exact.read_and_add(store, from, reservation, verdict_supervision::clock::now());
        self.leave_out_recorded_attempt(reservation, &mut found);
        let (lag_ms, is_partial) = horizon.map_or((0, false), |it| self.window_peers.judge(it));
        found.lag_ms = lag_ms;
        found.is_partial |= is_partial || lacks_past;
        found.is_exact &= served.is_some();
        found
    }

    /// Gives a retry the values of its first attempt, if this home has that attempt's batch and the
    /// deciding node has not.
    fn leave_out_recorded_attempt(&self, reservation: &Reservation, found: &mut ExactValues) {
        let as_of = reservation.as_of;
        let chosen = (!reservation.is_present).then_some(as_of);
        let first = reservation.request.and_then(|request| self.first_attempt(request, chosen));
        let Some(first) = first else { return };
        for (read, value) in reservation.reads.iter().zip(&mut found.values) {
            let ExactRead { series, span, function, result, .. } = *read;
            if let Some(reading) = first.reading(series, function) {
                value.clone_from(reading);
            } else if let Some(addition) = &read.addition {
                let added = addition.value.as_ref().and_then(EventValue::value);
                let query = Query { series, span, function, result, as_of };
                *value = first.subtract(query, added.as_ref()).as_ref().map(StoredValue::from);
                found.is_exact = false;
            }
        }
    }
}
