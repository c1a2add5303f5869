//! The planned tests of all metrics, guardrails and arms, corrected as one family.
//!
//! Each test is two-sided, against zero or against the margin. So one p-value can prove either
//! non-inferiority or harm, and each direction has half of alpha.

use verdict_config::definition::{AnalysisMethod, Direction, MetricType};
use verdict_stats::testing::{Estimate, Undefined};

use super::estimates::{MetricEstimates, Pair};
use super::{Analysis, correction, finite};
use crate::history::Evidence;
use crate::plan::{self, MetricTest, UNITS_MIN};
use crate::result::{MetricResult, MetricRole, PlannedTest, TestFinding};

/// The relative error of an order statistic of a histogram.
const QUANTILE_ERROR: f64 = 1.0 / 128.0;

/// One comparison before the correction.
struct Tested<'a> {
    test: &'a MetricTest<'a>,
    /// The evidence that decides, or the reason why there is none.
    evidence: Result<Evidence, String>,
    /// The evidence that has the interval until a look decides.
    present: Option<Evidence>,
}

impl Analysis<'_> {
    pub(super) fn add_planned_tests(
        &self,
        estimates: &[MetricEstimates<'_>],
        metrics: &mut [MetricResult],
    ) {
        let plan = &self.design.experiment.analysis;
        let mut family = Vec::new();
        for (MetricEstimates { test, pairs, .. }, metric) in estimates.iter().zip(&mut *metrics) {
            let looks = self.history.looks.get(&test.key());
            metric.looks = looks.map(|looks| looks.taken.clone()).unwrap_or_default();
            let uncapped = self.uncapped_pairs(test);
            for (index, pair) in pairs.iter().enumerate() {
                let stored = looks.and_then(|looks| *looks.evidence.get(index)?);
                let stored =
                    stored.map(|stored| self.refutation(test, pair, &stored).unwrap_or(stored));
                let present = self.between_looks(test, pair, stored);
                // A team may stop when the numbers look good, and only this evidence allows for that.
                let at_stop = present.filter(|present| {
                    self.is_stopped_early(test)
                        && stored.is_none_or(|stored| {
                            stored.p_value > plan.alpha || present.p_value < stored.p_value
                        })
                });
                let own = at_stop.or(stored).map_or_else(|| self.evidence(test, pair), Ok);
                let hidden = uncapped.get(index).and_then(|it| self.harm_above_cap(test, it, &own));
                let hidden = hidden.or_else(|| self.quantile_at_cap(test, pair, &own).map(Err));
                let present = present.filter(|_| hidden.is_none());
                family.push(Tested { test, evidence: hidden.unwrap_or(own), present });
            }
        }
        let adjusted = [false, true].into_iter().flat_map(|is_default| {
            let tests = self.tests.iter().filter(|test| test.is_default == is_default).count();
            let members = family.iter().filter(|member| member.test.is_default == is_default);
            let p_values: Vec<_> = members
                .map(|member| member.evidence.as_ref().ok().map(|own| (own.p_value, own.p_dunnett)))
                .collect();
            correction::adjust(plan.correction, tests, &p_values)
        });
        let adjusted: Vec<f64> = adjusted.collect();

        let comparisons = metrics.iter_mut().flat_map(|metric| &mut metric.comparisons);
        for ((comparison, tested), adjusted) in comparisons.zip(family).zip(adjusted) {
            let Tested { test, evidence, present } = tested;
            let known = evidence.as_ref().ok().copied();
            let interval = |Evidence { estimate, half_width, .. }| {
                Some([estimate - half_width?, estimate + half_width?])
            };
            comparison.test = Some(PlannedTest {
                finding: match known {
                    None => TestFinding::Pending,
                    Some(_) if adjusted > plan.alpha => TestFinding::Undecided,
                    Some(known) if test.distance(known.estimate) < 0.0 => TestFinding::Worse,
                    Some(_) if test.margin.is_some() => TestFinding::NonInferior,
                    Some(_) => TestFinding::Better,
                },
                look: known.and_then(|known| known.look),
                estimate: known.map(|known| known.estimate),
                ci: present.or(known).and_then(interval),
                p_value: known.map(|known| known.p_value),
                p_adjusted: known.map(|_| adjusted),
                reason: evidence.err(),
            });
        }
    }

    /// Returns the always-valid evidence of a test that has looks left, unless a look has decided.
    /// Its interval holds at any time, so a stop does not change it.
    fn between_looks(
        &self,
        test: &MetricTest<'_>,
        pair: &Pair,
        look: Option<Evidence>,
    ) -> Option<Evidence> {
        let is_decided =
            look.is_some_and(|look| look.p_value <= plan::comparison_alpha(self.design));
        if is_decided || self.next_look(test).is_none() || !self.has_arrived(test.position) {
            return None;
        }
        self.always_valid(test, &pair.guarded().ok()?).ok()
    }

    /// Returns the present evidence, if it proves the opposite of a look. Late outcomes revise the
    /// data of a look, and harm can show after a guardrail's last one.
    fn refutation(&self, test: &MetricTest<'_>, pair: &Pair, look: &Evidence) -> Option<Evidence> {
        let present = self.always_valid(test, &pair.guarded().ok()?).ok()?;
        let alpha = plan::comparison_alpha(self.design);
        let is_harm = |evidence: &Evidence| test.distance(evidence.estimate) < 0.0;
        let is_reversal = look.p_value <= self.design.experiment.analysis.alpha
            && is_harm(look) != is_harm(&present);
        let is_new_harm =
            test.role == MetricRole::Guardrail && is_harm(&present) && look.p_value > alpha;
        (present.p_value <= alpha && (is_reversal || is_new_harm)).then_some(present)
    }

    /// Returns the evidence without the metric's cap, if that hides a proven loss. A single outlier
    /// also raises the variance, so it proves nothing and the cap still removes it.
    fn harm_above_cap(
        &self,
        test: &MetricTest<'_>,
        uncapped: &Pair,
        capped: &Result<Evidence, String>,
    ) -> Option<Result<Evidence, String>> {
        let alpha = plan::comparison_alpha(self.design);
        let is_harm = |it: &Evidence| self.proves_harm(test, it);
        let difference = uncapped.guarded().ok()?;
        if capped.as_ref().is_ok_and(is_harm) || test.distance(difference.value) >= 0.0 {
            return None;
        }
        let against_margin = self.always_valid(test, &difference).ok()?;
        if is_harm(&against_margin) {
            return Some(Ok(against_margin));
        }
        let against_zero = self.always_valid(&MetricTest { margin: None, ..*test }, &difference);
        let reason = "without the metric's cap the arm is worse, and may lose more than the margin";
        (against_zero.ok()?.p_value <= alpha).then(|| Err(reason.to_owned()))
    }

    /// Returns why a test is pending, if the cap of a quantile has lowered the side on which a higher
    /// value is a loss. The true loss can then have any size.
    fn quantile_at_cap(
        &self,
        test: &MetricTest<'_>,
        pair: &Pair,
        capped: &Result<Evidence, String>,
    ) -> Option<String> {
        let cap = test.metric.cap.filter(|_| test.metric.r#type == MetricType::Quantile)?;
        let side =
            if test.metric.direction == Direction::Decrease { pair.arm } else { pair.control };
        let is_at_cap = side.estimate.ok()?.value >= cap * (1.0 - QUANTILE_ERROR);
        let is_harm = capped.as_ref().is_ok_and(|it| self.proves_harm(test, it));
        let reason = "a quantile is at the metric's `cap`, which can hide a loss";
        (is_at_cap && !is_harm).then(|| reason.to_owned())
    }

    fn proves_harm(&self, test: &MetricTest<'_>, evidence: &Evidence) -> bool {
        test.distance(evidence.estimate) < 0.0
            && evidence.p_value <= plan::comparison_alpha(self.design)
    }

    /// Runs an always-valid test, or returns the reason why a test is pending.
    fn evidence(&self, test: &MetricTest<'_>, pair: &Pair) -> Result<Evidence, String> {
        if let Some(reason) = pair.missing_labels() {
            return Err(reason);
        }

        let difference = pair.guarded();
        if let Err(Undefined::EmptyArm | Undefined::TooFewUnits) = difference {
            let (arm, control) = (pair.arm.units, pair.control.units);
            let rule = if arm.min(control) < UNITS_MIN {
                format!("a test needs {UNITS_MIN} in each")
            } else {
                "that is too few for these weights or values".to_owned()
            };
            return Err(format!("the arms have {control} and {arm} mature units, and {rule}"));
        }
        // Without this, a guardrail with a misspelled outcome would pass.
        if !self.has_arrived(test.position) {
            return Err("no value of the metric has arrived".to_owned());
        }
        // Rules can give all units of an arm the same outcome, and the difference is then exact.
        if test.is_default
            && difference == Err(Undefined::ZeroVariance)
            && let Ok(exact) = pair.difference()
        {
            let estimate = exact.value;
            let p_value = if test.distance(estimate) < 0.0 { 0.0 } else { 1.0 };
            return Ok(Evidence {
                look: None,
                estimate,
                half_width: None,
                p_value,
                p_dunnett: None,
            });
        }
        // One value in all units shows no harm, though it cannot prove a margin.
        let is_constant = difference == Err(Undefined::ZeroVariance)
            && pair.difference().is_ok_and(|difference| difference.value == 0.0);
        let value = pair.control.estimate.ok().map(|estimate| estimate.value);
        if is_constant && value.is_some() && value == test.metric.cap {
            return Err(
                "both arms are at the metric's `cap`, which hides any difference".to_owned()
            );
        }
        if is_constant && test.role == MetricRole::Guardrail && test.margin.is_none() {
            let (estimate, p_value) = (0.0, 1.0);
            return Ok(Evidence {
                look: None,
                estimate,
                half_width: None,
                p_value,
                p_dunnett: None,
            });
        }
        let difference = difference.map_err(|reason| reason.to_string())?;
        if test.method == AnalysisMethod::AlwaysValid {
            return self.always_valid(test, &difference).map_err(|reason| reason.to_string());
        }
        Err(match self.next_look(test) {
            Some(units) if units > self.mature_units(test.position) => {
                format!("the test waits for {units} mature units")
            }
            Some(_) => "the next checkpoint with current and healthy data takes a look".to_owned(),
            None => "the arm had too few units at the last look".to_owned(),
        })
    }

    /// Tests the present data. A running minimum would be valid for data that only grow, but late
    /// outcomes revise them.
    fn always_valid(
        &self,
        test: &MetricTest<'_>,
        difference: &Estimate,
    ) -> Result<Evidence, Undefined> {
        let sequence = plan::always_valid(self.design)?;
        let shifted = Estimate { value: test.distance(difference.value), ..*difference };
        let corrected = sequence.at_level(plan::comparison_alpha(self.design))?;
        let critical = corrected.critical_value(difference.units as f64);
        Ok(Evidence {
            look: None,
            estimate: difference.value,
            half_width: finite(critical * difference.standard_error()),
            p_value: sequence.test(&shifted)?.p_value,
            p_dunnett: None,
        })
    }
}
