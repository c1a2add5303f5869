//! The test for more positive labels at low scores than a model predicted.
//!
//! It is a CUSUM of Poisson counts (Lucas 1985) over the days of the decisions, for each band.

use verdict_config::TimestampMs;

use super::{BANDS, Cohort, Cohorts, Ledger, Version, cohort_ms, is_kept};
use crate::report::{Loss, LossMeasure};
use crate::statistics::SCORE_UNIT;
use crate::sums::{Merge, total};
use crate::windows::ModelKey;

/// The rise that the test looks for. Up to about half of it, evidence does not grow.
const RISE: f64 = 4.0;
/// The share of all predicted positives that may have a low score unpredicted.
const TOLERATED_SHARE: f64 = 0.05;
/// The tolerated positives for each decision, for a model that predicts none.
const TOLERATED_RATE_MIN: f64 = 1e-5;
/// The most evidence, as a log-likelihood ratio. The limit lets a loss end soon after its cause.
const EVIDENCE_MAX: f64 = 20.0;
/// Only a day that has this share of its labels shows a recovery.
const SETTLED_SHARE: f64 = 0.95;
/// Above this mean score positives are frequent, and the accuracy shows a loss.
const MEAN_SCORE_MAX: f64 = 0.1;

/// Consecutive days with an excess.
#[derive(Clone, Copy, Default)]
struct Run {
    evidence: f64,
    rows: u64,
    predicted: f64,
    unexplained: f64,
}

#[derive(Clone, Copy)]
struct Test {
    /// Labels that arrived later do not count.
    as_of: TimestampMs,
    window_ms: i64,
    baseline_auc: f64,
}

impl Ledger {
    /// Returns the loss of a version, if there is any sign of one.
    ///
    /// Versions can change faster than chargebacks arrive. So a version inherits the days of its
    /// predecessors, back to the last version that began while a loss was known.
    pub(crate) fn loss(
        &self,
        model: &ModelKey,
        baseline_auc: f64,
        now: TimestampMs,
        window_ms: i64,
    ) -> Option<Loss> {
        let own = self.versions.get(model)?;
        let mut line: Vec<&Version> =
            self.versions.values().filter(|version| version.first < own.first).collect();
        line.sort_unstable_by_key(|version| version.first);
        line.push(own);

        let test = Test { as_of: now, window_ms, baseline_auc };
        let mut cohorts = Cohorts::new();
        let mut served_until = TimestampMs::default();
        for version in line {
            let was_withdrawn = version.last < served_until && version.first < own.first;
            if was_withdrawn {
                continue;
            }

            let at_start = Test { as_of: version.first?, ..test };
            if at_start.run(&cohorts).is_some_and(|loss| loss.exceeds(0.0, false)) {
                cohorts.clear();
            }
            Merge::merge(&mut cohorts, &version.cohorts);
            served_until = version.last;
        }

        cohorts.retain(|start, _| is_kept(*start, now, window_ms));
        test.run(&cohorts).filter(|loss| loss.exceeds(0.0, true))
    }
}

impl Test {
    fn run(self, cohorts: &Cohorts) -> Option<Loss> {
        let rows = total(cohorts.values().map(|cohort| cohort.rows));
        let predicted = total(cohorts.values().map(|cohort| cohort.predicted)) as f64 / SCORE_UNIT;
        if predicted > MEAN_SCORE_MAX * rows as f64 {
            return None;
        }

        let settled_until = self.as_of.0.saturating_sub(self.settling_ms(cohorts)?);
        let runs = (0..BANDS.len()).map(|band| self.strongest_run(cohorts, band, settled_until));
        let run = runs.max_by(|left, right| left.evidence.total_cmp(&right.evidence))?;
        if run.evidence <= 0.0 {
            return None;
        }

        // The root of twice a log-likelihood ratio is a number of standard errors.
        let value = run.predicted / (run.predicted + run.unexplained);
        Some(Loss {
            measure: LossMeasure::ExplainedPositives,
            baseline: 1.0,
            value,
            standard_error: (1.0 - value) / (2.0 * run.evidence).sqrt(),
            rows: run.rows,
        })
    }

    /// Returns the time from the start of a cohort until it has nearly all its labels.
    fn settling_ms(self, cohorts: &Cohorts) -> Option<i64> {
        let mut delays: Vec<(i64, u64)> = Vec::new();
        for (start, cohort) in cohorts {
            for (arrival, [.., count]) in cohort.positives.range(..=self.as_of) {
                delays.push((arrival.0.saturating_sub(start.0), *count));
            }
        }
        delays.sort_unstable();

        let mut missing = SETTLED_SHARE * total(delays.iter().map(|(_, count)| *count)) as f64;
        let (delay_ms, _) = delays.iter().find(|(_, count)| {
            missing -= *count as f64;
            missing <= 0.0
        })?;
        Some(delay_ms.saturating_add(cohort_ms(self.window_ms)))
    }

    /// Returns the run with the most evidence that no settled day has ended.
    fn strongest_run(self, cohorts: &Cohorts, band: usize, settled_until: i64) -> Run {
        let mut run = Run::default();
        let mut strongest = run;
        for (start, cohort) in cohorts {
            run = self.extend(run, cohort, band);
            if start.0 <= settled_until || run.evidence >= strongest.evidence {
                strongest = run;
            }
        }
        strongest
    }

    fn extend(self, run: Run, cohort: &Cohort, band: usize) -> Run {
        let arrived = cohort.positives.range(..=self.as_of).map(|(_, counts)| counts[band]);
        let observed = total(arrived) as f64;

        // Low scores are often too low. A positive that looks like any negative costs half its share
        // of the AUC, so the baseline bounds how many of them the model always had.
        let predicted = cohort.predicted as f64 / SCORE_UNIT;
        let invisible = 2.0 * (1.0 - self.baseline_auc) * predicted;
        let expected = invisible.max(cohort.predicted_low[band] as f64 / SCORE_UNIT);
        let tolerance = (TOLERATED_SHARE * predicted).max(TOLERATED_RATE_MIN * cohort.rows as f64);

        let evidence = run.evidence + observed * RISE.ln() - (RISE - 1.0) * (expected + tolerance);
        if evidence <= 0.0 {
            return Run::default();
        }
        Run {
            evidence: evidence.min(EVIDENCE_MAX),
            rows: run.rows.saturating_add(cohort.rows),
            predicted: run.predicted + predicted,
            unexplained: run.unexplained + observed - expected,
        }
    }
}
