//! Calendar time: the wall clock, and a monotonic clock for whatever lasts hours or days.
//!
//! A test program can step both forward together, so that a year passes in minutes. A step is not a
//! jump: for the node, that time has really passed. Timeouts, heartbeats and latencies use
//! [`std::time::Instant`], which ignores steps. The shipped program never calls [`follow_steps`].
//!
//! That standard clock stops while the machine sleeps. [`BootInstant`] goes on, and ignores steps. It
//! measures the age of data from other nodes, which may have been awake meanwhile.

use std::ops::Add;
use std::sync::{LazyLock, OnceLock};
use std::time::{Duration, SystemTime};

pub use boot_time::Instant as BootInstant;
use tokio::sync::watch;

type StepSource = Box<dyn Fn() -> Duration + Send + Sync>;

static STEP_SOURCE: OnceLock<StepSource> = OnceLock::new();
static ANNOUNCEMENTS: LazyLock<watch::Sender<()>> = LazyLock::new(watch::Sender::default);

/// Adds the result of `total`, which must never shrink, to the calendar time of this process.
/// Only the first call has an effect.
pub fn follow_steps(total: impl Fn() -> Duration + Send + Sync + 'static) {
    STEP_SOURCE.get_or_init(|| Box::new(total));
}

/// Wakes the periodic work of this process, because its timers have not seen the steps.
pub fn announce_step() {
    ANNOUNCEMENTS.send_replace(());
}

/// Returns a receiver that changes with each later [`announce_step`].
#[must_use]
pub fn watch_steps() -> watch::Receiver<()> {
    ANNOUNCEMENTS.subscribe()
}

/// Returns the time of the wall clock.
#[must_use]
#[allow(clippy::disallowed_methods, reason = "the one place that reads the system's clock")]
pub fn system_time() -> SystemTime {
    with_steps(SystemTime::now())
}

fn with_steps<T: Add<Duration, Output = T>>(time: T) -> T {
    match STEP_SOURCE.get() {
        Some(total) => time + total(),
        None => time,
    }
}

/// A monotonic instant that follows steps and the machine's sleep. Schedules use it, so that a wrong
/// wall clock cannot move them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct CalendarInstant(BootInstant);

impl CalendarInstant {
    /// Returns the present instant.
    #[must_use]
    pub fn now() -> Self {
        Self(with_steps(BootInstant::now()))
    }

    /// Returns the time since this instant.
    #[must_use]
    pub fn elapsed(self) -> Duration {
        Self::now().saturating_duration_since(self)
    }

    /// Returns the time since an earlier instant, or zero if that instant is later.
    #[must_use]
    pub fn saturating_duration_since(self, earlier: Self) -> Duration {
        self.0.saturating_duration_since(earlier.0)
    }
}

impl Add<Duration> for CalendarInstant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0 + duration)
    }
}
