//! Parameters of each method, fitted on the members' out-of-fold probabilities.

use std::collections::BTreeMap;

use verdict_config::model::ModelRow;
use verdict_engines::model::ensemble::Combination;
use verdict_engines::model::highest;
use verdict_stats::ensemble::{Predictions, log_probability};

use super::EnsembleMethod;

/// Minimum number of rows from which a segment gets a member of its own.
const SEGMENT_ROWS_MIN: usize = 30;

/// Labelled rows with the probabilities of each member, row-major.
pub struct ScoredRows<'a> {
    pub rows: Vec<&'a ModelRow>,
    pub truth: Vec<u32>,
    pub labels: usize,
    pub members: Vec<&'a [f32]>,
}

impl ScoredRows<'_> {
    fn row_loss(&self, probabilities: &[f32], row: usize) -> f64 {
        -log_probability(f64::from(probabilities[row * self.labels + self.truth[row] as usize]))
    }

    /// Returns the mean log loss in nats.
    pub fn loss(&self, probabilities: &[f32]) -> f64 {
        let losses = (0..self.rows.len()).map(|row| self.row_loss(probabilities, row));
        losses.sum::<f64>() / self.rows.len().max(1) as f64
    }

    pub fn accuracy(&self, probabilities: &[f32]) -> f64 {
        let rows = probabilities.chunks_exact(self.labels).zip(&self.truth);
        let right = rows.filter(|(row, truth)| highest(row) == **truth as usize);
        right.count() as f64 / self.rows.len().max(1) as f64
    }

    /// Returns the combined probabilities, row-major.
    pub fn combine(&self, combination: &Combination) -> Option<Vec<f32>> {
        let mut combined = Vec::with_capacity(self.rows.len() * self.labels);
        for (at, row) in self.rows.iter().enumerate() {
            let parts =
                self.members.iter().map(|member| &member[at * self.labels..][..self.labels]);
            let outputs: Vec<Vec<f64>> =
                parts.map(|part| part.iter().copied().map(f64::from).collect()).collect();
            combined.extend(combination.combine(&outputs, combination.select(row))?);
        }
        Some(combined)
    }

    /// Fits a method. `segment` is the position of the column that selects the best single member.
    pub fn fit(&self, method: EnsembleMethod, segment: Option<usize>) -> Option<Combination> {
        let to_log = |probability: &f32| log_probability(f64::from(*probability)) as f32;
        let logits: Vec<Vec<f32>> =
            self.members.iter().map(|member| member.iter().map(to_log).collect()).collect();
        let predictions = Predictions::new(&logits, self.labels, &self.truth)?;
        let equal = vec![1.0 / logits.len() as f64; logits.len()];
        Some(match method {
            EnsembleMethod::SoftVoting => Combination::SoftVoting { weights: equal },
            EnsembleMethod::WeightedAverage => {
                Combination::WeightedAverage { weights: predictions.fit_average() }
            }
            EnsembleMethod::Pool => Combination::Pool { weights: predictions.fit_pool(&equal) },
            EnsembleMethod::Stacking => {
                let fitted = predictions.fit_stacking(&predictions.fit_pool(&equal));
                Combination::Stacking {
                    coefficients: fitted.coefficients,
                    intercepts: fitted.intercepts,
                }
            }
            EnsembleMethod::Voting => {
                let weights = self.members.iter().map(|member| self.accuracy(member).max(1e-3));
                Combination::Voting { weights: weights.collect() }
            }
            EnsembleMethod::BestSingle => self.fit_best_single(segment),
        })
    }

    fn fit_best_single(&self, segment: Option<usize>) -> Combination {
        let find_best = |rows: &[usize]| {
            let loss =
                |member: &&[f32]| rows.iter().map(|row| self.row_loss(member, *row)).sum::<f64>();
            let losses = self.members.iter().map(loss).enumerate();
            losses.min_by(|left, right| left.1.total_cmp(&right.1)).map_or(0, |(member, _)| member)
        };
        let mut segments: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (at, row) in self.rows.iter().enumerate() {
            if let Some(value) =
                segment.and_then(|column| verdict_engines::features::text(row.get(column)?))
            {
                segments.entry(value).or_default().push(at);
            }
        }
        let large = segments.into_iter().filter(|(_, rows)| rows.len() >= SEGMENT_ROWS_MIN);
        Combination::BestSingle {
            segment,
            members: large.map(|(value, rows)| (value.to_owned(), find_best(&rows))).collect(),
            otherwise: find_best(&Vec::from_iter(0..self.rows.len())),
        }
    }
}
