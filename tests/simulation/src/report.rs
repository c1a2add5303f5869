//! The result of a run: its figures, or a violation.

use std::time::Duration;

/// A property that every run checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Check {
    /// No reading has more events than were recorded.
    NoDoubleCount,
    /// Every reading has all events that are older than its lag.
    Lag,
    /// After healing, every node has each request exactly once, and is not partial.
    Convergence,
    /// Batches keep to their interval and bandwidth, and end when nothing changes.
    Bandwidth,
    /// Windows stay in the regions of their flow. Homes and holders move only from lost nodes.
    Placement,
    /// A lost or slow leader is replaced in time, and no committed entry is lost.
    Failover,
    /// No leader is deposed without a cause, and the last one is in the preferred region.
    Stability,
}

/// A failed check.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{check:?} fails at {at:?}: {detail}")]
pub struct Violation {
    /// The check.
    pub check: Check,
    /// The simulated time.
    pub at: Duration,
    /// What was found.
    pub detail: String,
}

/// The result of a step of the simulation.
pub(crate) type Checked<T = ()> = Result<T, Violation>;

impl Check {
    /// Returns a violation at a time in microseconds, unless the condition holds.
    pub(crate) fn require(self, holds: bool, at: u64, detail: impl FnOnce() -> String) -> Checked {
        match holds {
            true => Ok(()),
            false => {
                Err(Violation { check: self, at: Duration::from_micros(at), detail: detail() })
            }
        }
    }
}

/// The figures of a run. Times are simulated.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// A hash of the time and the content of every step.
    pub digest: u64,
    /// Decisions that were recorded.
    pub decisions: u64,
    /// Decisions that were taken out, because another node made them first.
    pub doubles: u64,
    /// Decisions whose windows were partial.
    pub partial: u64,
    /// Batches that were sent, heartbeats included.
    pub batches: u64,
    /// Batches that were not the last page of their backlog.
    pub pages: u64,
    /// Batches that arrived a second time.
    pub repeats: u64,
    /// Encoded bytes of the batches with content.
    pub content_bytes: u64,
    /// Encoded bytes of the empty batches.
    pub heartbeat_bytes: u64,
    /// The sum over all decisions of the other nodes that need them.
    pub deliveries: u64,
    /// The time for which windows were exchanged.
    pub duration: Duration,
    /// The reported lag of each decision before the first fault, in milliseconds.
    pub lags_ms: Vec<u64>,
    /// The time from the last decision until all nodes had the oracle's values.
    pub convergence: Duration,
    /// The times from the loss of a leader until another one committed.
    pub failovers: Vec<Duration>,
    /// The times from the slowing of a leader's links until another one committed.
    pub step_downs: Vec<Duration>,
    /// Pre-votes that found no majority.
    pub lost_pre_votes: u64,
    /// Whether the run used the timeouts of the profile `wan`, not those of `lan`.
    pub is_wan: bool,
}

impl Report {
    /// Adds a value to the digest, by FNV-1a on words.
    pub(crate) const fn absorb(&mut self, value: u64) {
        self.digest = (self.digest ^ value).wrapping_mul(0x0000_0100_0000_01b3);
    }
}
