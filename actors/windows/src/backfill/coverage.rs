//! Coverage: what each node announces about its part of every window.
//!
//! A window is complete only if every member that serves its flow says so. Batches carry the
//! announcement behind the buckets that it describes. A window that a member does not list is one
//! that it does not count yet.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use verdict_compiler::{FlowWindows, ServingState};
use verdict_config::TimestampMs;
use verdict_config::definition::allows_region;
use verdict_decisions::CompiledFlow;
use verdict_journal::{Journal, content_hash};
use verdict_rules::window::WindowSpan;
use verdict_windows::Origin;

use super::inventory::Inventory;
use super::ledger::{Statement, WindowId};
use super::migrations;
use super::plan::window_id;
use crate::peers::WindowPeer;

/// The time until which a window lacks events while it is being backfilled.
pub(super) const BACKFILLING: i64 = i64::MAX;
/// The same time for a window that lacks nothing.
pub(super) const COMPLETE: i64 = i64::MIN;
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
    /// For a journal and a window: its cursor.
    Offset = 4,
    /// For a member: when it lost a journal that this node counts again.
    Recounts = 7,
    /// The id of the generation in Valkey that the node uses.
    Generation = 19,
    /// The notes that only [`migrations`] reads.
    Writes = 2,
    Keeps = 3,
    Loss = 5,
    Inherits = 11,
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

/// Decodes a value, and the one after it that earlier releases did not write. Invalid bytes give none, so
/// nothing counts as backfilled.
pub(super) fn decode_pair<A: DeserializeOwned, B: DeserializeOwned>(
    mut bytes: &[u8],
) -> Option<(A, Option<B>)> {
    let first = take(&mut bytes)?;
    let second = if bytes.is_empty() { None } else { Some(take(&mut bytes)?) };
    bytes.is_empty().then_some((first, second))
}

/// Decodes the first value.
pub(super) fn decode<T: DeserializeOwned + Default>(mut bytes: &[u8]) -> T {
    take(&mut bytes).unwrap_or_default()
}

fn take<T: DeserializeOwned>(bytes: &mut &[u8]) -> Option<T> {
    let config = bincode::config::standard().with_limit::<{ 16 << 20 }>();
    let (value, read) = bincode::serde::decode_from_slice(bytes, config).ok()?;
    *bytes = &bytes[read..];
    Some(value)
}

/// Returns the coverage of this node (`None`) or of a member.
pub(super) fn coverage_of(journal: &Journal, member: Option<u64>) -> Coverage {
    let bytes = journal.windows().coverage_of(member.map_or(Origin::Own, Origin::Member));
    bytes.map(|bytes| decode(&bytes)).unwrap_or_default()
}

/// Returns the inventory that came with that coverage.
pub(super) fn inventory_of(journal: &Journal, member: Option<u64>) -> Option<Inventory> {
    let bytes = journal.windows().coverage_of(member.map_or(Origin::Own, Origin::Member))?;
    let (coverage, inventory) = decode_pair(&bytes)?;
    Some(inventory.unwrap_or_else(|| migrations::read_inventory(&coverage, &[])))
}

/// Returns the first time at which a window no longer includes `missing_until_ms`.
pub(super) fn partial_until_ms(span: Option<WindowSpan>, missing_until_ms: i64) -> i64 {
    span.filter(|_| ![COMPLETE, BACKFILLING].contains(&missing_until_ms))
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
        let times = all.map(|it| it.get(&id).map_or(BACKFILLING, |part| part.missing_until_ms));
        times.max().unwrap_or(BACKFILLING)
    }

    /// Returns the time until which each window of a flow is partial.
    pub fn of_flow(&self, state: &ServingState, flow: &CompiledFlow) -> FlowWindows {
        let generation =
            |coverage: &Coverage| Some(coverage.get(&Note::Generation.id(0, 0))?.missing_until_ms);
        let has_old_prefix =
            self.members.iter().any(|(_, coverage)| generation(coverage) > generation(&self.own));

        let times = flow.windows().iter().map(|read| {
            if has_old_prefix && read.storage.in_valkey {
                return BACKFILLING;
            }
            let regions = state.regions_of_flow(read.counted_flow(flow.name()));
            let missing = self.missing_until_ms(window_id(flow, read), regions.unwrap_or_default());
            partial_until_ms(read.span(), missing)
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
            [COMPLETE, BACKFILLING].map(|at| partial_until_ms(Some(span), at)),
            [COMPLETE, BACKFILLING]
        );
    }

    #[test]
    fn invalid_bytes_of_a_member_cover_nothing() {
        let coverage = Coverage::from([(7, Part { missing_until_ms: COMPLETE, statement: None })]);
        let bytes = encode(&coverage);
        assert_eq!(decode::<Coverage>(&bytes), coverage);
        for invalid in [&bytes[..bytes.len() - 1], &[&bytes[..], &[0]].concat(), &[0xfd; 40]] {
            assert!(decode_pair::<Coverage, Inventory>(invalid).is_none());
        }
    }
}
