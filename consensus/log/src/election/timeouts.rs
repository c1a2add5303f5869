//! The timeouts of the log, from the settings and the measured round trip.

use std::time::Duration;

/// The longest round trip that lengthens the timeouts. A lost leader is thus detected after at most
/// 8 s, unless the settings ask for more.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);
/// The time for a sync of the log.
const SYNC_TIME: Duration = Duration::from_millis(50);
/// The longest heartbeat interval that a measurement causes.
const MEASURED_HEARTBEAT_MAX: Duration = Duration::from_millis(500);
/// The longest timeout for entries that a measurement causes.
pub const APPEND_TIMEOUT_MAX: Duration = Duration::from_secs(2);

/// The timeouts of heartbeats and elections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timeouts {
    /// The interval of the leader's heartbeats.
    pub heartbeat: Duration,
    /// The time without contact after which a leader counts as lost.
    pub lease: Duration,
    /// The shortest random delay before an election. It begins after the lease.
    pub delay_min: Duration,
    /// The longest random delay before an election.
    pub delay_max: Duration,
}

impl Timeouts {
    /// Lengthens the configured timeouts for a measured round trip. It never shortens them.
    ///
    /// The lease of eight round trips covers one heartbeat that times out (three), a new connection
    /// (three) and the next heartbeat. The delays differ by more than an election takes.
    #[must_use]
    pub fn measured(self, round_trip: Duration) -> Self {
        let round_trip = round_trip.min(ROUND_TRIP_MAX);
        // Entries wait for a pending heartbeat, so the link must be idle most of the time. The
        // interval stays within the lease of a follower that has measured nothing yet.
        let heartbeat = (round_trip * 3 + SYNC_TIME).min(MEASURED_HEARTBEAT_MAX).min(self.lease);
        Self {
            heartbeat: self.heartbeat.max(heartbeat),
            lease: self.lease.max(round_trip * 8),
            delay_min: self.delay_min.max(round_trip * 2),
            delay_max: self.delay_max.max(round_trip * 6),
        }
    }

    /// Returns the timeout for one peer to accept entries. `last` is the duration of the last
    /// attempt, so the timeout doubles after each one that ran out, as TCP's does (RFC 6298).
    #[must_use]
    pub fn append_timeout(self, round_trip: Option<Duration>, last: Duration) -> Duration {
        let expected = round_trip.unwrap_or_default().saturating_mul(3).saturating_add(SYNC_TIME);
        expected.max(last.saturating_mul(2)).min(APPEND_TIMEOUT_MAX).max(self.heartbeat)
    }

    /// Returns a delay before an election, from a random number.
    pub(super) fn delay(self, random: u64) -> Duration {
        let spread = self.delay_max.saturating_sub(self.delay_min);
        let spread_us = u64::try_from(spread.as_micros()).unwrap_or(u64::MAX).max(1);
        self.delay_min + Duration::from_micros(random % spread_us)
    }
}
