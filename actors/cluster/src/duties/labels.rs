//! The duty that copies the outcomes of units from all members, so that they label decisions here.
//!
//! Each node fetches them at its own pace. So a node that is away fills no queue, and no outcome
//! waits for it.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;
use verdict_actors::CopyProgress;
use verdict_consensus::{Log, ROLLOUTS_SINCE};
use verdict_journal::Place;

use crate::duty::{Agent, Duty, DutyResult, Next};

const SAVE_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct CopyOutcomes {
    progress: CopyProgress,
    /// The stored progress with its time, once it has been read.
    saved: Option<(Instant, CopyProgress)>,
    /// The warnings that are logged, by flow.
    warnings: BTreeMap<String, String>,
}

impl Duty for CopyOutcomes {
    const NAME: &'static str = "labels";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self::default()
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let Agent { cluster, runtime, .. } = agent;
        self.report_retention(agent);
        let names = runtime.rollouts().label_outcome_names();
        if names.is_empty() || cluster.log().command_version() < ROLLOUTS_SINCE {
            return Ok(Next::Period);
        }
        if self.saved.is_none() {
            self.progress = runtime.rollouts().copy_progress().await?;
            self.saved = Some((Instant::now(), self.progress.clone()));
        }
        if !names.is_subset(&self.progress.names) {
            self.progress.next.clear();
            runtime.rollouts().set_copied(std::iter::empty());
        }
        self.progress.names = names;
        let nodes: Vec<u64> = cluster.placement().members().iter().map(|one| one.node_id).collect();
        let results = join_all(nodes.iter().map(|node| self.copy_from(agent, *node))).await;
        let by_node = || nodes.iter().copied().zip(&results);
        self.progress.next = by_node().map(|(node, (next, _))| (node, *next)).collect();
        runtime.rollouts().set_copied(by_node().map(|(node, (_, is_done))| (node, *is_done)));
        if let Some((at, saved)) = &mut self.saved
            && at.elapsed() >= SAVE_INTERVAL
            && *saved != self.progress
        {
            (*at, *saved) = (Instant::now(), self.progress.clone());
            runtime.rollouts().save_copy_progress(self.progress.clone()).await?;
        }
        Ok(Next::Period)
    }
}

impl CopyOutcomes {
    /// Returns the next place in a member's journal, and whether that is its end.
    async fn copy_from(&self, agent: &Agent, node_id: u64) -> (Place, bool) {
        let from = self.progress.next.get(&node_id).copied().unwrap_or_default();
        agent.cluster.copy_unit_outcomes(&agent.runtime, node_id, from, &self.progress.names).await
    }

    fn report_retention(&mut self, agent: &Agent) {
        let warnings = agent.runtime.rollouts().label_warnings();
        for (flow, detail) in warnings.iter().filter(|(flow, _)| !self.warnings.contains_key(*flow))
        {
            tracing::warn!(flow, detail, "decisions are dropped before their labels count");
        }
        metrics::gauge!("verdict_labels_beyond_retention").set(warnings.len() as f64);
        self.warnings = warnings;
    }
}
