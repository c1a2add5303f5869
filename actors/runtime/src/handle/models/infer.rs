//! Questions to a model without a flow. They are not recorded and cause no exposure.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use serde_json::Value as Json;
use verdict_config::model::{FALLBACK_KERNEL_SUFFIX, ModelOutput, ModelValue};
use verdict_config::{Code, Faults};
use verdict_decisions::ModelInterface;
use verdict_engines::model::CategoryTally;
use verdict_inference::{InferenceError, read_row};

use crate::error::RuntimeError;
use crate::handle::DecideOptions;
use crate::handle::parts::Models;

/// Maximum number of rows of one request that wait or run at once. It leaves room in the model's
/// queue for other requests, and is enough for full batches.
const ROWS_AT_ONCE: usize = 128;

/// Outputs of a model for the rows of a request.
#[derive(Debug, Clone)]
pub struct Inferred {
    /// The model, under its own name also if the request named an alias.
    pub model: Arc<ModelInterface>,
    /// Name of the engine that runs the model, or of its fallback if that computed any row.
    pub engine: String,
    /// One output or error per row, in order.
    pub outputs: Vec<Result<ModelOutput, RowError>>,
    /// Longest time that a row waited for a compute thread.
    pub queued: Duration,
    /// Compute time of the rows: their shares of the batches that they were in.
    pub computed: Duration,
}

/// Reason why a row has no output.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RowError {
    /// The row does not fit the model's columns, with every fault.
    #[error(fmt = verdict_config::write_summary)]
    Invalid(Faults),
    /// The model gave no output.
    #[error(transparent)]
    Inference(#[from] InferenceError),
}

impl RowError {
    /// Returns the stable error code.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::Invalid(_) => Code::ModelInput,
            Self::Inference(error) => error.code(),
        }
    }
}

impl Models<'_> {
    /// Computes a model's outputs for rows. Each row is a JSON object with the model's columns. A row
    /// that fails does not affect the others.
    ///
    /// # Errors
    /// Errors of the request as a whole: draining, a model that cannot be loaded, or a node too busy
    /// for every row.
    pub async fn infer(
        self,
        model: &Arc<ModelInterface>,
        rows: Vec<Json>,
        options: DecideOptions,
    ) -> Result<Inferred, RuntimeError> {
        let _admitted = self.handle.admit()?;
        let (inference, deadline) = (&self.core.inference, options.timing.deadline);
        let engine = inference.engine(&model.content_hash, deadline).await;
        let engine = engine.map_err(whole_error)?;
        let outputs = rows.into_iter().enumerate().map(|(number, json)| async move {
            let row = read_row(&model.columns, &json, &format!("rows[{number}]"));
            let row = row.map_err(RowError::Invalid)?;
            let call =
                |row| inference.infer_counted(&model.name, &model.content_hash, row, deadline);
            Ok(match self.core.monitor.intake() {
                Some(intake) => {
                    intake.watch_call(model, row, options.timing.received_at, call).await?
                }
                None => call(row).await?,
            })
        });
        let at_once = inference.rows_at_once(&model.content_hash).unwrap_or(ROWS_AT_ONCE);
        let outputs: Vec<Result<_, RowError>> =
            futures::stream::iter(outputs).buffered(at_once).collect().await;
        if let Some(error) = shared_error(&outputs) {
            return Err(whole_error(error));
        }
        let timed = || outputs.iter().flatten();
        let computed = timed().count();
        count_rows("output", computed);
        count_rows("error", outputs.len() - computed);
        let fallback = timed()
            .map(|timed| timed.output.kernel())
            .find(|kernel| kernel.ends_with(FALLBACK_KERNEL_SUFFIX));
        Ok(Inferred {
            model: Arc::clone(model),
            engine: fallback.unwrap_or(engine).to_owned(),
            queued: timed().map(|timed| timed.queued).max().unwrap_or_default(),
            computed: timed().map(|timed| timed.computed).sum(),
            outputs: outputs.into_iter().map(|output| output.map(|timed| timed.output)).collect(),
        })
    }

    /// Returns the number of tokens that a model with one column reads of some texts.
    ///
    /// # Errors
    /// The model cannot be loaded.
    pub async fn count_tokens(
        self,
        model: &ModelInterface,
        texts: Vec<String>,
    ) -> Result<usize, RuntimeError> {
        let (inference, hash) = (self.core.inference.clone(), Arc::clone(&model.content_hash));
        let count = move || {
            let model = inference.load_now(&hash)?;
            let rows =
                texts.into_iter().flat_map(|text| model.prepare(&vec![ModelValue::Text(text)]));
            Ok(rows.map(|row| model.tokens(&row).iter().map(|it| it.len()).sum::<usize>()).sum())
        };
        let counted = verdict_supervision::spawn::blocking("count tokens", count).await;
        counted.unwrap_or(Err(InferenceError::Stopped)).map_err(whole_error)
    }

    /// Begins to tally unknown categories with examples, for a process that decides one file.
    pub fn start_category_tallies(self) {
        self.core.inference.start_category_tallies();
    }

    /// Returns the tallies since [`Self::start_category_tallies`], by the model's name.
    #[must_use]
    pub fn category_tallies(self) -> BTreeMap<String, CategoryTally> {
        self.core.inference.category_tallies()
    }
}

fn count_rows(result: &'static str, rows: usize) {
    metrics::counter!("verdict_inferred_rows_total", "result" => result).increment(rows as u64);
}

/// Returns the error of the first row if the node's state prevented every row. The client should then
/// repeat the whole request.
fn shared_error<T>(outputs: &[Result<T, RowError>]) -> Option<InferenceError> {
    let of_node = |output: &Result<T, RowError>| match output {
        Err(RowError::Inference(error)) if error.is_retryable() => Some(error.clone()),
        Ok(_) | Err(_) => None,
    };
    let errors: Option<Vec<InferenceError>> = outputs.iter().map(of_node).collect();
    errors?.into_iter().next()
}

fn whole_error(error: InferenceError) -> RuntimeError {
    match error {
        InferenceError::Overloaded | InferenceError::CircuitOpen => {
            RuntimeError::Overloaded("the model")
        }
        InferenceError::DeadlineExceeded => RuntimeError::DeadlineExceeded,
        InferenceError::Stopped => RuntimeError::Draining,
        InferenceError::Failed(error) => {
            RuntimeError::Model { code: error.code, detail: error.detail }
        }
        InferenceError::Panicked(_) => {
            RuntimeError::Internal("a fault of the program ended the model".to_owned())
        }
    }
}
