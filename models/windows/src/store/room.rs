//! The budgets of a store: how much of them it uses, and what it evicts at their end.

use std::sync::atomic::Ordering;

use verdict_config::TimestampMs;

use super::{State, WindowStore};
use crate::marks::{Mark, Marks};
use crate::series::{Kind, Series};
use crate::shard::{Dropped, SHARDS, Shard, kept_after_eviction, shard_of};
use crate::{Query, Scope, StoreOptions};

/// The number of series from which a store estimates how many have ended.
const SAMPLE_SERIES: usize = 2_000;

/// What a store holds.
#[derive(Debug, Clone, Copy)]
pub struct Usage {
    /// The budgets.
    pub options: StoreOptions,
    /// Series whose window has not ended. The others make room at no cost.
    pub series: usize,
    /// Their estimated memory.
    pub bytes: usize,
}

impl WindowStore {
    /// Changes a series. Creates it if it is absent, and first makes room for it.
    #[inline]
    pub(super) fn change_series(
        &self,
        state: &mut State,
        name: u128,
        kind: Kind,
        now: TimestampMs,
        change: impl FnOnce(&mut State, &mut Series),
    ) {
        let mut shard = self.shard(name);
        let lacks_entry = shard.len() >= self.shard_max && !shard.contains(name);
        if lacks_entry || shard.bytes > self.options.bytes_max / SHARDS {
            self.make_room(state, &mut shard, shard_of(name), now);
        }
        shard.change(name, Some(kind), |series| change(state, series));
    }

    #[cold]
    fn make_room(&self, state: &mut State, shard: &mut Shard, number: usize, now: TimestampMs) {
        let mut local = Marks::default();
        let mut ended = shard.evicted.ended.clone();
        let is_full = |shard: &Shard| {
            shard.len() > kept_after_eviction(self.shard_max)
                || shard.bytes > kept_after_eviction(self.options.bytes_max / SHARDS)
        };
        shard.make_room(is_full, now, |Dropped { mark, is_evicted, scope }| {
            if let Some(changed) = &mut state.changed {
                changed.remove(mark.sequence);
            }
            if !is_evicted {
                return ended.raise(Mark { sequence: 0, ..mark });
            }
            self.evicted.fetch_add(1, Ordering::Relaxed);
            if mark.sequence > 0 {
                state.progress.evicted.raise(mark);
            }
            if scope == Scope::LOCAL {
                local.raise(Mark { sequence: 0, ..mark });
            }
        });
        shard.evicted.ended = ended;
        // A local series will get another name, in any shard. Only the holder of the store's lock
        // takes two shards.
        for mark in local.iter() {
            shard.evicted.unnamed.raise(mark);
            for other in (0..SHARDS).filter(|other| *other != number) {
                self.shards[other].lock().evicted.unnamed.raise(mark);
            }
        }
    }

    /// Drops the series whose window has ended, for a caller whose events come in the order of time.
    pub fn drop_ended(&self, now: TimestampMs) {
        let state = &mut *self.state.lock();
        for shard in &self.shards {
            shard.lock().make_room(
                |_| false,
                now,
                |Dropped { mark, .. }| {
                    state.changed.iter_mut().for_each(|it| it.remove(mark.sequence));
                },
            );
        }
    }

    /// Returns whether an eviction may be the cause of an incomplete reading.
    #[must_use]
    pub fn may_be_evicted(&self, query: Query) -> bool {
        let until = TimestampMs(self.shard(query.series).evicted_until_ms(query));
        query.span.bucket_of(until) >= query.span.first_bucket(query.as_of)
    }

    /// Returns the use of the budgets.
    #[must_use]
    pub fn usage(&self, now: TimestampMs) -> Usage {
        let mut usage = Usage { options: self.options, series: 0, bytes: 0 };
        for shard in &self.shards {
            let shard = shard.lock();
            // The order of a shard is that of hashes, so its first series are a fair sample.
            let sampled = shard.len().clamp(1, SAMPLE_SERIES / SHARDS);
            let live = shard.iter().take(sampled).filter(|(_, it)| !it.is_expired(now)).count();
            usage.series += shard.len() * live / sampled;
            usage.bytes += shard.bytes * live / sampled;
        }
        usage
    }

    /// Returns the number of remembered requests that other nodes have decided since a time.
    #[must_use]
    pub fn requests_since(&self, since: TimestampMs) -> usize {
        self.state.lock().requests.others_since(since)
    }
}
