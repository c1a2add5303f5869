//! Duty of the leader: to start learning jobs, to give them nodes, and to take their results to a
//! rollout.
//!
//! `verdict_consensus::learning` has the policy. This duty adds what the nodes report, and the time.

mod alerts;
mod erasures;
mod nodes;
mod starts;

use std::sync::Arc;
use std::time::Duration;

use verdict_actors::{Handle, Proposal, RuntimeError};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next, report_failed_step};
use verdict_config::definition::{JobPhase, LEARNING_AUTHOR, LearningJob};
use verdict_config::{Code, ObjectKind};
use verdict_consensus::command::WHY_BYTES_MAX;
use verdict_consensus::learning::{
    Agenda, Step, ValidationEnd, next_step, plan_clean_up, validations_in_use,
};
use verdict_consensus::rollouts::is_frozen;
use verdict_consensus::{Author, Catalogue, Change, ChangeSet, Log};
use verdict_supervision::clock;

use crate::handle::{Agent, Leader};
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
    starts: starts::Starts,
    agenda: Agenda,
    validations: Vec<ValidationEnd>,
    /// The revision that the agenda and the validations belong to.
    revision: u64,
}

/// One round of the duty.
struct Round<'a> {
    leader: &'a Leader,
    runtime: &'a Handle,
    agenda: &'a Agenda,
}

impl LeaderDuty for ControlJobs {
    type Feature = crate::Automation;
    const NAME: &'static str = "learning";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(agent: &Agent) -> Self {
        // An alert on an increase needs the series before its first event.
        ENDS.into_iter().for_each(|phase| jobs_counter(phase).increment(0));
        Self {
            runtime: agent.runtime.clone(),
            nodes: nodes::Watch::default(),
            erasures: erasures::Count::default(),
            starts: starts::Starts::default(),
            agenda: Agenda::default(),
            validations: Vec::new(),
            revision: 0,
        }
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
        self.follow(catalogue).await?;

        let agenda = &self.agenda;
        let round = Round { leader, runtime: &self.runtime, agenda };
        alerts::update(&round, &self.validations).await?;
        if is_frozen(&leader.catalogue) {
            self.nodes = nodes::Watch::default();
            return next;
        }
        let running = agenda.open_jobs.iter().filter(|job| job.phase == JobPhase::Running);
        let mut busy = running.filter_map(|job| job.node).collect();
        for job in &agenda.open_jobs {
            let step = match next_step(&leader.catalogue, &agenda.jobs, job, clock::now()) {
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
        self.starts.start_due_jobs(&round).await?;
        if agenda.has_old_job {
            let deletions = plan_clean_up(&leader.catalogue, &agenda.jobs);
            round.commit(deletions, "an old job is deleted".to_owned()).await?;
        }
        next
    }
}

impl ControlJobs {
    /// Reads what a new revision has changed.
    async fn follow(&mut self, catalogue: Arc<Catalogue>) -> Result<(), ClusterError> {
        let revision = catalogue.revision();
        if self.revision == revision {
            return Ok(());
        }

        if !self.agenda.is_current(&catalogue) {
            let catalogue = Arc::clone(&catalogue);
            self.agenda = compute(move || Agenda::read(&catalogue)).await?;
            self.starts = starts::Starts::default();
        }
        self.validations = compute(move || validations_in_use(&catalogue)).await?;
        self.revision = revision;
        Ok(())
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
