//! Duty of the leader: to start learning jobs, to give them nodes, and to take their results to a
//! rollout.
//!
//! `verdict_consensus::learning` has the policy. This duty adds what the nodes report, and the time.

mod alerts;
mod erasures;
mod nodes;

use std::sync::Arc;
use std::time::Duration;

use verdict_actors::{Handle, Proposal, RuntimeError};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next, report_failed_step};
use verdict_config::definition::{JobPhase, LEARNING_AUTHOR, LearningDefinition, LearningJob};
use verdict_config::{Code, ObjectKind};
use verdict_consensus::command::WHY_BYTES_MAX;
use verdict_consensus::learning::{
    Step, champion, next_step, plan_clean_up, read_definitions, read_jobs,
};
use verdict_consensus::rollouts::is_frozen;
use verdict_consensus::{Author, Catalogue, Change, ChangeSet, Log};
use verdict_supervision::clock;

use crate::handle::{Agent, Leader};
use crate::learning::triggers;
use crate::rollouts::compute;

/// The phases in which a job ends.
const ENDS: [JobPhase; 6] = [
    JobPhase::Promoted,
    JobPhase::Rebuilt,
    JobPhase::Rejected,
    JobPhase::RolledBack,
    JobPhase::Cancelled,
    JobPhase::Failed,
];

/// Takes the steps of all jobs.
pub(crate) struct ControlJobs {
    runtime: Handle,
    nodes: nodes::Watch,
    erasures: erasures::Count,
    view: Arc<View>,
}

/// The learning objects and the jobs of one revision.
#[derive(Default)]
struct View {
    revision: u64,
    definitions: Vec<LearningDefinition>,
    jobs: Vec<LearningJob>,
}

/// One round of the duty.
struct Round<'a> {
    leader: &'a Leader,
    runtime: &'a Handle,
    view: &'a Arc<View>,
}

impl LeaderDuty for ControlJobs {
    type Feature = crate::Automation;
    const NAME: &'static str = "learning";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(agent: &Agent) -> Self {
        // An alert on an increase needs the series before its first event.
        ENDS.into_iter().for_each(|phase| jobs_counter(phase).increment(0));
        let (nodes, erasures, view) = Default::default();
        Self { runtime: agent.runtime.clone(), nodes, erasures, view }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let (log, catalogue) = (leader.cluster.log(), Arc::clone(&leader.catalogue));
        let next = Ok(Next::After(leader.cluster.jobs.interval));
        if !log.trusts_clock() {
            return next;
        }
        let kinds = [ObjectKind::Learning, ObjectKind::LearningJob, ObjectKind::Validation];
        let is_unused = kinds.into_iter().all(|kind| catalogue.of_kind(kind).next().is_none());
        if is_unused && leader.cluster.firing_alerts(Self::NAME).is_empty() {
            return Ok(Next::Change);
        }
        if self.view.revision != catalogue.revision() {
            let read = move || View {
                revision: catalogue.revision(),
                definitions: read_definitions(&catalogue).collect(),
                jobs: read_jobs(&catalogue),
            };
            self.view = Arc::new(compute(read).await?);
        }
        let round = Round { leader, runtime: &self.runtime, view: &self.view };
        alerts::update(&round).await?;
        if is_frozen(&leader.catalogue) {
            self.nodes = nodes::Watch::default();
            return next;
        }
        let mut busy = round
            .view
            .jobs
            .iter()
            .filter(|it| it.phase == JobPhase::Running)
            .flat_map(|it| it.node)
            .collect();
        for job in round.view.jobs.iter().rev() {
            let step = match next_step(&leader.catalogue, &round.view.jobs, job, clock::now()) {
                None => self.nodes.step(&round, job, &mut busy).await,
                step => step,
            };
            // One job must not keep the others from their steps.
            if let Some(step) = step
                && let Err(error) = round.take(job, &step).await
            {
                report_failed_step(&format!("a step of the job {}", job.id()), &error);
            }
        }
        self.erasures.update(&round).await?;
        round.start_due_jobs().await?;
        let deletions = plan_clean_up(&leader.catalogue, &round.view.jobs);
        if !deletions.is_empty() {
            round.commit(deletions, "an old job is deleted".to_owned()).await?;
        }
        next
    }
}

impl Round<'_> {
    fn catalogue(&self) -> &Catalogue {
        &self.leader.catalogue
    }

    /// Commits a step. A job whose step the catalogue refuses fails with that reason.
    async fn take(&self, job: &LearningJob, step: &Step) -> Result<(), ClusterError> {
        match self.commit_step(step).await {
            Err(error)
                if error.code == Code::ChangeInvalid
                    && !is_frozen(&self.leader.cluster.log().catalogue()) =>
            {
                let reason = format!("the step to {} is refused: {error}", step.job.phase);
                self.commit_step(&Step::to(job.moved(JobPhase::Failed, reason, clock::now()))).await
            }
            result => result,
        }
    }

    async fn commit_step(&self, step: &Step) -> Result<(), ClusterError> {
        let (id, phase, reason) = (step.job.id(), step.job.phase, &step.job.last.reason);
        self.commit(step.changes(self.catalogue()), format!("{id} is {phase}: {reason}")).await?;
        tracing::info!(job = id, %phase, reason, "a learning job takes a step");
        if phase.is_terminal() {
            jobs_counter(phase).increment(1);
        }
        Ok(())
    }

    async fn commit(&self, changes: Vec<Change>, mut why: String) -> Result<(), ClusterError> {
        why.truncate(why.floor_char_boundary(WHY_BYTES_MAX));
        // The expected revisions make a repetition harmless, so each attempt may have its own id.
        let change_set =
            ChangeSet::new(format!("learning-{}", ulid::Ulid::generate()), why, changes);
        let proposal = Proposal { change_set, author: Author::named(LEARNING_AUTHOR) };
        let (Proposal { change_set, author }, _) =
            self.runtime.changes().prepare_proposal(proposal).await.map_err(describe_refusal)?;
        let proposed = self.leader.cluster.propose(change_set, author).await;
        proposed.map(drop).map_err(|error| describe_refusal(error.into()))
    }

    async fn start_due_jobs(&self) -> Result<(), ClusterError> {
        let checkpoints = self.leader.cluster.log().checkpoints();
        for definition in &self.view.definitions {
            let Some((model, _)) = champion(self.catalogue(), &definition.learning) else {
                continue;
            };
            let state = triggers::read(&checkpoints, &model)?;
            let jobs = &self.view.jobs;
            let due =
                triggers::due_job(self.catalogue(), jobs, definition, state.as_ref(), clock::now());
            if let Some(job) = due {
                self.commit_step(&Step::to(job)).await?;
            }
        }
        Ok(())
    }
}

/// Gives every refusal of the values one code, with its faults as the text.
fn describe_refusal(error: RuntimeError) -> ClusterError {
    let error = ClusterError::from(error);
    if error.retryable || error.code == Code::ChangeConflict || error.faults.is_empty() {
        return error;
    }
    ClusterError::new(Code::ChangeInvalid, verdict_config::fault::summary(&error.faults), false)
}

fn jobs_counter(phase: JobPhase) -> metrics::Counter {
    metrics::counter!("verdict_learning_jobs_total", "phase" => phase.to_string())
}
