//! Errors of change sets and of the log.

use std::path::Path;

use verdict_config::{Code, Faults, ObjectId};

use crate::command::EnvelopeError;
use crate::digest::ContentHash;
use crate::proof::Denied;

/// An object that another change modified first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conflict {
    /// The object.
    pub object: ObjectId,
    /// The revision that the change expected, or `None` for a conflict of interfaces.
    pub expected_revision: Option<u64>,
    /// The revision of the object's last change, or 0 if it does not exist.
    pub found_revision: u64,
    /// The description of the conflict, in a sentence.
    pub message: String,
}

/// The reason for rejecting a change set. No part of the change set was applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeRejected {
    /// Objects changed after the author read them. Contains every conflict.
    #[error("another change came first on {} object(s)", .0.len())]
    Conflict(Vec<Conflict>),
    /// The `request_id` belongs to another change set that was already applied.
    #[error("request_id {request_id:?} was used at revision {revision} with another change set")]
    RequestIdConflict {
        /// The id.
        request_id: String,
        /// The revision of that change set.
        revision: u64,
    },
    /// The `request_id` was applied more than 24 h ago.
    #[error("request_id {request_id:?} has expired: it was applied more than 24 h ago")]
    TooOld {
        /// The id.
        request_id: String,
    },
    /// The change set or the resulting catalogue is invalid. Contains every fault.
    #[error(fmt = verdict_config::write_summary)]
    Invalid(Faults),
    /// The values of the revision are no longer retained, or the revision does not exist yet.
    #[error("revision {revision} is not retained; {oldest} to {newest} are")]
    NotRetained {
        /// The requested revision.
        revision: u64,
        /// The oldest revision that can be restored.
        oldest: u64,
        /// The newest revision.
        newest: u64,
    },
    /// The revision was made by the cluster that this one was restored or recovered from, after the
    /// restored state.
    #[error(
        "revision {revision} was not made in this cluster, which was restored from revision {after} \
         and continues at {from}"
    )]
    ForeignRevision {
        /// The requested revision.
        revision: u64,
        /// The revision of the restored state.
        after: u64,
        /// The revision at which this cluster continued.
        from: u64,
    },
}

impl ChangeRejected {
    /// Returns the stable error code.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::Conflict(_) => Code::ChangeConflict,
            Self::RequestIdConflict { .. } => Code::RequestIdConflict,
            Self::TooOld { .. } => Code::ChangeTooOld,
            Self::Invalid(_) => Code::ChangeInvalid,
            Self::NotRetained { .. } => Code::RevisionNotRetained,
            Self::ForeignRevision { .. } => Code::RevisionForeign,
        }
    }
}

/// The text that `plain_io_error` writes for a full disk, and its ending that does not apply to a
/// stopped node.
const DISK_FULL: &str = "the disk is full";
const TRY_AGAIN: &str = "; free space and try again";

/// The system's texts for `ENOSPC`, `EDQUOT` and `EFBIG`, in lower case.
const NO_ROOM: [&str; 3] = ["no space left on device", "quota exceeded", "file too large"];

/// Returns whether the text of a failure names a lack of space. The stores keep only such texts.
#[must_use]
pub fn is_disk_full(failure: &str) -> bool {
    // The advice mentions a full disk, whatever the cause.
    let failure = failure.replace(Code::StorageFailed.advice(), "").to_ascii_lowercase();
    failure.contains(DISK_FULL) || NO_ROOM.iter().any(|text| failure.contains(text))
}

/// Adds the remedy to a disk failure. A node whose disk failed accepts no changes or records until
/// its next start, because the state of its open files is unknown.
#[must_use]
pub fn disk_failure(failure: &str) -> String {
    let remedy = if is_disk_full(failure) {
        "free space, and the node restarts by itself"
    } else {
        "check the disk, then restart the node"
    };
    let failure = verdict_config::error_messages::without_numbers(failure.replace(TRY_AGAIN, ""));
    format!("{failure}; {remedy}")
}

/// The error of a failed proposal.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// The change set was rejected. Nothing changed, and the same proposal would be rejected again.
    #[error(transparent)]
    Refused(#[from] ChangeRejected),
    /// Too many proposals are queued. Nothing changed; try again.
    #[error("too many changes wait: try again later")]
    Overloaded,
    /// The log is closing. Nothing changed.
    #[error("the node is shutting down")]
    Draining,
    /// A write or sync failed. Whether the change was applied is unknown until the log is opened
    /// again. The log accepts no more changes.
    #[error("the log cannot be written: {0}")]
    Storage(String),
    /// No leader could be reached. Nothing changed; try again.
    #[error("the cluster has no leader that can be reached")]
    NoLeader,
    /// The leader's clock is in doubt. Nothing changed.
    #[error("the clock of the node that leads is in doubt: it stamps no change")]
    ClockDoubtful,
    /// The leader was lost, or the deadline passed, after the change was sent. Whether the change
    /// was applied is unknown. A retry with the same `request_id` applies it at most once.
    #[error("the change may or may not have been applied")]
    OutcomeUnknown,
    /// The leader found no proof that the author may make the change. Nothing changed.
    #[error(transparent)]
    Denied(#[from] Denied),
}

impl ProposeError {
    /// Returns the stable error code.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::Refused(refused) => refused.code(),
            Self::Overloaded => Code::Overloaded,
            Self::Draining => Code::Draining,
            Self::Storage(_) => Code::StorageFailed,
            Self::NoLeader => Code::NoLeader,
            Self::ClockDoubtful => Code::ClockDoubtful,
            Self::OutcomeUnknown => Code::OutcomeUnknown,
            Self::Denied(denied) => denied.code,
        }
    }

    /// Returns whether the same proposal may succeed later.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        matches!(
            self,
            Self::Overloaded
                | Self::Draining
                | Self::NoLeader
                | Self::ClockDoubtful
                | Self::OutcomeUnknown
        )
    }
}

/// The error of a failed linearizable read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No leader with a majority could be reached in time.
    #[error("the cluster has no leader that can be reached")]
    NoLeader,
    /// The log is closing or has failed.
    #[error("the log is closed: {0}")]
    Closed(String),
}

impl ReadError {
    /// Returns the stable error code.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::NoLeader => Code::NoLeader,
            Self::Closed(_) => Code::Draining,
        }
    }
}

/// The error of a log that cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// A file is corrupted where it held acknowledged changes.
    #[error("{file} is damaged at byte {offset}: {detail}")]
    Damaged {
        /// The file's path.
        file: String,
        /// The position in the file in bytes.
        offset: u64,
        /// The expected and the found data.
        detail: String,
    },
    /// A newer program wrote the folder.
    #[error("{folder} has format {found}; this program knows formats up to {known}")]
    Newer {
        /// The folder.
        folder: String,
        /// The format of the folder.
        found: u32,
        /// The newest known format.
        known: u32,
    },
    /// The file is intact, but another version of the program wrote it and this one cannot read it.
    #[error("{file} is whole, but this program cannot read it: {detail}")]
    Unknown {
        /// The file's path.
        file: String,
        /// The part that cannot be read.
        detail: String,
    },
    /// The only log is one of a program before clusters existed.
    #[error("{0} is the log of a program before clusters existed, which this program cannot read")]
    Obsolete(String),
    /// Another process uses the folder.
    #[error("{0} is in use by another process: stop it first")]
    Locked(String),
    /// Acknowledged entries or a cast vote are missing.
    #[error("{folder}: {detail}")]
    Gap {
        /// The folder.
        folder: String,
        /// The missing data.
        detail: String,
    },
    /// The folder belongs to another node or cluster.
    #[error("{folder}: {detail}")]
    Foreign {
        /// The folder.
        folder: String,
        /// The expected and the found owner.
        detail: String,
    },
    /// Raft could not be started.
    #[error("the log cannot be started: {0}")]
    Start(String),
    /// The operating system returned an error.
    #[error("{file}: {}", verdict_config::error_messages::plain_io_error(.source))]
    Io {
        /// The path.
        file: String,
        /// The error.
        source: std::io::Error,
    },
}

impl LogError {
    /// Returns the stable error code.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::Damaged { .. } => Code::StateDamaged,
            Self::Newer { .. } | Self::Unknown { .. } => Code::StateVersion,
            Self::Obsolete(_) => Code::StateObsolete,
            Self::Locked(_) => Code::StateLocked,
            Self::Gap { .. } => Code::StateGap,
            Self::Foreign { .. } => Code::StateForeign,
            Self::Start(_) => Code::Internal,
            Self::Io { .. } => Code::StorageFailed,
        }
    }
}

/// The reason why stored bytes cannot be read. Only corrupted bytes may be replaced or set aside.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unreadable {
    /// The bytes are corrupted.
    #[error("{0}")]
    Damaged(String),
    /// The bytes are intact, and a newer program wrote them.
    #[error("version {found} is newer than {known}, the newest this program knows")]
    Newer { found: u16, known: u16 },
    /// The bytes are intact, but their contents are unknown to this program.
    #[error("{0}")]
    Unknown(String),
}

impl From<EnvelopeError> for Unreadable {
    /// Converts an error for bytes whose checksum matches.
    fn from(error: EnvelopeError) -> Self {
        match error {
            EnvelopeError::Newer { found, known } if found > known => Self::Newer { found, known },
            other => Self::Unknown(other.to_string()),
        }
    }
}

impl Unreadable {
    /// Converts the reason to an error for a file.
    pub fn into_log_error(self, path: &Path) -> LogError {
        let file = path.display().to_string();
        match self {
            Self::Damaged(detail) => LogError::Damaged { file, offset: 0, detail },
            Self::Newer { found, known } => {
                LogError::Newer { folder: file, found: found.into(), known: known.into() }
            }
            Self::Unknown(detail) => LogError::Unknown { file, detail },
        }
    }
}

/// The first 16 bytes of a hash, which are enough to distinguish request ids.
pub type ShortHash = [u8; 16];

/// Returns the short hash of a request id.
pub fn short_hash(text: &str) -> ShortHash {
    let hash = ContentHash::of(text.as_bytes()).0;
    let mut short = [0; 16];
    short.copy_from_slice(&hash[..16]);
    short
}
