//! The distribution of the time from a payment to its chargeback.
//!
//! A payment of last week can only show a delay of up to a week, so the known delays are too short.
//! The Lynden-Bell estimator corrects this right truncation: it compares each delay only with the
//! payments that are old enough to have shown it. It assumes no shape of the distribution.

use verdict_config::time::DAY_MS;

/// The fewest positives that must be old enough to show a delay.
const POSITIVES_MIN: u64 = 10;
/// Data that is younger than the label's maturity must cover this share of it.
const MATURITY_SHARE_MIN: f64 = 1.0 / 3.0;
/// Such data must also show that labels have ebbed: the early part of its time brought nearly all.
const EARLY_PART: f64 = 2.0 / 3.0;
const EARLY_SHARE_MIN: f64 = 0.9;
/// A pause of this many usual gaps between labels has a chance below 1 %.
const PAUSE_GAPS_MIN: f64 = 5.0;
/// Providers send no chargebacks over a long weekend.
const PAUSE_MS_MIN: i64 = 4 * DAY_MS;

/// An import dates a label without a time this long before its maturity. Stored outcomes have no room
/// for a mark, and the label's `mature_after` may change later.
pub const UNDATED_LEAD_MS: i64 = 1;

/// Returns whether the delay of an imported label has the mark of [`UNDATED_LEAD_MS`]. Of true delays in
/// milliseconds, one in 1,000 has it too. Leaving those out does not shift the distribution.
#[must_use]
pub const fn is_undated(delay_ms: i64) -> bool {
    delay_ms.saturating_add(UNDATED_LEAD_MS) % 1000 == 0
}

/// A positive label that has arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Arrival {
    /// The time from the decision to the label.
    pub delay_ms: i64,
    /// The time from the decision to the end of the data.
    pub age_ms: i64,
}

/// Returns the time since the newest label, if chance cannot explain it. The labels then end there,
/// as those of an old export do. Each arrival stands for a number of positives.
#[must_use]
pub fn pause_ms(arrivals: &[(Arrival, u64)]) -> Option<i64> {
    let ages = arrivals.iter().map(|(arrival, _)| arrival.age_ms.saturating_sub(arrival.delay_ms));
    let newest_ms = ages.clone().min()?;
    let oldest_ms = ages.max()?;

    let count: u64 = arrivals.iter().map(|(_, count)| count).sum();
    let usual_gap_ms = oldest_ms.saturating_sub(newest_ms) as f64 / count as f64;
    let is_long = newest_ms >= PAUSE_MS_MIN && newest_ms as f64 >= PAUSE_GAPS_MIN * usual_gap_ms;

    (count >= POSITIVES_MIN && is_long).then_some(newest_ms)
}

/// The share of positive labels that have arrived by each age of a decision.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Delays {
    /// By rising delay. It is empty if the data cannot tell.
    steps: Vec<Step>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
struct Step {
    delay_ms: i64,
    share: f64,
}

/// An end of the span from a positive's delay to its age. Within it, the positive is in the risk set.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Bound {
    Delay,
    Age,
}

impl Delays {
    /// Fits the distribution to the positives of payments that went through.
    #[must_use]
    pub fn fit(arrivals: &[Arrival], mature_after_ms: i64) -> Self {
        let counted: Vec<_> = arrivals.iter().map(|arrival| (*arrival, 1)).collect();
        Self::fit_counted(&counted, mature_after_ms)
    }

    /// Like [`Self::fit`], with the number of positives that each arrival stands for.
    #[must_use]
    pub fn fit_counted(arrivals: &[(Arrival, u64)], mature_after_ms: i64) -> Self {
        let mut bounds = Vec::new();
        for &(arrival, count) in arrivals.iter().filter(|(_, count)| *count > 0) {
            let delay_ms = arrival.delay_ms.max(0);
            bounds.push((delay_ms, Bound::Delay, count));
            bounds.push((arrival.age_ms.max(delay_ms), Bound::Age, count));
        }
        bounds.sort_unstable();

        // The product runs from long delays to short ones. It begins where the risk set is large enough.
        let mut steps = Vec::new();
        let mut reach_ms = None;
        let mut at_risk = 0_u64;
        let mut share = 1.0;
        for (time_ms, bound, count) in bounds.into_iter().rev() {
            if bound == Bound::Age {
                at_risk = at_risk.saturating_add(count);
                reach_ms = reach_ms.or((at_risk >= POSITIVES_MIN).then_some(time_ms));
                continue;
            }

            if reach_ms.is_some() {
                steps.push(Step { delay_ms: time_ms, share });
                share *= 1.0 - count as f64 / at_risk.max(count) as f64;
            }
            at_risk = at_risk.saturating_sub(count);
        }
        steps.reverse();

        let fitted = Self { steps };
        let is_known = reach_ms.is_some_and(|reach_ms| fitted.has_tail(reach_ms, mature_after_ms));
        if is_known { fitted } else { Self::default() }
    }

    /// Returns whether few labels can come later than `reach_ms`, the longest delay that the data shows.
    fn has_tail(&self, reach_ms: i64, mature_after_ms: i64) -> bool {
        let early_share = self.arrived_share((reach_ms as f64 * EARLY_PART) as i64);
        let has_ebbed = reach_ms as f64 >= mature_after_ms as f64 * MATURITY_SHARE_MIN
            && early_share.is_some_and(|share| share >= EARLY_SHARE_MIN);

        reach_ms >= mature_after_ms || has_ebbed
    }

    /// Returns the share of the positive labels that decisions of an age have, if the data can tell.
    #[must_use]
    pub fn arrived_share(&self, age_ms: i64) -> Option<f64> {
        let passed = self.steps.partition_point(|step| step.delay_ms <= age_ms);
        let share = self.steps[..passed].last().map_or(0.0, |step| step.share);
        (!self.steps.is_empty()).then_some(share)
    }

    /// Returns the delay within which a share of the positive labels arrive.
    #[must_use]
    pub fn quantile_ms(&self, share: f64) -> Option<i64> {
        self.steps.iter().find(|step| step.share >= share).map(|step| step.delay_ms)
    }

    /// Returns the weight of an undisputed row as a negative, beside positives of weight 1.
    ///
    /// If a third of the chargebacks of its age have arrived, it counts as a third. Young rows then
    /// have the fraud rate of mature ones. With `None`, leave out all rows of this age, positives too.
    #[must_use]
    pub fn silent_weight(&self, age_ms: i64) -> Option<f64> {
        self.arrived_share(age_ms).filter(|share| *share > 0.0)
    }
}
