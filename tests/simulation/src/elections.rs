//! The voters: the real rules of elections, around a model of openraft.
//!
//! The model has openraft's order of votes, its lease and its rule for logs. A log is only the id of
//! its last entry, which a follower takes from the leader in one step.

mod messages;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use verdict_consensus::election::{
    ElectionState, Elector, Links, PROBE_INTERVAL, Role, Succession, Successor, Timeouts,
};

use crate::network::{MILLISECOND, Network, Queue, REGIONS, SECOND, id_of, node_of};
use crate::report::{Check, Checked, Report};
use messages::Message;

/// The interval of a voter's timers.
const TICK: u64 = 20 * MILLISECOND;
/// The age of a response up to which a voter may take over, as in the leader's duty.
const RESPONSE_AGE_MAX: Duration = Duration::from_secs(1);

/// The longest pause of writes in each step of a transfer, as in the log.
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// A vote. Votes are ordered by their fields.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Vote {
    pub term: u64,
    pub node: usize,
    is_won: bool,
}

/// The id of an entry: its leader's vote and its index.
type LogId = (Vote, u64);

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Tick(usize),
    Arrive { from: usize, to: usize, message: Message },
}

/// A voter. A crash leaves only `vote` and `log`.
struct Voter {
    vote: Vote,
    log: LogId,
    links: Links,
    elector: Elector,
    succession: Succession,
    leader_contact: Option<Duration>,
    voted: Option<Duration>,
    nominated: Option<Duration>,
    /// The start of the running pre-vote, the voters that have granted it, and the missing responses.
    pre_vote: Option<(Duration, BTreeSet<usize>, usize)>,
    votes: BTreeSet<usize>,
    /// As leader: the time of each voter's last response, and its log.
    responses: BTreeMap<usize, (Duration, LogId)>,
    leading_since: Duration,
    /// The successor for which writes pause, until when, and whether it has been asked.
    transfer: Option<(usize, Duration, bool)>,
    next_probe: Duration,
    next_heartbeat: Duration,
    next_duty: Duration,
}

impl Voter {
    fn new(vote: Vote, log: LogId, timeouts: Timeouts) -> Self {
        Self {
            vote,
            log,
            links: Links::default(),
            elector: Elector::new(Duration::ZERO, timeouts),
            succession: Succession::default(),
            leader_contact: None,
            voted: None,
            nominated: None,
            pre_vote: None,
            votes: BTreeSet::new(),
            responses: BTreeMap::new(),
            leading_since: Duration::ZERO,
            transfer: None,
            next_probe: Duration::ZERO,
            next_heartbeat: Duration::ZERO,
            next_duty: Duration::ZERO,
        }
    }
}

/// The voters of the cluster: the first node of each of the first three or five regions.
pub struct Elections {
    configured: Timeouts,
    preferred_region: Option<usize>,
    ids: BTreeSet<u64>,
    voters: Vec<Voter>,
    steps: Queue<Step>,
    /// The newest committed entry, and the true time of its commit.
    pub committed: (LogId, u64),
    /// Leadership transfers that leaders have begun.
    pub transfers: u64,
}

impl Elections {
    pub fn new(count: usize, configured: Timeouts, preferred_region: Option<usize>) -> Self {
        let count = count.min(REGIONS);
        let mut steps = Queue::new();
        (0..count).for_each(|node| steps.push(node as u64 * MILLISECOND, Step::Tick(node)));
        let voter = |_| Voter::new(Vote::default(), LogId::default(), configured);
        let (ids, voters) = ((0..count).map(id_of).collect(), (0..count).map(voter).collect());
        let committed = (LogId::default(), 0);
        Self { configured, preferred_region, ids, voters, steps, committed, transfers: 0 }
    }

    /// Returns the vote of the leader that committed last.
    pub const fn leader(&self) -> Vote {
        self.committed.0.0
    }

    /// Returns the highest term of any voter.
    pub fn term(&self) -> u64 {
        self.voters.iter().map(|voter| voter.vote.term).max().unwrap_or(0)
    }

    pub fn restart(&mut self, node: usize) {
        if let Some(voter) = self.voters.get_mut(node) {
            *voter = Voter::new(voter.vote, voter.log, self.configured);
        }
    }

    pub fn run_until(&mut self, network: &mut Network, report: &mut Report, until: u64) -> Checked {
        while let Some((now, step)) = self.steps.pop(until) {
            match step {
                Step::Tick(node) => {
                    self.steps.push(now + TICK, Step::Tick(node));
                    if network.machines[node].is_up {
                        self.tick(network, report, node, now);
                    }
                }
                Step::Arrive { from, to, message } if network.delivers(from, to) => {
                    report.absorb(now ^ self.voters[to].vote.term << 40);
                    self.receive(network, (from, to), message, now)?;
                }
                Step::Arrive { .. } => {}
            }
        }
        Ok(())
    }

    fn leads(&self, node: usize) -> bool {
        let vote = self.voters[node].vote;
        vote.is_won && vote.node == node
    }

    const fn is_majority(&self, count: usize) -> bool {
        count > self.voters.len() / 2
    }

    fn quorum_round_trip(&self, node: usize, clock: Duration) -> Option<Duration> {
        self.voters[node].links.quorum_round_trip(id_of(node), &self.ids, clock)
    }

    fn quorum_age(&self, node: usize, clock: Duration) -> Duration {
        let responses = self.voters[node].responses.values();
        let mut ages: Vec<Duration> = responses.map(|(at, _)| clock - *at).collect();
        ages.sort_unstable();
        ages.get(self.voters.len() / 2 - 1).copied().unwrap_or(clock)
    }

    fn state(&self, node: usize, clock: Duration) -> ElectionState {
        let Voter { vote, ref links, leader_contact, voted, nominated, .. } = self.voters[node];
        let leader = vote.is_won.then(|| id_of(vote.node));
        let round_trip = links.election_round_trip(id_of(node), &self.ids, leader, clock);
        let role = match self.leads(node) {
            true => Role::Leader { quorum_age: self.quorum_age(node, clock) },
            false => Role::Voter,
        };
        let (timeouts, saw_longer_log) = (self.configured.measured(round_trip), false);
        ElectionState {
            now: clock,
            role,
            timeouts,
            leader_contact,
            voted,
            nominated,
            saw_longer_log,
        }
    }

    fn send(
        &mut self,
        network: &mut Network,
        (from, to): (usize, usize),
        message: Message,
        now: u64,
    ) {
        if network.connects(from, to) {
            self.steps.push(now + network.delay(from, to), Step::Arrive { from, to, message });
        }
    }

    fn broadcast(&mut self, network: &mut Network, from: usize, message: Message, now: u64) {
        for to in (0..self.voters.len()).filter(|to| *to != from) {
            self.send(network, (from, to), message, now);
        }
    }

    fn tick(&mut self, network: &mut Network, report: &mut Report, node: usize, now: u64) {
        let clock = network.machines[node].clock(now);
        let state = self.state(node, clock);
        let voter = &mut self.voters[node];
        let is_over = |(begun, _, open): &mut (Duration, _, usize)| {
            *open == 0 || clock > *begun + state.timeouts.delay_max
        };
        report.lost_pre_votes += u64::from(voter.pre_vote.take_if(is_over).is_some());
        if voter.pre_vote.is_none() && voter.elector.attempts(&state, || network.random.number()) {
            voter.pre_vote = Some((clock, BTreeSet::from([node]), self.ids.len() - 1));
            let message =
                Message::PreVote { begun: clock, log: voter.log, is_nominee: state.is_nominee() };
            self.broadcast(network, node, message, now);
        }
        if clock >= self.voters[node].next_probe {
            self.voters[node].next_probe = clock + PROBE_INTERVAL;
            self.broadcast(network, node, Message::Probe { sent: now }, now);
        }
        if self.leads(node) && clock >= self.voters[node].next_heartbeat {
            self.voters[node].next_heartbeat = clock + state.timeouts.heartbeat;
            self.append(network, node, now);
        }
        let pause = state.timeouts.lease.min(PAUSE_MAX);
        if self.leads(node) && clock >= self.voters[node].next_duty {
            self.voters[node].next_duty = clock + Duration::from_micros(SECOND);
            self.consider_transfer(network, node, pause, now);
        }
        if self.leads(node) {
            self.continue_transfer(network, node, pause, now);
        }
    }

    /// Appends an entry and sends it as the heartbeat. As in the log, one entry is in progress.
    fn append(&mut self, network: &mut Network, node: usize, now: u64) {
        let clock = network.machines[node].clock(now);
        let (age, reaches) = (self.quorum_age(node, clock), self.quorum_round_trip(node, clock));
        let voter = &mut self.voters[node];
        let is_paused = voter.transfer.is_some();
        if voter.log.0 != voter.vote || (voter.log <= self.committed.0 && !is_paused) {
            voter.log = (voter.vote, voter.log.1 + 1);
        }
        let message = Message::Append { log: voter.log };
        for to in (0..self.voters.len()).filter(|to| *to != node) {
            let links = &self.voters[node].links;
            if !links.withholds_heartbeat(id_of(to), age, reaches.is_some(), clock) {
                self.send(network, (node, to), message, now);
            }
        }
    }

    fn consider_transfer(&mut self, network: &Network, node: usize, pause: Duration, now: u64) {
        let clock = network.machines[node].clock(now);
        let successor = |node: usize, quorum_round_trip, matched_index| Successor {
            node_id: id_of(node),
            is_preferred: self.preferred_region == Some(node),
            quorum_round_trip,
            matched_index,
        };
        let voter = &self.voters[node];
        let own = successor(node, self.quorum_round_trip(node, clock), voter.log.1);
        let recent = voter.responses.iter().filter(|(_, (at, _))| clock - *at <= RESPONSE_AGE_MAX);
        let others: Vec<Successor> = recent
            .map(|(other, (_, log))| {
                successor(*other, voter.links.reported(id_of(*other), clock), log.1)
            })
            .collect();
        let voter = &mut self.voters[node];
        let leading = clock - voter.leading_since;
        if let Some(transfer) = voter.succession.step(clock, leading, &own, &others) {
            self.transfers += 1;
            voter.transfer = Some((node_of(transfer.to), clock + pause, false));
        }
    }

    /// Asks the successor once it has every entry, and ends a pause that has lasted too long.
    fn continue_transfer(&mut self, network: &mut Network, node: usize, pause: Duration, now: u64) {
        let (voter, clock) = (&mut self.voters[node], network.machines[node].clock(now));
        voter.transfer.take_if(|(_, until, _)| clock > *until);
        if let Some((successor, _, false)) = voter.transfer
            && voter.responses.get(&successor).is_some_and(|(_, log)| *log == voter.log)
        {
            voter.transfer = Some((successor, clock + pause, true));
            self.send(network, (node, successor), Message::Nominate, now);
        }
    }

    fn stand(&mut self, network: &mut Network, node: usize, now: u64) {
        let voter = &mut self.voters[node];
        voter.vote = Vote { term: voter.vote.term + 1, node, is_won: false };
        (voter.votes, voter.pre_vote) = (BTreeSet::from([node]), None);
        let message = Message::Vote { vote: voter.vote, log: voter.log };
        self.broadcast(network, node, message, now);
    }

    fn begin_to_lead(&mut self, network: &mut Network, node: usize, now: u64) -> Checked {
        let (voter, clock) = (&mut self.voters[node], network.machines[node].clock(now));
        (voter.vote.is_won, voter.leading_since, voter.next_heartbeat) = (true, clock, clock);
        voter.transfer = None;
        let others = voter.votes.iter().filter(|other| **other != node);
        voter.responses = others.map(|other| (*other, (clock, LogId::default()))).collect();
        let (committed, is_outdated) = (self.committed.0, voter.vote < self.committed.0.0);
        let detail = || format!("node {} leads without the entry {committed:?}", id_of(node));
        Check::Failover.require(is_outdated || voter.log >= committed, now, detail)
    }
}
