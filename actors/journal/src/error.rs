//! Errors of the journal.

use verdict_config::Code;
use verdict_disk::StateError;

/// Error of the journal.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JournalError {
    /// The disk failed a write or a sync. The journal accepts no more writes until it is reopened.
    #[error("the journal cannot be written: {0}")]
    Failed(String),
    /// The disk is too slow.
    #[error("the disk is too slow for the journal: try again later")]
    Overloaded,
    /// The journal was drained.
    #[error("the journal is closed: the node is shutting down")]
    Closed,
    /// A record, an index or a key file is corrupted.
    #[error("{file} is damaged at byte {offset}: {detail}")]
    Corrupted {
        /// The file's path.
        file: String,
        /// Offset of the corruption.
        offset: u64,
        /// The expected and the found content.
        detail: String,
    },
    /// The folder was written by a newer program.
    #[error("{folder} has format {found}; this program knows formats up to {known}")]
    Newer {
        /// The folder.
        folder: String,
        /// Its format.
        found: u32,
        /// The newest known format.
        known: u32,
    },
    /// Another process uses the folder.
    #[error("{0} is in use by another process: stop it first")]
    Locked(String),
    /// A record or reported outcome is larger than the journal's limit.
    #[error("{what} of {bytes} bytes is more than the limit of {limit}")]
    TooLarge {
        /// Kind of the data.
        what: &'static str,
        /// Its size.
        bytes: usize,
        /// The limit.
        limit: usize,
    },
    /// The cursor does not come from this journal.
    #[error("the cursor cannot be read: send `next` of the page before, unchanged")]
    Cursor,
    /// A file that only the archive has cannot be read.
    #[error("{file} cannot be read from the archive: {detail}")]
    Archive {
        /// The file's name.
        file: String,
        /// The reason.
        detail: String,
    },
    /// A search names a unit, and the cluster has no key of units yet.
    #[error("the cluster has no key of units yet: finish the upgrade, then search by unit again")]
    NoUnitKey,
    /// The operating system failed to open or read a file.
    #[error("{file}: {}", verdict_config::error_messages::without_numbers(.detail.clone()))]
    Io {
        /// The path.
        file: String,
        /// The system's error message.
        detail: String,
    },
}

impl JournalError {
    /// Returns the stable error code.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::Failed(_) | Self::Io { .. } | Self::Archive { .. } => Code::StorageFailed,
            Self::Overloaded => Code::Overloaded,
            Self::Closed => Code::Draining,
            Self::Corrupted { .. } => Code::StateDamaged,
            Self::Newer { .. } => Code::StateVersion,
            Self::Locked(_) => Code::StateLocked,
            Self::TooLarge { .. } => Code::LimitExceeded,
            Self::Cursor | Self::NoUnitKey => Code::RequestInvalid,
        }
    }

    /// Returns whether a retry may succeed.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        matches!(self, Self::Overloaded | Self::Closed | Self::Archive { .. })
    }

    /// Creates the error for a failed operation on a file.
    pub fn io(path: &std::path::Path, error: &std::io::Error) -> Self {
        Self::Io { file: path.display().to_string(), detail: error.to_string() }
    }

    /// Creates the error for bytes that cannot be read.
    pub fn corrupted(path: &std::path::Path, offset: u64, detail: impl Into<String>) -> Self {
        Self::Corrupted { file: path.display().to_string(), offset, detail: detail.into() }
    }
}

impl From<StateError> for JournalError {
    fn from(error: StateError) -> Self {
        match error {
            StateError::Io { path, source } => Self::io(&path, &source),
            StateError::Corrupted { path, detail } => Self::corrupted(&path, 0, detail),
        }
    }
}
