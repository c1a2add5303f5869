//! The step from one checkpoint to the next, and the result that outlives the rows.

use verdict_config::TimestampMs;
use verdict_config::definition::ExperimentState;

use super::Analysis;
use crate::coverage::Coverage;
use crate::design::Design;
use crate::history::History;
use crate::result::{ExperimentResult, HealthCheckStatus};
use crate::summary::Summary;

/// Maximum comparisons in a regular checkpoint. The sums of all metrics always stay.
const COMPARISONS_MAX: usize = 32;
/// Maximum pairs of metric and arm in the final checkpoint, up to which it takes segments.
const FINAL_VALUES_MAX: usize = 1_000;
/// Maximum lag of a node at a look. Under traffic, some events are always on their way.
const LOOK_LAG_MS_MAX: i64 = 5_000;

impl History {
    /// Returns the next checkpoint, or `None` if nothing changed or the coverage is incomplete.
    ///
    /// It takes the looks that are due, unless a health check fails. The first checkpoint of an
    /// archived experiment is final, and also stores the segments.
    #[must_use]
    pub fn advance(
        &self,
        design: &Design,
        summary: &Summary,
        coverage: &Coverage,
        now: TimestampMs,
    ) -> Option<Self> {
        let mut analysis = Analysis::new(design, summary, coverage, self, now);
        if !analysis.may_replace_checkpoint() {
            return None;
        }
        analysis.take_looks();
        let mut result = analysis.result();
        let mut next = analysis.history.as_ref().clone();
        next.fingerprint = summary.fingerprint;
        next.late_metrics = analysis.late_metrics().map(str::to_owned).collect();
        next.timeline = std::mem::take(&mut result.timeline);
        next.arrivals = (design.metrics.iter().enumerate())
            .filter_map(|(index, each)| Some((each.metric.clone(), analysis.last_arrival(index)?)))
            .collect();
        analysis.prepare_for_storage(&mut result);
        let is_same = self.last.as_ref().is_some_and(|last| {
            let (computed_at, coverage) = (last.computed_at, last.coverage.clone());
            *last == ExperimentResult { computed_at, coverage, ..result.clone() }
        });
        (!is_same || next != *self).then(|| {
            next.last = Some(result);
            next
        })
    }

    /// Returns whether [`Self::advance`] would take a look, given healthy data.
    #[must_use]
    pub fn is_look_due(&self, design: &Design, summary: &Summary) -> bool {
        let coverage = Coverage::default();
        let analysis = Analysis::new(design, summary, &coverage, self, TimestampMs::default());
        analysis.tests.iter().any(|test| analysis.is_look_due(test))
    }
}

impl Analysis<'_> {
    fn is_archived(&self) -> bool {
        self.design.experiment.state == ExperimentState::Archived
    }

    fn may_replace_checkpoint(&self) -> bool {
        // The metrics of an archived experiment can change, and its rows can be partly deleted.
        let is_final = self.history.last.as_ref().is_some_and(|last| {
            let has_other_rows =
                self.history.fingerprint != self.summary.fingerprint || self.units < last.units;
            last.state == ExperimentState::Archived || (self.is_archived() && has_other_rows)
        });
        self.units > 0 && self.coverage.is_complete() && !is_final
    }

    fn take_looks(&mut self) {
        let health = self.health(&self.slices.sample_ratio());
        let is_fresh = self.coverage.nodes.iter().all(|node| self.lag_ms(node) <= LOOK_LAG_MS_MAX);
        if is_fresh && health.iter().all(|check| check.status != HealthCheckStatus::Failed) {
            let looks =
                self.tests.iter().filter_map(|test| Some((test.key(), self.take_look(test)?)));
            let looks: Vec<_> = looks.collect();
            self.history.to_mut().looks.extend(looks);
        }
    }

    /// Removes the numbers that move with the clock alone, and bounds the size.
    fn prepare_for_storage(&self, result: &mut ExperimentResult) {
        result.checkpoint_at = None;
        result.progress.days_to_go = None;
        result.progress.reason = Some("this result is a checkpoint".to_owned());
        for metric in &mut result.metrics {
            metric.arms.iter_mut().for_each(|arm| arm.slices = None);
            metric.comparisons.iter_mut().for_each(|comparison| comparison.days_to_go = None);
        }
        let (arms, metrics) = (result.arms.len().max(2), result.metrics.len().max(1));
        if self.is_archived() {
            result.segments = self.segments();
            result.segments.truncate((FINAL_VALUES_MAX / (arms * metrics)).saturating_sub(1));
        } else if let Some(rest @ [_, ..]) = result.metrics.get_mut(COMPARISONS_MAX / (arms - 1)..)
        {
            result.notes.push(format!("The checkpoint has only sums for {} metrics.", rest.len()));
            for metric in rest {
                (metric.comparisons, metric.looks) = Default::default();
            }
        }
        let (stored, all) = (result.segments.len(), self.design.experiment.segments.len());
        if stored < all {
            result.notes.push(format!("The checkpoint has {stored} of {all} segments."));
        }
    }

    /// Returns the last checkpoint, if the experiment ended and its rows are gone.
    pub(super) fn stored_result(&self) -> Option<ExperimentResult> {
        let has_no_rows = self.has_ended() && self.units == 0 && self.coverage.is_complete();
        let last = self.history.last.as_ref().filter(|_| self.is_archived() || has_no_rows)?;
        let mut result = ExperimentResult {
            state: self.design.experiment.state,
            shipped_arm: self.design.experiment.shipped_arm.clone(),
            checkpoint_at: Some(last.computed_at),
            timeline: self.history.timeline.clone(),
            ..last.clone()
        };
        if !self.coverage.losses.is_empty() {
            result.coverage.losses.clone_from(&self.coverage.losses);
        }
        let at = last.computed_at;
        result.notes.push(format!("The rows are gone. This is the last checkpoint, from {at}."));
        Some(result)
    }
}
