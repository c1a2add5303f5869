//! Reasons that a node does not start.

use verdict_cli::catalogue_dir::FolderError;
use verdict_cluster::start::{StartError as ClusterStartError, with_advice};
use verdict_config::{Code, Faults};
use verdict_server::listener::ServerError;

/// Reason that a node does not start.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The settings or keys are invalid.
    #[error(fmt = verdict_config::write_summary)]
    Settings(Faults),
    /// The address or certificate cannot be used.
    #[error(transparent)]
    Server(#[from] ServerError),
    /// The state folder cannot be used.
    #[error("{code} {message}")]
    Runtime {
        /// The stable code.
        code: Code,
        /// Description of the error.
        message: String,
    },
    /// The catalogue folder cannot be used.
    #[error(transparent)]
    Folder(#[from] FolderError),
    /// An error of the process itself: signals, threads or the metrics recorder.
    #[error("{0}")]
    Process(String),
}

impl From<ClusterStartError> for NodeError {
    fn from(error: ClusterStartError) -> Self {
        match error {
            ClusterStartError::Bind { address, setting, source } => {
                Self::Server(ServerError::Bind { address, setting, source })
            }
            ClusterStartError::State { code, message } => Self::Runtime { code, message },
            ClusterStartError::Process(message) => Self::Process(message),
            ClusterStartError::Restored => Self::Process(error.to_string()),
        }
    }
}

/// Returns the error of a state folder, with the code's advice.
pub(crate) fn state_error(code: Code, error: &dyn std::fmt::Display) -> NodeError {
    NodeError::Runtime { code, message: with_advice(code, error) }
}
