//! Backtests on the records of all nodes.
//!
//! ```text
//! order ── compile, check the grant ──> board ──> pages of each journal ──> sort by as_of
//!                                         ^                                      │
//!                                         └──── report, rows <── compare, blame or recall
//! ```
//!
//! A job has one blocking thread, its own windows, and the pace of a reader. It uses neither the
//! rules pool nor the queues of models, and it writes only temporary files. It ends with its node.

mod board;
mod compare;
mod gathering;
mod jobs;
mod pages;
mod peers;
mod revealing;
mod revisions;
mod sorting;
mod version;
mod windows;
mod work;

pub use jobs::Backtests;
pub use pages::{Page, PageQuery};
pub use peers::Peers;
