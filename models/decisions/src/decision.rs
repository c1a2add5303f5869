//! Decision: the struct whose JSON clients receive.
//!
//! Members have a fixed order and are always present; a member that does not apply is `null` or
//! empty. Only those from `control_group` on are left out, so that other
//! decisions keep their responses.
//!
//! Values of sensitive fields are redacted before they are stored here. Text that a flow
//! knows at compile time is shared, so a response needs few allocations.

mod evidence;
mod json;
mod members;
mod optional_name;
mod time;

use std::borrow::Cow;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::definition::{Category, Level, Outcome};

use crate::accuracy::AccuracyReport;
use crate::stage::{ModelFailure, ModelRole};

pub use evidence::{Evidence, NameHit, REDACTED, SHOWN_CHARS_MAX, ShownValue};
pub(crate) use json::WriteJson;
pub use members::Members;

/// The start of the entry in `degraded` with which a node marks that the champion decided for a unit
/// of the canary.
pub const CHALLENGER_PREFIX: &str = "challenger_";
/// The entry in `degraded` of a retry that was decided again, because the node of its first decision
/// was away. Such a decision adds nothing to windows.
pub const DECIDED_AGAIN: &str = "decided_again";

/// The entry in `degraded` with which a node marks that an exact window had no confirmed value of its
/// home.
pub const WINDOWS_INEXACT: &str = "windows_inexact";
/// The mark of a decision whose window may have lost events in its store.
pub const WINDOWS_EVICTED: &str = "windows_evicted";
/// Start of the entry of `degraded` for a field whose number is far from all that a model has learnt.
pub const OUT_OF_RANGE_PREFIX: &str = "out_of_range:";
/// Start of the entry of `degraded` for an absent field that a model always had in training.
pub const ABSENT_INPUT_PREFIX: &str = "absent_input:";
/// Start of the entry of `degraded` for a model whose windows are far younger than in training.
pub const WINDOWS_YOUNG_PREFIX: &str = "windows_young:";
/// The entry in `degraded` of a request whose currency has no rate, so that its windows lack the others.
pub const RATE_MISSING: &str = "rate_missing";

/// The entry in `degraded` of a node whose disk finishes no sync.
pub const DISK_STALLED: &str = "disk_stalled";
/// The entry in `degraded` of a node whose clock has jumped or differs from those of its peers.
pub const CLOCK_IN_DOUBT: &str = "clock_in_doubt";

/// Codes of one label, each with the name of its scheme.
pub type CodePairs = Arc<Members<Arc<str>>>;

/// A decision as clients receive it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Decision {
    /// ID of the decision, assigned by the node that made it.
    pub decision_id: Arc<str>,
    /// The flow.
    pub flow: Arc<str>,
    /// The outcome.
    pub outcome: Outcome,
    /// The classification; `null` if the flow does not classify or no label was found.
    pub classification: Option<Classification>,
    /// The risk; `null` if the flow was switched off.
    pub risk: Option<Risk>,
    /// Reasons, sorted by most severe outcome, then most points, then code.
    pub reasons: Vec<Reason>,
    /// The rules and model columns that added most points, after any rule that settled the outcome;
    /// empty for an approval.
    #[serde(default)]
    pub principal_reasons: Vec<PrincipalReason>,
    /// Reasons to abstain; empty if the flow did not abstain.
    pub abstained: Vec<Abstention>,
    /// The experiment and arm of the first exposure of kind `experiment`.
    pub experiment: Option<ExperimentArm>,
    /// The arms that the unit was assigned to: first by flags, then by the flow's own experiments.
    pub exposures: Arc<[Exposure]>,
    /// The flags that were read, each with its variant.
    pub flags: Members<Option<Arc<str>>>,
    /// Results of the rules.
    pub rules: RulesReport,
    /// The models that affected the decision, with their outputs.
    pub models: Vec<ModelReport>,
    /// Shadow models, which did not affect the decision.
    pub shadow: Vec<ShadowReport>,
    /// Expected fields that were absent.
    pub missing: Vec<Arc<str>>,
    /// The time for which the decision was made.
    pub as_of: TimestampMs,
    /// Whether the request was a test.
    pub test: bool,
    /// The client's ID for the request.
    pub request_id: Option<Arc<str>>,
    /// The catalogue's revision.
    pub revision: u64,
    /// Whether the node's state may be out of date; set by the node.
    pub stale: bool,
    /// Parts of the flow that did not run as defined: stages that a flag switched off, failed
    /// models and rules.
    pub degraded: Vec<Arc<str>>,
    /// Cost in cost units: that of the rules, and [`crate::MODEL_CALL_COST_UNITS`] per model call.
    pub cost_units: u64,
    /// Microseconds from the arrival of the request to the response; set by the node.
    pub took_us: u64,
    /// Quality of the window values; `null` for a flow without windows.
    pub windows: Option<WindowsReport>,
    /// Present only if the score declined, and the flow approved the request for its control group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub control_group: Option<ControlGroup>,
    /// Fields of the request that the flow does not have, at most 64. Their values were neither read
    /// nor stored. Present only if there are any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ignored_fields: Vec<Arc<str>>,
    /// Fields in which broken text, such as half an emoji, became the character U+FFFD, at most 64.
    /// Present only if there are any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub repaired_fields: Vec<Arc<str>>,
    // The next three fields must stay the last ones: `OpenRecord` reads them from the response's end.
    /// Present, and `true`, only for a payment of an imported history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub imported: Option<bool>,
    /// Present, and `false`, only if `outcome` is not the flow's. It is then `approve` in shadow mode,
    /// and that of the file for an imported payment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enforced: Option<bool>,
    /// The outcome that the flow would have given live. Present only beside `enforced`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shadow_outcome: Option<Outcome>,
}

impl Decision {
    /// Returns the outcome that the flow gives when it is live.
    #[must_use]
    pub fn live_outcome(&self) -> Outcome {
        self.shadow_outcome.unwrap_or(self.outcome)
    }

    /// Returns whether metrics and guardrails count the decision as degraded. They do not count an
    /// absent input or young windows, because the flow ran as it is defined.
    #[must_use]
    pub fn is_degraded(&self) -> bool {
        self.degraded.iter().any(|mark| {
            !mark.starts_with(ABSENT_INPUT_PREFIX) && !mark.starts_with(WINDOWS_YOUNG_PREFIX)
        })
    }
}

/// The control group that a decision is in.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ControlGroup {
    /// The share of the score's declines that the flow approves, in percent.
    pub percent: f64,
}

/// Quality of the window values of a decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WindowsReport {
    /// Maximum age of the data from other nodes in milliseconds. It is 0 on a single node,
    /// 4294967295 while a member has sent nothing since this node's start, and `null` if no window
    /// was read.
    pub lag_ms: Option<u64>,
    /// Whether a window may lack events: it is new, a member is silent, or a series was evicted.
    pub partial: bool,
}

/// Classification of a decision.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Classification {
    /// The label.
    pub label: Arc<str>,
    /// Scheme of the label.
    pub scheme: Arc<str>,
    /// Confidence, 0 to 1, rounded to 6 digits.
    pub confidence: f64,
    /// Source of the label: `rule:ID`, `model:NAME@VERSION` or `ensemble:METHOD(...)`.
    pub source: Arc<str>,
    /// Further labels by descending confidence.
    pub alternatives: Vec<Alternative>,
    /// The label in other schemes; `null` if the flow has no crosswalk or the crosswalk has no such
    /// label.
    pub codes: Option<CodePairs>,
    /// Name of the label's level; `null` if the flow has no hierarchy of codes.
    pub level: Option<Arc<str>>,
    /// The label and the coarser codes that contain it, coarsest first; `null` without a hierarchy.
    pub levels: Option<Vec<LevelCode>>,
    /// Whether the label has the flow's target accuracy; absent without a target or a model.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accuracy: Option<Box<AccuracyReport>>,
}

/// The code of a classification at one level of a hierarchy.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LevelCode {
    /// Name of the level.
    pub level: Arc<str>,
    /// The code.
    pub label: Arc<str>,
    /// Confidence, 0 to 1, rounded to 6 digits. It is at least that of the next finer level.
    pub confidence: f64,
}

/// Another label that was considered.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Alternative {
    /// The label.
    pub label: Arc<str>,
    /// Confidence, 0 to 1, rounded to 6 digits.
    pub confidence: f64,
}

/// The risk of a decision.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Risk {
    /// Score, 0 to 1000; `null` if the score was switched off.
    pub score: Option<i32>,
    /// Level of the score.
    pub level: Option<Level>,
    /// Categories of the rules that hit, in the order of the enum.
    pub categories: Vec<Category>,
    /// Source of the points.
    pub source: RiskSource,
}

/// Source of the points of a score.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RiskSource {
    /// No points: the score is the flow's base.
    Base,
    /// Rules.
    Rules,
    /// Models.
    Models,
    /// Rules and models.
    Fusion,
}

/// One reason of a decision.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Reason {
    /// Code of the reason.
    pub code: Arc<str>,
    /// Source of the reason: `rule:ID` or `model:NAME@VERSION`.
    pub source: Arc<str>,
    /// Points of the reason; `null` if it gives none.
    pub points: Option<i32>,
    /// The outcome that the reason requests, after suppression.
    pub outcome: Option<Outcome>,
    /// Whether the reason applies because the condition is unknown.
    pub unknown: bool,
    /// Evidence; `null` if there is nothing to show.
    pub evidence: Option<Evidence>,
}

/// A rule or a model column that counted against a request. It never contains a value of the input.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PrincipalReason {
    /// The rule's reason code, or the column's name.
    pub code: Arc<str>,
    /// Description of the rule or of the column's field; `null` if there is none.
    pub text: Option<Arc<str>>,
    /// `rule:ID`, `model:NAME@VERSION` or `ensemble:METHOD(...)`.
    pub source: Arc<str>,
    /// Points that the rule or column added to the score.
    pub weight: i32,
}

/// Reason for an abstention.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Abstention {
    /// The two best labels are closer than the flow's `delta`.
    Ambiguous,
    /// There is no label, or the best label's confidence is below the flow's `min_confidence`.
    LowConfidence,
    /// The input of a model is out of distribution.
    OutOfDistribution,
    /// Rules and model give different labels.
    RuleModelConflict,
    /// A field that the flow expects is absent.
    ExpectedUnknown,
    /// The flow's cost budget is exhausted.
    CostBudget,
}

impl Abstention {
    /// Returns the reason as a stable word.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ambiguous => "ambiguous",
            Self::LowConfidence => "low_confidence",
            Self::OutOfDistribution => "out_of_distribution",
            Self::RuleModelConflict => "rule_model_conflict",
            Self::ExpectedUnknown => "expected_unknown",
            Self::CostBudget => "cost_budget",
        }
    }
}

/// Assignment of the decision's unit to an arm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Exposure {
    /// What assigned the arm.
    pub kind: ExposureKind,
    /// Key of the experiment or rollout.
    pub key: Arc<str>,
    /// The flag that was evaluated; `null` if the experiment names the flow and needs no flag.
    #[serde(with = "optional_name")]
    #[schemars(with = "Option<String>")]
    pub flag: Option<Arc<str>>,
    /// The arm. A rollout has the arms `canary`, `control` and `rest`.
    pub arm: Arc<str>,
    /// Name of the field whose value is the unit, never the value.
    pub unit: Arc<str>,
    /// Whether the arm was prescribed for the unit and not drawn.
    pub forced: bool,
}

/// Origin of an exposure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ExposureKind {
    /// An experiment.
    Experiment,
    /// A rollout.
    Rollout,
}

/// Returns the experiment and arm of the first exposure of kind `experiment`.
#[must_use]
pub fn first_experiment(exposures: &[Exposure]) -> Option<ExperimentArm> {
    let first = exposures.iter().find(|exposure| exposure.kind == ExposureKind::Experiment)?;
    Some(ExperimentArm { key: Arc::clone(&first.key), arm: Arc::clone(&first.arm) })
}

/// An experiment's arm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExperimentArm {
    /// The experiment.
    pub key: Arc<str>,
    /// The arm.
    pub arm: Arc<str>,
}

/// How many unknown rules a response lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Detail {
    /// Those that count an unknown condition as more than no match.
    #[default]
    Brief,
    /// All.
    Full,
}

/// Results of the rules of a decision. Lists are sorted by rule ID and have at most
/// [`crate::REPORTED_MAX`] entries.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct RulesReport {
    /// The first rule set that ran, as `NAME@REVISION`.
    pub set: Option<Arc<str>>,
    /// Every rule set that ran.
    pub sets: Vec<Arc<str>>,
    /// Rules that hit.
    pub hits: Vec<Arc<str>>,
    /// Rules whose condition is unknown and that count an unknown condition as more than no match.
    /// A request with `?detail=full` gets all rules whose condition is unknown.
    pub unknown: Vec<UnknownReport>,
    /// Number of further rules whose condition is unknown.
    pub unknown_others: u64,
    /// Rules that hit but are snoozed for the unit.
    pub snoozed: Vec<Arc<str>>,
    /// Rules whose block or decline outcome was suppressed by an allow rule.
    pub suppressed: Vec<Arc<str>>,
    /// Whether one of these lists or the reasons were shortened.
    pub truncated: bool,
}

/// A rule whose condition is unknown.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UnknownReport {
    /// The rule.
    pub id: Arc<str>,
    /// The facts that are absent: fields, derived facts, windows.
    pub missing: Vec<Arc<str>>,
    /// The first cause: `missing`, `overflow`, `division_by_zero` and so on.
    pub cause: Cow<'static, str>,
}

/// A model that affected the decision.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ModelReport {
    /// `classify`, or `scores.KEY`.
    pub stage: Arc<str>,
    /// `NAME@VERSION`.
    pub model: Arc<str>,
    /// Role of the model: `primary`, `ensemble`, `fallback`.
    pub role: ModelRole,
    /// Probability of its label (of the risk label for a score), 0 to 1, rounded to 6 digits;
    /// `null` if the model failed.
    pub score: Option<f64>,
    /// The label, if the model classifies.
    pub label: Option<Arc<str>>,
    /// Points of the model.
    pub points: Option<i32>,
    /// Reason for a missing score: `absent`, `unfit`, `overloaded`, `timed_out`, `failed`,
    /// `skipped`, `non_finite`.
    pub failure: Option<ModelFailure>,
    /// If the model is `unfit`, the reason with the column or label.
    pub detail: Option<Arc<str>>,
}

/// A shadow model. It does not affect the decision.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ShadowReport {
    /// `NAME@VERSION`.
    pub model: Arc<str>,
    /// `classify`, or `scores.KEY`.
    pub stage: Arc<str>,
    /// Probability of its label (of the risk label for a score), 0 to 1, rounded to 6 digits.
    pub score: Option<f64>,
    /// The label, if the model classifies.
    pub label: Option<Arc<str>>,
    /// The outcome of the decision if this model's output replaced that of the stage.
    pub outcome: Option<Outcome>,
    /// Reason for a missing score.
    pub failure: Option<ModelFailure>,
    /// If the model is `unfit`, the reason.
    pub detail: Option<Arc<str>>,
}

/// Rounds a probability to 6 digits, so that binary noise does not look like precision.
#[must_use]
pub fn shown_probability(probability: f64) -> f64 {
    (probability * 1e6).round() / 1e6
}
