//! Weights of an ensemble with the highest likelihood on rows that its members have not seen.

use super::minimise::minimise;

/// Penalty in nats for removing a member from a pool, or for four times its expected weight. It
/// keeps the weights finite if the rows are few or all easy.
const POOL_PENALTY: f64 = 3.0;
/// Penalty in nats for a coefficient of stacking that is 1 away from the pool's.
const STACKING_PENALTY: f64 = 10.0;
/// Number of rounds of expectation maximisation.
const AVERAGE_ROUNDS: usize = 200;

/// Logits of several members for the same labelled rows.
#[derive(Debug, Clone, Copy)]
pub struct Predictions<'a> {
    members: &'a [Vec<f32>],
    labels: usize,
    truth: &'a [u32],
}

/// Parameters of [`super::stack`].
#[derive(Debug, Clone, PartialEq)]
pub struct Stacking {
    /// For each member, the coefficient of each label.
    pub coefficients: Vec<Vec<f64>>,
    /// The intercept of each label.
    pub intercepts: Vec<f64>,
}

impl<'a> Predictions<'a> {
    /// Joins the logits of members, each `truth.len() * labels` and row-major, with the true labels.
    /// Returns `None` without members or labels, or if a length or a label is out of range.
    #[must_use]
    pub fn new(members: &'a [Vec<f32>], labels: usize, truth: &'a [u32]) -> Option<Self> {
        let cells = truth.len().checked_mul(labels)?;
        let is_sound = !members.is_empty()
            && labels > 0
            && members.iter().all(|member| member.len() == cells)
            && truth.iter().all(|label| (*label as usize) < labels);
        is_sound.then_some(Self { members, labels, truth })
    }

    fn rows_of_members(&self, row: usize) -> impl Iterator<Item = &[f32]> {
        self.members.iter().map(move |member| &member[row * self.labels..][..self.labels])
    }

    /// Returns the weights, 0 or more, for the softmax of a weighted sum of the logits. A weight
    /// includes its member's temperature. With little evidence the weights stay near `expected`,
    /// which has one per member.
    #[must_use]
    pub fn fit_pool(&self, expected: &[f64]) -> Vec<f64> {
        // A weight is its expected value times a square, so that it cannot become negative.
        let to_weights = |roots: &[f64]| -> Vec<f64> {
            roots.iter().zip(expected).map(|(root, expected)| expected * root * root).collect()
        };
        to_weights(&minimise(vec![1.0; expected.len()], |roots| {
            let weights = to_weights(roots);
            let (mut loss, mut gradient) = (0.0, vec![0.0; roots.len()]);
            for (row, truth) in self.truth.iter().enumerate() {
                let mut sums = vec![0.0; self.labels];
                for (logits, weight) in self.rows_of_members(row).zip(&weights) {
                    sums.iter_mut().zip(logits).for_each(|(sum, x)| *sum += weight * f64::from(*x));
                }
                loss += replace_by_gradient(&mut sums, *truth as usize);
                for (logits, slope) in self.rows_of_members(row).zip(&mut gradient) {
                    *slope += sums.iter().zip(logits).map(|(e, x)| e * f64::from(*x)).sum::<f64>();
                }
            }
            for ((slope, root), expected) in gradient.iter_mut().zip(roots).zip(expected) {
                loss += POOL_PENALTY * (root - 1.0).powi(2);
                *slope = 2.0 * (*slope * expected * root + POOL_PENALTY * (root - 1.0));
            }
            (loss, gradient)
        }))
    }

    /// Returns the weights for [`super::weighted_average`], which add up to 1, by expectation
    /// maximisation. The logits must be log-probabilities.
    #[must_use]
    pub fn fit_average(&self) -> Vec<f64> {
        let count = self.members.len();
        let mut likelihoods = Vec::with_capacity(self.truth.len() * count);
        for (row, truth) in self.truth.iter().enumerate() {
            let members = self.rows_of_members(row);
            likelihoods.extend(members.map(|logits| f64::from(logits[*truth as usize]).exp()));
        }
        let mut weights = vec![1.0 / count as f64; count];
        for _ in 0..AVERAGE_ROUNDS {
            // One row of credit each keeps all weights above 0.
            let mut credits = vec![1.0; count];
            for row in likelihoods.chunks_exact(count) {
                let parts =
                    row.iter().zip(&weights).map(|(likelihood, weight)| likelihood * weight);
                let total = parts.clone().sum::<f64>().max(f64::MIN_POSITIVE);
                credits.iter_mut().zip(parts).for_each(|(credit, part)| *credit += part / total);
            }
            let total: f64 = credits.iter().sum();
            weights = credits.into_iter().map(|credit| credit / total).collect();
        }
        weights
    }

    /// Returns the parameters of stacking. They are shrunk towards the weights of a pool, because
    /// most labels have too few rows for free coefficients. The logits must be log-probabilities.
    #[must_use]
    pub fn fit_stacking(&self, pool: &[f64]) -> Stacking {
        let labels = self.labels;
        // The intercepts come first, then the coefficients of each member.
        let mut start = vec![0.0; labels];
        start.extend(pool.iter().flat_map(|weight| std::iter::repeat_n(*weight, labels)));
        let fitted = minimise(start.clone(), |point| {
            let offsets = point.iter().zip(&start).map(|(value, start)| value - start);
            let mut loss: f64 = offsets.clone().map(|x| STACKING_PENALTY * x * x).sum();
            let mut gradient: Vec<f64> = offsets.map(|x| 2.0 * STACKING_PENALTY * x).collect();
            for (row, truth) in self.truth.iter().enumerate() {
                let mut sums = point[..labels].to_vec();
                let coefficients = point[labels..].chunks_exact(labels);
                for (logits, coefficients) in self.rows_of_members(row).zip(coefficients) {
                    add_products(&mut sums, coefficients, logits);
                }
                loss += replace_by_gradient(&mut sums, *truth as usize);
                gradient.iter_mut().zip(&sums).for_each(|(slope, error)| *slope += error);
                let slopes = gradient[labels..].chunks_exact_mut(labels);
                for (logits, slopes) in self.rows_of_members(row).zip(slopes) {
                    add_products(slopes, &sums, logits);
                }
            }
            (loss, gradient)
        });
        let mut parts = fitted.chunks_exact(labels).map(<[f64]>::to_vec);
        Stacking { intercepts: parts.next().unwrap_or_default(), coefficients: parts.collect() }
    }
}

fn add_products(sums: &mut [f64], factors: &[f64], logits: &[f32]) {
    for ((sum, factor), logit) in sums.iter_mut().zip(factors).zip(logits) {
        *sum += factor * f64::from(*logit);
    }
}

/// Returns the cross-entropy of logits in nats, and replaces them by its gradient.
fn replace_by_gradient(logits: &mut [f64], truth: usize) -> f64 {
    let top = logits.iter().copied().fold(f64::NEG_INFINITY, f64::max);
    let shortfall = top - logits[truth];
    logits.iter_mut().for_each(|logit| *logit = (*logit - top).exp());
    let total: f64 = logits.iter().sum();
    logits.iter_mut().for_each(|power| *power /= total);
    logits[truth] -= 1.0;
    total.ln() + shortfall
}
