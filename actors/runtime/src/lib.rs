//! The runtime of a node: it joins the subsystems, decides requests and publishes changes.
//!
//! ```text
//!   Handle ── decide ──> rules pool ──> inference ──> journal ──> response
//!      │                     root supervisor (one-for-one)
//!      ├── changes() ──> check ──> Log ──> watch ──> publisher ──> swap Arc<ServingState>
//!      └── records(), outcomes(), windows(), … health(), drain
//! ```
//!
//! [`Runtime::start`] opens the state folder and starts the tree. A [`Handle`] decides, and has one
//! part for each other subject, such as [`Windows`]. Actors handle changes, restarts and compute;
//! pure functions of the lower crates decide. The crate exposes no actor, channel or session.

mod accuracy;
pub mod aliases;
pub mod backtests;
mod core;
mod decide;
mod dismissals;
mod error;
mod fitness;
mod handle;
pub mod holds;
pub mod journals;
pub mod labels;
pub mod learning;
pub mod limits;
pub mod list_secrets;
pub mod monitoring;
pub mod observation;
pub mod outbox;
mod outcome_input;
pub mod placement;
pub mod publisher;
pub mod readiness;
mod recording;
pub mod retries;
pub mod rollouts;
mod runtime;
pub mod serving;
mod sources;
mod stale_check;
pub mod suites;

pub use decide::Timing;
pub use error::{RuntimeError, StartError};
pub use fitness::{Cause, FitnessLimits, Unfit};
pub use handle::{
    Changes, DecideOptions, Elsewhere, EventImport, EventMark, EventPage, EventQuery, Experiments,
    Explained, ExposurePage, Fingerprint, Handle, Health, HistoryImport, HomesOfDecisions, IdMatch,
    IdQuery, ImportResult, Inferred, Journals, KnownEvents, KnownRows, ModelContributions, Models,
    NewOutcomeInput, NodeBlobs, NodeReadiness, OUTCOMES_MAX, Outcomes, OwnId, ParsedRequest,
    PastEvent, PastRequest, PreparedOutcome, Proposal, Proposed, Readiness, Records, Regions,
    ReplayReport, Rollback, Rollouts, RowError, RowResult, RuntimeStatus, SENTINELS_ALERT,
    Snapshot, VALKEY_ALERT, Windows, YOUNG_WINDOWS_ALERT, apply_offline, job_access, prepare_lists,
    search, too_many_outcomes,
};
pub use handle::{
    NOTE_CHARS_MAX, UnitPage, UnitRecord, events, links, reviews, samples, screening, unit_files,
};
pub use monitoring::descriptions::describe_metrics;
pub use recording::DecisionResponse;
pub use rollouts::copy_progress::CopyProgress;
pub use runtime::{Runtime, RuntimeOptions, StartReport};
pub use verdict_window_counts::WindowParts;
pub use verdict_window_counts::backfill::{LostEvents, OpenHandover};

#[cfg(test)]
mod tests;
