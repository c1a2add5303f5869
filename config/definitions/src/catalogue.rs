//! Conversion of catalogue objects between files, JSON values and typed definitions.
//!
//! ```text
//! files (YAML, CSV, JSON)  --read_files-->  (ObjectId, JSON value) --parse-->  typed ObjectValue
//!                          <--write_files--
//! ```
//!
//! The value of an object is JSON, because the log carries JSON, the API returns it and every
//! program version can read it. Files are a second form of the same values, for people.
//! [`CatalogueText::locate`] finds the line and column of a fault that is detected long after the
//! file was read.

mod csv_text;
mod files;
mod flag_files;
mod ignored_files;
mod json_schema;
mod plan;
mod sources;
mod yaml_text;

pub use crate::encoding::decode_utf8;
pub use csv_text::suggest_qualifier;
pub use files::{
    CatalogueText, FILE_BYTES_MAX, SourceObject, file_path, read_files, read_hashed_files,
    schema_line, write_files,
};
pub use flag_files::{FLAG_FILE_ENDING, relax_flag_files};
pub use ignored_files::{EXPORT_FILE, FOLDER_FILE, HISTORY_FILE};
pub use json_schema::editor_schemas;
pub use plan::{FilePlan, are_equivalent, plan_files};
pub use sources::{fit_text, plain_text};
pub use yaml_text::{Positions as YamlPositions, YamlText, read as read_yaml};
