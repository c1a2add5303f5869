//! Compute threads: each takes a model's batch, runs it and sends the outputs.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use verdict_config::Code;
use verdict_config::model::{FALLBACK_KERNEL_SUFFIX, ModelOutput};
use verdict_engines::{Lane, Model, PreparedRow};
use verdict_supervision::spawn::panic_text;
use verdict_supervision::supervisor::LoopResult;

use super::lane::batch_cost;
use super::model::{ModelState, QueuedRow, TimedOutput};
use super::{InferenceError, InferenceState, ModelError};

/// Runs a compute thread of a lane until `stop` is cancelled. The thread starts with the lane's first
/// model.
///
/// # Errors
/// The text of a model's panic. The thread has ended, and its supervisor starts the next one.
pub(super) async fn run_thread(
    shared: Arc<InferenceState>,
    lane: Lane,
    name: String,
    stop: CancellationToken,
) -> LoopResult {
    tokio::select! {
        () = stop.cancelled() => return Ok(()),
        in_use = shared.lane(lane).wait_for_use() => if !in_use { return Ok(()) },
    }
    let (ended, mut end) = oneshot::channel();
    let (computing, stopped) = (Arc::clone(&shared), stop.clone());
    let thread = std::thread::Builder::new().name(name);
    let started = thread.spawn(move || drop(ended.send(compute(&computing, lane, &stopped))));
    started.map_err(|error| format!("the compute thread cannot start: {error}"))?;
    let result = tokio::select! {
        result = &mut end => result,
        () = stop.cancelled() => {
            shared.lane(lane).wake_all();
            end.await
        }
    };
    result.unwrap_or_else(|_| Err("the compute thread ended without a result".to_owned()))
}

/// Runs batches until `stop` is cancelled or a model panics. Callers in the failed batch still get
/// a response.
fn compute(shared: &InferenceState, lane: Lane, stop: &CancellationToken) -> LoopResult {
    let lane = shared.lane(lane);
    while let Some(state) = lane.next_ready(stop) {
        let batch = lane.take_batch(&state, Instant::now());
        let Some(first) = batch.first() else { continue };
        shared.touch(&state);
        let run = BatchRun { shared, state: &state, model: Arc::clone(&first.model) };
        run.run(batch)?;
    }
    Ok(())
}

pub(super) fn catch_panic<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    std::panic::catch_unwind(AssertUnwindSafe(work)).map_err(|panic| panic_text(&*panic))
}

/// A batch that runs.
struct BatchRun<'a> {
    shared: &'a InferenceState,
    state: &'a ModelState,
    model: Arc<Model>,
}

impl BatchRun<'_> {
    /// Runs rows and sends their outputs.
    ///
    /// # Errors
    /// The text of a panic.
    fn run(&self, rows: Vec<QueuedRow>) -> Result<(), String> {
        let cost = batch_cost(&rows);
        let started = Instant::now();
        match self.compute(&rows) {
            Ok(Ok(outputs)) => {
                let took = started.elapsed();
                self.report(rows.len(), cost, took);
                self.state.breaker.lock().record_success();
                #[expect(clippy::cast_precision_loss, reason = "a batch has a small cost")]
                let total = cost.max(1) as f64;
                for (row, output) in rows.into_iter().zip(outputs) {
                    let share = took.mul_f64(f64::from(row.cost.units) / total);
                    let queued = started.saturating_duration_since(row.queued_at);
                    self.send(row, Ok(TimedOutput { output, queued, computed: share }));
                }
                Ok(())
            }
            // One bad row fails the whole batch. Running each row alone limits the error to that
            // row.
            Ok(Err(_)) | Err(_) if rows.len() > 1 => self.run_singly(rows),
            Ok(Err(error)) => {
                self.fail(rows, &InferenceError::Failed(error));
                Ok(())
            }
            Err(text) => {
                self.fail(rows, &InferenceError::Panicked(text.clone()));
                Err(text)
            }
        }
    }

    fn run_singly(&self, rows: Vec<QueuedRow>) -> Result<(), String> {
        let mut result = Ok(());
        for row in rows {
            if let Err(text) = self.run(vec![row]) {
                result = Err(text);
            }
        }
        result
    }

    /// Computes one output per row. The outer error is the text of a panic.
    fn compute(&self, rows: &[QueuedRow]) -> Result<Result<Vec<ModelOutput>, ModelError>, String> {
        let prepared: Vec<&PreparedRow> = rows.iter().map(|row| &row.row).collect();
        let outputs = catch_panic(|| self.model.run(&prepared))?;
        let outputs = outputs.map_err(ModelError::from);
        Ok(outputs.and_then(|outputs| {
            if outputs.len() == rows.len() {
                return Ok(outputs);
            }
            let detail =
                format!("the model gave {} outputs for {} rows", outputs.len(), rows.len());
            Err(ModelError { code: Code::Internal, detail })
        }))
    }

    /// Fails rows. A row that does not fit the model is the caller's fault and not a failure of the
    /// model.
    fn fail(&self, rows: Vec<QueuedRow>, error: &InferenceError) {
        let fault_of_row =
            matches!(error, InferenceError::Failed(ModelError { code: Code::ModelInput, .. }));
        if !fault_of_row {
            self.state.record_failure();
        }
        for row in rows {
            self.send(row, Err(error.clone()));
        }
    }

    fn send(&self, row: QueuedRow, mut result: Result<TimedOutput, InferenceError>) {
        if let Ok(computed) = &mut result {
            if row.row.is_cut() {
                computed.output.mark_cut();
            }
            if computed.output.kernel().ends_with(FALLBACK_KERNEL_SUFFIX) {
                metrics::counter!("verdict_device_fallback_rows_total").increment(1);
            }
            self.shared.cache.insert(row.key, &computed.output);
        }
        // The caller may have left. The result stays in the cache.
        drop(row.reply.send(result));
    }

    fn report(&self, rows: usize, cost: u64, took: Duration) {
        self.state.cost.lock().record(cost, took);
        metrics::histogram!("verdict_inference_batch_seconds").record(took.as_secs_f64());
        #[expect(clippy::cast_precision_loss, reason = "a batch has few rows")]
        metrics::histogram!("verdict_inference_batch_rows").record(rows as f64);
    }
}
