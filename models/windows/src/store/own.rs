//! Changes of the own parts: adding events, taking them out, and moving series to new names.

use std::sync::atomic::Ordering;

use verdict_config::TimestampMs;
use verdict_rules::window::{WindowMeasure, WindowSeries, WindowSpan};

use super::{State, WindowStore};
use crate::marks::{ALL_WINDOWS, Mark, NEVER};
use crate::requests::Announcement;
use crate::series::{Kind, OWN, Part, Series, Slot, Stamp};
use crate::{COVERAGE_BYTES_MAX, Change, Event, EventValue, FirstDecision, Scope};

impl WindowStore {
    /// Adds own events. `now` is the wall time, by which a full store finds ended windows.
    pub fn record(&self, change: &Change<'_>, now: TimestampMs) {
        let Change { scope, events, request } = *change;
        if events.is_empty() && request.is_none() {
            return;
        }
        let state = &mut *self.state.lock();
        self.advance_offset(state);

        let request = request.filter(|_| state.changed.is_some() && scope != Scope::LOCAL);
        // The request comes first, so that no page brings an event whose request is unknown.
        if let Some(request) = request {
            let announcement = Announcement { sequence: state.next_sequence(), scope };
            state.requests.add_own(request, announcement, !events.is_empty(), &self.options);
        }
        for event in events {
            if event.in_valkey {
                let newest_ms = state.newest_in_valkey.entry(scope).or_insert(NEVER);
                *newest_ms = event.at.0.max(*newest_ms);
                continue;
            }
            let kind = Kind { scope, span: event.span, measure: event.measure };
            self.change_series(state, event.series, kind, now, |state, series| {
                state.advance(event.series, series);
                add_event(state, series, event, request.is_some());
            });
        }
    }

    /// Takes the events of an own decision out of their buckets, and ends its place among the
    /// doubles. The caller must do so only once for a decision.
    ///
    /// The result is exact for the newest 65,536 events of requests. For an older event, count and sum
    /// are exact, while minimum, maximum, distinct and last keep its value until its bucket is empty.
    /// The first decision of a repeated request has the same value.
    pub fn take_out(&self, decision: u128, events: &[Event]) {
        let state = &mut *self.state.lock();
        state.requests.doubles.remove(&decision);

        // A call without events may have no frame, and run while another frame waits to be counted.
        if !events.is_empty() {
            self.advance_offset(state);
        }

        for event in events.iter().filter(|event| !event.in_valkey) {
            let mut shard = self.shard(event.series);
            let known = shard.get(event.series).map(|series| series.missing_until_ms);
            if known.unwrap_or_else(|| shard.evicted.until_ms(event.series, event.span))
                >= event.at.0
            {
                // The event may be evicted here and still count on other nodes.
                let (window_ms, sequence) = (event.span.window_ms(), state.next_sequence());
                state.progress.evicted.raise(Mark { window_ms, until_ms: event.at.0, sequence });
            }
            shard.change(event.series, None, |series| {
                let place = series.span.bucket_of(event.at);
                let Some(cell) = series.cell(OWN, place) else { return };
                let value = event.value.as_ref().and_then(EventValue::value);
                let (key, removed) = ((event.series, place), (event.at, value.as_ref()));
                let cell = state.recent.without(key, series.measure, cell, removed);
                state.advance(event.series, series);
                series.put(Slot { place, stamp: Stamp::new(OWN, series.sequence), cell });
            });
        }
    }

    /// Returns up to `max` own decisions that another node made first, oldest first. Each stays
    /// until [`Self::take_out`], and returns if a transfer repeats the other node's request.
    #[must_use]
    pub fn doubles(&self, max: usize) -> Vec<u128> {
        self.state.lock().requests.doubles.iter().copied().take(max).collect()
    }

    /// Returns the first decision that another node is known to have made for a request's hash.
    #[must_use]
    pub fn first_decision(&self, request: u128, now: TimestampMs) -> Option<FirstDecision> {
        self.state.lock().requests.first(request, now, self.options.request_ms)
    }

    /// Removes a series of [`Scope::LOCAL`] and returns its events; `None` for any other name.
    pub fn take_own(&self, name: u128) -> Option<WindowSeries> {
        let _state = self.state.lock();
        let mut shard = self.shard(name);
        shard.get(name).filter(|series| series.scope == Scope::LOCAL)?;
        shard.remove(name).map(|series| own_part(&series))
    }

    /// Adds the events of a series to the own part of `name`. If that series exists with another
    /// window or measure, it becomes incomplete instead.
    pub fn merge_own(&self, name: u128, scope: Scope, events: &WindowSeries, now: TimestampMs) {
        let (span, measure) = (events.span(), events.measure());
        let state = &mut *self.state.lock();
        self.change_series(state, name, Kind { scope, span, measure }, now, |state, series| {
            state.advance(name, series);
            let start_ms = |place: i64| place.saturating_mul(span.bucket_ms());
            let newest_ms = events.buckets().last().map_or(NEVER, |(place, _)| start_ms(place));
            if (series.span, series.measure) != (span, measure) {
                series.missing_until_ms = series.missing_until_ms.max(newest_ms);
                return;
            }
            let dropped_ms = events.dropped_through().map_or(NEVER, start_ms);
            series.missing_until_ms = series.missing_until_ms.max(dropped_ms);
            series.last_ms = series.last_ms.max(newest_ms);
            for (place, bucket) in events.buckets() {
                series.merge_own(place, bucket);
            }
        });
    }

    /// Returns window, measure and the time of the newest event of each series of [`Scope::LOCAL`].
    #[must_use]
    pub fn local_series(&self) -> Vec<(WindowSpan, WindowMeasure, TimestampMs)> {
        let mut found = Vec::new();
        for shard in &self.shards {
            let shard = shard.lock();
            let local = shard.iter().filter(|(_, series)| series.scope == Scope::LOCAL);
            found.extend(local.map(|(_, one)| (one.span, one.measure, TimestampMs(one.last_ms))));
        }
        found
    }

    /// Notes that own events until a time are gone for good. Every window that reaches so far back
    /// is then incomplete, here and on the nodes that read this store.
    pub fn mark_missing(&self, until: TimestampMs) {
        let mut state = self.state.lock();
        let mark = Mark { window_ms: ALL_WINDOWS, until_ms: until.0, sequence: 0 };
        let sequence = state.next_sequence();
        state.progress.evicted.raise(Mark { sequence, ..mark });
        self.shards.iter().for_each(|shard| shard.lock().lost.raise(mark));
    }

    /// Stores bytes of the caller, which a snapshot holds together with the events before this call.
    pub fn set_note(&self, note: Vec<u8>) {
        self.state.lock().progress.note = note;
    }

    /// Returns the bytes of [`Self::set_note`]; empty if there are none.
    #[must_use]
    pub fn note(&self) -> Vec<u8> {
        self.state.lock().progress.note.clone()
    }

    /// Sets the caller's description of the windows that this node has filled. Another node sees it
    /// once it has all earlier changes. Returns `false` and changes nothing if it is larger than
    /// [`COVERAGE_BYTES_MAX`].
    pub fn set_coverage(&self, coverage: Vec<u8>) -> bool {
        if coverage.len() > COVERAGE_BYTES_MAX {
            return false;
        }
        let mut state = self.state.lock();
        if state.progress.coverage.as_ref().is_none_or(|(_, known)| **known != *coverage) {
            state.progress.coverage = Some((state.next_sequence(), coverage.into()));
            self.coverage_version.fetch_add(1, Ordering::Release);
        }
        true
    }
}

/// Adds an event to a series. The event of a request stays apart, and so do later ones of its bucket.
#[inline]
fn add_event(state: &mut State, series: &mut Series, event: &Event, has_request: bool) {
    let value = event.value.as_ref().and_then(EventValue::value);
    if let Some(value) = value.as_ref().filter(|_| state.changed.is_some()) {
        let key = (event.series, series.span.bucket_of(event.at));
        if has_request || state.recent.has(key) {
            state.recent.push(key, series, (event.at, value.clone()));
        }
    }
    series.add(event.at, value.as_ref());
    if let Some(settled) = &event.settled {
        series.settled_mut(OWN).join(settled);
    }
}

/// Returns the own part of a series in the form of a single node.
pub(super) fn own_part(series: &Series) -> WindowSeries {
    part_of(series, OWN)
}

/// Returns any part of a series in that form.
pub(super) fn part_of(series: &Series, part: Part) -> WindowSeries {
    let missing_until = Some(series.missing_until_ms).filter(|until| *until != NEVER);
    let mut own =
        WindowSeries::after_eviction(series.span, series.measure, missing_until.map(TimestampMs));
    for slot in series.part(part) {
        own.add_bucket(slot.place, slot.cell.to_bucket(series.measure));
    }
    own
}
