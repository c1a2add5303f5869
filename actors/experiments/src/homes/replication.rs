//! Requests to the holders while a client waits: admission of outcomes, their two copies, and the
//! units of decisions whose records cannot be read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use verdict_actors::placement::{SHARD_HOLDERS, rank_for_shard};
use verdict_actors::{Handle, HomesOfDecisions};
use verdict_cluster::ClusterError;
use verdict_config::Code;
use verdict_consensus::{Log, NodeId};
use verdict_experiments::event::{Event, SHARDS, UnitId};
use verdict_experiments::table::Admission;
use verdict_journal::DecisionId;

use super::requests::{RowRequest, RowResponse, encode};
use crate::Experiments;
use crate::home::Home;
use crate::ledger::Ledger;

/// Maximum decisions in one search: those of one request with outcomes.
const DECISIONS_MAX: usize = 10_000;
/// Time that a search waits for those before it.
const TURN_TIMEOUT: Duration = Duration::from_secs(2);
/// The time between the id of a decision and its record is below this, in milliseconds.
const RECORDING_MS_MAX: i64 = 1_000;

/// Stands for the unit in a response to a member that may not have it.
const HIDDEN_UNIT: UnitId = UnitId([0; 16]);

/// One node's response to a search for decisions.
#[derive(Serialize, Deserialize)]
pub(crate) struct Found {
    units: Vec<(u128, UnitId)>,
    /// The ledger from before the search.
    ledger: Ledger,
}

fn find_decisions(home: &Home, mut ids: Vec<u128>) -> Found {
    ids.truncate(DECISIONS_MAX);
    let ledger = home.read_ledger(Ledger::clone);
    let found = ids.iter().zip(home.store.unit_of_decision(&ids));
    let units = found.flat_map(|(id, units)| units.into_iter().map(|unit| (*id, unit)));
    Found { units: units.collect(), ledger }
}

/// The units of decisions, as the rows have them.
#[derive(Debug, Default)]
pub struct DecisionUnits {
    /// The units of each decision.
    pub units: BTreeMap<u128, Vec<UnitId>>,
    /// Decisions without units whose exposures may not have reached the nodes that responded.
    pub uncertain: BTreeSet<u128>,
    /// The homes that have each decision.
    pub homes: HomesOfDecisions,
    /// Decisions with rows in regions whose units this node may not learn.
    pub elsewhere: BTreeSet<u128>,
    /// Whether all members responded.
    pub is_final: bool,
}

/// Returns the time until which these nodes together have every exposure of a node.
fn delivered_until_ms(origin: NodeId, ledgers: &[Ledger]) -> Option<i64> {
    let states = ledgers.iter().filter_map(|ledger| ledger.origins.get(&origin));
    // A node that never delivered was gone before any experiment.
    let Some(newest) = states.max_by_key(|state| state.sent_ms) else {
        return ledgers.first().map(|_| i64::MAX);
    };
    let of_shard = |shard: u16| {
        let marks = ledgers.iter().filter_map(|all| all.copies.get(&shard)?.marks.get(&origin));
        marks.map(|mark| mark.at_ms).max()
    };
    let until_ms = (0..SHARDS).map(of_shard).filter(|at_ms| *at_ms != Some(0)).min().flatten()?;
    Some(if newest.flushed { until_ms } else { until_ms.saturating_sub(RECORDING_MS_MAX) })
}

/// Returns the admission that decides if holders or events of one outcome differ.
fn stronger(one: Admission, other: Admission) -> Admission {
    std::cmp::max_by_key(one, other, |admission| match admission {
        Admission::New => 0,
        Admission::RowsFull => 1,
        Admission::UnitFull => 2,
        Admission::Repeated => 3,
        Admission::Conflict => 4,
    })
}

/// The nodes that one shard's events still go to.
struct Candidates {
    nodes: std::vec::IntoIter<NodeId>,
    needed: usize,
    /// The error of a node that was reached.
    failure: Option<ClusterError>,
}

impl Experiments {
    /// Searches this node's rows for decisions. That reads all rows, so searches take turns.
    pub(super) async fn search(
        &self,
        runtime: &Handle,
        from: NodeId,
        ids: Vec<u128>,
    ) -> Result<Found, ClusterError> {
        let turn = tokio::time::timeout(TURN_TIMEOUT, Arc::clone(&self.home().search).lock_owned());
        let busy = |_| ClusterError::new(Code::Overloaded, "too many searches of rows wait", true);
        let turn = turn.await.map_err(busy)?;
        let searching = self.with_home(runtime, move |home| {
            let _turn = turn;
            Ok(find_decisions(home, ids))
        });
        let mut found = searching.await?;
        if !self.hosts(runtime).contains(&from) {
            found.units.iter_mut().for_each(|(_, unit)| *unit = HIDDEN_UNIT);
        }
        Ok(found)
    }

    /// Searches all homes for the units of decisions.
    pub async fn find_units(&self, runtime: &Handle, ids: Vec<u128>) -> DecisionUnits {
        let (members, homes) = (self.member_ids(), self.all_homes());
        let searches = homes.iter().map(|one| {
            // A member outside the regions of a run exposes no unit to it.
            let hosts = one.hosts(runtime);
            let can_have = |id: &u128| {
                let origin = u64::from(DecisionId(*id).node());
                hosts.contains(&origin) || !members.contains(&origin)
            };
            let ids: Vec<u128> = ids.iter().copied().filter(can_have).collect();
            async move { (ids.is_empty(), one.find_in_home(runtime, ids).await) }
        });
        let mut total = DecisionUnits { is_final: !ids.is_empty(), ..DecisionUnits::default() };
        for (one, (is_skipped, found)) in homes.iter().zip(join_all(searches).await) {
            for (id, units) in found.units {
                if units.contains(&HIDDEN_UNIT) {
                    total.elsewhere.insert(id);
                } else {
                    total.homes.entry(id).or_default().insert(one.home().run_id());
                    total.units.entry(id).or_default().extend(units);
                }
            }
            total.uncertain.extend(found.uncertain);
            total.is_final &= is_skipped || found.is_final;
        }
        total.uncertain.retain(|id| !total.units.contains_key(id) && !total.elsewhere.contains(id));
        for units in total.units.values_mut() {
            units.sort_unstable();
            units.dedup();
        }
        total
    }

    /// Searches the rows of all members in one home.
    async fn find_in_home(&self, runtime: &Handle, ids: Vec<u128>) -> DecisionUnits {
        let mut result = DecisionUnits::default();
        let (members, mut ledgers) = (self.member_ids(), Vec::new());
        let (suspects, others): (Vec<_>, Vec<_>) =
            members.iter().copied().partition(|node_id| self.is_suspect(*node_id));
        let mut open = ids;
        for nodes in [others, suspects] {
            if open.is_empty() {
                break;
            }
            let request = RowRequest::Find(open.clone());
            for (_, response) in self.ask_each(runtime, &nodes, &request).await {
                let RowResponse::Found(Found { units, ledger }) = response else { continue };
                units
                    .into_iter()
                    .for_each(|(id, unit)| result.units.entry(id).or_default().push(unit));
                ledgers.push(ledger);
            }
            let mut until_ms = BTreeMap::new();
            open.retain(|id| {
                let origin = u64::from(DecisionId(*id).node());
                let until =
                    until_ms.entry(origin).or_insert_with(|| delivered_until_ms(origin, &ledgers));
                !result.units.contains_key(id) && Some(DecisionId(*id).at().0) > *until
            });
        }
        let is_final = ledgers.len() == members.len();
        DecisionUnits { uncertain: open.into_iter().collect(), is_final, ..result }
    }

    /// Returns what the holders would do with each group of events.
    pub async fn check_events(
        &self,
        runtime: &Handle,
        found: &HomesOfDecisions,
        groups: &[Vec<Event>],
    ) -> Result<Vec<Admission>, ClusterError> {
        Ok(self.spread_to_homes(runtime, found, groups, RowRequest::Check).await?.0)
    }

    /// Makes groups of events durable on two nodes, or on one if no other can be reached. Returns
    /// for each group whether a limit refused it.
    pub async fn replicate_events(
        &self,
        runtime: &Handle,
        found: &HomesOfDecisions,
        groups: &[Vec<Event>],
    ) -> Result<Vec<Admission>, ClusterError> {
        let (admissions, has_all_copies) =
            self.spread_to_homes(runtime, found, groups, RowRequest::Store).await?;
        if !has_all_copies {
            if self.log().status().removed {
                let detail =
                    "This node was removed from the cluster. Send the outcome to a member.";
                return Err(ClusterError::new(Code::PeerUnreachable, detail, true));
            }
            metrics::counter!("verdict_rows_single_copies_total").increment(1);
        }
        Ok(admissions)
    }

    /// Spreads events in every home that may have them.
    async fn spread_to_homes(
        &self,
        runtime: &Handle,
        found: &HomesOfDecisions,
        groups: &[Vec<Event>],
        request: fn(Vec<u8>) -> RowRequest,
    ) -> Result<(Vec<Admission>, bool), ClusterError> {
        let homes = self.all_homes();
        let runs = homes.iter().map(|one| one.home().run_id()).collect();
        let routed =
            runtime.regions().route_events(runs, self.homes.known_runs(), found, groups).await?;
        let mut spreading = Vec::new();
        for (one, groups) in homes.iter().zip(&routed) {
            spreading.push(one.spread(runtime, groups, request));
        }
        let (mut admissions, mut has_all_copies) = (vec![Admission::New; groups.len()], true);
        for result in join_all(spreading).await {
            let (own, has_copies) = result?;
            admissions.iter_mut().zip(own).for_each(|(all, own)| *all = stronger(*all, own));
            has_all_copies &= has_copies;
        }
        Ok((admissions, has_all_copies))
    }

    /// Sends each event to the first two nodes in its shard's order that respond. So the next node
    /// stands in for a holder that is away. Also returns whether there were enough nodes.
    async fn spread(
        &self,
        runtime: &Handle,
        groups: &[Vec<Event>],
        request: fn(Vec<u8>) -> RowRequest,
    ) -> Result<(Vec<Admission>, bool), ClusterError> {
        let members = self.hosts(runtime);
        let mut shards: BTreeMap<u16, Candidates> = BTreeMap::new();
        let mut events: Vec<(usize, &Event)> = Vec::new();
        for (position, group) in groups.iter().enumerate() {
            for event in group {
                events.push((position, event));
                shards.entry(event.unit.shard()).or_insert_with_key(|shard| {
                    let mut nodes = rank_for_shard(&members, *shard);
                    nodes.sort_by_cached_key(|node_id| self.is_suspect(*node_id));
                    let needed = nodes.len().min(SHARD_HOLDERS);
                    Candidates { nodes: nodes.into_iter(), needed, failure: None }
                });
            }
        }
        let mut admissions = vec![Admission::New; groups.len()];
        for _ in &members {
            let mut by_node: BTreeMap<NodeId, BTreeSet<u16>> = BTreeMap::new();
            for (shard, candidates) in &mut shards {
                for node_id in candidates.nodes.by_ref().take(candidates.needed) {
                    by_node.entry(node_id).or_default().insert(*shard);
                }
            }
            let (mut asking, mut parts) = (Vec::new(), Vec::new());
            for (node_id, wanted) in by_node {
                let part = events.iter().filter(|(_, event)| wanted.contains(&event.unit.shard()));
                let (positions, part): (Vec<usize>, Vec<&Event>) = part.copied().unzip();
                asking.push(self.ask(runtime, node_id, request(encode(part.into_iter()))));
                parts.push((wanted, positions));
            }
            for (response, (wanted, positions)) in join_all(asking).await.into_iter().zip(parts) {
                let asked = shards.iter_mut().filter(|(shard, _)| wanted.contains(shard));
                match response {
                    Ok(RowResponse::Admissions(found)) if found.len() == positions.len() => {
                        asked.for_each(|(_, candidates)| candidates.needed -= 1);
                        for (position, found) in positions.into_iter().zip(found) {
                            admissions[position] = stronger(admissions[position], found);
                        }
                    }
                    Err(error) if error.code == Code::PeerUnreachable => {}
                    other => {
                        let error = other.err().unwrap_or_else(ClusterError::unexpected_response);
                        asked.for_each(|(_, candidates)| candidates.failure = Some(error.clone()));
                    }
                }
            }
        }
        shards.retain(|_, candidates| candidates.needed > 0);
        match shards.values().find_map(|candidates| candidates.failure.as_ref()) {
            None => Ok((admissions, shards.is_empty())),
            Some(error) => {
                let detail =
                    format!("A holder of the unit failed ({error}). Send the outcome again.");
                Err(ClusterError::new(Code::PeerUnreachable, detail, true))
            }
        }
    }
}
