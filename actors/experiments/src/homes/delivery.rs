//! Duty of every member: to deliver the events of its journal to the holders of their shards.
//!
//! Each member has its own loop and cursor, so a member that is away delays no other.

use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use tokio::time::{Instant, sleep};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{Duty, DutyResult, Next, report_failed_step, watch_step};
use verdict_consensus::NodeId;
use verdict_journal::{EventBatch, EventCursor};

use super::regional::for_each_home;
use super::requests::{RowRequest, RowResponse, encode};
use crate::handle::Agent;
use crate::home::Progress;
use crate::ledger::{Dropped, Mark, Origin, ShardSet, Span};

/// Maximum events that one delivery reads.
const BATCH_MAX: usize = 2_000;
/// Pause that collects a batch. Each batch costs one sync here and one at the holder.
const BATCH_INTERVAL: Duration = Duration::from_millis(40);
/// Interval of deliveries without events. They advance the time of the marks.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// The rate of events is a mean with exponential weights of this time constant, in seconds.
const RATE_SECONDS: f64 = 2.0;
/// Time after which a node that has not left no longer claims to have delivered everything.
const FLUSH_VALIDITY: Duration = Duration::from_secs(60);

/// Runs the deliveries to all members, and starts them anew when the members change.
pub(crate) struct DeliverEvents;

impl Duty for DeliverEvents {
    type Feature = crate::Experiments;
    const NAME: &'static str = "event_delivery";
    const PERIOD: Duration = Duration::from_millis(10);

    fn new(_: &Agent) -> Self {
        Self
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let mut runs = agent.cluster.homes.of_runs.subscribe();
        let agents = for_each_home(agent);
        let deliveries = agents.iter().map(|agent| async move {
            loop {
                deliver_to_members(agent).await;
                sleep(Self::PERIOD).await;
            }
        });
        tokio::select! {
            _ = join_all(deliveries) => {}
            _ = runs.changed() => {}
        }
        Ok(Next::Period)
    }
}

/// Delivers the events of one home until its members or its hosts change.
async fn deliver_to_members(agent: &Agent) {
    let Agent { cluster, runtime, .. } = agent;
    let home = cluster.home();
    home.progress.send_modify(|progress| progress.clear());
    let mut active = home.active.subscribe();
    let _ = active.wait_for(|active| *active).await;
    let mut watch = cluster.log().watch_members();
    let (log_index, members) = (watch.get().log_index, cluster.member_ids());
    let hosts = cluster.hosts(runtime);
    let deliveries: Vec<Delivery> = members.iter().map(|id| Delivery::new(*id, &hosts)).collect();
    home.progress.send_replace(deliveries.iter().map(|one| (one.node_id, one.progress)).collect());
    let mut running: FuturesUnordered<_> = deliveries.into_iter().map(|it| it.run(agent)).collect();
    tokio::select! {
        _ = running.next() => {}
        Some(_) = watch.changed(log_index) => {}
        _ = active.changed() => {}
    }
}

/// The delivery to one member.
struct Delivery {
    node_id: NodeId,
    /// The hosts from which `shards` is computed.
    hosts: Vec<NodeId>,
    shards: ShardSet,
    progress: Progress,
    events_per_second: f64,
    measured: Instant,
}

impl Delivery {
    fn new(node_id: NodeId, hosts: &[NodeId]) -> Self {
        let shards = ShardSet::held_by(node_id, hosts);
        Self {
            node_id,
            hosts: hosts.to_vec(),
            shards,
            progress: Progress { is_idle: shards == ShardSet::default(), ..Progress::default() },
            events_per_second: 0.0,
            measured: Instant::now(),
        }
    }

    /// Delivers until the hosts change.
    async fn run(mut self, agent: &Agent) {
        let home = agent.cluster.home();
        let mut flushed = home.flushed.subscribe();
        loop {
            let delivered = watch_step(self.deliver(agent)).await;
            if agent.cluster.hosts(&agent.runtime) != self.hosts {
                return;
            }
            if let (Err(error), false) = (&delivered, self.progress.fails) {
                tracing::info!(node_id = self.node_id, %error, "events wait for their holder");
            }
            self.progress.fails = delivered.is_err();
            home.progress.send_modify(|all| all.extend([(self.node_id, self.progress)]));
            match delivered {
                Err(error) => {
                    report_failed_step(&format!("the delivery to node {}", self.node_id), &error);
                    sleep(RETRY_INTERVAL).await;
                }
                Ok(None) => {}
                Ok(Some(cursor)) => {
                    sleep(BATCH_INTERVAL).await;
                    tokio::select! {
                        () = agent.runtime.experiments().wait_for_events(cursor), if !self.progress.is_idle => {}
                        () = sleep(IDLE_INTERVAL) => {}
                        _ = flushed.changed() => {}
                    }
                }
            }
        }
    }

    /// Delivers one batch. Returns the position to wait at, or `None` if the next batch is due.
    async fn deliver(&mut self, agent: &Agent) -> Result<Option<EventCursor>, ClusterError> {
        let Agent { cluster, runtime, .. } = agent;
        let reading = cluster.with_home(runtime, |home| {
            Ok(home.read_ledger(|ledger| (ledger.released, ledger.dropped.unwrap_or_default())))
        });
        let (released, dropped) = reading.await?;
        let (start, after) = released.start(self.progress.receipt.unwrap_or_default().resume);
        // A member without shards only needs this node's floor.
        let start = if self.progress.is_idle { runtime.experiments().events_end() } else { start };
        let (run, known_runs) = (cluster.home().run_id(), cluster.homes.known_runs());
        let max = if self.progress.fails { 1 } else { BATCH_MAX };
        let batch = runtime.experiments().events_after(run, known_runs, start, max).await?;
        // The batch may have events that only the new hosts may get.
        if cluster.hosts(runtime) != self.hosts {
            return Ok(None);
        }
        let now_ms = verdict_supervision::clock::now().0;
        if batch.dropped > dropped.events || batch.unreadable > 0 {
            // The loss must be durable before a mark passes it.
            let dropped = Some(Dropped { events: batch.dropped, at_ms: now_ms });
            let noting =
                cluster.with_home(runtime, move |home| home.update(|all| all.dropped = dropped));
            noting.await?;
        }
        let flushed = cluster.home().flushed.borrow().is_some_and(|(end, since)| {
            end == runtime.experiments().events_end() && since.elapsed() < FLUSH_VALIDITY
        });
        let origin = Origin {
            sent_ms: now_ms,
            floor: released.floor(),
            events_per_second: self.measure_rate(&batch),
            flushed,
            removed_ms: None,
        };
        let through = Mark { cursor: batch.next, at_ms: batch.reached.0 };
        let span = Span { shards: self.shards, after, through, origin };
        let events =
            encode(batch.events.iter().filter(|one| self.shards.contains(one.unit.shard())));
        let sent =
            cluster.send(runtime, self.node_id, RowRequest::Deliver { span, events }).await?;
        let RowResponse::Receipt(receipt) = sent else {
            return Err(ClusterError::unexpected_response());
        };
        let receipt = receipt.bounded(
            self.progress.receipt.is_none(),
            batch.next,
            runtime.experiments().events_end(),
        );
        (self.progress.receipt, self.progress.flushed) = (Some(receipt), flushed);
        Ok((batch.is_end || receipt.resume <= start).then_some(receipt.resume))
    }

    fn measure_rate(&mut self, batch: &EventBatch) -> u64 {
        let elapsed = std::mem::replace(&mut self.measured, Instant::now()).elapsed();
        self.events_per_second *= (-elapsed.as_secs_f64() / RATE_SECONDS).exp();
        self.events_per_second += batch.events.len() as f64 / RATE_SECONDS;
        self.events_per_second.round() as u64
    }
}
