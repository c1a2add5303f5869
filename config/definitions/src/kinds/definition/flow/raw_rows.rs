//! The YAML fields with which a flow accepts the rows of a team's own files as requests.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::FlowDefinition;
use crate::csv::quote_excerpt;
use crate::schema::is_supplied;
use crate::{Code, Fault, Faults, time_zone};

/// Maximum number of ignored columns.
const IGNORED_MAX: usize = 4_096;
/// Maximum number of texts in a field's `absent`. Each request is compared with all of them.
pub const ABSENT_TEXTS_MAX: usize = 256;

/// The reading of requests that are rows of a file.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RawRows {
    /// The columns that are no fields. The flow neither reads nor stores them, and its response
    /// names them. A field or its `column` takes precedence over this list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ignore: Vec<String>,
}

impl FlowDefinition {
    /// Returns whether `raw_rows` lists a column as one to ignore.
    #[must_use]
    pub fn ignores_column(&self, name: &str) -> bool {
        self.raw_rows.iter().flat_map(|rows| &rows.ignore).any(|ignored| ignored == name)
    }

    /// Returns whether a request may have a name as the column of a field, or as an ignored one.
    #[must_use]
    pub fn accepts_column(&self, name: &str) -> bool {
        self.ignores_column(name)
            || self.fields.values().any(|field| field.column.as_deref() == Some(name))
    }

    pub(super) fn raw_row_faults(&self) -> Faults {
        let mut faults = Faults::new();
        if self.raw_rows.as_ref().is_some_and(|rows| rows.ignore.len() > IGNORED_MAX) {
            let message =
                format!("list at most {IGNORED_MAX} columns, or write `unknown_fields: ignore`");
            faults.push(Fault::new(Code::LimitExceeded, "raw_rows.ignore", message));
        }

        let mut names: BTreeSet<&String> = self.fields.keys().collect();
        for (name, field) in &self.fields {
            if let Some(column) = &field.column
                && column != name
                && (!names.insert(column) || is_supplied(column))
            {
                let path = format!("fields.{name}.column");
                let message = format!("{} already names another field", quote_excerpt(column));
                faults.push(Fault::new(Code::DuplicateName, path, message));
            }

            if field.absent.len() > ABSENT_TEXTS_MAX {
                let message = format!("list at most {ABSENT_TEXTS_MAX} texts");
                faults.push(Fault::new(
                    Code::LimitExceeded,
                    format!("fields.{name}.absent"),
                    message,
                ));
            }

            let Some(spelling) = &field.spelling else { continue };
            let path = format!("fields.{name}.spelling");
            if let Some(Err(message)) = spelling.time_zone.as_deref().map(time_zone) {
                faults.push(Fault::new(Code::InvalidValue, format!("{path}.time_zone"), message));
            }
            if self.raw_rows.is_none() {
                let message = "only raw rows have a spelling: add `raw_rows: {}` to the flow";
                faults.push(Fault::new(Code::MissingKey, path, message));
            }
        }
        faults
    }
}
