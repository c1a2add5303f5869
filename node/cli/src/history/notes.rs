//! The notes on the columns of a history that have no use, or that a flow lacks.

use verdict_config::Code;
use verdict_config::definition::FlowDefinition;
use verdict_history_files::parts::ROW_COLUMN;
use verdict_history_files::{HistoryOptions, RECORD_MEMBER, value_column};
use verdict_tables::TableReader;

use crate::Failure;
use crate::output::Output;

/// Names the fields without a column, and the columns without a use.
pub(super) fn note_columns(
    table: &TableReader,
    flow: &FlowDefinition,
    options: &HistoryOptions,
    output: &Output,
) -> Result<(), Failure> {
    let has = |name: &str| table.column_of(name).is_some();
    if has("input") && !flow.fields.contains_key("input") {
        return Ok(());
    }
    let mut absent: Vec<&str> =
        flow.fields.keys().map(String::as_str).filter(|it| !has(it)).collect();
    if absent.len() == flow.fields.len() && !absent.is_empty() {
        let message = format!(
            "no column is a field of the flow {}: name the columns {}",
            flow.flow,
            absent.join(", ")
        );
        return Err(vec![verdict_config::Fault::new(Code::MissingKey, "", message).at(
            table.name(),
            1,
            1,
        )]
        .into());
    }
    absent.retain(|name| !verdict_config::schema::is_bookkeeping(name));
    if !absent.is_empty() {
        output.warn(format!(
            "These fields have no column and are absent in every row: {}.",
            absent.join(", ")
        ));
    }
    let named = [&options.id, &options.label, &options.label_time, &options.outcome];
    let read: Vec<&str> = flow.fields.keys().filter_map(|name| table.column_of(name)).collect();
    let is_used = |name: &&str| {
        read.contains(name)
            || table.is_in_reading(name)
            || flow.ignores_column(name)
            || [ROW_COLUMN, RECORD_MEMBER].contains(name)
            || *name == options.time
            || named.iter().any(|it| it.as_deref() == Some(name))
    };
    let unused: Vec<&str> = table.header().iter().filter(|name| !is_used(name)).collect();
    if !unused.is_empty() {
        output.note(format!("No field reads the columns {}.", unused.join(", ")));
    }
    Ok(())
}

/// Returns the column with the values of outcomes, and says so if it has another name than `value`.
///
/// # Errors
/// Several columns may have the values.
pub fn find_values<'t>(
    table: &'t TableReader,
    named: [&str; 2],
    output: &Output,
) -> Result<&'t str, Failure> {
    let name = value_column(table, named).map_err(|fault| vec![fault])?.unwrap_or("value");
    if name != "value" && table.reading(name).is_none() {
        output.warn(format!(
            "{}: the column `{name}` has labels such as 0 and 1, so it is the outcome's value, and a row with 0 \
             is not positive. If it means something else, remove it.",
            table.name()
        ));
    }
    Ok(name)
}

/// Names the columns of outcomes that have no use. One of them may say that a row is no positive.
pub(super) fn note_outcome_columns(
    table: &TableReader,
    options: &HistoryOptions,
    output: &Output,
) -> Result<(), Failure> {
    let values = find_values(table, options.outcome_columns(), output)?;
    let file = table.name();
    let optional = ["metric", values];
    if table.rows() == 0 {
        output.warn(format!("{file} has no outcomes, so no decision is positive."));
    }
    let is_used = |name: &&str| {
        optional.contains(name)
            || options.outcome_columns().contains(name)
            || table.is_in_reading(name)
    };
    let unused: Vec<&str> = table.header().iter().filter(|name| !is_used(name)).collect();
    let text = format!(
        "{file}: the columns {} are ignored. Only `metric` and `value` say what an outcome means.",
        unused.join(", ")
    );
    if unused.iter().any(|name| optional.contains(&&*name.to_lowercase())) {
        output.warn(text);
    } else if !unused.is_empty() {
        output.note(text);
    }
    Ok(())
}
