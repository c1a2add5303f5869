//! Coverage: what each node announces about its part of every window.
//!
//! A window is complete only if every member that serves its flow says so. Batches carry the
//! announcement behind the buckets that it describes. A window that a member does not list is one
//! that it does not count yet.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use verdict_compiler::{FlowWindows, ServingState};
use verdict_config::TimestampMs;
use verdict_config::definition::allows_region;
use verdict_decisions::CompiledFlow;
use verdict_journal::{Journal, content_hash};
use verdict_rules::window::WindowSpan;
use verdict_windows::Origin;

use super::ledger::{Statement, WindowId};
use super::plan::window_id;
use crate::windows::peers::WindowPeer;

/// The time until which a window lacks events while it is being filled.
pub(super) const FILLING: i64 = i64::MAX;
/// The same time for a window that lacks nothing.
pub(super) const COMPLETE: i64 = i64::MIN;
/// The time until which windows are partial while a journal may count twice. It shows no backfill.
const IN_DOUBT: i64 = FILLING - 1;
/// The bits that separate a forwarded entry from the entries of the forwarding node.
const FORWARDED_BITS: WindowId = 0xffff << 48;

/// Returns the id under which a node forwards an entry. A second restore keeps that id.
pub(super) const fn forwarded_id(id: WindowId) -> WindowId {
    id | FORWARDED_BITS
}

/// One node's part of a window.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Part {
    /// Events until this time may be missing.
    pub missing_until_ms: i64,
    /// The newest statement that the node knows. Each member adopts it.
    pub statement: Option<Statement>,
}

impl Part {
    /// Creates the entry of a [`Note`].
    pub const fn note(value: i64) -> Self {
        Self { missing_until_ms: value, statement: None }
    }
}

/// An entry of a coverage, or a cursor, that is no window. Nodes store and send these numbers.
#[derive(Clone, Copy)]
pub(super) enum Note {
    /// The node has made its last decision.
    Stopped = 1,
    /// The id of the node's own journal.
    Writes = 2,
    /// For a journal: the time after which it got no record. The node lists all its offsets.
    Keeps = 3,
    /// For a journal and a window: the offset before which all frames are counted.
    Offset = 4,
    /// For a journal and a window: the time until which events are missing, or [`FILLING`].
    Loss = 5,
    /// For a journal and a window: the cursor of the search for events that no batch has brought.
    Unsent = 6,
    /// For a member: when it lost a journal that this node counts again.
    Recounts = 7,
    /// The first node has the counts of a restore.
    RestoreHeld = 8,
    /// The first node has lost them. As a cursor of a journal: this node has checked the journal since.
    RestoreLost = 9,
    /// For a journal: its writer announced no offsets.
    Unannounced = 10,
    /// For a position, from 0 on: the id of an inherited journal.
    Inherits = 11,
    /// For a journal and a node's own journal: `recover --journal` has added the counts to that node.
    Recovered = 12,
    /// For a journal: two nodes have recovered its counts, and its owner has marked the windows.
    Doubled = 13,
    /// For a journal and a window in Valkey: the offset up to which a backfill may have sent counts.
    Begun = 14,
    /// For a removed member: 1 if the node has counts that came after the member's last coverage, or 0.
    Backlog = 15,
    /// For a position, from 0 on: the id of a journal from which the node backfills Valkey.
    Backfills = 16,
    /// For a removed member: its sequence number in a relay that has added counts, and has not ended.
    Relay = 17,
    /// The time until which Valkey has counts of records that the node has lost.
    OnlyInValkey = 18,
}

impl Note {
    /// Returns the entry's id. A subject or a window that the note does not have is 0.
    pub fn id(self, subject: u64, window: WindowId) -> WindowId {
        let words = [self as u64, subject, window].map(u64::to_le_bytes);
        content_hash(words.as_flattened()) as WindowId
    }
}

/// One node's parts of all windows that it counts.
pub(super) type Coverage = BTreeMap<WindowId, Part>;

pub(super) fn encode(value: &impl Serialize) -> Vec<u8> {
    bincode::serde::encode_to_vec(value, bincode::config::standard()).unwrap_or_default()
}

/// Decodes a coverage or cursors. Invalid bytes give none, so nothing counts as filled.
pub(super) fn decode<T: serde::de::DeserializeOwned + Default>(bytes: &[u8]) -> T {
    let config = bincode::config::standard().with_limit::<{ 16 << 20 }>();
    let decoded = bincode::serde::decode_from_slice(bytes, config).ok();
    decoded.filter(|(_, read)| *read == bytes.len()).map(|(value, _)| value).unwrap_or_default()
}

/// Returns the coverage of this node (`None`) or of a member.
pub(super) fn coverage_of(journal: &Journal, member: Option<u64>) -> Coverage {
    let bytes = journal.windows().coverage_of(member.map_or(Origin::Own, Origin::Member));
    bytes.map(|bytes| decode(&bytes)).unwrap_or_default()
}

/// Returns whether `recover --journal` has added the counts of a journal to the node with this coverage.
pub(super) fn holds_recovered(coverage: &Coverage, journal: u64) -> bool {
    coverage.get(&Note::Writes.id(0, 0)).is_some_and(|writes| {
        let note = Note::Recovered.id(journal, writes.missing_until_ms.cast_unsigned());
        coverage.contains_key(&forwarded_id(note))
    })
}

/// Returns the journals that a coverage lists by position in one kind of note.
pub(super) fn listed_journals(coverage: &Coverage, note: Note) -> impl Iterator<Item = u64> {
    let listed = (0_u64..).map_while(move |position| coverage.get(&note.id(position, 0)));
    listed.map(|part| part.missing_until_ms.cast_unsigned())
}

/// Returns whether two nodes own one journal, or have recovered its counts without a mark by its owner.
pub(super) fn may_count_twice(coverages: &[&Coverage]) -> bool {
    let mut owned = BTreeSet::new();
    for owner in coverages {
        for journal in listed_journals(owner, Note::Inherits) {
            let holders = coverages.iter().filter(|coverage| holds_recovered(coverage, journal));
            let is_marked = owner.contains_key(&Note::Doubled.id(journal, 0));
            if !owned.insert(journal) || (holders.count() > 1 && !is_marked) {
                return true;
            }
        }
    }
    false
}

/// Returns the first time at which a window no longer includes `missing_until_ms`.
pub(super) fn partial_until_ms(span: Option<WindowSpan>, missing_until_ms: i64) -> i64 {
    span.filter(|_| ![COMPLETE, FILLING].contains(&missing_until_ms))
        .map_or(missing_until_ms, |span| span.leaves_at(TimestampMs(missing_until_ms)).0)
}

/// The coverage of this node and of some members.
pub(super) struct Coverages<'a> {
    own: Coverage,
    members: Vec<(&'a WindowPeer, Coverage)>,
}

impl<'a> Coverages<'a> {
    pub fn read(journal: &Journal, members: impl Iterator<Item = &'a WindowPeer>) -> Self {
        let members = members.filter(|peer| !peer.quiet.is_new());
        let members = members.map(|peer| (peer, coverage_of(journal, Some(peer.node_id))));
        Self { own: coverage_of(journal, None), members: members.collect() }
    }

    /// Returns the time until which any node in `regions` lacks events of a window.
    pub fn missing_until_ms(&self, id: WindowId, regions: &[String]) -> i64 {
        let serving = self.members.iter().filter(|(peer, _)| allows_region(regions, &peer.region));
        let all = serving.map(|(_, coverage)| coverage).chain([&self.own]);
        let times = all.map(|it| it.get(&id).map_or(FILLING, |part| part.missing_until_ms));
        times.max().unwrap_or(FILLING)
    }

    /// Returns the time until which each window of a flow is partial.
    pub fn of_flow(&self, state: &ServingState, flow: &CompiledFlow) -> FlowWindows {
        let members = self.members.iter().map(|(_, coverage)| coverage);
        let all: Vec<&Coverage> = members.chain([&self.own]).collect();
        let doubted_ms = if may_count_twice(&all) { IN_DOUBT } else { COMPLETE };

        let times = flow.windows().iter().map(|read| {
            let regions = state.regions_of_flow(read.counted_flow(flow.name()));
            let missing = self.missing_until_ms(window_id(flow, read), regions.unwrap_or_default());
            partial_until_ms(read.span(), missing).max(doubted_ms)
        });
        let until_ms: Box<[i64]> = times.collect();
        FlowWindows { last_ms: until_ms.iter().copied().max().unwrap_or(COMPLETE), until_ms }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_is_partial_exactly_while_it_includes_the_missing_event() {
        let span = WindowSpan::new(3_600_000).unwrap();
        let missing = TimestampMs(1_000_030_000);
        let until = partial_until_ms(Some(span), missing.0);
        assert!(span.holds(TimestampMs(until - 1), missing));
        assert!(!span.holds(TimestampMs(until), missing));
        assert_eq!(
            [COMPLETE, FILLING].map(|at| partial_until_ms(Some(span), at)),
            [COMPLETE, FILLING]
        );
    }

    #[test]
    fn invalid_bytes_of_a_member_cover_nothing() {
        let coverage = Coverage::from([(7, Part { missing_until_ms: COMPLETE, statement: None })]);
        let bytes = encode(&coverage);
        assert_eq!(decode::<Coverage>(&bytes), coverage);
        for invalid in [&bytes[..bytes.len() - 1], &[&bytes[..], &[0]].concat(), &[0xfd; 40]] {
            assert!(decode::<Coverage>(invalid).is_empty());
        }
    }
}
