//! The end of series and request ids on a running node, so that they leave its memory and checkpoints.

use verdict_config::TimestampMs;
use verdict_config::time::DAY_MS;

use super::WindowStore;
use crate::Scope;
use crate::marks::Mark;
use crate::series::Series;

/// A request id stays for this multiple of its time, because the clocks of members may differ.
const REQUEST_TIMES_KEPT: u64 = 2;

impl WindowStore {
    /// Drops some of the request ids that no retry can use any more.
    ///
    /// Old ids still reveal the duplicates of a long partition. So the store must be current with all
    /// other members, and each of them must have its changes through the sequence number `confirmed`.
    pub fn forget_old_requests(&self, now: TimestampMs, confirmed: u64) {
        let state = &mut *self.state.lock();
        // The removal of a duplicate needs its first decision and its events.
        if !state.requests.doubles.is_empty() {
            return;
        }

        let kept_ms = self.options.request_ms.saturating_mul(REQUEST_TIMES_KEPT);
        let before = TimestampMs(now.0.saturating_sub_unsigned(kept_ms));
        if let Some(sequence) = state.requests.expire(before, confirmed) {
            state.recent.merge_before(sequence);
        }
    }

    /// Drops the series that ended more than their length ago, or more than a day. Returns their number.
    ///
    /// Requests may be late, so a flow's time is that of its newest event, unless the flow is gone.
    /// A request that is later still reads an incomplete window.
    pub fn forget_ended(&self, now: TimestampMs, is_served: impl Fn(Scope) -> bool) -> usize {
        let mut newest = self.state.lock().newest_in_valkey.clone();
        for shard in &self.shards {
            for (_, series) in shard.lock().iter() {
                let at_ms = newest.entry(series.scope).or_insert(series.last_ms);
                *at_ms = series.last_ms.max(*at_ms);
            }
        }
        newest.retain(|scope, _| *scope == Scope::LOCAL || is_served(*scope));
        let has_ended = |series: &Series| {
            let flow_ms = newest.get(&series.scope).map_or(now.0, |at_ms| now.0.min(*at_ms));
            let grace_ms = series.span.window_ms().cast_signed().min(DAY_MS);
            series.is_expired(TimestampMs(flow_ms.saturating_sub(grace_ms)))
        };
        let mut count = 0;
        // Decisions wait for one shard at a time.
        for shard in &self.shards {
            let state = &mut *self.state.lock();
            let mut shard = shard.lock();
            let ended = shard.iter().filter(|(_, series)| has_ended(series));
            let ended: Vec<u128> = ended.map(|(name, _)| name).collect();
            count += ended.len();
            for name in ended {
                let Some(series) = shard.remove(name) else { continue };
                let window_ms = series.span.window_ms();
                shard.evicted.ended.raise(Mark {
                    window_ms,
                    until_ms: series.last_ms,
                    sequence: 0,
                });
                if let Some(changed) = &mut state.changed {
                    changed.remove(series.sequence);
                }
            }
        }
        count
    }
}
