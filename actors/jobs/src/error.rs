//! The ways in which a job's process ends without a result.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use verdict_config::Code;

use crate::order::Limits;

/// SIGHUP, SIGINT, SIGQUIT, SIGKILL and SIGTERM: the signals that a process does not cause itself.
const OUTSIDE_SIGNALS: [i32; 5] = [1, 2, 3, 9, 15];
/// The signal for a file beyond the limit of its size. Linux and macOS use the same number.
const SIGXFSZ: i32 = 25;

/// The reason why a job's process ended without a result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JobError {
    /// A signal with this number came from outside. The caller may start the job again.
    #[error("signal {0} ended the job's process")]
    Killed(i32),
    /// The job reached a limit. The text names the key of `budget` to raise.
    #[error("{0}")]
    Limit(String),
    /// The training failed, or the process could not run.
    #[error("{detail}")]
    Failed {
        /// The stable code.
        code: Code,
        /// The cause, in a sentence.
        detail: String,
    },
}

impl JobError {
    /// Returns the stable code.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::Killed(_) => Code::JobState,
            Self::Limit(_) => Code::JobLimit,
            Self::Failed { code, .. } => *code,
        }
    }

    /// Returns whether another start with the same order can succeed.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        matches!(self, Self::Killed(_))
    }

    pub(crate) fn internal(detail: impl Into<String>) -> Self {
        Self::Failed { code: Code::Internal, detail: detail.into() }
    }

    /// Returns the error of a process that ended without a last message.
    pub(crate) fn from_exit(status: ExitStatus, limits: &Limits) -> Self {
        let mut resources = [Resource::Time, Resource::Memory, Resource::Disk].into_iter();
        let exhausted = resources.find(|resource| status.code() == Some(resource.exit_status()));
        match (exhausted, status.signal()) {
            (Some(resource), _) => resource.error(limits),
            (None, Some(SIGXFSZ)) => Resource::Disk.error(limits),
            (None, Some(signal)) if OUTSIDE_SIGNALS.contains(&signal) => Self::Killed(signal),
            (None, _) => {
                Self::internal(format!("the job's process ended without a result ({status})"))
            }
        }
    }
}

/// A resource with a limit.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Resource {
    Time = 10,
    Memory = 11,
    Disk = 12,
}

impl Resource {
    /// Returns the exit status of a worker that has exhausted this resource. Any thread can exit at
    /// once, while a message might wait for a full pipe.
    pub(crate) const fn exit_status(self) -> i32 {
        self as i32
    }

    pub(crate) fn error(self, limits: &Limits) -> JobError {
        let (need, key) = match self {
            Self::Time => (format!("{:.1} s", limits.time.as_secs_f64()), "time"),
            Self::Memory => (format!("{} MiB of memory", limits.memory_mib), "memory_mib"),
            Self::Disk => (format!("{} MiB of disk space", limits.disk_mib), "disk_mib"),
        };
        JobError::Limit(format!(
            "the job needs more than {need}: raise `budget.{key}`, or take fewer rows"
        ))
    }
}
