//! Experiments: events, rows of units, mergeable summaries, results and reports.

pub mod analysis;
pub mod arrivals;
pub mod classes;
pub mod coverage;
pub mod design;
pub mod event;
pub mod export;
pub mod history;
pub mod label;
mod metric;
pub mod plan;
pub mod reopenings;
pub mod report;
pub mod result;
mod row;
pub mod summary;
pub mod table;
pub mod tally;
pub mod thompson;
