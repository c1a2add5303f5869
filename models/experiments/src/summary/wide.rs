//! Signed integers of 256 bits with wrapping arithmetic, for exact sums of products.

use std::ops::{Add, Mul, Neg, Sub};

use serde::{Deserialize, Serialize};

/// An integer in two's complement. The least significant word is the first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) struct Wide([u64; 4]);

impl Wide {
    fn from_halves(low: u128, high: u128) -> Self {
        Self([low as u64, (low >> 64) as u64, high as u64, (high >> 64) as u64])
    }

    fn halves(self) -> (u128, u128) {
        let [first, second, third, fourth] = self.0;
        (first as u128 | (second as u128) << 64, third as u128 | (fourth as u128) << 64)
    }

    pub(super) fn from_f64(value: f64) -> Self {
        let (magnitude, half) = (value.abs(), u128::MAX as f64);
        let wide = Self::from_halves((magnitude % half) as u128, (magnitude / half) as u128);
        if value < 0.0 { -wide } else { wide }
    }

    pub(super) fn to_f64(self) -> f64 {
        let (sign, magnitude) = if self.0[3] >> 63 == 1 { (-1.0, -self) } else { (1.0, self) };
        let (low, high) = magnitude.halves();
        // The largest u128 rounds to 2^128.
        sign * (high as f64 * u128::MAX as f64 + low as f64)
    }
}

impl From<i128> for Wide {
    fn from(value: i128) -> Self {
        Self::from_halves(value.cast_unsigned(), (value >> 127).cast_unsigned())
    }
}

impl Add for Wide {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        let (left, right) = (self.halves(), other.halves());
        let (low, carry) = left.0.overflowing_add(right.0);
        Self::from_halves(low, left.1.wrapping_add(right.1).wrapping_add(u128::from(carry)))
    }
}

impl Neg for Wide {
    type Output = Self;

    fn neg(self) -> Self {
        Self::default() - self
    }
}

impl Sub for Wide {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        let (left, right) = (self.halves(), other.halves());
        let (low, borrow) = left.0.overflowing_sub(right.0);
        Self::from_halves(low, left.1.wrapping_sub(right.1).wrapping_sub(u128::from(borrow)))
    }
}

impl Mul for Wide {
    type Output = Self;

    fn mul(self, other: Self) -> Self {
        let (left, right) = (self.halves(), other.halves());
        let (low, carry) = left.0.carrying_mul(right.0, 0);
        let cross = left.0.wrapping_mul(right.1).wrapping_add(left.1.wrapping_mul(right.0));
        Self::from_halves(low, carry.wrapping_add(cross))
    }
}
