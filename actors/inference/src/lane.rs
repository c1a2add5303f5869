//! Lane: the threads that run models of similar speed, and the models that wait for them.
//!
//! A batch of an encoder takes as long as hundreds of batches of small models. With threads of its
//! own it delays none of them. The threads of a lane start when the first model of the lane is
//! loaded.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;
use verdict_engines::Lane;
use verdict_supervision::supervisor::Gauge;

use super::InferenceError;
use super::model::{ModelState, QueuedRow};

/// Intended maximum duration of an encoder's batch. A full batch of a large encoder takes seconds,
/// and all its rows would miss their timeout together.
const BATCH_DURATION: Duration = Duration::from_millis(100);

/// Threads and limits of a lane. The unit of cost is a row for small models, else a padded token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LaneOptions {
    /// Compute threads, 1 to 64.
    pub threads: usize,
    /// Maximum cost of the rows that wait for one model. Further ones are shed.
    pub queue_cost_max: u64,
    /// Maximum cost of a batch. A single row may cost more.
    pub batch_cost_max: u64,
}

/// State of a lane.
pub(super) struct LaneState {
    lane: Lane,
    pub options: LaneOptions,
    /// Permits for explanations, which run beside the compute threads.
    pub explanations: Arc<Semaphore>,
    /// Models with queued rows, each at most once. A free thread takes the first.
    ready: Mutex<VecDeque<Arc<ModelState>>>,
    wake: Condvar,
    /// Cost of all queued rows.
    waiting: AtomicU64,
    /// Number of loaded models.
    models: AtomicU64,
    /// Whether a model has been loaded.
    in_use: watch::Sender<bool>,
}

impl Gauge for LaneState {
    fn depth_and_limit(&self) -> (u64, u64) {
        let models = self.models.load(Ordering::Relaxed);
        let limit = models.saturating_mul(self.options.queue_cost_max);
        (self.waiting.load(Ordering::Relaxed), limit)
    }
}

impl LaneState {
    pub(super) fn new(lane: Lane, options: LaneOptions) -> Self {
        let explanations = if lane == Lane::Small { options.threads.clamp(1, 64) } else { 1 };
        Self {
            lane,
            explanations: Arc::new(Semaphore::new(explanations)),
            options,
            ready: Mutex::default(),
            wake: Condvar::new(),
            waiting: AtomicU64::new(0),
            models: AtomicU64::new(0),
            in_use: watch::Sender::new(false),
        }
    }

    /// Counts a loaded model. The first one starts the threads.
    pub(super) fn add_model(&self) {
        self.models.fetch_add(1, Ordering::Relaxed);
        self.in_use.send_if_modified(|in_use| !std::mem::replace(in_use, true));
    }

    pub(super) fn remove_model(&self) {
        self.models.fetch_sub(1, Ordering::Relaxed);
    }

    /// Waits until the lane has threads to run. Returns false if the lane is gone.
    pub(super) async fn wait_for_use(&self) -> bool {
        self.in_use.subscribe().wait_for(|in_use| *in_use).await.is_ok()
    }

    /// Queues a row. The waiting cost decides whether the model is overloaded.
    pub(super) fn push(
        &self,
        model: &Arc<ModelState>,
        row: QueuedRow,
    ) -> Result<(), InferenceError> {
        let cost = row.cost;
        {
            let mut queue = model.queue.lock();
            if !queue.rows.push(row, cost, self.options.queue_cost_max) {
                metrics::counter!("verdict_shed_total", "stage" => "inference").increment(1);
                return Err(InferenceError::Overloaded);
            }
            queue.last_cost = u64::from(cost.units);
            self.waiting.fetch_add(queue.last_cost, Ordering::Relaxed);
            if std::mem::replace(&mut queue.listed, true) {
                return Ok(());
            }
        }
        self.ready.lock().push_back(Arc::clone(model));
        self.wake.notify_one();
        Ok(())
    }

    /// Waits for a model with queued rows; `None` once `stop` is cancelled.
    pub(super) fn next_ready(&self, stop: &CancellationToken) -> Option<Arc<ModelState>> {
        let mut ready = self.ready.lock();
        loop {
            if stop.is_cancelled() {
                return None;
            }
            if let Some(model) = ready.pop_front() {
                return Some(model);
            }
            self.wake.wait(&mut ready);
        }
    }

    /// Wakes all threads, so that they notice a cancelled token.
    pub(super) fn wake_all(&self) {
        // A thread that has checked its token but does not wait yet holds the lock.
        let _ready = self.ready.lock();
        self.wake.notify_all();
    }

    /// Takes a batch from a model's queue. Skips rows whose caller has left, and sheds rows that
    /// would miss their deadline. A model with more rows goes to the end of the ready list.
    pub(super) fn take_batch(&self, model: &Arc<ModelState>, now: Instant) -> Vec<QueuedRow> {
        let mut limit = self.options.batch_cost_max;
        if self.lane != Lane::Small {
            limit = limit.min(model.cost.lock().cost_within(BATCH_DURATION));
        }
        let (batch, more) = {
            let mut queue = model.queue.lock();
            let batch = queue.rows.take(limit, |row| !row.reply.is_closed());
            queue.listed = !queue.rows.is_empty();
            (batch, queue.listed)
        };
        self.waiting.fetch_sub(batch.taken, Ordering::Relaxed);
        if more {
            self.ready.lock().push_back(Arc::clone(model));
            self.wake.notify_one();
        }
        shed_late_rows(model, batch.rows, now)
    }
}

/// Sheds the rows of a batch that would miss their deadline by the estimated duration. If all would,
/// the one with the most time runs nevertheless: only a batch renews the estimate, and without one a
/// model that was slow once would never run again.
fn shed_late_rows(model: &ModelState, batch: Vec<QueuedRow>, now: Instant) -> Vec<QueuedRow> {
    let ends = now + model.cost.lock().estimate(batch_cost(&batch));
    if batch.iter().all(|row| row.deadline >= ends) {
        return batch;
    }
    let (mut in_time, mut late): (Vec<QueuedRow>, Vec<QueuedRow>) =
        batch.into_iter().partition(|row| row.deadline >= ends);
    if in_time.is_empty() {
        late.sort_by_key(|row| row.deadline);
        in_time.extend(late.pop_if(|row| row.deadline > now));
    }
    if !late.is_empty() {
        metrics::counter!("verdict_shed_total", "stage" => "inference_deadline")
            .increment(late.len() as u64);
    }
    for row in late {
        // The caller may have left.
        drop(row.reply.send(Err(InferenceError::Overloaded)));
    }
    in_time
}

/// Returns the total cost of rows.
pub(super) fn batch_cost(rows: &[QueuedRow]) -> u64 {
    rows.iter().map(|row| u64::from(row.cost.units)).sum()
}
