//! The clock of a node. Every wall-clock time comes from here: the leader's timestamps, expiry of
//! tokens and snoozes, times of records and evidence. Pure crates receive times as arguments.
//! Timeouts and intervals use the monotonic clock instead: elections, staleness, request deadlines,
//! retries.
//!
//! A running node does not follow a jump of the clock until it accepts the jump. Meanwhile [`now`]
//! continues the earlier time by the monotonic clock, so a short error leaves no wrong time behind.
//! A sleep of the machine is no jump, because [`CalendarInstant`] counts it too.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use parking_lot::Mutex;
use verdict_config::TimestampMs;
use verdict_time::CalendarInstant;
pub use verdict_time::system_time;

type Clock = Box<dyn Fn() -> TimestampMs + Send + Sync>;

/// The clock that the program set. The system's clock applies if there is none.
static CLOCK_OVERRIDE: OnceLock<Clock> = OnceLock::new();

/// The last reading of the clock that the node has accepted.
static ACCEPTED: Mutex<Option<Reading>> = Mutex::new(None);
/// The time at the last check. A clock near it has not jumped, which spares [`now`] the lock.
static CHECKED_MS: AtomicI64 = AtomicI64::new(0);
/// The largest jump that [`now`] follows. A process that never checks its clock follows each one.
static JUMP_MS_MAX: AtomicU64 = AtomicU64::new(u64::MAX);
static HAS_JUMPED: AtomicBool = AtomicBool::new(false);

/// The longest time between the two halves of a reading. A longer one was interrupted.
const READING_MAX: Duration = Duration::from_millis(10);

/// The wall time and the monotonic time of one moment.
#[derive(Debug, Clone, Copy)]
struct Reading {
    shown: TimestampMs,
    at: CalendarInstant,
}

impl Reading {
    /// Reads both clocks. A pause of the process between the two must not look like a jump.
    fn take() -> Self {
        let mut attempts_left = 100;
        loop {
            let at = CalendarInstant::now();
            let shown = shown();
            attempts_left -= 1;
            if at.elapsed() <= READING_MAX || attempts_left == 0 {
                return Self { shown, at };
            }
        }
    }

    /// Returns how far the clock has jumped since an earlier reading, or 0 within the limit.
    fn jump_ms(self, earlier: Self, jump_ms_max: u64) -> i64 {
        let elapsed = self.at.saturating_duration_since(earlier.at);
        let elapsed_ms = i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX);
        let jump_ms = self.shown.0.saturating_sub(earlier.shown.0).saturating_sub(elapsed_ms);
        if jump_ms.unsigned_abs() > jump_ms_max { jump_ms } else { 0 }
    }
}

/// The node's time, and the jump by which the clock is ahead of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CheckedTime {
    /// The time of [`now`].
    pub now: TimestampMs,
    /// The jump that the node has not accepted, or 0.
    pub jump_ms: i64,
}

/// Returns the current time in milliseconds since the epoch.
#[must_use]
pub fn now() -> TimestampMs {
    let shown = shown();
    let apart_ms = shown.0.abs_diff(CHECKED_MS.load(Ordering::Relaxed));
    if apart_ms <= JUMP_MS_MAX.load(Ordering::Relaxed) { shown } else { check().now }
}

/// Returns the time that the clock shows, also after a jump.
#[must_use]
pub fn shown() -> TimestampMs {
    CLOCK_OVERRIDE.get().map_or_else(system_now, |clock| clock())
}

/// Sets the largest jump that [`now`] follows, and accepts the present time at the first call.
pub fn limit_jumps(jump_max: Duration) {
    check();
    JUMP_MS_MAX.store(u64::try_from(jump_max.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
}

/// Compares the clock with the monotonic one, and accepts its time unless it has jumped.
pub fn check() -> CheckedTime {
    compare(JUMP_MS_MAX.load(Ordering::Relaxed))
}

/// Accepts the time that the clock shows.
pub fn accept_jump() {
    compare(u64::MAX);
}

/// Returns whether the last reading of the time found a jump that the node has not accepted.
#[must_use]
pub fn has_jumped() -> bool {
    HAS_JUMPED.load(Ordering::Relaxed)
}

fn compare(jump_ms_max: u64) -> CheckedTime {
    let mut accepted = ACCEPTED.lock();
    let reading = Reading::take();
    let jump_ms = accepted.map_or(0, |earlier| reading.jump_ms(earlier, jump_ms_max));
    if jump_ms == 0 {
        *accepted = Some(reading);
    }
    let now = TimestampMs(reading.shown.0.saturating_sub(jump_ms));
    CHECKED_MS.store(now.0, Ordering::Relaxed);
    HAS_JUMPED.store(jump_ms != 0, Ordering::Relaxed);
    CheckedTime { now, jump_ms }
}

/// Returns the system's time. Times before 1970 become 1970.
#[must_use]
pub fn system_now() -> TimestampMs {
    let elapsed = system_time().duration_since(UNIX_EPOCH).unwrap_or_default();
    TimestampMs(i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX))
}

/// Makes [`now`] read another clock in the whole process. Test programs call it before anything
/// else runs. Only the first call has an effect; the result is whether this was the first.
pub fn set_clock(clock: impl Fn() -> TimestampMs + Send + Sync + 'static) -> bool {
    CLOCK_OVERRIDE.set(Box::new(clock)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jump_is_what_the_monotonic_clock_does_not_explain() {
        let earlier = Reading { shown: TimestampMs(1_000_000), at: CalendarInstant::now() };
        let jump_ms = |elapsed_s: u64, shown_s: i64| {
            let at = earlier.at + Duration::from_secs(elapsed_s);
            Reading { shown: TimestampMs(1_000_000 + shown_s * 1_000), at }.jump_ms(earlier, 30_000)
        };
        assert_eq!(jump_ms(600, 600), 0, "a pause of the process");
        assert_eq!(jump_ms(1, 31), 0, "the limit");
        assert_eq!(jump_ms(1, 32), 31_000);
        assert_eq!(jump_ms(45, 0), -45_000);
    }
}
