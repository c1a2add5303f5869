//! The summary of an experiment over the whole cluster, from one copy of each shard.
//!
//! Members first deliver what they have recorded. Their ledgers then show the best copy of each
//! shard. Summaries come last, so each includes at least what its ledger claimed.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout, timeout_at};
use verdict_actors::Handle;
use verdict_actors::placement::SHARD_HOLDERS;
use verdict_cluster::ClusterError;
use verdict_config::{Code, TimestampMs};
use verdict_consensus::NodeId;
use verdict_experiments::coverage::{Coverage, LOSSES_MAX, Loss, LossKind, NodeCoverage};
use verdict_experiments::design::Design;
use verdict_experiments::event::SHARDS;
use verdict_experiments::summary::{Selection, Summary};
use verdict_experiments::tally::fingerprint;
use verdict_journal::EventCursor;

use super::requests::{RowRequest, RowResponse};
use crate::Experiments;
use crate::ledger::Ledger;
use crate::ledger::plan::{Choice, Ledgers, rank_copies};

/// Timeout of a whole gathering, below that of an HTTP request.
const GATHER_TIMEOUT: Duration = Duration::from_secs(8);
/// Time that a member waits for its deliveries, and for the reader's revision.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// A member's journal at the start of a gathering.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Flushed {
    pub(super) end: EventCursor,
    at_ms: i64,
    backlog: u64,
}

/// The request for the summary of some copies.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct SummaryQuery {
    run: u64,
    revision: u64,
    /// The generation of each shard's copy.
    copies: BTreeMap<u16, u64>,
}

/// The merged summary, and the copies that it is from.
struct Merged<'a> {
    summary: Summary,
    sources: Sources<'a>,
}

impl Experiments {
    /// Returns the summary of an experiment, and what it covers. It takes at most 8 seconds.
    /// Whatever fails shows in the coverage, as a silent node or a missing shard.
    pub async fn gather(&self, runtime: &Handle, design: &Design) -> (Summary, Coverage) {
        let own = match design.experiment.own_homes {
            true => self.home_of_run(runtime, design.experiment.run_id()).await,
            false => None,
        };
        // The shared homes know no run with homes of its own, so its shards are then missing.
        own.as_ref().unwrap_or(self).gather_in_home(runtime, design).await
    }

    async fn gather_in_home(&self, runtime: &Handle, design: &Design) -> (Summary, Coverage) {
        let (at, deadline) = (verdict_supervision::clock::now(), Instant::now() + GATHER_TIMEOUT);
        let members = self.member_ids();
        let surveyed = timeout_at(deadline, self.survey(runtime, &members)).await;
        let (own, flushes, ledgers) = surveyed.unwrap_or_default();
        let ends = flushes.iter().map(|(node_id, flushed)| (*node_id, flushed.end)).collect();
        let ranked: Vec<Vec<Choice<'_>>> =
            (0..SHARDS).map(|shard| rank_copies(&own, &ledgers, &ends, shard)).collect();
        let Merged { summary, sources } =
            self.merge_copies(runtime, design, &ranked, deadline).await;
        let node = |node_id: &NodeId| cover_node(*node_id, flushes.get(node_id), &sources);
        let moving = sources.iter().filter(|(_, (choice, _))| !choice.is_whole);
        let mut losses = find_losses(&own, &ledgers, &sources);
        let experiment = &design.experiment;
        losses.retain(|loss| Some(loss.at) >= experiment.started_at);
        losses.extend(find_lost_shards(&sources, experiment.started_at));
        losses.sort_by_key(|loss| loss.at);
        let mut coverage = Coverage {
            at,
            nodes: members.iter().map(node).collect(),
            missing_shards: (0..SHARDS).filter(|shard| !sources.contains_key(shard)).collect(),
            moving_shards: moving.map(|(shard, _)| *shard).collect(),
            shard_units: (0..SHARDS)
                .map(|shard| sources.get(&shard).map_or(0, |(_, units)| *units))
                .collect(),
            losses: losses.split_off(losses.len().saturating_sub(LOSSES_MAX)),
        };
        coverage.clamp_times();
        let result = if coverage.is_complete() { "complete" } else { "incomplete" };
        metrics::counter!("verdict_rows_gathers_total", "result" => result).increment(1);
        (summary, coverage)
    }

    /// Returns this node's ledger, and the journals and ledgers of the members that respond.
    async fn survey(
        &self,
        runtime: &Handle,
        members: &[NodeId],
    ) -> (Ledger, BTreeMap<NodeId, Flushed>, Ledgers) {
        let mut flushes = BTreeMap::new();
        for (node_id, response) in self.ask_each(runtime, members, &RowRequest::Flush).await {
            if let RowResponse::Flushed(flushed) = response {
                flushes.insert(node_id, flushed);
            }
        }
        let mut own = self.own_ledger(runtime).await.unwrap_or_default();
        let responding: Vec<NodeId> = flushes.keys().copied().collect();
        let ledgers = self.fetch_ledgers(runtime, &responding).await;
        flushes.retain(|node_id, _| ledgers.contains_key(node_id));
        ledgers.values().for_each(|other| own.learn_removals(other));
        // If the members changed meanwhile, the views differ, and no copy counts as whole.
        own.members = members.to_vec();
        (own, flushes, ledgers)
    }

    /// Merges the best copy of each shard, or the next one if that fails.
    async fn merge_copies<'a>(
        &self,
        runtime: &Handle,
        design: &Design,
        ranked: &[Vec<Choice<'a>>],
        deadline: Instant,
    ) -> Merged<'a> {
        let (mut summary, mut sources) = (Summary::new(fingerprint(design)), BTreeMap::new());
        let (run, revision) = (design.experiment.run_id(), runtime.serving().revision);
        for attempt in 0..SHARD_HOLDERS {
            let mut by_node: BTreeMap<NodeId, Vec<(u16, Choice<'a>)>> = BTreeMap::new();
            for (shard, choices) in (0..SHARDS).zip(ranked) {
                if let (Some(choice), false) = (choices.get(attempt), sources.contains_key(&shard))
                {
                    by_node.entry(choice.node_id).or_default().push((shard, *choice));
                }
            }
            let mut asking = Vec::new();
            for (node_id, chosen) in &by_node {
                let copies = chosen.iter().map(|(shard, one)| (*shard, one.copy.generation));
                let query = SummaryQuery { run, revision, copies: copies.collect() };
                let sending = self.send(runtime, *node_id, RowRequest::Summarise(query));
                asking.push(timeout_at(deadline, sending));
            }
            for (response, (node_id, chosen)) in join_all(asking).await.into_iter().zip(by_node) {
                if let Ok(Ok(RowResponse::Summary(part, units))) = &response
                    && units.len() == chosen.len()
                    && summary.merge(part).is_ok()
                {
                    for ((shard, choice), units) in chosen.into_iter().zip(units) {
                        sources.insert(shard, (choice, *units));
                    }
                } else if let Ok(Err(error)) = response {
                    tracing::info!(node_id, %error, "a holder gives no summary");
                }
            }
        }
        Merged { summary, sources }
    }

    /// Waits briefly until every reachable holder has what this node has recorded.
    pub(super) async fn flush(&self, runtime: &Handle) -> Flushed {
        // An entry leaves the outbox only when holders have it, so the outbox is read first.
        let backlog = self.outbox().status().entries as u64;
        let (at_ms, end) =
            (verdict_supervision::clock::now().0, runtime.experiments().events_end());
        let mut progress = self.home().progress.subscribe();
        let delivered = progress.wait_for(|all| {
            !all.is_empty()
                && all.values().all(|one| one.fails || one.is_idle || one.has_reached(end))
        });
        let _ = timeout(FLUSH_TIMEOUT, delivered).await;
        Flushed { end, at_ms, backlog }
    }

    /// Summarises copies of this node, by its own clock: a reader must not make rows mature.
    pub(super) async fn summarise(
        &self,
        runtime: &Handle,
        query: SummaryQuery,
    ) -> Result<RowResponse, ClusterError> {
        // An older revision may have the same design. The reader compares the fingerprints.
        let _ = runtime.wait_for_revision(query.revision, FLUSH_TIMEOUT).await;
        let now_ms = verdict_supervision::clock::now().0;
        let summarising = self.with_home(runtime, move |home| {
            let (mut total, mut units) = (Summary::default(), Vec::new());
            for (shard, generation) in query.copies {
                let part = home.read_copy(shard, generation, |store| {
                    store.summary(query.run, &[shard], now_ms)
                })?;
                units.push(part.units(Selection::default()));
                total.merge(&part).map_err(|error| {
                    ClusterError::new(Code::ExperimentState, error.to_string(), true)
                })?;
            }
            Ok(RowResponse::Summary(Box::new(total), units))
        });
        summarising.await
    }
}

/// For each shard the copy that was read, and its units.
type Sources<'a> = BTreeMap<u16, (Choice<'a>, u64)>;

/// Returns the time until which all sources have a node's events.
fn oldest_mark(node_id: NodeId, sources: &Sources<'_>) -> Option<TimestampMs> {
    let times = sources.values().map(|(choice, _)| Some(choice.copy.marks.get(&node_id)?.at_ms));
    // A mark without a time closed a gap, which is a loss of its own.
    times.filter(|at_ms| *at_ms != Some(0)).min().flatten().map(TimestampMs)
}

fn cover_node(node_id: NodeId, flushed: Option<&Flushed>, sources: &Sources<'_>) -> NodeCoverage {
    let choices = || sources.values().map(|(choice, _)| choice);
    let has_all_shards = sources.len() == usize::from(SHARDS);
    let current = flushed.filter(|flushed| {
        has_all_shards && choices().all(|choice| choice.copy.cursor(node_id) >= Some(flushed.end))
    });
    let as_of = current.map(|flushed| TimestampMs(flushed.at_ms));
    NodeCoverage {
        node_id,
        reported: flushed.is_some(),
        as_of: as_of.or_else(|| oldest_mark(node_id, sources).filter(|_| has_all_shards)),
        behind: current.is_none(),
        backlog: flushed.map_or(0, |flushed| flushed.backlog),
        shards: choices().map(|choice| u16::from(choice.node_id == node_id)).sum(),
    }
}

fn find_losses(own: &Ledger, ledgers: &Ledgers, sources: &Sources<'_>) -> Vec<Loss> {
    let of_node = |kind, node_id: &NodeId, at_ms, events| Loss {
        node_id: Some(*node_id),
        events,
        ..Loss::new(kind, TimestampMs(at_ms))
    };
    let mut losses = Vec::new();
    for (node_id, origin) in own.origins.iter().filter(|(_, origin)| !origin.flushed) {
        let Some(removed_ms) = origin.removed_ms else { continue };
        let since = oldest_mark(*node_id, sources);
        let span_ms = removed_ms.saturating_sub(since.map_or(origin.sent_ms, |since| since.0));
        let events = origin.events_per_second.saturating_mul(span_ms.max(1).unsigned_abs());
        let loss =
            of_node(LossKind::NodeRemoved, node_id, removed_ms, Some(events.div_ceil(1_000)));
        losses.push(Loss { since, ..loss });
    }
    for (node_id, ledger) in ledgers {
        losses.extend(ledger.dropped.map(|dropped| {
            let events = Some(dropped.events).filter(|events| *events > 0);
            of_node(LossKind::JournalDropped, node_id, dropped.at_ms, events)
        }));
    }
    losses
}

/// Returns the loss of the shards that lost rows after an experiment started.
fn find_lost_shards(sources: &Sources<'_>, started_at: Option<TimestampMs>) -> Option<Loss> {
    let lost = sources.iter().filter_map(|(shard, (choice, _))| {
        Some((*shard, TimestampMs(choice.copy.lost_ms?))).filter(|(_, at)| Some(*at) >= started_at)
    });
    let (shards, times): (Vec<u16>, Vec<TimestampMs>) = lost.unzip();
    Some(Loss { shards, ..Loss::new(LossKind::ShardsLost, times.into_iter().max()?) })
}
