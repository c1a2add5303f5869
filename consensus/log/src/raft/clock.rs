//! The clock of a leader, and the checks that decide whether to trust it.
//!
//! The leader's time trims history and expires request ids, and time in the log never goes back.
//! Therefore a node trusts its clock only if one of these holds:
//! - The clock is near the newest time known to the node, from the log or from its own last run.
//! - Most voters show the same time.
//! - An operator has confirmed it.
//!
//! Until then the node is no candidate in elections, stamps no changes and lets nothing expire.
//! Afterwards the time is kept near the start time plus the monotonic elapsed time, because a jump
//! ahead would make every later timestamp wrong.
//!
//! An operator can reset a time that ran ahead (`TimeReset`). Every node then checks its clock
//! again. A clock that shows the time ahead is in doubt. A clock that was corrected since is kept
//! near its current time.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::task::JoinSet;
use verdict_config::definition::TimeReset;
use verdict_config::{Code, Fault, FromText, ObjectType, TimestampMs};
use verdict_disk::parse_text;
use verdict_disk::state_files::RAFT_CLOCK;
use verdict_time::CalendarInstant;

use super::core::RaftCore;
use super::messages::{RequestBody, Response};
use super::options::RaftLogOptions;
use crate::catalogue::Catalogue;
use crate::command::ChangeSet;
use crate::error::{ChangeRejected, LogError};
use crate::migrations::state as migration;
use crate::status::ClockDoubt;
use crate::transport::{Peer, PeerChannel};

/// The largest accepted deviation of a trusted clock from the monotonic elapsed time.
const CLOCK_JUMP_MS_MAX: i64 = 3_600_000;
/// The timeout for a voter's response with its time.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval between checks of a clock in doubt.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The interval at which the time is written to disk, so that a cluster without changes knows it
/// after a restart.
const WRITE_INTERVAL: Duration = Duration::from_secs(600);
/// The time after the start for which changes wait for the voters' clocks before they are rejected.
const DOUBT_DELAY: Duration = Duration::from_secs(3);
/// The interval between log messages about a clock in doubt.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The data for the decision whether to trust a clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ClockFacts {
    shown: TimestampMs,
    /// The newest time known to this node.
    newest: Option<TimestampMs>,
    bound_ms: i64,
    /// The bound for a node that is the only voter.
    alone_bound_ms: i64,
    voters: usize,
    votes: bool,
    /// The number of other voters that show the same time.
    agreeing: usize,
}

/// Returns whether the clock may be trusted.
fn is_believable(facts: &ClockFacts) -> bool {
    let most_agree = facts.agreeing + usize::from(facts.votes) > facts.voters / 2;
    let Some(newest) = facts.newest else {
        // The first node of a cluster has no data to lose and no other node to ask.
        return most_agree && (facts.agreeing > 0 || facts.voters == 1);
    };
    let apart = facts.shown.0.saturating_sub(newest.0).saturating_abs();
    if apart <= facts.bound_ms {
        return true;
    }
    if facts.voters == 1 && facts.votes {
        // There is no other voter to ask. A month switched off is more likely than a wrong clock.
        return apart <= facts.alone_bound_ms;
    }
    most_agree
}

/// The level of trust in a clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Trust {
    Doubted,
    /// Trusted without evidence, on a joining node or on the first node of a cluster. The clock is
    /// checked again once there is evidence.
    Presumed,
    /// Trusted because of the newest time, most voters, or an operator.
    Evident,
}

/// The current decision about a clock. One lock protects it, because an operator and the node
/// itself may decide at the same time.
struct ClockDecision {
    /// The monotonic time and the clock's time when the clock became trusted.
    anchor: (CalendarInstant, TimestampMs),
    trust: Trust,
    /// The time of the last change of trust.
    since: Instant,
}

/// Writes a time with the catalogue's revision. The next start checks its clock against it.
///
/// # Errors
/// The disk failed.
pub fn write_last_time(folder: &Path, at: TimestampMs, revision: u64) -> Result<(), LogError> {
    Ok(RAFT_CLOCK.write(folder, format!("{} {revision}", at.0).as_bytes())?)
}

/// Parses the time and the revision. Older programs wrote only the time.
fn parse_last_time(body: &[u8]) -> Result<(TimestampMs, u64), String> {
    let mut words = body.trim_ascii().split(u8::is_ascii_whitespace);
    let at_ms = parse_text(words.next().unwrap_or_default())?;
    let revision = words.next().map_or(Ok(0), parse_text)?;

    Ok((TimestampMs(at_ms), revision))
}

/// The clock from the options. Once trusted, its time is kept near the monotonic elapsed time.
pub struct LeaderClock {
    decision: Mutex<ClockDecision>,
    /// The time and the catalogue's revision that the last run wrote.
    previous_run: Option<(TimestampMs, u64)>,
    /// The revision of the last time reset that this node has processed.
    followed_reset: AtomicU64,
    /// Whether a healthy majority shows another time. Nothing else makes the clock trusted then.
    is_disputed: AtomicBool,
}

impl LeaderClock {
    /// Creates a clock that is not trusted yet.
    pub fn start(options: &RaftLogOptions, folder: &Path, stored: &Catalogue) -> Self {
        let noted = RAFT_CLOCK.read(folder, parse_last_time).intact();
        let last_run =
            options.last_run.filter(|_| migration::predates_clock_file(stored)).map(|at| (at, 0));
        let noted = noted.or(last_run);
        let since = Instant::now();
        let decision = ClockDecision {
            anchor: (CalendarInstant::now(), (options.clock)()),
            trust: Trust::Doubted,
            since,
        };
        Self {
            decision: Mutex::new(decision),
            previous_run: noted,
            followed_reset: AtomicU64::new(0),
            is_disputed: AtomicBool::new(false),
        }
    }

    pub fn shown(&self, options: &RaftLogOptions) -> TimestampMs {
        (options.clock)()
    }

    /// Returns the time for timestamps.
    pub fn now(&self, options: &RaftLogOptions) -> TimestampMs {
        self.clamped(self.shown(options))
    }

    /// Returns whether expiry may use the clock. The clock must be trusted and must not have jumped
    /// since.
    pub fn may_expire(&self, options: &RaftLogOptions) -> bool {
        let shown = self.shown(options);
        self.is_trusted() && self.clamped(shown) == shown
    }

    /// Limits a time to the accepted deviation from the monotonic elapsed time.
    fn clamped(&self, shown: TimestampMs) -> TimestampMs {
        let (begun, at_start) = self.decision.lock().anchor;
        let elapsed_ms = i64::try_from(begun.elapsed().as_millis()).unwrap_or(i64::MAX);
        clamp_time(at_start, elapsed_ms, shown)
    }

    /// Returns whether the clock has been in doubt for longer than the voters need to confirm it.
    pub fn is_doubted(&self) -> bool {
        let decision = self.decision.lock();
        decision.trust == Trust::Doubted && decision.since.elapsed() >= DOUBT_DELAY
    }

    pub fn is_disputed(&self) -> bool {
        self.is_disputed.load(Ordering::SeqCst)
    }

    pub fn is_trusted(&self) -> bool {
        self.decision.lock().trust != Trust::Doubted
    }
}

/// Limits a time to the accepted deviation from the start time plus the elapsed time.
fn clamp_time(at_start: TimestampMs, elapsed_ms: i64, shown: TimestampMs) -> TimestampMs {
    let expected = at_start.0.saturating_add(elapsed_ms);
    let earliest = expected.saturating_sub(CLOCK_JUMP_MS_MAX);
    let latest = expected.saturating_add(CLOCK_JUMP_MS_MAX);
    TimestampMs(shown.0.clamp(earliest, latest))
}

impl RaftCore {
    /// Returns the newest time known to this node, from the log or from its last run.
    fn newest_time(&self) -> Option<TimestampMs> {
        let (catalogue, _) = self.shared.applied_catalogue();
        let stamped = Some(catalogue.at()).filter(|at| at.0 > 0);
        let reset = catalogue.time_reset().map_or(0, |(revision, _)| revision);
        // A time that was written before the reset may be one that ran ahead.
        let noted = self.clock.previous_run.filter(|(_, revision)| *revision >= reset);
        stamped.max(noted.map(|(at, _)| at))
    }

    /// Checks the clock again after an operator has reset the time.
    pub fn follow_time_reset(&self, catalogue: &Catalogue) {
        let reset = catalogue.time_reset().map_or(0, |(revision, _)| revision);
        if reset <= self.clock.followed_reset.fetch_max(reset, Ordering::SeqCst) {
            return;
        }
        self.decide(&mut self.clock.decision.lock(), Trust::Doubted);
        self.verify_clock_locally();
        let trusted = self.clock.is_trusted();
        tracing::warn!(reset, trusted, "an operator brought the time of the log back");
    }

    /// Loads the revision of the last time reset that this node has already processed.
    pub fn load_time_reset(&self) {
        let reset = self.shared.applied_catalogue().0.time_reset();
        self.clock
            .followed_reset
            .store(reset.map_or(0, |(revision, _)| revision), Ordering::SeqCst);
    }

    /// Checks a time reset against the clock of this node, the leader, because its clock stamps the
    /// next changes.
    pub fn check_time_reset(
        &self,
        catalogue: &Catalogue,
        set: &ChangeSet,
    ) -> Result<bool, ChangeRejected> {
        let [change] = set.changes.as_slice() else { return Ok(false) };
        // A retry returns the recorded result.
        let done = !catalogue.changes_of_request(&set.request_id).is_empty();
        if done || change.object_type() != ObjectType::TimeReset {
            return Ok(false);
        }
        let refused = |path: &str, message: String| {
            Err(ChangeRejected::Invalid(vec![Fault::new(Code::InvalidValue, path, message)]))
        };
        let body = change.body.as_deref().unwrap_or_default();
        let Ok(reset) = TimeReset::from_text(body) else { return Ok(false) };
        let shown = self.clock.shown(&self.options);
        let apart = reset.to.0.saturating_sub(shown.0).saturating_abs();
        if apart > self.options.clock_bound.as_millis().try_into().unwrap_or(i64::MAX) {
            let message = format!(
                "the clock of node {}, which leads, shows {shown}: correct it, or give the lead to a \
                 node whose clock is right",
                self.node_id
            );
            return refused("changes[0].body.to", message);
        }
        if shown >= catalogue.at() {
            let at = catalogue.at();
            return refused("changes[0].body.from", format!("{at} is not ahead of {shown}"));
        }
        // The operator confirms the time. The clock may have been corrected after it became
        // trusted.
        self.trust_clock();
        Ok(true)
    }

    /// Returns the reason why the clock is not trusted, if so.
    pub fn clock_doubt(&self) -> Option<ClockDoubt> {
        if self.clock.is_trusted() {
            return None;
        }
        let (shown, newest) = (self.clock.shown(&self.options), self.newest_time()?);
        Some(ClockDoubt { shown, newest })
    }

    pub fn trust_clock(&self) {
        self.decide(&mut self.clock.decision.lock(), Trust::Evident);
    }

    /// Trusts or doubts the clock after a comparison with the clocks of most voters.
    pub fn judge_clock(&self, is_right: bool) {
        let mut decision = self.clock.decision.lock();
        self.clock.is_disputed.store(!is_right, Ordering::SeqCst);
        self.decide(&mut decision, Trust::Evident);
    }

    fn decide(&self, decision: &mut ClockDecision, trust: Trust) {
        let trust = if self.clock.is_disputed() { Trust::Doubted } else { trust };
        let now = Instant::now();
        if trust != decision.trust {
            decision.since = now;
        }
        decision.trust = trust;
        if trust != Trust::Doubted {
            decision.anchor = (CalendarInstant::now(), self.clock.shown(&self.options));
        }
        // A former leader leads again at its start. If its clock is in doubt, it sends no
        // heartbeats, so that the others elect another leader.
        self.network.set_heartbeats(trust != Trust::Doubted);
    }

    fn clock_facts(&self, agreeing: usize) -> ClockFacts {
        let millis = |bound: Duration| i64::try_from(bound.as_millis()).unwrap_or(i64::MAX);
        let voters = self.shared.committed_voters();
        ClockFacts {
            shown: self.clock.shown(&self.options),
            newest: self.newest_time(),
            bound_ms: millis(self.options.clock_bound),
            alone_bound_ms: millis(self.options.clock_bound_alone.max(self.options.clock_bound)),
            voters: voters.len(),
            votes: voters.contains(&self.node_id),
            agreeing,
        }
    }

    /// Trusts the clock if that needs no other node. Otherwise this node does not lead for now.
    pub fn verify_clock_locally(&self) {
        let mut decision = self.clock.decision.lock();
        if decision.trust != Trust::Doubted {
            return;
        }
        let facts = self.clock_facts(0);
        let trust = match is_believable(&facts) {
            true if facts.newest.is_some() => Trust::Evident,
            true => Trust::Presumed,
            // A joining node has no state yet.
            false if facts.voters == 0 => Trust::Presumed,
            false => Trust::Doubted,
        };
        self.decide(&mut decision, trust);
    }

    /// Checks a clock that is trusted without evidence, once there is evidence: the node has caught
    /// up, or other voters were added.
    pub fn recheck_clock(&self) {
        let mut decision = self.clock.decision.lock();
        if decision.trust != Trust::Presumed {
            return;
        }
        // Later jumps are already limited. The check concerns the clock as it was when it became
        // trusted.
        let (begun, at_start) = decision.anchor;
        let elapsed_ms = i64::try_from(begun.elapsed().as_millis()).unwrap_or(i64::MAX);
        let shown = TimestampMs(at_start.0.saturating_add(elapsed_ms));
        let facts = self.clock_facts(0);
        // The newest timestamp may come from a leader whose clock jumped by the accepted deviation.
        let bound_ms = facts.bound_ms.saturating_add(CLOCK_JUMP_MS_MAX);
        let facts = ClockFacts { shown, bound_ms, ..facts };
        if facts.newest.is_none() || facts.voters == 0 {
            return;
        }
        if is_believable(&facts) {
            decision.trust = Trust::Evident;
        } else {
            self.decide(&mut decision, Trust::Doubted);
        }
    }

    /// Asks the other voters for their time, and trusts this clock if most of them agree.
    pub async fn verify_clock(&self) {
        self.verify_clock_locally();
        if self.clock.is_trusted() || self.clock.is_disputed() {
            return;
        }
        let mut requests = JoinSet::new();
        let voters = self.members().members.into_iter().filter(|member| member.voter);
        for voter in voters.filter(|voter| voter.node_id != self.node_id) {
            let (network, node_id) = (Arc::clone(&self.network), voter.node_id);
            let peer = Peer { node_id, attributes: Arc::new(voter.attributes) };
            requests.spawn(async move {
                let (body, channel) = (RequestBody::Clock, PeerChannel::Forward);
                match network.send_request(&peer, channel, body, RESPONSE_TIMEOUT).await {
                    Ok(Response::Clock { now_ms }) => Some((node_id, now_ms)),
                    _ => None,
                }
            });
        }
        let mut agreeing = BTreeSet::new();
        while let Some(response) = requests.join_next().await {
            let facts = self.clock_facts(0);
            let is_same_time = |now_ms: i64| {
                now_ms.saturating_sub(facts.shown.0).saturating_abs() <= facts.bound_ms
            };
            agreeing.extend(response.ok().flatten().filter(|(_, now_ms)| is_same_time(*now_ms)));
            if is_believable(&self.clock_facts(agreeing.len())) {
                tracing::info!("the clock is trusted: most voters show the same time");
                return self.trust_clock();
            }
        }
    }

    fn write_clock_time(&self) {
        let (catalogue, _) = self.shared.applied_catalogue();
        self.follow_time_reset(&catalogue);
        if self.clock.decision.lock().trust != Trust::Evident {
            return;
        }
        let now = self.clock.now(&self.options);
        if let Err(error) = write_last_time(&self.folder, now, catalogue.revision()) {
            tracing::warn!(%error, "the time cannot be written to raft/clock: check the disk");
        }
    }
}

/// Checks the clock until it is trusted, and then writes the time to disk at intervals.
pub(super) async fn monitor(core: Arc<RaftCore>) {
    let mut noted: Option<CalendarInstant> = None;
    let mut logged: Option<Instant> = None;

    while !core.draining.load(Ordering::SeqCst) {
        core.follow_time_reset(&core.shared.applied_catalogue().0);
        core.recheck_clock();
        if core.clock.is_trusted() {
            let due = noted.is_none_or(|at| at.elapsed() >= WRITE_INTERVAL);
            if due && core.clock.decision.lock().trust == Trust::Evident {
                noted = Some(CalendarInstant::now());
                let core = Arc::clone(&core);
                // The log detects a failed disk.
                drop(tokio::task::spawn_blocking(move || core.write_clock_time()).await);
            }
        } else {
            core.verify_clock().await;
            if let Some(doubt) = core.clock_doubt()
                && logged.is_none_or(|at| at.elapsed() >= LOG_INTERVAL)
            {
                logged = Some(Instant::now());
                let (code, advice) = (Code::ClockDoubtful, Code::ClockDoubtful.advice());
                let (shown, newest) = (doubt.shown.0, doubt.newest.0);
                tracing::error!(%code, shown, newest, advice, "this node's clock is in doubt");
            }
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const HOUR: i64 = 3_600_000;
    const DAY: i64 = 24 * HOUR;

    fn facts(apart_ms: i64) -> ClockFacts {
        ClockFacts {
            shown: TimestampMs(1_000 * DAY + apart_ms),
            newest: Some(TimestampMs(1_000 * DAY)),
            bound_ms: HOUR,
            alone_bound_ms: 60 * DAY,
            voters: 3,
            votes: true,
            agreeing: 0,
        }
    }

    #[test]
    fn a_clock_needs_evidence_beyond_the_bound() {
        assert!(is_believable(&facts(HOUR)) && is_believable(&facts(-HOUR)));
        let (ahead, behind) = (facts(730 * DAY), facts(-730 * DAY));
        for doubtful in [ahead, behind] {
            assert!(!is_believable(&doubtful));
            assert!(is_believable(&ClockFacts { agreeing: 1, ..doubtful }), "two of three agree");
            assert!(
                !is_believable(&ClockFacts { agreeing: 1, votes: false, ..doubtful }),
                "a learner"
            );
            assert!(!is_believable(&ClockFacts { agreeing: 1, voters: 5, ..doubtful }));
        }
    }

    #[test]
    fn without_a_known_time_only_the_first_node_trusts_its_clock() {
        let unknown = ClockFacts { newest: None, ..facts(0) };
        assert!(is_believable(&ClockFacts { voters: 1, ..unknown }), "nothing to lose");
        assert!(!is_believable(&unknown), "one of three");
        assert!(is_believable(&ClockFacts { agreeing: 1, ..unknown }), "two of three agree");
        // A joining node. At first it has no members, then one voter.
        assert!(!is_believable(&ClockFacts { voters: 0, votes: false, ..unknown }));
        assert!(!is_believable(&ClockFacts { voters: 1, votes: false, ..unknown }));
        assert!(is_believable(&ClockFacts { voters: 1, votes: false, agreeing: 1, ..unknown }));
    }

    #[test]
    fn a_single_voter_may_have_been_off_for_weeks() {
        let alone = |apart| ClockFacts { voters: 1, ..facts(apart) };
        assert!(is_believable(&alone(31 * DAY)));
        assert!(!is_believable(&alone(61 * DAY)) && !is_believable(&alone(730 * DAY)));
        // A learner can ask the voter.
        assert!(!is_believable(&ClockFacts { votes: false, ..alone(31 * DAY) }));
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        /// For any jump of the clock, the leader's timestamp stays within the bound of the elapsed
        /// time. It equals the clock's time if that is within the bound.
        #[test]
        fn a_jump_of_the_clock_is_limited(
            at_start in any::<i64>(), elapsed_ms in 0..=i64::MAX, shown in any::<i64>(),
        ) {
            let expected = i128::from(at_start) + i128::from(elapsed_ms);
            let clamped = i128::from(clamp_time(TimestampMs(at_start), elapsed_ms, TimestampMs(shown)).0);
            let bound = i128::from(CLOCK_JUMP_MS_MAX);
            let expected = expected.min(i128::from(i64::MAX));
            prop_assert!((clamped - expected).abs() <= bound, "{clamped} {expected}");
            if (i128::from(shown) - expected).abs() <= bound {
                prop_assert_eq!(clamped, i128::from(shown));
            }
        }
    }
}
