//! This node as a member of its cluster: joining, members, certificates, requests between nodes,
//! and the duties that keep the cluster in order.
//!
//! ```text
//!  start: identity? ── no, but a token ─> join: a member signs the key, adds the node as a learner
//!             │        no ──────────────> create a cluster
//!             └─ yes: open the log, listen for peers ─> service: entries, votes, snapshots, joins
//! ```
//!
//! A single node is a cluster of one voter, with the same log and the same code. The log defines
//! the members; a certificate only proves a node's identity.

pub mod alerts;
pub mod archive;
pub mod audit;
mod audit_store;
pub mod backtests;
pub mod backups;
pub mod blobs;
mod case_book;
mod cases;
pub mod catch_up;
mod cluster;
mod copies;
pub mod decisions;
pub mod drafts;
mod duties;
mod duty;
pub mod erasures;
mod error;
pub mod experiments;
pub mod holds;
mod identity_provider;
pub mod journals;
pub mod keys;
pub mod leader_calls;
pub mod learning;
pub mod legacy;
pub mod membership;
pub mod metrics;
mod monitoring;
pub mod order_format;
pub mod orders;
pub mod outbox;
pub mod outcomes;
pub mod program_version;
pub mod proof;
mod reading;
pub mod recovery;
pub mod request_ids;
pub mod rollouts;
pub mod search;
pub mod secrets;
pub mod service;
mod sign_on;
pub mod start;
mod streams;
#[cfg(test)]
mod test_node;
pub mod topic;
pub mod units;
pub mod windows;
pub mod wire;

pub use cluster::Cluster;
pub use duty::Agent;
pub use erasures::ErasureResult;
pub use error::ClusterError;
