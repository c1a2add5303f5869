//! The marks of a table that has a node's own records.
//!
//! A node tells `" a"` from `"a"`, and `""` from no value. So the texts of its records skip the
//! clean-up that other tables get.

use std::borrow::Cow;

use crate::TableReader;

/// The columns that every file of `export-decisions` has.
pub const EXPORT_COLUMNS: [&str; 3] = ["decision", "flow_hash", "input"];
/// The member of a row with the parts of its record that are no fields.
pub const RECORD_MEMBER: &str = "verdict:record";

impl TableReader {
    /// Returns whether the rows are a node's records: an export, or a part of an archive.
    #[must_use]
    pub fn is_recorded(&self) -> bool {
        let has_column = |name: &str| self.header().find_column(name).is_some();
        self.has_attachment()
            || has_column(RECORD_MEMBER)
            || EXPORT_COLUMNS.into_iter().all(has_column)
    }
}

/// Returns the text of a cell in a part of an archive. `verdict.spark` writes a JSON string for a
/// text that CSV cannot carry, such as the empty one.
pub fn unescape(cell: &str) -> Cow<'_, str> {
    if !cell.starts_with('"') {
        return Cow::Borrowed(cell);
    }
    serde_json::from_str::<String>(cell).map_or(Cow::Borrowed(cell), Cow::Owned)
}
