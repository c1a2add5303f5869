//! Per-model state: queue, breaker, batch cost and the loaded model.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use verdict_config::model::ModelOutput;
use verdict_engines::{Lane, Model, PreparedRow, RowCost};

use super::categories::{CategoryPeriod, NumberCounts};
use super::overload::Overload;
use super::queue::RowQueue;
use super::{BatchCost, Breaker, BreakerOptions, InferenceError, ResultKey};

/// Output of a row, with the times that it took.
#[derive(Debug, Clone, PartialEq)]
pub struct TimedOutput {
    /// The output.
    pub output: ModelOutput,
    /// Time in the queue. Zero for a cached output.
    pub queued: Duration,
    /// The row's share of its batch's duration, by cost. Zero for a cached output.
    pub computed: Duration,
}

impl TimedOutput {
    /// Returns whether the output came from the cache.
    #[must_use]
    pub const fn is_cached(&self) -> bool {
        self.queued.is_zero() && self.computed.is_zero()
    }
}

/// A queued row.
pub(super) struct QueuedRow {
    /// The model that prepared the row. It stays in memory for the row even if it is unloaded.
    pub model: Arc<Model>,
    pub cost: RowCost,
    pub queued_at: Instant,
    pub deadline: Instant,
    pub row: PreparedRow,
    pub key: ResultKey,
    pub reply: oneshot::Sender<Result<TimedOutput, InferenceError>>,
}

/// Queued rows, and whether the model is in its lane's ready list.
#[derive(Default)]
pub(super) struct ModelQueue {
    pub rows: RowQueue<QueuedRow>,
    pub listed: bool,
    /// Cost of the last row, as an estimate for a row that is refused before it is prepared.
    pub last_cost: u64,
    pub overload: Overload,
}

/// State of one model, by content hash.
pub(super) struct ModelState {
    pub hash: Arc<str>,
    pub queue: Mutex<ModelQueue>,
    pub breaker: Mutex<Breaker>,
    pub cost: Mutex<BatchCost>,
    pub categories: Mutex<CategoryPeriod>,
    pub numbers: NumberCounts,
    /// The model, while it is in memory.
    pub loaded: ArcSwapOption<Model>,
    /// The lane, once the model has been loaded. It stays known after the model is unloaded.
    pub lane: OnceLock<Lane>,
    /// Held while a thread loads the model, so that no other one does.
    pub loading: Mutex<()>,
    /// Held by the request that has the model loaded. Requests that wait for it share its error.
    pub load_error: tokio::sync::Mutex<Option<InferenceError>>,
    /// Logical time of the last use. The least recently used models are unloaded first.
    pub used: AtomicU64,
}

impl ModelState {
    pub(super) fn new(hash: Arc<str>, breaker: BreakerOptions) -> Self {
        Self {
            hash,
            queue: Mutex::default(),
            breaker: Mutex::new(Breaker::new(breaker)),
            cost: Mutex::default(),
            categories: Mutex::default(),
            numbers: NumberCounts::default(),
            loaded: ArcSwapOption::empty(),
            lane: OnceLock::new(),
            loading: Mutex::default(),
            load_error: tokio::sync::Mutex::default(),
            used: AtomicU64::new(0),
        }
    }

    /// Returns whether the model is in memory. A model that is being loaded does not count.
    pub(super) fn is_loaded(&self) -> bool {
        self.loaded.load().is_some()
    }

    /// Counts a failure, which may open the circuit.
    pub(super) fn record_failure(&self) {
        if self.breaker.lock().record_failure(Instant::now()) {
            metrics::counter!("verdict_circuit_opened_total").increment(1);
            tracing::warn!(
                model = &*self.hash,
                "a model failed often and is paused: see the model's last failures in /v1/status"
            );
        }
    }
}
