//! The counts of a lost cluster, as the own parts of a new cluster's first node.

use std::collections::BTreeMap;

use verdict_config::TimestampMs;
use verdict_rules::window::WindowSeries;

use super::WindowStore;
use super::own::part_of;
use crate::series::{OWN, Series};
use crate::{NodeId, Scope};

/// The parts that several stores have, each origin's once.
///
/// The largest part of an origin is its most complete one: its own store has every event, and the
/// other stores stand in for an origin that has none.
#[derive(Debug, Default)]
pub struct RestoredParts(BTreeMap<(u128, NodeId), (u64, Scope, WindowSeries)>);

impl RestoredParts {
    /// Adds the parts in the store of a node. Series that only that node can name stay out.
    pub fn add(&mut self, node: NodeId, store: &WindowStore) {
        let state = store.state.lock();
        let others = state.progress.peers.iter().map(|(origin, peer)| (*origin, peer.part));
        let origins: Vec<_> = others.chain([(node, OWN)]).collect();
        let mut add_series = |name: u128, series: &Series| {
            for (origin, part) in &origins {
                let events: u64 = series.part(*part).iter().map(|slot| slot.cell.count()).sum();
                if events > self.0.get(&(name, *origin)).map_or(0, |known| known.0) {
                    self.0.insert((name, *origin), (events, series.scope, part_of(series, *part)));
                }
            }
        };
        for shard in &store.shards {
            let shard = shard.lock();
            let shared = shard.iter().filter(|(_, series)| series.scope != Scope::LOCAL);
            shared.for_each(|(name, series)| add_series(name, &series));
        }
    }

    /// Adds all parts to the own parts of a store.
    pub fn merge_into(self, store: &WindowStore, now: TimestampMs) {
        for ((name, _), (_, scope, events)) in self.0 {
            store.merge_own(name, scope, &events, now);
        }
    }
}
