//! The part of a rollout that is local to a node: its circuit breaker, counts and report.

mod breaker;
mod slot;
mod status;

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

pub use breaker::{Admission, ChallengerBreaker};
pub use slot::Slot;
pub use status::{BreakerReport, OverlayStatus, TripCause};

/// The reason why the champion decides for a unit of the canary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fallback {
    /// The challenger failed on this request.
    Failed,
    /// The circuit breaker is open.
    Paused,
    /// The overlay is not compiled or not loaded.
    Unready,
    /// The cluster may have withdrawn the challenger.
    Stale,
}

impl Fallback {
    /// Returns the label in metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Paused => "paused",
            Self::Unready => "unready",
            Self::Stale => "stale",
        }
    }
}

/// The state of a run that lasts across revisions.
#[derive(Debug, Default)]
pub struct RunHealth {
    /// The challenger's circuit breaker.
    pub breaker: Mutex<ChallengerBreaker>,
    /// The error of the last attempt to prepare the overlay.
    pub failure: Mutex<Option<String>>,
    fallbacks: AtomicU64,
    shadow_dropped: AtomicU64,
    samples_lost: AtomicU64,
}

impl RunHealth {
    /// Counts a decision that the champion made for the canary.
    pub fn count_fallback(&self, reason: Fallback) {
        self.fallbacks.fetch_add(1, Ordering::Relaxed);
        metrics::counter!("verdict_canary_fallbacks_total", "reason" => reason.as_str())
            .increment(1);
    }

    /// Counts a shadow run that found no room.
    pub fn count_dropped_shadow(&self) {
        self.shadow_dropped.fetch_add(1, Ordering::Relaxed);
        metrics::counter!("verdict_shadow_runs_total", "result" => "dropped").increment(1);
    }

    /// Counts a sample that was not stored.
    pub fn count_lost_sample(&self) {
        self.samples_lost.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns this node's report on the run.
    pub fn status(&self, run: u64, epoch: u32, ready: bool) -> OverlayStatus {
        OverlayStatus {
            run,
            epoch,
            ready,
            failure: self.failure.lock().clone(),
            breaker: self.breaker.lock().report().clone(),
            fallbacks: self.fallbacks.load(Ordering::Relaxed),
            shadow_dropped: self.shadow_dropped.load(Ordering::Relaxed),
            samples_lost: self.samples_lost.load(Ordering::Relaxed),
        }
    }
}
