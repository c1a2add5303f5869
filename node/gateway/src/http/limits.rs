//! The limits of requests: permits for those that run at once, and the rate of each key.
//!
//! A request beyond a limit gets status 429 at once. Nothing waits here.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use metrics::{Counter, Unit, counter, describe_counter};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use verdict_api::{Area, Method, Role, Route};
use verdict_config::Code;
use verdict_config::settings::HttpSettings;

use super::keys::{Caller, KeyDigest};
use super::problem::{HandlerResult, Problem};

/// The time whose requests a key may send at once.
const BURST: Duration = Duration::from_secs(1);
const RATE_LIMITED: &str = "verdict_http_requests_rate_limited_total";

/// The limits of one gateway.
pub(super) struct Limits {
    requests_max: usize,
    permits: Semaphore,
    /// Writes may wait for the leader for seconds, and must not take the permits of decisions.
    write_permits: Semaphore,
    /// Nor must batches, whose uploads can stall.
    batch_permits: Semaphore,
    key_requests_per_s: u32,
    /// For each key, the time until which it has used up its rate.
    used_until: Mutex<HashMap<KeyDigest, Instant>>,
    shed: Counter,
    rate_limited: Counter,
}

impl Limits {
    pub(super) fn new(http: &HttpSettings, shed: Counter) -> Self {
        describe_counter!(RATE_LIMITED, Unit::Count, "Requests beyond the rate of their API key.");
        Self {
            requests_max: http.requests_max,
            permits: Semaphore::new(http.requests_max),
            write_permits: Semaphore::new(http.requests_max),
            batch_permits: Semaphore::new(http.requests_max),
            key_requests_per_s: http.key_requests_per_s,
            used_until: Mutex::default(),
            shed,
            rate_limited: counter!(RATE_LIMITED),
        }
    }

    /// Takes the permit that a request holds while it runs.
    pub(super) fn take_permit(
        &self,
        route: Option<&Route>,
        is_batch: bool,
    ) -> HandlerResult<SemaphorePermit<'_>> {
        let (permits, what) = if is_batch {
            (&self.batch_permits, "batches")
        } else if route.is_some_and(is_write) {
            (&self.write_permits, "writes")
        } else {
            (&self.permits, "requests")
        };
        permits.try_acquire().map_err(|_| {
            self.shed.increment(1);
            let detail = format!("{} {what} are already running.", self.requests_max);
            Problem::new(Code::Overloaded, detail)
        })
    }

    /// Checks that a caller may use a reserved connection.
    pub(super) fn check_reserved(&self, caller: &Caller, is_stream: bool) -> HandlerResult<()> {
        if caller.role == Role::Operator && !is_stream {
            return Ok(());
        }
        self.shed.increment(1);
        let detail = "All connections are in use: try again, or raise http.connections_max.";
        Err(Problem::new(Code::Overloaded, detail))
    }

    /// Counts a request against the rate of its key.
    pub(super) fn check_rate(&self, caller: &Caller) -> HandlerResult<()> {
        let rate = caller.requests_per_s().unwrap_or(self.key_requests_per_s);
        let Some(cost) = Duration::from_secs(1).checked_div(rate) else { return Ok(()) };
        if self.try_spend(caller.key_digest(), cost, Instant::now()) {
            return Ok(());
        }
        self.rate_limited.increment(1);
        let detail = format!("The key {} may send {rate} requests a second.", caller.name);
        Err(Problem::new(Code::RateExceeded, detail))
    }

    fn try_spend(&self, key: &KeyDigest, cost: Duration, now: Instant) -> bool {
        let mut used_until = self.used_until.lock();
        if !used_until.contains_key(key) {
            // Revoked keys must not stay for ever.
            used_until.retain(|_, until| *until > now);
        }
        let until = used_until.entry(*key).or_insert(now);
        let next = now.max(*until) + cost;
        let fits = next <= now + BURST;
        if fits {
            *until = next;
        }
        fits
    }
}

/// Returns whether a route changes the catalogue or the cluster.
fn is_write(route: &Route) -> bool {
    let is_privileged = route.access.role() >= Some(Role::Editor);
    route.method != Method::Get && (is_privileged || route.area == Area::Changing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_gets_a_burst_of_one_second_and_then_its_rate() {
        let limits = Limits::new(&HttpSettings::default(), Counter::noop());
        let (start, cost) = (Instant::now(), Duration::from_millis(100));
        let count_accepted = |key: u8, after_ms: u64| {
            let now = start + Duration::from_millis(after_ms);
            (0..50).filter(|_| limits.try_spend(&[key; 32], cost, now)).count()
        };
        assert_eq!(count_accepted(1, 0), 10);
        assert_eq!(count_accepted(2, 0), 10);
        assert_eq!(count_accepted(1, 350), 3);
        assert_eq!(count_accepted(1, 60_000), 10);
    }
}
