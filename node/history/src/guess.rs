//! The first guess of what the columns of a team's files mean. What the user has said stays.

mod ids;
mod times;
mod words;

use verdict_config::Fault;
use verdict_config::cell::is_missing;
use verdict_tables::{Row, TableReader};

use crate::description::{Description, FileDescription};
use crate::names::has_word;

pub use words::add_words;

/// The rows that show the form of a column.
const SAMPLE_ROWS: usize = 2_000;
/// A provider's file of disputes has a reason, and at least so many columns.
const DISPUTE_COLUMNS_MIN: usize = 6;
const DISPUTE_WORDS: &str = "dispute disputed chargeback";

/// Some rows of a table.
struct Sample<'t> {
    table: &'t mut TableReader,
    rows: Vec<Row>,
}

impl<'t> Sample<'t> {
    /// Reads one row in every `step`, and rewinds the table.
    fn read(table: &'t mut TableReader, step: usize) -> Result<Self, Fault> {
        let rows = std::iter::from_fn(|| table.read()).step_by(step).take(SAMPLE_ROWS);
        let rows = rows.collect::<Result<_, _>>()?;
        table.rewind()?;
        Ok(Self { table, rows })
    }

    fn names(&self) -> Vec<&str> {
        self.table.header().iter().collect()
    }

    /// Returns the cells of a column that have a value.
    fn cells(&self, name: &str) -> Vec<&str> {
        let column = self.table.header().find_column(name);
        let cells = self.rows.iter().filter_map(|row| row.cells.get(column?));
        cells.map(str::trim).filter(|cell| !is_missing(cell)).collect()
    }

    /// Returns whether nine in ten values of a column pass a test.
    fn are_most(&self, name: &str, passes: &dyn Fn(&str) -> bool) -> bool {
        let cells = self.cells(name);
        !cells.is_empty()
            && cells.iter().filter(|cell| passes(cell)).count() * 10 >= cells.len() * 9
    }
}

/// Adds the ids, times, outcomes and labels of both files. Returns what the user should check.
///
/// # Errors
/// No outcome names a decision, or a file cannot be read.
pub fn add_columns(
    description: &mut Description,
    decisions: &mut TableReader,
    outcomes: Option<&mut TableReader>,
) -> Result<Vec<String>, Fault> {
    let mut decisions = Sample::read(decisions, 1)?;
    let mut warnings = Vec::new();

    let own = &mut description.decisions;
    if own.time.is_empty() {
        own.time.extend(decisions.find_decision_time());
    }
    warnings.extend(decisions.complete_time(&mut own.time));
    own.outcome = own.outcome.take().or_else(|| decisions.find_status(own.label.as_deref()));

    if let Some(table) = outcomes {
        // The file may begin long before the decisions do.
        let step = table.rows() as usize / SAMPLE_ROWS + 1;
        let outcomes = Sample::read(table, step)?;
        ids::join(description, &mut decisions, &outcomes)?;
        warnings.extend(describe_outcomes(description, &outcomes));
    } else {
        own.id = own.id.take().or_else(|| decisions.find_id(description.unit.as_deref()));
        if own.label.is_none()
            && let Some([label, time]) = decisions.find_disputes()
        {
            warnings.push(format!(
                "Each row with a {label:?} counts as a fraud, from its {time:?} on."
            ));
            own.label = Some(label);
            own.label_time = Some(time);
        }
    }

    let own = &mut description.decisions;
    own.line_items = own.id.as_ref().is_some_and(|id| decisions.has_line_items(id));
    Ok(warnings)
}

/// Returns a description with only the column of the decisions' outcomes and its words, if there is one.
///
/// # Errors
/// The file cannot be read.
pub fn status(table: &mut TableReader, label: Option<&str>) -> Result<FileDescription, Fault> {
    let outcome = Sample::read(table, 1)?.find_status(label);
    let mut description = FileDescription { outcome, ..FileDescription::default() };
    add_words(&mut description, table)?;
    Ok(description)
}

fn describe_outcomes(description: &mut Description, sample: &Sample<'_>) -> Vec<String> {
    let own = &mut description.outcomes;
    if own.time.is_empty() {
        own.time.extend(sample.find_outcome_time(&description.decisions.time));
    }
    let mut warnings = Vec::from_iter(sample.complete_time(&mut own.time));

    let names = sample.names();
    let reason = names.iter().find(|name| has_word(name, "reason"));
    if let Some(reason) = reason.filter(|_| names.len() >= DISPUTE_COLUMNS_MIN) {
        let flags = names.iter().filter(|name| sample.table.evidence(name).is_boolean());
        let details = flags.filter(|name| {
            !has_word(name, "fraud fraudulent label target value bad chargeback disputed")
        });
        own.ignore = details.map(|name| (*name).to_owned()).collect();

        warnings.push(format!(
            "A dispute counts as a fraud whatever its {reason:?} is. To count only some, name that \
             column as `outcomes.label` in history.yaml, with its `label_words`."
        ));
    }
    warnings
}
