//! The score of a flow: points of models, and their conversion to a level and an outcome.

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};
use serde_json::Number;

use super::{Level, ModelChoice, Outcome};

/// A model that contributes to the score.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RiskModelDefinition {
    /// The model.
    pub model: ModelChoice,
    /// The label whose probability is the score; the manifest's positive label if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Points per unit of the calibrated logit above `offset`; 0 if absent (a fact for rules only).
    #[serde(default)]
    pub points_per_logit: f64,
    /// The logit that gives no points.
    #[serde(default)]
    pub offset: f64,
    /// Maximum number of points, positive or negative.
    #[serde(default = "RiskModelDefinition::points_max_default")]
    pub points_max: i32,
    /// The reason code if the model gives points.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl RiskModelDefinition {
    const fn points_max_default() -> i32 {
        400
    }
}

/// Conversion of points to a level and an outcome.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ScoreDefinition {
    /// Initial score, 0 to 1000.
    #[serde(default)]
    pub base: i32,
    /// The start of each level: three scores, or three probabilities of the flow's model.
    #[serde(default)]
    pub levels: FlowLevels,
    /// The outcome that each level requests.
    #[serde(default = "ScoreDefinition::outcomes_default")]
    pub outcomes: IndexMap<Level, Outcome>,
    /// Alternative thresholds for some inputs. The first segment whose condition is true applies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub segments: Vec<ScoreSegment>,
}

impl ScoreDefinition {
    fn outcomes_default() -> IndexMap<Level, Outcome> {
        IndexMap::from([
            (Level::Low, Outcome::Approve),
            (Level::Medium, Outcome::Approve),
            (Level::High, Outcome::Review),
            (Level::Critical, Outcome::Decline),
        ])
    }
}

impl Default for ScoreDefinition {
    fn default() -> Self {
        Self {
            base: 0,
            levels: FlowLevels::default(),
            outcomes: Self::outcomes_default(),
            segments: Vec::new(),
        }
    }
}

/// Thresholds of the levels, 0 to 1000, ascending.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct LevelThresholds {
    /// Minimum score for medium.
    pub medium: i32,
    /// Minimum score for high.
    pub high: i32,
    /// Minimum score for critical.
    pub critical: i32,
}

impl Default for LevelThresholds {
    fn default() -> Self {
        Self { medium: 300, high: 600, critical: 850 }
    }
}

/// The starts of a flow's levels, ascending: scores from 0 to 1000, or probabilities between 0 and 1.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FlowLevels {
    /// The start of medium.
    pub medium: Number,
    /// The start of high.
    pub high: Number,
    /// The start of critical.
    pub critical: Number,
}

impl FlowLevels {
    /// Returns the thresholds, if all are whole numbers.
    #[must_use]
    pub fn points(&self) -> Option<LevelThresholds> {
        let [medium, high, critical] = [&self.medium, &self.high, &self.critical]
            .map(|number| i32::try_from(number.as_i64()?).ok());
        Some(LevelThresholds { medium: medium?, high: high?, critical: critical? })
    }

    /// Returns medium, high and critical, if all are above 0 and below 1.
    #[must_use]
    pub fn probabilities(&self) -> Option<[f64; 3]> {
        let all = [&self.medium, &self.high, &self.critical].map(|it| it.as_f64().unwrap_or(0.0));
        all.iter().all(|it| *it > 0.0 && *it < 1.0).then_some(all)
    }
}

impl Default for FlowLevels {
    fn default() -> Self {
        let LevelThresholds { medium, high, critical } = LevelThresholds::default();
        Self { medium: medium.into(), high: high.into(), critical: critical.into() }
    }
}

/// Thresholds for some inputs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ScoreSegment {
    /// Name of the segment, for people.
    pub name: String,
    /// A condition in the rule language.
    pub when: String,
    /// Thresholds of the segment.
    pub levels: LevelThresholds,
}

/// Limits of the principal reasons of a decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct PrincipalReasonsDefinition {
    /// Maximum number of reasons, 0 to 32.
    pub count: u8,
    /// Maximum time that a decision waits for the explanations of its models, 0 to 10,000 ms. Beyond
    /// it only rules are ranked, and `degraded` has `reasons_partial`.
    pub budget_ms: u32,
}

impl Default for PrincipalReasonsDefinition {
    fn default() -> Self {
        Self { count: 4, budget_ms: 250 }
    }
}
