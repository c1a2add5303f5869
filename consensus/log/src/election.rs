//! The rules of elections and of leadership over distance.
//!
//! These rules decide when a node stands for election, and when a leader gives way. They do not
//! decide who wins: votes, terms and logs are Raft's. So an error here costs time, and never data.
//!
//! ```text
//! probes ─> Links ─┬─> Timeouts ─> Elector ─> pre-vote ─> election
//!                  └─> Succession ─> leadership transfer
//! ```
//!
//! The module is pure, so that a simulation runs the same code as a node. Every time is a
//! [`Duration`](std::time::Duration) since the node's start, by its monotonic clock.

mod links;
mod succession;
#[cfg(test)]
mod tests;
mod timeouts;
mod timer;

pub use links::{Links, PROBE_INTERVAL, PROBE_TIMEOUT};
pub use succession::{Succession, Successor, Transfer, TransferReason};
pub use timeouts::{APPEND_TIMEOUT_MAX, Timeouts};
pub use timer::{ElectionState, Elector, Role};
