//! Short lists of labels that hold the right one in a wanted share of rows: split conformal
//! prediction by the probability of each label.

use serde::Serialize;

/// The most labels of a short list.
pub const LIST_LABELS_MAX: usize = 20;

/// A classifier's output for a row whose right label is known.
#[derive(Debug, Clone, PartialEq, Serialize, serde::Deserialize)]
pub struct RankedRow {
    /// The highest probabilities, best first, at most [`LIST_LABELS_MAX`].
    pub probabilities: Vec<f64>,
    /// The position of the right label among all labels; `None` if the classifier lacks that label.
    pub right: Option<usize>,
}

impl RankedRow {
    /// Ranks labels, each with its probability and whether it is the right one.
    pub fn new(labels: impl Iterator<Item = (f64, bool)>) -> Self {
        let mut labels: Vec<(f64, bool)> = labels.collect();
        labels.sort_by(|left, right| right.0.total_cmp(&left.0));
        Self {
            probabilities: labels.iter().take(LIST_LABELS_MAX).map(|label| label.0).collect(),
            right: labels.iter().position(|label| label.1),
        }
    }

    /// Returns the highest threshold whose list has the right label, if any list can have it.
    fn covering_threshold(&self) -> Option<f64> {
        match self.right? {
            0 => Some(1.0),
            position => self.probabilities.get(position).copied(),
        }
    }
}

/// The rule for short lists, with its effect on the sample.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct ShortLists {
    /// A list has the best label, and all others with at least this probability.
    pub threshold: f64,
    /// The mean number of labels in a list.
    pub mean_length: f64,
}

impl ShortLists {
    /// Chooses the threshold from a random sample. Returns `None` if the sample is too small, or if
    /// too many right labels are in no list.
    #[must_use]
    pub fn fit(rows: &[&RankedRow], coverage: f64) -> Option<Self> {
        let mut thresholds: Vec<f64> =
            rows.iter().filter_map(|row| row.covering_threshold()).collect();
        thresholds.sort_by(|left, right| right.total_cmp(left));

        // A new row is equally likely to take each of the n + 1 ranks.
        let covered = ((rows.len() + 1) as f64 * coverage).ceil() as usize;
        let threshold = *thresholds.get(covered.checked_sub(1)?)?;

        let labels: usize = rows.iter().map(|row| list_length(&row.probabilities, threshold)).sum();
        Some(Self { threshold, mean_length: labels as f64 / rows.len() as f64 })
    }
}

/// Returns how many of the probabilities, best first, are in the list of a threshold.
#[must_use]
pub fn list_length(probabilities: &[f64], threshold: f64) -> usize {
    probabilities.partition_point(|value| *value >= threshold).clamp(1, LIST_LABELS_MAX)
}

/// Returns the length of a list that reaches a coverage by the classifier's own probabilities.
#[must_use]
pub fn unchecked_list_length(probabilities: &[f64], coverage: f64) -> usize {
    let mut sum = 0.0;
    let last = probabilities.iter().position(|probability| {
        sum += probability;
        sum >= coverage
    });
    last.map_or(probabilities.len(), |last| last + 1).min(LIST_LABELS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fits lists to rows whose right label is the first, the second, or unknown.
    fn fit(counts: [usize; 3]) -> Option<ShortLists> {
        let rows = [Some(0), Some(1), None]
            .map(|right| RankedRow { probabilities: vec![0.7, 0.2, 0.1], right });
        let sample: Vec<&RankedRow> =
            rows.iter().zip(counts).flat_map(|(row, count)| vec![row; count]).collect();
        ShortLists::fit(&sample, 0.9)
    }

    #[test]
    fn lists_grow_until_they_cover_a_new_row() {
        assert_eq!(fit([91, 9, 0]), Some(ShortLists { threshold: 1.0, mean_length: 1.0 }));
        assert_eq!(fit([90, 10, 0]), Some(ShortLists { threshold: 0.2, mean_length: 2.0 }));
        assert_eq!(fit([90, 0, 10]), None);
        assert_eq!(fit([8, 0, 0]), None);
        assert_eq!(fit([0, 0, 0]), None);
    }
}
