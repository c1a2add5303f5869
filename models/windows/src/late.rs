//! The window of a request that arrives after later ones of its key.
//!
//! Clocks differ, and queues change the order. A window that ended at the request's own time would miss
//! the later buckets, and a limit would not hold. Backtests and training do not read this way.

use verdict_config::{TimestampMs, Value};
use verdict_rules::window::{Bucket, WindowReading};

use crate::Query;
use crate::series::View;

/// The age up to which a request is live traffic. An older one is history, and reads no later bucket.
const LIVE_MS_MAX: i64 = 15 * 60_000;
/// The difference up to which two clocks show the same time, as far as a window is concerned.
const CLOCK_SKEW_MS_MAX: i64 = 10_000;

impl View<'_> {
    /// Computes a decision's query over the slots and the events of running decisions.
    ///
    /// If later buckets share a window with the request, the window of a live request ends with the
    /// newest of them. That of an older request stays, and is incomplete. Only these cases call `now`.
    pub fn read_live(
        &self,
        query: Query,
        running: &[(TimestampMs, Option<Value>)],
        now: impl FnOnce() -> TimestampMs,
    ) -> WindowReading {
        let Query { span, as_of, .. } = query;
        let stored = self.slots.iter().filter(|slot| slot.cell.count() > 0).map(|slot| slot.place);
        let mut places = stored.chain(running.iter().map(|(at, _)| span.bucket_of(*at)));

        let own_place = span.bucket_of(as_of);
        let later_starts = places
            .clone()
            .filter(|place| *place > own_place)
            .map(|place| TimestampMs(place.saturating_mul(span.bucket_ms())));
        let Some(end) = later_starts.filter(|start| span.holds(*start, as_of)).max() else {
            return self.read_with_events(query, running);
        };

        let now = now();
        let is_history = now.0.saturating_sub(as_of.0) > LIVE_MS_MAX;
        let is_ahead_of_clock = end.0.saturating_sub(now.0) > CLOCK_SKEW_MS_MAX;
        if is_history || is_ahead_of_clock {
            return WindowReading { complete: false, ..self.read_with_events(query, running) };
        }

        let mut reading = self.read_with_events(Query { as_of: end, ..query }, running);
        if end.0.saturating_sub(as_of.0) > CLOCK_SKEW_MS_MAX {
            // The moved window lacks the oldest buckets of the request's own window.
            let skipped = span.first_bucket(as_of)..span.first_bucket(end);
            reading.complete &= self.is_complete_from(span, skipped.start)
                && !places.any(|place| skipped.contains(&place));
        }
        reading
    }

    fn read_with_events(
        &self,
        query: Query,
        events: &[(TimestampMs, Option<Value>)],
    ) -> WindowReading {
        let mut buckets = Vec::new();
        for (at, value) in events {
            let mut bucket = Bucket::empty(self.measure);
            if query.span.holds(query.as_of, *at) && bucket.add(*at, value.as_ref()) {
                buckets.push(bucket);
            }
        }
        self.read(query, &buckets)
    }
}
