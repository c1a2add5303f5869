//! The request for a first decision that another member has made. The cluster carries it.

use futures::future::BoxFuture;

use crate::recording::DecisionResponse;

/// A repeated request whose first decision another member made.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Retry {
    /// The flow.
    pub flow: String,
    /// The client's `request_id`.
    pub request_id: String,
    /// The hash of the request's body. Only who knows the body gets the decision.
    pub body_sha256: [u8; 32],
}

/// What the node of the first decision knows about a retry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FirstResponse {
    /// The first decision.
    Found(Box<DecisionResponse>),
    /// The first request had another body.
    Conflict,
    /// The node has no such record, for example after its retention.
    Unknown,
}

/// The way to the first decisions of other members.
pub trait FirstDecisions: Send + Sync {
    /// Asks a member for its response to a request. The error says why there is none.
    fn fetch(&self, node_id: u64, retry: Retry) -> BoxFuture<'_, Result<FirstResponse, String>>;
}
