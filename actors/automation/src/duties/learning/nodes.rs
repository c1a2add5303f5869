//! The steps of a job that depend on the nodes: its assignment, its result, and its move.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;
use verdict_actors::placement::regions_of_flow;
use verdict_cluster::ClusterError;
use verdict_config::Code;
use verdict_config::definition::{JobPhase, JobResult, LearningJob};
use verdict_config::model::ModelObject;
use verdict_consensus::learning::{Step, plan_result};
use verdict_supervision::clock;

use super::Round;
use crate::learning::job_board::{JobOutcome, JobWork, LOG_LINE_BYTES_MAX, LOG_LINES_MAX};
use crate::rollouts::compute;

/// The most assignments of a job. A job that kills its nodes must not visit all of them.
const ATTEMPTS_MAX: u32 = 5;
/// The reason of a queued job for which no node is set up.
pub(super) const NO_NODE: &str =
    "no node that responds may learn: set `node.learning`, or use `verdict dev --learning`";

/// The same for a flow with regions.
pub(super) const NO_NODE_IN_REGIONS: &str =
    "no node that responds in the flow's regions may learn: set `node.learning` on one";

/// The contacts of this leader with the nodes of running jobs.
#[derive(Default)]
pub(super) struct Watch {
    term: u64,
    contacts: BTreeMap<(String, u32), Contact>,
}

#[derive(Clone, Copy)]
struct Contact {
    first: Instant,
    last: Instant,
}

impl Watch {
    /// Returns the next step of a queued or running job. `busy` has the nodes with a job.
    pub(super) async fn step(
        &mut self,
        round: &Round<'_>,
        job: &LearningJob,
        busy: &mut BTreeSet<u16>,
    ) -> Option<Step> {
        match job.phase {
            JobPhase::Queued => assign(round, job, busy).await.map(Step::to),
            JobPhase::Running => self.follow(round, job).await,
            _ => None,
        }
    }

    async fn follow(&mut self, round: &Round<'_>, job: &LearningJob) -> Option<Step> {
        let (cluster, node) = (&round.leader.cluster, job.node?);
        let is_same_term =
            std::mem::replace(&mut self.term, round.leader.term) == round.leader.term;
        let is_running = |(id, attempt): &(String, u32)| {
            let mut jobs = round.agenda.open_jobs.iter();
            jobs.any(|it| it.phase == JobPhase::Running && it.attempt == *attempt && it.id() == *id)
        };
        self.contacts.retain(|key, _| is_same_term && is_running(key));
        let work = cluster.work_of(node.into()).await.and_then(|node| node.of(job));
        let now = Instant::now();
        let contact = self
            .contacts
            .entry((job.id(), job.attempt))
            .or_insert(Contact { first: now, last: now });
        match work {
            Some(JobWork { outcome: Some(outcome), progress, .. }) => {
                match conclude(round, job, outcome).await {
                    Ok(step) => return Some(with_log(step, progress.log)),
                    Err(error) => {
                        tracing::warn!(job = job.id(), %error, "a challenger cannot be fetched")
                    }
                }
            }
            Some(_) => contact.last = now,
            None => {}
        }
        let move_after = cluster.jobs.move_after;
        let time = Duration::from_millis(job.definition.budget.time.0.unsigned_abs());
        let reason = if now - contact.last >= move_after {
            format!("node {node} has not reported for {} ms", move_after.as_millis())
        } else if now - contact.first >= time + move_after {
            format!("node {node} has exceeded the job's time")
        } else {
            return None;
        };
        // Each check of a held job is an attempt too.
        let phase = if job.attempt < ATTEMPTS_MAX {
            JobPhase::Queued
        } else if job.bad_data().is_some() {
            JobPhase::Held
        } else {
            JobPhase::Failed
        };
        Some(Step::to(job.moved(phase, reason, clock::now())))
    }
}

/// Gives a job to a free node of its flow's regions that may learn. It avoids the node of the last
/// attempt, then the leader, then voters, because their delays cost the most.
async fn assign(
    round: &Round<'_>,
    job: &LearningJob,
    busy: &mut BTreeSet<u16>,
) -> Option<LearningJob> {
    let cluster = &round.leader.cluster;
    let regions = regions_of_flow(round.catalogue(), &job.definition.flow).unwrap_or_default();
    let serving = cluster.placement().serving(&regions);
    let members = round.leader.status.peers.iter().map(|peer| &peer.member);
    let members: Vec<_> = members.filter(|member| serving.contains(&member.node_id)).collect();
    let offers = join_all(members.into_iter().map(async |member| {
        let node = u16::try_from(member.node_id).ok()?;
        let rank = (job.node == Some(node), member.node_id == cluster.node_id(), member.voter);
        cluster.work_of(member.node_id).await?.may_learn.then_some((rank, node))
    }));
    let offers: Vec<_> = offers.await.into_iter().flatten().collect();
    let Some((_, node)) = offers.iter().filter(|(_, node)| !busy.contains(node)).min() else {
        let reason = match (offers.is_empty(), regions.is_empty()) {
            (true, true) => NO_NODE,
            (true, false) => NO_NODE_IN_REGIONS,
            (false, _) => "every node that may learn has a job",
        };
        return (job.last.reason != reason)
            .then(|| job.moved(JobPhase::Queued, reason, clock::now()));
    };
    busy.insert(*node);
    let next = job.moved(JobPhase::Running, format!("node {node} trains"), clock::now());
    Some(LearningJob { node: Some(*node), attempt: job.attempt.saturating_add(1), ..next })
}

async fn conclude(
    round: &Round<'_>,
    job: &LearningJob,
    outcome: JobOutcome,
) -> Result<Step, ClusterError> {
    let result = match outcome {
        JobOutcome::Done(result) => *result,
        JobOutcome::Stopped(phase, reason) => {
            // A node can end a job, but not move it forward.
            let phase = if phase == JobPhase::Rejected { phase } else { JobPhase::Failed };
            return Ok(Step::to(job.moved(phase, reason, clock::now())));
        }
    };
    let model = fetch_challenger(round, job, &result).await?;
    Ok(plan_result(round.catalogue(), job, result, model.as_ref(), clock::now()))
}

/// Describes the challenger from its own files, if its report has no failure.
async fn fetch_challenger(
    round: &Round<'_>,
    job: &LearningJob,
    result: &JobResult,
) -> Result<Option<ModelObject>, ClusterError> {
    let has_passed = result.report.checks.iter().chain(&result.report.gates).all(|it| it.passed);
    let Some(hash) = result.content_hash.clone().filter(|_| has_passed && job.rebuild.is_none())
    else {
        return Ok(None);
    };
    let files = round.runtime.models().model_files(hash).await?;
    let model = compute(move || ModelObject::describe(&files)).await?;
    model.map(Some).map_err(|detail| ClusterError::new(Code::ModelInvalid, detail, false))
}

fn with_log(mut step: Step, mut log: Vec<String>) -> Step {
    log.truncate(LOG_LINES_MAX);
    log.iter_mut().for_each(|line| line.truncate(line.floor_char_boundary(LOG_LINE_BYTES_MAX)));
    step.job.log = log;
    step
}
