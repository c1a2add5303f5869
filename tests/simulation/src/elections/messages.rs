//! The messages between simulated voters, and their handling.

use std::time::Duration;

use super::{Elections, LogId, Vote};
use crate::network::{Network, id_of};
use crate::report::Checked;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Message {
    /// A probe, with the true time at which it left.
    Probe {
        sent: u64,
    },
    Probed {
        sent: u64,
        reported: Option<Duration>,
    },
    PreVote {
        begun: Duration,
        log: LogId,
        is_nominee: bool,
    },
    PreVoted {
        begun: Duration,
        is_granted: bool,
    },
    Vote {
        vote: Vote,
        log: LogId,
    },
    Voted {
        vote: Vote,
    },
    /// The leader's log. Its last entry has the leader's vote.
    Append {
        log: LogId,
    },
    Appended {
        vote: Vote,
        log: LogId,
    },
    Nominate,
}

impl Elections {
    pub(super) fn receive(
        &mut self,
        network: &mut Network,
        (from, to): (usize, usize),
        message: Message,
        now: u64,
    ) -> Checked {
        let machine = network.machines[to];
        let clock = machine.clock(now);
        let mut response = None;
        match message {
            Message::Probe { sent } => {
                response =
                    Some(Message::Probed { sent, reported: self.quorum_round_trip(to, clock) });
            }
            Message::Probed { sent, reported } if sent >= machine.started => {
                let round_trip = clock - machine.clock(sent);
                self.voters[to].links.record(id_of(from), clock, round_trip, reported);
            }
            Message::PreVote { begun, log, is_nominee } => {
                let state = self.state(to, clock);
                let state = if is_nominee { state.toward_nominee(self.configured) } else { state };
                let is_granted = state.grants_pre_vote(&self.voters[to].log, &log);
                response = Some(Message::PreVoted { begun, is_granted });
            }
            Message::PreVoted { begun, is_granted } => {
                self.count_pre_vote(network, (from, to), (begun, is_granted), now);
            }
            Message::Vote { vote, log } => response = Some(self.vote(to, (vote, log), clock)),
            Message::Voted { vote } => {
                let voter = &mut self.voters[to];
                if vote == voter.vote && vote.node == to && !vote.is_won {
                    voter.votes.insert(from);
                    if self.is_majority(self.voters[to].votes.len()) {
                        self.begin_to_lead(network, to, now)?;
                    }
                } else {
                    voter.vote = voter.vote.max(Vote { is_won: false, ..vote });
                }
            }
            Message::Append { log } => {
                let voter = &mut self.voters[to];
                if log.0 >= voter.vote {
                    (voter.vote, voter.leader_contact) = (log.0, Some(clock));
                    voter.log = voter.log.max(log);
                }
                response = Some(Message::Appended { vote: voter.vote, log: voter.log });
            }
            Message::Appended { vote, log } if self.leads(to) => {
                self.count_append((from, to), (vote, log), clock, now);
            }
            Message::Nominate if !self.leads(to) => {
                self.voters[to].nominated = Some(clock);
                self.stand(network, to, now);
            }
            Message::Probed { .. } | Message::Appended { .. } | Message::Nominate => {}
        }
        if let Some(response) = response {
            self.send(network, (to, from), response, now);
        }
        Ok(())
    }

    fn count_pre_vote(
        &mut self,
        network: &mut Network,
        (from, to): (usize, usize),
        (begun, is_granted): (Duration, bool),
        now: u64,
    ) {
        let running = self.voters[to].pre_vote.as_mut().filter(|(start, ..)| *start == begun);
        let Some((_, granted, open)) = running else { return };
        *open -= 1;
        granted.extend(is_granted.then_some(from));
        let count = granted.len();
        if self.is_majority(count) && self.state(to, network.machines[to].clock(now)).may_stand() {
            self.voters[to].nominated = None;
            self.stand(network, to, now);
        }
    }

    /// Votes as openraft does: never within the configured lease, and never for a shorter log.
    fn vote(&mut self, node: usize, (vote, log): (Vote, LogId), clock: Duration) -> Message {
        let voter = &mut self.voters[node];
        let renewed = voter.leader_contact.unwrap_or_default().max(voter.leading_since);
        let has_lease = voter.vote.is_won && clock <= renewed + self.configured.lease;
        if !has_lease && log >= voter.log && vote >= voter.vote {
            (voter.vote, voter.voted) = (vote, Some(clock));
        }
        Message::Voted { vote: voter.vote }
    }

    fn count_append(
        &mut self,
        (from, to): (usize, usize),
        (vote, log): (Vote, LogId),
        clock: Duration,
        now: u64,
    ) {
        let leader = &mut self.voters[to];
        if vote != leader.vote {
            leader.vote = leader.vote.max(vote);
            return;
        }
        leader.responses.insert(from, (clock, log));
        let last = leader.log;
        let copies = 1 + leader.responses.values().filter(|(_, log)| *log == last).count();
        if self.is_majority(copies) && last > self.committed.0 {
            self.committed = (last, now);
        }
    }
}
