//! Experiments: events, rows of units, mergeable summaries, results and reports.

pub mod design;
pub mod event;
