//! The content of one key: `[newest receipt 6][version 6][length of the buckets 4][buckets][tail]`.

use std::sync::Arc;

use verdict_config::TimestampMs;
use verdict_rules::window::{Bucket, WindowMeasure, WindowReading, WindowSeries};

use super::attempts::{ATTEMPTS_MS, Attempts};
use super::buckets::FoldedSeries;
use super::labels::Labels;
use super::receipts::Receipts;
use super::tail::Tail;
use super::{Entry, Source, StoredEvent, decode, migrations};
use crate::marks::NEVER;
use crate::series::{Cell, OWN, Series, Slot, Stamp, View};
use crate::shard::{HashedMap, encode_into};
use crate::{EventValue, Frozen, Query};

/// The age and the number of entries that a fold leaves in the tail, where a retry finds them.
const YOUNG_MS: i64 = 1_000;
const YOUNG_MAX: usize = 8;
/// The first byte of compact buckets.
const COMPACT: u8 = 2;

/// The bytes of a key.
#[derive(Debug, Default)]
pub struct Parts<'a> {
    /// A random name of the buckets.
    pub version: [u8; 6],
    /// The buckets; empty before the first fold, or if the reader has this version.
    pub folded: &'a [u8],
    /// The entries since.
    pub tail: &'a [u8],
}

impl<'a> Parts<'a> {
    /// Splits the bytes after the newest receipt. An absent key has none.
    #[must_use]
    pub fn split(bytes: &'a [u8]) -> Option<Self> {
        if bytes.is_empty() {
            return Some(Self::default());
        }
        let (version, rest) = bytes.split_first_chunk()?;
        let (length, rest) = rest.split_first_chunk()?;
        let (folded, tail) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        Some(Self { version: *version, folded, tail })
    }

    /// Returns the same bytes with the tail folded, and without the series that have expired.
    #[must_use]
    pub fn fold(&self, version: [u8; 6], now: TimestampMs) -> Option<Vec<u8>> {
        let mut folded = Folded::decode(self.folded)?;
        let Tail { mut entries, last_table } = Tail::decode(self.tail)?;
        let labels = folded.labels.drop_repeats(&mut entries);
        folded.labels.append(labels);

        let mut entries = without_taken_out(entries);
        let is_young =
            |it: &&Entry| it.source.request.is_some() && it.source.received_ms > now.0 - YOUNG_MS;
        let young = entries.iter().rev().take(YOUNG_MAX).take_while(is_young).count();
        let young = entries.split_off(entries.len() - young);
        // A double waits in the tail, where readers can leave it out.
        let mut doubles = Vec::new();
        for entry in entries {
            if folded.attempts.other(&entry.source).is_some() {
                doubles.push(entry);
            } else {
                folded.attempts.add(&entry.source, now.0);
                folded.add(&entry, now);
            }
        }
        folded.attempts.forget(now.0);
        folded.series.retain(|it| it.expiry_ms > now.0);

        let buckets = folded.encode();
        let length = u32::try_from(buckets.len()).ok()?.to_le_bytes();
        let mut bytes = [&version[..], &length, &buckets].concat();
        doubles.extend(young);
        Tail { entries: doubles, last_table }.encode_into(&mut bytes);
        Some(bytes)
    }
}

/// The buckets of a key.
#[derive(Debug, Default)]
pub struct Folded {
    pub(super) missing_until_ms: Option<i64>,
    pub(super) series: Vec<FoldedSeries>,
    pub(super) attempts: Attempts,
    pub(super) receipts: Receipts,
    pub(super) labels: Labels,
}

impl Folded {
    /// Reads the buckets; `None` for invalid bytes.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let Some(mut bytes) = bytes.strip_prefix(&[COMPACT]) else {
            return if bytes.is_empty() {
                Some(Self::default())
            } else {
                migrations::decode_first_layout(bytes)
            };
        };

        let receipts = Receipts::take(&mut bytes)?;
        let missing_until_ms = decode(&mut bytes)?;
        let attempts = decode(&mut bytes)?;
        let labels = decode(&mut bytes)?;
        let mut series = Vec::new();
        while !bytes.is_empty() {
            series.push(FoldedSeries::take(&mut bytes)?);
        }
        Some(Self { missing_until_ms, series, attempts, receipts, labels })
    }

    /// Returns whether all its events were received after a time.
    #[must_use]
    pub const fn begins_after(&self, received_ms: i64) -> bool {
        self.receipts.oldest_ms > received_ms
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![COMPACT];
        self.receipts.put(&mut bytes);
        encode_into(&mut bytes, &self.missing_until_ms);
        encode_into(&mut bytes, &self.attempts);
        encode_into(&mut bytes, &self.labels);
        self.series.iter().for_each(|series| series.put(&mut bytes));
        bytes
    }

    /// Returns an estimate of the memory that decoding adds to the stored bytes.
    #[must_use]
    pub fn added_bytes(&self) -> usize {
        let slots: usize = self.series.iter().map(|folded| folded.series.slots().len()).sum();
        slots * (size_of::<Slot>() + size_of::<Bucket>())
    }

    pub(super) fn add(&mut self, Entry { source, events }: &Entry, now: TimestampMs) {
        self.receipts.add(source.recorded_ms());
        if events.is_empty() {
            self.missing_until_ms = self.missing_until_ms.max(Some(source.received_ms));
        }
        for event in events {
            let index =
                self.series.iter().position(|it| it.name == event.series).unwrap_or_else(|| {
                    self.series.push(FoldedSeries::empty(event.series, event.span, event.measure));
                    self.series.len() - 1
                });
            let folded = &mut self.series[index];
            folded.expiry_ms = folded.expiry_ms.max(event.expiry_ms(source, now));
            apply(folded, source, event);
        }
    }
}

fn apply(folded: &mut FoldedSeries, source: &Source, event: &StoredEvent) {
    let FoldedSeries { series, winners, .. } = folded;
    let at = event.at(source);
    let value = event.value.as_ref().and_then(EventValue::value);
    let may_tie = series.measure == WindowMeasure::Last && value.is_some();
    if !source.takes_out && (!may_tie || winners.admit(series, at, source.received_ms)) {
        return series.add(at, value.as_ref());
    }

    let place = series.span.bucket_of(at);
    let Some(cell) = series.cell(OWN, place) else { return };
    let mut bucket = cell.to_bucket(series.measure);
    if source.takes_out {
        bucket.remove(value.as_ref());
    } else {
        // With the earliest time it counts, and replaces no value.
        bucket.add(TimestampMs(i64::MIN), value.as_ref());
    }
    series.put(Slot { place, stamp: Stamp::new(OWN, 0), cell: Cell::of(bucket) });
}

/// Cancels events against their removals, which is exact also for a maximum or a set.
fn without_taken_out(entries: Vec<Entry>) -> Vec<Entry> {
    let mut kept: Vec<Entry> = Vec::with_capacity(entries.len());
    for entry in entries {
        let is_its_addition = |it: &Entry| {
            let series = it.events.iter().map(|event| event.series);
            it.source.id == entry.source.id
                && !it.source.takes_out
                && series.eq(entry.events.iter().map(|event| event.series))
        };
        match entry.source.takes_out.then(|| kept.iter().position(is_its_addition)).flatten() {
            Some(index) => drop(kept.remove(index)),
            None => kept.push(entry),
        }
    }
    kept
}

/// What one request counts in a key.
#[derive(Debug, Default)]
pub struct Content {
    folded: Arc<Folded>,
    entries: Vec<Entry>,
    has_reader: bool,
}

impl Content {
    /// Keeps one attempt of each request and label, and none of the reader's own.
    #[must_use]
    pub fn new(folded: Arc<Folded>, mut entries: Vec<Entry>, reader: &Source) -> Self {
        folded.labels.drop_repeats(&mut entries);
        let mut entries = without_taken_out(entries);

        let mut seen: HashedMap<u64, i64> = HashedMap::default();
        seen.extend(reader.request.map(|request| (request, reader.received_ms)));
        let removals = entries.iter().filter(|it| it.source.takes_out);
        let taken_out: Vec<u64> = removals.map(|it| it.source.id).collect();
        entries.retain(|Entry { source, .. }| {
            if folded.attempts.other(source).is_some_and(|id| !taken_out.contains(&id)) {
                return false;
            }
            let earlier_ms = source.request.and_then(|it| seen.insert(it, source.received_ms));
            earlier_ms.is_none_or(|at_ms| at_ms.abs_diff(source.received_ms) > ATTEMPTS_MS)
        });
        let has_reader = reader.request.is_some_and(|own| {
            folded.attempts.has(own) || entries.iter().any(|it| it.source.request == Some(own))
        });
        Self { folded, entries, has_reader }
    }

    /// Returns whether the values may have the reader's first attempt, or another request twice. The node
    /// knows the requests that the others have recorded until `known_ms`.
    #[must_use]
    pub fn may_count_twice(&self, known_ms: i64) -> bool {
        self.has_reader || self.folded.attempts.forgotten_ms > Some(known_ms)
    }

    fn missing_until_ms(&self) -> i64 {
        let marks = self.entries.iter().filter(|entry| entry.events.is_empty());
        let newest_ms = marks.map(|mark| mark.source.received_ms).max();
        newest_ms.max(self.folded.missing_until_ms).unwrap_or(NEVER)
    }

    /// Returns whether the key has a mark within a window. That of a unit also applies to its pairs.
    #[must_use]
    pub fn marks(&self, query: Query) -> bool {
        let missing_until_ms = self.missing_until_ms();
        missing_until_ms != NEVER
            && query.as_of < query.span.leaves_at(TimestampMs(missing_until_ms))
    }

    fn series(&self, query: Query) -> Series {
        let name = query.series as u64;
        let folded = self.folded.series.iter().find(|it| it.name == name);
        let empty = || FoldedSeries::empty(name, query.span, WindowMeasure::of(query.function));
        let mut folded = folded.map_or_else(empty, FoldedSeries::clone);
        for Entry { source, events } in &self.entries {
            events
                .iter()
                .filter(|event| event.series == name)
                .for_each(|event| apply(&mut folded, source, event));
        }

        let mut series = folded.series;
        series.missing_until_ms = series.missing_until_ms.max(self.missing_until_ms());
        series
    }

    /// Returns the frozen buckets of a window.
    #[must_use]
    pub fn frozen_buckets(&self, query: Query, frozen: Frozen) -> WindowSeries {
        let series = self.series(query);
        let mut buckets = WindowSeries::new(series.span, series.measure);
        for slot in series.slots().iter().filter(|slot| frozen.has_bucket(series.span, slot.place))
        {
            buckets.add_bucket(slot.place, slot.cell.to_bucket(series.measure));
        }
        buckets
    }

    /// Returns whether any bucket has more events than that of the embedded store.
    #[must_use]
    pub fn exceeds(&self, query: Query, embedded: Option<&WindowSeries>) -> bool {
        let count_at = |place| Some(embedded?.buckets().find(|(at, _)| *at == place)?.1.count());
        self.series(query)
            .slots()
            .iter()
            .any(|slot| slot.cell.count() > count_at(slot.place).unwrap_or(0))
    }

    /// Returns the value of a window.
    ///
    /// After a switch, both stores have a part of the same events, so the fuller of two buckets counts.
    /// With `now`, it treats later buckets as [`crate::WindowStore::read_live`] does.
    #[must_use]
    pub fn read(
        &self,
        query: Query,
        embedded: Option<&WindowSeries>,
        now: Option<TimestampMs>,
    ) -> WindowReading {
        self.read_with(query, &[], embedded, now)
    }

    /// Returns the same with further `parts`, whose events the key must not have.
    #[must_use]
    pub fn read_with(
        &self,
        query: Query,
        parts: &[WindowSeries],
        embedded: Option<&WindowSeries>,
        now: Option<TimestampMs>,
    ) -> WindowReading {
        let mut series = self.series(query);
        for (place, bucket) in parts.iter().flat_map(WindowSeries::buckets) {
            series.merge_own(place, bucket);
        }

        for (place, bucket) in embedded.into_iter().flat_map(WindowSeries::buckets) {
            if bucket.count() > series.cell(OWN, place).map_or(0, Cell::count) {
                series.put(Slot {
                    place,
                    stamp: Stamp::new(OWN, 0),
                    cell: Cell::of(bucket.clone()),
                });
            }
        }

        let Series { measure, missing_until_ms, .. } = series;
        let view = View { measure, slots: series.slots(), missing_until_ms };
        match now {
            Some(now) => view.read_live(query, &[], || now),
            None => view.read(query, &[]),
        }
    }
}
