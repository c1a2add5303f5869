//! Types of an explanation.

use std::borrow::Cow;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use verdict_config::TimestampMs;
use verdict_config::definition::{Category, Level, LevelThresholds, Outcome, Severity};

use crate::decision::{Evidence, ShownValue};

/// Explanation of a decision.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Explanation {
    /// ID of the decision.
    pub decision_id: Arc<str>,
    /// The flow.
    pub flow: Arc<str>,
    /// The catalogue's revision.
    pub revision: u64,
    /// The time for which the decision was made.
    pub as_of: TimestampMs,
    /// Time at which the request arrived.
    pub received_at: TimestampMs,
    /// The unit; redacted if it comes from a sensitive field.
    pub unit: Option<Arc<str>>,
    /// The input.
    pub input: Map<String, Json>,
    /// Windows with the values that were read.
    pub windows: Vec<NamedValue>,
    /// Flags with their results.
    pub flags: Vec<FlagTrace>,
    /// The features, and the facts that the stages derived for rules.
    pub derived: Vec<NamedValue>,
    /// Stages in order.
    pub stages: Vec<StageTrace>,
    /// Rules whose condition is true, including snoozed ones.
    pub hits: Vec<RuleExplained>,
    /// Rules whose condition is false.
    pub misses: Vec<RuleExplained>,
    /// Rules whose condition is unknown.
    pub unknown: Vec<RuleExplained>,
    /// Rules that were switched off.
    pub disabled: Vec<RuleExplained>,
    /// Calculation of the score.
    pub points: PointsTrace,
    /// Requested outcomes with their sources. The most severe one is the decision's.
    pub outcomes: Vec<OutcomeTrace>,
    /// The outcome of the decision.
    pub outcome: Outcome,
    /// The outcome that the flow would have given live. Present only if it was not enforced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shadow_outcome: Option<Outcome>,
}

/// A named value.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NamedValue {
    /// Name of the field or derived fact, or the window call.
    pub name: Arc<str>,
    /// The value; `null` is unknown.
    pub value: ShownValue,
}

/// A flag with its result.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FlagTrace {
    /// Key of the flag.
    pub key: Arc<str>,
    /// Whether the flag exists.
    pub found: bool,
    /// The variant.
    pub variant: Option<Arc<str>>,
    /// The value.
    pub value: Json,
}

/// Result of a stage.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StageTrace {
    /// `validate`, `rules`, `classify_rules`, `classify`, `scores.KEY`, `score`, `abstain`,
    /// `control_group`.
    pub stage: Arc<str>,
    /// Status of the stage.
    pub status: StageStatus,
    /// Description in a sentence.
    pub detail: String,
}

/// Explanation of one rule.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RuleExplained {
    /// ID of the rule.
    pub id: Arc<str>,
    /// Rule set, as `NAME@REVISION`.
    pub set: Arc<str>,
    /// `early` (before models) or `late`.
    pub phase: Cow<'static, str>,
    /// Category of the rule.
    pub category: Option<Category>,
    /// Severity of the rule.
    pub severity: Option<Severity>,
    /// Whether the rule is snoozed.
    pub snoozed: bool,
    /// The objects that snooze the rule for the unit.
    pub snoozed_by: Vec<Arc<str>>,
    /// The facts that the rule reads.
    pub reads: Vec<NamedValue>,
    /// For a miss, the first false clause.
    pub failing: Option<ClauseTrace>,
    /// For an unknown rule, the causes.
    pub causes: Vec<CauseExplained>,
    /// For a hit, the matches in lists, names and tables.
    pub evidence: Vec<Evidence>,
}

/// A clause of a condition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClauseTrace {
    /// The text in the rule.
    pub text: Arc<str>,
    /// Start of the clause, in characters from 1.
    pub column: u32,
}

/// Cause of an unknown rule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CauseExplained {
    /// The cause as a stable word.
    pub cause: Cow<'static, str>,
    /// The cause in a sentence.
    pub text: String,
    /// The clause that is unknown.
    pub clause: Option<ClauseTrace>,
}

/// Calculation of a score: base and points are summed, then caps apply, then floors.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PointsTrace {
    /// Initial score.
    pub base: i32,
    /// Contributions of rules and models.
    pub parts: Vec<PointsPart>,
    /// Sum of base and points.
    pub sum: i64,
    /// The lowest cap.
    pub cap: Option<i32>,
    /// The highest floor. It wins over the cap.
    pub floor: Option<i32>,
    /// The score; `null` if it was switched off.
    pub score: Option<i32>,
    /// The segment whose thresholds apply; `null` for the flow's own.
    pub segment: Option<String>,
    /// The thresholds.
    pub thresholds: LevelThresholds,
    /// The level.
    pub level: Option<Level>,
}

/// A contribution to the score.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PointsPart {
    /// `rule:ID`, `model:NAME@VERSION` or `ensemble:...`.
    pub source: Arc<str>,
    /// Points.
    pub points: Option<i32>,
    /// A floor.
    pub floor: Option<i32>,
    /// A cap.
    pub cap: Option<i32>,
}

/// A requested outcome with its source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OutcomeTrace {
    /// `rule:ID`, `level:LEVEL`, `abstain:WHY`, `failure:STAGE`, `flow_off`, `control_group`.
    pub source: String,
    /// The requested outcome.
    pub outcome: Outcome,
    /// Whether an allow rule or the control group suppressed it.
    pub suppressed: bool,
}

/// Status of a stage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum StageStatus {
    /// The stage ran.
    Ran,
    /// The stage was not needed.
    NotNeeded,
    /// A flag switched the stage off.
    Off,
    /// The stage settled the decision.
    Settled,
    /// The stage failed, and the flow's policy applied.
    Failed,
}
