//! The node's runtime: a supervision tree of thin actors around pure cores, and the journal.
//!
//! ```text
//!   Handle ── decide ──> rules pool ──> inference ──> journal ──> response
//!      │                     root supervisor (one-for-one)
//!      ├── propose ──> check ──> Log ──> watch ──> publisher ──> swap Arc<ServingState>
//!      └── tree, status, drain
//! ```
//!
//! [`Runtime::start`] opens the state folder and starts the tree. Everything else is a method of
//! [`Handle`]. Actors handle changes, restarts and compute; pure functions of the lower crates
//! decide. **No mailbox holds work**: queues are bounded and shared, and survive a worker's
//! failure, so that a panic costs one request. The crate exposes no actor, channel or session.

mod admission;
pub mod blobs;
pub mod catalogue;
pub mod clock;
mod core;
mod decide;
mod descriptions;
mod error;
pub mod exact;
mod filling;
mod handle;
pub mod inference;
pub mod journal;
pub mod labels;
mod metrics_reporter;
pub mod monitor;
pub mod monitoring;
pub mod observation;
pub mod outbox;
mod pace;
pub mod placement;
pub mod pool;
pub mod publisher;
pub mod readiness;
mod recording;
pub mod rollouts;
mod runtime;
pub mod serving;
mod shadow_queue;
pub mod spawn;
mod stale_check;
pub mod suites;
pub mod supervisor;
pub mod tallies;
mod window_ages;
mod window_labels;
pub mod window_peers;

pub use decide::Timing;
pub use descriptions::describe_metrics;
pub use error::{RuntimeError, StartError};
pub use handle::{
    CopyProgress, DecideOptions, EventImport, EventMark, EventPage, EventQuery, Explained,
    ExportPage, ExportedRecord, ExposurePage, Handle, HomesOfDecisions, ImportResult, Inferred,
    KnownEvents, ModelContributions, NewOutcomeInput, NodeBlobs, NodeReadiness, PastEvent,
    PreparedOutcome, Proposal, Proposed, Readiness, ReplayReport, Rollback, RowError,
    RuntimeStatus, Snapshot, WindowParts, sets,
};
pub use recording::DecisionResponse;
pub use runtime::{Runtime, RuntimeOptions, StartReport};

#[cfg(test)]
mod tests;
