//! The state of this node's learning job, which the leader and the reports read.

use std::path::PathBuf;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use verdict_api::JobProgress;
use verdict_config::definition::{JobPhase, JobResult};
use verdict_config::settings::Settings;

/// The most lines of a job's log. The catalogue stores them with the result.
pub(crate) const LOG_LINES_MAX: usize = 40;
/// The longest line in bytes.
pub(crate) const LOG_LINE_BYTES_MAX: usize = 240;

/// The end of a job's work on a node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum JobOutcome {
    /// The job has a report. A challenger is in this node's blob store.
    Done(Box<JobResult>),
    /// The job ends without a report, in this phase and for this reason.
    Stopped(JobPhase, String),
}

/// One attempt of a job.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct JobWork {
    pub(crate) id: String,
    pub(crate) attempt: u32,
    pub(crate) progress: JobProgress,
    pub(crate) outcome: Option<JobOutcome>,
}

/// A node's share in learning.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct NodeWork {
    /// The setting `node.learning`.
    pub(crate) may_learn: bool,
    pub(crate) job: Option<JobWork>,
}

/// The settings of learning, and the job in progress. A node runs one job at a time.
#[derive(Debug)]
pub(crate) struct JobBoard {
    pub(crate) may_learn: bool,
    /// The folder with one folder for each job.
    pub(crate) folder: PathBuf,
    pub(crate) interval: Duration,
    pub(crate) move_after: Duration,
    job: Mutex<Option<JobWork>>,
}

impl JobBoard {
    pub(crate) fn new(settings: &Settings) -> Self {
        Self {
            may_learn: settings.node.learning,
            folder: PathBuf::from(&settings.node.data_dir).join("learning"),
            interval: Duration::from_millis(settings.learning.interval_ms),
            move_after: Duration::from_millis(settings.learning.move_after_ms),
            job: Mutex::new(None),
        }
    }

    pub(crate) fn read(&self) -> NodeWork {
        NodeWork { may_learn: self.may_learn, job: self.job.lock().clone() }
    }

    /// Begins an attempt. The log of the same attempt goes on, as after a freeze.
    pub(crate) fn begin(&self, id: &str, attempt: u32) {
        let mut job = self.job.lock();
        let known = job.take().filter(|it| it.id == id && it.attempt == attempt);
        let log = known.map(|it| it.progress.log).unwrap_or_default();
        let progress = JobProgress { log, ..JobProgress::default() };
        *job = Some(JobWork { id: id.to_owned(), attempt, progress, outcome: None });
    }

    pub(crate) fn update(&self, edit: impl FnOnce(&mut JobWork)) {
        self.job.lock().iter_mut().next().map(edit);
    }

    /// Begins a stage, and logs it.
    pub(crate) fn stage(&self, stage: &str) {
        self.log(stage);
        let stage = stage[..stage.floor_char_boundary(LOG_LINE_BYTES_MAX)].to_owned();
        self.update(|job| {
            (job.progress.stage, job.progress.done, job.progress.total) = (stage, 0, 0)
        });
    }

    /// Adds a line to the log, unless it repeats the last one.
    pub(crate) fn log(&self, text: &str) {
        let mut line = format!("{} {text}", verdict_supervision::clock::now());
        line.truncate(line.floor_char_boundary(LOG_LINE_BYTES_MAX));
        self.update(|job| {
            let log = &mut job.progress.log;
            let message = |line: &str| line.split_once(' ').map(|(_, text)| text.to_owned());
            if log.last().is_none_or(|last| message(last) != message(&line)) {
                tracing::info!(job = job.id, text, "a learning job reports");
                log.push(line);
                log.drain(..log.len().saturating_sub(LOG_LINES_MAX));
            }
        });
    }
}
