//! Columns that a flow computes from its windows or from the clock.
//!
//! Their rows are not independent: all rows of an hour have that hour, and a count since the first
//! payment only grows. So every live window differs from the reference, also on a calm day.

use crate::judgement::WARNING_EFFECT;
use crate::quality::Check;
use crate::{DriftReport, FeatureKind, Problem};

/// The p-value from which the predictions have changed.
const PREDICTION_LEVEL: f64 = 1e-3;
/// A column that has lost this share of its values is broken, as by a key that no longer repeats.
const LOST_SHARE_MIN: f64 = 0.8;

/// Returns whether the definition of a column reads a window or the clock.
pub fn is_temporal(definition: &str) -> bool {
    let ends_name = |character: char| !character.is_alphanumeric() && character != '_';
    definition.split_inclusive(ends_name).any(|token| {
        let is_window = token.starts_with("window_") && token.ends_with('(');
        is_window || token.trim_end_matches(ends_name) == "as_of"
    })
}

/// Withdraws the tests of these columns, unless the predictions have changed too. Measures stay.
pub fn discount(report: &mut DriftReport, checks: &mut [Check], columns: &[String]) {
    if columns.is_empty() {
        return;
    }

    let have_predictions_changed = report.signals.iter().any(|signal| {
        let is_prediction = signal.kind == FeatureKind::Output && signal.name == "prediction";
        let is_significant = signal.p_value.is_some_and(|p_value| p_value < PREDICTION_LEVEL);
        is_prediction && is_significant && signal.effect > WARNING_EFFECT
    });

    for feature in report.features.iter_mut().filter(|feature| columns.contains(&feature.name)) {
        feature.p_value.take_if(|_| !have_predictions_changed);

        let lost = feature.missing_current - feature.missing_reference;
        let is_broken = lost >= LOST_SHARE_MIN * (1.0 - feature.missing_reference);
        for check in checks.iter_mut().filter(|check| check.finding.column == feature.name) {
            let counts = match check.finding.problem {
                Problem::MissingRate => is_broken,
                problem => problem == Problem::TypeChange,
            };
            check.finding.serious &= counts;
            check.is_suspect &= counts;
        }
    }

    report.notes.push(format!(
        "tested only while the predictions change, because they follow time: {}",
        columns.join(", ")
    ));
}
