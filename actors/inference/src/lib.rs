//! Model inference: queues, batches, deadlines, circuit breakers, a result cache and lanes of
//! dedicated threads.
//!
//! ```text
//! infer ── cache? ── breaker? ── prepare ── queue of the model (bounded by cost)
//!                                              │
//!                        lane of the model ──> ready list
//!                                              │ takes what is queued, no timer
//!   responses <── row by row after a panic <── compute thread (supervised)
//! ```
//!
//! Trees and scorecards that take microseconds run in the caller's task. For other models the caller
//! prepares its row, which also yields the row's cost. Queues and batches are bounded by
//! cost: an encoder takes as long for a text of 500 tokens as for 30 short ones.
//!
//! There is no batching timer. A free thread takes what is queued, up to a maximum cost. It skips
//! rows whose caller has left, and sheds rows that would miss their deadline by the estimated
//! duration of the batch. Inference runs on operating-system threads, so that a matrix product never
//! starves the runtime that serves requests. Each lane has its own threads, so that an encoder never
//! delays a model that takes microseconds.
//!
//! A panic in a batch costs one request. The batch runs again row by row, and only the row that
//! panics gets the error. The thread then ends, is counted and restarted.
//!
//! Models are keyed by content hash. Requests of different catalogue revisions can share batches
//! and cached results without mixing model versions.

mod aside;
mod breaker;
mod cache;
mod categories;
mod compute;
mod cost;
mod explanation;
mod instant;
mod json_row;
mod lane;
mod loader;
mod model;
mod overload;
mod queue;
mod state;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tokio::sync::oneshot;
use verdict_config::Code;
use verdict_config::model::{ModelOutput, ModelRow, ModelScores, ModelValue};
use verdict_engines::{Lane, Model, PreparedRow};
use verdict_supervision::spawn::{self, TaskError, catch_panic};
use verdict_supervision::supervisor::{ChildSpec, Gauge, RestartPolicy, TreeEntry};

use model::{ModelState, QueuedRow};

pub use breaker::{Breaker, BreakerOptions};
pub use cache::{ResultCache, ResultKey};
pub use cost::BatchCost;
pub use instant::InstantModel;
pub use json_row::read_row;
pub use lane::LaneOptions;
pub use loader::{BlobLoader, ModelError, ModelLoader};
pub use model::TimedOutput;
pub(crate) use state::InferenceState;

/// Text of a row in bytes up to which the caller's thread prepares it. Longer rows would delay
/// other requests of the thread, so a blocking thread prepares them.
const INLINE_TEXT_BYTES_MAX: usize = 16 << 10;

/// Sizes and limits of inference.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InferenceOptions {
    /// The lane of small models. Its unit of cost is a row.
    pub small: LaneOptions,
    /// The lane of encoders on a CPU. Its unit of cost is a padded token.
    pub encoder: LaneOptions,
    /// The lane of models on a GPU. Its unit of cost is a padded token.
    pub gpu: LaneOptions,
    /// Maximum cached results.
    pub cache_results_max: u64,
    /// Maximum memory of loaded models in bytes. Beyond it, the least recently used are unloaded.
    pub resident_bytes_max: u64,
    /// Options of each model's circuit breaker.
    pub breaker: BreakerOptions,
}

impl Default for InferenceOptions {
    fn default() -> Self {
        let lane = |queue_cost_max, batch_cost_max| LaneOptions {
            threads: 1,
            queue_cost_max,
            batch_cost_max,
        };
        Self {
            small: lane(512, 32),
            encoder: lane(65_536, 4_096),
            gpu: lane(262_144, 32_768),
            cache_results_max: 32_768,
            resident_bytes_max: 2 << 30,
            breaker: BreakerOptions::default(),
        }
    }
}

impl InferenceOptions {
    /// Returns the options of a lane.
    #[must_use]
    pub const fn lane(&self, lane: Lane) -> &LaneOptions {
        match lane {
            Lane::Small => &self.small,
            Lane::Encoder => &self.encoder,
            Lane::Gpu => &self.gpu,
        }
    }
}

/// Error of an inference request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InferenceError {
    /// The model's queue is full, or the row could not make its deadline.
    #[error("too many requests wait for the model: try again later")]
    Overloaded,
    /// The model failed repeatedly and is paused.
    #[error("the model failed often and is paused: try again in a few seconds")]
    CircuitOpen,
    /// The deadline passed.
    #[error("the model did not answer in time")]
    DeadlineExceeded,
    /// The model cannot be loaded, or the row does not fit it.
    #[error(transparent)]
    Failed(#[from] ModelError),
    /// The model panicked.
    #[error("a fault of the program ended the model: report the log of the node")]
    Panicked(String),
    /// Inference has stopped.
    #[error("inference is stopped")]
    Stopped,
}

impl InferenceError {
    /// Returns the stable error code.
    #[must_use]
    pub const fn code(&self) -> verdict_config::Code {
        match self {
            Self::Failed(error) => error.code,
            Self::Overloaded | Self::CircuitOpen => verdict_config::Code::Overloaded,
            Self::DeadlineExceeded => verdict_config::Code::DeadlineExceeded,
            Self::Panicked(_) => verdict_config::Code::ModelInvalid,
            Self::Stopped => verdict_config::Code::Draining,
        }
    }

    /// Returns whether the same request may succeed later.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        match self {
            Self::Overloaded | Self::CircuitOpen | Self::DeadlineExceeded | Self::Stopped => true,
            Self::Failed(_) | Self::Panicked(_) => false,
        }
    }
}

/// Handle to inference. Clones share it.
#[derive(Clone)]
pub struct Inference {
    shared: Arc<InferenceState>,
}

impl std::fmt::Debug for Inference {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Inference").field("options", &self.shared.options).finish()
    }
}

/// Status of inference.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct InferenceStatus {
    /// Models with a queue.
    pub models: usize,
    /// Loaded models.
    pub models_loaded: usize,
    /// Memory of the loaded models in bytes.
    pub resident_bytes: u64,
    /// Cached results.
    pub cached_results: u64,
    /// Content hashes of models whose circuit is open.
    pub circuits_open: Vec<String>,
}

impl Inference {
    /// Creates inference. It runs once the branch from [`Inference::branch`] is started.
    #[must_use]
    pub fn new(options: InferenceOptions, loader: Arc<dyn ModelLoader>) -> Self {
        Self { shared: Arc::new(InferenceState::new(options, loader)) }
    }

    /// Returns the branch of the supervision tree that runs inference, with a branch for each lane.
    #[must_use]
    pub fn branch(&self) -> ChildSpec {
        let gauge = Arc::clone(&self.shared) as Arc<dyn Gauge>;
        let entry = TreeEntry::with_gauge("inference", "supervisor", Some(gauge));
        let lanes = Lane::ALL.into_iter().map(|lane| self.lane_branch(lane)).collect();
        ChildSpec::branch(entry, RestartPolicy::branch(), lanes)
    }

    fn lane_branch(&self, lane: Lane) -> ChildSpec {
        let gauge = Arc::clone(self.shared.lane(lane)) as Arc<dyn Gauge>;
        let entry = TreeEntry::with_gauge(lane.as_str(), "supervisor", Some(gauge));
        let threads = (0..self.shared.options.lane(lane).threads.clamp(1, 64)).map(|number| {
            let shared = Arc::clone(&self.shared);
            let entry = TreeEntry::new(format!("compute-{number}"), "compute");
            let name = format!("verdict-{}-{number}", lane.as_str());
            ChildSpec::task(entry, RestartPolicy::worker(), move |stop| {
                compute::run_thread(Arc::clone(&shared), lane, name.clone(), stop)
            })
        });
        ChildSpec::branch(entry, RestartPolicy::branch(), threads.collect())
    }

    /// Computes the output of one row, from the cache or in a batch.
    ///
    /// # Errors
    /// [`InferenceError`]. A row is skipped if its caller stops waiting.
    pub async fn infer(
        &self,
        content_hash: &Arc<str>,
        row: ModelRow,
        deadline: Instant,
    ) -> Result<TimedOutput, InferenceError> {
        self.infer_with(&self.shared.model_state(content_hash), row, deadline).await
    }

    async fn infer_with(
        &self,
        state: &Arc<ModelState>,
        row: ModelRow,
        deadline: Instant,
    ) -> Result<TimedOutput, InferenceError> {
        match state.loaded.load_full().filter(|model| model.is_instant()) {
            Some(model) => {
                // A request with many rows must let others have the thread.
                tokio::task::coop::consume_budget().await;
                self.infer_here(state, &model, &row, deadline)
            }
            // The box keeps the future of a decision small.
            None => Box::pin(self.infer_queued(state, row, deadline)).await,
        }
    }

    async fn infer_queued(
        &self,
        state: &Arc<ModelState>,
        row: ModelRow,
        deadline: Instant,
    ) -> Result<TimedOutput, InferenceError> {
        let key = ResultCache::key(&state.hash, &row);
        if let Some(output) = self.shared.cache.get(&key) {
            return Ok(TimedOutput { output, queued: Duration::ZERO, computed: Duration::ZERO });
        }
        if !state.breaker.lock().admits(Instant::now()) {
            return Err(InferenceError::CircuitOpen);
        }
        let model = self.loaded(state, deadline).await?;
        let row = prepare(state, &model, row).await?;
        let (reply, result) = oneshot::channel();
        let cost = row.cost();
        let row = QueuedRow { model, cost, queued_at: Instant::now(), deadline, row, key, reply };
        self.shared.lane(row.model.lane()).push(state, row)?;
        wait_for_result(deadline, result).await
    }

    /// Computes the scores of one row, from the cache or in a batch.
    ///
    /// # Errors
    /// [`InferenceError`], also if the model's outputs are not scores.
    pub async fn predict(
        &self,
        content_hash: &Arc<str>,
        row: ModelRow,
        deadline: Instant,
    ) -> Result<ModelScores, InferenceError> {
        scores(self.infer(content_hash, row, deadline).await?.output)
    }

    /// Returns how many rows of one request should wait for a model at once, if it is an encoder on the
    /// CPU. More rows would not raise its throughput, and would make other requests miss their timeout.
    #[must_use]
    pub fn rows_at_once(&self, content_hash: &str) -> Option<usize> {
        let lane = *self.shared.models.read().get(content_hash)?.lane.get()?;
        (lane == Lane::Encoder).then(|| 2 * self.shared.options.encoder.threads.max(1))
    }

    /// Returns the name of a model's engine, and loads the model if necessary.
    ///
    /// # Errors
    /// [`InferenceError`], if the model cannot be loaded.
    pub async fn engine(
        &self,
        content_hash: &Arc<str>,
        deadline: Instant,
    ) -> Result<&'static str, InferenceError> {
        let state = self.shared.model_state(content_hash);
        Ok(self.loaded(&state, deadline).await?.engine())
    }

    /// Returns a model from memory, and loads it if necessary.
    async fn loaded(
        &self,
        state: &Arc<ModelState>,
        deadline: Instant,
    ) -> Result<Arc<Model>, InferenceError> {
        match state.loaded.load_full() {
            Some(model) => Ok(model),
            None => self.load(state, deadline).await,
        }
    }

    /// Loads a model on a blocking thread. Concurrent requests wait for one load and share its
    /// result.
    async fn load(
        &self,
        state: &Arc<ModelState>,
        deadline: Instant,
    ) -> Result<Arc<Model>, InferenceError> {
        let loading = async {
            let (mut error, waited) = match state.load_error.try_lock() {
                Ok(error) => (error, false),
                Err(_) => (state.load_error.lock().await, true),
            };
            if let Some(model) = state.loaded.load_full() {
                return Ok(model);
            }
            if let Some(error) = error.as_ref().filter(|_| waited) {
                return Err(error.clone());
            }
            let (shared, loading) = (Arc::clone(&self.shared), Arc::clone(state));
            let work = move || shared.load(&loading);
            let result = match spawn::blocking("load model", work).await {
                Ok(result) => result,
                Err(TaskError::Panicked) => Err(panicked("it was loaded")),
                Err(TaskError::Stopped) => Err(InferenceError::Stopped),
            };
            if result.is_err() {
                state.record_failure();
            }
            *error = result.as_ref().err().cloned();
            result
        };
        let loaded = tokio::time::timeout_at(deadline.into(), loading).await;
        loaded.unwrap_or(Err(InferenceError::DeadlineExceeded))
    }

    /// Loads a model and runs it once on an empty row, so that the first request finds it warm.
    /// Blocking.
    ///
    /// # Errors
    /// The model cannot be loaded or panics.
    pub fn warm(&self, content_hash: &Arc<str>) -> Result<(), InferenceError> {
        let model = self.shared.load(&self.shared.model_state(content_hash))?;
        let empty = vec![ModelValue::Missing; model.manifest().columns.len()];
        match run_now(&model, &empty) {
            // A graph may need all its values. Its engine has run a trial row while it was loaded.
            Err(error) if error.code() == Code::ModelInput && model.engine() == "onnx" => Ok(()),
            result => result.map(|_| ()),
        }
    }

    /// Returns a model for work outside the queues, and loads it if necessary. Blocking.
    pub fn load_now(&self, content_hash: &Arc<str>) -> Result<Arc<Model>, InferenceError> {
        self.shared.load(&self.shared.model_state(content_hash))
    }

    /// Scores one row immediately, outside the queues, for flow tests. Blocking.
    ///
    /// # Errors
    /// The model cannot be loaded, fails or panics.
    pub fn score_now(
        &self,
        content_hash: &Arc<str>,
        row: &ModelRow,
    ) -> Result<ModelScores, InferenceError> {
        let model = self.shared.load(&self.shared.model_state(content_hash))?;
        scores(run_now(&model, row)?)
    }

    /// Returns whether a model is in memory. A model that is being loaded does not count.
    #[must_use]
    pub fn is_loaded(&self, content_hash: &str) -> bool {
        self.shared.models.read().get(content_hash).is_some_and(|model| model.is_loaded())
    }

    /// Sets the models that are unloaded last when memory runs short.
    pub fn prefer(&self, hashes: BTreeSet<Arc<str>>) {
        *self.shared.preferred.lock() = hashes;
    }

    /// Removes the queues and memory of all models except these. Running requests finish.
    pub fn retain(&self, hashes: &BTreeSet<Arc<str>>) {
        let gone: Vec<Arc<ModelState>> = {
            let mut models = self.shared.models.write();
            let (kept, gone) = std::mem::take(&mut *models)
                .into_iter()
                .partition(|(hash, _)| hashes.contains(hash));
            *models = kept;
            let gone: HashMap<Arc<str>, Arc<ModelState>> = gone;
            gone.into_values().collect()
        };
        for model in gone {
            self.shared.unload(&model);
        }
    }

    /// Returns the status of inference.
    #[must_use]
    pub fn status(&self) -> InferenceStatus {
        let models = self.shared.models.read();
        let mut circuits_open: Vec<String> = models
            .values()
            .filter(|model| model.breaker.lock().is_open())
            .map(|model| model.hash.to_string())
            .collect();
        circuits_open.sort_unstable();
        InferenceStatus {
            models: models.len(),
            models_loaded: models.values().filter(|model| model.is_loaded()).count(),
            resident_bytes: self.shared.resident_bytes.load(Ordering::Relaxed),
            cached_results: self.shared.cache.len(),
            circuits_open,
        }
    }
}

/// Prepares a row. A panic counts as a failure of the model.
async fn prepare(
    state: &ModelState,
    model: &Arc<Model>,
    row: ModelRow,
) -> Result<PreparedRow, InferenceError> {
    let text_bytes = |value: &ModelValue| match value {
        ModelValue::Text(text) => text.len(),
        ModelValue::Missing | ModelValue::Number(_) => 0,
    };
    let prepared = if row.iter().map(text_bytes).sum::<usize>() <= INLINE_TEXT_BYTES_MAX {
        catch_panic("prepare row", || model.prepare(&row))
    } else {
        let model = Arc::clone(model);
        let work = move || model.prepare(&row);
        let preparing = spawn::blocking("prepare row", work);
        match preparing.await {
            Err(TaskError::Stopped) => return Err(InferenceError::Stopped),
            ended => ended.ok(),
        }
    };
    match prepared {
        Some(prepared) => Ok(prepared.map_err(ModelError::from)?),
        None => {
            state.record_failure();
            Err(panicked("a row was prepared"))
        }
    }
}

/// Returns the error of a panic whose text is in the log.
fn panicked(during: &str) -> InferenceError {
    InferenceError::Panicked(format!("while {during}: see the log"))
}

/// Runs one row on the current thread.
fn run_now(model: &Model, row: &ModelRow) -> Result<ModelOutput, InferenceError> {
    let run = std::panic::AssertUnwindSafe(|| model.run(&[&model.prepare(row)?]));
    let outputs = match std::panic::catch_unwind(run) {
        Ok(result) => result.map_err(ModelError::from)?,
        Err(panic) => {
            return Err(InferenceError::Panicked(verdict_supervision::spawn::panic_text(&*panic)));
        }
    };
    let none = || {
        InferenceError::Failed(ModelError {
            code: verdict_config::Code::Internal,
            detail: "the model gave no output".to_owned(),
        })
    };
    outputs.into_iter().next().ok_or_else(none)
}

/// Returns the scores in an output.
pub fn scores(output: ModelOutput) -> Result<ModelScores, InferenceError> {
    match output {
        ModelOutput::Scores(scores) => Ok(scores),
        ModelOutput::Embedding(_) => Err(InferenceError::Failed(ModelError {
            code: verdict_config::Code::ModelInput,
            detail: "the model gives vectors and not scores".to_owned(),
        })),
    }
}

async fn wait_for_result<T>(
    deadline: Instant,
    result: oneshot::Receiver<Result<T, InferenceError>>,
) -> Result<T, InferenceError> {
    match tokio::time::timeout_at(deadline.into(), result).await {
        Ok(Ok(result)) => result,
        Ok(Err(_)) => Err(InferenceError::Stopped),
        Err(_) => Err(InferenceError::DeadlineExceeded),
    }
}

#[cfg(test)]
mod tests;
