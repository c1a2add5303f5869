//! The duty that copies the outcomes of units from all members, so that they label decisions here.
//!
//! Each node fetches them at its own pace. So a node that is away fills no queue, and no outcome
//! waits for it. Copies and inherited journals have the outcomes of members that are away or gone.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;
use verdict_actors::{CopyProgress, Handle, RuntimeError};
use verdict_cluster::duty::{Duty, DutyResult, Next};
use verdict_cluster::reading::Part;
use verdict_experiments::event::TextHash;
use verdict_journal::JournalId;

use crate::handle::Agent;

const SAVE_INTERVAL: Duration = Duration::from_secs(10);

/// The copying into one journal.
#[derive(Default)]
struct Copier {
    progress: CopyProgress,
    /// The stored progress with its time, once it has been read.
    saved: Option<(Instant, CopyProgress)>,
}

#[derive(Default)]
pub(crate) struct CopyOutcomes {
    own: Copier,
    inherited: BTreeMap<JournalId, Copier>,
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
        if names.is_empty() {
            return Ok(Next::Change);
        }

        let members = cluster.member_ids();
        let mut parts = cluster.record_parts(runtime, &[]).await;
        parts.retain(|part| matches!(part, Part::Other(_)));
        parts.splice(..0, members.iter().copied().map(Part::Member));

        let are_done = self.own.copy(agent, runtime, &parts, &names).await?;
        runtime.rollouts().set_copied(members.into_iter().zip(are_done));

        let counted = runtime.rollouts().inherited_with_samples().await?;
        self.inherited.retain(|id, _| counted.contains(id));
        for id in counted {
            let target = runtime.journals().open(id).await?;
            self.inherited.entry(id).or_default().copy(agent, &target, &parts, &names).await?;
        }
        Ok(Next::Period)
    }
}

impl Copier {
    /// Copies into the journal of `target`. Returns for each part whether it has reached the end.
    async fn copy(
        &mut self,
        agent: &Agent,
        target: &Handle,
        parts: &[Part],
        names: &BTreeSet<TextHash>,
    ) -> Result<Vec<bool>, RuntimeError> {
        if self.saved.is_none() {
            self.progress = target.rollouts().copy_progress().await?;
            self.saved = Some((Instant::now(), self.progress.clone()));
        }
        if !names.is_subset(&self.progress.names) {
            self.progress.next.clear();
            target.rollouts().set_copied(std::iter::empty());
        }
        self.progress.names.clone_from(names);

        let copy_from = |part: &Part| {
            let from = self.progress.next.get(&part.key()).copied().unwrap_or_default();
            agent.cluster.copy_unit_outcomes(target, *part, from, names)
        };
        let results = join_all(parts.iter().map(copy_from)).await;
        let cursors = parts.iter().zip(&results).map(|(part, (next, _))| (part.key(), *next));
        self.progress.next = cursors.collect();

        if let Some((at, saved)) = &mut self.saved
            && at.elapsed() >= SAVE_INTERVAL
            && *saved != self.progress
        {
            *at = Instant::now();
            target.rollouts().save_copy_progress(self.progress.clone()).await?;
            saved.clone_from(&self.progress);
        }
        Ok(results.into_iter().map(|(_, is_done)| is_done).collect())
    }
}

impl CopyOutcomes {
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
