//! The health checks, and the counts of everything that was left out.
//!
//! The checks run at every checkpoint. So the statistical ones are always valid: each raises a false
//! alarm in at most one of 1,000 experiments, however long these run.

use verdict_config::TimestampMs;
use verdict_config::definition::{DecisionValue, MetricDefinition, Silence};
use verdict_stats::testing::SAMPLE_RATIO_ALARM;

use super::Analysis;
use crate::coverage::NodeCoverage;
use crate::history::LastArrival;
use crate::plan;
use crate::report::text::p_value;
use crate::result::HealthCheckStatus::{self, Failed, Passed, Skipped, Warning};
use crate::result::{ExcludedCount, HealthCheck, HealthCheckKind, SampleRatio};
use crate::summary::Selection;

/// The p-value below which the covariates of the arms differ.
const IMBALANCE_ALARM: f64 = 0.001;
/// The share of faulty units or events that only warns. Such counts never shrink, so a single one
/// would block an experiment for ever.
const FAULTY_SHARE_MAX: f64 = 0.001;
/// The shortest and the longest silence after which a metric counts as stopped.
const SILENCE_MS: [i64; 2] = [15 * 60_000, 8 * 86_400_000];
/// The number of values that must be missing in that silence.
const MISSING_VALUES_MIN: f64 = 30.0;
/// The lag of a node from which its check fails.
const LAG_MS_MAX: i64 = 60_000;

type Finding = (HealthCheckStatus, String);

impl Analysis<'_> {
    /// Runs all checks. That of the nodes is first, because missing data can fail the others.
    pub(super) fn health(&self, srm: &SampleRatio) -> Vec<HealthCheck> {
        let counts = &self.summary.health;
        let unlike = counts.exposures_unlike_assignment.saturating_add(counts.units_unplaced);
        let findings = [
            (HealthCheckKind::Nodes, self.check_nodes()),
            (HealthCheckKind::SampleRatio, self.check_sample_ratio(srm)),
            (
                HealthCheckKind::MultipleArms,
                check_share(counts.units_in_two_arms, self.units, "units saw more than one arm"),
            ),
            (
                HealthCheckKind::Assignment,
                check_share(unlike, counts.exposures, "exposures differ from the assignment"),
            ),
            (HealthCheckKind::PrePeriod, self.check_pre_period()),
            (HealthCheckKind::MetricArrival, self.check_arrivals()),
        ];
        findings.map(|(check, (status, detail))| HealthCheck { check, status, detail }).into()
    }

    /// Returns the time for which the summary may lack the events of a node.
    pub(super) fn lag_ms(&self, node: &NodeCoverage) -> i64 {
        let as_of = node.as_of.max(self.design.experiment.started_at).unwrap_or_default();
        if node.behind { self.coverage.at.0.saturating_sub(as_of.0) } else { 0 }
    }

    fn check_nodes(&self) -> Finding {
        let coverage = self.coverage;
        let lags = |node| self.lag_ms(node) > LAG_MS_MAX;
        let mut findings = Vec::new();
        for node in coverage.nodes.iter().filter(|node| !node.reported || lags(node)) {
            let fault = if node.reported { "is over a minute behind" } else { "did not report" };
            findings.push((Failed, format!("node {} {fault}", node.node_id)));
        }
        let shards = [(&coverage.missing_shards, "missing"), (&coverage.moving_shards, "moving")];
        for (shards, state) in shards.into_iter().filter(|(shards, _)| !shards.is_empty()) {
            findings.push((Failed, format!("{} of the shards are {state}", shards.len())));
        }
        let counts = &self.summary.health;
        if let dropped @ 1.. = counts.events_dropped {
            let detail = format!("full nodes dropped {dropped} events (see experiments.rows_max)");
            findings.push((share_status(dropped, counts.exposures), detail));
        }
        findings.extend(coverage.losses.iter().map(|loss| (Warning, loss.to_string())));
        combine(findings, "all nodes and shards report")
    }

    fn check_sample_ratio(&self, srm: &SampleRatio) -> Finding {
        let arms = self.slices.arm_units(&self.design.experiment);
        let deviations = arms.iter().map(|arm| {
            ((arm.units as f64 - arm.expected).abs() / arm.expected.max(1.0).sqrt(), arm)
        });
        let worst = deviations.max_by(|one, other| one.0.total_cmp(&other.0));
        let (Some(anytime), Some((_, arm))) = (srm.anytime_p_value, worst) else {
            return (Skipped, "no unit is exposed".to_owned());
        };
        let evidence = format!(
            "{} has {} units where {:.0} are expected (always-valid p {})",
            arm.arm,
            arm.units,
            arm.expected,
            p_value(anytime)
        );
        if anytime < SAMPLE_RATIO_ALARM {
            (Failed, format!("the sample ratio does not match the weights, and {evidence}"))
        } else if srm.p_value.is_some_and(|plain| plain < SAMPLE_RATIO_ALARM) {
            (Warning, format!("the sample ratio is unusual, and {evidence}"))
        } else {
            (Passed, "the units of the arms match their weights".to_owned())
        }
    }

    fn check_pre_period(&self) -> Finding {
        let (mut found, mut comparisons) = (Vec::new(), 0.0);
        for test in self.tests.iter().filter(|test| test.metric.covariate.is_some()) {
            for (pair, arm) in self.covariate_pairs(test).iter().zip(1..) {
                comparisons += 1.0;
                let run = || plan::always_valid(self.design)?.test(&pair.guarded()?);
                found.extend(run().map(|result| (result.p_value, &test.metric.metric, arm)));
            }
        }
        match found.into_iter().min_by(|one, other| one.0.total_cmp(&other.0)) {
            None if comparisons == 0.0 => (Skipped, "no metric has a covariate".to_owned()),
            None => (Skipped, "the covariates have too few values".to_owned()),
            Some((smallest, metric, arm)) if smallest * comparisons < IMBALANCE_ALARM => {
                let detail = format!(
                    "{} differed from the control before the exposure, in the covariate of {metric} \
                     (always-valid p {})",
                    self.arm_name(arm),
                    p_value(smallest * comparisons)
                );
                (Failed, detail)
            }
            Some(_) => (Passed, "the arms were alike before the exposure".to_owned()),
        }
    }

    fn check_arrivals(&self) -> Finding {
        if self.tests.is_empty() || self.units == 0 {
            return (Skipped, "no value is expected".to_owned());
        }
        let findings = self.tested_metrics().iter().enumerate().filter_map(|(position, metric)| {
            let name = &metric.metric;
            if !self.has_arrived(position) {
                return Some((Warning, format!("no value of {name} has ever arrived")));
            }
            if self.tolerates_gaps(metric) {
                return None;
            }
            let (last, counts) = (self.last_arrival(position)?, &self.summary.health);
            let silence = counts.period.last_ms?.saturating_sub(last.quiet_since_ms?);
            let rate = self.summary.arrivals.get(position)?.count as f64 / last.exposures as f64;
            let missing = rate * counts.exposures.saturating_sub(last.exposures) as f64;
            let usual = last.gap_ms.saturating_mul(2).clamp(SILENCE_MS[0], SILENCE_MS[1]);
            (silence > usual && missing >= MISSING_VALUES_MIN).then(|| {
                let at = TimestampMs(last.at_ms);
                (
                    Failed,
                    format!("{name} stopped arriving at {at} and lacks about {missing:.0} values"),
                )
            })
        });
        let late = self.late_metrics().map(|name| {
            let detail = format!(
                "{name} was added after the start, and lacks earlier values unless a metric read \
                 them or you sent them again"
            );
            (Warning, detail)
        });
        combine(findings.chain(late).collect(), "the values of all metrics arrive")
    }

    /// Returns whether missing labels only widen a metric's range, as when reviewers go home.
    fn tolerates_gaps(&self, metric: &MetricDefinition) -> bool {
        let label = metric.source.label.as_ref().and_then(|name| self.design.labels.get(name));
        self.design.class_metrics.contains(&metric.metric)
            && label.is_some_and(|label| label.silence == Silence::Unknown)
    }

    /// Returns the metrics that were added after units had been exposed. Nodes collect outcomes and
    /// fields only while a metric reads them, so earlier units may look as if they had none.
    pub(super) fn late_metrics(&self) -> impl Iterator<Item = &str> {
        let is_always_collected = |metric: &MetricDefinition| {
            metric.sources().all(|(_, source)| {
                source.decision.is_some_and(|value| value != DecisionValue::Amount)
            })
        };
        let is_late = |name: &&str| {
            let last = self.history.last.as_ref();
            self.history.late_metrics.contains(*name)
                || last.is_some_and(|last| last.metrics.iter().all(|known| known.metric != *name))
        };
        let metrics = self.design.metrics.iter().filter(move |metric| !is_always_collected(metric));
        metrics.map(|metric| metric.metric.as_str()).filter(is_late)
    }

    /// Returns whether a metric ever received a value that it can use.
    pub(super) fn has_arrived(&self, metric: usize) -> bool {
        let events = self.summary.arrivals.get(metric).copied().unwrap_or_default();
        // `wrong_type` includes a ratio's denominator, so it can outnumber good values.
        let cells = self.summary.select(Selection::default());
        let mut cells = cells.filter_map(|(_, cell)| cell.metrics.get(metric));
        events.count > events.wrong_type
            || (events.count > 0 && cells.any(|cell| cell.sums.sum_y() != 0.0))
    }

    /// Updates the stored last arrival of a metric. The longest gap lets a daily batch pass.
    pub(super) fn last_arrival(&self, metric: usize) -> Option<LastArrival> {
        let (period, counts) = (self.summary.arrivals.get(metric)?.period, &self.summary.health);
        let (at_ms, exposures) = (period.last_ms?, counts.exposures);
        let gap_ms = match self.history.arrivals.get(&self.design.metrics.get(metric)?.metric) {
            Some(last) if last.at_ms >= at_ms => {
                let newest = counts.period.last_ms.filter(|_| exposures > last.exposures);
                return Some(LastArrival {
                    quiet_since_ms: last.quiet_since_ms.or(newest),
                    ..*last
                });
            }
            Some(last) => {
                last.gap_ms.max(at_ms.saturating_sub(last.quiet_since_ms.unwrap_or(at_ms)))
            }
            None => period.first_ms?.saturating_sub(counts.period.first_ms?),
        };
        Some(LastArrival { at_ms, exposures, gap_ms, quiet_since_ms: None })
    }

    pub(super) fn excluded(&self) -> Vec<ExcludedCount> {
        let (summary, all) = (self.summary, Selection::default());
        let mut counts = vec![
            ("units_forced", None, summary.forced(all)),
            ("units_unplaced", None, summary.health.units_unplaced),
            ("units_erased_in_sums", None, summary.health.units_erased),
            ("units_erased_left_out", None, summary.health.units_erased_left_out),
            ("events_over_unit_limit", None, summary.health.events_over_limit),
            ("events_dropped", None, summary.health.events_dropped),
        ];
        for (position, metric) in self.tested_metrics().iter().enumerate() {
            let (name, cell) = (Some(&metric.metric), summary.metric(position, all));
            let arrivals = summary.arrivals.get(position).copied().unwrap_or_default();
            counts.extend([
                ("units_immature", name, self.units.saturating_sub(cell.mature)),
                ("units_with_too_few_values", name, cell.mature.saturating_sub(cell.sums.count())),
                ("units_clamped", name, arrivals.clamped),
                ("values_of_wrong_type", name, arrivals.wrong_type),
                ("values_outside_window", name, arrivals.outside_window),
            ]);
        }
        let counts = counts.into_iter().filter(|(_, _, count)| *count > 0);
        counts
            .map(|(cause, metric, count)| ExcludedCount {
                cause: cause.to_owned(),
                metric: metric.cloned(),
                count,
            })
            .collect()
    }
}

fn share_status(faulty: u64, all: u64) -> HealthCheckStatus {
    match faulty {
        0 => Passed,
        _ if faulty as f64 > FAULTY_SHARE_MAX * all as f64 => Failed,
        _ => Warning,
    }
}

fn check_share(faulty: u64, all: u64, fault: &str) -> Finding {
    (share_status(faulty, all), format!("{faulty} of {all} {fault}"))
}

fn combine(findings: Vec<Finding>, passed: &str) -> Finding {
    let (statuses, details): (Vec<_>, Vec<_>) = findings.into_iter().unzip();
    if details.is_empty() {
        return (Passed, passed.to_owned());
    }
    (if statuses.contains(&Failed) { Failed } else { Warning }, details.join("; "))
}
