//! The ledger: what each copy of a shard on one node includes. It is pure.
//!
//! Rows are sets, so copies merge by union. Three values show when a copy is whole:
//!
//! - A *mark* is the position in one node's journal up to which a copy has every event.
//! - A node's *floor* is the position that all holders have saved. The node can send everything
//!   after it again. A copy with a mark below the floor has a *gap*, which only another copy closes.
//! - A *stamp* names the contents of a copy that no journal may send again. A copy gets a new one
//!   when its holders change, when a member is removed, and with each write on a node that is no
//!   holder. Both holders merge every stamp, and only then may another node drop its copy.
//!
//! None of these needs nodes to agree on the members at the same moment.

pub(crate) mod plan;
#[cfg(test)]
mod simulation;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_actors::placement::{SHARD_HOLDERS, rank_for_shard};
use verdict_consensus::NodeId;
use verdict_experiments::event::SHARDS;
use verdict_journal::EventCursor;

/// A set of shards, one bit for each.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShardSet(u64);

const _: () = assert!(SHARDS as u32 == u64::BITS);

impl ShardSet {
    pub(crate) fn contains(self, shard: u16) -> bool {
        shard < SHARDS && self.0 >> shard & 1 == 1
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = u16> {
        (0..SHARDS).filter(move |shard| self.contains(*shard))
    }

    /// Returns the shards that a node holds among these members.
    pub(crate) fn held_by(node_id: NodeId, members: &[NodeId]) -> Self {
        (0..SHARDS).filter(|shard| holders(members, *shard).contains(&node_id)).collect()
    }
}

impl FromIterator<u16> for ShardSet {
    fn from_iter<I: IntoIterator<Item = u16>>(shards: I) -> Self {
        Self(shards.into_iter().fold(0, |bits, shard| bits | 1 << (shard % SHARDS)))
    }
}

/// Returns the holders of a shard among some members, its home first.
pub(crate) fn holders(members: &[NodeId], shard: u16) -> Vec<NodeId> {
    rank_for_shard(members, shard).into_iter().take(SHARD_HOLDERS).collect()
}

/// A position in a node's journal, with the time until which it includes all records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Mark {
    pub(crate) cursor: EventCursor,
    pub(crate) at_ms: i64,
}

/// The description of one node's rows of one shard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShardCopy {
    /// Changes when a transfer in pieces cannot continue: after a drop or a restart.
    pub(crate) generation: u64,
    /// `None` while journals and other copies have all that this one has.
    pub(crate) stamp: Option<u64>,
    pub(crate) marks: BTreeMap<NodeId, Mark>,
    /// The stamp of each other node's copy that this one includes.
    pub(crate) merged: BTreeMap<NodeId, u64>,
    /// The last time at which no copy could close a gap.
    pub(crate) lost_ms: Option<i64>,
    /// Whether the copy was ever corrupted.
    is_salvaged: bool,
}

impl ShardCopy {
    pub(crate) fn cursor(&self, origin: NodeId) -> Option<EventCursor> {
        self.marks.get(&origin).map(|mark| mark.cursor)
    }

    fn raise(&mut self, origin: NodeId, mark: Mark) {
        let known = self.marks.entry(origin).or_insert(mark);
        *known = mark.max(*known);
    }

    fn has_merged(&self, node_id: NodeId, other: &Self) -> bool {
        other.stamp.is_none() || self.merged.get(&node_id).copied() == other.stamp
    }
}

/// The state of a node as a sender of events, from its last delivery.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Origin {
    /// Time of the delivery by the sender's clock.
    pub(crate) sent_ms: i64,
    /// `None` until all holders have saved a mark.
    pub(crate) floor: Option<EventCursor>,
    pub(crate) events_per_second: u64,
    /// Whether it was about to stop or leave, and had delivered all its events.
    pub(crate) flushed: bool,
    /// Time at which its removal was detected.
    pub(crate) removed_ms: Option<i64>,
}

/// The part of a journal whose events a delivery has.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Span {
    pub(crate) shards: ShardSet,
    /// `None` if nothing before the delivery matters.
    pub(crate) after: Option<EventCursor>,
    pub(crate) through: Mark,
    pub(crate) origin: Origin,
}

/// A holder's response to a delivery. Holders keep the cursors, so a sender needs to store none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Receipt {
    /// The start of the next delivery. It goes back after a crash or a merge.
    pub(crate) resume: EventCursor,
    /// The position that is durable in the marks of all shards of the delivery.
    pub(crate) saved: Option<EventCursor>,
}

impl Receipt {
    /// Returns the part that the sender believes of the receipt for a delivery up to `sent`.
    ///
    /// A holder merges the marks of any member, so they can be forged. Only its first receipt may
    /// skip events, and only up to `end`, the end of the journal.
    pub(crate) fn bounded(self, is_first: bool, sent: EventCursor, end: EventCursor) -> Self {
        let resume =
            if is_first && self.resume <= end { self.resume } else { self.resume.min(sent) };
        Self { resume, saved: self.saved.min(Some(resume)) }
    }
}

/// The part of its journal that a node no longer delivers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Released {
    pub(crate) until: EventCursor,
    /// Whether holders have that part. Otherwise no experiment needed it.
    pub(crate) is_floor: bool,
}

impl Released {
    pub(crate) fn floor(self) -> Option<EventCursor> {
        self.is_floor.then_some(self.until)
    }

    /// Returns where to read for a holder, and the mark that it needs for that.
    pub(crate) fn start(self, resume: EventCursor) -> (EventCursor, Option<EventCursor>) {
        if resume > self.until { (resume, Some(resume)) } else { (self.until, self.floor()) }
    }

    /// Advances to what all holders have saved.
    pub(crate) fn advance(&mut self, saved: impl Iterator<Item = Option<EventCursor>>) {
        if let Some(until) = saved.min().flatten().filter(|until| *until >= self.until) {
            *self = Self { until, is_floor: true };
        }
    }
}

/// Events that a node's journal could not deliver.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Dropped {
    /// The journal's total. Unreadable records add nothing to it.
    pub(crate) events: u64,
    pub(crate) at_ms: i64,
}

/// One node's copies, and its view of the members.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ledger {
    pub(crate) node_id: NodeId,
    pub(crate) members: Vec<NodeId>,
    /// The members that may hold shards, if regions limit them. Other nodes see only `held`.
    #[serde(skip)]
    pub(crate) hosts: Option<Vec<NodeId>>,
    pub(crate) held: ShardSet,
    pub(crate) copies: BTreeMap<u16, ShardCopy>,
    pub(crate) origins: BTreeMap<NodeId, Origin>,
    pub(crate) released: Released,
    pub(crate) dropped: Option<Dropped>,
    /// The last stamp or generation.
    serial: u64,
}

impl Ledger {
    /// Continues after a start. `seed` is random, so that no stamp repeats one that a crash lost.
    pub(crate) fn reopen(&mut self, node_id: NodeId, seed: u64, with_rows: ShardSet) {
        (self.node_id, self.serial) = (node_id, seed);
        self.copies.values_mut().for_each(|copy| copy.generation = seed);
        self.wrote(with_rows);
    }

    fn copy_mut(&mut self, shard: u16) -> &mut ShardCopy {
        self.copies.entry(shard).or_insert_with(|| {
            self.serial = self.serial.wrapping_add(1);
            ShardCopy { generation: self.serial, ..ShardCopy::default() }
        })
    }

    fn restamp(&mut self, shard: u16) {
        self.serial = self.serial.wrapping_add(1);
        self.copy_mut(shard).stamp = Some(self.serial);
    }

    /// Returns the members among which the holders are chosen.
    pub(crate) fn hosts(&self) -> &[NodeId] {
        self.hosts.as_deref().unwrap_or(&self.members)
    }

    /// Returns whether another node has the same members, and the role in a shard that this one
    /// expects of it.
    fn agrees_with(&self, node_id: NodeId, other: &Self, shard: u16) -> bool {
        other.members == self.members
            && self.hosts.as_ref().is_none_or(|hosts| {
                other.held.contains(shard) == holders(hosts, shard).contains(&node_id)
            })
    }

    /// Follows a change of the members, or of those among them that may hold shards.
    pub(crate) fn adopt(&mut self, members: Vec<NodeId>, hosts: Option<Vec<NodeId>>, now_ms: i64) {
        let hosts_before = self.hosts().to_vec();
        self.hosts = hosts;
        let before = std::mem::replace(&mut self.members, members);
        let removed: Vec<&NodeId> = before.iter().filter(|id| !self.members.contains(id)).collect();
        for (node_id, origin) in &mut self.origins {
            if removed.contains(&node_id) {
                origin.removed_ms = Some(now_ms);
            }
        }
        self.held = ShardSet::held_by(self.node_id, self.hosts());
        for shard in 0..SHARDS {
            let moved = holders(&hosts_before, shard) != holders(self.hosts(), shard);
            if self.copies.contains_key(&shard) && (moved || !removed.is_empty()) {
                self.restamp(shard);
            } else if self.held.contains(shard) {
                self.copy_mut(shard);
            }
        }
    }

    /// Notes that rows of these shards changed.
    pub(crate) fn wrote(&mut self, shards: ShardSet) {
        let held = self.held;
        shards.iter().filter(|shard| !held.contains(*shard)).for_each(|shard| self.restamp(shard));
    }

    /// Notes a delivery whose events are durable. `saved` is this ledger as the disk has it.
    pub(crate) fn receive(&mut self, from: NodeId, span: &Span, saved: &Self) -> Receipt {
        self.origins.insert(from, Origin { removed_ms: None, ..span.origin });
        for shard in span.shards.iter() {
            if self.cursor(shard, from) >= span.after {
                self.copy_mut(shard).raise(from, span.through);
                self.wrote(ShardSet::from_iter([shard]));
            }
        }
        let cursors = span.shards.iter().map(|shard| self.cursor(shard, from));
        let resume = cursors.filter(|cursor| *cursor >= span.origin.floor).min();
        let saved = span.shards.iter().map(|shard| saved.cursor(shard, from)).min();
        Receipt {
            resume: resume.map_or(span.through.cursor, Option::unwrap_or_default),
            saved: saved.unwrap_or(Some(span.through.cursor)),
        }
    }

    pub(crate) fn cursor(&self, shard: u16, origin: NodeId) -> Option<EventCursor> {
        self.copies.get(&shard)?.cursor(origin)
    }

    /// Notes that all rows of another node's copy are durable here. `source` is from before the
    /// first piece.
    pub(crate) fn merge(&mut self, shard: u16, from: NodeId, source: &ShardCopy) {
        let copy = self.copy_mut(shard);
        source.marks.iter().for_each(|(origin, mark)| copy.raise(*origin, *mark));
        copy.merged.extend(source.stamp.map(|stamp| (from, stamp)));
        copy.lost_ms = copy.lost_ms.max(source.lost_ms);
        // An earlier merge may have brought rows that the other holder can now get only from here.
        if source.is_salvaged && !holders(self.hosts(), shard).contains(&from) {
            self.restamp(shard);
        }
        self.wrote(ShardSet::from_iter([shard]));
    }

    /// Closes gaps that no copy can fill, and records the loss.
    pub(crate) fn write_off(&mut self, shard: u16, gaps: &[(NodeId, EventCursor)], now_ms: i64) {
        let copy = self.copy_mut(shard);
        for (origin, cursor) in gaps {
            copy.raise(*origin, Mark { cursor: *cursor, at_ms: 0 });
        }
        copy.lost_ms = Some(now_ms);
        self.restamp(shard);
    }

    /// Forgets a copy before its rows are dropped. Returns `false` if it is needed again.
    pub(crate) fn forget(&mut self, shard: u16, stamp: Option<u64>) -> bool {
        let unchanged = self.copies.get(&shard).is_some_and(|copy| copy.stamp == stamp);
        unchanged && !self.held.contains(shard) && self.copies.remove(&shard).is_some()
    }

    /// Notes that a copy lost an unknown part of its rows.
    pub(crate) fn corrupt(&mut self, shard: u16) {
        self.copies.remove(&shard);
        self.copy_mut(shard).is_salvaged = true;
        self.restamp(shard);
    }

    /// Takes over another node's entries about removed nodes, so that they outlive that node.
    pub(crate) fn learn_removals(&mut self, other: &Self) {
        for (node_id, origin) in &other.origins {
            if origin.removed_ms.is_some() && !self.members.contains(node_id) {
                let known = self.origins.entry(*node_id).or_insert(*origin);
                let removed_ms = known.removed_ms.into_iter().chain(origin.removed_ms).min();
                let newest = if origin.sent_ms > known.sent_ms { *origin } else { *known };
                // A member outside the hosts gets no events, so it knows no rate.
                let events_per_second = match newest.events_per_second {
                    0 if self.hosts.is_some() => {
                        known.events_per_second.max(origin.events_per_second)
                    }
                    rate => rate,
                };
                let floor = known.floor.max(origin.floor);
                *known = Origin { removed_ms, floor, events_per_second, ..newest };
            }
        }
    }

    /// Notes that no experiment needs any event so far.
    pub(crate) fn rest(&mut self, journal_end: EventCursor) {
        self.released = Released { until: journal_end, is_floor: false };
        self.origins.values_mut().for_each(|origin| origin.floor = None);
    }

    /// Returns the floors that a copy does not reach.
    pub(crate) fn gaps(&self, copy: &ShardCopy) -> Vec<(NodeId, EventCursor)> {
        let floors = self.origins.iter().filter_map(|(id, origin)| Some((*id, origin.floor?)));
        floors.filter(|(origin, floor)| copy.cursor(*origin) < Some(*floor)).collect()
    }
}
