//! Files of past decisions and of their outcomes, read in the order of time.
//!
//! ```text
//! outcomes ── by id, in memory ─┐
//! decisions ── survey of times ─┴─ sort on disk, if needed ──> timeline ── sort back ──> results
//! ```
//!
//! Memory holds the outcomes, the windows and a hash of each id, but no more decisions than one run of the sort.

mod backtest;
mod chronicle;
mod column;
pub mod description;
pub mod design;
mod exchange;
mod export;
mod extent;
mod features;
mod field_needs;
pub mod guess;
mod label_column;
mod labelled;
mod leaks;
mod names;
mod outcomes;
pub mod parts;
mod problems;
mod reader;
mod recorded_ids;
mod results;
mod sample;
mod sorter;
mod spread;
mod survey;
mod training;
mod trial;
mod young;

pub use backtest::{FileBacktest, RowDecider};
pub use chronicle::{Chronicle, ID_COLUMNS, TIME_COLUMNS};
pub use export::{RECORD_MEMBER, attachment_of};
pub use features::{FeatureRow, FeatureRows, FeatureSummary, RowCounter};
pub use label_column::{corrected_lines, value_column};
pub use leaks::Leak;
pub use outcomes::FileOutcome;
pub use problems::{Problem, ProblemKind, Problems};
pub use reader::{History, HistoryOptions, HistoryRow};
pub use results::ResultFile;
pub use sample::NegativeSample;
pub use survey::{Metrics, Survey, read_metrics};
pub use training::{TrainingCounts, TrainingRows};
use verdict_config::{Code, Fault};

fn disk_fault(error: std::io::Error) -> Fault {
    let message = format!("rows cannot be written or sorted ({error}): check the disk, and TMPDIR");
    Fault::new(Code::Internal, "", message)
}

fn report(progress: verdict_tables::Progress<'_>, done: u64, all: u64) {
    if done.is_multiple_of(4_096) {
        progress(done, all);
    }
}
