//! The looks of group-sequential and fixed tests.
//!
//! Each metric has its own looks, because metrics mature at different times. A look gives a repeated
//! p-value: the smallest level whose bound the statistic crosses (Jennison and Turnbull 2000,
//! chapter 9). Holm's method stays valid on these (Maurer and Bretz 2013).

use verdict_config::definition::AnalysisMethod;
use verdict_stats::testing::{Sides, Spending, normal_critical, normal_tail, sequential_bounds};

use super::{Analysis, correction, finite};
use crate::history::{Evidence, Looks};
use crate::plan::{self, MetricTest};
use crate::result::PlannedLook;

impl Analysis<'_> {
    /// Returns the planned units and the number of looks; `None` for an always-valid test.
    pub(super) fn schedule(&self, test: &MetricTest<'_>) -> Option<(u64, u8)> {
        let plan = &self.design.experiment.analysis;
        let looks = match test.method {
            AnalysisMethod::AlwaysValid => return None,
            AnalysisMethod::GroupSequential => plan.looks.max(1),
            AnalysisMethod::Fixed => 1,
        };
        Some((plan.units?.max(1), looks))
    }

    fn units_at_last_look(&self, test: &MetricTest<'_>) -> u64 {
        let last = self.history.looks.get(&test.key()).and_then(|looks| looks.taken.last());
        last.map_or(0, |look| look.units)
    }

    /// Returns the mature units from which the next look is due, if the plan has one left.
    pub(super) fn next_look(&self, test: &MetricTest<'_>) -> Option<u64> {
        let (planned, looks) = self.schedule(test)?;
        let (planned, looks) = (u128::from(planned), u128::from(looks));
        let last = self.units_at_last_look(test);
        (1..=looks).map(|look| (planned * look).div_ceil(looks) as u64).find(|units| *units > last)
    }

    /// Returns whether a look is due and can test an arm.
    pub(super) fn is_look_due(&self, test: &MetricTest<'_>) -> bool {
        self.next_look(test).is_some_and(|next| self.mature_units(test.position) >= next)
            && self.has_arrived(test.position)
            && self.estimates(test).pairs.iter().any(|pair| pair.guarded().is_ok())
    }

    /// Returns whether a group-sequential test has ended before its last look, and has all its units.
    pub(super) fn is_stopped_early(&self, test: &MetricTest<'_>) -> bool {
        test.method == AnalysisMethod::GroupSequential
            && self.has_ended()
            && self.next_look(test).is_some()
            && !self.awaits_maturity(test)
    }

    /// Returns the looks of a test with one more, if that is due.
    pub(super) fn take_look(&self, test: &MetricTest<'_>) -> Option<Looks> {
        let (planned, _) = self.schedule(test).filter(|_| self.is_look_due(test))?;
        let plan = &self.design.experiment.analysis;
        let mut looks = self.history.looks.get(&test.key()).cloned().unwrap_or_default();
        let units = self.mature_units(test.position);
        let fraction = units as f64 / planned as f64;
        let has_lost_rows = self.coverage.losses.iter().any(|loss| !loss.shards.is_empty());
        let boundary = Boundary {
            fractions: looks.taken.iter().map(|look| look.fraction).chain([fraction]).collect(),
            spending: plan::spending(plan),
            // The labels of classes do not grow in step with the units.
            is_brownian: !self.slices.is_weighted() && !has_lost_rows && !test.judges_classes,
        };
        let bound = boundary.bound(plan.alpha);
        looks.taken.push(PlannedLook { at: self.now, units, fraction, bound });

        let corrected_alpha = plan::comparison_alpha(self.design);
        let critical = boundary.bound(corrected_alpha);
        let is_only_look = looks.taken.len() == 1 && fraction >= 1.0;
        let curve = (!is_only_look).then(|| boundary.curve([plan.alpha, corrected_alpha]));
        let estimates = self.estimates(test);
        let dunnett = correction::dunnett(plan.correction, &estimates).filter(|_| is_only_look);
        looks.evidence.resize(estimates.pairs.len(), None);
        for (stored, pair) in looks.evidence.iter_mut().zip(&estimates.pairs) {
            let Ok(difference) = pair.guarded() else { continue };
            let z = test.distance(difference.value).abs() / difference.standard_error();
            let p_value = 2.0 * normal_tail(curve.as_ref().map_or(z, |curve| invert(curve, z)));
            if stored.is_none_or(|stored| stored.p_value >= p_value.min(plan.alpha)) {
                *stored = Some(Evidence {
                    look: Some(looks.taken.len()),
                    estimate: difference.value,
                    half_width: critical.map(|critical| critical * difference.standard_error()),
                    p_value,
                    p_dunnett: dunnett.as_ref().map(|dunnett| dunnett.p_value(z)),
                });
            }
        }
        Some(looks)
    }
}

/// The bound of the newest look, as a function of the level.
struct Boundary {
    fractions: Vec<f64>,
    spending: Spending,
    /// Whether the fractions give the correlation of the looks.
    is_brownian: bool,
}

impl Boundary {
    /// Returns the bound of z. If the correlation is unknown, the look is a plain test at the alpha
    /// that it adds. By the union bound, that holds for any correlation.
    fn bound(&self, alpha: f64) -> Option<f64> {
        if self.is_brownian {
            let bounds = sequential_bounds(&self.fractions, alpha, self.spending, Sides::Two);
            return finite(bounds.ok()?.pop()?);
        }
        let mut spent = self
            .fractions
            .iter()
            .rev()
            .map(|fraction| self.spending.spent(alpha / 2.0, fraction.min(1.0)));
        finite(normal_critical(spent.next()? - spent.next().unwrap_or(0.0)))
    }

    /// Returns the bound for a grid of levels, each as the z of a single test, ascending. The curve
    /// is almost straight, and all arms share it. It is exact at `levels`.
    fn curve(&self, levels: [f64; 2]) -> Vec<(f64, f64)> {
        let grid = (3..=28).map(|step| f64::from(step) / 4.0);
        let mut grid: Vec<f64> =
            grid.chain(levels.map(|level| normal_critical(level / 2.0))).collect();
        grid.sort_by(f64::total_cmp);
        grid.into_iter().filter_map(|z| Some((z, self.bound(2.0 * normal_tail(z))?))).collect()
    }
}

/// Returns the z of the level whose bound is `statistic`. Beyond the grid it errs towards 0.
fn invert(curve: &[(f64, f64)], statistic: f64) -> f64 {
    let (crossed, rest) =
        curve.split_at(curve.iter().take_while(|(_, bound)| *bound <= statistic).count());
    match (crossed.last(), rest.first()) {
        (Some((low, below)), Some((high, above))) => {
            low + (high - low) * (statistic - below) / (above - below)
        }
        (Some((last, _)), None) => *last,
        (None, _) => 0.0,
    }
}
