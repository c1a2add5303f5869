//! The state of a model that gets more rows than it can compute.
//!
//! A queue evens out a burst, but under a lasting excess it only makes every caller wait. So once the
//! wait is half of a caller's time, the model takes a row only while its queue is empty. That ends when
//! the offered work, taken or not, fits the model again.

use std::sync::Arc;
use std::time::{Duration, Instant};

use verdict_config::model::ModelRow;

use super::{Inference, ResultCache};

/// Waiting rows up to which the wait is a burst's, or that of one slow batch.
const BURST_ROWS_MAX: usize = 64;
/// The most offered work that is remembered, and so the longest time that an overload outlasts its cause.
const BACKLOG_MAX: Duration = Duration::from_millis(500);

/// What a caller finds at a model's queue.
#[derive(Debug, Clone, Copy)]
struct Offer {
    rows_waiting: usize,
    /// Whether the queue is half full, or its wait is half of the caller's time.
    is_long: bool,
    /// The time by which one more row delays the others.
    row_time: Duration,
}

/// The overload of one model.
#[derive(Debug, Default)]
pub(super) struct Overload {
    /// The time at which the model would have computed all offered rows.
    backlog_until: Option<Instant>,
}

impl Overload {
    /// Returns whether the model is overloaded, and does not count the offer.
    fn holds(&self, offer: Offer, now: Instant) -> bool {
        let begins = offer.is_long && offer.rows_waiting > BURST_ROWS_MAX;
        begins || self.backlog_until.is_some_and(|until| until > now)
    }

    /// Counts an offer to an overloaded model. Returns whether its row is refused.
    fn refuses(&mut self, offer: Offer, now: Instant) -> bool {
        let latest = now + BACKLOG_MAX;
        let lasting = self.backlog_until.filter(|until| *until > now);
        self.backlog_until = Some(lasting.map_or(latest, |it| latest.min(it + offer.row_time)));
        offer.rows_waiting > 0
    }
}

impl Inference {
    /// Returns whether a row should be refused at once, because its model is overloaded. A cached row
    /// never is.
    #[must_use]
    pub fn is_overloaded(&self, content_hash: &Arc<str>, row: &ModelRow, limit: Duration) -> bool {
        let state = self.shared.model_state(content_hash);
        let Some(lane) = state.lane.get() else { return false };
        if state.loaded.load().as_ref().is_some_and(|model| model.is_instant()) {
            return false;
        }
        let options = self.shared.options.lane(*lane);
        let per_second = state.cost.lock().cost_within(Duration::from_secs(1));
        let per_second = per_second.saturating_mul(options.threads.max(1) as u64);
        let time_of = |cost: u64| {
            Duration::from_micros(
                cost.saturating_mul(1_000_000).checked_div(per_second).unwrap_or(0),
            )
        };
        let now = Instant::now();
        let offer = {
            let queue = state.queue.lock();
            let (rows_waiting, cost) = queue.rows.rows_and_cost();
            let is_long = time_of(cost) >= limit / 2 || cost >= options.queue_cost_max / 2;
            let offer = Offer { rows_waiting, is_long, row_time: time_of(queue.last_cost) };
            if !queue.overload.holds(offer, now) {
                return false;
            }
            offer
        };
        let is_refused = self.shared.cache.get(&ResultCache::key(content_hash, row)).is_none()
            && state.queue.lock().overload.refuses(offer, now);
        if is_refused {
            metrics::counter!("verdict_shed_total", "stage" => "inference").increment(1);
        }
        is_refused
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROW_TIME: Duration = Duration::from_millis(2);

    /// A model of 500 rows a second, in simulated time.
    struct Simulated {
        overload: Overload,
        now: Instant,
        busy_until: Instant,
    }

    impl Simulated {
        /// Offers rows for ten seconds. Returns the sorted waits of those that are taken.
        fn offer(&mut self, per_second: u32) -> Vec<Duration> {
            let mut waits = Vec::new();
            for _ in 0..10 * per_second {
                self.now += Duration::from_secs(1) / per_second;
                let wait = self.busy_until.saturating_duration_since(self.now);
                let offer = Offer {
                    rows_waiting: (wait.as_micros() / ROW_TIME.as_micros()) as usize,
                    is_long: wait >= Duration::from_millis(500),
                    row_time: ROW_TIME,
                };
                if !(self.overload.holds(offer, self.now) && self.overload.refuses(offer, self.now))
                {
                    self.busy_until = self.now + wait + ROW_TIME;
                    waits.push(wait);
                }
            }
            waits.sort_unstable();
            waits
        }
    }

    #[test]
    fn an_excess_is_refused_while_the_model_stays_busy_and_then_a_burst_may_wait_again() {
        let now = Instant::now();
        let mut model = Simulated { overload: Overload::default(), now, busy_until: now };
        assert_eq!(model.offer(400).len(), 4_000);
        model.offer(5_000);
        let waits = model.offer(5_000);
        assert!((4_990..=5_010).contains(&waits.len()), "{}", waits.len());
        assert!(waits[waits.len() - 1] <= ROW_TIME);
        assert!(model.offer(400).len() >= 3_999);
        let burst = Offer { rows_waiting: BURST_ROWS_MAX, is_long: true, row_time: ROW_TIME };
        assert!(!model.overload.holds(burst, model.now));
    }
}
