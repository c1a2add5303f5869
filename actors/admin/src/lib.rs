//! The operators' interface of a node: an admin actor that clients call over the network.
//!
//! ```text
//! Client ─mutual TLS─> AdminServer: connection limits, guard ─> session ─> AdminActor
//!    signed request: cluster, node, key, nonce, times       ──>  admission (pure)
//!    signed response: node's signature and certificates     <──  AdminService (the node)
//! ```
//!
//! The transport is ractor_cluster's, without its listener and its trust model. The library's
//! cookie protects nothing, and any connected peer could message every remotable actor. Therefore a
//! connection needs a certificate of the cluster's certificate authority (CA), a guard passes only
//! calls, and the admin actor is the only remotable one. Each request proves its author, its target
//! node and its expiry, and is accepted once.
//!
//! # Example
//! ```no_run
//! use verdict_admin::{Client, ClientOptions, KeyFile, Request};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let key = KeyFile::load("operator.key".as_ref())?.open(None)?;
//! let mut client = Client::new(&key, Vec::new(), ClientOptions::default()).await?;
//! let status = client.call(&Request::Status {}).await?;
//! println!("node {} serves revision {}", status.node_id, status.revision);
//! # Ok(())
//! # }
//! ```

mod actor;
mod admission;
mod client;
mod envelope;
mod examples;
mod forwarded;
mod guard;
mod key_file;
mod renewal;
mod request;
mod server;
mod service;
mod sessions;
mod tls;
mod transfer;

pub use actor::{ADMIN_GROUP, AdminActor, AdminActorOptions, AdminMessage, CALL};
pub use admission::{
    Admission, AdmittedRequest, CLOCK_SLACK_MS, NodeIdentity, OperatorKey, RejectedRequest,
};
pub use client::{AdminResponse, CallError, Client, ClientOptions};
pub use envelope::{
    ENVELOPE_VERSION, EnvelopeFault, NodeSigner, OperatorSigner, REQUEST_BYTES_MAX,
    RESPONSE_BYTES_MAX, RequestEnvelope, ResponseEnvelope, Statement, Trust, UnverifiedRequest,
    VALID_MS_MAX,
};
pub use examples::every_request;
pub use forwarded::{FORWARD_TIMEOUT_MS, ForwardContext, verify_forwarded};
pub use guard::{GuardEnd, GuardLimits, forward_frames};
pub use key_file::{AdminAddress, DecryptedKey, KeyFile, KeyFileError};
pub use renewal::{Enrolment, trust_digest};
pub use request::{
    AnswerRequest, CallMethod, ChangeRequest, ExperimentRequest, GeneralCall, LearningRequest,
    MemberRequest, ObjectChange, ObjectName, Request, ResetTimeRequest, RollbackRequest,
    RolloutRequest, RotateRequest, RotationStep, RouteCall,
};
pub use server::{AdminCounts, AdminServer, AdminServerError, AdminServerOptions};
pub use service::{AdminService, Refusal, RequestOrigin, ResponseBody, ResponseFuture};
pub use sessions::{Session, SessionEnded, Sessions, SessionsHandle};
pub use tls::{AdminIdentity, SharedAdminIdentity, TlsError, connector};
pub use transfer::{Transfer, TransferPurpose};
