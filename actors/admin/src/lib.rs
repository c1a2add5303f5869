//! The operators' interface of a node: an admin actor that clients call over the network.
//!
//! ```text
//! Client ─mutual TLS─> AdminServer: connection limits, guard ─> AdminActor
//!    signed request: cluster, node, key, nonce, times       ──>  admission (pure)
//!    signed response: node's signature and certificates     <──  AdminService (the node)
//! ```
//!
//! A connection needs a certificate of the cluster's certificate authority (CA). Its guard passes
//! one request at a time to the admin actor. Each request is a call of an HTTP route. It proves its
//! author, its target node and its expiry, and is accepted once.
//!
//! # Example
//! ```no_run
//! use verdict_admin::{Client, ClientOptions, KeyFile};
//! use verdict_api::STATUS;
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let key = KeyFile::load("operator.key".as_ref())?.open(None)?;
//! let mut client = Client::new(&key, Vec::new(), ClientOptions::default()).await?;
//! let status = client.call(&STATUS.call(&Default::default())).await?;
//! println!("node {} serves revision {}", status.node_id, status.revision);
//! # Ok(())
//! # }
//! ```

mod actor;
mod admission;
mod client;
mod envelope;
mod forwarded;
mod frame;
mod guard;
mod intents;
mod key_file;
mod renewal;
mod request;
mod server;
mod service;
mod session;
mod tls;

pub use actor::{AdminActor, AdminActorOptions, AdminMessage};
pub use admission::{
    Admission, AdmittedRequest, CLOCK_SLACK_MS, NodeIdentity, OperatorKey, RejectedRequest,
};
pub use client::{AdminResponse, CallError, Client, ClientOptions};
pub use envelope::{
    ENVELOPE_VERSION, EnvelopeFault, NodeSigner, OperatorSigner, REQUEST_BYTES_MAX,
    RESPONSE_BYTES_MAX, RequestEnvelope, ResponseEnvelope, Statement, Trust, UnverifiedRequest,
    VALID_MS_MAX,
};
pub use forwarded::{FORWARD_TIMEOUT_MS, ForwardContext, verify_forwarded};
pub use frame::GuardEnd;
pub use guard::GuardLimits;
pub use intents::{
    AnswerRequest, ChangeRequest, ExperimentRequest, LearningRequest, ObjectChange, RolloutRequest,
};
pub use key_file::{AdminAddress, DecryptedKey, KeyFile, KeyFileError};
pub use renewal::{Enrolment, trust_digest};
pub use request::{decode_request, encode_request, is_transfer, may_be_repeated, writes};
pub use server::{AdminCounts, AdminServer, AdminServerError, AdminServerOptions};
pub use service::{AdminService, Refusal, RequestOrigin, ResponseBody, ResponseFuture};
pub use session::Session;
pub use tls::{AdminIdentity, IsEnrolled, SharedAdminIdentity, TlsError, connector};
