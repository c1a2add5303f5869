//! The meaning of silence for young rows and for declines, as the other rows of the set show it.

use verdict_config::definition::{LabelValue, Outcome, SetLabel, SetQuery, Silence};
use verdict_labels::delays::{Arrival, Delays, is_undated, pause_ms};

use super::SetRow;

/// An application may begin or stop to enforce declines, so each run of this many is judged alone.
const RUN_DECLINES: usize = 50;
/// The chargebacks of a run that show that its declines went through, as a number and as a share.
const RUN_CHARGEBACKS_MIN: usize = 10;
const RUN_CHARGEBACK_SHARE_MIN: f64 = 0.5;

/// Weighs the rows that are not mature, and removes the labels that cannot be used. Without
/// `may_grow`, only the mature rows that have a label keep it.
pub(super) fn apply(query: &SetQuery, rows: &mut [SetRow], may_grow: bool) {
    let Some(label) = &query.label else { return };
    let reads_silence = may_grow && label.definition.silence == Silence::Negative;

    for row in rows.iter_mut().filter(|row| row.is_young(query)) {
        row.context.arrived = 0.0;
    }
    if reads_silence {
        estimate_arrived(query, rows);
        label_unenforced_declines(label, rows);
    }

    for row in rows.iter_mut().filter(|row| row.has_label()) {
        // A review gives both labels at the same speed.
        let is_reviewed = row.context.reports.resolution.is_some()
            || (row.context.outcome == Outcome::Review && !row.is_silent());

        if row.context.arrived <= 0.0 {
            row.label.clear();
        } else if !row.is_positive(query) && !is_reviewed {
            row.weight *= row.context.arrived;
        }
    }
}

/// Returns a warning if young positives have lost their labels, because a new attack then waits.
pub(super) fn describe_unused(rows: &[SetRow]) -> Option<String> {
    let unweighed = rows.iter().filter(|row| row.context.arrived <= 0.0);
    let labels =
        unweighed.filter_map(|row| row.context.reports.label.or(row.context.reports.resolution));
    let unused = labels.filter(|label| *label == LabelValue::Positive).count();

    (unused > 0).then(|| {
        format!(
            "Positive labels that are too young to be used: {unused}. Young rows count with \
             `silence: negative`, once ten older disputes show how many labels arrive by their age, \
             and unless data.rows_max or one_row_per_unit keeps only mature rows."
        )
    })
}

/// Sets the share of positive labels that each young row's age has, if the delays are known.
fn estimate_arrived(query: &SetQuery, rows: &mut [SetRow]) {
    // The labels of a history end with its export, so its last rows stay young.
    let imported = rows.iter().filter(|row| row.context.is_imported);
    let imported: Vec<_> =
        imported.filter_map(|row| Some((arrival(query, row, row.age_ms(query))?, 1))).collect();
    let export_age_ms = pause_ms(&imported).unwrap_or(0);
    let observed_ms = |row: &SetRow| {
        row.age_ms(query).saturating_sub(if row.context.is_imported { export_age_ms } else { 0 })
    };

    let arrivals: Vec<_> =
        rows.iter().filter_map(|row| arrival(query, row, observed_ms(row))).collect();
    let delays = Delays::fit(&arrivals, query.mature_after_ms());

    for row in rows.iter_mut().filter(|row| observed_ms(row) < query.mature_after_ms()) {
        row.context.arrived = delays.arrived_share(observed_ms(row)).unwrap_or(row.context.arrived);
    }
}

/// Returns the arrival of a row's label, if it is a dated dispute of a payment that went through.
fn arrival(query: &SetQuery, row: &SetRow, age_ms: i64) -> Option<Arrival> {
    let context = &row.context;
    let delay_ms = row.labelled_at.0.saturating_sub(row.at.0);

    let is_disputed =
        row.is_positive(query) && !row.is_silent() && context.reports.resolution.is_none();
    let is_dated = !(context.is_imported && is_undated(delay_ms));
    (is_disputed && is_dated && !context.is_stopped).then_some(Arrival { delay_ms, age_ms })
}

/// Makes silent declines negatives where the declines around them were charged back.
fn label_unenforced_declines(label: &SetLabel, rows: &mut [SetRow]) {
    let mut declines: Vec<_> = rows.iter_mut().filter(|row| row.is_refused()).collect();

    for run in declines.chunks_mut(RUN_DECLINES) {
        let charged_back = || run.iter().filter(|row| row.context.reports.is_charged_back);
        let lost: f64 = charged_back().map(|row| row.context.traffic).sum();
        let observed: f64 = run.iter().map(|row| row.context.traffic * row.context.arrived).sum();
        if charged_back().count() < RUN_CHARGEBACKS_MIN
            || lost < RUN_CHARGEBACK_SHARE_MIN * observed
        {
            continue;
        }

        for row in run.iter_mut().filter(|row| row.is_silent() && !row.context.reports.has_failed) {
            row.label = label.class_by_sign(false).cloned().unwrap_or_default();
            row.context.is_stopped = false;
        }
    }
}
