//! The work of one attempt: the set, the process, and the challenger's way into the blob store.

use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::Instant;
use verdict_blobs::Files;
use verdict_cluster::ClusterError;
use verdict_config::Code;
use verdict_config::definition::{JobPhase, JobResult, LearningJob, Lineage, SetQuery};
use verdict_config::model::ModelManifest;
use verdict_consensus::Log;
use verdict_consensus::learning::{model_with_hash, read_lineage};
use verdict_jobs::{Event, JobError, JobProcess, Limits, Order, Output};
use verdict_learning::set::TrainingSet;
use verdict_sets::TrainingSets;

use crate::handle::Agent;
use crate::learning::job_board::{JobBoard, JobOutcome};
use crate::learning::lineage::units::{UNITS_FILE, Units};
use crate::learning::{attempt, sets};

/// The most starts of the process in one attempt.
const STARTS_MAX: u32 = 5;
/// The command of the program that runs a job.
const WORKER: &str = "learning-worker";

/// Does the work of an attempt, within its time.
pub(super) async fn run(agent: &Agent, job: &LearningJob, folder: &Path) -> JobOutcome {
    let (board, time) = (&agent.cluster.jobs, job.definition.budget.time);
    let deadline = Instant::now() + Duration::from_millis(time.0.unsigned_abs());
    let catalogue = agent.cluster.log().catalogue();
    let original = job.rebuild.as_ref().and_then(|hash| read_lineage(&catalogue, hash));
    let attempt = Attempt { agent, board, job, folder, original, deadline };
    let result = tokio::time::timeout_at(deadline, attempt.run()).await.unwrap_or_else(|_| {
        let detail = format!("the job has used its time of {time}: raise `budget.time`");
        Err(ClusterError::new(Code::JobLimit, detail, false))
    });
    result.unwrap_or_else(|error| {
        let reason = format!("{} {error}", error.code);
        board.log(&reason);
        JobOutcome::Stopped(JobPhase::Failed, reason)
    })
}

struct Attempt<'a> {
    agent: &'a Agent,
    board: &'a JobBoard,
    job: &'a LearningJob,
    folder: &'a Path,
    /// The version that a rebuild repeats.
    original: Option<Lineage>,
    deadline: Instant,
}

impl Attempt<'_> {
    async fn run(&self) -> Result<JobOutcome, ClusterError> {
        let parent = model_with_hash(&self.agent.cluster.log().catalogue(), &self.job.parent);
        let gone = || ClusterError::new(Code::ModelNotFound, "the champion was deleted", false);
        let manifest = parent.ok_or_else(gone)?.1.manifest;
        // The deadline bounds this loop.
        loop {
            let set = self.obtain_set(&manifest).await?;
            if let Some(outcome) = self.refuse(&set) {
                return Ok(outcome);
            }
            let units = Units::of_set(&set);
            let cause = tokio::select! {
                biased;
                cause = self.until_outdated(&set, &units, &manifest) => cause,
                output = self.train(&set) => return self.register(output?, &set, &units).await,
            };
            self.board.log(&format!("{cause}: the set and the checkpoints are deleted"));
            self.delete_folder().await?;
            tokio::time::sleep(self.board.interval).await;
        }
    }

    fn query(&self, champion: &ModelManifest) -> Result<SetQuery, ClusterError> {
        if let Some(original) = &self.original {
            return Ok(original.manifest.query.clone());
        }
        let catalogue = self.agent.cluster.log().catalogue();
        sets::plan_query(&catalogue, &self.job.definition, champion, self.job.as_of)
    }

    /// Reads the stored set, or builds it. After `learning.move_after_ms` it goes on without members
    /// that are away.
    async fn obtain_set(&self, champion: &ModelManifest) -> Result<TrainingSet, ClusterError> {
        self.board.stage("building the set");
        let began = Instant::now();
        loop {
            let allows_gaps = began.elapsed() >= self.board.move_after;
            match self.try_set(&self.query(champion)?, allows_gaps).await {
                Err(error) if error.retryable => self.board.log(&format!("waiting: {error}")),
                result => return result,
            }
            tokio::time::sleep(self.board.interval).await;
        }
    }

    async fn try_set(
        &self,
        query: &SetQuery,
        allows_gaps: bool,
    ) -> Result<TrainingSet, ClusterError> {
        let stored = sets::load(self.agent, self.folder).await?;
        if let Some(set) = stored.filter(|set| verdict_sets::is_set_of(set, query)) {
            self.board.log(&format!("the stored set has {} rows", set.manifest.rows));
            return Ok(set);
        }
        // Checkpoints of another set may have learnt from an erased unit.
        self.delete_folder().await?;
        let set = sets::gather(self.agent, &self.job.id(), query, allows_gaps).await?;
        let bytes_max = self.job.definition.budget.disk_mib.saturating_mul(1 << 20);
        sets::store(self.agent, self.folder, &set, bytes_max).await?;
        self.board.log(&format!("the set has {} rows", set.manifest.rows));
        Ok(set)
    }

    async fn delete_folder(&self) -> Result<(), ClusterError> {
        match tokio::fs::remove_dir_all(self.folder).await {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                let detail = format!("{} cannot be deleted: {error}", self.folder.display());
                Err(ClusterError::new(Code::Internal, detail, false))
            }
            _ => Ok(()),
        }
    }

    /// Returns the end of a job whose set is not worth a training.
    fn refuse(&self, set: &TrainingSet) -> Option<JobOutcome> {
        if let Some(original) = &self.original {
            let (then, now) = (original.manifest.rows, set.manifest.rows);
            let reason = format!(
                "{} the journals no longer give the same set: it had {then} rows, and has {now}. \
                 Units were erased, records have expired, or a node is away",
                Code::RebuildRefused
            );
            let is_same = original.manifest.content_hash == set.manifest.content_hash;
            return (!is_same).then_some(JobOutcome::Stopped(JobPhase::Failed, reason));
        }
        Some(JobOutcome::Stopped(JobPhase::Rejected, attempt::refusal(self.job, set)?))
    }

    /// Waits until the set has an erased unit, or the flow or a quarantine asks for other rows.
    async fn until_outdated(
        &self,
        set: &TrainingSet,
        units: &Units,
        champion: &ModelManifest,
    ) -> &'static str {
        let (as_of, mut checked) = (set.manifest.query.as_of, 0);
        loop {
            let erased = TrainingSets::new(&self.agent.runtime).erased_since(as_of);
            if erased.iter().any(|(unit, at)| *at >= as_of && units.rows_of(*unit) > 0) {
                return "a unit of the set was erased";
            }
            let revision = self.agent.cluster.log().catalogue().revision();
            let is_new = std::mem::replace(&mut checked, revision) != revision;
            if is_new
                && !self.query(champion).is_ok_and(|query| verdict_sets::is_set_of(set, &query))
            {
                return "the flow, its label or the quarantines have changed";
            }
            tokio::time::sleep(self.board.interval).await;
        }
    }

    /// Runs the process, and starts it again if something else kills it.
    async fn train(&self, set: &TrainingSet) -> Result<Output, ClusterError> {
        let champion = self.agent.runtime.models().model_files(self.job.parent.clone()).await?;
        let mut starts = 0;
        loop {
            starts += 1;
            match self.run_process(self.order(set, &champion)).await {
                Err(error @ JobError::Killed(..)) if starts < STARTS_MAX => {
                    metrics::counter!("verdict_learning_restarts_total").increment(1);
                    self.board.log(&format!("{error}; the job starts a new one"));
                }
                result => {
                    return result
                        .map_err(|it| ClusterError::new(it.code(), it.to_string(), false));
                }
            }
        }
    }

    fn order(&self, set: &TrainingSet, champion: &Files) -> Order {
        let (job, budget) = (self.job, &self.job.definition.budget);
        let task = attempt::task(&self.agent.cluster.log().catalogue(), job, &set.manifest.query);
        let limits = Limits {
            // The attempt's own deadline comes first, and names the budget.
            time: self.deadline.saturating_duration_since(Instant::now()) + self.board.interval,
            memory_mib: budget.memory_mib,
            disk_mib: budget.disk_mib,
            threads: budget.threads,
        };
        let checkpoint_key = sets::checkpoint_key(self.agent, &job.id());
        let (champion, set, folder) = (champion.clone(), set.clone(), self.folder.to_owned());
        Order { task, champion, set, folder, checkpoint_key, limits }
    }

    async fn run_process(&self, order: Order) -> Result<Output, JobError> {
        let mut process = JobProcess::start(&program(), &[WORKER], order).await?;
        self.board.update(|work| work.progress.process_id = Some(process.id()));
        self.board.stage("starting the process");
        loop {
            match process.next().await? {
                Event::Stage(stage) => self.board.stage(&stage),
                Event::Progress { done, total } => {
                    self.board
                        .update(|work| (work.progress.done, work.progress.total) = (done, total));
                }
                Event::Note(note) => self.board.log(&note),
                Event::Resumed => self.board.log("resumed from a checkpoint"),
                Event::Finished(output) => return Ok(*output),
            }
        }
    }

    /// Puts the challenger into the blob store, where the leader fetches it.
    async fn register(
        &self,
        output: Output,
        set: &TrainingSet,
        units: &Units,
    ) -> Result<JobOutcome, ClusterError> {
        let Output { method, report, suspicions, model } = output;
        let mut content_hash = None;
        if let Some(mut files) = model {
            self.board.stage("storing the challenger");
            files.insert(UNITS_FILE.to_owned(), units.to_bytes());
            content_hash = Some(self.agent.runtime.models().stage_model(files).await?.content_hash);
        }
        let (manifest, program) = (set.manifest.clone(), env!("CARGO_PKG_VERSION").to_owned());
        let result = JobResult { manifest, method, program, report, suspicions, content_hash };
        Ok(JobOutcome::Done(Box::new(result)))
    }
}

/// Returns this process's own program. On Linux that holds also after an upgrade has replaced the file.
fn program() -> PathBuf {
    let file = std::env::current_exe().ok().filter(|path| path.is_file());
    file.unwrap_or_else(|| PathBuf::from("/proc/self/exe"))
}
