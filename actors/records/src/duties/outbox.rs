//! Duty of every member: to deliver what waits for nodes that were away.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;
use verdict_backoff::BackOff;
use verdict_cluster::duty::{Duty, DutyResult, Next, report_failed_step};

use crate::handle::Agent;
use crate::outbox::deliver_to;

/// Shortest and longest pause between attempts to reach a node.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(3);

/// Delivers the outbox's entries, in order for each node.
pub(crate) struct DeliverOutbox {
    /// Nodes that could not be reached.
    unreached: BTreeMap<u64, NextAttempt>,
}

struct NextAttempt {
    at: Instant,
    pauses: BackOff,
}

impl Duty for DeliverOutbox {
    type Feature = crate::Records;
    const NAME: &'static str = "outbox";
    const PERIOD: Duration = Duration::from_secs(10);

    fn new(_: &Agent) -> Self {
        Self { unreached: BTreeMap::new() }
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let Agent { cluster, runtime, .. } = agent;
        let (now, nodes) = (Instant::now(), cluster.outbox().nodes());
        self.unreached.retain(|node_id, _| nodes.contains(node_id));
        let is_due = |id: &&u64| self.unreached.get(id).is_none_or(|next| next.at <= now);
        let tried = nodes.iter().filter(is_due);
        let tried =
            tried.map(|node_id| async { (*node_id, deliver_to(cluster, runtime, *node_id).await) });
        for (node_id, delivered) in join_all(tried).await {
            match delivered {
                Ok(()) => drop(self.unreached.remove(&node_id)),
                Err(error) => {
                    report_failed_step(&format!("the delivery to node {node_id}"), &error);
                    let before = self.unreached.get(&node_id).map(|next| next.pauses);
                    let mut pauses = before.unwrap_or(BackOff::new(PAUSE_MIN, PAUSE_MAX));
                    let at = Instant::now() + pauses.next_pause();
                    self.unreached.insert(node_id, NextAttempt { at, pauses });
                }
            }
        }
        if cluster.outbox().nodes().iter().any(|node_id| !self.unreached.contains_key(node_id)) {
            return Ok(Next::After(Duration::ZERO));
        }
        let next = self.unreached.values().map(|next| next.at).min();
        Ok(next
            .map_or(Next::Period, |at| Next::After(at.saturating_duration_since(Instant::now()))))
    }

    async fn woken(&mut self, agent: &Agent) {
        agent.cluster.outbox().changed().await;
    }
}
