//! The duty that copies the outcomes of units from all members, so that they label decisions here.
//!
//! Each node fetches them at its own pace. So a node that is away fills no queue, and no outcome
//! waits for it. Copies and inherited journals have the outcomes of members that are away or gone.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;
use verdict_actors::CopyProgress;
use verdict_cluster::duty::{Duty, DutyResult, Next};
use verdict_cluster::reading::Part;
use verdict_consensus::{Log, ROLLOUTS_SINCE};
use verdict_journal::Cursor;

use crate::handle::Agent;

const SAVE_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct CopyOutcomes {
    progress: CopyProgress,
    /// The stored progress with its time, once it has been read.
    saved: Option<(Instant, CopyProgress)>,
    /// The warnings that are logged, by flow.
    warnings: BTreeMap<String, String>,
}

impl Duty for CopyOutcomes {
    type Feature = crate::Automation;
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
            return Ok(Next::Change);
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
        let members = cluster.member_ids();
        let mut parts = cluster.record_parts(runtime, &[]).await;
        parts.retain(|part| matches!(part, Part::Other(_)));
        parts.splice(..0, members.iter().copied().map(Part::Member));
        let results = join_all(parts.iter().map(|part| self.copy_from(agent, *part))).await;
        let cursors = parts.iter().zip(&results).map(|(part, (next, _))| (part.key(), *next));
        self.progress.next = cursors.collect();
        runtime.rollouts().set_copied(members.into_iter().zip(results.iter().map(|it| it.1)));
        if let Some((at, saved)) = &mut self.saved
            && at.elapsed() >= SAVE_INTERVAL
            && *saved != self.progress
        {
            *at = Instant::now();
            runtime.rollouts().save_copy_progress(self.progress.clone()).await?;
            saved.clone_from(&self.progress);
        }
        Ok(Next::Period)
    }
}

impl CopyOutcomes {
    /// Returns the next cursor in a journal, and whether that is its end.
    async fn copy_from(&self, agent: &Agent, part: Part) -> (Cursor, bool) {
        let from = self.progress.next.get(&part.key()).copied().unwrap_or_default();
        agent.cluster.copy_unit_outcomes(&agent.runtime, part, from, &self.progress.names).await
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
