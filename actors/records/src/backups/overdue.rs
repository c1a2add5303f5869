//! The time that overdue work gets before it raises an alert.
//!
//! After a machine has slept, the last backup is old although the leader has had no chance to make one.
//! So this wait counts only the time for which the node runs.

use std::time::{Duration, Instant};

/// The state of one kind of scheduled work.
#[derive(Default)]
pub(crate) struct Overdue {
    was_on_time: bool,
    since: Option<Instant>,
}

impl Overdue {
    /// Returns whether the work has been overdue for longer than `grace`, or since the node's start.
    /// A node that restarts again and again would otherwise never raise the alert.
    pub fn lasts(&mut self, is_overdue: bool, grace: Duration, now: Instant) -> bool {
        if !is_overdue {
            *self = Self { was_on_time: true, since: None };
            return false;
        }

        let since = *self.since.get_or_insert(now);
        !self.was_on_time || now.duration_since(since) > grace
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_that_a_sleep_made_overdue_gets_time() {
        let grace = Duration::from_secs(10);
        let start = Instant::now();
        let mut overdue = Overdue::default();

        assert!(overdue.lasts(true, grace, start));
        assert!(!overdue.lasts(false, grace, start));
        assert!(!overdue.lasts(true, grace, start + 100 * grace));
        assert!(overdue.lasts(true, grace, start + 102 * grace));
    }
}
