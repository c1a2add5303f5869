//! The step of a decision that asks the homes of its exact windows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use futures::future::join_all;
use verdict_compiler::ServingState;
use verdict_config::Value;
use verdict_decisions::record::StoredValue;
use verdict_decisions::{Counting, Session, WindowEvent};
use verdict_journal::slot_of_key;
use verdict_rules::WindowRead;
use verdict_rules::window::WindowMeasure;
use verdict_windows::{EventValue, Query};

use super::WindowCounts;
use super::read::{Read, Reader};
use crate::causes::Cause;
use crate::exact::{Addition, ExactRead, ExactValue, ExactValues, Reservation, Tickets};
use crate::reservations::Reservations;

/// The reads for one home.
#[derive(Default)]
struct HomeReads {
    /// The index of each read among the session's queries.
    queries: Vec<usize>,
    reads: Vec<ExactRead>,
}

/// A value from a home, with the report of that home.
struct HomeValue {
    found: ExactValue,
    is_partial: bool,
    lag_ms: u64,
}

impl HomeValue {
    /// Orders the values from the two homes of a slot that moves. If both are exact, they may have
    /// seen parallel requests in different orders, and the larger value keeps a limit.
    fn rank(&self) -> (bool, Option<f64>) {
        let value = self.found.value.as_ref().map(Value::from);
        (self.found.is_exact, value.as_ref().and_then(Value::as_f64))
    }
}

/// Returns whether the author of one of a session's windows wrote `exact`.
pub(super) fn states_exact(session: &Session) -> bool {
    session.window_queries().iter().any(|query| query.read.exact)
}

impl Reader<'_> {
    /// Replaces this node's values of a session's exact windows by those of their homes, and
    /// reserves the decision's events there. `reservations` has the series that the session has read.
    pub(super) async fn read_homes(
        &mut self,
        session: &Session,
        reservations: &mut Reservations,
        read: &mut Read,
    ) {
        let by_home = self.plan_reads(session, reservations);
        let mut by_query = self.ask_homes(session, by_home).await;

        let mut result = "exact";
        for (index, query) in session.window_queries().iter().enumerate() {
            if session.counting(query) != Counting::Exact {
                continue;
            }
            let Some(HomeValue { found, is_partial, lag_ms }) = by_query.remove(&index) else {
                result = "no_response";
                continue;
            };

            // The value of a home that lacks a confirmation still beats this node's.
            read.values[index] = found.value.as_ref().map(Value::from);
            if let Some(reading) = self.readings.get_mut(index) {
                reading.value = found.value;
            }
            self.add_report(session, read, lag_ms, is_partial);
            if !found.is_exact && result == "exact" {
                result = "unconfirmed";
            }
        }
        metrics::counter!("verdict_windows_exact_total", "result" => result).increment(1);
        let cause = if states_exact(session) { Cause::Inexact } else { Cause::Unconfirmed };
        read.causes.add_if(cause, result != "exact");
    }

    /// Asks all homes at once. Returns the best value by the index of its query.
    async fn ask_homes(
        &self,
        session: &Session,
        by_home: BTreeMap<u64, HomeReads>,
    ) -> BTreeMap<usize, HomeValue> {
        let counts = self.counts;
        let state = self.request.state;
        let started = Instant::now();
        // Rules and journal keep half of the time that is left.
        let deadline = started + self.request.deadline.saturating_duration_since(started) / 2;
        let as_of = session.as_of();
        let sent_at = (as_of == self.request.received_at).then(verdict_supervision::clock::now);

        let mut asking = Vec::with_capacity(by_home.len());
        for (home, HomeReads { queries, reads }) in by_home {
            let flow = self.request.served.flow.name().to_string();
            let request = self.request.shared_request;
            let reservation = Reservation { flow, as_of, sent_at, reads, request };
            asking.push(async move {
                if home == counts.node_id {
                    return (queries, Some(counts.reserve_exact(state, home, &reservation)));
                }
                (queries, counts.exact.send(home, reservation, deadline).await)
            });
        }

        let mut by_query: BTreeMap<usize, HomeValue> = BTreeMap::new();
        for (queries, response) in join_all(asking).await {
            let Some(ExactValues { values, is_partial, lag_ms }) = response else { continue };
            for (index, found) in queries.into_iter().zip(values) {
                let new = HomeValue { found, is_partial, lag_ms };
                if by_query.get(&index).is_none_or(|known| known.rank() < new.rank()) {
                    by_query.insert(index, new);
                }
            }
        }
        by_query
    }

    /// Opens the tickets of a session, and groups its exact windows by home.
    fn plan_reads(
        &self,
        session: &Session,
        reservations: &mut Reservations,
    ) -> BTreeMap<u64, HomeReads> {
        let (exact, journal) = (&self.counts.exact, &self.counts.journal);
        let events = session.reserved_events().compute();
        let value_of = |WindowEvent { read, value, .. }: &WindowEvent| {
            let value = journal.window_value(read, value.as_ref()?)?;
            EventValue::of(WindowMeasure::of(read.function), &value)
        };
        let tickets = reservations.tickets.get_or_insert_with(|| Tickets::new(Arc::clone(exact)));

        let mut by_home: BTreeMap<u64, HomeReads> = BTreeMap::new();
        let queries = session.window_queries().iter().zip(&reservations.series).enumerate();
        for (index, (query, (read, series))) in queries {
            let Some(span) = read.span().filter(|_| session.counting(query) == Counting::Exact)
            else {
                continue;
            };
            let (slot, series) = (slot_of_key(&query.key), series.name());
            let (homes, addition) = match events.iter().find(|event| Arc::ptr_eq(&event.read, read))
            {
                None => (exact.homes_of(slot), None),
                Some(event) => {
                    let opened = tickets.open(&mut exact.router.lock(), slot, series);
                    let Some((homes, ticket)) = opened else { continue };
                    (homes, Some(Addition { ticket, value: value_of(event) }))
                }
            };

            let (function, result) = (read.function, read.result);
            let exact_read = ExactRead { slot, series, span, function, result, addition };
            for home in homes {
                let planned = by_home.entry(home).or_default();
                planned.queries.push(index);
                planned.reads.push(exact_read.clone());
            }
        }
        by_home
    }
}

impl WindowCounts {
    /// Handles the reservation of a member, which may be this node.
    #[must_use]
    pub fn reserve_exact(
        &self,
        state: &ServingState,
        from: u64,
        reservation: &Reservation,
    ) -> ExactValues {
        let store = self.journal.windows();
        // A home counts for a flow that it does not serve yet. The origin's report then stands alone.
        let served = state.flows.get(reservation.flow.as_str());
        let horizon = served.and_then(|it| self.peers.horizon(state, &it.flow, reservation.as_of));
        let lacks_past = served.is_some_and(|served| {
            self.backfill.lacks_past(state, served, reservation.as_of, |window| {
                served.flow.counting_of(window) == Counting::Exact && may_read(reservation, window)
            })
        });

        let mut found = self.exact.read_and_add(store, from, reservation);
        self.leave_out_recorded_attempt(reservation, &mut found);

        let (lag_ms, is_partial) = horizon.map_or((0, false), |it| self.peers.judge(it));
        found.lag_ms = lag_ms;
        found.is_partial |= is_partial || lacks_past;
        found
    }

    /// Gives a retry the values of its first attempt, if this home has that attempt's batch and the
    /// deciding node has not.
    fn leave_out_recorded_attempt(&self, reservation: &Reservation, found: &mut ExactValues) {
        let as_of = reservation.as_of;
        let chosen = reservation.sent_at.is_none().then_some(as_of);
        let first = reservation.request.and_then(|request| self.first_attempt(request, chosen));
        let Some(first) = first else { return };
        for (read, found) in reservation.reads.iter().zip(&mut found.values) {
            let ExactRead { series, span, function, result, .. } = *read;
            if let Some(reading) = first.reading(series, function) {
                found.value.clone_from(reading);
            } else if let Some(addition) = &read.addition {
                let added = addition.value.as_ref().and_then(EventValue::value);
                let query = Query { series, span, function, result, as_of };
                found.value = first.subtract(query, added.as_ref()).as_ref().map(StoredValue::from);
                found.is_exact = false;
            }
        }
    }
}

/// Returns whether a reservation may read a window. The name of a series does not show its window.
fn may_read(reservation: &Reservation, window: &WindowRead) -> bool {
    let mut reads = reservation.reads.iter();
    reads.any(|read| read.function == window.function && Some(read.span) == window.span())
}
