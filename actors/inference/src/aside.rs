//! Inference for shadow runs. It uses no compute thread, queue or breaker, because a model in shadow
//! must not hold up the rows of requests.

use std::sync::Arc;
use std::time::{Duration, Instant};

use verdict_config::model::ModelRow;
use verdict_supervision::spawn::{self, TaskError};

use super::{Inference, InferenceError, ResultCache, TimedOutput, panicked, run_now};

impl Inference {
    /// Computes one row on a blocking thread. It waits beyond the deadline, so that each caller
    /// occupies at most one thread.
    pub async fn infer_aside(
        &self,
        content_hash: &Arc<str>,
        row: ModelRow,
        deadline: Instant,
    ) -> Result<TimedOutput, InferenceError> {
        if let Some(output) = self.shared.cache.get(&ResultCache::key(content_hash, &row)) {
            return Ok(TimedOutput { output, queued: Duration::ZERO, computed: Duration::ZERO });
        }
        let (shared, state) = (Arc::clone(&self.shared), self.shared.model_state(content_hash));
        let queued_at = Instant::now();
        let work = move || {
            let model = shared.load(&state)?;
            let started = Instant::now();
            let output = run_now(&model, &row)?;
            if Instant::now() > deadline {
                return Err(InferenceError::DeadlineExceeded);
            }
            Ok(TimedOutput { output, queued: started - queued_at, computed: started.elapsed() })
        };
        let ended = spawn::blocking("shadow model", work).await;
        ended.map_err(|error| match error {
            TaskError::Panicked => panicked("it was loaded"),
            TaskError::Stopped => InferenceError::Stopped,
        })?
    }
}
