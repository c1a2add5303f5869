//! Allocation by Thompson sampling: the weights of the next slice.
//!
//! Thompson (1933) gives each arm its probability to be best. This module integrates that probability
//! and draws nothing, so every leader computes the same slice.

use verdict_config::TimestampMs;
use verdict_config::definition::{ExperimentState, Slice};
use verdict_config::flags::Percent;

use crate::analysis::Analysis;
use crate::coverage::Coverage;
use crate::design::Design;
use crate::history::History;
use crate::plan::UNITS_MIN;
use crate::result::{MetricRole, RecommendedAction};
use crate::summary::Summary;

/// The sum of a new slice's weights. Every floor is a whole number of these.
pub const WEIGHTS_TOTAL: u32 = Percent::ALL.positions();

/// The reason why no slice opens now.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Wait {
    /// The experiment is not running, or lacks `automatic` or a metric.
    #[error("the experiment is not running with automatic allocation and a metric")]
    NotAutomatic,
    /// The allocation has reached `automatic.until`.
    #[error("the allocation has reached its end")]
    Complete,
    /// A health check failed, or every arm is worse than the control.
    #[error("{0}")]
    Blocked(String),
    /// An arm has too few mature units, or the metric has no values.
    #[error("the arm {0} has too few mature units or values")]
    TooFewUnits(String),
}

/// Returns the next slice. The caller checks `automatic.every`.
///
/// Each arm gets the floor, and of the rest its probability to be best on the primary metric. An arm
/// that fails a guardrail gets only the floor.
///
/// # Errors
/// The reason to wait.
pub fn next_slice(
    design: &Design,
    summary: &Summary,
    coverage: &Coverage,
    history: &History,
    now: TimestampMs,
) -> Result<Slice, Wait> {
    let experiment = &design.experiment;
    let is_running = experiment.state == ExperimentState::Running;
    let automatic =
        experiment.automatic.as_ref().filter(|_| is_running).ok_or(Wait::NotAutomatic)?;
    let open = experiment.slices.last().map_or(0, |slice| slice.until.positions());
    let end = (open + automatic.step.positions()).min(automatic.until.positions());
    let until = Percent::new(f64::from(end) / 1_000.0).ok().filter(|_| end > open);
    let until = until.ok_or(Wait::Complete)?;

    let result = Analysis::new(design, summary, coverage, history, now).result();
    let action = result.recommendation.action;
    if matches!(action, RecommendedAction::Blocked | RecommendedAction::KeepControl) {
        return Err(Wait::Blocked(result.recommendation.sentence));
    }
    let primary = result.metrics.iter().find(|metric| metric.role == MetricRole::Primary);
    let primary = primary.ok_or(Wait::NotAutomatic)?;
    let has_values = primary.arms.iter().any(|arm| arm.sums.sum_squares > 0.0);
    let mut chances = Vec::new();
    for arm in &primary.arms {
        let is_ready = has_values && arm.sums.n >= automatic.units_min.max(UNITS_MIN);
        let chance = arm.probability_best.filter(|_| is_ready);
        let chance = chance.ok_or_else(|| Wait::TooFewUnits(arm.arm.clone()))?;
        // If a harmful arm is certainly the best, the others share the slice equally.
        let is_harmful = result.failed_guardrail(&arm.arm).is_some();
        chances.push(if is_harmful { 0.0 } else { chance.max(1e-9) });
    }
    Ok(Slice { until, weights: apportion(&chances, automatic.floor.positions()) })
}

/// Rounds the cumulative shares, so that the weights have the exact sum.
fn apportion(chances: &[f64], floor: u32) -> Vec<u32> {
    let arms = chances.len().max(1) as u32;
    let floor = floor.max(1).min(WEIGHTS_TOTAL / arms);
    let (free, sum) = (f64::from(WEIGHTS_TOTAL - floor * arms), chances.iter().sum::<f64>());
    let (mut cumulative, mut assigned) = (0.0, 0);
    let weight = |chance: &f64| {
        cumulative += chance;
        let end = (free * cumulative / sum).round() as u32;
        floor + end.saturating_sub(std::mem::replace(&mut assigned, end))
    };
    chances.iter().map(weight).collect()
}
