//! The process of a learning job: the node's handle to it, and the worker inside it.
//!
//! ```text
//! node: JobProcess ── stdin: order, champion, rows ──> worker: run_worker ──> learn
//!                  <── stdout: events, model, result ──   └─> encrypted checkpoints
//! ```
//!
//! A training can take any time and memory, and a thread cannot be killed. So each job is a process
//! at the lowest priority, and a decision never waits for it.

mod error;
mod frames;
mod memory;
mod order;
mod process;
mod worker;

pub use error::JobError;
pub use order::{Event, Limits, Order, Output};
pub use process::JobProcess;
pub use worker::{run_worker, run_worker_with};
