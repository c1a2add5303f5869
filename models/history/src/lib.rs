//! Past decisions in the order of time: the windows and features that each had, and backtests.
//!
//! A [`Timeline`] is a node without a clock. It has the node's store of windows and the node's
//! sessions, so a value cannot differ between training, a backtest and serving.

pub mod backtest;
mod job;
mod timeline;
mod undo;

pub use job::{
    BacktestJob, BacktestProgress, BacktestRows, BacktestState, Blame, PastRevision, Recall,
};
pub use timeline::{KeyWork, Knowledge, PastDecision, Timeline};
pub use undo::undo_change;
