//! Bayesian summaries: the chance that an arm is the best, and the expected loss of choosing it.
//!
//! They are integrals and not random draws, so the same data give the same numbers. Higher values
//! are better. They do not bound false positives.

use serde::{Deserialize, Serialize};

use super::counts::EXACT_UNITS_MAX;
use super::distribution::{ln_beta_kernel, ln_beta_tail, ln_t_tail, normal_density, normal_tail};
use super::estimate::Estimate;
use super::moments::Proportion;
use super::numeric::quadrature;
use super::result::{Undefined, check_positive, finite, require};

/// The standard deviations beyond which [`best_of`] neglects a posterior.
const REACH: f64 = 6.5;

/// The prospects of an arm.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Chance {
    /// The posterior probability that the arm has the highest value.
    pub chance_to_win: f64,
    /// The posterior mean of the highest value minus the arm's value, in the metric's unit.
    pub expected_loss: f64,
}

impl Chance {
    fn new(chance_to_win: f64, expected_loss: f64) -> Result<Self, Undefined> {
        Ok(Self {
            chance_to_win: finite(chance_to_win)?.clamp(0.0, 1.0),
            expected_loss: finite(expected_loss)?.max(0.0),
        })
    }
}

/// Combines an estimate `d` with a normal prior, given in the same unit (Gelman et al. 2013, 2.5).
///
/// With `w = s^2 / (s^2 + V)`, the posterior has the mean `w d + (1 - w) m` and the variance `w V`.
///
/// # Errors
/// The variance is 0, or the prior's deviation `s` is not positive.
pub fn normal_posterior(
    estimate: &Estimate,
    prior_mean: f64,
    prior_deviation: f64,
) -> Result<Estimate, Undefined> {
    check_positive(prior_deviation)?;
    estimate.statistic()?;
    let weight = 1.0 / (1.0 + estimate.variance / prior_deviation.powi(2));
    let value = weight * estimate.value + (1.0 - weight) * prior_mean;
    let variance = weight * estimate.variance;
    Estimate { value, variance, units: estimate.units, freedom: f64::INFINITY }.checked()
}

/// Returns the arm's prospects from the normal posterior of its difference to the control. A plain
/// difference is the posterior of a flat prior.
///
/// With `z = d / sqrt(V)`, the chance is `Phi(z)` and the loss `sqrt(V) (phi(z) - z Phi(-z))`
/// (Raiffa and Schlaifer 1961).
///
/// # Errors
/// The variance is 0, or a value is not finite.
pub fn normal_chance(difference: &Estimate) -> Result<Chance, Undefined> {
    let z = difference.statistic()?;
    // The two terms of the loss nearly cancel, so it needs the more accurate tail.
    let [wins, loses] = [-z, z].map(|limit| ln_t_tail(limit, f64::INFINITY).exp());
    Chance::new(wins, difference.standard_error() * (normal_density(z) - z * loses))
}

/// Returns the prospects of each arm among all, from independent normal posteriors (Scott 2010).
///
/// The chance of arm `i` is the integral of its density times the distribution functions of the
/// others. The loss is `E max - m_i`. Chances are accurate to 1e-6, and losses to 1e-6 of the largest
/// standard error. An arm without variance counts as known.
///
/// # Errors
/// There is no arm, no arm has a variance, or a value is not finite.
pub fn best_of(arms: &[Estimate]) -> Result<Vec<Chance>, Undefined> {
    require(!arms.is_empty(), Undefined::EmptyArm)?;
    arms.iter().try_for_each(|arm| arm.checked().map(drop))?;
    let top = arms.iter().map(|arm| arm.value).fold(f64::MIN, f64::max);
    let scale = arms.iter().map(Estimate::standard_error).fold(0.0, f64::max);
    require(scale > 0.0, Undefined::ZeroVariance)?;
    // Indices, means and deviations, on a scale where the highest mean is 0 and the widest arm 1.
    let mut open: Vec<(usize, f64, f64)> = (0..)
        .zip(arms)
        .map(|(at, arm)| (at, (arm.value - top) / scale, (arm.standard_error() / scale).max(1e-12)))
        .collect();
    let mut from =
        open.iter().map(|(_, mean, spread)| mean - REACH * spread).fold(-REACH, f64::max);
    let (mut chances, mut hazards) = (vec![0.0; arms.len()], vec![0.0; arms.len()]);
    let mut expected_best = 0.0;
    // Each round integrates up to the end of the narrowest posterior, and then drops that arm.
    loop {
        open.retain(|(_, mean, spread)| mean + REACH * spread > from);
        let Some(&(_, mean, spread)) = open.iter().min_by(|a, b| a.2.total_cmp(&b.2)) else {
            break;
        };
        let to = mean + REACH * spread;
        for (x, mut mass) in quadrature(from, to, 1.5 * spread) {
            for &(at, mean, spread) in &open {
                let z = (x - mean) / spread;
                let below = normal_tail(-z);
                hazards[at] = normal_density(z) / (spread * below);
                mass *= below;
            }
            for &(at, ..) in &open {
                chances[at] += mass * hazards[at];
                expected_best += x * mass * hazards[at];
            }
        }
        from = to;
    }
    let total: f64 = chances.iter().sum();
    let prospects = arms.iter().zip(chances).map(|(arm, chance)| {
        Chance::new(chance / total, expected_best * scale + (top - arm.value))
    });
    prospects.collect()
}

/// The beta posterior of a rate.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Beta {
    a: f64,
    b: f64,
}

impl Beta {
    /// Returns `Beta(1 + successes, 1 + failures)`, the posterior of a uniform prior.
    ///
    /// # Errors
    /// There are more successes than units, or more than 1e13 units.
    pub fn posterior(counts: Proportion) -> Result<Self, Undefined> {
        require(counts.successes <= counts.units, Undefined::InvalidParameter)?;
        require(counts.units <= EXACT_UNITS_MAX, Undefined::TooLarge)?;
        let failures = counts.units - counts.successes;
        Ok(Self { a: counts.successes as f64 + 1.0, b: failures as f64 + 1.0 })
    }

    /// Returns the mean `m = a / (a + b)` and the variance `m (1 - m) / (a + b + 1)`.
    #[must_use]
    pub fn estimate(&self) -> Estimate {
        let total = self.a + self.b;
        Estimate {
            value: self.a / total,
            variance: self.a * self.b / (total * total * (total + 1.0)),
            units: (total - 2.0) as u64,
            freedom: f64::INFINITY,
        }
    }

    /// Returns the posterior of 1 minus the rate, for a metric where lower is better.
    #[must_use]
    pub fn mirrored(&self) -> Self {
        Self { a: self.b, b: self.a }
    }

    /// Returns the density of the rate's log-odds at the rate `x = 1 - y`, as a logarithm.
    fn ln_kernel(self, x: f64, y: f64) -> f64 {
        ln_beta_kernel(self.a, self.b, x, y)
    }

    /// Returns the approximate deviation of the log-odds.
    fn spread(self) -> f64 {
        (1.0 / self.a + 1.0 / self.b).sqrt()
    }
}

/// Returns the arm's prospects against the control in the beta-binomial model.
///
/// The chance is the integral of `f_B F_A`. For `A ~ Beta(a, b)` and `B ~ Beta(c, d)` the loss is
/// `(m_A - m_B) P(A > B) + h / (a + b) + h / (c + d)`, with `h = B(a + c, b + d) / (B(a, b) B(c, d))`.
/// This follows from the recurrences of Cook (2005).
///
/// # Errors
/// The integral is not finite.
pub fn beta_chance(control: Beta, arm: Beta) -> Result<Chance, Undefined> {
    let gap = control.estimate().value - arm.estimate().value;
    // The smaller chance is integrated, so that it keeps its digits.
    let upset = if gap > 0.0 { upset_chance(arm, control) } else { upset_chance(control, arm) };
    let (wins, loses) = if gap > 0.0 { (upset, 1.0 - upset) } else { (1.0 - upset, upset) };
    let joint = Beta { a: control.a + arm.a, b: control.b + arm.b };
    let (x, y) = (joint.estimate().value, joint.mirrored().estimate().value);
    let overlap = (control.ln_kernel(x, y) + arm.ln_kernel(x, y) - joint.ln_kernel(x, y)).exp();
    Chance::new(wins, gap * loses + overlap / (control.a + control.b) + overlap / (arm.a + arm.b))
}

/// Returns the chance that the rate with the lower mean is the higher one.
fn upset_chance(lower: Beta, higher: Beta) -> f64 {
    // The density must be that of the narrower posterior, so that the other factor is smooth.
    let (narrow, wide) = match lower.spread() <= higher.spread() {
        true => (lower, higher),
        false => (higher.mirrored(), lower.mirrored()),
    };
    let joint = Beta { a: narrow.a + wide.a, b: narrow.b + wide.b };
    let integrand = |offset: f64| {
        let odds = joint.a / joint.b * offset.exp();
        let (x, y) = (odds / (1.0 + odds), 1.0 / (1.0 + odds));
        (narrow.ln_kernel(x, y) + ln_beta_tail(wide.a, wide.b, x, y)).exp()
    };
    // The integrand is log-concave in the log-odds, with its peak near those of the pooled rate.
    let (width, mut sum) = ((2.0 * joint.spread()).min(1.0), 0.0);
    for direction in [1.0, -1.0] {
        for panel in 0..1_000 {
            let from = f64::from(panel) * width;
            let points = quadrature(from, from + width, f64::INFINITY);
            let part: f64 = points.map(|(at, weight)| weight * integrand(direction * at)).sum();
            sum += part;
            if part <= 1e-13 * sum {
                break;
            }
        }
    }
    sum
}
