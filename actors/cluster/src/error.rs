//! Errors of the cluster's work, with a stable code and whether a retry could help.

use verdict_actors::RuntimeError;
use verdict_config::{Code, Faults};
use verdict_consensus::peers::JoinError;
use verdict_consensus::{
    Denied, EnvelopeError, MembershipError, PeerError, ProposeError, ReadError,
};

/// Reason that a cluster operation failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct ClusterError {
    /// The stable code.
    pub code: Code,
    /// Description of the error.
    pub detail: String,
    /// Whether a retry could succeed.
    pub retryable: bool,
    /// Faults of the request, if it was invalid.
    pub faults: Faults,
}

impl ClusterError {
    /// Creates an error without faults.
    pub fn new(code: Code, detail: impl Into<String>, retryable: bool) -> Self {
        Self { code, detail: detail.into(), retryable, faults: Faults::new() }
    }

    /// Creates the error of a rejected change of the members.
    pub fn refused(detail: impl Into<String>) -> Self {
        Self::new(Code::MembershipRefused, detail, false)
    }

    /// Names the member in an error of its disk, because paths are the same on every machine.
    pub(crate) fn at_member(mut self, node_id: u64) -> Self {
        if matches!(self.code, Code::StorageFailed | Code::StateDamaged) {
            self.detail = format!("at node {node_id}: {}", self.detail);
        }
        self
    }

    /// Creates the error for a response that does not fit the request.
    pub fn unexpected_response() -> Self {
        Self::new(Code::PeerMessageInvalid, "the response does not fit the request", false)
    }
}

impl From<MembershipError> for ClusterError {
    fn from(error: MembershipError) -> Self {
        Self::new(error.code(), error.to_string(), error.is_retryable())
    }
}

impl From<ProposeError> for ClusterError {
    fn from(error: ProposeError) -> Self {
        Self::new(error.code(), error.to_string(), error.is_retryable())
    }
}

impl From<ReadError> for ClusterError {
    fn from(error: ReadError) -> Self {
        Self::new(error.code(), error.to_string(), true)
    }
}

impl From<PeerError> for ClusterError {
    fn from(error: PeerError) -> Self {
        Self::new(Code::PeerUnreachable, error.to_string(), true)
    }
}

impl From<JoinError> for ClusterError {
    fn from(error: JoinError) -> Self {
        Self::new(Code::PeerUnreachable, error.to_string(), true)
    }
}

impl From<Denied> for ClusterError {
    fn from(denied: Denied) -> Self {
        Self::new(denied.code, denied.detail, false)
    }
}

impl From<RuntimeError> for ClusterError {
    fn from(error: RuntimeError) -> Self {
        let detail = format!("{error}. {}", error.code().advice());
        let (code, retryable) = (error.code(), error.is_retryable());
        Self { code, detail, retryable, faults: error.faults() }
    }
}

impl From<EnvelopeError> for ClusterError {
    fn from(error: EnvelopeError) -> Self {
        Self::new(Code::PeerMessageInvalid, format!("not a message between nodes: {error}"), false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_error_of_a_disk_names_its_member() {
        let of_disk = ClusterError::new(Code::StorageFailed, "copies is full", true);
        assert_eq!(of_disk.at_member(2).detail, "at node 2: copies is full");
        assert_eq!(ClusterError::refused("no voter").at_member(2).detail, "no voter");
    }
}
