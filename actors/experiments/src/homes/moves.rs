//! Duty of every member: to merge the copies that its shards lack, and to drop those of others.

use std::time::Duration;

use futures::future::join_all;
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{Duty, DutyResult, Next, report_failed_step};
use verdict_consensus::NodeId;
use verdict_experiments::event::SHARDS;

use super::regional::for_each_home;
use super::requests::{RowRequest, RowResponse};
use crate::handle::Agent;
use crate::ledger::ShardCopy;
use crate::ledger::plan::{Step, next_step};

/// Interval while shards move.
const MOVING_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum pieces of one copy, so that a source cannot send for ever.
const PIECES_MAX: u32 = 1 << 16;

/// Compares the ledgers of all members, and takes the next step for each shard.
pub(crate) struct MoveShards;

impl Duty for MoveShards {
    type Feature = crate::Experiments;
    const NAME: &'static str = "shard_moves";
    const PERIOD: Duration = Duration::from_secs(2);

    fn new(_: &Agent) -> Self {
        Self
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let agents = for_each_home(agent);
        let results = join_all(agents.iter().map(move_shards)).await;
        let moving: u32 = results.iter().flatten().map(|moves| moves.shards).sum();
        metrics::gauge!("verdict_rows_shards_moving").set(f64::from(moving));
        if results.iter().flatten().any(|moves| moves.shards > 0 && moves.can_continue) {
            return Ok(Next::After(MOVING_INTERVAL));
        }
        results.into_iter().try_for_each(|result| result.map(drop))?;
        Ok(Next::Period)
    }

    async fn woken(&mut self, agent: &Agent) {
        agent.cluster.home().moves_due.notified().await;
        tokio::time::sleep(MOVING_INTERVAL).await;
    }
}

/// The shards of one home that are not settled.
#[derive(Default)]
struct Moves {
    shards: u32,
    /// Whether the nodes that they wait for respond.
    can_continue: bool,
}

async fn move_shards(agent: &Agent) -> Result<Moves, ClusterError> {
    let Agent { cluster, runtime, .. } = agent;
    if !*cluster.home().active.borrow() {
        return Ok(Moves::default());
    }
    let own = cluster.own_ledger(runtime).await?;
    let mut ledgers = cluster.fetch_ledgers(runtime, &own.members).await;
    let all_respond = ledgers.len() == own.members.len();
    let mut moving = 0;
    for shard in 0..SHARDS {
        let Some(step) = next_step(&own, &ledgers, shard) else { continue };
        moving += 1;
        let source = if let Step::Merge { from, .. } = step { Some(from) } else { None };
        if let Err(error) = take_step(agent, shard, step).await {
            report_failed_step(&format!("moving shard {shard}"), &error);
            // One timeout is enough; other shards use other sources.
            ledgers.retain(|node_id, _| Some(*node_id) != source);
        }
    }
    let learning = cluster.with_home(runtime, move |home| {
        home.update(|own| ledgers.values().for_each(|other| own.learn_removals(other)))
    });
    learning.await?;
    Ok(Moves { shards: moving, can_continue: all_respond && !own.hosts().is_empty() })
}

async fn take_step(agent: &Agent, shard: u16, step: Step) -> Result<(), ClusterError> {
    let Agent { cluster, runtime, .. } = agent;
    let name = match step {
        Step::Wait => return Ok(()),
        Step::Merge { from, source } => {
            merge(agent, shard, from, source).await?;
            "merged"
        }
        Step::Drop(stamp) => {
            cluster.with_home(runtime, move |home| home.drop_copy(shard, stamp)).await?;
            "dropped"
        }
        Step::WriteOff(gaps) => {
            let now_ms = verdict_supervision::clock::now().0;
            let writing = cluster.with_home(runtime, move |home| {
                home.update(|ledger| ledger.write_off(shard, &gaps, now_ms))
            });
            writing.await?;
            tracing::error!(shard, "no member has a whole copy of a shard: results list the loss");
            "lost"
        }
    };
    metrics::counter!("verdict_rows_shard_steps_total", "step" => name).increment(1);
    Ok(())
}

async fn merge(
    agent: &Agent,
    shard: u16,
    from: NodeId,
    source: ShardCopy,
) -> Result<(), ClusterError> {
    let Agent { cluster, runtime, .. } = agent;
    let with_erasures = cluster.takes_erasures_from(from);
    let mut after = None;
    for _ in 0..PIECES_MAX {
        let request = RowRequest::Export { shard, generation: source.generation, after };
        let RowResponse::Piece { bytes, next } = cluster.send(runtime, from, request).await? else {
            break;
        };
        let importing =
            cluster.with_home(runtime, move |home| home.import(from, shard, &bytes, with_erasures));
        importing.await?;
        after = next;
        if after.is_none() {
            let noting = cluster.with_home(runtime, move |home| {
                home.update(|ledger| ledger.merge(shard, from, &source))
            });
            return noting.await;
        }
    }
    Err(ClusterError::unexpected_response())
}
