//! Windows in Valkey, without IO: the names of keys, and the bytes in them.
//!
//! A key has all series of one value, such as a card: folded buckets, and a tail of entries. Valkey
//! only appends. The reader adds the tail to the buckets with the embedded store's code, so the values
//! have the same bits.

mod attempts;
mod buckets;
mod content;
mod generation;
mod labels;
mod local;
mod migrations;
mod outbox;
mod receipts;
mod tail;
mod ties;
mod varint;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::time::DAY_MS;
use verdict_rules::window::{WindowMeasure, WindowSpan};

use crate::{Event, EventValue, Frozen, UnitTag};
pub use content::{Content, Folded, Parts};
pub use generation::{Earlier, Generation};
pub use outbox::{Outbox, Placed};
pub use tail::Encoded;

/// The number of groups of keys. Each is in one slot of a cluster, with its own cursors.
pub const LANES: usize = 64;
/// The bit of a series whose key has a unit and another field.
const PAIR: u128 = 1 << 64;
/// The id that tells a mark from an erasure.
const MARK_ID: u64 = 1;
/// The id that tells the events of a backfill from those of a label.
const BACKFILL_ID: u64 = 2;
/// The time for which a mark keeps its key: that of the longest window.
const MARK_LIFETIME_MS: i64 = 501 * DAY_MS;

/// Returns the name of a series. `tag` is that of its unit, or else of its whole key.
#[must_use]
pub const fn series_name(tag: UnitTag, is_pair: bool, hash: u128) -> u128 {
    tag.put_on((hash % PAIR) | if is_pair { PAIR } else { 0 })
}

/// Returns how long a series outlives its window, for late requests.
#[must_use]
pub fn grace_ms(span: WindowSpan) -> i64 {
    span.window_ms().cast_signed().min(DAY_MS)
}

/// A key in Valkey. A unit may have any number of pairs, so each series of a pair has its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Key(u128);

impl Key {
    /// Returns the key of a series.
    #[must_use]
    pub const fn of(series: u128) -> Self {
        if series & PAIR == 0 { Self::of_unit(UnitTag::of(series)) } else { Self(series) }
    }

    /// Returns the key of a unit alone.
    #[must_use]
    pub const fn of_unit(tag: UnitTag) -> Self {
        Self(tag.put_on(0))
    }

    /// Returns the key of a pair's unit, or else this key.
    #[must_use]
    pub const fn unit(self) -> Self {
        Self::of_unit(UnitTag::of(self.0))
    }

    /// Returns its lane, which all keys of a unit share.
    #[must_use]
    pub const fn lane(self) -> usize {
        UnitTag::of(self.0).0 as usize % LANES
    }

    /// Returns 15 digits of the tag, and 16 more for a pair.
    #[must_use]
    pub fn text(self) -> String {
        let tag = UnitTag::of(self.0).0;
        match self.0 & PAIR {
            0 => format!("{tag:015x}"),
            _ => format!("{tag:015x}{:016x}", self.0 as u64),
        }
    }
}

/// The frame of a journal that an entry comes from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// A hash of the frame's id.
    pub id: u64,
    /// A hash of its request id, which all nodes share.
    pub request: Option<u64>,
    /// The time at which a node received it. A removal has the time of the frame that it undoes.
    pub received_ms: i64,
    /// Whether its events leave their buckets.
    pub takes_out: bool,
    /// The time from its record to its receipt, for a label or a backfill. A plain entry lacks it.
    #[serde(skip)]
    pub delay_ms: i64,
}

impl Source {
    /// Describes a frame that adds events.
    #[must_use]
    pub fn new(id: u128, request: Option<u128>, received_ms: i64) -> Self {
        let request = request.map(|hash| hash as u64);
        Self {
            id: (id >> 64) as u64 ^ id as u64,
            request,
            received_ms,
            takes_out: false,
            delay_ms: 0,
        }
    }

    /// Describes the events that the frame adds for a record of an earlier time.
    #[must_use]
    pub const fn of_record(self, recorded: TimestampMs) -> Self {
        Self { delay_ms: self.received_ms.saturating_sub(recorded.0), ..self }
    }

    /// Describes the same events as those of a backfill, which no removal names by their frame.
    #[must_use]
    pub const fn of_backfill(self) -> Self {
        Self { id: BACKFILL_ID, ..self }
    }

    const fn is_label(&self) -> bool {
        self.delay_ms != 0 && !self.takes_out && self.request.is_none() && self.id != BACKFILL_ID
    }

    /// Returns the time of its record. An erasure goes by that, whenever a label or a backfill arrives.
    #[must_use]
    pub const fn recorded_ms(&self) -> i64 {
        self.received_ms.saturating_sub(self.delay_ms)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct StoredEvent {
    /// The low half of the series' name.
    series: u64,
    span: WindowSpan,
    measure: WindowMeasure,
    /// The event's time minus that of its receipt, which is mostly 0 and then takes one byte.
    ahead_ms: i64,
    value: Option<EventValue>,
}

impl StoredEvent {
    const fn at(&self, source: &Source) -> TimestampMs {
        TimestampMs(source.received_ms.saturating_add(self.ahead_ms))
    }

    /// Returns the wall time until which it stays. An event of the past stays as long as a new one.
    fn expiry_ms(&self, source: &Source, now: TimestampMs) -> i64 {
        let at = self.at(source).max(TimestampMs(source.received_ms));
        let expiry_ms = self.span.leaves_at(at).0.saturating_add(grace_ms(self.span));
        if !self.span.is_ever() {
            return expiry_ms;
        }

        // It counts at any age if later events continue its series, so it waits for a refill to bring them.
        expiry_ms.max(now.0.saturating_add(self.span.bucket_ms()))
    }
}

/// The events of one frame for one key. An entry without events is an erasure or a mark.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The frame.
    pub source: Source,
    events: Vec<StoredEvent>,
}

impl Entry {
    /// Groups the events of a frame that belong in Valkey by key.
    #[must_use]
    pub fn of_frame(source: Source, events: &[Event]) -> Vec<(Key, Self)> {
        let mut entries: Vec<(Key, Self)> = Vec::new();
        for event in events.iter().filter(|event| event.in_valkey) {
            let stored = StoredEvent {
                series: event.series as u64,
                span: event.span,
                measure: event.measure,
                ahead_ms: event.at.0.saturating_sub(source.received_ms),
                value: event.value.clone(),
            };
            let key = Key::of(event.series);
            match entries.iter_mut().find(|(known, _)| *known == key) {
                Some((_, entry)) => entry.events.push(stored),
                None => entries.push((key, Self { source, events: vec![stored] })),
            }
        }
        entries
    }

    /// Creates the erasure of everything until a time. In a key, it says that such events are missing.
    #[must_use]
    pub fn erasure(until: TimestampMs) -> Self {
        Self { source: Source::new(0, None, until.0), events: Vec::new() }
    }

    /// Creates an entry that says that events until a time may be missing, and erases none.
    /// They belong to a record from `recorded`, whose erasure ends the mark.
    #[must_use]
    pub fn mark(until: TimestampMs, recorded: TimestampMs) -> Self {
        let source = Source::new(MARK_ID.into(), None, until.0).of_record(recorded);
        Self { source, events: Vec::new() }
    }

    /// Returns whether it is an erasure.
    #[must_use]
    pub const fn is_erasure(&self) -> bool {
        self.events.is_empty() && self.source.id != MARK_ID
    }

    /// Returns whether it has an event in a frozen bucket.
    #[must_use]
    pub fn has_frozen(&self, frozen: Frozen) -> bool {
        self.events.iter().any(|event| frozen.has_event(event.span, event.at(&self.source)))
    }

    /// Returns the entry without its events in frozen buckets; `None` if it had no others.
    #[must_use]
    pub fn without_frozen(&self, frozen: Frozen) -> Option<Self> {
        let mut rest = self.clone();
        rest.events.retain(|event| !frozen.has_event(event.span, event.at(&self.source)));
        (!rest.events.is_empty() || self.events.is_empty()).then_some(rest)
    }

    /// Returns whether it has an event of a window over `ever`.
    #[must_use]
    pub fn is_for_ever(&self) -> bool {
        self.events.iter().any(|event| event.span.is_ever())
    }

    /// Returns the time of its newest event minus that of its receipt; 0 for an erasure.
    #[must_use]
    pub fn ahead_ms(&self) -> i64 {
        self.events.iter().map(|event| event.ahead_ms).max().unwrap_or(0)
    }

    /// Returns how long its key must stay: 0 if no window needs it, and `None` for an erasure.
    #[must_use]
    pub fn lifetime_ms(&self, now: TimestampMs) -> Option<i64> {
        if self.events.is_empty() && !self.is_erasure() {
            let expiry_ms = self.source.received_ms.saturating_add(MARK_LIFETIME_MS);
            return Some(expiry_ms.saturating_sub(now.0).max(0));
        }

        let expiry_ms = self.events.iter().map(|event| event.expiry_ms(&self.source, now)).max()?;
        Some(expiry_ms.saturating_sub(now.0).max(0))
    }
}

fn decode<T: serde::de::DeserializeOwned>(bytes: &mut &[u8]) -> Option<T> {
    let config = bincode::config::standard().with_limit::<{ 256 << 20 }>();
    let (value, consumed) = bincode::serde::decode_from_slice(bytes, config).ok()?;
    *bytes = &bytes[consumed..];
    Some(value)
}
