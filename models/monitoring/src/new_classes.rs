//! The labels that name a class which the model lacks. They prove new kinds of text, also where the
//! reference has too few rows to show that the answers have become less sure.

use verdict_drift::NewClasses;
use verdict_labels::accuracy::LABEL_ERROR_SHARE;

use crate::report::ERRORS_MIN;
use crate::statistics::{CLASSES_MAX, Statistics, Weights};
use crate::sums::{Merge, ratio};

/// The fewest such labels. A job needs as many to add a class.
const LABELS_MIN: f64 = 20.0;
/// Their least share of all requests. A few rare classes can fill the queue of a good model.
const ROW_SHARE_MIN: f64 = 0.02;

/// The sums of one or more windows.
#[derive(Default)]
struct Sums {
    requests: u64,
    labels: Weights,
    /// The weight of the labels whose class the model lacks.
    new: u64,
}

impl Sums {
    fn judge(&self) -> Option<NewClasses> {
        let label_share = ratio(self.new as f64, self.labels.sum as f64)?;
        // A label whose window has expired counts in the open one, without its request.
        let row_share = ratio(self.new as f64, self.requests.max(self.labels.sum) as f64)?;

        // Every wrong label could be a mistyped code.
        let labels = self.labels.effective().max(1) as f64;
        let standard_error = (LABEL_ERROR_SHARE * (1.0 - LABEL_ERROR_SHARE) / labels).sqrt();
        let errors = (label_share - LABEL_ERROR_SHARE) / standard_error;

        let strength = (errors / ERRORS_MIN)
            .min(label_share * labels / LABELS_MIN)
            .min(row_share / ROW_SHARE_MIN);
        Some(NewClasses { label_share, row_share, strength })
    }
}

/// Returns the strongest evidence of any span that ends now. Older windows would hide a sudden
/// change, and the newest ones may still wait for their reviewers.
pub(crate) fn find_new_classes(
    newest_first: &[&Statistics],
    class_count: usize,
) -> Option<NewClasses> {
    // All classes that the model lacks have the position after its last class.
    let position = u16::try_from(class_count).ok()?;
    if !(1..CLASSES_MAX).contains(&position) {
        return None;
    }

    let mut sums = Sums::default();
    let mut spans = Vec::new();
    for window in newest_first {
        let [new, ..] = window.labels.bin(position);
        sums.new.merge(&new);
        sums.labels.merge(&window.labels.weights);
        sums.requests.merge(&window.counts.requests);
        spans.extend(sums.judge());
    }
    spans.into_iter().max_by(|left, right| left.strength.total_cmp(&right.strength))
}
