//! Retries of requests that another node has decided.
//!
//! Batches of windows announce which member decided a `request_id`. Only that member has the
//! record, so this node asks it. If it is silent, the retry reads the windows as its first attempt
//! did. A retry that overtakes the batch is decided twice, and the journal takes the later event out
//! of the windows. The heir of a journal announces its requests, and responds for it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use verdict_config::definition::RecordMode;
use verdict_config::{TimestampMs, Value};
use verdict_decisions::record::StoredValue;
use verdict_decisions::{Session, WindowEvent, WindowQuery};
use verdict_journal::{DecisionId, RequestGuard};
use verdict_rules::{Scratch, WindowFunction};
use verdict_windows::{Origin, Query, WindowStore};

use super::Decision;
use super::windows::Read;
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::recording::{DecisionResponse, ReadWindows, Recording, RequestTurn};
use crate::windows::causes::Cause;
use crate::windows::peers::{FirstResponse, Retry};
use crate::windows::readings::Reading;

/// An earlier attempt of a request, whose events the windows may have.
pub(super) struct FirstAttempt<'a> {
    store: &'a WindowStore,
    origin: Origin,
    /// The time of its events.
    at: TimestampMs,
    readings: Vec<Reading>,
}

impl FirstAttempt<'_> {
    /// Returns the value that it has read in a window, if this node still has that.
    pub fn reading(&self, series: u128, function: WindowFunction) -> Option<&Option<StoredValue>> {
        self.readings.iter().find(|it| it.is_of(series, function)).map(|it| &it.value)
    }

    /// Returns the value of a window without its event, for lack of a reading.
    pub fn subtract(&self, query: Query, value: Option<&Value>) -> Option<Value> {
        self.store.read_without(query, self.origin, self.at, value).value.ok()
    }
}

/// Returns whether a bucket can forget one event of a function.
const fn can_subtract(function: WindowFunction) -> bool {
    use WindowFunction::{Count, Mean, Stddev, Sum};
    matches!(function, Count | Sum | Mean | Stddev)
}

impl RuntimeCore {
    /// Returns the response to a request that an inherited journal has.
    pub(crate) fn inherited_response(
        &self,
        flow: &str,
        request_id: &str,
        body_sha256: &[u8; 32],
    ) -> Result<Option<DecisionResponse>, RuntimeError> {
        let inherited: Vec<_> = self.journals.inherited.read().values().cloned().collect();

        for old in inherited.into_iter().map(|journal| Recording { journal }) {
            if let Some(response) = old.known_response(flow, request_id, body_sha256)? {
                return Ok(Some(response));
            }
        }
        Ok(None)
    }

    /// Returns the earlier attempt of a request, with `as_of` if the client has chosen the time. Call
    /// it after the read of the windows: a request is known no later than its events.
    pub(super) fn first_attempt(
        &self,
        shared_request: u128,
        as_of: Option<TimestampMs>,
    ) -> Option<FirstAttempt<'_>> {
        let (store, now) = (self.recording.journal.windows(), verdict_supervision::clock::now());
        let (origin, decision) = store.first_attempt(shared_request, now)?;
        let id = DecisionId(decision);
        let (_, readings) = self.window_peers.readings.of_decision(id).unwrap_or_default();
        Some(FirstAttempt { store, origin, at: as_of.unwrap_or(id.at()), readings })
    }
}

impl Decision<'_> {
    /// Gives a retry the window values of its first attempt, and notes the values for later retries.
    pub(super) fn leave_out_first_attempt(
        &mut self,
        session: &Session,
        found: &mut ReadWindows,
        read: &mut Read,
    ) {
        let Some(request) = self.shared_request else { return };
        let chosen = Some(session.as_of()).filter(|as_of| *as_of != self.timing.received_at);
        if let Some(first) = self.core.first_attempt(request, chosen) {
            let is_left_out = self.replace_values(&first, session, found);
            read.causes.add_if(Cause::Retry, !is_left_out);
            read.has_first_values = true;
        }
        let windows = found.series.iter().zip(&found.values);
        self.readings = windows
            .map(|((read, series), value)| {
                Reading::new(series.name(), read.function, value.as_ref())
            })
            .collect();
    }

    /// Returns whether the values certainly lack the first attempt.
    fn replace_values(
        &self,
        first: &FirstAttempt<'_>,
        session: &Session,
        found: &mut ReadWindows,
    ) -> bool {
        let mut is_left_out = true;
        let journal = &self.core.recording.journal;
        // A retry has the same body, and so the same events.
        let events = session.window_events(None, &mut Scratch::new());
        let windows = session.window_queries().iter().zip(&found.series).zip(&mut found.values);
        for ((WindowQuery { read, key, .. }, (_, series)), value) in windows {
            if let Some(reading) = first.reading(series.name(), read.function) {
                *value = reading.as_ref().map(Value::from);
                continue;
            }
            // The outcome of the first attempt is unknown, and so is the event that it has added.
            is_left_out &= can_subtract(read.function) && !session.flow().counts_outcomes(read);
            let is_in_series = |it: &&WindowEvent| Arc::ptr_eq(&it.read, read) && it.key == *key;
            if let Some(event) = events.iter().find(is_in_series)
                && let Some(query) = Query::of(series.name(), read, session.as_of())
            {
                let added = event.value.as_ref().and_then(|it| journal.window_value(read, it));
                *value = first.subtract(query, added.as_ref());
            }
        }
        is_left_out
    }

    /// Prepares what batches will announce of a decision.
    pub(super) fn prepare_announcement(&self, id: DecisionId, guard: &RequestGuard) {
        let Some(request) = self.shared_request else { return };
        if guard.is_replacement() {
            self.core.recording.journal.windows().forget_first_decision(request);
        }
        if !self.core.window_peers.is_alone() {
            self.core.window_peers.readings.add_own(id, self.shared_body(), &self.readings);
        }
    }

    /// Returns the first decision if another node made one, and else the reservation.
    pub(super) async fn find_elsewhere(
        &self,
        mut guard: RequestGuard,
        request_id: &str,
        body_sha256: [u8; 32],
    ) -> Result<RequestTurn, RuntimeError> {
        let (peers, flow) = (&self.core.window_peers, &self.served.flow);
        let (store, now) =
            (self.core.recording.journal.windows(), verdict_supervision::clock::now());
        let first = self.shared_request.and_then(|request| store.first_decision(request, now));
        let first = first.filter(|first| !first.is_inherited());
        let first = first.and_then(|first| Some((first, peers.first_decisions()?)));

        if first.as_ref().is_none_or(|(first, _)| !peers.is_member(first.origin))
            && let Some(response) =
                self.core.inherited_response(flow.name(), request_id, &body_sha256)?
        {
            return Ok(RequestTurn::Decided(Box::new(response)));
        }
        let Some((first, source)) = first else { return Ok(RequestTurn::Reserved(guard)) };

        let announced = peers.readings.of_decision(DecisionId(first.decision));
        if announced.is_some_and(|(body, _)| body != self.shared_body()) {
            return Err(RuntimeError::RequestIdConflict(request_id.to_owned()));
        }
        let node_id = first.origin;
        // A removed member never returns, so an error would only repeat itself.
        if !peers.is_member(node_id) {
            guard.mark_repeat();
            return Ok(RequestTurn::Reserved(guard));
        }
        let retry =
            Retry { flow: flow.name().to_string(), request_id: request_id.to_owned(), body_sha256 };
        // A new decision may need the other half of the time.
        let limit = Duration::from_millis(peers.settings().retry_timeout_ms)
            .min(self.timing.deadline.saturating_duration_since(Instant::now()) / 2);
        // A batch would otherwise wait for a silent node once for each of its items.
        let silence = Duration::from_millis(peers.settings().partial_after_ms).max(limit);
        let fetched = match peers.lag_of(node_id).filter(|lag| *lag > silence) {
            Some(lag) => Ok(Err(format!("no batch of windows for {lag:.0?}"))),
            None => tokio::time::timeout(limit, source.fetch(node_id, retry)).await,
        };
        match fetched.unwrap_or_else(|_| Err(format!("no response within {limit:?}"))) {
            Ok(FirstResponse::Found(response)) => return Ok(RequestTurn::Decided(response)),
            Ok(FirstResponse::Conflict) => {
                return Err(RuntimeError::RequestIdConflict(request_id.to_owned()));
            }
            Ok(FirstResponse::Unknown) => guard.mark_replacement(),
            Err(detail) if flow.record_mode() == RecordMode::Durable => {
                return Err(RuntimeError::FirstDecisionAway { node_id, detail });
            }
            Err(detail) => {
                tracing::debug!(node_id, detail, "a retry is decided again");
                guard.mark_repeat();
            }
        }
        Ok(RequestTurn::Reserved(guard))
    }
}
