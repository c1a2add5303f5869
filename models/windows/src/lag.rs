//! The lag behind other members, and the gaps that removed members leave.
//!
//! Lag uses only monotonic clocks, and never compares the clocks of two nodes. So it can be above
//! the truth by the way of a request, but no wall clock can bring it below.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;

/// The lag of a member from which this node has had no complete batch since its start. The truth is
/// unknown, so the value exceeds every limit.
pub const LAG_UNKNOWN_MS: u64 = u32::MAX as u64;
/// Monotonic clocks of two machines differ in speed by less than one part in this many.
const DRIFT_PARTS: u32 = 1_000;

/// Returns a time before which the origin recorded nothing that a complete batch lacks.
///
/// The receiver sent its request at `sent` and got the batch at `received`, by its own clock. The
/// origin held the request for `held` before it built the batch.
#[must_use]
pub fn complete_at(sent: Duration, held: Duration, received: Duration) -> Duration {
    sent.saturating_add(held - held / DRIFT_PARTS).min(received)
}

/// Returns the lag in milliseconds, rounded up; [`LAG_UNKNOWN_MS`] without a complete batch.
#[must_use]
pub fn lag_ms(complete_at: Option<Duration>, now: Duration) -> u64 {
    complete_at.map_or(LAG_UNKNOWN_MS, |at| {
        u64::try_from(now.saturating_sub(at).as_micros().div_ceil(1_000)).unwrap_or(u64::MAX)
    })
}

/// The share of a removed member's events of one flow that this node has, from least to most.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Holding {
    /// None yet. Another member may pass them on.
    Absent,
    /// Those from before the member fell silent.
    Partial,
    /// All.
    Complete,
}

/// A member that was removed from the cluster. No node can fetch its events from it any more.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Departure {
    /// The node.
    pub node_id: u64,
    /// When a member noticed the removal. A silent node may have decided until then.
    pub removed_at: TimestampMs,
    /// The flows of which it had events in windows.
    pub flows: BTreeMap<String, Holding>,
}

impl Departure {
    /// Returns whether a window over the flow, of this length and ending at `as_of`, may lack events.
    #[must_use]
    pub fn leaves_gap(&self, flow: &str, window_ms: u64, as_of: TimestampMs) -> bool {
        as_of.0 <= self.removed_at.0.saturating_add_unsigned(window_ms)
            && self.flows.get(flow).is_some_and(|holding| *holding != Holding::Complete)
    }

    /// Adds the flows of another entry of the same node. The greater holding of a flow stays.
    pub fn merge(&mut self, other: Self) {
        for (flow, holding) in other.flows {
            let known = self.flows.entry(flow).or_insert(holding);
            *known = holding.max(*known);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    #[test]
    fn lag_counts_from_the_request_and_an_origin_cannot_claim_the_future() {
        assert_eq!(complete_at(ms(100), ms(1_000), ms(1_250)), ms(1_099));
        assert_eq!(complete_at(ms(100), Duration::MAX, ms(150)), ms(150));
        assert_eq!(lag_ms(Some(ms(100)), ms(100) + Duration::from_micros(1)), 1);
        assert_eq!(lag_ms(None, ms(100)), LAG_UNKNOWN_MS);
    }

    #[test]
    fn a_gap_concerns_the_members_flows_until_it_leaves_the_window() {
        let departure = |holding| Departure {
            node_id: 3,
            removed_at: TimestampMs(1_000),
            flows: BTreeMap::from([("payment".to_owned(), holding)]),
        };
        let mut gone = departure(Holding::Partial);
        assert!(gone.leaves_gap("payment", 500, TimestampMs(1_500)));
        assert!(!gone.leaves_gap("payment", 500, TimestampMs(1_501)));
        assert!(!gone.leaves_gap("login", 500, TimestampMs(1_000)));
        gone.merge(departure(Holding::Complete));
        gone.merge(departure(Holding::Absent));
        assert!(!gone.leaves_gap("payment", 500, TimestampMs(1_000)));
    }
}
