//! Abstention: the accuracy of a model that decides only above a confidence threshold.

use serde::{Deserialize, Serialize};

use crate::testing::distribution::ln_beta_tail;

/// The level of the exact binomial test at each threshold.
const LEVEL: f64 = 0.01;
/// A threshold decides at least one of this many rows, which bounds the risk of the whole search.
const ROWS_PER_DECIDED_MAX: usize = 10;
/// The most labels that an estimate asks for.
const LABELS_MAX: usize = 100_000;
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
pub struct AbstentionCurve {
    points: Vec<AbstentionPoint>,
    rows: usize,
}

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
        Self { points: points.collect(), rows: pairs.len() }
    }

    /// Leaves out the thresholds up to a confidence. Their rows count as never decided.
    #[must_use]
    pub fn above(mut self, confidence: f64) -> Self {
        self.points.retain(|point| point.threshold > confidence);
        self
    }

    /// Returns the lowest threshold for which a random sample proves an accuracy.
    ///
    /// The best-looking threshold owes much to luck, so each must pass a strict test. Neighbouring
    /// thresholds share most rows, and their risks overlap: docs/internals/figures/models.md has the total.
    #[must_use]
    pub fn threshold_for(&self, accuracy: f64) -> Option<AbstentionPoint> {
        self.search(accuracy, self.rows)
    }

    /// Estimates how many more labels a threshold needs. Returns `None` if the sample is large, and
    /// shows that more would not help.
    #[must_use]
    pub fn labels_missing(&self, accuracy: f64) -> Option<usize> {
        if self.threshold_for(accuracy).is_some() {
            return Some(0);
        }
        let fewest = Some(labels_min(accuracy)).filter(|fewest| *fewest <= LABELS_MAX)?;
        if self.rows == 0 {
            return Some(fewest);
        }

        let grow = |rows: &usize| Some(rows + rows.div_ceil(20)).filter(|it| *it <= LABELS_MAX);
        let mut sizes = std::iter::successors(Some(fewest.max(self.rows + 1)), grow);
        let enough = sizes.find(|rows| self.search(accuracy, *rows).is_some());

        // Below this size, the sample says little about its most confident rows.
        let telling = Some(fewest * ROWS_PER_DECIDED_MAX).filter(|rows| *rows > self.rows);
        enough.or(telling).map(|rows| rows - self.rows)
    }

    /// Searches as if the sample had `size` rows with the same shares.
    fn search(&self, accuracy: f64, size: usize) -> Option<AbstentionPoint> {
        self.points.iter().copied().rfind(|point| {
            point.rows * ROWS_PER_DECIDED_MAX >= self.rows
                && chance_of_luck(point.accuracy, point.coverage * size as f64, accuracy) <= LEVEL
        })
    }

    /// Returns at most `count` points at even steps of coverage. The last one decides every row.
    #[must_use]
    pub fn sample(&self, count: usize) -> Vec<AbstentionPoint> {
        let reach = |step: usize| {
            let coverage = step as f64 / count as f64;
            self.points.get(self.points.partition_point(|point| point.coverage < coverage)).copied()
        };
        let mut points: Vec<AbstentionPoint> = (1..=count).filter_map(reach).collect();
        points.dedup();
        points
    }
}

/// Returns the fewest decided rows that can prove an accuracy. All of them must be right.
#[must_use]
pub fn labels_min(accuracy: f64) -> usize {
    if accuracy >= 1.0 {
        return usize::MAX;
    }
    LEVEL.log(accuracy).ceil() as usize
}

/// Returns the probability of at least the observed share of right rows at a true accuracy.
fn chance_of_luck(observed: f64, rows: f64, accuracy: f64) -> f64 {
    if observed <= accuracy {
        return 1.0;
    }
    let right = observed * rows;
    ln_beta_tail(right, rows - right + 1.0, accuracy, 1.0 - accuracy).exp()
}

fn lower_bound(share: f64, rows: f64) -> f64 {
    let spread = NORMAL_95 * NORMAL_95 / rows;
    let radius = (spread * share * (1.0 - share) + spread * spread / 4.0).sqrt();
    ((share + spread / 2.0 - radius) / (1.0 + spread)).max(0.0)
}
