//! The causes for which a node cannot be trusted with decisions.
//!
//! Duties find the causes and store them here. Readiness, alerts and decisions read them. A decision
//! on a node without a cause reads one atomic flag.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use verdict_config::Code;
use verdict_decisions::decision::{CLOCK_IN_DOUBT, DISK_STALLED};
use verdict_supervision::clock;

/// Why a node cannot be trusted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Cause {
    /// The node is no member any more.
    Retired,
    /// Raft has stopped on this node.
    LogStopped,
    /// The journal has stopped on this node.
    JournalStopped,
    /// An earlier process has this node's identity.
    Cloned,
    /// The node belongs to another cluster than its peers.
    OtherCluster,
    /// The disk finishes no sync.
    StalledDisk,
    /// The clock differs from those of the other nodes.
    WrongClock,
    /// An operator is retiring the node.
    Retiring,
}

impl Cause {
    /// Returns the cause as a stable word.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Retired => "retired",
            Self::LogStopped => "log_stopped",
            Self::JournalStopped => "journal_stopped",
            Self::Cloned => "cloned",
            Self::OtherCluster => "other_cluster",
            Self::StalledDisk => DISK_STALLED,
            Self::WrongClock => CLOCK_IN_DOUBT,
            Self::Retiring => "retiring",
        }
    }

    /// Returns the code of a decision that the node refuses for this cause.
    #[must_use]
    pub const fn code(self) -> Code {
        if matches!(self, Self::Retired) { Code::NodeRemoved } else { Code::OutOfService }
    }
}

/// A cause that holds now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unfit {
    /// The cause.
    pub cause: Cause,
    /// What the node found and what helps, without a full stop at the end.
    pub detail: String,
    /// Whether the node refuses decisions. Otherwise it marks them for a disk or a clock.
    pub has_left: bool,
    /// The beginning, in milliseconds since the epoch.
    pub since_ms: i64,
}

/// The limits beyond which a node leaves the service.
#[derive(Debug, Clone, Copy)]
pub struct FitnessLimits {
    /// The largest difference between two clocks, and the largest jump of one.
    pub clock_skew: Duration,
    /// The longest time without a finished sync, while data waits for one.
    pub disk_stall: Duration,
}

/// The causes of one node.
#[derive(Default)]
pub(crate) struct Fitness {
    has_cause: AtomicBool,
    causes: Mutex<BTreeMap<Cause, Unfit>>,
    stopped_journal: OnceLock<Unfit>,
}

impl Fitness {
    /// Stores a cause, and logs it if it is new or has another effect.
    pub(crate) fn set(&self, cause: Cause, detail: String, has_left: bool) {
        let now = clock::now();
        let mut causes = self.causes.lock();
        let since_ms = causes.get(&cause).map_or(now.0, |known| known.since_ms);
        let unfit = Unfit { cause, detail, has_left, since_ms };
        let before = causes.insert(cause, unfit.clone());
        self.has_cause.store(true, Ordering::Release);
        drop(causes);
        if before.is_some_and(|before| before.has_left == unfit.has_left) {
            return;
        }
        let (code, cause, detail) = (unfit.cause.code(), unfit.cause.as_str(), unfit.detail);
        let gauge = metrics::gauge!("verdict_node_unfit", "cause" => cause);
        if unfit.has_left {
            gauge.set(2.0);
            tracing::error!(%code, cause, detail, "this node leaves the service");
        } else {
            gauge.set(1.0);
            tracing::warn!(cause, detail, "this node has a fault, and goes on deciding");
        }
    }

    /// Returns the cause for a failed journal. Only reports have it: the journal refuses records itself,
    /// with its own code.
    pub(crate) fn describe_stopped_journal(&self, failure: &str) -> Unfit {
        let describe = || Unfit {
            cause: Cause::JournalStopped,
            detail: format!("its journal has stopped: {failure}"),
            has_left: true,
            since_ms: clock::now().0,
        };
        self.stopped_journal.get_or_init(describe).clone()
    }

    pub(crate) fn clear(&self, cause: Cause) {
        let mut causes = self.causes.lock();
        let before = causes.remove(&cause);
        self.has_cause.store(!causes.is_empty(), Ordering::Release);
        drop(causes);
        if before.is_some() {
            metrics::gauge!("verdict_node_unfit", "cause" => cause.as_str()).set(0.0);
            tracing::info!(cause = cause.as_str(), "a cause against this node has ended");
        }
    }

    pub(crate) fn causes(&self) -> Vec<Unfit> {
        if !self.has_cause.load(Ordering::Acquire) {
            return Vec::new();
        }
        self.causes.lock().values().cloned().collect()
    }

    /// Checks that the node is in service. The error is the cause for which it has left.
    pub(crate) fn check(&self) -> Result<(), Unfit> {
        let left = self.causes().into_iter().find(|unfit| unfit.has_left);
        left.map_or(Ok(()), Err)
    }

    /// Returns the entries that a decision gets in `degraded`, or the error of [`Self::check`].
    pub(crate) fn marks(&self) -> Result<Vec<Arc<str>>, Unfit> {
        self.check()?;
        let causes = self.causes();
        let holds = |cause| causes.iter().any(|unfit| unfit.cause == cause);
        let mut marks = Vec::new();
        if holds(Cause::StalledDisk) {
            marks.push(DISK_STALLED.into());
        }
        // A decision can see a jump before the duty does.
        if holds(Cause::WrongClock) || clock::has_jumped() {
            marks.push(CLOCK_IN_DOUBT.into());
        }
        Ok(marks)
    }
}
