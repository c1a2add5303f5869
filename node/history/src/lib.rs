//! Files of past decisions and of their outcomes, read in the order of time.
//!
//! ```text
//! outcomes ── by id, in memory ─┐
//! decisions ── survey of times ─┴─ sort on disk, if needed ──> timeline ── sort back ──> results
//! ```
//!
//! Memory holds the outcomes and the windows, but no more decisions than one run of the sort.

mod backtest;
mod column;
mod features;
mod outcomes;
mod problems;
mod reader;
mod results;
mod sorter;
mod survey;
mod training;

pub use backtest::FileBacktest;
pub use features::{FeatureRow, FeatureRows, FeatureSummary};
pub use problems::{Problem, ProblemKind, Problems};
pub use reader::{History, HistoryOptions, HistoryRow};
pub use results::ResultFile;
pub use survey::{ColumnSurvey, Survey};
pub use training::{TrainingCounts, TrainingRows};
use verdict_config::{Code, Fault};

fn disk_fault(error: std::io::Error) -> Fault {
    let message = format!("rows cannot be written or sorted ({error}): check the disk, and TMPDIR");
    Fault::new(Code::Internal, "", message)
}
