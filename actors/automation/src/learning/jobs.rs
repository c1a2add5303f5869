//! Learning jobs as a member sees them: the topic `jobs`, and the reports for people.
//!
//! The node that trains sends nothing by itself. The leader asks it, so a new leader needs no state
//! of the old one.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use verdict_api::{JobList, JobReport, JobSummary, LearningModel};
use verdict_cluster::ClusterError;
use verdict_cluster::topic::{Senders, Topic};
use verdict_config::definition::{JobPhase, LearningDefinition, LearningJob};
use verdict_config::{Code, Fault};
use verdict_consensus::Catalogue;
use verdict_consensus::learning::{champion, read_definitions, read_job, read_jobs, used_today};
use verdict_consensus::rollouts::is_frozen;

use crate::Automation;
use crate::handle::Incoming;
use crate::learning::job_board::{JobWork, NodeWork};
use crate::learning::sets;
use crate::rollouts::compute;

/// The longest wait for a node's state. A silent node must not delay the other jobs.
const STATE_TIMEOUT: Duration = Duration::from_secs(2);

/// The requests about a node's jobs.
#[derive(Serialize, Deserialize)]
pub(crate) enum JobRequest {
    /// Returns the node's share in learning. It has no values of rows.
    State,
}

/// A node's share in learning. It travels as JSON, like the objects that it becomes a part of.
#[derive(Serialize, Deserialize)]
pub(crate) struct JobResponse(#[serde(with = "verdict_cluster::wire::as_json")] NodeWork);

impl Topic for JobRequest {
    type Feature = Automation;
    const NAME: &'static str = "jobs";
    type Response = JobResponse;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<JobResponse, ClusterError> {
        Ok(JobResponse(incoming.cluster.jobs.read()))
    }
}

impl NodeWork {
    /// Returns the work, if it is the present attempt of a job.
    pub(crate) fn of(self, job: &LearningJob) -> Option<JobWork> {
        self.job.filter(|work| work.id == job.id() && work.attempt == job.attempt)
    }
}

/// Converts the fault of a plan.
pub(crate) fn plan_error(fault: Fault) -> ClusterError {
    ClusterError::new(fault.code, fault.message, false)
}

impl Automation {
    /// Returns a member's share in learning, or `None` if it does not respond.
    pub(crate) async fn work_of(&self, node_id: u64) -> Option<NodeWork> {
        if node_id == self.node_id() {
            return Some(self.jobs.read());
        }
        let response =
            tokio::time::timeout(STATE_TIMEOUT, self.request(node_id, &JobRequest::State));
        Some(response.await.ok()?.ok()?.0)
    }

    /// Returns a job, with the progress from its node.
    ///
    /// # Errors
    /// [`Code::ObjectNotFound`].
    pub async fn describe_job(
        &self,
        catalogue: &Catalogue,
        id: &str,
    ) -> Result<JobReport, ClusterError> {
        let job = read_job(catalogue, id).ok_or_else(|| {
            let detail = format!("There is no job {id:?}: GET /v1/learning/jobs lists them.");
            ClusterError::new(Code::ObjectNotFound, detail, false)
        })?;
        let work = match job.node.filter(|_| job.phase == JobPhase::Running) {
            Some(node) => self.work_of(node.into()).await.and_then(|node| node.of(&job)),
            None => None,
        };

        Ok(JobReport { summary: JobSummary::from(&job), progress: work.map(|it| it.progress), job })
    }
}

/// Lists the learning objects and their jobs.
///
/// # Errors
/// [`Code::Internal`].
pub async fn list(catalogue: Arc<Catalogue>) -> Result<JobList, ClusterError> {
    compute(move || {
        let jobs = read_jobs(&catalogue);
        let models = read_definitions(&catalogue).filter_map(|it| describe(&catalogue, &jobs, &it));
        JobList { models: models.collect(), jobs: jobs.iter().map(JobSummary::from).collect() }
    })
    .await
}

pub(super) fn describe(
    catalogue: &Catalogue,
    jobs: &[LearningJob],
    definition: &LearningDefinition,
) -> Option<LearningModel> {
    let (model, now) = (&definition.learning, verdict_supervision::clock::now());
    let manifest = champion(catalogue, model)?.1.manifest;
    let (started, promoted) = used_today(jobs, model, now);
    // The flow or the champion can have changed since the learning object was checked.
    let problem = sets::plan_query(catalogue, definition, &manifest, now).err();
    let frozen = is_frozen(catalogue).then(|| "All jobs and promotions are frozen.".to_owned());
    Some(LearningModel {
        model: model.clone(),
        flow: definition.flow.clone(),
        version: manifest.version,
        jobs_today: [started, definition.budget.jobs_per_day],
        promotions_today: [promoted, definition.budget.promotions_per_day],
        notes: frozen.into_iter().chain(problem.map(|it| it.detail)).collect(),
    })
}
