//! Comparison of a data file's columns with the fields of a flow.
//!
//! Columns that no field reads are ignored, and a field without a column is absent in each record.
//! Both can be intended, but a misspelt header would silently lead to wrong decisions.

use std::collections::HashSet;
use std::path::Path;

use serde::Serialize;
use serde_json::{Map, Value as Json};
use verdict_cli::Failure;
use verdict_cli::output::Output;
use verdict_config::FieldType;
use verdict_config::csv::describe_spreadsheet_error;
use verdict_config::definition::FlowDefinition;
use verdict_config::name_suggestions::suggest_name;

use super::DecideArgs;

/// Maximum number of names in a message.
const SHOWN_MAX: usize = 20;

/// Use of a file's columns by a flow.
#[derive(Debug, PartialEq, Default)]
pub struct ColumnUse {
    /// Columns that correspond to a field.
    read: Vec<String>,
    /// Unused columns, each with the field that was probably meant.
    unread: Vec<(String, Option<String>)>,
    /// Fields without a column.
    without_column: Vec<String>,
    /// Fields that would accept a cell that a spreadsheet program has corrupted. Fields with numbers
    /// and times reject it themselves.
    texts: Vec<String>,
    /// Description of the first such cell, and the number of further ones.
    damaged: Option<(String, u64)>,
}

impl ColumnUse {
    /// Compares the columns with the fields.
    ///
    /// # Errors
    /// No column corresponds to a field.
    pub fn check(
        flow: &FlowDefinition,
        arguments: &DecideArgs,
        [as_of, id]: [Option<&str>; 2],
        names: &[String],
        rows: u64,
    ) -> Result<Self, Failure> {
        let options = [arguments.label.as_deref(), arguments.unit.as_deref(), as_of, id];
        let is_option = |name: &String| options.contains(&Some(name.as_str()));
        let columns: HashSet<&str> = names.iter().map(String::as_str).collect();
        let has_column = |name: &str| columns.contains(name);
        let (read, others): (Vec<String>, Vec<String>) =
            names.iter().cloned().partition(|column| flow.fields.contains_key(column));
        let fields = || {
            flow.fields
                .keys()
                .map(String::as_str)
                .filter(|it| !verdict_config::schema::is_bookkeeping(it))
        };
        let free: Vec<&str> = fields().filter(|field| !has_column(field)).collect();
        let unread = others.into_iter().filter(|column| !is_option(column)).map(|column| {
            let near = suggest_name(&column, free.iter().copied()).map(str::to_owned);
            (column, near)
        });
        let columns = Self {
            read,
            unread: unread.collect(),
            without_column: fields().filter(|f| !has_column(f)).map(str::to_owned).collect(),
            texts: flow
                .fields
                .iter()
                .filter(|(_, field)| {
                    matches!(field.field_type, FieldType::Symbol | FieldType::String)
                })
                .map(|(name, _)| name.clone())
                .collect(),
            damaged: None,
        };
        if columns.read.is_empty() && rows > 0 {
            return Err(Failure::new(format!(
                "no field of the flow `{}` has a column in {}: the file has the columns {}; the flow \
                 reads {}. Rename the columns",
                arguments.flow,
                arguments.data.display(),
                list_names(&columns.unread_names()),
                list_names(&columns.without_column),
            )));
        }
        Ok(columns)
    }

    /// Looks for corrupted cells in a row.
    pub fn add(&mut self, row: &Map<String, Json>) {
        for name in &self.texts {
            let Some(text) = row.get(name).and_then(Json::as_str) else { continue };
            match (describe_spreadsheet_error(text), &mut self.damaged) {
                (None, _) => {}
                (Some(_), Some((_, more))) => *more += 1,
                (Some(damage), none) => {
                    *none = Some((format!("The column {name} holds {text}: {damage}"), 0))
                }
            }
        }
    }

    fn describe_damage(&self) -> Option<String> {
        self.damaged.as_ref().map(|(first, more)| match more {
            0 => format!("{first}."),
            _ => format!("{first} (and {more} more such cells)."),
        })
    }

    fn unread_names(&self) -> Vec<String> {
        let name = |(column, near): &(String, Option<String>)| match near {
            Some(near) => format!("`{column}` (did you mean `{near}`?)"),
            None => format!("`{column}`"),
        };
        self.unread.iter().map(name).collect()
    }

    /// Prints the unused columns, the missing fields and corrupted cells.
    pub fn note(&self, output: &Output) {
        if let Some(damaged) = self.describe_damage() {
            output.warn(damaged);
        }
        if !self.unread.is_empty() {
            let misspelt = self.unread.iter().any(|(_, near)| near.is_some());
            let text = format!("No field reads the columns {}.", list_names(&self.unread_names()));
            if misspelt { output.warn(text) } else { output.note(text) }
        }
        if !self.without_column.is_empty() {
            output.note(format!(
                "These fields have no column and are absent in every record: {}.",
                list_names(&self.without_column)
            ));
        }
    }

    /// Returns the same information for the command's JSON output.
    pub fn report(self) -> ColumnReport {
        ColumnReport {
            damaged: self.describe_damage(),
            read: self.read,
            unread: self.unread.into_iter().map(|(column, _)| column).collect(),
            fields_without_column: self.without_column,
        }
    }
}

/// Use of a file's columns in the command's JSON output.
#[derive(Debug, Default, Serialize)]
pub struct ColumnReport {
    read: Vec<String>,
    unread: Vec<String>,
    fields_without_column: Vec<String>,
    damaged: Option<String>,
}

/// Checks that the columns named by options exist in the data.
pub fn check_named<'n>(
    columns: &[String],
    named: impl Iterator<Item = &'n String>,
    file: &Path,
) -> Result<(), Failure> {
    for name in named {
        if columns.contains(name) {
            continue;
        }
        return Err(Failure::new(format!(
            "{} has no column `{name}`; it has {}",
            file.display(),
            list_names(columns)
        )));
    }
    Ok(())
}

fn list_names(names: &[String]) -> String {
    let first = names.iter().take(SHOWN_MAX).map(String::as_str).collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(SHOWN_MAX) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}
