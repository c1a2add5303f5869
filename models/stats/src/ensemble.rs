//! Formulas that combine the probabilities of several models.
//!
//! Fitted ensembles and the ensembles of flows both use them, so fitted weights mean the same in a
//! flow. All members list the same labels in the same order. Every function returns `None` without
//! members, for lists of different lengths, and for weights that allow no result.

mod fit;
mod minimise;

pub use fit::{Predictions, Stacking};
pub use minimise::minimise;

/// Minimum probability for a logarithm. Without it, one member could veto a label.
pub const PROBABILITY_MIN: f64 = 1e-6;

/// Output of one member with its weight.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Member<'a> {
    /// Weight of the member, 0 or more.
    pub weight: f64,
    /// Probability of each label, 0 to 1.
    pub probabilities: &'a [f64],
}

/// Output of one member with a coefficient for each label.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct StackedMember<'a> {
    /// Factor of each label's log-probability.
    pub coefficients: &'a [f64],
    /// Probability of each label, 0 to 1.
    pub probabilities: &'a [f64],
}

/// Returns `ln p`, with `p` raised to [`PROBABILITY_MIN`].
#[must_use]
pub fn log_probability(probability: f64) -> f64 {
    probability.max(PROBABILITY_MIN).ln()
}

/// Returns `sum w p / sum w` for each label. Soft voting is the same formula.
#[must_use]
pub fn weighted_average(members: &[Member<'_>]) -> Option<Vec<f64>> {
    let sum = |label: usize| members.iter().map(|m| m.weight * m.probabilities[label]).sum();
    divide_by_weights((0..count_labels(members)?).map(sum).collect(), members)
}

/// Returns each label's share of the weighted votes. A member votes for its most probable label,
/// and for the first of several equal ones.
#[must_use]
pub fn hard_vote(members: &[Member<'_>]) -> Option<Vec<f64>> {
    let mut votes = vec![0.0; count_labels(members)?];
    for member in members {
        let labels = member.probabilities.iter().enumerate().rev();
        let (best, _) = labels.max_by(|left, right| left.1.total_cmp(right.1))?;
        votes[best] += member.weight;
    }
    divide_by_weights(votes, members)
}

/// Returns the log-linear pool, the softmax of `sum w ln p` (Genest and Zidek 1986). Weights that
/// add up to more than 1 sharpen the result.
#[must_use]
pub fn pool(members: &[Member<'_>]) -> Option<Vec<f64>> {
    let logit = |label: usize| {
        members.iter().map(|m| m.weight * log_probability(m.probabilities[label])).sum()
    };
    softmax((0..count_labels(members)?).map(logit).collect())
}

/// Returns the softmax of `intercept + sum coefficient * ln p`, with one intercept per label
/// (stacking, Wolpert 1992).
#[must_use]
pub fn stack(members: &[StackedMember<'_>], intercepts: &[f64]) -> Option<Vec<f64>> {
    members.first()?;
    let mut logits = intercepts.to_vec();
    for StackedMember { coefficients, probabilities } in members {
        if coefficients.len() != logits.len() || probabilities.len() != logits.len() {
            return None;
        }
        for (label, logit) in logits.iter_mut().enumerate() {
            *logit += coefficients[label] * log_probability(probabilities[label]);
        }
    }
    softmax(logits)
}

fn count_labels(members: &[Member<'_>]) -> Option<usize> {
    let labels = members.first()?.probabilities.len();
    members.iter().all(|member| member.probabilities.len() == labels).then_some(labels)
}

fn divide_by_weights(sums: Vec<f64>, members: &[Member<'_>]) -> Option<Vec<f64>> {
    let total: f64 = members.iter().map(|member| member.weight).sum();
    (total.is_finite() && total > 0.0)
        .then(|| sums.into_iter().map(|sum| (sum / total).clamp(0.0, 1.0)).collect())
}

fn softmax(mut logits: Vec<f64>) -> Option<Vec<f64>> {
    let top = logits.iter().copied().fold(f64::NEG_INFINITY, f64::max);
    logits.iter_mut().for_each(|logit| *logit = (*logit - top).exp());
    let total: f64 = logits.iter().sum();
    logits.iter_mut().for_each(|power| *power /= total);
    (total.is_finite() && total > 0.0).then_some(logits)
}
