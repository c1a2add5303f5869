//! Merged windows, whose ranking of labels can be compared with a baseline.
//!
//! An hour may have one fraud, which gives no AUC. And a baseline includes the fraud that a model
//! finds most easily, whereas a live flow declines that fraud and never gets its labels.

use verdict_config::definition::Outcome;

use crate::report::Measures;
use crate::statistics::{Label, Scale, Statistics, Target};
use crate::sums::{Merge, ratio, total};

/// The labels of the rarer class that complete a span.
const RARER_LABELS_WANTED: f64 = 50.0;
/// The sample of scores may have this many times the exact share of declines.
const SAMPLING_MARGIN: f64 = 1.5;
/// If fewer of the highest scores lack a label, declines do get labels.
const UNLABELLED_SHARE_MIN: f64 = 0.25;

/// Returns the declines without a label, for each labelled decision.
///
/// It compares the share of the highest scores in the traffic with their share in the labels. So the
/// declines of rules, which take no high scores away, do not count.
pub(crate) fn unlabelled_declines(all: &Statistics) -> Option<f64> {
    if all.scale != Scale::Probability {
        return None;
    }
    let declines = total(all.counts.outcomes[Outcome::Decline as usize..].iter().copied());
    let decline_share = ratio(declines as f64, all.counts.requests as f64)?;

    let mut top_share = 0.0;
    let mut top_from = u16::MAX;
    for (bin, [count, _]) in all.scores.iter().rev() {
        let share = top_share + ratio(*count as f64, all.scored.sum as f64)?;
        if top_share >= decline_share || share > SAMPLING_MARGIN * decline_share {
            break;
        }
        top_share = share;
        top_from = *bin;
    }

    let top_bins = all.labels.scores.iter().filter(|(bin, _)| *bin >= top_from);
    let top_labels = total(top_bins.map(|(_, [no, yes, _])| no.saturating_add(*yes))) as f64;
    let labels = all.labels.weights.sum as f64;
    let expected = ratio((labels - top_labels) * top_share, 1.0 - top_share)?;

    let unlabelled = expected - top_labels;
    ratio(unlabelled, labels).filter(|_| unlabelled > UNLABELLED_SHARE_MIN * expected)
}

/// Merges windows, newest first, until each span has enough labels of both classes. Declines without a
/// label count as fraud that the model has found, so they cannot cause a loss.
pub(crate) fn merge_windows(newest_first: &[&Statistics], unlabelled: f64) -> Vec<Measures> {
    let mut spans: Vec<Statistics> = Vec::new();
    for window in newest_first {
        match spans.last_mut().filter(|span| !is_complete(span)) {
            Some(span) => span.merge(window),
            None => spans.push((*window).clone()),
        }
    }

    for span in &mut spans {
        add_declines(span, unlabelled);
    }
    spans.iter().map(|span| span.measures(1, &[])).collect()
}

fn is_complete(span: &Statistics) -> bool {
    let [negatives, positives] = span.labels.confusion.map(total);
    let weights = span.labels.weights;
    let rarer_share = negatives.min(positives) as f64 / weights.sum.max(1) as f64;
    rarer_share * weights.effective() as f64 >= RARER_LABELS_WANTED
}

fn add_declines(span: &mut Statistics, unlabelled: f64) {
    let weights = span.labels.weights;
    let declines = (weights.sum as f64 * unlabelled).round() as i64;
    if declines <= 0 {
        return;
    }

    span.add_label(&Label {
        weight: declines,
        score: Some((span.scale, 1.0)),
        target: Target::Binary { predicted: true, actual: true },
        delay_ms: None,
        cost: None,
        amount: None,
    });
    // They are many decisions of the usual weight, and not one heavy decision.
    span.labels.weights.squares = (weights.squares as f64 * (1.0 + unlabelled)) as u64;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Sample;

    /// Returns a window with 200 good payments, one missed fraud, and three declined frauds.
    fn window(labels_declines: bool) -> Statistics {
        let mut window = Statistics::default();
        for (count, score, actual) in [(200, 0.01, false), (1, 0.001, true), (3, 0.9, true)] {
            let predicted = score > 0.5;
            let outcome = if predicted { Outcome::Decline } else { Outcome::Approve };
            let score = Some((Scale::Probability, score));
            let target = Target::Binary { predicted, actual };
            let label =
                Label { weight: 1, score, target, delay_ms: None, cost: None, amount: None };

            for _ in 0..count {
                window.counts.requests += 1;
                window.counts.outcomes[outcome as usize] += 1;
                window.add_sample(&Sample { weight: 1, score, ..Sample::default() });
                if labels_declines || !predicted {
                    window.add_label(&label);
                }
            }
        }
        window
    }

    #[test]
    fn small_windows_give_the_same_auc_with_and_without_labels_of_declines() {
        for labels_declines in [true, false] {
            let window = window(labels_declines);
            let unlabelled = unlabelled_declines(&window);
            assert_eq!(unlabelled.is_none(), labels_declines);

            let spans = merge_windows(&[&window; 10], unlabelled.unwrap_or(0.0));
            let realised = spans[0].realised.unwrap();
            assert_eq!(realised.auc, Some(0.75));
            assert!(realised.n.abs_diff(2_040) <= 1, "{realised:?}");
        }
    }
}
