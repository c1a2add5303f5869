//! The notes and measures that people need beside a challenger's gates.

use verdict_config::definition::DecisionComparison;
use verdict_config::model::ModelManifest;

use crate::rows::Table;

/// The key of the set's positives among the manifest's metrics.
const POSITIVES_KEY: &str = "set_positives";
/// A set with less than this share of the champion's positives has lost a part of its past.
const KEPT_POSITIVES_MIN: f64 = 2.0 / 3.0;
/// A review level from this probability on approves much likely fraud.
const FULL_REVIEWS_LEVEL: f64 = 0.3;

/// Stores the set's positives for the next job, and returns a note if they have fallen sharply.
pub fn record_positives(table: &Table<'_>, challenger: &mut ModelManifest) -> Option<String> {
    let positives = table.counts(&table.rows)[table.risk_class()] as f64;
    challenger.metrics.insert(POSITIVES_KEY.to_owned(), positives);

    let before = table.champion.metrics.get(POSITIVES_KEY)?;
    (positives < KEPT_POSITIVES_MIN * before).then(|| {
        format!(
            "The set has only {positives} positives, and the champion's had {before}. An imported \
             history expires all at once. To keep more rows, raise the flow's record.keep_days \
             and data.window."
        )
    })
}

/// Returns a warning if the review share leaves no room for likely fraud.
#[must_use]
pub fn describe_full_reviews(comparison: &DecisionComparison) -> Option<String> {
    let [_, high, _] = comparison.challenger.thresholds;
    let is_full = comparison.moves_thresholds
        && comparison.challenger.review_rate > 0.0
        && high >= FULL_REVIEWS_LEVEL;

    is_full.then(|| {
        format!(
            "The reviews are full, so this version approves requests with a risk of up to {:.0} %. \
             Raise thresholds.review_share, or lower thresholds.cost_false_decline.",
            100.0 * high
        )
    })
}
