//! The step of a decision that reads its windows from Valkey.

use std::sync::Arc;
use std::time::Instant;

use verdict_config::Value;
use verdict_decisions::{Session, WindowEvent};
use verdict_journal::{DecisionId, NewWindowEvent, RequestGuard};
use verdict_rules::{Scratch, WindowFunction};
use verdict_supervision::clock;
use verdict_windows::valkey::{Entry, Key, Source};

use super::Decision;
use super::retry::FirstAttempt;
use super::windows::Read;
use crate::recording::{ReadSeries, RecordOrigin};
use crate::windows::causes::Cause;
use crate::windows::readings::Reading;
use crate::windows::reserved::Reserved;
use crate::windows::valkey::Lookup;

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

/// Returns whether the journal has no decision of this request yet.
pub(super) fn is_first_record(origin: &RecordOrigin) -> bool {
    !origin.request.as_ref().is_some_and(RequestGuard::is_repeat)
}

impl Decision<'_> {
    /// Reads the windows of a flow in Valkey, and what Valkey has of an embedded one that lacks its past.
    /// With an `origin`, it reserves the decision's events.
    pub(super) async fn read_valkey(
        &mut self,
        id: DecisionId,
        session: &Session,
        origin: Option<&mut RecordOrigin>,
        read: &mut Read,
    ) {
        let (core, flow, as_of) = (self.core, &self.served.flow, session.as_of());
        let in_valkey = flow.definition().uses_valkey();
        let is_present = as_of == self.timing.received_at;
        let request = self.valkey_request(origin.as_deref());

        let series = core.recording.series_of_session(session);
        let reader = Source::new(id.0, request, clock::now().0);
        let reserved = origin.map(|origin| self.reserve_events(session, &series, reader, origin));
        let queries = session.window_queries().iter().zip(&series);
        let is_retry = self.shared_request.is_some_and(|it| core.first_attempt(it, None).is_some());
        let now = Instant::now();
        let lookup = Lookup {
            state: self.state,
            flow,
            as_of,
            lacks_past: read.causes.has(Cause::RecordLacksPast),
            reader,
            horizon: read.horizon.filter(|_| !is_retry),
            windows: queries.map(|(it, (_, series))| (&*it.read, &it.key, series.name())).collect(),
            is_present,
            reserved: reserved.unwrap_or_default(),
            // Rules and journal keep half of the time that is left.
            deadline: Some(now + self.timing.deadline.saturating_duration_since(now) / 2),
        };
        let found = match &core.valkey {
            Some(valkey) => valkey.look_up(&lookup).await,
            None => None,
        };
        let is_unfilled = core.filling.is_partial(read.before);

        if !in_valkey {
            let is_lost = is_unfilled && found.as_ref().is_none_or(|found| found.has_lost);
            read.causes.add_if(Cause::Evicted, is_lost && core.filling.was_in_valkey(flow));
            for (index, reading) in found.into_iter().flat_map(|it| it.readings).enumerate() {
                let Some(reading) = reading else { continue };
                read.causes.add_if(Cause::Inexact, series[index].0.exact);
                read.values[index] = reading.value.ok();
            }
            return;
        }

        let Some(found) = found else {
            metrics::counter!("verdict_windows_unavailable_total").increment(1);
            if let Some(valkey) = core.valkey.as_ref().filter(|_| !self.timing.requires_windows) {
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
    fn valkey_request(&self, origin: Option<&RecordOrigin>) -> Option<u128> {
        let guard = origin.and_then(|origin| origin.request.as_ref());
        let journal = &self.core.recording.journal;
        self.shared_request.or_else(|| Some(journal.valkey_request(guard?)))
    }

    /// Returns the entries of the events that do not depend on the outcome, and notes them in `origin`.
    fn reserve_events(
        &self,
        session: &Session,
        series: &ReadSeries,
        reader: Source,
        origin: &mut RecordOrigin,
    ) -> Vec<(Key, Entry)> {
        origin.series.clone_from(series);
        let Some(valkey) = self.core.valkey.as_ref().filter(|_| is_first_record(origin)) else {
            return Vec::new();
        };
        let (recording, flow) = (&self.core.recording, &self.served.flow);
        let mut events = session.window_events(None, &mut Scratch::new());
        events.retain(|event| !flow.counts_outcomes(&event.read));
        let name = |event: &WindowEvent| recording.series_of(flow.name(), event, series);
        let events: Vec<_> =
            events.iter().map(|event| NewWindowEvent::of(name(event), event)).collect();
        let entries = recording.journal.valkey_entries(reader, &events);
        let new = || Reserved {
            valkey: Arc::clone(valkey) as _,
            id: reader.id,
            keys: Default::default(),
        };
        origin.reserved.get_or_insert_with(new).keys.extend(entries.iter().map(|(key, _)| *key));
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
        let Some(request) = self.shared_request else { return false };
        let first = self.core.first_attempt(request, None);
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
