//! The order of last values that have the same time.
//!
//! The later request wins. A refill brings entries in another order, so the time of receipt decides.

use verdict_config::TimestampMs;

use super::varint::{put, put_signed, take, take_signed};
use crate::series::{OWN, Series};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    at: TimestampMs,
    received_ms: i64,
}

/// The event whose value each bucket has, the oldest first.
#[derive(Debug, Clone, Default)]
pub(super) struct Winners(Vec<Rank>);

fn has_events(series: &Series, at: TimestampMs) -> bool {
    series.cell(OWN, series.span.bucket_of(at)).is_some_and(|cell| cell.count() > 0)
}

impl Winners {
    /// Notes an event before the series gets it. Returns `false` if its bucket must keep its value.
    pub(super) fn admit(&mut self, series: &Series, at: TimestampMs, received_ms: i64) -> bool {
        let rank = Rank { at, received_ms };
        let place_of = |rank: &Rank| series.span.bucket_of(rank.at);

        match self.0.binary_search_by_key(&place_of(&rank), place_of) {
            Ok(index) if rank < self.0[index] && has_events(series, at) => return false,
            Ok(index) => self.0[index] = rank,
            Err(index) => self.0.insert(index, rank),
        }
        true
    }

    /// Writes those whose bucket still has events.
    pub(super) fn put(&self, bytes: &mut Vec<u8>, series: &Series) {
        let kept = || self.0.iter().filter(|rank| has_events(series, rank.at));

        put(bytes, kept().count() as u128);
        for Rank { at, received_ms } in kept() {
            put_signed(bytes, at.0.wrapping_sub(series.last_ms).into());
            put_signed(bytes, received_ms.wrapping_sub(at.0).into());
        }
    }

    pub(super) fn take(bytes: &mut &[u8], series: &Series) -> Option<Self> {
        let mut ranks = Vec::new();
        for _ in 0..take::<usize>(bytes)? {
            let at = TimestampMs(series.last_ms.wrapping_add(take_signed(bytes)?));
            ranks.push(Rank { at, received_ms: at.0.wrapping_add(take_signed(bytes)?) });
        }
        Some(Self(ranks))
    }
}
