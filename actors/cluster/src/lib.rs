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
//!
//! Records, experiments, automation and people are [features](Feature) in crates above this one.

pub mod alerts;
pub mod archive;
pub mod audit;
mod audit_store;
pub mod blobs;
pub mod catch_up;
mod cluster;
pub mod drill;
mod duties;
pub mod duty;
mod error;
mod feature;
pub mod fitness;
pub mod holds;
pub mod journals;
pub mod keys;
pub mod membership;
pub mod metrics;
pub mod order_format;
pub mod orders;
pub mod proof;
pub mod reading;
pub mod registry;
pub mod request_ids;
pub mod secrets;
pub mod service;
pub mod sightings;
pub mod start;
pub mod test_node;
pub mod topic;
mod topics;
mod trials;
mod webhooks;
pub mod windows;
pub mod wire;

pub use cluster::Cluster;
pub use duty::Agent;
pub use error::ClusterError;
pub use feature::Feature;
