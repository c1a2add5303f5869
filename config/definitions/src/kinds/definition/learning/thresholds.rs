//! The thresholds of a challenger, and the comparison of its decisions with the champion's.

use serde::{Deserialize, Serialize};

use crate::{Code, Fault, Faults};

/// The limit of a cost. Sums of costs stay far from an overflow.
const COST_MAX: f64 = 1e15;

/// The choice of a challenger's thresholds, with the options of `verdict train`.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ThresholdPlan {
    /// Whether a promotion also replaces the flow's `score.levels`.
    #[serde(rename = "move")]
    pub moves: bool,
    /// The share of the decisions that people can review; default: as in the champion's training.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub review_share: Option<f64>,
    /// The cost of declining a good request, in the flow's money; default: as in the champion's training.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cost_false_decline: Option<f64>,
}

impl ThresholdPlan {
    /// Returns the values that are out of range.
    #[must_use]
    pub fn faults(&self) -> Faults {
        let mut faults = Faults::new();
        for (path, value, limit) in [
            ("review_share", self.review_share, 1.0),
            ("cost_false_decline", self.cost_false_decline, COST_MAX),
        ] {
            if value.is_some_and(|value| !(0.0..limit).contains(&value)) {
                let message = format!("write a number from 0 and below {limit}");
                faults.push(Fault::new(Code::LearningInvalid, path, message));
            }
        }
        faults
    }
}

/// A backtest of the flow's decisions with the champion and with the challenger.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DecisionComparison {
    /// The labelled decisions of the test.
    pub tested: f64,
    /// The positive ones among them.
    pub frauds: f64,
    /// The rows of recent traffic behind the rates.
    pub traffic_rows: u64,
    /// The recent decisions without a label that the champion declines.
    pub declines: f64,
    /// Those of them that the challenger approves.
    pub declines_let_in: f64,
    /// Whether the challenger's thresholds replace the flow's `score.levels`.
    pub moves_thresholds: bool,
    /// The decisions with the champion.
    pub champion: DecisionMeasures,
    /// The decisions with the challenger.
    pub challenger: DecisionMeasures,
}

/// The decisions of a flow with one model and its thresholds.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DecisionMeasures {
    /// The probabilities from which a decision is medium, high and critical.
    pub thresholds: [f64; 3],
    /// The frauds of the test that are approved.
    pub missed: f64,
    /// Their money, if the flow records an amount.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub money_missed: Option<f64>,
    /// The good requests of the test that are declined or blocked.
    pub false_declines: f64,
    /// The share of recent traffic that is challenged.
    pub challenge_rate: f64,
    /// The share of recent traffic that is reviewed.
    pub review_rate: f64,
    /// The share of recent traffic that is declined or blocked.
    pub decline_rate: f64,
}
