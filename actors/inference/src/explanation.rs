//! Explanations of model outputs, bounded for each lane.
//!
//! An explanation runs a model many times, which takes an encoder seconds. On a compute thread it would
//! make decisions miss their timeout, and in a model's queue it would take their room. So each lane has
//! permits for explanations, and these run on blocking threads.

use std::sync::Arc;
use std::time::{Duration, Instant};

use verdict_config::model::{ColumnKind, Contribution, ModelRow, ModelValue};
use verdict_decisions::ReasonCall;
use verdict_engines::{Lane, log_odds};
use verdict_supervision::spawn;

use super::compute::catch_panic;
use super::{Inference, InferenceError, ModelError, ResultCache, ResultKey};

/// Maximum number of cached explanations.
const CACHED_MAX: u64 = 256;
/// Retention of a cached explanation. It is short, because explanations contain words of the input.
const RETENTION: Duration = Duration::from_secs(300);

/// Explanations of slow models by row, label and length. A caller whose deadline passed finds the
/// result here when it tries again.
pub(super) type ExplanationCache = moka::sync::Cache<(ResultKey, usize, usize), Vec<Contribution>>;

pub(super) fn new_cache() -> ExplanationCache {
    moka::sync::Cache::builder().max_capacity(CACHED_MAX).time_to_live(RETENTION).build()
}

impl Inference {
    /// Returns the `top` parts of a row that count most for and against a label.
    ///
    /// # Errors
    /// [`InferenceError`]. An explanation that has started runs to its end after the deadline.
    pub async fn explain(
        &self,
        content_hash: &Arc<str>,
        row: ModelRow,
        label: usize,
        top: usize,
        deadline: Instant,
    ) -> Result<Vec<Contribution>, InferenceError> {
        // The circuit breaker protects decisions, so explanations neither open nor close it.
        let model = self.loaded(&self.shared.model_state(content_hash), deadline).await?;
        let permits = Arc::clone(&self.shared.lane(model.lane()).explanations);
        let key = (model.lane() != Lane::Small)
            .then(|| (ResultCache::key(content_hash, &row), label, top));
        let shared = Arc::clone(&self.shared);
        let explaining = async move {
            let permit = permits.acquire_owned().await.map_err(|_| InferenceError::Stopped)?;
            if let Some(cached) = key.as_ref().and_then(|key| shared.explanations.get(key)) {
                return Ok(cached);
            }
            let work = move || {
                let _permit = permit;
                let explained = catch_panic(|| model.explain(&row, label, top));
                let contributions =
                    explained.map_err(InferenceError::Panicked)?.map_err(ModelError::from)?;
                if let Some(key) = key {
                    shared.explanations.insert(key, contributions.clone());
                }
                Ok(contributions)
            };
            let ended = spawn::blocking("explain", work).await;
            ended.ok().unwrap_or(Err(InferenceError::Stopped))
        };
        let explained = tokio::time::timeout_at(deadline.into(), explaining).await;
        explained.unwrap_or(Err(InferenceError::DeadlineExceeded))
    }

    /// Returns the contribution of each column of a row to a label, in the order of the columns.
    ///
    /// A text is left out as a whole, which costs one row and not one for each word. The engine
    /// explains the other columns in the row without its texts.
    pub async fn explain_columns(
        &self,
        call: &ReasonCall,
        deadline: Instant,
    ) -> Result<Vec<f64>, InferenceError> {
        let ReasonCall { model, row, label } = call;
        let log_odds_of = |row: ModelRow| async move {
            let output = self.predict(&model.content_hash, row, deadline).await;
            output.map(|output| f64::from(log_odds(&output.scores, *label)))
        };
        let mut values = vec![0.0; row.len()];
        let mut without_texts = row.clone();
        for (position, column) in model.columns.iter().enumerate() {
            if column.kind == ColumnKind::Text && row[position] != ModelValue::Missing {
                let mut without = row.clone();
                without[position] = ModelValue::Missing;
                without_texts[position] = ModelValue::Missing;
                // The decision has put the output of the whole row into the cache.
                values[position] = log_odds_of(row.clone()).await? - log_odds_of(without).await?;
            }
        }
        if model.columns.iter().all(|column| column.kind == ColumnKind::Text) {
            return Ok(values);
        }
        for part in
            self.explain(&model.content_hash, without_texts, *label, usize::MAX, deadline).await?
        {
            let mut columns = model.columns.iter();
            if let Some(position) = columns
                .position(|column| column.name == part.column && column.kind != ColumnKind::Text)
            {
                values[position] += f64::from(part.value);
            }
        }
        Ok(values)
    }
}
