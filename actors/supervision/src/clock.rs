//! The clock of a node. Every wall-clock time comes from here: the leader's timestamps, expiry of
//! tokens and snoozes, times of records and evidence. Pure crates receive times as arguments.
//! Timeouts and intervals use the monotonic clock instead: elections, staleness, request deadlines,
//! retries.

use std::sync::OnceLock;
use std::time::{SystemTime, UNIX_EPOCH};

use verdict_config::TimestampMs;

type Clock = Box<dyn Fn() -> TimestampMs + Send + Sync>;

/// The clock that the program set. The system's clock applies if there is none.
static CLOCK_OVERRIDE: OnceLock<Clock> = OnceLock::new();

/// Returns the current time in milliseconds since the epoch.
#[must_use]
pub fn now() -> TimestampMs {
    CLOCK_OVERRIDE.get().map_or_else(system_now, |clock| clock())
}

/// Returns the system's time. Times before 1970 become 1970.
#[must_use]
pub fn system_now() -> TimestampMs {
    let elapsed = system_time().duration_since(UNIX_EPOCH).unwrap_or_default();
    TimestampMs(i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX))
}

/// Returns the system's time with all its digits, for spans that are shorter than a millisecond.
#[must_use]
#[allow(clippy::disallowed_methods, reason = "the one place that reads the system's clock")]
pub fn system_time() -> SystemTime {
    SystemTime::now()
}

/// Makes [`now`] read another clock in the whole process. Test programs call it before anything
/// else runs. Only the first call has an effect; the result is whether this was the first.
pub fn set_clock(clock: impl Fn() -> TimestampMs + Send + Sync + 'static) -> bool {
    CLOCK_OVERRIDE.set(Box::new(clock)).is_ok()
}
