//! The parts in the stores of a backup, on their way to the first node of a new cluster.
//!
//! That node gets them as the parts of removed origins, and adopts them at its first start.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use verdict_config::TimestampMs;

use super::{Peer, WindowStore};
use crate::series::{Kind, OWN, Slot, Stamp};
use crate::{NodeId, Scope};

/// The origins of restored parts, because the new cluster uses the old node ids again. Each is the start
/// of this range plus its old id.
pub const RESTORED_ORIGINS: Range<NodeId> = 1 << 63..(1 << 63) + NODES_MAX;
const NODES_MAX: NodeId = 1 << 16;

/// One origin's part of a series.
#[derive(Debug)]
struct SeriesPart {
    name: u128,
    kind: Kind,
    last_ms: i64,
    missing_until_ms: i64,
    slots: Vec<Slot>,
}

/// The newest copy of each origin's part. The origin's own store has the newest of all.
#[derive(Debug, Default)]
pub struct RestoredParts {
    parts: BTreeMap<NodeId, (Peer, Vec<SeriesPart>)>,
    /// The origins whose counts are in the part of their heir.
    adopted: BTreeSet<NodeId>,
}

/// Returns a value that is higher for a newer copy of a part.
fn progress_of(copy: &Peer) -> (bool, Option<u64>, u64) {
    (copy.part == OWN, copy.sent(), copy.cursor.sequence())
}

impl RestoredParts {
    /// Adds the parts in the store of a node. Series that only that node can name stay out.
    pub fn add(&mut self, node: NodeId, store: &WindowStore) {
        let state = store.state.lock();
        self.adopted.extend(state.adoptions_after(0).into_iter().map(|(origin, _)| origin));

        let coverage = state.progress.coverage.clone().map(|(_, coverage)| coverage);
        let own = Peer { part: OWN, coverage, ..Peer::default() };
        let others = state.progress.peers.iter().filter(|(origin, _)| {
            **origin < NODES_MAX && !state.progress.adopted.contains_key(origin)
        });

        for (origin, copy) in others.chain([(&node, &own)]) {
            let known = self.parts.get(origin);
            if known.is_none_or(|(known, _)| progress_of(known) < progress_of(copy)) {
                self.parts.insert(*origin, (copy.clone(), copy_part(store, copy)));
            }
        }
    }

    /// Gives a store the parts under [`RESTORED_ORIGINS`].
    pub fn merge_into(self, store: &WindowStore, now: TimestampMs) {
        let state = &mut *store.state.lock();
        for (node, (copy, all_series)) in self.parts {
            if self.adopted.contains(&node) {
                continue;
            }

            let origin = RESTORED_ORIGINS.start + node;
            let Ok(Peer { part, .. }) = state.progress.take_peer(origin) else { continue };
            state.progress.peers.insert(origin, Peer { part, ..copy });

            for SeriesPart { name, kind, last_ms, missing_until_ms, slots } in all_series {
                store.change_series(state, name, kind, now, |_, series| {
                    series.last_ms = series.last_ms.max(last_ms);
                    series.missing_until_ms = series.missing_until_ms.max(missing_until_ms);
                    for slot in slots {
                        series.put(Slot { stamp: Stamp::new(part, 1), ..slot });
                    }
                });
            }
        }
    }
}

fn copy_part(store: &WindowStore, copy: &Peer) -> Vec<SeriesPart> {
    let mut found = Vec::new();
    for shard in &store.shards {
        for (name, series) in shard.lock().iter() {
            let slots = series.part(copy.part).to_vec();
            if series.scope != Scope::LOCAL && !slots.is_empty() {
                found.push(SeriesPart {
                    name,
                    kind: series.kind(),
                    last_ms: series.last_ms,
                    missing_until_ms: series.missing_until_ms,
                    slots,
                });
            }
        }
    }
    found
}
