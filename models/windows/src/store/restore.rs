//! The counts of a lost cluster, as the own parts of a new cluster's first node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use verdict_config::TimestampMs;
use verdict_rules::window::WindowSeries;

use super::WindowStore;
use super::own::part_of;
use super::replicas::away_member;
use crate::requests::RESTORED_ORIGIN;
use crate::series::{OWN, Series};
use crate::{NodeId, Request, Scope};

/// The parts that several stores have, each origin's once.
///
/// The largest part of an origin is its most complete one: its own store has every event, and the
/// other stores stand in for an origin that has none.
#[derive(Debug, Default)]
pub struct RestoredParts {
    parts: BTreeMap<(u128, NodeId), (u64, Scope, WindowSeries)>,
    /// What each origin had counted. A backfill must not count that again.
    coverages: BTreeMap<NodeId, Arc<[u8]>>,
    /// Decision and hash of each request. The parts may count one whose record no backup has.
    requests: BTreeSet<(u128, u128)>,
}

impl RestoredParts {
    /// Adds the parts in the store of a node. Series that only that node can name stay out.
    pub fn add(&mut self, node: NodeId, store: &WindowStore) {
        let state = store.state.lock();
        for (origin, peer) in &state.progress.peers {
            if let Some(coverage) = &peer.coverage {
                self.coverages.entry(*origin).or_insert_with(|| Arc::clone(coverage));
            }
        }
        let own = state.progress.coverage.clone().unwrap_or_default();
        self.coverages.insert(node, own.1);
        self.requests.extend(state.requests.all().map(|request| (request.decision, request.hash)));

        let others = state.progress.peers.iter().map(|(origin, peer)| (*origin, peer.part));
        let others = others.filter(|(origin, _)| away_member(*origin).is_none());
        let origins: Vec<_> = others.chain([(node, OWN)]).collect();
        let mut add_series = |name: u128, series: &Series| {
            for (origin, part) in &origins {
                let events: u64 = series.part(*part).iter().map(|slot| slot.cell.count()).sum();
                if events > self.parts.get(&(name, *origin)).map_or(0, |known| known.0) {
                    self.parts
                        .insert((name, *origin), (events, series.scope, part_of(series, *part)));
                }
            }
        };
        for shard in &store.shards {
            let shard = shard.lock();
            let shared = shard.iter().filter(|(_, series)| series.scope != Scope::LOCAL);
            shared.for_each(|(name, series)| add_series(name, &series));
        }
    }

    /// Adds a coverage of no origin. A checkpoint then has it exactly if it has the parts.
    pub fn add_coverage(&mut self, coverage: Vec<u8>) {
        let free = (0..NodeId::MAX).find(|origin| !self.coverages.contains_key(origin));
        if let Some(origin) = free {
            self.coverages.insert(origin, coverage.into());
        }
    }

    /// Returns whether the stores had request ids, which only a shared store looks up.
    #[must_use]
    pub fn has_requests(&self) -> bool {
        !self.requests.is_empty()
    }

    /// Keeps the parts that `is_kept` accepts, by their flow and their origin.
    pub fn retain(&mut self, is_kept: impl Fn(Scope, NodeId) -> bool) {
        self.parts.retain(|(_, origin), (_, scope, _)| is_kept(*scope, *origin));
    }

    /// Returns the lowest of some origins that has a part of a flow.
    #[must_use]
    pub fn first_origin(&self, flow: Scope, origins: &[NodeId]) -> Option<NodeId> {
        let of_flow = self.parts.iter().filter(|(_, (_, scope, _))| *scope == flow);
        of_flow.map(|((_, origin), _)| *origin).filter(|origin| origins.contains(origin)).min()
    }

    /// Adds all parts to the own parts of a store. The coverages go to origins without parts, under ids
    /// that no node has, because the new cluster uses the old ids again.
    pub fn merge_into(self, store: &WindowStore, now: TimestampMs) {
        for ((name, _), (_, scope, events)) in self.parts {
            store.merge_own(name, scope, &events, now);
        }

        let state = &mut *store.state.lock();
        for (decision, hash) in self.requests {
            state.requests.add_relayed(Request { hash, decision }, RESTORED_ORIGIN, &store.options);
        }

        let progress = &mut state.progress;
        let used: Vec<NodeId> = progress.peers.keys().copied().collect();
        let free = (0..NodeId::MAX).rev().filter(|origin| !used.contains(origin));
        for (origin, coverage) in free.zip(self.coverages.into_values()) {
            if let Ok(mut peer) = progress.take_peer(origin) {
                peer.coverage = Some(coverage);
                progress.peers.insert(origin, peer);
            }
        }
    }
}
