//! The power reached and the days to go.
//!
//! Power is for the planned effect at the observed variance. Power for the observed effect would only
//! restate the p-value (Hoenig and Heisey 2001).

use verdict_config::definition::{ExperimentState, MetricDefinition};

use super::estimates::{MetricEstimates, Pair};
use super::{Analysis, finite};
use crate::plan::{self, MetricTest};
use crate::result::{MetricResult, MetricRole, PlanProgress};

const DAY_MS: f64 = verdict_config::time::DAY_MS as f64;
/// The time over which the rate of new units is measured. A week evens out the weekdays.
const RATE_PERIOD_MS: f64 = 7.0 * DAY_MS;

impl Analysis<'_> {
    /// Sets the progress of every comparison, and returns that of the primary metric.
    pub(super) fn add_progress(
        &self,
        estimates: &[MetricEstimates<'_>],
        metrics: &mut [MetricResult],
    ) -> PlanProgress {
        let plan = &self.design.experiment.analysis;
        let reason = Some("the experiment has no metric".to_owned());
        let mut progress = PlanProgress { reason, ..PlanProgress::default() };
        for (estimates, metric) in estimates.iter().zip(metrics) {
            let test = &estimates.test;
            let planned = plan.units.or_else(|| self.units_needed(estimates));
            let planned = planned.or(progress.units_planned);
            let days =
                planned.ok_or("the plan has no units").and_then(|units| self.days(test, units));
            for (pair, comparison) in estimates.pairs.iter().zip(&mut metric.comparisons) {
                comparison.power_reached = self.power(test, pair);
                comparison.days_to_go = days.ok();
            }
            if test.role != MetricRole::Primary {
                continue;
            }
            let powers = metric.comparisons.iter().filter_map(|each| each.power_reached);
            let power_reached = powers.reduce(f64::min);
            let without_power =
                power_reached.is_none().then(|| match test.planned_distance(plan) {
                    Some(_) => "the data give no variance yet",
                    None => "the plan has no effect",
                });
            let reasons: Vec<&str> = without_power.into_iter().chain(days.err()).collect();
            progress = PlanProgress {
                units_mature: self.mature_units(test.position),
                units_planned: planned,
                from_observed_variance: plan.units.is_none() && power_reached.is_some(),
                power_reached,
                days_to_go: days.ok(),
                reason: (!reasons.is_empty()).then(|| reasons.join(", and ")),
            };
        }
        progress
    }

    fn power(&self, test: &MetricTest<'_>, pair: &Pair) -> Option<f64> {
        let distance = test.planned_distance(&self.design.experiment.analysis)?;
        let difference = pair.guarded().ok()?;
        let method = plan::corrected(self.design, test.method).ok()?;
        method.power(distance, difference.variance, difference.units as f64).ok()
    }

    /// Returns the units that the weakest comparison needs, at the observed variance if there is one.
    fn units_needed(&self, estimates: &MetricEstimates<'_>) -> Option<u64> {
        let (plan, test) = (&self.design.experiment.analysis, &estimates.test);
        let distance = test.planned_distance(plan)?;
        let differences = estimates.pairs.iter().filter_map(|pair| pair.guarded().ok());
        let Some(weakest) =
            differences.max_by(|one, other| one.variance.total_cmp(&other.variance))
        else {
            return plan::check_power(self.design).ok()?.units_needed;
        };
        let (method, units) =
            (plan::corrected(self.design, test.method).ok()?, weakest.units as f64);
        let needed = method.units_needed(distance, weakest.variance * units, plan.power).ok()?;
        Some((needed / units * self.mature_units(test.position) as f64).ceil() as u64)
    }

    /// Returns the days until the last planned unit is mature. After a stop, no more units come.
    fn days(&self, test: &MetricTest<'_>, planned: u64) -> Result<f64, &'static str> {
        let wanted = if self.has_ended() { planned.min(self.units) } else { planned };
        if self.mature_units(test.position) >= wanted {
            return Ok(0.0);
        }
        let period = self.summary.health.period;
        let (first, last) = period.first_ms.zip(period.last_ms).ok_or("no unit is exposed yet")?;
        let points = self.history.timeline.iter().map(|point| (point.at.0.min(last), point.units));
        let growth = [(first, 0)].into_iter().chain(points).chain([(last, self.units)]);
        let growth = growth.map(|(at, units)| (at as f64, units as f64));
        let now = self.now.0 as f64;
        let exposed_at = if wanted <= self.units {
            interpolate(growth.map(|(at, units)| (units, at)), wanted as f64)
        } else if self.why_closed().is_some() {
            return Err("no new units arrive");
        } else if self.design.experiment.state == ExperimentState::Running {
            let since = (now - RATE_PERIOD_MS).max(first as f64);
            let rate = (self.units as f64 - interpolate(growth, since)) / (now - since);
            let rate = finite(rate).filter(|rate| *rate > 0.0).ok_or("no new units arrive")?;
            now + (wanted - self.units) as f64 / rate
        } else {
            return Err("the experiment is not running");
        };
        Ok((exposed_at + self.maturity_ms(test.metric) as f64 - now).max(0.0) / DAY_MS)
    }

    pub(super) fn maturity_ms(&self, metric: &MetricDefinition) -> i64 {
        let sources = [&metric.source].into_iter().chain(&metric.denominator);
        let labels = sources.filter_map(|source| self.design.labels.get(source.label.as_ref()?));
        let delay = labels.map(|label| label.mature_after.0).max().unwrap_or(0);
        metric.window.unwrap_or_default().0.saturating_add(delay)
    }
}

/// Returns `y` where a line through the points `(x, y)` first reaches `at`, or at its nearest end.
fn interpolate(mut points: impl Iterator<Item = (f64, f64)>, at: f64) -> f64 {
    let mut before = points.next().unwrap_or_default();
    if at > before.0 {
        for (x, y) in points {
            if x >= at {
                return before.1 + (y - before.1) * (at - before.0) / (x - before.0);
            }
            before = (x, y);
        }
    }
    before.1
}
