//! The reading of CSV cells. Training rejects a cell of the wrong type, but a report must count it.

use std::collections::BTreeSet;

use verdict_config::cell::{Spelling, is_missing, other_spellings, parse_bool};
use verdict_config::csv::CsvText;
use verdict_config::model::{ColumnKind, ModelColumn, ModelRow, ModelValue};

use crate::cells::{distinct, match_rounding};
use crate::{Finding, Problem};

/// The conversion of cells to values.
#[derive(Debug, Clone, Copy)]
pub struct CellReader {
    /// Whether `true`, `yes`, `false` and `no` are 1 and 0 in a number column, as for a model.
    pub has_truth_values: bool,
}

fn cells<'a>(table: &'a CsvText, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let position = table.header.iter().position(|column| column == name);
    table.rows.iter().map(move |row| position.and_then(|at| row.get(at)).unwrap_or_default())
}

fn spelling(table: &CsvText, name: &str) -> Spelling {
    table.header.find_column(name).map(|column| table.spelling(column)).unwrap_or_default()
}

impl CellReader {
    /// Infers the kind of a column from its cells; `None` if all are missing. A number column has 95
    /// percent numbers. A text column has mostly distinct cells of three words on average.
    #[must_use]
    pub fn infer(&self, table: &CsvText, name: &str) -> Option<ColumnKind> {
        let given = || cells(table, name).map(str::trim).filter(|cell| !is_missing(cell));
        let spelling = spelling(table, name);
        let count = given().count();
        if given().filter(|cell| !matches!(spelling.plain_number(cell), Ok(None))).count() * 20
            >= count * 19
        {
            return (count > 0).then_some(ColumnKind::Number);
        }
        let is_text = count >= 20
            && given().flat_map(str::split_whitespace).count() >= 3 * count
            && given().collect::<BTreeSet<_>>().len() * 2 > count;
        Some(if is_text { ColumnKind::Text } else { ColumnKind::Category })
    }

    /// Returns the rows of some columns. A cell of the wrong type stays a text, and the cells of an
    /// absent column are empty.
    #[must_use]
    pub fn rows(&self, table: &CsvText, columns: &[ModelColumn]) -> Vec<ModelRow> {
        let mut rows: Vec<ModelRow> =
            table.rows.iter().map(|_| Vec::with_capacity(columns.len())).collect();
        for column in columns {
            let spelling = spelling(table, &column.name);
            for (row, cell) in rows.iter_mut().zip(cells(table, &column.name)) {
                row.push(self.value(column.kind, cell, &spelling));
            }
        }
        rows
    }

    fn value(&self, kind: ColumnKind, cell: &str, spelling: &Spelling) -> ModelValue {
        let cell = if kind == ColumnKind::Text { cell } else { cell.trim() };
        let is_truth = parse_bool(cell).is_some() && cell.parse::<f64>().is_err();
        let value = spelling.value(cell, kind).ok().filter(|_| self.has_truth_values || !is_truth);
        value.unwrap_or_else(|| ModelValue::Text(cell.to_owned()))
    }
}

/// Gives each new value of a column the spelling that it has in the reference, such as `True` for
/// `true`, or 0.1 for the 0.10000000149 that a 32-bit float makes of it.
pub fn match_spellings<'a>(
    reference: impl Iterator<Item = &'a ModelValue>,
    current: impl Iterator<Item = &'a mut ModelValue>,
) {
    let mut known: BTreeSet<&str> = BTreeSet::new();
    let mut numbers = Vec::new();
    for cell in reference {
        known.extend(crate::cells::text(cell));
        if let ModelValue::Number(number) = cell {
            numbers.push(*number);
        }
    }
    let numbers = distinct(numbers.into_iter());
    for cell in current {
        if let ModelValue::Number(number) = cell {
            *number = match_rounding(&numbers, *number);
        }
        let new = crate::cells::text(cell).filter(|text| !known.contains(text));
        let kept =
            new.and_then(|text| other_spellings(text).find_map(|it| known.get(&*it).copied()));
        if let Some(kept) = kept {
            *cell = ModelValue::Text(kept.to_owned());
        }
    }
}

/// Returns the findings about whole columns: those in one file only, and those that became numbers.
#[must_use]
pub fn column_findings(reader: &CellReader, [reference, current]: [&CsvText; 2]) -> Vec<Finding> {
    let [before, now] =
        [reference, current].map(|table| table.header.iter().collect::<BTreeSet<_>>());
    let is_number = |table, name| reader.infer(table, name).map(|kind| kind == ColumnKind::Number);
    let findings = before.union(&now).filter_map(|name| {
        let (problem, message) = if !now.contains(name) {
            (Problem::ColumnAbsent, "the current file lacks the column, so it is not compared")
        } else if !before.contains(name) {
            (Problem::ColumnNew, "the reference lacks the column, so it is not compared")
        } else if !is_number(reference, name)? && is_number(current, name)? {
            (Problem::TypeChange, "the column has numbers now, and texts in the reference")
        } else {
            return None;
        };
        let (column, message) = ((*name).to_owned(), message.to_owned());
        Some(Finding {
            column,
            problem,
            share: 1.0,
            serious: problem != Problem::ColumnNew,
            message,
            examples: Vec::new(),
        })
    });
    findings.collect()
}
