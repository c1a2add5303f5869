//! The plan by which an experiment is judged, fixed before its start.

use serde::{Deserialize, Serialize};

use crate::flags::Percent;
use crate::time::DurationMs;

/// The analysis plan of an experiment.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AnalysisPlan {
    /// The test of the metrics. If absent: group sequential with `units`, else always valid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub method: Option<AnalysisMethod>,
    /// The two-sided rate of false positives, above 0 and at most 0.5.
    pub alpha: f64,
    /// The wanted power, at least 0.5 and below 1.
    pub power: f64,
    /// The planned number of mature units in all arms together.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub units: Option<u64>,
    /// The expected value of the primary metric in the control.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub baseline: Option<f64>,
    /// The expected standard deviation of a primary metric that is not binary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standard_deviation: Option<f64>,
    /// The smallest absolute effect on the primary metric that matters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub effect: Option<f64>,
    /// Makes the primary test one of non-inferiority: the largest acceptable absolute loss.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub margin: Option<f64>,
    /// The number of looks of a group-sequential test, 1 to 20.
    pub looks: u8,
    /// The spending function of a group-sequential test.
    pub spending: Spending,
    /// The correction over metrics, guardrails and arms.
    pub correction: Correction,
}

impl Default for AnalysisPlan {
    fn default() -> Self {
        Self {
            method: None,
            alpha: 0.05,
            power: 0.8,
            units: None,
            baseline: None,
            standard_deviation: None,
            effect: None,
            margin: None,
            looks: 5,
            spending: Spending::Obf,
            correction: Correction::Holm,
        }
    }
}

/// The kind of test that decides.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum AnalysisMethod {
    /// A confidence sequence, valid at any time.
    #[default]
    AlwaysValid,
    /// Boundaries at planned looks.
    GroupSequential,
    /// One test at the planned number of units.
    Fixed,
}

/// A Lan-DeMets spending function.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Spending {
    /// The O'Brien-Fleming type.
    #[default]
    Obf,
    /// The Pocock type.
    Pocock,
}

/// A correction for multiple comparisons.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Correction {
    /// Holm's step-down method.
    #[default]
    Holm,
    /// Bonferroni's method.
    Bonferroni,
    /// Sidak's method.
    Sidak,
    /// Hochberg's step-up method.
    Hochberg,
    /// Hommel's method.
    Hommel,
    /// The false discovery rate by Benjamini and Hochberg.
    Bh,
    /// The false discovery rate by Benjamini and Yekutieli.
    By,
    /// Dunnett's method over the arms, and Bonferroni's over the metrics.
    Dunnett,
}

/// A metric that must not get worse.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Guardrail {
    /// Name of the metric.
    pub metric: String,
    /// The largest acceptable absolute loss. With it an arm must prove non-inferiority; without it,
    /// only proven harm counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub margin: Option<f64>,
    /// The test: `always_valid` or `fixed`.
    #[serde(default)]
    pub method: AnalysisMethod,
}

/// Allocation by Thompson sampling. Each update opens one more slice.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AutomaticAllocation {
    /// The shortest time between two updates.
    pub every: DurationMs,
    /// The size of each new slice.
    pub step: Percent,
    /// The allocation at which the updates end.
    pub until: Percent,
    /// The smallest share of each arm in a new slice, above 0.
    pub floor: Percent,
    /// The mature units that each arm needs before the first update.
    #[serde(default)]
    pub units_min: u64,
}
