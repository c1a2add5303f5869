//! Abstention: the accuracy of a model that decides only above a confidence threshold.

use serde::{Deserialize, Serialize};

/// Minimum number of decided rows for a recommended threshold. A few rows reach any accuracy by
/// chance.
pub const DECIDED_ROWS_MIN: usize = 20;
/// The 95th percentile of the standard normal distribution.
const NORMAL_95: f64 = 1.644_853_626_951_472_2;

/// Effect of one threshold.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct AbstentionPoint {
    /// The lowest confidence at which the model decides.
    pub threshold: f64,
    /// Number of decided rows.
    pub rows: usize,
    /// Share of decided rows, 0 to 1.
    pub coverage: f64,
    /// Share of the decided rows that are right.
    pub accuracy: f64,
    /// One-sided 95 % lower bound of that share (Wilson 1927).
    pub accuracy_low: f64,
}

/// Effects of all thresholds, from the highest to the lowest (El-Yaniv and Wiener 2010).
#[derive(Debug, Clone, PartialEq)]
pub struct AbstentionCurve(Vec<AbstentionPoint>);

impl AbstentionCurve {
    /// Computes one point per distinct confidence. NaN confidences are ignored.
    #[must_use]
    pub fn new(confidence: &[f64], right: &[bool]) -> Self {
        let mut pairs: Vec<(&f64, &bool)> =
            confidence.iter().zip(right).filter(|(value, _)| !value.is_nan()).collect();
        pairs.sort_by(|left, right| right.0.total_cmp(left.0));
        let (mut rows, mut hits) = (0, 0);
        let points = pairs.chunk_by(|left, right| left.0 == right.0).map(|ties| {
            rows += ties.len();
            hits += ties.iter().filter(|(_, is_right)| **is_right).count();
            let accuracy = hits as f64 / rows as f64;
            AbstentionPoint {
                threshold: *ties[0].0,
                rows,
                coverage: rows as f64 / pairs.len() as f64,
                accuracy,
                accuracy_low: lower_bound(accuracy, rows as f64),
            }
        });
        Self(points.collect())
    }

    /// Returns the lowest threshold that reaches an accuracy on at least [`DECIDED_ROWS_MIN`] rows.
    #[must_use]
    pub fn threshold_for(&self, accuracy: f64) -> Option<AbstentionPoint> {
        let mut points = self.0.iter().copied();
        points.rfind(|point| point.accuracy >= accuracy && point.rows >= DECIDED_ROWS_MIN)
    }

    /// Returns at most `count` points at even steps of coverage. The last one decides every row.
    #[must_use]
    pub fn sample(&self, count: usize) -> Vec<AbstentionPoint> {
        let reach = |step: usize| {
            let coverage = step as f64 / count as f64;
            self.0.get(self.0.partition_point(|point| point.coverage < coverage)).copied()
        };
        let mut points: Vec<AbstentionPoint> = (1..=count).filter_map(reach).collect();
        points.dedup();
        points
    }
}

fn lower_bound(share: f64, rows: f64) -> f64 {
    let spread = NORMAL_95 * NORMAL_95 / rows;
    let radius = (spread * share * (1.0 - share) + spread * spread / 4.0).sqrt();
    ((share + spread / 2.0 - radius) / (1.0 + spread)).max(0.0)
}
