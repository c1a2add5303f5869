//! A node's report about its share in a rollout.

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;

/// The state of one run on one node. Counts start anew with the process.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OverlayStatus {
    /// The run.
    pub run: u64,
    /// The epoch that the node serves.
    pub epoch: u32,
    /// Whether the overlay is compiled and its models are warm.
    pub ready: bool,
    /// The reason if the overlay cannot be compiled or loaded. The node tries again.
    pub failure: Option<String>,
    /// The circuit breaker of the challenger.
    pub breaker: BreakerReport,
    /// Requests of canary units that the champion decided.
    pub fallbacks: u64,
    /// Shadow runs that found the queue full or the overlay not ready.
    pub shadow_dropped: u64,
    /// Samples that the journal did not accept.
    pub samples_lost: u64,
}

/// The circuit breaker of a challenger on one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BreakerReport {
    /// The time since which it is open or half-open; `None` if it is closed.
    pub open_since: Option<TimestampMs>,
    /// How often it opened, failed probes included.
    pub trips: u64,
    /// The cause of the last trip.
    pub cause: Option<TripCause>,
    /// Outputs of the challenger that were not finite, for inputs on which the champion's were.
    pub non_finite: u64,
}

/// The cause of a trip.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TripCause {
    /// One output was NaN or infinite.
    NonFinite,
    /// Several requests in a row failed or timed out.
    Errors,
}
