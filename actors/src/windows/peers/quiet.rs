//! The time for which a member is known to decide nothing, although it sends no batch.
//!
//! A node that joins, or starts after an orderly stop, decides nothing for [`START_HOLD`] unless every
//! running member has its batch. So each proof that it does not run yet also covers the next seconds.
//! Silence is no such proof: the node may have started behind a partition.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// The time for which such a node waits for the members that do not respond.
pub const START_HOLD: Duration = Duration::from_secs(5);
/// The time that one proof covers. The peer client repeats a refusal for up to a second.
const COVERED: Duration = START_HOLD.saturating_sub(Duration::from_secs(1));

/// The quiet time of one member. Times are those of the exchange.
#[derive(Debug, Default)]
pub struct Quiet {
    /// In microseconds; 0 if the member was never quiet.
    until_us: AtomicU64,
    has_stopped: AtomicBool,
    /// Whether the member has just joined, and so has no past for its windows to lack.
    pub(super) is_new: AtomicBool,
}

fn micros(at: Duration) -> u64 {
    u64::try_from(at.as_micros()).unwrap_or(u64::MAX)
}

impl Quiet {
    /// Creates the state of a node that was no member yet at a time.
    pub(super) fn joined_after(at: Duration) -> Self {
        Self { until_us: micros(at + COVERED).into(), is_new: true.into(), ..Self::default() }
    }

    pub(crate) fn until(&self) -> Option<Duration> {
        let until_us = self.until_us.load(Ordering::Acquire);
        (until_us > 0).then(|| Duration::from_micros(until_us))
    }

    pub(crate) fn is_new(&self) -> bool {
        self.is_new.load(Ordering::Acquire)
    }

    /// Returns whether the member's last sign was the announcement of its stop.
    #[must_use]
    pub fn has_stopped(&self) -> bool {
        self.has_stopped.load(Ordering::Acquire)
    }

    /// Notes a complete batch that announces the member's stop.
    pub fn note_stop(&self, at: Duration) {
        self.has_stopped.store(true, Ordering::Release);
        self.until_us.store(micros(at + COVERED), Ordering::Release);
    }

    /// Notes that the member did not listen at its address. After a time without such a proof it may
    /// have run, so a later one changes nothing.
    pub fn note_absence(&self, at: Duration) {
        if self.has_stopped() && Some(at) <= self.until() {
            self.until_us.fetch_max(micros(at + COVERED), Ordering::AcqRel);
        }
    }

    /// Notes a request of the member. It runs again, whatever happens at its old address.
    pub fn note_request(&self) {
        self.has_stopped.store(false, Ordering::Release);
    }

    /// Notes a complete batch without a stop. The member may decide from now on.
    pub fn end(&self, now: Duration) {
        self.note_request();
        self.until_us.fetch_min(micros(now), Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_holds_only_while_the_proofs_of_absence_leave_no_gap() {
        let second = Duration::from_secs;
        let quiet = Quiet::default();
        quiet.note_absence(second(1));
        assert_eq!(quiet.until(), None, "a crashed member may have unsent counts");

        quiet.note_stop(second(10));
        quiet.note_absence(second(13));
        quiet.note_absence(second(30));
        assert_eq!(quiet.until(), Some(second(17)));

        quiet.note_stop(second(40));
        quiet.note_request();
        quiet.note_absence(second(41));
        assert_eq!(quiet.until(), Some(second(44)));

        quiet.end(second(42));
        assert_eq!(quiet.until(), Some(second(42)));
    }
}
