//! The numbers that describe a metric and never decide.

use verdict_config::definition::Direction;
use verdict_stats::testing::{
    Beta, Chance, Estimate, Proportion, Undefined, best_of, beta_chance, newcombe_interval,
    normal_chance, relative_lift, t_interval, t_test, two_proportion_z,
};

use super::Analysis;
use super::estimates::{MetricEstimates, Pair};
use crate::plan;
use crate::result::{AnytimeInterval, ArmComparison, ArmValue, MetricResult, PosteriorOdds};

impl Analysis<'_> {
    pub(super) fn describe(&self, estimates: &MetricEstimates<'_>) -> MetricResult {
        let test = &estimates.test;
        let arms = chances(estimates).into_iter().enumerate().map(|(arm, chance)| {
            let (sums, slices) = estimates.sums[arm].clone();
            let estimate = estimates.arms[arm].estimate.ok();
            ArmValue {
                arm: self.arm_name(arm).to_owned(),
                sums,
                slices,
                value: estimate.map(|estimate| estimate.value),
                standard_error: estimate.map(|estimate| estimate.standard_error()),
                accuracy: estimates.arms[arm].accuracy,
                probability_best: chance.map(|chance| chance.chance_to_win),
                expected_loss: chance.map(|chance| chance.expected_loss),
            }
        });
        let comparisons = estimates.pairs.iter().zip(1..).map(|(pair, arm)| {
            let mut comparison = ArmComparison {
                arm: self.arm_name(arm).to_owned(),
                n_control: pair.control.units,
                n_arm: pair.arm.units,
                bayes: posterior(estimates, pair).ok(),
                ..ArmComparison::default()
            };
            let undefined = self.compare(pair, &mut comparison).err();
            let reason = pair.missing_labels().or_else(|| undefined.map(|cause| cause.to_string()));
            ArmComparison { reason, ..comparison }
        });
        MetricResult {
            metric: test.metric.metric.clone(),
            role: test.role,
            r#type: test.metric.r#type,
            direction: test.metric.direction,
            method: test.method,
            margin: test.margin,
            cuped_theta: estimates.theta,
            winsorized_at: estimates.cap,
            looks: Vec::new(),
            arms: arms.collect(),
            comparisons: comparisons.collect(),
        }
    }

    /// Fills in the numbers that are defined, and returns the reason for the first that is not.
    fn compare(&self, pair: &Pair, comparison: &mut ArmComparison) -> Result<(), Undefined> {
        let alpha = self.design.experiment.analysis.alpha;
        let difference = pair.difference()?;
        comparison.estimate = Some(difference.value);
        comparison.standard_error = Some(difference.standard_error());
        let lift = relative_lift(&pair.control.estimate?, &pair.arm.estimate?);
        comparison.relative = lift.ok().map(|lift| lift.value);
        comparison.relative_ci = lift.and_then(|lift| t_interval(&lift, alpha)).ok();
        let (test, interval) = match pair.control.proportion.zip(pair.arm.proportion) {
            Some((control, arm)) => {
                (two_proportion_z(control, arm), newcombe_interval(control, arm, alpha))
            }
            None => (t_test(&difference), t_interval(&difference, alpha)),
        };
        comparison.ci = interval.ok();
        comparison.statistic = Some(test?.statistic);
        comparison.p_value = Some(test?.p_value);
        let (sequence, guarded) = (plan::always_valid(self.design)?, pair.guarded()?);
        let (p_value, ci) = (sequence.test(&guarded)?.p_value, sequence.interval(&guarded)?);
        comparison.anytime = Some(AnytimeInterval { p_value, ci });
        lift.map(drop)
    }
}

fn oriented(estimate: Estimate, direction: Direction) -> Estimate {
    if direction == Direction::Increase { estimate } else { estimate.negated() }
}

/// Compares beta posteriors of plain rates, and else normal ones. Segments always take the normal
/// ones, because a result can have tens of thousands.
fn posterior(estimates: &MetricEstimates<'_>, pair: &Pair) -> Result<PosteriorOdds, Undefined> {
    let (direction, difference) = (estimates.test.metric.direction, pair.difference()?);
    let beta = |Proportion { successes, units }| {
        let is_good = direction == Direction::Increase;
        let successes = if is_good { successes } else { units.saturating_sub(successes) };
        Beta::posterior(Proportion { successes, units })
    };
    let chance = match pair.control.proportion.zip(pair.arm.proportion) {
        Some((control, arm)) if !estimates.is_segment => beta_chance(beta(control)?, beta(arm)?),
        _ => normal_chance(&oriented(difference, direction)),
    }?;
    Ok(PosteriorOdds { chance_to_win: chance.chance_to_win, expected_loss: chance.expected_loss })
}

/// Returns each arm's probability to be the best of those that have an estimate.
fn chances(estimates: &MetricEstimates<'_>) -> Vec<Option<Chance>> {
    let direction = estimates.test.metric.direction;
    let arms = || estimates.common.iter().map(|sample| sample.guarded().ok());
    let known: Vec<_> = arms().flatten().map(|estimate| oriented(estimate, direction)).collect();
    let chances = if known.len() < 2 { None } else { best_of(&known).ok() };
    let mut chances = chances.into_iter().flatten();
    arms().map(|estimate| estimate.and_then(|_| chances.next())).collect()
}
