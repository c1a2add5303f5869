//! The interval between jobs that fits the delay and the number of a set's labels.

use verdict_config::definition::{GateResult, LABEL_PACE_CHECK};
use verdict_config::time::DAY_MS;

use crate::report::{measured, result};
use crate::set::{SetRow, TrainingSet};

/// The share of the median delay after which a job has enough to add.
const DELAY_SHARE: f64 = 2.0 / 3.0;
/// However slow labels are, a week brings early ones that are worth a job.
const USUAL_DAYS_MAX: f64 = 7.0;
/// The new labels that are worth a job.
const NEW_LABELS_WANTED: f64 = 15.0;
/// An attack adds labels that the past does not show, so only a week with fewer is too short.
const NEW_LABELS_MIN: f64 = 3.0;
const INTERVAL_DAYS_MAX: f64 = 28.0;

/// Measures the positive labels, or all labels if no class is positive. The check never fails.
pub fn describe(set: &TrainingSet, positive: Option<&str>) -> GateResult {
    // Rows from tables have the time 0.
    let dated = || set.rows.iter().filter(|row| row.at.0 > 0);
    let counts = |row: &&SetRow| positive.is_none_or(|label| row.label == label);
    let mut delays: Vec<i64> =
        dated().filter(counts).map(|row| row.labelled_at.0.saturating_sub(row.at.0)).collect();
    delays.sort_unstable();

    let (Some(median_ms), Some(first)) = (delays.get(delays.len() / 2), dated().next()) else {
        return result(LABEL_PACE_CHECK, true, "Not measured: the set has no such labels.");
    };
    let last = dated().next_back().unwrap_or(first);
    let span_days = (last.at.0.saturating_sub(first.at.0) as f64 / DAY_MS as f64).max(1.0);
    let labels_a_day = delays.len() as f64 / span_days;
    let delay_days = *median_ms as f64 / DAY_MS as f64;

    // Without traffic, each job waits as long as the newest decision has been mature.
    let query = &set.manifest.query;
    let idle_ms = query.as_of.0.saturating_sub(last.at.0).saturating_sub(query.mature_after_ms());
    let idle_days = if last.context.is_imported { 0 } else { idle_ms / DAY_MS };

    let days = (DELAY_SHARE * delay_days).max(NEW_LABELS_WANTED / labels_a_day);
    let days = days.min(USUAL_DAYS_MAX).max(NEW_LABELS_MIN / labels_a_day);
    let days = days.max(idle_days as f64).round().clamp(1.0, INTERVAL_DAYS_MAX);
    let detail = format!(
        "A day brings {labels_a_day:.1} {}labels, after {delay_days:.1} days in the median. With \
         `schedule: auto` a job runs every {days}d.",
        if positive.is_some() { "positive " } else { "" }
    );
    measured(result(LABEL_PACE_CHECK, true, detail), days, None)
}
