//! The window values of a retry. It must not count its own first attempt, so it reads what that attempt read.

use std::sync::Arc;

use verdict_config::{TimestampMs, Value};
use verdict_decisions::record::StoredValue;
use verdict_decisions::{Session, WindowEvent, WindowQuery};
use verdict_journal::DecisionId;
use verdict_rules::{Scratch, WindowFunction};
use verdict_windows::{Origin, Query, WindowStore};

use super::WindowCounts;
use super::read::{MemoryValues, Read, Reader};
use crate::causes::Cause;
use crate::readings::Reading;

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

impl WindowCounts {
    /// Returns the earlier attempt of a request, with `as_of` if the client has chosen the time. Call
    /// it after the read of the windows: a request is known no later than its events.
    pub(super) fn first_attempt(
        &self,
        shared_request: u128,
        as_of: Option<TimestampMs>,
    ) -> Option<FirstAttempt<'_>> {
        let (store, now) = (self.journal.windows(), verdict_supervision::clock::now());
        let (origin, decision) = store.first_attempt(shared_request, now)?;
        let id = DecisionId(decision);
        let (_, readings) = self.peers.readings.of_decision(id).unwrap_or_default();
        Some(FirstAttempt { store, origin, at: as_of.unwrap_or(id.at()), readings })
    }
}

impl Reader<'_> {
    /// Gives a retry the window values of its first attempt, and notes the values for later retries.
    pub(super) fn leave_out_first_attempt(
        &mut self,
        session: &Session,
        found: &mut MemoryValues,
        read: &mut Read,
    ) {
        let Some(request) = self.request.shared_request else { return };
        let chosen = Some(session.as_of()).filter(|as_of| *as_of != self.request.received_at);
        if let Some(first) = self.counts.first_attempt(request, chosen) {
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
        found: &mut MemoryValues,
    ) -> bool {
        let mut is_left_out = true;
        let journal = &self.counts.journal;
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
}
