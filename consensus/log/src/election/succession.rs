//! The leader's choice to transfer its leadership: away from slow links, or to the preferred region.
//!
//! One policy has both reasons, so that they cannot undo each other. It compares each voter's round
//! trip to a majority with the best one. A leader leaves above one limit, and the preference selects
//! only voters below a lower limit.

use std::time::Duration;

use verdict_backoff::BackOff;

use crate::members::NodeId;

/// The shortest time as leader before a transfer.
const LEADING_TIME_MIN: Duration = Duration::from_secs(5);
/// The time for which a leader must be slow without a break.
const SLOW_TIME_MIN: Duration = Duration::from_secs(5);
/// The shortest and the longest pause between transfers. The pause grows, because voters that cannot
/// keep the leadership must not cause an election every few seconds.
const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// The margin above twice the best round trip from which a leader is slow.
const SLOW_MARGIN: Duration = Duration::from_millis(100);
/// The round trip up to which a leader in the preferred region is never slow. Distance alone causes
/// no longer one, and the operators have accepted the distance.
const PREFERRED_ROUND_TRIP_MAX: Duration = Duration::from_millis(400);

/// A voter that leads or could lead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Successor {
    /// The voter.
    pub node_id: NodeId,
    /// Whether it is in the preferred region.
    pub is_preferred: bool,
    /// Its round trip to a majority. `None` if it reaches none, or has not reported it.
    pub quorum_round_trip: Option<Duration>,
    /// The last index that it has replicated.
    pub matched_index: u64,
}

/// The reason for a leadership transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransferReason {
    /// Another voter reaches a majority much faster.
    SlowLinks,
    /// The leader is outside the preferred region.
    PreferredRegion,
}

/// A leadership transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Transfer {
    /// The voter that takes over.
    pub to: NodeId,
    /// The reason.
    pub reason: TransferReason,
}

/// The state of one node's transfers. It outlives the node's terms.
#[derive(Debug, Clone, Default)]
pub struct Succession {
    slow_since: Option<Duration>,
    /// The earliest time of the next transfer, and the pauses after it.
    next_turn: Option<(Duration, BackOff)>,
}

impl Succession {
    /// Returns the transfer that is due. The leader calls it about once a second.
    ///
    /// `leading` is the time since it began to lead, and `others` are the other voters that are up
    /// to date.
    pub fn step(
        &mut self,
        now: Duration,
        leading: Duration,
        leader: &Successor,
        others: &[Successor],
    ) -> Option<Transfer> {
        let best = others.iter().chain([leader]).filter_map(|voter| voter.quorum_round_trip).min();
        let best = best.unwrap_or_default();
        let is_slow = leader.quorum_round_trip.is_some_and(|own| own > slow_limit(leader, best));
        // Slowness in an earlier term does not count.
        let since = self.slow_since.unwrap_or(now).max(now.saturating_sub(leading));
        self.slow_since = is_slow.then_some(since);
        let is_fast = |voter: &&Successor| {
            let limit = slow_limit(voter, best) * 3 / 4;
            voter.quorum_round_trip.is_some_and(|round_trip| round_trip <= limit)
        };
        let rank = |voter: &&Successor| {
            let lag = u64::MAX - voter.matched_index;
            (!voter.is_preferred, voter.quorum_round_trip, lag)
        };
        let successor = others.iter().filter(is_fast).min_by_key(rank)?;
        let reason = if is_slow && now >= since + SLOW_TIME_MIN {
            TransferReason::SlowLinks
        } else if successor.is_preferred && !leader.is_preferred {
            TransferReason::PreferredRegion
        } else {
            return None;
        };
        let transfer = Transfer { to: successor.node_id, reason };
        (leading >= LEADING_TIME_MIN && self.take_turn(now)).then_some(transfer)
    }

    /// Returns whether a transfer is allowed now. Transfers in quick succession double the pause.
    fn take_turn(&mut self, now: Duration) -> bool {
        let mut pauses = match self.next_turn {
            Some((earliest, _)) if now < earliest => return false,
            Some((earliest, pauses)) if now <= earliest + PAUSE_MAX => pauses,
            _ => BackOff::new(PAUSE_MIN, PAUSE_MAX),
        };
        let earliest = now + pauses.next_pause();
        self.next_turn = Some((earliest, pauses));
        true
    }
}

/// Returns the round trip to a majority above which a voter is too slow to lead.
fn slow_limit(voter: &Successor, best: Duration) -> Duration {
    let limit = best.saturating_mul(2).saturating_add(SLOW_MARGIN).min(Duration::from_secs(60));
    if voter.is_preferred { limit.max(PREFERRED_ROUND_TRIP_MAX) } else { limit }
}
