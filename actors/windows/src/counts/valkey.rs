//! The step of a decision that reads its windows from Valkey.

use std::sync::Arc;
use std::time::Instant;

use verdict_config::Value;
use verdict_decisions::{Session, WindowEvent};
use verdict_journal::NewWindowEvent;
use verdict_rules::{Scratch, WindowFunction};
use verdict_supervision::clock;
use verdict_windows::valkey::{Entry, Key, Source};

use super::read::{Read, Reader};
use super::retries::FirstAttempt;
use crate::causes::Cause;
use crate::readings::Reading;
use crate::reservations::{Reservations, ValkeyReservations};
use crate::series::{ReadSeries, series_of_event, series_of_session};
use crate::valkey::Lookup;

/// Returns whether another attempt has a higher value in a window that grows with its events.
fn has_counted_more(other: &FirstAttempt<'_>, series: &ReadSeries, own: &[Option<Value>]) -> bool {
    use WindowFunction::{Count, Distinct, Sum};
    series.iter().zip(own).any(|((read, series), own)| {
        let reading = other.reading(series.name(), read.function);
        let theirs = reading.and_then(|it| Value::from(it.as_ref()?).as_f64());
        let both = theirs.zip(own.as_ref().and_then(Value::as_f64));
        matches!(read.function, Count | Distinct | Sum)
            && both.is_some_and(|(theirs, own)| theirs > own)
    })
}

impl Reader<'_> {
    /// Reads the windows of a flow in Valkey, and what Valkey has of an embedded one that lacks its past.
    /// With `reservations`, it reserves the decision's events.
    pub(super) async fn read_valkey(
        &mut self,
        session: &Session,
        reservations: Option<&mut Reservations>,
        read: &mut Read,
    ) {
        let (counts, flow, as_of) = (self.counts, &self.request.served.flow, session.as_of());
        let in_valkey = flow.definition().uses_valkey();
        let request = self.valkey_request(reservations.as_deref());

        let series = series_of_session(&counts.journal, session);
        let reader = Source::new(self.request.id.0, request, clock::now().0);
        let reserved = reservations
            .map(|reservations| self.reserve_events(session, &series, reader, reservations));
        let queries = session.window_queries().iter().zip(&series);
        let is_retry =
            self.request.shared_request.is_some_and(|it| counts.first_attempt(it, None).is_some());
        let now = Instant::now();
        let lookup = Lookup {
            state: self.request.state,
            flow,
            as_of,
            lacks_past: read.causes.has(Cause::RecordLacksPast),
            reader,
            horizon: read.horizon.filter(|_| !is_retry),
            windows: queries.map(|(it, (_, series))| (&*it.read, &it.key, series.name())).collect(),
            reserved: reserved.unwrap_or_default(),
            // Rules and journal keep half of the time that is left.
            deadline: Some(now + self.request.deadline.saturating_duration_since(now) / 2),
        };
        let found = match &counts.valkey {
            Some(valkey) => valkey.look_up(&lookup).await,
            None => None,
        };
        let is_unfilled = counts.backfill.is_partial(read.before);

        if !in_valkey {
            let is_lost = is_unfilled && found.as_ref().is_none_or(|found| found.has_lost);
            read.causes.add_if(Cause::Evicted, is_lost && counts.backfill.was_in_valkey(flow));
            for (index, reading) in found.into_iter().flat_map(|it| it.readings).enumerate() {
                let Some(reading) = reading else { continue };
                read.causes.add_if(Cause::Inexact, series[index].0.exact);
                read.values[index] = reading.value.ok();
            }
            return;
        }

        let Some(found) = found else {
            metrics::counter!("verdict_windows_unavailable_total").increment(1);
            if let Some(valkey) = counts.valkey.as_ref().filter(|_| !self.request.requires_windows)
            {
                read.values = valkey.local_values(&lookup);
            }
            return read.causes.add(Cause::Unavailable);
        };

        read.values = found.readings.into_iter().map(|it| it?.value.ok()).collect();
        let may_count_itself = self.use_first_readings(&series, &mut read.values, is_retry);
        read.causes.add_if(Cause::Retry, may_count_itself);
        read.causes.add_if(Cause::Evicted, found.has_lost || (found.was_evicted && is_unfilled));
        self.add_report(session, read, found.lag_ms, found.is_partial);
    }

    /// Returns the hash of the request's id in Valkey.
    fn valkey_request(&self, reservations: Option<&Reservations>) -> Option<u128> {
        let guard = reservations.and_then(|reservations| reservations.request.as_ref());
        let journal = &self.counts.journal;
        self.request.shared_request.or_else(|| Some(journal.valkey_request(guard?)))
    }

    /// Returns the entries of the events that do not depend on the outcome, and notes them in `reservations`.
    fn reserve_events(
        &self,
        session: &Session,
        series: &ReadSeries,
        reader: Source,
        reservations: &mut Reservations,
    ) -> Vec<(Key, Entry)> {
        reservations.series.clone_from(series);
        let Some(valkey) = self.counts.valkey.as_ref().filter(|_| !reservations.is_repeat()) else {
            return Vec::new();
        };
        let journal = &self.counts.journal;
        let flow = &self.request.served.flow;
        let mut events = session.window_events(None, &mut Scratch::new());
        events.retain(|event| !flow.counts_outcomes(&event.read));
        let name = |event: &WindowEvent| series_of_event(journal, flow.name(), event, series);
        let events: Vec<_> =
            events.iter().map(|event| NewWindowEvent::of(name(event), event)).collect();
        let entries = journal.valkey_entries(reader, &events);
        let new = || ValkeyReservations {
            valkey: Arc::clone(valkey),
            id: reader.id,
            keys: Default::default(),
        };
        reservations
            .in_valkey
            .get_or_insert_with(new)
            .keys
            .extend(entries.iter().map(|(key, _)| *key));
        entries
    }

    /// Gives a retry the values of its first attempt, and notes the values for later retries. Returns
    /// whether a value may include that attempt.
    fn use_first_readings(
        &mut self,
        series: &ReadSeries,
        values: &mut [Option<Value>],
        is_retry: bool,
    ) -> bool {
        let Some(request) = self.request.shared_request else { return false };
        let first = self.counts.first_attempt(request, None);
        // An attempt that ended during the round trip may have read after this one. With its values, the
        // request would lose the place under a limit that it has reserved.
        let first = first.filter(|other| is_retry || !has_counted_more(other, series, values));
        let mut lacks_reading = false;
        self.readings.clear();
        for ((read, series), value) in series.iter().zip(values) {
            match first.as_ref().map(|first| first.reading(series.name(), read.function)) {
                Some(Some(reading)) => *value = reading.as_ref().map(Value::from),
                Some(None) => lacks_reading = true,
                None => {}
            }
            self.readings.push(Reading::new(series.name(), read.function, value.as_ref()));
        }
        lacks_reading
    }
}
