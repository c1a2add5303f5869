//! The analysis: from a merged summary to a result on which a team may act at any time.
//!
//! Every comparison has one p-value that allows for all looks. One correction spans these, and only
//! they reach the recommendation. [`analyse`] takes no look: [`History::advance`] does, so reading a
//! result spends no alpha.

mod checkpoint;
mod correction;
mod describe;
mod estimates;
mod health;
mod looks;
mod planned;
mod progress;
mod recommend;
mod slices;

use std::borrow::Cow;

use verdict_config::TimestampMs;
use verdict_config::definition::{ExperimentState, MetricDefinition};

use crate::coverage::Coverage;
use crate::design::Design;
use crate::history::History;
use crate::plan::{self, MetricTest};
use crate::result::{
    ArmComparison, ExperimentResult, MetricResult, MetricRole, SegmentResult, TimelinePoint,
};
use crate::summary::{Selection, Summary};
use estimates::MetricEstimates;
use slices::Slices;

/// Computes the result of an experiment. Every input gives a result; a number that is undefined is
/// null and has a reason.
///
/// An experiment that ended and has no rows any more shows its last checkpoint. The history of
/// another run counts as empty.
#[must_use]
pub fn analyse(
    design: &Design,
    summary: &Summary,
    coverage: &Coverage,
    history: &History,
    now: TimestampMs,
) -> ExperimentResult {
    let analysis = Analysis::new(design, summary, coverage, history, now);
    analysis
        .stored_result()
        .unwrap_or_else(|| ExperimentResult { segments: analysis.segments(), ..analysis.result() })
}

/// The inputs of one analysis.
pub(crate) struct Analysis<'a> {
    design: &'a Design,
    summary: &'a Summary,
    coverage: &'a Coverage,
    history: Cow<'a, History>,
    now: TimestampMs,
    tests: Vec<MetricTest<'a>>,
    slices: Slices,
    /// Exposed units in all arms.
    units: u64,
}

impl<'a> Analysis<'a> {
    pub(crate) fn new(
        design: &'a Design,
        summary: &'a Summary,
        coverage: &'a Coverage,
        history: &'a History,
        now: TimestampMs,
    ) -> Self {
        let run = design.experiment.run_id();
        let history =
            if history.run == run { Cow::Borrowed(history) } else { Cow::Owned(History::new(run)) };
        let mut tests = plan::tests(design);
        if !is_test_of_flow(design, summary) {
            tests.retain(|test| !test.is_default);
        }

        let slices = Slices::new(&design.experiment, summary);
        let units = summary.units(Selection::default());
        Self { design, summary, coverage, history, now, tests, slices, units }
    }

    /// Computes the result without its segments.
    pub(crate) fn result(&self) -> ExperimentResult {
        let (experiment, plan) = (&self.design.experiment, &self.design.experiment.analysis);
        let estimates: Vec<_> = self.tests.iter().map(|test| self.estimates(test)).collect();
        let mut metrics: Vec<_> = estimates.iter().map(|metric| self.describe(metric)).collect();
        correction::adjust_plain(plan.correction, &estimates, &mut metrics);
        self.add_planned_tests(&estimates, &mut metrics);
        let progress = self.add_progress(&estimates, &mut metrics);
        let srm = self.slices.sample_ratio();
        let health = self.health(&srm);
        ExperimentResult {
            experiment: experiment.experiment.clone(),
            description: experiment.description.clone(),
            state: experiment.state,
            started_at: experiment.started_at,
            shipped_arm: experiment.shipped_arm.clone(),
            computed_at: self.now,
            checkpoint_at: self.history.at(),
            recommendation: self.recommend(&metrics, &health),
            control: self.arm_name(0).to_owned(),
            method: plan::method(plan),
            alpha: plan.alpha,
            correction: plan.correction,
            weighted: self.slices.is_weighted(),
            units: self.units,
            arms: self.slices.arm_units(experiment),
            srm,
            progress,
            timeline: self.timeline(&metrics),
            notes: self.notes(&metrics),
            metrics,
            segments: Vec::new(),
            health,
            excluded: self.excluded(),
            coverage: self.coverage.clone(),
        }
    }

    fn segments(&self) -> Vec<SegmentResult> {
        let experiment = &self.design.experiment;
        let is_repeated = |test: &MetricTest<'_>| {
            test.role == MetricRole::Guardrail && experiment.metrics.contains(&test.metric.metric)
        };
        let tests = self.tests.iter().filter(|test| !is_repeated(test));
        let estimators: Vec<_> = tests.map(|test| self.estimator(test)).collect();
        let estimates: Vec<MetricEstimates<'_>> = (0..experiment.segments.len())
            .flat_map(|segment| estimators.iter().map(move |each| each.estimate(Some(segment))))
            .collect();
        let mut metrics: Vec<_> = estimates.iter().map(|metric| self.describe(metric)).collect();
        correction::adjust_plain(experiment.analysis.correction, &estimates, &mut metrics);
        let mut metrics = metrics.into_iter();
        let segment = |name: &String| SegmentResult {
            segment: name.clone(),
            metrics: metrics.by_ref().take(estimators.len()).collect(),
        };
        experiment.segments.keys().map(segment).collect()
    }

    fn timeline(&self, metrics: &[MetricResult]) -> Vec<TimelinePoint> {
        if !self.coverage.is_complete() {
            return self.history.timeline.clone();
        }
        let interval = |comparison: &ArmComparison| {
            let ends = comparison.test.as_ref()?.ci?.map(|end| end as f32);
            ends.iter().all(|end| end.is_finite()).then_some(ends)
        };
        let primary = metrics.iter().filter(|metric| metric.role == MetricRole::Primary);
        let intervals = primary.flat_map(|metric| &metric.comparisons).map(interval).collect();
        self.history.timeline_with(TimelinePoint { at: self.now, units: self.units, intervals })
    }

    fn notes(&self, metrics: &[MetricResult]) -> Vec<String> {
        let mut notes = Vec::new();
        for test in self.tests.iter().filter(|test| self.schedule(test).is_some()) {
            if test.metric.window.is_none() && test.metric.source.outcome.is_some() {
                notes.push(format!(
                    "The metric {} has no window, so a look lacks outcomes that arrive after it.",
                    test.metric.metric
                ));
            }
        }
        let has_later_values =
            (self.design.metrics.iter().zip(&self.summary.arrivals)).any(|(metric, values)| {
                let times = self.design.experiment.stopped_at.zip(values.period.last_ms);
                metric.source.outcome.is_some() && times.is_some_and(|(end, last)| last > end.0)
            });
        if has_later_values {
            notes.push(
                "Outcomes arrived after the end. Those of later decisions can dilute a difference."
                    .to_owned(),
            );
        }
        let mut comparisons = metrics.iter().flat_map(|metric| &metric.comparisons);
        if comparisons.any(|comparison| comparison.p_value == Some(0.0)) {
            notes.push("A p-value of 0 is below 1e-300.".to_owned());
        }
        notes
    }

    /// Returns the metrics that have a test. Default guardrails that do not apply come after them.
    fn tested_metrics(&self) -> &[MetricDefinition] {
        let count = self.tests.iter().map(|test| test.position + 1).max().unwrap_or(0);
        &self.design.metrics[..count]
    }

    fn arm_name(&self, arm: usize) -> &str {
        self.design.experiment.arms.get(arm).map_or("", |arm| &arm.name)
    }

    /// Returns whether the experiment never assigns a unit again.
    fn has_ended(&self) -> bool {
        use ExperimentState::{Archived, Shipped, Stopped};
        matches!(self.design.experiment.state, Stopped | Shipped | Archived)
    }

    /// Returns whether an exposed unit can still mature. One that was erased never does.
    fn awaits_maturity(&self, test: &MetricTest<'_>) -> bool {
        let health = &self.summary.health;
        let immature = self.units.saturating_sub(self.mature_units(test.position));
        let due_ms =
            health.period.last_ms.unwrap_or(0).saturating_add(self.maturity_ms(test.metric));
        immature > health.units_erased || (immature > 0 && self.now.0 < due_ms)
    }

    /// Returns the cause for which a running experiment gets no new units.
    fn why_closed(&self) -> Option<&'static str> {
        let experiment = &self.design.experiment;
        if experiment.until.is_some_and(|until| until <= self.now) {
            return Some("its period is over");
        }
        (experiment.allocation.positions() == 0).then_some("its allocation is 0")
    }

    /// Returns the units of all arms that are mature for a metric.
    fn mature_units(&self, metric: usize) -> u64 {
        let cells = self.summary.select(Selection::default());
        total(cells.filter_map(|(_, cell)| Some(cell.metrics.get(metric)?.mature)))
    }
}

/// Returns whether the experiment names a flow, or a flow has decided with one of its flags. The
/// decisions stay in the summary, so the guardrails also stay when shipping detaches the flag.
fn is_test_of_flow(design: &Design, summary: &Summary) -> bool {
    let has_decisions = design.metrics.iter().zip(&summary.arrivals).any(|(metric, arrivals)| {
        metric.source.decision.is_some() && metric.denominator.is_none() && arrivals.count > 0
    });
    design.experiment.flow.is_some() || has_decisions
}

fn total(counts: impl IntoIterator<Item = u64>) -> u64 {
    counts.into_iter().fold(0, u64::saturating_add)
}

fn finite(value: f64) -> Option<f64> {
    value.is_finite().then_some(value)
}
