//! The stale mark of responses.
//!
//! A node is stale while it is out of touch with its cluster. When it returns, its log catches up
//! before the new revision is compiled and served. So revisions from before the return stay stale.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// How long a check is reused, in ms. Checking on every request would be wasteful.
const CHECK_INTERVAL_MS: u64 = 20;

/// The cached check of a node's contact. Times are milliseconds since the node's start.
#[derive(Default)]
pub(crate) struct StaleCheck {
    /// The time from which the next request checks again.
    next_check_ms: AtomicU64,
    /// The time until which the contact of the last check keeps the node in touch.
    in_touch_until_ms: AtomicU64,
    /// The log's revision at the node's last return.
    return_revision: AtomicU64,
}

/// Converts a time to whole milliseconds.
fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl StaleCheck {
    /// Returns whether a response from a revision is stale. `look` returns the time since the log's
    /// last contact, and then the log's revision.
    pub(crate) fn is_stale(
        &self,
        now: Duration,
        revision: u64,
        stale_after: Duration,
        look: impl FnOnce() -> (Duration, u64),
    ) -> bool {
        let now_ms = millis(now);
        if now_ms >= self.next_check_ms.load(Ordering::SeqCst) {
            self.check(now_ms, stale_after, look());
        }
        // In the reverse order of the writes: who sees the return also sees its revision.
        now_ms >= self.in_touch_until_ms.load(Ordering::SeqCst)
            || revision < self.return_revision.load(Ordering::SeqCst)
    }

    fn check(&self, now_ms: u64, stale_after: Duration, (age, applied): (Duration, u64)) {
        if let Some(left) = stale_after.checked_sub(age) {
            // A paused process makes no check while it is out of touch, so an expired contact counts
            // as a return. A node without other voters is never out of touch.
            if now_ms >= self.in_touch_until_ms.load(Ordering::SeqCst) && !age.is_zero() {
                self.return_revision.fetch_max(applied, Ordering::SeqCst);
            }
            self.in_touch_until_ms.fetch_max(now_ms.saturating_add(millis(left)), Ordering::SeqCst);
        }
        // The check is repeated before the contact expires, because there may be a newer one.
        let until_ms = self.in_touch_until_ms.load(Ordering::SeqCst);
        let next_ms = now_ms.saturating_add(CHECK_INTERVAL_MS);
        let next_ms = if until_ms > now_ms { next_ms.min(until_ms) } else { next_ms };
        self.next_check_ms.store(next_ms, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Asks at a time about a served revision, with the log's age of contact and its revision.
    fn is_stale(check: &StaleCheck, now_ms: u64, served: u64, log: (u64, u64)) -> bool {
        let ms = Duration::from_millis;
        check.is_stale(ms(now_ms), served, ms(1_000), || (ms(log.0), log.1))
    }

    #[test]
    fn a_revision_from_before_a_return_stays_stale() {
        for is_checked_meanwhile in [true, false] {
            let check = StaleCheck::default();
            assert!(!is_stale(&check, 100, 5, (50, 5)));
            assert!(!is_checked_meanwhile || is_stale(&check, 3_000, 5, (2_950, 5)));
            assert!(is_stale(&check, 3_100, 5, (1, 7)));
            assert!(!is_stale(&check, 3_105, 7, (6, 7)));
            assert!(is_stale(&check, 3_200, 5, (1, 7)), "a decision that began earlier");
        }
    }

    #[test]
    fn a_node_in_touch_is_not_stale_while_it_compiles() {
        let check = StaleCheck::default();
        for now_ms in (100..5_000).step_by(500) {
            assert!(!is_stale(&check, now_ms, 5, (150, 5 + now_ms / 1_000)), "{now_ms}");
        }
        let alone = StaleCheck::default();
        assert!(!is_stale(&alone, 100, 5, (0, 5)) && !is_stale(&alone, 60_000, 5, (0, 6)));
    }

    #[test]
    fn a_node_is_stale_from_the_end_of_its_contact() {
        let check = StaleCheck::default();
        assert!(!is_stale(&check, 995, 5, (995, 5)));
        assert!(is_stale(&check, 1_000, 5, (1_000, 5)));
    }
}
