//! Pauses before another call to a system that failed or asked for one.

use std::time::{Duration, SystemTime};

use ring::rand::{SystemRandom, generate};
use ureq::http::HeaderMap;
use verdict_backoff::BackOff;

/// The longest pause as a multiple of the first one.
const GROWTH_MAX: u32 = 64;
/// The longest pause that a receiver can ask for. A wrong header must not end all deliveries.
pub const RETRY_AFTER_MAX: Duration = Duration::from_secs(3_600);

/// A back-off that obeys `Retry-After`, and varies so that senders do not retry in step.
#[derive(Debug, Clone, Copy)]
pub struct RetryPauses(BackOff);

impl RetryPauses {
    /// Creates pauses that begin with `first`, and double six times.
    #[must_use]
    pub const fn new(first: Duration) -> Self {
        Self(BackOff::new(first, first.saturating_mul(GROWTH_MAX)))
    }

    /// Returns the next pause: at least what the receiver asked for, and up to a quarter more.
    pub fn next_pause(&mut self, asked: Option<Duration>) -> Duration {
        let asked = asked.unwrap_or_default().min(RETRY_AFTER_MAX);
        let pause = self.0.next_pause().max(asked);
        let [random] = generate(&SystemRandom::new()).map_or([0_u8], |bytes| bytes.expose());
        pause + pause * u32::from(random) / 1_024
    }

    /// Begins again with the first pause, after a success.
    pub const fn reset(&mut self) {
        self.0.reset();
    }
}

/// Returns the pause that the header `Retry-After` asks for, in seconds or as a date.
#[must_use]
pub fn read_retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = headers.get("retry-after")?.to_str().ok()?;
    let until_date = || httpdate::parse_http_date(text).ok()?.duration_since(now).ok();

    // The standard has only whole seconds, but some services send a fraction.
    let seconds = text.parse::<f64>().ok().filter(|number| number.is_finite() && *number >= 0.0);
    seconds.map(|seconds| Duration::from_secs(seconds.ceil() as u64)).or_else(until_date)
}
