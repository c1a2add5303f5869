//! A replay of the learning loop: a history passes through one node in simulated time.
//!
//! ```text
//! row ──> traffic ──> frozen flow ─────────────────────────────────────> report
//!            └──────> serving version ──> feedback ──> health ──> jobs ──> rollouts
//!                            ▲       └──> sets ───────────────────┘           │
//!                            └─────────────────── cluster <───────────────────┘
//! ```
//!
//! The crate has no policy. It supplies the clock, the log and the journal, and calls the functions
//! that the duties of a node call. The same files give the same result.

mod cluster;
mod feedback;
mod health;
mod jobs;
mod labels;
mod models;
mod replay;
mod report;
mod rollouts;
mod sets;
mod setup;
mod spool;
mod traffic;

pub use replay::{Replay, ReplayOptions};
pub use report::ReplayReport;

/// The key for the hashes of units and for control groups. A cluster draws a secret one.
const UNIT_KEY: [u8; 16] = [0; 16];
