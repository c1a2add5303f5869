//! A home's record of its members' claims, from which follows whether a slot is exact.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Slots;
use crate::Ticket;

/// The stage of a node's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Presence {
    /// It decides, and can be a home.
    Serving,
    /// It still decides, and gives up its slots.
    Draining,
    /// It decides no more, or not yet. Its claim needs no renewal.
    Stopped,
}

/// An origin's statement to a home about the slots for which all its decisions reserve there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The origin's oldest ticket that has not ended, or its next one.
    pub oldest: Ticket,
    /// A number that rises with each claim of a run.
    pub serial: u64,
    /// A number that rises with each choice of homes.
    pub generation: u64,
    /// The slots.
    pub slots: Slots,
    /// The origin's stage.
    pub presence: Presence,
    /// Run and time of the home's last response. The lease begins then, so a claim that waited in a
    /// buffer renews nothing.
    pub echo: Option<(u64, u64)>,
}

/// A home's response to a claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimResponse {
    /// The home's run.
    pub run: u64,
    /// The home's time.
    pub now_ms: u64,
    /// The home's stage.
    pub presence: Presence,
    /// Whether the home has accepted the claim, and has the origin's buckets from before it.
    pub is_confirmed: bool,
    /// The slots for which the home's values are exact.
    pub exact: Slots,
}

#[derive(Debug, Clone, Copy)]
struct Received {
    claim: Claim,
    at_ms: u64,
}

#[derive(Debug)]
struct MemberClaims {
    latest: Received,
    lease_from_ms: u64,
    /// The oldest claim that waits for the member's buckets, without the slots that later ones lack.
    waiting: Option<Received>,
    /// The slots of which this home knows every event of the member.
    confirmed: Slots,
    /// Whether this home has every event of a member that has stopped.
    is_final: bool,
}

/// The claims on one home.
#[derive(Debug)]
pub struct Claims {
    node: u64,
    run: u64,
    lease_ms: u64,
    members: BTreeMap<u64, Option<MemberClaims>>,
}

impl Claims {
    /// Creates the record of a node's run, without members. No slot is exact.
    #[must_use]
    pub const fn new(node: u64, run: u64, lease_ms: u64) -> Self {
        Self { node, run, lease_ms, members: BTreeMap::new() }
    }

    /// Sets the members of the region, this node among them. A member that joins after this node
    /// decides only once it has sent its claims.
    pub fn set_members(&mut self, members: &[u64]) {
        let was_member = self.is_member(self.node);
        self.members.retain(|member, _| members.contains(member));

        for member in members {
            let has_joined = was_member && !self.is_member(*member);
            self.members.entry(*member).or_default();
            if has_joined {
                self.assume_stopped(*member);
            }
        }
    }

    /// Notes that a member without a claim decides nothing, and that this home has all its events.
    pub fn assume_stopped(&mut self, member: u64) {
        let Some(known) = self.members.get_mut(&member) else { return };
        let claim = Claim {
            oldest: Ticket { run: 0, number: 0 },
            serial: 0,
            generation: 0,
            slots: Slots::ALL,
            presence: Presence::Stopped,
            echo: None,
        };
        known.get_or_insert(MemberClaims {
            latest: Received { claim, at_ms: 0 },
            lease_from_ms: 0,
            waiting: None,
            confirmed: Slots::ALL,
            is_final: true,
        });
    }

    /// Returns whether a node is a member of the region.
    #[must_use]
    pub fn is_member(&self, node: u64) -> bool {
        self.members.contains_key(&node)
    }

    /// Takes a member's claim. It takes slots away at once, and adds none before [`Self::confirm`].
    /// Returns whether the claim is accepted: the newest of a member, and meant for this run.
    pub fn receive(&mut self, from: u64, claim: Claim, now_ms: u64) -> bool {
        // A member that has crashed has lost its marks, so its provisional events could count twice.
        let has_crashed = self.known(from).is_some_and(|known| {
            known.latest.claim.oldest.run != claim.oldest.run && !known.is_final
        });
        if has_crashed {
            self.withdraw(from);
        }
        let is_live = self.is_live(from, now_ms);
        let echo = claim.echo.filter(|(run, at_ms)| *run == self.run && *at_ms <= now_ms);
        let (Some(known), Some((_, lease_from_ms))) = (self.members.get_mut(&from), echo) else {
            return false;
        };
        let latest = Received { claim, at_ms: now_ms };
        let (mut confirmed, mut waiting, mut is_final) = (Slots::NONE, None, false);
        if let Some(known) = known {
            let last = known.latest.claim;
            let is_same_run = last.oldest.run == claim.oldest.run;
            if lease_from_ms < known.lease_from_ms || (is_same_run && claim.serial <= last.serial) {
                return false;
            }
            // After a gap the member may have used other homes in the meantime.
            if is_same_run && is_live && claim.generation <= last.generation.saturating_add(1) {
                (confirmed, waiting, is_final) = (known.confirmed, known.waiting, known.is_final);
            } else if known.is_final && claim.presence == Presence::Stopped {
                // The member starts again, and has decided nothing since its stop.
                (confirmed, is_final) = (known.confirmed, true);
            }
        }
        let mut waiting = waiting.unwrap_or(latest);
        waiting.claim.slots = waiting.claim.slots.intersection(claim.slots);
        let confirmed = confirmed.intersection(claim.slots);
        let waiting = Some(waiting);
        *known = Some(MemberClaims { latest, lease_from_ms, waiting, confirmed, is_final });
        true
    }

    /// Notes that this home has every event that a member recorded until `through_ms`. If that
    /// confirms a claim, returns its oldest ticket: all tickets before it have ended.
    pub fn confirm(&mut self, member: u64, through_ms: u64) -> Option<Ticket> {
        let known = self.members.get_mut(&member)?.as_mut()?;
        let waiting = known.waiting.filter(|waiting| waiting.at_ms <= through_ms)?;
        let is_latest = known.latest.at_ms <= through_ms;
        let claim = if is_latest { known.latest.claim } else { waiting.claim };
        known.confirmed = known.confirmed.union(claim.slots);
        known.is_final = claim.presence == Presence::Stopped;
        known.waiting = (!is_latest).then_some(known.latest);
        Some(claim.oldest)
    }

    /// Withdraws a member's slots, because this home has missed one of its reservations. The
    /// member's next claim begins anew.
    pub fn withdraw(&mut self, member: u64) {
        if let Some(known) = self.members.get_mut(&member) {
            *known = None;
        }
    }

    /// Returns the run of a member's latest claim.
    #[must_use]
    pub fn run_of(&self, member: u64) -> Option<u64> {
        self.known(member).map(|known| known.latest.claim.oldest.run)
    }

    /// Returns the stage in a member's latest claim.
    #[must_use]
    pub fn presence_of(&self, member: u64) -> Option<Presence> {
        self.known(member).map(|known| known.latest.claim.presence)
    }

    /// Returns whether all that a member's latest claim states is confirmed.
    #[must_use]
    pub fn is_confirmed(&self, member: u64) -> bool {
        self.known(member).is_some_and(|known| {
            let claim = known.latest.claim;
            known.confirmed == claim.slots
                && known.is_final == (claim.presence == Presence::Stopped)
        })
    }

    /// Returns the slots for which this home's values are exact.
    #[must_use]
    pub fn exact_slots(&self, now_ms: u64) -> Slots {
        let confirmed = |member: &u64| {
            let known = self.known(*member).filter(|_| self.is_live(*member, now_ms));
            known.map_or(Slots::NONE, |known| known.confirmed)
        };
        self.members.keys().map(confirmed).reduce(Slots::intersection).unwrap_or(Slots::NONE)
    }

    /// Returns whether another live member that still decides claims a slot.
    #[must_use]
    pub fn is_claimed(&self, now_ms: u64) -> bool {
        let mut others = self.members.keys().filter(|member| **member != self.node);
        others.any(|member| {
            let claim = self.known(*member).map(|known| known.latest.claim);
            self.is_live(*member, now_ms)
                && claim
                    .is_some_and(|it| it.presence != Presence::Stopped && it.slots != Slots::NONE)
        })
    }

    fn known(&self, member: u64) -> Option<&MemberClaims> {
        self.members.get(&member)?.as_ref()
    }

    fn is_live(&self, member: u64, now_ms: u64) -> bool {
        self.known(member).is_some_and(|known| {
            let age_ms = now_ms.saturating_sub(known.lease_from_ms);
            member == self.node || known.is_final || age_ms < self.lease_ms
        })
    }
}
