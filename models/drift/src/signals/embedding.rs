//! The shift of the mean embedding.

use serde::{Deserialize, Serialize};

use crate::error::COUNT_MAX;
use crate::features::EFFECT_FLOOR;
use crate::measures::{chi_square_tail, effective_size};
use crate::{FeatureDrift, FeatureKind};

const WIDTH_MAX: usize = 4_096;
/// The fewest vectors whose mean is close enough to a normal distribution.
const ROWS_MIN: u64 = 20;

/// Sums of vectors and of their squared lengths.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct EmbeddingSums {
    pub rows: u64,
    /// Vectors of another width, or with values that are not finite.
    pub rejected: u64,
    sums: Vec<f64>,
    squares: f64,
}

impl EmbeddingSums {
    pub const BYTES_MAX: usize = 8 * WIDTH_MAX;

    pub fn of_vectors(vectors: &[Vec<f32>]) -> Self {
        let mut sums = Self::default();
        vectors.iter().for_each(|vector| sums.observe(vector));
        sums
    }

    pub fn observe(&mut self, vector: &[f32]) {
        let sums: Vec<f64> = vector.iter().map(|value| f64::from(*value)).collect();
        let squares = sums.iter().map(|value| value * value).sum();
        self.merge(&Self { rows: 1, rejected: 0, sums, squares });
    }

    pub fn is_valid(&self) -> bool {
        self.rows.max(self.rejected) <= COUNT_MAX
            && self.sums.len() <= WIDTH_MAX
            && self.sums.iter().chain([&self.squares]).all(|sum| sum.abs() < 1e100)
    }

    pub fn merge(&mut self, other: &Self) {
        self.rejected += other.rejected;
        if !other.is_valid() || (self.rows > 0 && self.sums.len() != other.sums.len()) {
            self.rejected += other.rows;
            return;
        }
        self.sums.resize(other.sums.len(), 0.0);
        self.sums.iter_mut().zip(&other.sums).for_each(|(sum, value)| *sum += value);
        self.squares += other.squares;
        self.rows += other.rows;
    }

    /// Tests the distance of the means, relative to the spread of all vectors.
    ///
    /// Without drift its square is a weighted sum of chi-square variables. For any covariance, one
    /// such variable bounds the upper tail of that sum (Szekely and Bakirov 2003).
    pub fn compare(&self, current: &Self) -> Option<FeatureDrift> {
        if self.rows.min(current.rows) < ROWS_MIN || self.sums.len() != current.sums.len() {
            return None;
        }
        let (n, m) = (self.rows as f64, current.rows as f64);
        let pairs = || self.sums.iter().zip(&current.sums);
        let shift: f64 = pairs().map(|(p, q)| (p / n - q / m).powi(2)).sum();
        let centre: f64 = pairs().map(|(p, q)| ((p + q) / (n + m)).powi(2)).sum();
        let variance = (self.squares + current.squares) / (n + m) - centre;
        let ratio = if variance > 1e-9 * centre { (shift / variance).min(1e12) } else { 0.0 };
        Some(FeatureDrift {
            name: "embedding".to_owned(),
            kind: FeatureKind::Embedding,
            n_reference: self.rows,
            n_current: current.rows,
            p_value: Some(chi_square_tail(ratio * effective_size(self.rows, current.rows), 1)),
            effect: ratio.sqrt() / EFFECT_FLOOR,
            distance: ratio.sqrt().min(1.0),
            ..FeatureDrift::default()
        })
    }
}
