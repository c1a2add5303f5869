//! Mergeable statistics of decisions in windows of time, and the triggers of retraining.
//!
//! ```text
//! every decision ──> exact counts ──┐
//! a sample ────────> sketches ──────┼──> Windows ──> Summary of a node ──> merge ──> report
//! labels ──────────> sketches ──────┘
//! ```
//!
//! Counts and sketches are integer sums. So the order of a merge changes none of them, and a
//! corrected label can be taken back. The crate is pure: times and random bits are arguments.
//!
//! ```
//! use verdict_monitoring::{Sample, Scale, Statistics};
//!
//! let mut statistics = Statistics::default();
//! for score in [0.25, 1.0] {
//!     let score = Some((Scale::Probability, score));
//!     statistics.add_sample(&Sample { weight: 1, score, ..Sample::default() });
//! }
//! let estimated = statistics.measures(1_000, &[]).estimated;
//! assert_eq!(estimated.map(|estimated| estimated.accuracy), Some(0.875));
//! ```

#[macro_use]
mod sums;

mod class_accuracy;
mod gathered;
mod health;
mod ledger;
mod measures;
mod new_classes;
pub mod readiness;
pub mod report;
mod sampler;
mod spans;
mod statistics;
mod summary;
pub mod tables;
pub mod triggers;
mod usage;
mod windows;

pub use gathered::{Gathered, ReportedModel};
pub use ledger::{Ledger, Scored};
pub use sampler::Sampler;
pub use statistics::{
    Amount, CLASSES_MAX, ClassCount, Counts, Label, Sample, Scale, Statistics, Target,
};
pub use summary::{Query, ReportScope, Subject, Summary};
pub use sums::{Merge, Money};
pub use usage::Usage;
pub use windows::{
    DIRECT_CALLS, Dimension, FlagEvaluation, ModelKey, Name, RecentInputs, RuleCounts,
    SERIES_BYTES_MAX, SLICES_MAX, Series, Slice, Window, Windows,
};
