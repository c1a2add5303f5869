//! The sum of squared amounts, for a standard deviation that no order of events changes.

use serde::{Deserialize, Serialize};
use verdict_config::Value;

use super::amounts::{SCALE, scaled};
use super::{Amounts, WindowUnknown};

/// Amounts of some events with the sum of their squares.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Squares {
    pub(super) amounts: Amounts,
    /// In units of 10^-24 and modulo 2^256, as the low and the high half.
    squares: (u128, u128),
}

fn product(a: i128, b: i128) -> (u128, u128) {
    a.unsigned_abs().carrying_mul(b.unsigned_abs(), 0)
}

fn square(value: &Value) -> (u128, u128) {
    scaled(value).flatten().map_or((0, 0), |amount| product(amount, amount))
}

fn plus(a: (u128, u128), b: (u128, u128)) -> (u128, u128) {
    let (low, carry) = a.0.overflowing_add(b.0);
    (low, a.1.carrying_add(b.1, carry).0)
}

fn minus(a: (u128, u128), b: (u128, u128)) -> (u128, u128) {
    let (low, borrow) = a.0.overflowing_sub(b.0);
    (low, a.1.borrowing_sub(b.1, borrow).0)
}

impl Squares {
    pub(super) fn one(amount: i128) -> Self {
        Self { amounts: Amounts::one(amount), squares: product(amount, amount) }
    }

    pub(super) fn add(&mut self, value: &Value) -> bool {
        self.squares = plus(self.squares, square(value));
        self.amounts.add(value)
    }

    pub(super) fn remove(&mut self, value: &Value) {
        self.squares = minus(self.squares, square(value));
        self.amounts.remove(value);
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.squares = plus(self.squares, other.squares);
        self.amounts.merge(&other.amounts);
    }

    /// Returns the standard deviation of a sample, whose divisor is one less than the count.
    pub(super) fn deviation(&self) -> Result<Value, WindowUnknown> {
        let (count, sum) = (i128::from(self.amounts.count()), self.amounts.scaled_sum()?);
        if count < 2 {
            return Err(WindowUnknown::Empty);
        }
        // The squared distances from the whole part of the mean. Floats would cancel here.
        let (mean, rest) = (sum / count, sum % count);
        let (low, high) = minus(self.squares, product(mean, sum.saturating_add(rest)));
        let around_whole = high as f64 * u128::MAX as f64 + low as f64;
        let around_mean = (around_whole - rest as f64 * rest as f64 / count as f64).max(0.0);
        Ok(Value::Float((around_mean / (count - 1) as f64).sqrt() / SCALE as f64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deviation(amounts: &[i64]) -> Option<f64> {
        let mut squares = Squares::default();
        squares.add(&Value::Int(77));
        amounts.iter().for_each(|amount| assert!(squares.add(&Value::Int(*amount))));
        squares.remove(&Value::Int(77));
        squares.deviation().ok()?.as_f64()
    }

    #[test]
    fn a_large_mean_costs_no_digit() {
        // The sum of squared distances is 32.
        let small = [2, 4, 4, 4, 5, 5, 7, 9];
        for shift in [0, -5, 1 << 62, -(1 << 62)] {
            let found = deviation(&small.map(|amount| amount + shift)).unwrap();
            assert!((found - (32.0_f64 / 7.0).sqrt()).abs() < 1e-14, "{shift}: {found}");
        }
        assert_eq!(deviation(&[1 << 62; 3]), Some(0.0));
        assert_eq!(deviation(&[5]), None);
    }
}
