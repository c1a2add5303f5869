//! The time for which a member is known to decide nothing, although it sends no batch.
//!
//! A node that joins, or starts after an orderly stop, decides nothing for [`START_HOLD`] unless every
//! running member has its batch. So each proof that it does not run yet also covers the next seconds.
//! Silence is no such proof: the node may have started behind a partition.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The time for which such a node waits for the members that do not respond.
pub const START_HOLD: Duration = Duration::from_secs(5);
/// The time that one proof covers. The peer client repeats a refusal for up to a second.
const COVERED: Duration = START_HOLD.saturating_sub(Duration::from_secs(1));
/// The longest time that a stop holds. A firewall can refuse connections for a node that runs again.
const STOP_MAX: Duration = Duration::from_secs(15 * 60);

/// One member's proof that another is still stopped. Its times count from the request for it.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct StopProof {
    covered_us: u64,
    expires_us: u64,
}

/// The quiet time of one member. Times are those of the exchange.
#[derive(Debug, Default)]
pub struct Quiet {
    /// In microseconds; 0 if the member was never quiet.
    until_us: AtomicU64,
    /// The time from which its stop no longer holds, in microseconds; 0 without a stop.
    expires_us: AtomicU64,
    has_returned: AtomicBool,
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
        self.expires_us.load(Ordering::Acquire) > 0 && !self.has_returned()
    }

    /// Returns whether the member has shown that it runs, although no batch has followed.
    #[must_use]
    pub fn has_returned(&self) -> bool {
        self.has_returned.load(Ordering::Acquire)
    }

    /// Notes a complete batch that announces the member's stop.
    pub fn note_stop(&self, at: Duration) {
        self.has_returned.store(false, Ordering::Release);
        self.expires_us.store(micros(at + STOP_MAX), Ordering::Release);
        self.until_us.store(micros(at + COVERED), Ordering::Release);
    }

    /// Notes that the member did not listen at its address. After a time without such a proof it may
    /// have run, so a later one changes nothing.
    pub fn note_absence(&self, at: Duration) {
        if self.proof(at).is_some() {
            self.until_us.fetch_max(micros(at + COVERED), Ordering::AcqRel);
        }
    }

    /// Returns the proof that the member has decided nothing since its stop, if this node has one.
    #[must_use]
    pub fn proof(&self, now: Duration) -> Option<StopProof> {
        let time_until = |end: &AtomicU64| end.load(Ordering::Acquire).checked_sub(micros(now));
        let covered_us = time_until(&self.until_us)?;
        let expires_us = time_until(&self.expires_us)?;

        self.has_stopped().then_some(StopProof { covered_us, expires_us })
    }

    /// Continues from another member's proof, if this node has missed a part of the stop.
    pub fn adopt(&self, proof: StopProof, requested: Duration) {
        if self.has_returned() || self.proof(requested).is_some() {
            return;
        }

        let covered = Duration::from_micros(proof.covered_us).min(COVERED);
        let expires = Duration::from_micros(proof.expires_us).min(STOP_MAX);
        self.expires_us.store(micros(requested + expires), Ordering::Release);
        self.until_us.fetch_max(micros(requested + covered), Ordering::AcqRel);
    }

    /// Notes that the member runs again, whatever happens at its old address.
    pub fn note_return(&self) {
        self.has_returned.store(true, Ordering::Release);
    }

    /// Notes that the member may decide from now on.
    pub fn revoke(&self, now: Duration) {
        self.expires_us.store(0, Ordering::Release);
        self.until_us.fetch_min(micros(now), Ordering::AcqRel);
    }

    /// Notes a complete batch without a stop.
    pub fn end(&self, now: Duration) {
        self.revoke(now);
        self.has_returned.store(false, Ordering::Release);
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
        quiet.note_return();
        quiet.note_absence(second(41));
        assert_eq!(quiet.until(), Some(second(44)));

        quiet.end(second(42));
        assert_eq!(quiet.until(), Some(second(42)));
    }

    #[test]
    fn an_adopted_stop_expires_with_the_original() {
        let second = Duration::from_secs;
        let witness = Quiet::default();
        witness.note_stop(second(100));
        (100..=700).for_each(|at| witness.note_absence(second(at)));
        assert!(witness.proof(second(705)).is_none());
        let proof = witness.proof(second(700)).unwrap();

        let restarted = Quiet::default();
        restarted.adopt(proof, second(1));
        (1..1_000).for_each(|at| restarted.note_absence(second(at)));
        assert_eq!(restarted.until(), Some(second(301) + COVERED));

        let informed = Quiet::default();
        informed.note_return();
        informed.adopt(proof, second(1));
        assert_eq!(informed.until(), None);
    }
}
