//! The input of a job's process, and its events.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use verdict_config::definition::{LearningMethod, LearningReport};
use verdict_engines::ModelFiles;
use verdict_learning::Task;
use verdict_learning::set::TrainingSet;

/// The limits of one process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// Elapsed time since the start of this process. A caller that restarts a job passes the rest.
    pub time: Duration,
    /// Memory in use, in MiB. Reserved address space does not count.
    pub memory_mib: u64,
    /// Size of all files in the job's folder, in MiB.
    pub disk_mib: u64,
    /// Threads that compute; 0 counts as 1.
    pub threads: u32,
}

impl Limits {
    pub(crate) const fn memory_bytes(&self) -> u64 {
        self.memory_mib.saturating_mul(1 << 20)
    }

    pub(crate) const fn disk_bytes(&self) -> u64 {
        self.disk_mib.saturating_mul(1 << 20)
    }
}

/// Everything that a job's process needs. It has no `Debug`, because it holds a key and rows.
#[derive(Clone, Serialize, Deserialize)]
pub struct Order {
    /// The definition and the seed of the training.
    pub task: Task,
    /// The model that serves now.
    pub champion: ModelFiles,
    /// The rows. They reach the process through a pipe, never through a file.
    pub set: TrainingSet,
    /// The job's own folder. The process writes only to `checkpoints` in it; the caller removes it.
    pub folder: PathBuf,
    /// The key of the checkpoints. A job resumes only with the same key, task, champion and set.
    pub checkpoint_key: [u8; 32],
    /// The limits.
    pub limits: Limits,
}

/// An event of a running job.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Event {
    /// A stage begins, such as `growing trees`.
    Stage(String),
    /// Progress within the stage, about ten times a second at most.
    Progress {
        /// Completed steps.
        done: u64,
        /// The most steps. Early stopping may end the stage sooner.
        total: u64,
    },
    /// A sentence for the job's log.
    Note(String),
    /// The process has loaded a checkpoint of an earlier one. It occurs at most once.
    Resumed,
    /// The last event.
    Finished(Box<Output>),
}

/// The result of a job.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Output {
    /// The method that ran.
    pub method: LearningMethod,
    /// The checks and gates.
    pub report: LearningReport,
    /// Reasons to distrust the labels. If there are any, nothing was trained.
    pub suspicions: Vec<String>,
    /// The challenger, if it passed every check and gate.
    pub model: Option<ModelFiles>,
}
