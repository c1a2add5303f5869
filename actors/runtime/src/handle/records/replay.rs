//! Reads of past decisions: explanation, replay, search.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::Serialize;
use verdict_config::model::{Contribution, ModelTask};
use verdict_decisions::decision::REDACTED;
use verdict_decisions::replay::{RecomputedOutput, replay_calls};
use verdict_decisions::{
    CompiledFlow, DecisionRecord, ExplainOptions, Explanation, ModelCall, ModelFailure, OpenRecord,
    ReplayError, ReplayOptions, Replayed, explain, replay,
};
use verdict_inference::InferenceError;
use verdict_journal::{OutcomeTarget, Page, SearchQuery, StoredOutcome};
use verdict_rules::Scratch;

use super::recorded_flow::flow_of;
use crate::core::RuntimeCore;
use crate::decide::pool_error;
use crate::error::RuntimeError;
use crate::handle::outcomes::NewOutcomeInput;
use crate::handle::parts::Records;

/// Maximum contributions in an explanation, per model.
const CONTRIBUTIONS_MAX: usize = 10;
const REPLAY_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum wait for the contributions of models. The rest of an explanation must reach a node that
/// forwarded the request within 5 s.
const CONTRIBUTIONS_TIMEOUT: Duration = Duration::from_secs(4);

/// A decision's explanation, with its models' contributions and its reported outcomes.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Explained {
    /// The response as it was sent.
    pub decision: serde_json::Value,
    /// The explanation by stage and rule.
    #[serde(flatten)]
    pub explanation: Explanation,
    /// Contributions to the result of each model that responded.
    pub models: Vec<ModelContributions>,
    /// Outcomes that were reported for the decision, oldest first.
    pub observed: Vec<serde_json::Value>,
    /// The decision that counts in place of this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub double_of: Option<String>,
    /// The alias of a sensitive unit. Searches and the routes of units take it in place of the unit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit_alias: Option<String>,
    /// The aliases of the sensitive fields that are indexed. Searches take them in place of the values.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub aliases: BTreeMap<String, String>,
}

/// Parts of a row that contributed to a model's result.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct ModelContributions {
    /// The model's name.
    pub model: Arc<str>,
    /// `classify`, or `scores.KEY`.
    pub stage: Arc<str>,
    /// The engine that computed the recorded scores.
    pub engine: Arc<str>,
    /// The explained class; `null` for anomaly models.
    pub label: Option<Arc<str>>,
    /// Parts of the row, the strongest first.
    pub contributions: Vec<Contribution>,
    /// Reason if there are none.
    pub unavailable: Option<String>,
}

/// Result of a replay, with its revision.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct ReplayReport {
    /// The rebuilt revision.
    pub revision: u64,
    /// The result.
    #[serde(flatten)]
    pub replayed: Replayed,
}

/// A stored record with the flow that decided it.
#[derive(Clone)]
pub struct Snapshot {
    record: Arc<DecisionRecord>,
    flow: Arc<CompiledFlow>,
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Snapshot({})", self.record.open.decision_id)
    }
}

impl Records<'_> {
    /// Explains a decision: every rule, the score, the models.
    ///
    /// # Errors
    /// `DecisionNotFound`, `UnitErased`, `ReplayUnavailable`.
    pub async fn explain(
        self,
        decision_id: &str,
        options: ExplainOptions,
    ) -> Result<Explained, RuntimeError> {
        let _admitted = self.handle.admit()?;
        let snapshot = self.snapshot(decision_id).await?;
        let deadline = Instant::now() + REPLAY_TIMEOUT;
        let (explanation, calls) = self
            .run_on_worker(&snapshot, deadline, move |record, flow, scratch| {
                let explanation = explain(record, flow, options, scratch)?;
                Ok((explanation, replay_calls(record, flow, scratch)?))
            })
            .await?;
        let deadline = deadline.min(Instant::now() + CONTRIBUTIONS_TIMEOUT);
        let models = self.explain_models(&snapshot, calls, options, deadline).await;
        let text = decision_id.to_owned();
        let read = move |core: &RuntimeCore| {
            Ok((outcomes_of(core, &text, options.may_see_sensitive)?, double_of(core, &text)?))
        };
        let (observed, double_of) = self.handle.blocking("outcomes of", read).await?;
        let decision = serde_json::from_slice(&snapshot.record.open.answer)
            .map_err(|error| RuntimeError::ReplayUnavailable(error.to_string()))?;
        let (unit_alias, aliases) = super::export::aliases_of(self.core, &snapshot.record);
        Ok(Explained { decision, explanation, models, observed, double_of, unit_alias, aliases })
    }

    /// Computes a decision again at its revision. With `recompute`, its models run again too.
    ///
    /// # Errors
    /// `DecisionNotFound`, `UnitErased`, `ReplayUnavailable`.
    pub async fn replay(
        self,
        decision_id: &str,
        recompute: bool,
    ) -> Result<ReplayReport, RuntimeError> {
        let _admitted = self.handle.admit()?;
        let snapshot = self.snapshot(decision_id).await?;
        let deadline = Instant::now() + REPLAY_TIMEOUT;
        let recomputed = if recompute {
            let calls = self.run_on_worker(&snapshot, deadline, replay_calls).await?;
            Some(self.recompute(calls, deadline).await)
        } else {
            None
        };
        let replayed = self
            .run_on_worker(&snapshot, deadline, move |record, flow, scratch| {
                let options = ReplayOptions { recomputed: recomputed.as_deref(), tolerance: None };
                replay(record, flow, options, scratch)
            })
            .await?;
        Ok(ReplayReport { revision: snapshot.record.open.revision, replayed })
    }

    /// Searches decisions by flow, outcome, reason and time, newest first.
    ///
    /// # Errors
    /// An invalid cursor, or a disk error.
    pub async fn search(self, query: SearchQuery) -> Result<Page, RuntimeError> {
        let _admitted = self.handle.admit()?;
        self.handle.blocking("search", move |core| Ok(core.recording.journal.search(&query)?)).await
    }

    /// Reads a record and the flow that decided it, and rebuilds the flow if necessary.
    async fn snapshot(self, decision_id: &str) -> Result<Snapshot, RuntimeError> {
        let text = decision_id.to_owned();
        self.handle
            .blocking("read record", move |core| {
                // A new mark applies with its revision.
                crate::handle::apply_policy(core);
                let (stored, record) = core.recording.read(&text)?;
                if record.is_erased() {
                    return Err(RuntimeError::UnitErased);
                }
                let flow = flow_of(core, &record.open, OpenRecord::stored_flow(&stored.open))?;
                Ok(Snapshot { flow, record: Arc::new(record) })
            })
            .await
    }

    async fn run_on_worker<T, F>(
        self,
        snapshot: &Snapshot,
        deadline: Instant,
        work: F,
    ) -> Result<T, RuntimeError>
    where
        T: Send + 'static,
        F: FnOnce(&DecisionRecord, &Arc<CompiledFlow>, &mut Scratch) -> Result<T, ReplayError>
            + Send
            + 'static,
    {
        let Snapshot { record, flow } = snapshot.clone();
        let ran = self.core.rules.run(deadline, move |scratch| work(&record, &flow, scratch));
        ran.await.map_err(pool_error)?.map_err(replay_error)
    }

    async fn recompute(self, calls: Vec<ModelCall>, deadline: Instant) -> Vec<RecomputedOutput> {
        let running = calls.into_iter().map(|call| async move {
            let predicted =
                self.core.inference.predict(&call.content_hash, call.row, deadline).await;
            let output = predicted.map_err(|_| ModelFailure::Failed);
            RecomputedOutput { call: call.call, output }
        });
        futures::future::join_all(running).await
    }

    async fn explain_models(
        self,
        snapshot: &Snapshot,
        calls: Vec<ModelCall>,
        options: ExplainOptions,
        deadline: Instant,
    ) -> Vec<ModelContributions> {
        let running = calls.into_iter().filter_map(|call| {
            let stored = snapshot.record.open.calls.get(call.call as usize)?;
            let scores = stored.result.as_ref().ok()?;
            let (_, model) = snapshot
                .flow
                .models()
                .find(|(_, model)| model.interface.content_hash == call.content_hash)?;
            let label = position_of_highest(&scores.bits);
            let name = match model.interface.task {
                ModelTask::Classification => model.interface.labels.get(label).cloned(),
                ModelTask::Anomaly | ModelTask::Embedding | ModelTask::Regression => None,
            };
            Some(async move {
                let explained = self.core.inference.explain(
                    &call.content_hash,
                    call.row,
                    label,
                    CONTRIBUTIONS_MAX,
                    deadline,
                );
                let (contributions, unavailable) = match explained.await {
                    Ok(contributions) => {
                        (redact_contributions(contributions, snapshot, options), None)
                    }
                    Err(InferenceError::DeadlineExceeded) => {
                        let text =
                            "the explanation needs more time: repeat the request in a few seconds";
                        (Vec::new(), Some(text.to_owned()))
                    }
                    Err(error) => (Vec::new(), Some(error.to_string())),
                };
                let (model, stage) = (call.model, call.stage);
                ModelContributions {
                    model,
                    stage,
                    engine: Arc::clone(&scores.kernel),
                    label: name,
                    contributions,
                    unavailable,
                }
            })
        });
        futures::future::join_all(running).await
    }
}

/// Returns the position of the highest score. Scores are the bits of floats.
fn position_of_highest(bits: &[u32]) -> usize {
    let scores = bits.iter().map(|bits| f32::from_bits(*bits)).enumerate();
    scores.max_by(|(_, left), (_, right)| left.total_cmp(right)).map_or(0, |(position, _)| position)
}

/// Redacts what models read of sensitive fields, unless the reader may see them.
fn redact_contributions(
    mut contributions: Vec<Contribution>,
    snapshot: &Snapshot,
    options: ExplainOptions,
) -> Vec<Contribution> {
    let Snapshot { record, flow } = snapshot;
    for contribution in &mut contributions {
        let column = flow.column(&contribution.column);
        if !options.may_see_sensitive
            && column.is_none_or(|column| flow.is_sensitive_in(column, record))
        {
            REDACTED.clone_into(&mut contribution.feature);
            // Positions reveal the lengths of words.
            contribution.span = None;
        }
    }
    contributions
}

/// Returns the decision that counts in place of a double.
pub(super) fn double_of(core: &RuntimeCore, id: &str) -> Result<Option<String>, RuntimeError> {
    let Ok(id) = id.parse() else { return Ok(None) };
    Ok(core.recording.journal.first_of_double(id)?.map(|first| first.to_string()))
}

pub(super) fn outcomes_of(
    core: &RuntimeCore,
    decision_id: &str,
    sees_sensitive: bool,
) -> Result<Vec<serde_json::Value>, RuntimeError> {
    let Ok(id) = decision_id.parse() else { return Ok(Vec::new()) };
    let stored = core.recording.journal.outcomes_of(OutcomeTarget::Decision(id))?;
    let read = |stored: StoredOutcome| {
        let mut outcome: NewOutcomeInput = serde_json::from_slice(&stored.body).ok()?;
        outcome.at.get_or_insert(stored.received_at);
        outcome.source = stored.sender.source;
        if !sees_sensitive && verdict_config::personal::is_in_json(&outcome.value) {
            outcome.value = REDACTED.into();
        }
        serde_json::to_value(outcome).ok()
    };
    Ok(stored.into_iter().filter_map(read).collect())
}

fn replay_error(error: ReplayError) -> RuntimeError {
    match error {
        ReplayError::UnitErased => RuntimeError::UnitErased,
        ReplayError::WrongFlow | ReplayError::Input(_) | ReplayError::Corrupted(_) => {
            RuntimeError::ReplayUnavailable(error.to_string())
        }
    }
}
