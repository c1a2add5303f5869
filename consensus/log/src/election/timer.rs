//! The election timer and the pre-vote.
//!
//! ```text
//! leader heard ──lease──┬─delay─> attempt ─delay─> attempt ..
//!                       └ until here, peers deny pre-votes and votes
//! ```
//!
//! An attempt begins with a pre-vote, which changes no term (Ongaro, "Consensus: Bridging Theory and
//! Practice", 2014, section 9.6). So a node behind a flapping link cannot depose a leader that a
//! majority still hears.

use std::time::Duration;

use super::timeouts::Timeouts;

/// The interval of the attempts of a node that was asked to take over.
const NOMINEE_INTERVAL: Duration = Duration::from_millis(50);

/// The part that a node has in elections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// The leader.
    Leader {
        /// The time since a majority last responded.
        quorum_age: Duration,
    },
    /// A voter that may become a candidate.
    Voter,
    /// A learner, or a voter that must not lead.
    Bystander,
}

/// The state of a node that elections depend on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ElectionState {
    /// The current time.
    pub now: Duration,
    /// The node's role.
    pub role: Role,
    /// The timeouts for the measured round trip.
    pub timeouts: Timeouts,
    /// The time of the last contact with a leader.
    pub leader_contact: Option<Duration>,
    /// The time of the last vote for another node.
    pub voted: Option<Duration>,
    /// The time when the node was asked to take over the leadership.
    pub nominated: Option<Duration>,
    /// Whether a peer had a longer log in the last election.
    pub saw_longer_log: bool,
}

impl ElectionState {
    /// Returns whether the node knows a working leader. The start counts as contact, because the
    /// leader needs time to reconnect.
    #[must_use]
    pub fn has_leader(&self) -> bool {
        match self.role {
            Role::Leader { quorum_age } => quorum_age < self.timeouts.lease,
            Role::Voter | Role::Bystander => {
                self.now < self.leader_contact.unwrap_or_default() + self.timeouts.lease
            }
        }
    }

    /// Returns whether the leader has been silent for longer than an election takes to begin.
    /// Requests then no longer wait for it.
    #[must_use]
    pub fn has_lost_leader(&self) -> bool {
        let Timeouts { lease, delay_max, .. } = self.timeouts;
        self.now > self.leader_contact.unwrap_or_default() + lease + delay_max
    }

    /// Returns whether the node grants a pre-vote. The logs are the ids of the last entries, in
    /// Raft's order.
    #[must_use]
    pub fn grants_pre_vote<LogId: Ord>(&self, own_log: &LogId, candidate_log: &LogId) -> bool {
        !self.has_leader() && !self.awaits_election() && candidate_log >= own_log
    }

    /// Returns the state that judges the pre-vote of a nominee. The leader has asked for that
    /// election, so only the configured timeouts apply, not those that its slow links have caused.
    #[must_use]
    pub const fn toward_nominee(self, configured: Timeouts) -> Self {
        Self { timeouts: configured, ..self }
    }

    /// Returns whether the node was asked to take over, and is still trying.
    #[must_use]
    pub fn is_nominee(&self) -> bool {
        self.nomination().is_some()
    }

    /// Returns whether the node stands for election after a pre-vote that it has won. A leader may
    /// have appeared meanwhile.
    #[must_use]
    pub fn may_stand(&self) -> bool {
        self.role == Role::Voter
            && !self.awaits_election()
            && (!self.has_leader() || self.is_nominee())
    }

    /// Returns whether an election in which this node has voted may still be running.
    fn awaits_election(&self) -> bool {
        self.voted.is_some_and(|voted| self.now < voted + self.timeouts.delay_min)
    }

    /// Returns the time of a nomination that is neither old nor overtaken by another node.
    fn nomination(&self) -> Option<Duration> {
        self.nominated.filter(|at| {
            self.now < *at + self.timeouts.lease * 3
                && self.voted.is_none_or(|voted| voted < *at)
                && self.leader_contact.is_none_or(|heard| heard < *at + self.timeouts.delay_min)
        })
    }
}

/// The election timer. It draws a new delay for each attempt, so that two nodes that split the votes
/// once do not keep splitting them.
#[derive(Debug, Clone)]
pub struct Elector {
    /// The earliest start of the next delay.
    earliest: Duration,
    /// The time of the last attempt.
    attempted: Duration,
    /// The start of the current delay, and its random number.
    drawn: Option<(Duration, u64)>,
}

impl Elector {
    /// Creates the timer of a node that starts. It first waits for an existing leader.
    #[must_use]
    pub fn new(now: Duration, timeouts: Timeouts) -> Self {
        Self { earliest: now + timeouts.lease * 2, attempted: Duration::ZERO, drawn: None }
    }

    /// Returns whether an attempt is due, and counts it if so. The caller asks at least every 100 ms.
    /// `random` supplies the number for a new delay.
    pub fn attempts(&mut self, state: &ElectionState, random: impl FnOnce() -> u64) -> bool {
        let is_due = self.due(state, random) <= state.now;
        if is_due {
            (self.earliest, self.attempted) = (state.now, state.now);
        }
        is_due
    }

    /// Returns the time of the next attempt, if the state stays as it is.
    pub fn due(&mut self, state: &ElectionState, random: impl FnOnce() -> u64) -> Duration {
        let ElectionState { now, timeouts, .. } = *state;
        if state.role != Role::Voter {
            // A former leader waits as long as its followers, so that its successor comes first.
            let wait = if state.role == Role::Bystander { Duration::ZERO } else { timeouts.lease };
            self.earliest = now + wait;
            return now + timeouts.lease;
        }
        if let Some(nominated) = state.nomination() {
            // The nominee wins as soon as the leases of a majority end, while the others still wait.
            return (nominated + timeouts.delay_min).max(self.attempted + NOMINEE_INTERVAL);
        }
        let lease_end = state.leader_contact.map(|heard| heard + timeouts.lease);
        let since = lease_end.max(state.voted).unwrap_or_default().max(self.earliest);
        // The lease changes with each measurement. That alone draws no new delay.
        let cause = state.leader_contact.max(state.voted).unwrap_or_default().max(self.earliest);
        let number = match self.drawn {
            Some((drawn_for, number)) if drawn_for == cause => number,
            _ => random(),
        };
        self.drawn = Some((cause, number));
        // A node with a longer log can win where this node cannot.
        let deferral = if state.saw_longer_log { timeouts.lease * 2 } else { Duration::ZERO };
        since + timeouts.delay(number) + deferral
    }
}
