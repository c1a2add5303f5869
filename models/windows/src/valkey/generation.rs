//! The generations of counts in Valkey. Each has its own prefix, and is refilled from the journals.
//!
//! No node may list keys, so the frozen buckets stay under their old prefix, and a read adds them.

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::time::DAY_MS;
use verdict_rules::window::WindowSpan;

use crate::Frozen;

/// The most earlier generations. Each costs an erasure one more call, and so may a read of a long window.
const EARLIER_MAX: usize = 16;
/// The time after its last write by which a key has expired, with a reserve.
const KEY_LIFETIME_MS: i64 = 610 * DAY_MS;

/// A generation that a later one has replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Earlier {
    /// Its [`Generation::id`].
    pub id: i64,
    /// The time of its replacement.
    pub ended_ms: i64,
    /// The buckets that still count.
    pub frozen: Frozen,
}

impl Earlier {
    /// Returns whether a window may include frozen buckets.
    #[must_use]
    pub fn is_needed(&self, span: WindowSpan, as_of: TimestampMs) -> bool {
        let first = if span.is_ever() { i64::MIN } else { span.first_bucket(as_of) };
        self.frozen.has_bucket(span, first)
    }
}

/// A generation with its predecessors. Of two generations, all members choose the greater one.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Generation {
    /// The time of its start in milliseconds since the epoch; 0 for a cluster's first generation.
    pub id: i64,
    /// The earlier generations that may still have keys, oldest first.
    pub earlier: Vec<Earlier>,
}

impl Generation {
    /// Returns the next generation, and the frozen buckets for which it has no room.
    #[must_use]
    pub fn next(&self, frozen: Frozen, now: TimestampMs) -> (Self, Frozen) {
        let mut earlier = self.earlier.clone();
        earlier.push(Earlier { id: self.id, ended_ms: now.0, frozen });

        // A window over `ever` counts frozen buckets of any age, for as long as their keys last.
        earlier
            .retain(|old| old.frozen != Frozen::Nothing || now.0 < old.ended_ms + KEY_LIFETIME_MS);
        let surplus = earlier.drain(..earlier.len().saturating_sub(EARLIER_MAX));
        let dropped = surplus.map(|old| old.frozen).max().unwrap_or(Frozen::Nothing);

        (Self { id: now.0.max(self.id + 1), earlier }, dropped)
    }
}
