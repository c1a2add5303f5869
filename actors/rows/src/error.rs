//! Errors of the store of rows.

use std::path::Path;

use verdict_config::Code;

/// An error of a [`RowStore`](crate::RowStore).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RowsError {
    /// The disk refused an operation.
    #[error("{path}: {reason}")]
    Io {
        /// The file or the folder.
        path: String,
        /// The message of the operating system.
        reason: String,
    },
    /// A file has valid checksums, but a format that this program does not know.
    #[error("a newer program wrote the rows in {0}")]
    Newer(String),
    /// The run is a draft, is deleted, or has no design on this node yet.
    #[error("this node has no current design of the run {0:016x}")]
    UnknownRun(u64),
    /// The number is not that of a shard.
    #[error("there is no shard {0}")]
    UnknownShard(u16),
    /// The bytes are not a piece of the shard's export.
    #[error("the piece of shard {0} is corrupted or belongs to another shard")]
    InvalidPiece(u16),
    /// An import found the node far beyond its limits.
    #[error("no room for shard {0}: raise experiments.rows_max and experiments.rows_bytes_max")]
    Full(u16),
}

impl RowsError {
    /// Returns the stable code.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::Io { .. } => Code::StorageFailed,
            Self::Newer(_) => Code::StateVersion,
            Self::UnknownRun(_) => Code::RevisionNotReached,
            Self::UnknownShard(_) | Self::InvalidPiece(_) => Code::RequestInvalid,
            Self::Full(_) => Code::RowsFull,
        }
    }

    pub(crate) fn io(path: &Path) -> impl Fn(std::io::Error) -> Self {
        move |error| Self::Io { path: path.display().to_string(), reason: error.to_string() }
    }
}
