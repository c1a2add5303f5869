//! Rows of models that take microseconds, computed in the caller's task.
//!
//! The way to a compute thread and back costs more than such a model, and so does the cache of results.

use std::sync::Arc;
use std::time::{Duration, Instant};

use verdict_config::Code;
use verdict_config::model::ModelRow;
use verdict_engines::Model;
use verdict_supervision::spawn::catch_panic;

use super::model::ModelState;
use super::{Inference, InferenceError, ModelError, TimedOutput, panicked};

/// A loaded model that needs no queue.
pub struct InstantModel {
    state: Arc<ModelState>,
    model: Arc<Model>,
}

impl Inference {
    /// Returns a model if it is loaded, and a row takes only microseconds.
    #[must_use]
    pub fn instant_model(&self, content_hash: &Arc<str>) -> Option<InstantModel> {
        let state = self.shared.model_state(content_hash);
        let model = state.loaded.load_full().filter(|model| model.is_instant())?;
        Some(InstantModel { state, model })
    }

    /// Does what [`Self::infer_counted`] does, without a future.
    ///
    /// # Errors
    /// Those of [`Self::infer`].
    pub fn infer_instant(
        &self,
        name: &str,
        instant: &InstantModel,
        row: &ModelRow,
        deadline: Instant,
    ) -> Result<TimedOutput, InferenceError> {
        let InstantModel { state, model } = instant;
        self.shared.categories.add(name, state, model, row);
        self.infer_here(state, model, row, deadline)
    }

    /// Computes a row under the same breaker and deadline as one in a queue.
    pub(super) fn infer_here(
        &self,
        state: &ModelState,
        model: &Arc<Model>,
        row: &ModelRow,
        deadline: Instant,
    ) -> Result<TimedOutput, InferenceError> {
        let started = Instant::now();
        if started >= deadline {
            return Err(InferenceError::DeadlineExceeded);
        }
        if !state.breaker.lock().admits(started) {
            return Err(InferenceError::CircuitOpen);
        }
        self.shared.touch(state);
        let output = match catch_panic("run model", || model.run(&[&model.prepare(row)?])) {
            Some(Ok(mut outputs)) => outputs.pop().ok_or_else(|| panicked("a row was computed")),
            Some(Err(error)) => Err(ModelError::from(error).into()),
            None => Err(panicked("a row was computed")),
        };
        match &output {
            Ok(_) => state.breaker.lock().record_success(),
            Err(error) if error.code() == Code::ModelInput => {}
            Err(_) => state.record_failure(),
        }
        // A time of zero marks a cached output.
        let computed = started.elapsed().max(Duration::from_nanos(1));
        Ok(TimedOutput { output: output?, queued: Duration::ZERO, computed })
    }
}
