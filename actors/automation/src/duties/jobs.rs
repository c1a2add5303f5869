//! Duty of every member: to run the learning job that the catalogue assigns to it, and to delete the
//! folders of all others.
//!
//! The catalogue is the only order. So a cancel, a freeze, a move and a crash need no code of their
//! own: the work ends when the assignment does, and dropping it kills the process.

mod work;

use std::path::{Path, PathBuf};
use std::time::Duration;

use verdict_cluster::duty::{Duty, DutyResult, Next, watch_step};
use verdict_config::ObjectKind;
use verdict_config::definition::{JobPhase, LearningJob};
use verdict_consensus::learning::{read_job, read_jobs};
use verdict_consensus::rollouts::{Stamp, is_frozen};
use verdict_consensus::{Catalogue, Log};

use crate::handle::Agent;
use crate::rollouts::compute;

/// Runs this node's job.
pub(crate) struct RunJobs {
    /// The jobs and the freeze at which there was last nothing to run or to delete.
    idle_at: Option<Stamp>,
}

impl Duty for RunJobs {
    type Feature = crate::Automation;
    const NAME: &'static str = "jobs";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self { idle_at: None }
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let (board, catalogue) = (&agent.cluster.jobs, agent.cluster.log().catalogue());
        let is_frozen = is_frozen(&catalogue);
        let stamp = Stamp::of(&catalogue, &[ObjectKind::LearningJob, ObjectKind::Automation]);
        if self.idle_at == Some(stamp) {
            // The interval of the settings may be shorter than the period.
            let is_learning_used = catalogue.of_kind(ObjectKind::Learning).next().is_some();
            return Ok(if is_learning_used { Next::After(board.interval) } else { Next::Change });
        }
        let (node, may_learn, folder) =
            (agent.cluster.node_id(), board.may_learn, board.folder.clone());
        let finding = compute(move || {
            let job =
                read_jobs(&catalogue).into_iter().rfind(|job| may_learn && runs_on(job, node));
            let is_clean = delete_others(&folder, job.as_ref().map(|job| folder_of(&folder, job)));
            (job, is_clean)
        });
        let (job, is_clean) = watch_step(finding).await?;
        let Some(job) = job.filter(|_| !is_frozen) else {
            self.idle_at = is_clean.then_some(stamp);
            return Ok(Next::After(board.interval));
        };
        board.begin(&job.id(), job.attempt);
        let working = async {
            let outcome = work::run(agent, &job, &folder_of(&board.folder, &job)).await;
            board.update(|work| (work.outcome, work.progress.process_id) = (Some(outcome), None));
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = working => {}
            () = until_withdrawn(agent, &job) => {}
        }
        board.update(|work| (work.outcome, work.progress.process_id) = (None, None));
        board.stage("stopped");
        Ok(Next::After(Duration::ZERO))
    }
}

fn runs_on(job: &LearningJob, node: u64) -> bool {
    job.phase == JobPhase::Running && job.node.map(u64::from) == Some(node)
}

/// Returns the folder of an attempt. A later attempt never reads the set of an earlier one.
fn folder_of(root: &Path, job: &LearningJob) -> PathBuf {
    root.join(format!("{}.{}", job.id(), job.attempt))
}

/// Deletes every folder but one. Returns whether that succeeded.
fn delete_others(root: &Path, kept: Option<PathBuf>) -> bool {
    let paths = std::fs::read_dir(root).into_iter().flatten().flatten().map(|entry| entry.path());
    let delete = |path: PathBuf| {
        let deleted = if path.is_dir() {
            std::fs::remove_dir_all(&path)
        } else {
            std::fs::remove_file(&path)
        };
        deleted.inspect_err(
            |error| tracing::warn!(path = %path.display(), %error, "a job's folder stays"),
        )
    };
    paths.filter(|path| Some(path) != kept.as_ref()).map(delete).filter(Result::is_err).count() == 0
}

async fn until_withdrawn(agent: &Agent, job: &LearningJob) {
    let (id, cluster) = (job.id(), &agent.cluster);
    let revision_in = |catalogue: &Catalogue| {
        let mut jobs = catalogue.of_kind(ObjectKind::LearningJob);
        jobs.find(|object| object.id.name.as_str() == id).map(|object| object.revision)
    };
    let mut known = None;
    loop {
        let catalogue = cluster.log().catalogue();
        let revision = Some(revision_in(&catalogue));
        let is_same =
            |now: LearningJob| runs_on(&now, cluster.node_id()) && now.attempt == job.attempt;
        if is_frozen(&catalogue)
            || (revision != known && !read_job(&catalogue, &id).is_some_and(is_same))
        {
            return;
        }
        known = revision;
        tokio::time::sleep(cluster.jobs.interval).await;
    }
}
