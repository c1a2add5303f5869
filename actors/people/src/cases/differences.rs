//! The duty that opens cases for the changed classes that a rollout wants reviewed.
//!
//! The rollout chooses the decisions, and reads the reviewers' codes as outcomes from the journals.

use std::collections::BTreeSet;
use std::time::Duration;

use verdict_actors::Handle;
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_journal::DecisionId;
use verdict_supervision::clock;

use super::intake::{check_share, look_up};
use super::queue_of;
use super::upkeep::drop_erased;
use crate::People;
use crate::case_book::shares::QueuePart;
use crate::handle::{Agent, Leader};

pub(crate) struct OpenDifferences(Handle);

impl LeaderDuty for OpenDifferences {
    type Feature = People;
    const NAME: &'static str = "differences";
    const PERIOD: Duration = Duration::from_millis(500);

    fn new(agent: &Agent) -> Self {
        Self(agent.runtime.clone())
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        for (run, decisions) in self.0.rollouts().take_wanted_reviews() {
            self.open_cases(leader, run, decisions).await?;
        }

        let state = self.0.serving();
        let mut live = state.rollouts.live.iter();
        let has_step = live.any(|rollout| rollout.state.phase.advances_traffic());
        Ok(if has_step { Next::Period } else { Next::Change })
    }
}

impl OpenDifferences {
    /// Returns the queue of a live run's flow.
    fn find_queue(&self, run: u64) -> Option<String> {
        let state = self.0.serving();
        let rollout = state.rollouts.live.iter().find(|rollout| rollout.state.run == run)?;
        let served = state.flows.get(rollout.flow()?)?;
        served.flow.definition().queue().map(str::to_owned)
    }

    async fn open_cases(
        &self,
        leader: &Leader,
        run: u64,
        decisions: Vec<u128>,
    ) -> Result<(), ClusterError> {
        let Some(queue) = self.find_queue(run) else { return Ok(()) };
        let queue = queue_of(&leader.catalogue, &queue);

        let book = leader.cluster.book().await?;
        let ids = decisions.into_iter().map(DecisionId);
        let new: BTreeSet<DecisionId> = ids.filter(|id| !book.has_asked_for_code(*id)).collect();
        if new.is_empty() || check_share(&book, QueuePart::Ordinary, &queue.queue).is_err() {
            return Ok(());
        }

        let mut found = look_up(&leader.cluster, &self.0, new, None).await.decisions;
        found.sort_by_key(|decision| decision.id);
        let opening = leader.cluster.change_book(|book| {
            drop_erased(&self.0, &mut found);
            for decision in found {
                book.open_difference(&queue, run, decision, clock::now());
            }
            Ok(())
        });
        opening.await
    }
}
