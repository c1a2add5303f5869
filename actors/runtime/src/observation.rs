//! The observation: one description of each decision, for everything that watches decisions.
//!
//! ```text
//! decision ──> journal ──> Observation ──> counters and histograms      exact, in the request
//!                                     └──> a bounded queue for each subscriber
//! ```
//!
//! A subscriber never delays a decision. If its queue is full, it misses the observation, and the
//! loss is counted. Work that needs every decision reads the journal.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::RwLock;
use tokio::sync::mpsc;
use verdict_config::TimestampMs;
use verdict_config::flags::RolloutArm;
use verdict_decisions::record::StoredCall;
use verdict_decisions::{Decision, Features, RuleResults};

/// Maximum number of subscribers at one time.
pub const SUBSCRIBERS_MAX: usize = 64;
/// Maximum number of observations that wait for one subscriber.
pub const QUEUED_MAX: usize = 16_384;

/// A decision that has been recorded. A retry that returns a stored decision gives no observation.
#[derive(Debug)]
pub struct Observation {
    /// The decision as the client receives it: flow, revision, outcome, exposures, degradations.
    pub decision: Decision,
    /// Content hash of the compiled flow.
    pub flow_hash: [u8; 32],
    /// Arrival time of the request.
    pub received_at: TimestampMs,
    /// The typed input.
    pub features: Features,
    /// The results of all rules.
    pub rules: RuleResults,
    /// Each model call, with the model's content hash and its raw scores or its failure.
    pub models: Vec<StoredCall>,
    /// The time of each stage.
    pub durations: Durations,
    /// The decision's place in the rollout of its flow.
    pub rollout: Option<ObservedArm>,
}

impl Observation {
    /// Returns whether no client received this result.
    #[must_use]
    pub fn is_shadow(&self) -> bool {
        self.rollout.as_ref().is_some_and(|rollout| rollout.shadow)
    }
}

/// The arm of a rollout that computed an observation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservedArm {
    /// Key of the rollout.
    pub key: Arc<str>,
    /// `Canary` if and only if the challenger computed the result.
    pub arm: RolloutArm,
    /// Whether the result has no record and no client received it: a shadow run, or a failed attempt
    /// that the champion replaced. The request then has a second observation with the same id.
    pub shadow: bool,
}

/// Durations of a decision's stages. A stage that did not run has none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Durations {
    /// Reading the windows.
    pub windows: Option<Duration>,
    /// The rules before the models, and the conclusion if no model ran.
    pub rules: Option<Duration>,
    /// All model calls, with their time in queues.
    pub models: Option<Duration>,
    /// Writing the record, and syncing it in a `durable` flow.
    pub journal: Duration,
    /// From the arrival of the request until its record was written.
    pub total: Duration,
    /// The single model calls.
    pub calls: CallTimes,
    /// The starts of the stages, for traces.
    pub starts_us: StageStarts,
}

/// Microseconds from the arrival of a request to the start of each stage that ran.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct StageStarts {
    /// The windows.
    pub windows: u32,
    /// The rules.
    pub rules: u32,
    /// The models.
    pub models: u32,
}

/// The times of a decision's first 16 model calls, and the cache hits of its first 64.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CallTimes {
    microseconds: [u32; 16],
    cached: u64,
}

impl CallTimes {
    pub(crate) fn set(&mut self, call: u32, took: Duration, is_cached: bool) {
        if let Some(microseconds) = self.microseconds.get_mut(call as usize) {
            *microseconds = u32::try_from(took.as_micros()).unwrap_or(u32::MAX);
        }
        self.cached |= u64::from(is_cached).checked_shl(call).unwrap_or(0);
    }

    /// Returns the time of the call at a position of [`Observation::models`], with its wait.
    #[must_use]
    pub fn microseconds(&self, call: usize) -> Option<u64> {
        self.microseconds.get(call).copied().map(u64::from)
    }

    /// Returns whether the cache served a call.
    #[must_use]
    pub const fn is_cached(&self, call: usize) -> bool {
        call < 64 && self.cached >> call & 1 == 1
    }

    /// Returns the calls that the cache served.
    #[must_use]
    pub fn cache_hits(&self) -> u64 {
        self.cached.count_ones().into()
    }
}

/// The receiving end of a subscriber's queue. Dropping it ends the subscription.
#[derive(Debug)]
pub struct Subscription {
    queue: mpsc::Receiver<Arc<Observation>>,
    missed: Arc<AtomicU64>,
}

impl Subscription {
    /// Waits for the next observation. Returns `None` after the last one of a drained node.
    pub async fn next(&mut self) -> Option<Arc<Observation>> {
        self.queue.recv().await
    }

    /// Returns how many observations found the queue full.
    #[must_use]
    pub fn missed(&self) -> u64 {
        self.missed.load(Ordering::Relaxed)
    }
}

struct Subscriber {
    queue: mpsc::Sender<Arc<Observation>>,
    missed: Arc<AtomicU64>,
    missed_metric: metrics::Counter,
}

/// The subscribers of a node.
#[derive(Default)]
pub(crate) struct Subscribers(RwLock<Vec<Subscriber>>);

impl Subscribers {
    /// Adds a subscriber. Returns `None` if there are [`SUBSCRIBERS_MAX`] already.
    pub(crate) fn add(&self, name: &'static str, capacity: usize) -> Option<Subscription> {
        let mut subscribers = self.0.write();
        subscribers.retain(|subscriber| !subscriber.queue.is_closed());
        if subscribers.len() >= SUBSCRIBERS_MAX {
            return None;
        }
        let (sender, queue) = mpsc::channel(capacity.clamp(1, QUEUED_MAX));
        let missed = Arc::default();
        let missed_metric =
            metrics::counter!("verdict_observations_dropped_total", "subscriber" => name);
        subscribers.push(Subscriber { queue: sender, missed: Arc::clone(&missed), missed_metric });
        Some(Subscription { queue, missed })
    }

    /// Offers an observation to every subscriber, without waiting.
    pub(crate) fn publish(&self, observation: impl Into<Arc<Observation>>) {
        let subscribers = self.0.read();
        if subscribers.is_empty() {
            return;
        }
        let observation = observation.into();
        for subscriber in subscribers.iter() {
            let sent = subscriber.queue.try_send(Arc::clone(&observation));
            if let Err(mpsc::error::TrySendError::Full(_)) = sent {
                subscriber.missed.fetch_add(1, Ordering::Relaxed);
                subscriber.missed_metric.increment(1);
            }
        }
    }

    /// Ends all subscriptions. Subscribers still receive what is queued.
    pub(crate) fn close(&self) {
        self.0.write().clear();
    }
}
