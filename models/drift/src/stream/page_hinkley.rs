//! The Page-Hinkley test in both directions.

use super::Running;

/// The factor by which each value reduces the weight of earlier ones.
const FADING: f64 = 0.9999;
const VALUES_MIN: f64 = 30.0;

#[derive(Debug, Clone, Default)]
pub struct PageHinkley {
    all: Running,
    /// For each direction, the sum of deviations and its minimum so far.
    sides: [(f64, f64); 2],
}

impl PageHinkley {
    pub fn update(&mut self, value: f64, threshold: f64, tolerance: f64) -> bool {
        self.all.add(value);
        for ((sum, least), sign) in self.sides.iter_mut().zip([1.0, -1.0]) {
            *sum = FADING * *sum + sign * (value - self.all.mean) - tolerance;
            *least = least.min(*sum);
        }
        self.all.count >= VALUES_MIN
            && self.sides.iter().any(|(sum, least)| sum - least > threshold)
    }
}
