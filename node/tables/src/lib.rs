//! The reader and the writer of tables, for every command that has rows.
//!
//! ```text
//! file ── unpack ──> CSV or JSON lines in UTF-8 ── survey ──> columns, spellings, notes
//!                                               └─ read ────> one row at a time
//! ```
//!
//! The survey reads the whole file first. So the meaning of a cell does not depend on its place, and
//! only one row is in memory.

mod fields;
mod json;
mod names;
mod parquet_files;
mod reader;
mod records;
mod rows;
mod spreadsheet;
mod unpack;
mod writer;

pub use fields::{Fields, plain_time};
pub use names::{field_name, field_names};
pub use reader::{ReadOptions, Reading, TableReader};
pub use records::{EXPORT_COLUMNS, RECORD_MEMBER};
pub use rows::Row;
use verdict_values::{Code, Fault};
pub use writer::{Format, TableWriter};

/// Receiver of the progress: the work done, and all of it.
pub type Progress<'a> = &'a mut dyn FnMut(u64, u64);

fn unreadable(error: impl std::fmt::Display) -> Fault {
    Fault::new(Code::InvalidSyntax, "", format!("the file cannot be read: {error}"))
}
