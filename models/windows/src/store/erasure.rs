//! The erasure of a unit's long series.
//!
//! Their names begin with a hash of the unit. So an erasure also finds the series of pairs, and those of
//! windows that no flow has any more.

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;

use super::WindowStore;

/// The bits of a name that a tag leaves as they are. They include those that select the shard.
const OWN_BITS: u32 = 70;

/// The beginning of the names of one unit's long series.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnitTag(pub(crate) u64);

impl UnitTag {
    /// Takes the tag from a keyed hash of the unit, or from a name.
    #[must_use]
    pub const fn of(hash: u128) -> Self {
        Self((hash >> OWN_BITS) as u64)
    }

    /// Returns a name that begins with the tag.
    #[must_use]
    pub const fn put_on(self, name: u128) -> u128 {
        (self.0 as u128) << OWN_BITS | (name % (1 << OWN_BITS))
    }
}

impl WindowStore {
    /// Returns the long series of a unit, and those from a replica that Valkey lacks.
    /// It reads all names, one shard at a time.
    #[must_use]
    pub fn series_of_unit(&self, unit: UnitTag) -> Vec<u128> {
        let mut names = Vec::new();
        for shard in &self.shards {
            let shard = shard.lock();
            names.extend(shard.names().filter(|name| UnitTag::of(*name) == unit));
        }
        names
    }

    /// Removes all events of some series. Buckets cannot spare the events after the order, so a series
    /// that had one becomes incomplete.
    pub fn erase(&self, names: &[u128], ordered: TimestampMs) {
        let state = &mut *self.state.lock();
        let unit = names.first().map(|name| UnitTag::of(*name));
        state.recent.forget(|name| Some(UnitTag::of(name)) == unit);
        for &name in names {
            self.shard(name).change(name, None, |series| {
                if series.last_ms > ordered.0 {
                    series.missing_until_ms = series.missing_until_ms.max(series.last_ms);
                }
                // The empty buckets replace those that a batch has brought to a node after its own erasure.
                state.advance(name, series);
                series.erase();
            });
        }
    }
}
