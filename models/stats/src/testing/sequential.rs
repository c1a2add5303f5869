//! Bounds of group-sequential tests by alpha spending (Lan and DeMets 1983).
//!
//! The score `z sqrt(t)` is a Brownian motion in the information fraction `t`. The density of the
//! paths that have not stopped is integrated from look to look (Armitage, McPherson and Rowe 1969).

use std::f64::consts::E;

use super::distribution::{normal_critical, normal_density, normal_tail};
use super::numeric::{find_root, quadrature};
use super::result::{Undefined, check_level, require};

/// The largest number of looks.
pub const LOOKS_MAX: usize = 200;
/// The least alpha of a look. It keeps bounds finite: at most about 37.
const SPENT_MIN: f64 = 1e-300;
/// The least factor between the information of two looks. It bounds the points of an integral.
const GROWTH_MIN: f64 = 1.0001;
/// The `z` below which a one-sided test has no paths worth integrating.
const Z_MIN: f64 = -8.0;

/// The rule by which a test spends the `a` of one side over the information fraction `t`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Spending {
    /// The O'Brien-Fleming type, `2 P(Z > z_(a/2) / sqrt(t))`. It keeps most of `a` for the end.
    Obf,
    /// The Pocock type, `a ln(1 + (e - 1) t)`. Its bounds are nearly constant.
    Pocock,
}

impl Spending {
    /// Returns the part of one side's alpha that is spent up to a fraction; all of it from 1 on.
    #[must_use]
    pub fn spent(self, side_alpha: f64, fraction: f64) -> f64 {
        let fraction = fraction.max(0.0);
        match self {
            _ if fraction >= 1.0 => side_alpha,
            Self::Obf => 2.0 * normal_tail(normal_critical(side_alpha / 2.0) / fraction.sqrt()),
            Self::Pocock => side_alpha * ((E - 1.0) * fraction).ln_1p(),
        }
    }
}

/// The directions in which a test stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sides {
    /// The test stops at `z >= bound`.
    One = 1,
    /// The test stops at `|z| >= bound`. Each side spends half of alpha.
    Two = 2,
}

/// Returns the fractions `1 / looks, 2 / looks, .., 1`.
///
/// # Errors
/// `looks` is 0 or above [`LOOKS_MAX`].
pub fn equal_fractions(looks: usize) -> Result<Vec<f64>, Undefined> {
    require((1..=LOOKS_MAX).contains(&looks), Undefined::InvalidParameter)?;
    Ok((1..=looks).map(|look| look as f64 / looks as f64).collect())
}

/// Returns the bound of `z` for each look. Without an effect, the chance to stop first at a look
/// equals the alpha that was spent since the look before.
///
/// A fraction is the units at a look over the planned units. A bound does not depend on later looks,
/// so the fractions may end below 1. A last fraction above 1 spends the rest of `alpha`. Looks that
/// differ by less than 0.01 % count as that far apart.
///
/// # Errors
/// The fractions are not positive and rising, a look follows one at 1 or more, there are more than
/// [`LOOKS_MAX`], or `alpha` is out of range.
pub fn sequential_bounds(
    fractions: &[f64],
    alpha: f64,
    spending: Spending,
    sides: Sides,
) -> Result<Vec<f64>, Undefined> {
    Ok(plan_looks(fractions, alpha, spending, sides)?.iter().map(|look| look.bound).collect())
}

/// A look, with the paths that reach it.
pub struct Look {
    bound: f64,
    time: f64,
    previous_time: f64,
    /// The scores at the previous look, and their probabilities without an effect.
    paths: Vec<(f64, f64)>,
}

impl Look {
    /// Returns the chance to stop first at this look, on the upper side. `drift` is the expected `z`
    /// at the fraction 1.
    pub fn stopping_chance(&self, drift: f64) -> f64 {
        self.chance_above(self.bound, drift)
    }

    fn chance_above(&self, bound: f64, drift: f64) -> f64 {
        let step = self.time - self.previous_time;
        let (limit, deviation) = (bound * self.time.sqrt() - drift * step, step.sqrt());
        let terms = self.paths.iter().map(|(score, mass)| {
            let likelihood_ratio = (drift * (score - drift * self.previous_time / 2.0)).exp();
            mass * likelihood_ratio * normal_tail((limit - score) / deviation)
        });
        terms.sum()
    }

    /// Returns the paths that pass this look, on a grid that is fine enough for the next one.
    fn continuing_paths(&self, next_time: f64, sides: Sides) -> Vec<(f64, f64)> {
        let deviation = (self.time - self.previous_time).sqrt();
        let width = 2.0 * deviation.min((next_time - self.time).sqrt());
        let lowest = if sides == Sides::Two { -self.bound } else { Z_MIN };
        let density_at = |point: f64| {
            let steps = self.paths.iter().map(|(score, mass)| ((point - score) / deviation, mass));
            let near = steps.filter(|(z, _)| z.abs() < 38.0);
            near.map(|(z, mass)| mass * normal_density(z)).sum::<f64>() / deviation
        };
        let grid = quadrature(lowest * self.time.sqrt(), self.bound * self.time.sqrt(), width);
        grid.map(|(point, weight)| (point, weight * density_at(point))).collect()
    }
}

pub fn plan_looks(
    fractions: &[f64],
    alpha: f64,
    spending: Spending,
    sides: Sides,
) -> Result<Vec<Look>, Undefined> {
    check_level(alpha)?;
    let is_valid = fractions.len() <= LOOKS_MAX
        && fractions.iter().all(|fraction| *fraction > 0.0 && fraction.is_normal())
        && fractions.windows(2).all(|pair| pair[0] < pair[1].min(1.0));
    require(is_valid, Undefined::InvalidParameter)?;
    let side_count = f64::from(sides as u8);
    let (mut looks, mut spent) = (Vec::<Look>::new(), 0.0);
    for &fraction in fractions {
        let previous_time = looks.last().map_or(0.0, |look| look.time);
        let time = fraction.max(previous_time * GROWTH_MIN);
        let paths = match looks.last() {
            Some(previous) => previous.continuing_paths(time, sides),
            None => vec![(0.0, 1.0)],
        };
        let budget = (spending.spent(alpha / side_count, fraction) - spent).max(SPENT_MIN);
        // Of the paths that stopped earlier, between none and all would be above the bound now.
        let (low, high) = (normal_critical(budget + side_count * spent), normal_critical(budget));
        let mut look = Look { bound: high, time, previous_time, paths };
        look.bound = find_root(low, high, |bound| (budget / look.chance_above(bound, 0.0)).ln());
        looks.push(look);
        spent += budget;
    }
    Ok(looks)
}
