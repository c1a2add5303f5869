//! Interface between the admin actor and its node: operators' keys, execution of requests,
//! refusals.

use std::future::Future;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verdict_api::RouteCall;
use verdict_config::{Code, TimestampMs};

use crate::admission::OperatorKey;

/// A rejected request.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Refusal {
    /// The stable error code.
    pub code: String,
    /// Description for people.
    pub detail: String,
    /// The single faults, if there are several.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<serde_json::Value>,
}

impl Refusal {
    /// Creates a refusal.
    #[must_use]
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        Self { code: code.as_str().to_owned(), detail: detail.into(), faults: Vec::new() }
    }
}

/// Body of a response.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ResponseBody {
    /// The result, and the revision that the node served.
    Done {
        /// The served revision.
        revision: u64,
        /// The result as JSON.
        answer: serde_json::Value,
        /// [`trust_digest`](crate::trust_digest) of the CAs that the node trusts, by which a client
        /// detects an outdated key file.
        trust: String,
    },
    /// The request was rejected.
    Refused(Refusal),
}

/// The future of a request in progress.
pub type ResponseFuture<'a> = Pin<Box<dyn Future<Output = ResponseBody> + Send + 'a>>;

/// Origin of a request.
#[derive(Debug, Clone)]
pub struct RequestOrigin {
    /// Address of the client.
    pub from: IpAddr,
    /// The sealed request as received, which proves its author to the leader.
    pub sealed: Arc<[u8]>,
}

/// The node behind an admin actor.
pub trait AdminService: Send + Sync + 'static {
    /// Returns an operator's key by its name from the present catalogue.
    fn operator(&self, name: &str) -> Option<OperatorKey>;

    /// Executes a request of an authenticated operator, within its role and scope.
    fn perform(
        &self,
        operator: OperatorKey,
        origin: RequestOrigin,
        request: RouteCall,
    ) -> ResponseFuture<'_>;

    /// Reports a request that was rejected before its execution.
    fn report_rejection(&self, key: Option<&str>, code: Code, detail: &str);

    /// Returns the present time.
    fn now(&self) -> TimestampMs;
}
