//! Estimate of a batch's duration: `seconds = fixed + per_unit * cost`, fitted to measured batches.
//!
//! The fit is weighted least squares with exponential forgetting, so it follows a machine that
//! becomes busy within some tens of batches. The estimate lets the queue shed rows that would miss
//! their deadline before they cost anything.

use std::time::Duration;

/// Factor by which each new batch reduces the weight of older ones.
const DECAY: f64 = 0.95;
/// Minimum number of batches before estimates are used.
const BATCHES_MIN: u32 = 4;

/// Fitted cost of one model's batches.
#[derive(Debug, Clone, Default)]
pub struct BatchCost {
    batches: u32,
    weight: f64,
    cost: f64,
    seconds: f64,
    cost_squared: f64,
    cost_seconds: f64,
}

impl BatchCost {
    /// Records a batch of a total cost.
    pub fn record(&mut self, cost: u64, took: Duration) {
        #[expect(clippy::cast_precision_loss, reason = "a batch has a small cost")]
        let (cost, seconds) = (cost as f64, took.as_secs_f64());
        self.batches = self.batches.saturating_add(1);
        self.weight = self.weight.mul_add(DECAY, 1.0);
        self.cost = self.cost.mul_add(DECAY, cost);
        self.seconds = self.seconds.mul_add(DECAY, seconds);
        self.cost_squared = self.cost_squared.mul_add(DECAY, cost * cost);
        self.cost_seconds = self.cost_seconds.mul_add(DECAY, cost * seconds);
    }

    /// Returns the cost that fits a duration at the mean speed of recent batches; 0 before the first.
    #[must_use]
    pub fn cost_within(&self, duration: Duration) -> u64 {
        (duration.as_secs_f64() * self.cost / self.seconds.max(1e-9)) as u64
    }

    /// Estimates the duration of a batch; zero until enough batches are recorded.
    #[must_use]
    pub fn estimate(&self, cost: u64) -> Duration {
        if self.batches < BATCHES_MIN {
            return Duration::ZERO;
        }
        #[expect(clippy::cast_precision_loss, reason = "a batch has a small cost")]
        let cost = cost as f64;
        let spread = self.weight.mul_add(self.cost_squared, -(self.cost * self.cost));
        // If all batches had one cost, only their mean duration is known.
        let per_unit = if spread > 1e-9 {
            (self.weight.mul_add(self.cost_seconds, -(self.cost * self.seconds)) / spread).max(0.0)
        } else {
            0.0
        };
        let fixed = per_unit.mul_add(-self.cost, self.seconds) / self.weight;
        let seconds = per_unit.mul_add(cost, fixed.max(0.0));
        Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_linear_cost_is_found() {
        let mut cost = BatchCost::default();
        assert_eq!(cost.estimate(8), Duration::ZERO);
        for units in [1, 4, 16, 2, 8, 32, 1, 3] {
            cost.record(units, Duration::from_micros(200 + 50 * units));
        }
        let error = cost.estimate(10).as_secs_f64() - 700e-6;
        assert!(error.abs() < 1e-6, "{error}");
    }

    #[test]
    fn batches_of_one_cost_give_their_mean() {
        let mut cost = BatchCost::default();
        for _ in 0..10 {
            cost.record(1, Duration::from_micros(300));
        }
        let error = cost.estimate(1).as_secs_f64() - 300e-6;
        assert!(error.abs() < 1e-9, "{error}");
    }
}
