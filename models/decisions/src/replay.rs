//! Replay: a recorded decision computed again and compared with the response that was sent.
//!
//! The logic runs with the recorded scores, windows and flags, so its result must be equal bit for
//! bit. A difference means a program error or a corrupted record. Recomputed scores are equal bit
//! for bit on the same kernel, and within a tolerance on another. They are compared separately and
//! do not affect the comparison of the logic.

mod inputs;
mod older_response;

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use verdict_config::model::ModelScores;
use verdict_config::{Code, EvaluationVersion, Faults};
use verdict_rules::Scratch;

use crate::decision::{
    ABSENT_INPUT_PREFIX, CHALLENGER_PREFIX, CLOCK_IN_DOUBT, DECIDED_AGAIN, DISK_STALLED, Decision,
    Detail, OUT_OF_RANGE_PREFIX, WINDOWS_EVICTED, WINDOWS_INEXACT, WINDOWS_YOUNG_PREFIX,
};
use crate::flow::CompiledFlow;
use crate::record::{DecisionRecord, StoredCall};
use crate::session::{DecisionInputs, ModelCall, Session, Windows};
use crate::stage::ModelFailure;

/// Maximum difference between scores of different kernels.
pub const SCORE_TOLERANCE: f64 = 1e-4;
/// Maximum number of differences in a replay.
pub const DIFFERENCES_MAX: usize = 100;
/// Members of a response that the node sets and a replay cannot compute.
const NOT_COMPARED: [&str; 2] = ["took_us", "stale"];

/// Reason why a decision cannot be replayed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    /// The flow is not identical to the one that made the decision.
    #[error("the flow is not the one that decided")]
    WrongFlow,
    /// The sensitive part was destroyed.
    #[error("the unit was erased: the sensitive fields of this decision are gone")]
    UnitErased,
    /// The input does not fit the flow.
    #[error("the recorded input does not fit the flow: {}", .0.first().map_or("", |fault| fault.message.as_str()))]
    Input(Faults),
    /// The record is inconsistent.
    #[error("the record is damaged: {0}")]
    Corrupted(String),
}

impl ReplayError {
    /// Returns the stable code.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::WrongFlow | Self::Input(_) => Code::ReplayUnavailable,
            Self::UnitErased => Code::UnitErased,
            Self::Corrupted(_) => Code::StateDamaged,
        }
    }

    /// Returns whether a retry can succeed: never.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        false
    }
}

/// Result of a replay.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Replayed {
    /// The recomputed decision.
    pub decision: Decision,
    /// Whether the logic gave the same result and all recomputed scores are within the tolerance.
    pub equal: bool,
    /// Differences between the responses, at most [`DIFFERENCES_MAX`].
    pub differences: Vec<Difference>,
    /// Source of the compared scores: `recorded` or `recomputed`.
    pub score_mode: ScoreMode,
    /// Maximum difference of a score.
    pub tolerance: f64,
    /// Recomputed scores, by call.
    pub scores: Vec<ScoreComparison>,
    /// Whether another engine recomputed a score than the one in the record; `scores` names both. It
    /// is `null` if the models did not run again.
    pub engine_changed: Option<bool>,
    /// Whether the rules used another evaluation version than the record, because this program does
    /// not support that one. This can cause differences.
    pub evaluation_changed: bool,
    /// Evaluation versions of the record and of the replay.
    pub evaluation: ReplayEvaluation,
}

/// Evaluation versions of the record and of the replay.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplayEvaluation {
    /// The version number in the record.
    pub recorded: u16,
    /// The version number that the replay used.
    pub replayed: u16,
}

/// Source of the scores in a replay.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ScoreMode {
    /// The scores are from the record.
    Recorded,
    /// The scores are from the record and are compared with recomputed scores.
    Recomputed,
}

/// One difference between two responses.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Difference {
    /// Path of the difference: keys joined by dots, positions in brackets.
    pub path: String,
    /// The recorded value; `null` if there was none.
    pub recorded: Json,
    /// The replayed value.
    pub replayed: Json,
}

/// Recomputed output of a model.
#[derive(Debug, Clone, PartialEq)]
pub struct RecomputedOutput {
    /// Number of the call.
    pub call: u32,
    /// The new output of the model.
    pub output: Result<ModelScores, ModelFailure>,
}

/// Recorded and recomputed scores of one call.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScoreComparison {
    /// Number of the call.
    pub call: u32,
    /// `NAME@VERSION`.
    pub model: Arc<str>,
    /// The kernel that computed the recorded scores.
    pub kernel_recorded: Option<Arc<str>>,
    /// The kernel that computed the new scores.
    pub kernel_recomputed: Option<String>,
    /// Result of the comparison.
    pub status: ScoreStatus,
    /// The largest difference of a score; `null` if the scores cannot be compared.
    pub difference_max: Option<f64>,
}

impl ScoreComparison {
    fn has_other_kernel(&self) -> bool {
        let kernels = self.kernel_recorded.as_deref().zip(self.kernel_recomputed.as_deref());
        kernels.is_some_and(|(recorded, recomputed)| recorded != recomputed)
    }
}

/// Result of a comparison of scores.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ScoreStatus {
    /// All scores are equal bit for bit.
    BitEqual,
    /// The scores differ by at most the tolerance.
    WithinTolerance,
    /// The scores differ by more than the tolerance.
    Different,
    /// The model failed in the recorded decision or in the replay.
    Unavailable,
}

/// Options of a replay.
#[derive(Debug, Clone, Copy, Default)]
pub struct ReplayOptions<'a> {
    /// Recomputed scores for the calls of [`replay_calls`]. Without them only the logic is
    /// replayed.
    pub recomputed: Option<&'a [RecomputedOutput]>,
    /// Maximum difference of a score; [`SCORE_TOLERANCE`] if absent.
    pub tolerance: Option<f64>,
}

/// Returns the model calls of a recorded decision with their rows, so that the caller can recompute
/// the scores.
///
/// # Errors
/// [`ReplayError`].
pub fn replay_calls(
    record: &DecisionRecord,
    flow: &Arc<CompiledFlow>,
    scratch: &mut Scratch,
) -> Result<Vec<ModelCall>, ReplayError> {
    let (_, calls) = restore_session(record, DecisionInputs::from_record(record, flow)?, scratch)?;
    Ok(calls)
}

/// Recomputes a recorded decision and compares it with the response that was sent. `flow` is the
/// flow of the record's revision.
///
/// # Errors
/// [`ReplayError`].
pub fn replay(
    record: &DecisionRecord,
    flow: &Arc<CompiledFlow>,
    options: ReplayOptions<'_>,
    scratch: &mut Scratch,
) -> Result<Replayed, ReplayError> {
    let mut recorded: Json = serde_json::from_slice(&record.open.answer)
        .map_err(|error| ReplayError::Corrupted(error.to_string()))?;
    let mut inputs = DecisionInputs::from_record(record, flow)?;
    if recorded["rules"]["unknown_others"].as_u64().is_some_and(|others| others > 0) {
        inputs.detail = Detail::Brief;
    }
    let (session, _) = restore_session(record, inputs, scratch)?;
    let (mut decision, pending) = session.decide_with_pending(scratch);
    if let Some(pending) = pending {
        pending.restore(&recorded, &mut decision);
    }
    decision.took_us = recorded["took_us"].as_u64().unwrap_or(0);
    decision.stale = recorded["stale"].as_bool().unwrap_or(false);
    let degraded = recorded["degraded"].as_array().into_iter().flatten().filter_map(Json::as_str);
    let marks = [DECIDED_AGAIN, WINDOWS_INEXACT, DISK_STALLED, CLOCK_IN_DOUBT];
    let mut prefixes = vec![CHALLENGER_PREFIX, OUT_OF_RANGE_PREFIX];
    if !session.marks_inputs() {
        prefixes.extend([ABSENT_INPUT_PREFIX, WINDOWS_YOUNG_PREFIX]);
    }
    let has_prefix = |entry: &str| prefixes.iter().any(|prefix| entry.starts_with(prefix));
    let of_node = degraded.filter(|entry| has_prefix(entry) || marks.contains(entry));
    decision.degraded.extend(of_node.map(Arc::from));
    // The record has the input without the ignored fields, and with the repaired texts.
    decision.ignored_fields = read_names(&recorded["ignored_fields"]);
    decision.repaired_fields = read_names(&recorded["repaired_fields"]);
    let text =
        serde_json::to_vec(&decision).map_err(|error| ReplayError::Corrupted(error.to_string()))?;
    // The decision is converted through text, like the recorded response.
    let mut replayed: Json =
        serde_json::from_slice(&text).map_err(|error| ReplayError::Corrupted(error.to_string()))?;
    older_response::convert(&mut recorded, &replayed);
    // The flow shows evidence that the record hides, and a viewer may ask for a replay.
    if !flow.unmarked_secrets(record).is_empty() {
        record.redact_response(&mut recorded);
        record.redact_response(&mut replayed);
        decision = Decision::deserialize(&replayed)
            .map_err(|error| ReplayError::Corrupted(error.to_string()))?;
    }
    let mut differences = Vec::new();
    compare("", &recorded, &replayed, &mut differences);
    let tolerance = options.tolerance.unwrap_or(SCORE_TOLERANCE);
    let scores: Vec<ScoreComparison> = options
        .recomputed
        .unwrap_or_default()
        .iter()
        .filter_map(|output| {
            let stored = record.open.calls.get(output.call as usize)?;
            Some(compare_scores(stored, output, tolerance))
        })
        .collect();
    let evaluation =
        ReplayEvaluation { recorded: record.open.evaluation, replayed: flow.evaluation().number() };
    let same = |status| matches!(status, ScoreStatus::BitEqual | ScoreStatus::WithinTolerance);
    Ok(Replayed {
        equal: differences.is_empty() && scores.iter().all(|score| same(score.status)),
        decision,
        differences,
        score_mode: match options.recomputed {
            None => ScoreMode::Recorded,
            Some(_) => ScoreMode::Recomputed,
        },
        engine_changed: options
            .recomputed
            .map(|_| scores.iter().any(ScoreComparison::has_other_kernel)),
        tolerance,
        scores,
        evaluation_changed: evaluation.recorded != evaluation.replayed,
        evaluation,
    })
}

fn read_names(list: &Json) -> Vec<Arc<str>> {
    list.as_array().into_iter().flatten().filter_map(Json::as_str).map(Arc::from).collect()
}

/// Returns a session with all recorded data, ready to be concluded, and its model calls.
pub(crate) fn restore_session(
    record: &DecisionRecord,
    inputs: DecisionInputs,
    scratch: &mut Scratch,
) -> Result<(Session, Vec<ModelCall>), ReplayError> {
    let open = &record.open;
    let mut session = Session::new(inputs);
    if open.is_imported() {
        session.set_imported(open.shadow_outcome().map(|_| open.outcome));
    }
    session.replays_older_program = older_response::lacks_principal_reasons(&open.answer);
    session.restore_young_models(|mark| has_mark(&open.answer, mark));
    let flow = &session.inputs.flow;
    let stored = flow.windows.len() + flow.features.features.len();
    let mut hidden = record.sensitive.iter().flat_map(|part| &part.windows);
    if open.windows.len() != stored || hidden.any(|(position, _)| *position as usize >= stored) {
        return Err(ReplayError::Corrupted("the windows are not the flow's".to_owned()));
    }
    // Features are logic, so the replay computes them again.
    session.windows = Arc::new(Windows {
        values: (0..flow.windows.len()).map(|position| record.computed(position)).collect(),
        lag_ms: open.window_lag_ms,
        read: open.windows_read,
        partial: open.windows_partial
            && (open.evaluation < EvaluationVersion::V4.number()
                || has_mark(&open.answer, "windows_partial")),
        is_record_partial: open.windows_partial,
        has_failed: !open.windows_read
            || (open.windows_partial && has_mark(&open.answer, WINDOWS_EVICTED)),
        ..Windows::default()
    });
    if !open.windows_read {
        let bounds = session.queries.iter().map(|query| record.computed(query.position)).collect();
        session.set_window_bounds(bounds);
    }
    let calls = apply_recorded_outputs(&mut session, record, scratch, |call, position| {
        let stored = open.calls.get(position)?;
        (stored.content_hash == call.content_hash).then_some(stored)
    });
    Ok((session, calls))
}

/// Runs the rules, and sets the recorded outputs of models and the draw of the control group.
pub(crate) fn apply_recorded_outputs<'r>(
    session: &mut Session,
    record: &'r DecisionRecord,
    scratch: &mut Scratch,
    stored: impl Fn(&ModelCall, usize) -> Option<&'r StoredCall>,
) -> Vec<ModelCall> {
    // The draw needs the cluster's secret, so it comes from the record.
    let has_control_group = session.inputs.flow.definition.control_percent().is_some();
    session.is_drawn = has_control_group && record.control_weight().is_some();
    session.restore_accuracy(&record.open.answer);
    if session.inputs.stages.flow {
        match record.open.rules_failure {
            Some(failure) => session.rules = Some(Err(failure)),
            None => session.run_rules(scratch),
        }
    }
    let mut made = Vec::new();
    // The first round handles the selected models, and the second their fallbacks.
    for _ in 0..2 {
        let calls = session.model_calls();
        for call in &calls {
            let output = match stored(call, call.call as usize) {
                Some(stored) => stored.result.as_ref().map(Into::into).map_err(|failure| *failure),
                None => Err(ModelFailure::Absent),
            };
            session.set_output(call.call, output);
        }
        made.extend(calls);
    }
    made
}

fn compare_scores(
    stored: &StoredCall,
    output: &RecomputedOutput,
    tolerance: f64,
) -> ScoreComparison {
    let mut comparison = ScoreComparison {
        call: output.call,
        model: Arc::clone(&stored.model),
        kernel_recorded: stored.result.as_ref().ok().map(|scores| Arc::clone(&scores.kernel)),
        kernel_recomputed: output.output.as_ref().ok().map(|output| output.kernel.clone()),
        status: ScoreStatus::Unavailable,
        difference_max: None,
    };
    let (Ok(then), Ok(now)) = (&stored.result, &output.output) else { return comparison };
    if then.bits.len() != now.scores.len() {
        comparison.status = ScoreStatus::Different;
        return comparison;
    }
    let pairs = || then.bits.iter().zip(&now.scores);
    let difference = pairs()
        .map(|(bits, score)| (f64::from(f32::from_bits(*bits)) - f64::from(*score)).abs())
        .fold(0.0, f64::max);
    comparison.difference_max = Some(difference);
    comparison.status = if pairs().all(|(bits, score)| *bits == score.to_bits()) {
        ScoreStatus::BitEqual
    } else if difference <= tolerance {
        ScoreStatus::WithinTolerance
    } else {
        ScoreStatus::Different
    };
    comparison
}

/// Collects the differences between two values. The fixed structure of the response bounds the
/// depth.
fn compare(path: &str, recorded: &Json, replayed: &Json, differences: &mut Vec<Difference>) {
    if recorded == replayed || differences.len() >= DIFFERENCES_MAX {
        return;
    }
    match (recorded, replayed) {
        (Json::Object(then), Json::Object(now)) => {
            for (key, value) in then {
                let path = member_path(path, key);
                if !NOT_COMPARED.contains(&path.as_str()) {
                    compare(&path, value, now.get(key).unwrap_or(&Json::Null), differences);
                }
            }
            for (key, value) in now.iter().filter(|(key, _)| !then.contains_key(*key)) {
                compare(&member_path(path, key), &Json::Null, value, differences);
            }
        }
        (Json::Array(then), Json::Array(now)) => {
            for position in 0..then.len().max(now.len()) {
                let side = |items: &[Json]| items.get(position).cloned().unwrap_or_default();
                compare(&format!("{path}[{position}]"), &side(then), &side(now), differences);
            }
        }
        _ => differences.push(Difference {
            path: path.to_owned(),
            recorded: recorded.clone(),
            replayed: replayed.clone(),
        }),
    }
}

fn member_path(path: &str, key: &str) -> String {
    if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") }
}

fn has_mark(answer: &[u8], wanted: &str) -> bool {
    let answer: Json = serde_json::from_slice(answer).unwrap_or_default();
    answer["degraded"].as_array().into_iter().flatten().any(|mark| mark == wanted)
}
