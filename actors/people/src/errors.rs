//! The errors that several handlers return.

use verdict_cluster::ClusterError;
use verdict_config::Code;

pub(crate) fn invalid(detail: impl Into<String>) -> ClusterError {
    ClusterError::new(Code::InvalidValue, detail, false)
}

pub(crate) fn absent(detail: impl Into<String>) -> ClusterError {
    ClusterError::new(Code::ObjectNotFound, detail, false)
}
