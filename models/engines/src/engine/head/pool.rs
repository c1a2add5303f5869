//! Log-linear pool of a head's members, and the distance from the training data.

use serde::{Deserialize, Serialize};
use verdict_stats::calibration::softmax;

use super::members::{MemberScores, Outputs};
use crate::kernel::add_scaled;

/// Minimum probability of a label. It keeps logarithms and quotients of group sums finite.
pub(super) const PROBABILITY_MIN: f32 = 1e-20;

/// Weights of the members. A weight includes the temperature that calibrates its member.
///
/// The labels are pooled first. Then each level pools the members' scores of its groups with the
/// sums of the labels' probabilities, and scales the labels of each group to the result. Fine levels
/// thus inform coarse ones by sums, and coarse levels inform fine ones by products.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pool {
    /// One weight per member.
    pub labels: Vec<f32>,
    /// For each level from the finest, one weight per member and a last one for the sums.
    pub levels: Vec<Vec<f32>>,
}

impl Pool {
    fn label_logits(&self, row: &MemberScores, outputs: &Outputs) -> Vec<f32> {
        let mut logits = vec![0.0; outputs.labels];
        for (scores, weight) in row.scores.iter().zip(&self.labels) {
            add_scaled(&mut logits, *weight, scores);
        }
        logits
    }

    /// Returns the probability of each label.
    pub fn combine(&self, row: &MemberScores, outputs: &Outputs) -> Vec<f32> {
        let mut labels = self.label_logits(row, outputs);
        softmax(&mut labels, 1.0);
        labels.iter_mut().for_each(|label| *label = label.clamp(PROBABILITY_MIN, 1.0));
        let levels = outputs.levels.iter().zip(outputs.ranges().skip(1));
        for ((level, range), weights) in levels.zip(&self.levels) {
            let sums = level.sum(&labels);
            let of_sums = weights[row.scores.len()];
            let mut groups: Vec<f32> = sums.iter().map(|sum| of_sums * sum.ln()).collect();
            for (scores, weight) in row.scores.iter().zip(weights) {
                add_scaled(&mut groups, *weight, &scores[range.clone()]);
            }
            softmax(&mut groups, 1.0);
            for (label, group) in labels.iter_mut().zip(&level.of_label) {
                let group = *group as usize;
                *label = (*label / sums[group] * groups[group]).clamp(PROBABILITY_MIN, 1.0);
            }
        }
        labels
    }

    /// Returns three numbers that rise outside the training data: the cosine distance of the nearest
    /// training row (Sun, Ming, Zhu and Li 2022), the negated highest logit (Hendrycks and others
    /// 2022), and the margin for the out-of-scope examples.
    pub fn novelty_signals(&self, row: &MemberScores, outputs: &Outputs) -> [f32; 3] {
        let highest = self.label_logits(row, outputs).into_iter().fold(f32::MIN, f32::max);
        [1.0 - row.nearest, -highest, row.outlier_margin]
    }

    pub fn is_sound(&self, members: usize, outputs: &Outputs) -> bool {
        self.labels.len() == members
            && self.levels.len() == outputs.levels.len()
            && self.levels.iter().all(|weights| weights.len() == members + 1)
            && self.levels.iter().flatten().chain(&self.labels).all(|weight| weight.is_finite())
    }
}

/// Weighted sum of the signals of [`Pool::novelty_signals`]. A typical validation row has 0.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Novelty {
    pub centres: [f32; 3],
    pub weights: [f32; 3],
}

impl Novelty {
    /// Returns the distance from the training data, 0 or more.
    pub fn distance(&self, signals: [f32; 3]) -> f32 {
        let part = |at: usize| (signals[at] - self.centres[at]) * self.weights[at];
        (0..signals.len()).map(part).sum::<f32>().max(0.0)
    }
}
