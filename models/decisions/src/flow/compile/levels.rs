//! The thresholds of a flow's levels, which may be written as probabilities of its model.

use indexmap::IndexMap;
use verdict_config::Code;
use verdict_config::definition::{LevelThresholds, RiskModelDefinition};

use super::Compiler;
use crate::score::{SCORE_MAX, logit_points};

fn logit(probability: f64) -> f64 {
    (probability / (1.0 - probability)).ln()
}

impl Compiler<'_> {
    /// Returns the thresholds in points. It runs before the stages of the score, whose scale it may set.
    pub(super) fn levels(&mut self) -> LevelThresholds {
        let score = &self.definition.score;
        let found = match (score.levels.points(), score.levels.probabilities()) {
            (Some(points), _) => Ok(points),
            (None, Some(levels)) => convert(levels, score.base, &mut self.risk_definitions),
            (None, None) => Err(format!(
                "write three whole scores from 0 to {SCORE_MAX}, or three probabilities above 0 and \
                 below 1"
            )),
        };
        found.unwrap_or_else(|message| {
            self.fault(Code::InvalidValue, "score.levels", message);
            LevelThresholds::default()
        })
    }
}

/// Returns the score of each probability where no rule adds points.
fn convert(
    levels @ [medium, high, critical]: [f64; 3],
    base: i32,
    stages: &mut IndexMap<String, RiskModelDefinition>,
) -> Result<LevelThresholds, String> {
    if medium > high || high > critical {
        return Err("thresholds ascend: medium, high, critical".to_owned());
    }
    let is_alone = stages.len() == 1;
    let mut scoring = stages.values_mut().filter(|it| is_alone || it.points_per_logit != 0.0);
    let (Some(stage), None) = (scoring.next(), scoring.next()) else {
        return Err(
            "probabilities need exactly one model that gives points: write scores".to_owned()
        );
    };
    if stage.points_per_logit == 0.0 {
        // A stage without a scale gets the one that puts the levels near their usual scores.
        let usual = LevelThresholds::default();
        let width = (logit(critical) - logit(medium)).max(1.0);
        stage.points_per_logit = f64::from(usual.critical - usual.medium) / width;
        let above_base = f64::from(usual.medium) - f64::from(base);
        stage.offset = logit(medium) - above_base / stage.points_per_logit;
        stage.points_max = SCORE_MAX;
    }
    let points = levels.map(|it| logit_points(it, stage.points_per_logit, stage.offset, i32::MAX));
    let is_reached = |points: &i32| {
        (1_i32.saturating_sub(stage.points_max)..=stage.points_max).contains(points)
            && (1..=SCORE_MAX).contains(&base.saturating_add(*points))
    };
    if stage.points_per_logit < 0.0 || !points.iter().all(is_reached) {
        return Err(format!(
            "these probabilities are {points:?} points of the model, which its scale cannot tell \
             apart within points_max and scores from 1 to {SCORE_MAX}: remove points_per_logit and \
             offset, and the flow chooses a scale"
        ));
    }
    let [medium, high, critical] = points.map(|points| base + points);
    Ok(LevelThresholds { medium, high, critical })
}
