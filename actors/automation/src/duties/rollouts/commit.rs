//! The path of a step into the log, fenced by the term and by the revision of the judged state.

use std::time::Duration;

use verdict_actors::suites::{SuiteGate, gate};
use verdict_actors::{Proposal, RuntimeError};
use verdict_cluster::ClusterError;
use verdict_config::definition::{
    ROLLOUT_AUTHOR, RolloutAction, RolloutPhase, RolloutState, Transition,
};
use verdict_config::{Code, Fault};
use verdict_consensus::command::WHY_BYTES_MAX;
use verdict_consensus::rollouts::{plan, read};
use verdict_consensus::{Author, Catalogue, ChangeSet, Log};

use super::Context;
use crate::rollouts::compute;
use crate::rollouts::facts::LiveRun;

/// All rollouts share the account, so each step can lose once to every other live rollout.
const CONFLICTS_MAX: u32 = 32;
const CONFLICT_PAUSE: Duration = Duration::from_millis(2);

/// The reason why a step is not in the log.
#[derive(Debug, thiserror::Error)]
pub(super) enum StepError {
    /// The step has no plan in this catalogue.
    #[error("{}", .0.message)]
    Plan(Fault),
    /// The result does not compile, or fails the tests of its rules and flows.
    #[error("{0}")]
    Check(String),
    /// The nodes are not ready, or the log did not take the step.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
}

impl StepError {
    /// Returns whether the same step could succeed later.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Cluster(error) if error.retryable || error.code == Code::ChangeConflict)
    }
}

impl From<RuntimeError> for StepError {
    fn from(error: RuntimeError) -> Self {
        match error {
            RuntimeError::Check(_) => Self::Check(verdict_config::fault::summary(&error.faults())),
            other => Self::Cluster(other.into()),
        }
    }
}

impl Context {
    /// Commits a transition of a run.
    pub(super) async fn take(
        &self,
        run: &LiveRun,
        transition: Transition,
    ) -> Result<(), StepError> {
        let next = run.state.after(&run.definition, transition).map_err(StepError::Plan)?;
        self.commit(run.key(), run.state_revision, move |_, _| Ok(next)).await
    }

    /// Commits the state that `next` returns, unless the state has left `state_revision`.
    pub(super) async fn commit<F>(
        &self,
        key: &str,
        state_revision: u64,
        next: F,
    ) -> Result<(), StepError>
    where
        F: FnOnce(&Catalogue, &str) -> Result<RolloutState, Fault> + Clone + Send + 'static,
    {
        let mut conflicts = 0;
        loop {
            let (catalogue, key, next) =
                (self.cluster.log().catalogue(), key.to_owned(), next.clone());
            let planning = compute(move || {
                let judged =
                    read(&catalogue, &key).filter(|it| it.state_revision == state_revision);
                judged.map(|_| plan_step(&catalogue, &key, next(&catalogue, &key)?))
            });
            let Some(planned) = planning.await? else { return Ok(()) };
            match self.propose(planned.map_err(StepError::Plan)?).await {
                Err(StepError::Cluster(error))
                    if error.code == Code::ChangeConflict && conflicts < CONFLICTS_MAX =>
                {
                    conflicts += 1;
                    tokio::time::sleep(CONFLICT_PAUSE).await;
                }
                result => return result,
            }
        }
    }

    async fn propose(&self, change_set: ChangeSet) -> Result<(), StepError> {
        let proposal = Proposal { change_set, author: Author::named(ROLLOUT_AUTHOR) };
        let (Proposal { change_set, author }, _) =
            self.runtime.changes().prepare_proposal(proposal).await?;
        self.cluster.propose(change_set, author).await.map_err(ClusterError::from)?;
        Ok(())
    }
}

fn plan_step(catalogue: &Catalogue, key: &str, next: RolloutState) -> Result<ChangeSet, Fault> {
    if (next.last.action, next.phase) == (RolloutAction::Advance, RolloutPhase::Champion)
        && let SuiteGate::Pending(detail) | SuiteGate::Failed(detail) = gate(catalogue, key)
    {
        return Err(Fault::new(Code::RolloutState, "", detail));
    }
    let mut why = format!("{} of {key}: {}", next.last.action, next.last.reason);
    why.truncate(why.floor_char_boundary(WHY_BYTES_MAX));
    // The expected revision makes a repetition harmless, so each attempt may have its own id.
    let request_id = format!("rollout-{}", ulid::Ulid::generate());
    Ok(ChangeSet::new(request_id, why, plan(catalogue, key, next)?))
}
