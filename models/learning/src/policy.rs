//! The way from a model's probability to the outcome of a flow.
//!
//! A job has no inputs to run the flow on. It combines each score with what the rules gave that row.

use serde::{Deserialize, Serialize};
use verdict_config::definition::{FlowDefinition, Level, LevelThresholds, Outcome};

use crate::set::RowContext;

/// The distance of a probability from 0 and 1 that keeps its logit finite.
const PROBABILITY_MIN: f64 = 1e-9;

/// The thresholds of a flow as probabilities of one model, and their outcomes.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Policy {
    /// The starts of medium, high and critical where no rule adds points.
    pub thresholds: [f64; 3],
    /// The outcomes of low, medium, high and critical.
    outcomes: [Outcome; 4],
    /// The scale of the stage. Without one, the flow derives it from the thresholds.
    scale: Option<Scale>,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
struct Scale {
    points_per_logit: f64,
    /// The logits beyond which the points stay the same.
    lowest: f64,
    highest: f64,
}

impl Policy {
    /// Returns the policy of a stage, if it is the only one that gives points.
    #[must_use]
    pub fn of(flow: &FlowDefinition, stage: &str) -> Option<Self> {
        let own = flow.models.get(stage)?;
        let scoring = flow.models.values().filter(|other| other.points_per_logit != 0.0).count();
        let is_scaled = own.points_per_logit > 0.0 && scoring == 1;
        if !is_scaled && (scoring > 0 || flow.models.len() > 1) {
            return None;
        }

        let logit_of = |points: f64| own.offset + points / own.points_per_logit;
        let score = &flow.score;
        let thresholds = score.levels.probabilities().or_else(|| {
            let starts = score.levels.points().filter(|_| is_scaled)?;
            let starts = [starts.medium, starts.high, starts.critical];
            // The flow rounds points, so a level begins half a point early.
            let logits =
                starts.map(|start| logit_of(f64::from(start) - f64::from(score.base) - 0.5));
            Some(logits.map(|logit| 1.0 / (1.0 + (-logit).exp())))
        })?;

        let outcomes = [Level::Low, Level::Medium, Level::High, Level::Critical]
            .map(|level| score.outcomes.get(&level).copied().unwrap_or(Outcome::Approve));
        let scale = is_scaled.then(|| Scale {
            points_per_logit: own.points_per_logit,
            lowest: logit_of(-f64::from(own.points_max)),
            highest: logit_of(f64::from(own.points_max)),
        });
        Some(Self { thresholds, outcomes, scale })
    }

    /// Returns whether the flow accepts any ascending probabilities as its levels.
    pub(crate) const fn can_move(&self) -> bool {
        self.scale.is_none()
    }

    pub(crate) const fn with_thresholds(self, thresholds: [f64; 3]) -> Self {
        Self { thresholds, ..self }
    }

    /// Returns the outcome of a row at a probability.
    pub(crate) fn decide(&self, risk: f64, context: &RowContext) -> Outcome {
        let starts = self.thresholds.map(logit);
        let scale = self.scale.unwrap_or_else(|| Scale::between(starts));

        let of_model = logit(risk).max(scale.lowest).min(scale.highest);
        let total = of_model + f64::from(context.rule_points) / scale.points_per_logit;
        let level = starts.iter().filter(|start| total >= **start).count();
        self.outcomes[level].max(context.rule_outcome)
    }
}

impl Scale {
    /// Returns the scale that puts these logits at the usual scores of their levels.
    fn between([medium, _, critical]: [f64; 3]) -> Self {
        let usual = LevelThresholds::default();
        let points = f64::from(usual.critical - usual.medium);
        let points_per_logit = points / (critical - medium).max(1.0);
        Self { points_per_logit, lowest: f64::MIN, highest: f64::MAX }
    }
}

pub fn odds(probability: f64) -> f64 {
    let probability = probability.clamp(PROBABILITY_MIN, 1.0 - PROBABILITY_MIN);
    probability / (1.0 - probability)
}

fn logit(probability: f64) -> f64 {
    odds(probability).ln()
}
