//! An adaptive sample: everything at low traffic, and a bounded number a second at high traffic.
//!
//! The weight of a draw is fixed before the draw, and the item is taken with probability
//! `1 / weight`. So sums of weights are unbiased at any rate (Horvitz and Thompson 1952).

/// Unused budget accumulates for this many seconds, so that a short burst is taken whole.
const BURST_SECONDS: u64 = 20;
const WEIGHT_MAX: u64 = 1 << 20;

/// The sampler of one stream. An item has a cost, which is 1 unless the item is large.
#[derive(Debug, Clone)]
pub struct Sampler {
    /// Cost a second.
    budget: u64,
    /// Cost that may be taken at the current weight.
    credit: u64,
    /// Cost of the items since the last renewal.
    offered: u64,
    weight: u64,
}

impl Sampler {
    /// Creates a sampler with a budget of cost a second.
    #[must_use]
    pub fn new(budget: u32) -> Self {
        let budget = u64::from(budget.max(1));
        Self { budget, credit: budget * BURST_SECONDS, offered: 0, weight: 1 }
    }

    /// Returns the item's weight if it is in the sample. `random` has 64 uniform bits.
    pub fn draw(&mut self, cost: u32, random: u64) -> Option<u32> {
        let (cost, weight) = (u64::from(cost), self.weight);
        self.offered = self.offered.saturating_add(cost);
        if !random.is_multiple_of(weight) {
            return None;
        }
        self.credit = self.credit.saturating_sub(cost);
        if self.credit == 0 {
            // The traffic rose within the second. Each doubling costs a quarter of the budget.
            self.weight = (weight * 2).min(WEIGHT_MAX);
            self.credit = self.budget.div_ceil(4);
        }
        u32::try_from(weight).ok()
    }

    /// Begins the next second, and expects as much traffic as in the last one.
    pub fn renew(&mut self, budget: u32) {
        self.budget = u64::from(budget.max(1));
        self.credit = (self.credit + self.budget).min(self.budget * BURST_SECONDS);
        self.weight = std::mem::take(&mut self.offered).div_ceil(self.credit).clamp(1, WEIGHT_MAX);
    }

    /// Returns whether an item came since the last renewal.
    #[must_use]
    pub const fn is_active(&self) -> bool {
        self.offered > 0
    }

    /// Returns whether a new sampler would behave the same.
    #[must_use]
    pub const fn is_rested(&self) -> bool {
        self.weight == 1 && self.credit == self.budget * BURST_SECONDS
    }
}
