//! A series as a shard holds it. Most keys are seen once, so a series with one event is a few bytes.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_rules::window::{Bucket, WindowMeasure};

use super::{Cell, Kind, OWN, Series, SettledParts, Slot, Stamp};
use crate::marks::NEVER;

/// The mean memory of a series in the map of its shard and in the order of changes.
const ENTRY_BYTES: usize = 80;
const PACKED_BYTES_MAX: usize = 192;

#[derive(Debug)]
pub enum Held {
    Packed(Box<[u8]>),
    Whole(Box<Series>),
}

#[derive(Serialize, Deserialize)]
struct Packed<'a> {
    parity: bool,
    /// The position among the kinds of the shard.
    kind: u8,
    last_ms: i64,
    missing_until_ms: Option<i64>,
    part: u16,
    version: u64,
    /// The only amount, or else the cell.
    content: Result<i128, Cow<'a, Cell>>,
    settled: Option<Cow<'a, SettledParts>>,
}

/// Returns the bytes of a series if they give exactly that series again.
fn pack(series: &Series, kinds: &mut Vec<Kind>) -> Option<Box<[u8]>> {
    let [Slot { place, stamp, cell }] = &series.slots[..] else { return None };
    let sequence = if stamp.part() == OWN { stamp.version() } else { 0 };
    if cell.count() != 1
        || series.sequence != sequence
        || *place != series.span.bucket_of(TimestampMs(series.last_ms))
    {
        return None;
    }
    let known = kinds.iter().position(|kind| *kind == series.kind());
    let kind = u8::try_from(known.unwrap_or(kinds.len())).ok()?;
    if known.is_none() {
        kinds.push(series.kind());
    }
    let amount = match cell {
        Cell::Other(bucket) => bucket.only_amount(),
        Cell::Count(_) => None,
    };
    let packed = Packed {
        parity: series.parity,
        kind,
        last_ms: series.last_ms,
        missing_until_ms: Some(series.missing_until_ms).filter(|until| *until != NEVER),
        part: stamp.part(),
        version: stamp.version(),
        content: amount.ok_or(Cow::Borrowed(cell)),
        settled: series.settled.as_deref().map(Cow::Borrowed),
    };
    let mut bytes = [0; PACKED_BYTES_MAX];
    let length =
        bincode::serde::encode_into_slice(packed, &mut bytes, bincode::config::standard()).ok()?;
    Some(bytes[..length].into())
}

fn unpack(bytes: &[u8], kinds: &[Kind]) -> Option<Series> {
    let (packed, _): (Packed, _) =
        bincode::serde::decode_from_slice(bytes, bincode::config::standard()).ok()?;
    let kind = *kinds.get(usize::from(packed.kind))?;
    let of_amount = |amount| Cell::of(Bucket::of_amount(kind.measure, amount));
    let slot = Slot {
        place: kind.span.bucket_of(TimestampMs(packed.last_ms)),
        stamp: Stamp::new(packed.part, packed.version),
        cell: packed.content.map_or_else(Cow::into_owned, of_amount),
    };
    Some(Series {
        last_ms: packed.last_ms,
        sequence: if packed.part == OWN { packed.version } else { 0 },
        slots: vec![slot],
        settled: packed.settled.map(|settled| Box::new(settled.into_owned())),
        ..Series::new(kind, packed.missing_until_ms.unwrap_or(NEVER), packed.parity)
    })
}

impl Held {
    pub fn new(series: Series, kinds: &mut Vec<Kind>) -> Self {
        pack(&series, kinds).map_or_else(|| Self::Whole(Box::new(series)), Self::Packed)
    }

    /// Returns the series. It is `None` only with the kinds of another shard.
    #[inline]
    pub fn get(&self, kinds: &[Kind]) -> Option<Cow<'_, Series>> {
        match self {
            Self::Whole(series) => Some(Cow::Borrowed(series)),
            Self::Packed(bytes) => unpack(bytes, kinds).map(Cow::Owned),
        }
    }

    #[inline]
    pub fn change(&mut self, kinds: &mut Vec<Kind>, change: impl FnOnce(&mut Series)) {
        match self {
            Self::Whole(series) => change(series),
            Self::Packed(bytes) => {
                let Some(mut series) = unpack(bytes, kinds) else { return };
                change(&mut series);
                *self = Self::new(series, kinds);
            }
        }
    }

    /// Returns an estimate of its memory.
    pub fn bytes(&self) -> usize {
        let series = match self {
            Self::Packed(bytes) => return ENTRY_BYTES + bytes.len().next_multiple_of(16),
            Self::Whole(series) => series,
        };
        let of_slot = |slot: &Slot| match &slot.cell {
            Cell::Other(bucket) => bucket.bytes(),
            Cell::Count(_) => 0,
        };
        let buckets = match series.measure {
            WindowMeasure::Values => series.slots.iter().map(of_slot).sum(),
            // Other buckets are alike, and each would be a load from memory.
            _ => series.slots.last().map_or(0, of_slot) * series.slots.len(),
        };
        ENTRY_BYTES + size_of::<Series>() + series.slots.capacity() * size_of::<Slot>() + buckets
    }
}
