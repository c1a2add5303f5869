//! An origin's choice of homes, its open tickets, and the claims that follow from both.
//!
//! A new choice takes effect only when each home of the old one has heard of it, or has been silent
//! for a lease. Claims cover the old choice until its last ticket has ended.
//!
//! A choice keeps the old home of a slot for as long as only that home is exact. This is the joint
//! configuration of Raft, for each slot.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{Claim, ClaimResponse, Presence, Slot, Slots, home_of};
use crate::{Settled, Ticket};

/// The nodes that are homes.
#[derive(Debug, PartialEq, Eq)]
struct Choice {
    /// The run and the slots of each node. A node that restarts has lost its provisional events, so
    /// it is another home. A slot that moves has two nodes.
    homes: BTreeMap<u64, (u64, Slots)>,
}

impl Choice {
    fn new(runs: &BTreeMap<u64, u64>) -> Self {
        let slots_of = |node: u64| {
            Slot::all().filter(|slot| home_of(*slot, runs.keys().copied()) == Some(node)).collect()
        };
        Self { homes: runs.iter().map(|(node, run)| (*node, (*run, slots_of(*node)))).collect() }
    }

    fn has_moving_slot(&self) -> bool {
        self.homes.values().map(|(_, slots)| slots.count()).sum::<u32>() > Slots::ALL.count()
    }

    fn slots_of(&self, node: u64, run: u64) -> Slots {
        self.homes.get(&node).filter(|home| home.0 == run).map_or(Slots::NONE, |home| home.1)
    }
}

#[derive(Debug, Clone, Copy)]
struct Heard {
    response: ClaimResponse,
    at_ms: u64,
    /// The claim to which the member responded.
    claim: Claim,
}

/// The origin's side of exact windows.
#[derive(Debug)]
pub struct Router {
    node: u64,
    run: u64,
    lease_ms: u64,
    presence: Presence,
    serial: u64,
    generation: u64,
    members: BTreeMap<u64, Option<Heard>>,
    /// The choices in use, each with its first ticket. New tickets use the last one.
    choices: VecDeque<(u64, Choice)>,
    proposed: Option<Choice>,
    next_number: u64,
    /// The series of each open ticket.
    open: BTreeMap<u64, u128>,
    open_by_series: BTreeSet<(u128, u64)>,
}

impl Router {
    /// Creates the router of a node's run. It has no homes before [`Self::choose`].
    #[must_use]
    pub const fn new(node: u64, run: u64, lease_ms: u64) -> Self {
        Self {
            node,
            run,
            lease_ms,
            presence: Presence::Serving,
            serial: 0,
            generation: 0,
            members: BTreeMap::new(),
            choices: VecDeque::new(),
            proposed: None,
            next_number: 1,
            open: BTreeMap::new(),
            open_by_series: BTreeSet::new(),
        }
    }

    /// Sets the members of the region, this node among them.
    pub fn set_members(&mut self, members: &[u64]) {
        self.members.retain(|member, _| members.contains(member));
        for member in members {
            self.members.entry(*member).or_default();
        }
    }

    /// Returns this node's stage. It has not stopped while a ticket is open.
    #[must_use]
    pub fn presence(&self) -> Presence {
        match self.presence {
            Presence::Stopped if !self.open.is_empty() => Presence::Draining,
            presence => presence,
        }
    }

    /// Sets this node's stage.
    pub const fn set_presence(&mut self, presence: Presence) {
        self.presence = presence;
    }

    /// Returns the home of a slot, or its homes while it moves.
    pub fn homes(&self, slot: Slot) -> impl Iterator<Item = u64> {
        let homes = self.choices.back().into_iter().flat_map(|(_, choice)| &choice.homes);
        homes.filter(move |(_, (_, slots))| slots.contains(slot)).map(|(node, _)| *node)
    }

    /// Opens a ticket for an event of a series. Call [`Self::homes`] under the same lock.
    pub fn open(&mut self, series: u128) -> Ticket {
        let number = self.next_number;
        self.next_number += 1;
        self.open.insert(number, series);
        self.open_by_series.insert((series, number));
        Ticket { run: self.run, number }
    }

    /// Returns the mark with which the event of an open ticket enters its series.
    #[must_use]
    pub fn mark(&self, series: u128, ticket: Ticket) -> Settled {
        let earlier = self.open_by_series.range((series, 0)..(series, ticket.number));
        Settled::new(ticket, earlier.map(|(_, number)| *number))
    }

    /// Ends a ticket, after its event has entered the series or its decision has failed.
    pub fn close(&mut self, ticket: Ticket) {
        if let Some(series) = self.open.remove(&ticket.number) {
            self.open_by_series.remove(&(series, ticket.number));
        }
    }

    /// Returns the next claim for a member.
    pub fn claim(&mut self, member: u64) -> Claim {
        let number = self.open.keys().next().copied().unwrap_or(self.next_number);
        while self.choices.get(1).is_some_and(|(first, _)| *first <= number) {
            self.choices.pop_front();
        }
        self.serial += 1;
        let response = self.heard(member).map(|heard| heard.response);
        let in_use = self.choices.iter().map(|(_, choice)| choice).chain(&self.proposed);
        let slots = match (response, self.presence()) {
            (None, _) => Slots::NONE,
            (_, Presence::Stopped) => Slots::ALL,
            (Some(response), _) => in_use
                .map(|choice| choice.slots_of(member, response.run))
                .fold(Slots::ALL, Slots::intersection),
        };
        Claim {
            oldest: Ticket { run: self.run, number },
            serial: self.serial,
            generation: self.generation,
            slots,
            presence: self.presence(),
            echo: response.map(|response| (response.run, response.now_ms)),
        }
    }

    /// Takes a member's response to a claim.
    pub fn receive(&mut self, member: u64, claim: &Claim, response: ClaimResponse, now_ms: u64) {
        if let Some(heard) = self.members.get_mut(&member) {
            *heard = Some(Heard { response, at_ms: now_ms, claim: *claim });
        }
    }

    /// Puts a proposed choice into effect if that is safe, and proposes another if the live members
    /// have changed. Call it after each round of claims.
    pub fn choose(&mut self, now_ms: u64) {
        let is_known =
            self.live(now_ms).all(|(_, heard)| heard.claim.generation == self.generation);
        if let Some(choice) = self.proposed.take_if(|_| is_known) {
            self.choices.push_back((self.next_number, choice));
        }
        if self.proposed.is_some() || !self.members.contains_key(&self.node) {
            return;
        }

        let wanted = self.wanted_choice(now_ms);
        if self.choices.back().is_none_or(|(_, current)| *current != wanted) {
            self.generation += 1;
            self.proposed = Some(wanted);
        }
    }

    /// Spreads the slots over the serving members, and keeps each old home that is still needed.
    fn wanted_choice(&self, now_ms: u64) -> Choice {
        let serving = self.live(now_ms).filter(|(_, it)| it.response.presence == Presence::Serving);
        let mut runs: BTreeMap<u64, u64> =
            serving.map(|(node, heard)| (node, heard.response.run)).collect();
        if runs.is_empty() {
            runs.insert(self.node, self.run);
        }

        let mut choice = Choice::new(&runs);
        let moved = self.exact_slots(&choice, now_ms);
        for (node, Heard { response, .. }) in self.live(now_ms) {
            let kept = response.exact.difference(moved);
            if kept != Slots::NONE && response.presence != Presence::Stopped {
                let (_, slots) = choice.homes.entry(node).or_insert((response.run, Slots::NONE));
                *slots = slots.union(kept);
            }
        }
        choice
    }

    /// Returns the slots that have an exact home in a choice.
    fn exact_slots(&self, choice: &Choice, now_ms: u64) -> Slots {
        let of_member = |(node, heard): (u64, &Heard)| {
            choice.slots_of(node, heard.response.run).intersection(heard.response.exact)
        };
        self.live(now_ms).map(of_member).fold(Slots::NONE, Slots::union)
    }

    /// Returns whether every slot has a home that has called it exact.
    #[must_use]
    pub fn is_exact(&self, now_ms: u64) -> bool {
        self.choices
            .back()
            .is_some_and(|(_, choice)| self.exact_slots(choice, now_ms) == Slots::ALL)
    }

    /// Returns whether every member has responded within the lease.
    #[must_use]
    pub fn reaches_all(&self, now_ms: u64) -> bool {
        self.live(now_ms).count() == self.members.len()
    }

    /// Returns whether a new choice of homes waits for another round of claims.
    #[must_use]
    pub const fn has_proposal(&self) -> bool {
        self.proposed.is_some()
    }

    /// Returns whether nothing is in progress: one choice is in use, and every live member has
    /// confirmed a claim with that choice and with this node's stage.
    #[must_use]
    pub fn is_steady(&self, now_ms: u64) -> bool {
        let Some((_, choice)) = self.choices.back() else { return false };
        let is_confirmed = |(member, Heard { response, claim, .. }): (u64, &Heard)| {
            let is_stopped = claim.presence == Presence::Stopped;
            response.is_confirmed
                && claim.presence == self.presence
                && (is_stopped || claim.slots == choice.slots_of(member, response.run))
        };
        self.proposed.is_none() && !choice.has_moving_slot() && self.live(now_ms).all(is_confirmed)
    }

    /// Returns whether another member has responded within the lease and can be a home.
    #[must_use]
    pub fn has_other_home(&self, now_ms: u64) -> bool {
        let mut others = self.live(now_ms).filter(|(node, _)| *node != self.node);
        others.any(|(_, heard)| heard.response.presence == Presence::Serving)
    }

    /// Returns the slots for which this node uses itself as the home.
    #[must_use]
    pub fn own_slots(&self) -> Slots {
        self.choices.back().map_or(Slots::NONE, |(_, choice)| choice.slots_of(self.node, self.run))
    }

    fn heard(&self, member: u64) -> Option<&Heard> {
        self.members.get(&member)?.as_ref()
    }

    fn live(&self, now_ms: u64) -> impl Iterator<Item = (u64, &Heard)> {
        let heard = self.members.iter().filter_map(|(node, it)| Some((*node, it.as_ref()?)));
        heard.filter(move |(node, heard)| {
            *node == self.node || now_ms.saturating_sub(heard.at_ms) < self.lease_ms
        })
    }
}
