//! Fault injection into a cluster of real processes, and the invariants that must hold.
//!
//! ```text
//!  schedule(seed) ──> perform ──kill, stop──────────> node processes <──dial── links (one a pair)
//!     pure               └────cut, delay, corrupt───────────────────────────────^
//!  load: changes, decisions, reads, watchers ──HTTP──> any node
//!     └──every call with its times──> history ──> oracle(history, pure state machine) ──> violations
//! ```
//!
//! The oracle uses the history and the pure cores (`verdict_consensus::apply`, flows), and no code
//! of a running node. Each episode has its own cluster. A long run consists of many episodes, each
//! with its own seed.

pub mod automation;
pub mod backups;
pub mod bursts;
pub mod cases;
pub mod catalogue;
pub mod episode;
pub mod fault_runner;
pub mod history;
pub mod journals;
pub mod load;
pub mod oracle;
pub mod quiet;
pub mod records;
pub mod regions;
pub mod retries;
pub mod schedule;
pub mod screening;
pub mod services;
pub mod team;
pub mod valkey;
pub mod windows;

pub use verdict_harness::{cluster, http, links};
