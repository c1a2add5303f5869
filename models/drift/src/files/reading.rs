//! The reading of CSV cells. Training rejects a cell of the wrong type, but a report must count it.

use std::collections::BTreeSet;

use verdict_config::csv::CsvText;
use verdict_config::model::{ColumnKind, ModelColumn, ModelRow, ModelValue};

use crate::{Finding, Problem};

/// The conversion of cells to values.
#[derive(Debug, Clone, Copy)]
pub struct CellReader {
    /// Returns whether a cell of a number column means "no value", as `NA` does.
    pub is_missing: fn(&str) -> bool,
    /// Whether `true`, `yes`, `false` and `no` are 1 and 0 in a number column, as for a model.
    pub has_truth_values: bool,
}

fn cells<'a>(table: &'a CsvText, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let position = table.header.iter().position(|column| column == name);
    table.rows.iter().map(move |row| position.and_then(|at| row.get(at)).unwrap_or_default())
}

impl CellReader {
    /// Infers the kind of a column from its cells; `None` if all are missing. A number column has 95
    /// percent numbers. A text column has mostly distinct cells of three words on average.
    #[must_use]
    pub fn infer(&self, table: &CsvText, name: &str) -> Option<ColumnKind> {
        let given = || cells(table, name).map(str::trim).filter(|cell| !(self.is_missing)(cell));
        let count = given().count();
        if given().filter(|cell| cell.parse::<f64>().is_ok()).count() * 20 >= count * 19 {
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
            for (row, cell) in rows.iter_mut().zip(cells(table, &column.name)) {
                row.push(self.value(column.kind, cell));
            }
        }
        rows
    }

    fn value(&self, kind: ColumnKind, cell: &str) -> ModelValue {
        let trimmed = cell.trim();
        let is_truth = |words: [&str; 2]| {
            self.has_truth_values && words.iter().any(|word| trimmed.eq_ignore_ascii_case(word))
        };
        match kind {
            ColumnKind::Text => ModelValue::Text(cell.to_owned()),
            _ if trimmed.is_empty() => ModelValue::Missing,
            ColumnKind::Category => ModelValue::Text(trimmed.to_owned()),
            ColumnKind::Number => match trimmed.parse::<f64>() {
                Ok(number) if number.is_finite() => ModelValue::Number(number),
                _ if (self.is_missing)(trimmed) => ModelValue::Missing,
                _ if is_truth(["true", "yes"]) => ModelValue::Number(1.0),
                _ if is_truth(["false", "no"]) => ModelValue::Number(0.0),
                _ => ModelValue::Text(trimmed.to_owned()),
            },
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
        })
    });
    findings.collect()
}
