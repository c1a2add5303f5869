//! The accuracy of a classifier over several windows, and its loss against the baseline.

use verdict_drift::Baseline;
use verdict_labels::accuracy::{AccuracyRange, LABEL_ERROR_SHARE, Strata};
use verdict_stats::metrics::accuracy_standard_error;

use crate::report::{ERRORS_MIN, Loss, LossMeasure};
use crate::statistics::Statistics;

/// A loss uses the newest windows that give this standard error, so that old ones hide no change.
const ERROR_WANTED: f64 = 0.007;
/// The fewest labels of a loss: less than a day of audits.
const LABELS_MIN: u64 = 30;

/// Returns the accuracy of the newest windows that give the `wanted` standard error, or else of all.
pub(crate) fn accuracy_of(newest_first: &[&Statistics], wanted: f64) -> Option<AccuracyRange> {
    let mut whole = Strata::default();
    let mut by_window = Strata::default();
    let mut accuracy = None;
    for window in newest_first {
        let strata = window.strata();
        whole.merge(&strata);
        by_window.merge(&strata.settled());

        // Reported labels may cover the older windows, and not yet the newer ones.
        accuracy = whole.accuracy().or_else(|| by_window.accuracy());
        if accuracy.is_some_and(|range| range.standard_error < wanted) {
            break;
        }
    }
    accuracy
}

/// Compares the recent accuracy with the baseline, if a random sample measures it.
pub(crate) fn loss_of(newest_first: &[&Statistics], baseline: Baseline) -> Option<Loss> {
    let expected = baseline.accuracy?;
    let recent = accuracy_of(newest_first, ERROR_WANTED)?;
    let baseline_error = accuracy_standard_error(expected, baseline.rows.max(1) as usize);

    // Wrong labels lower the accuracy of a healthy model. A proven loss must exceed that as well.
    let allowance = expected * LABEL_ERROR_SHARE / ERRORS_MIN;
    let standard_error = baseline_error.hypot(recent.standard_error) + allowance;

    let loss = Loss {
        measure: LossMeasure::Accuracy,
        baseline: expected,
        value: recent.value,
        standard_error,
        rows: recent.labels,
    };
    (loss.rows >= LABELS_MIN && standard_error.is_finite()).then_some(loss)
}

#[cfg(test)]
mod tests {
    use verdict_config::definition::Outcome;
    use verdict_labels::origin::LabelOrigin::{self, Correction, Random, Review};
    use verdict_labels::origin::Stratum::{self, Confident, Unsure};

    use super::*;
    use crate::ClassCount;

    /// Returns a window whose decisions are all mature.
    fn window(approvals: u64, reviews: u64) -> Statistics {
        let mut window = Statistics::default();
        for (outcome, count) in [(Outcome::Approve, approvals), (Outcome::Review, reviews)] {
            window.counts.outcomes[outcome as usize] = count;
            let stratum = Stratum::of(outcome);
            let weight = count.cast_signed();
            window.count_class(ClassCount { stratum, origin: None, is_right: None, weight });
        }
        window
    }

    fn label(window: &mut Statistics, of: (Stratum, LabelOrigin), right: u64, wrong: u64) {
        let (stratum, origin) = (of.0, Some(of.1));
        for row in 0..right + wrong {
            let is_right = Some(row < right);
            window.count_class(ClassCount { stratum, origin, is_right, weight: 1 });
        }
    }

    fn is_lost(window: &Statistics) -> Option<bool> {
        let baseline = Baseline {
            rows: 100_000,
            accuracy: Some(0.9),
            macro_f1: None,
            auc: None,
            average_precision: None,
            brier: None,
        };
        loss_of(&[window], baseline).map(|loss| loss.exceeds(0.02, false))
    }

    #[test]
    fn reviews_alone_give_no_accuracy_and_no_loss_but_audits_do() {
        let mut healthy = window(900, 100);
        label(&mut healthy, (Unsure, Review), 25, 75);
        let measures = healthy.measures(1, &[]);
        assert_eq!(measures.accuracy.map(|found| (found.range, found.labels)), Some((None, 100)));
        assert_eq!((measures.realised, is_lost(&healthy)), (None, None));

        let mut broken = healthy.clone();
        label(&mut healthy, (Confident, Random), 48, 2);
        label(&mut broken, (Confident, Random), 18, 32);
        assert_eq!([is_lost(&healthy), is_lost(&broken)], [Some(false), Some(true)]);
        let accuracy = healthy.measures(1, &[]).realised.unwrap().accuracy;
        assert!((accuracy - 0.889).abs() < 1e-9, "{accuracy}");
    }

    #[test]
    fn wrong_labels_prove_no_loss_however_many_there_are() {
        let mut healthy = window(100_000, 0);
        label(&mut healthy, (Confident, Random), 17_100, 2_900);
        assert_eq!(is_lost(&healthy), Some(false));
    }

    #[test]
    fn a_window_that_labels_cover_counts_beside_one_with_corrections_only() {
        let mut older = window(100, 0);
        label(&mut older, (Confident, Correction), 80, 20);
        let mut newer = window(100, 0);
        label(&mut newer, (Confident, Correction), 0, 40);

        assert_eq!(accuracy_of(&[&newer], 0.0), None);
        assert_eq!(accuracy_of(&[&newer, &older], 0.0).map(|range| range.value), Some(0.8));
    }
}
