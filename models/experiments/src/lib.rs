//! Experiments: events, rows of units, mergeable summaries, results and reports.

pub mod coverage;
pub mod design;
pub mod event;
pub mod summary;
