//! The newest rows of a history that has no flow yet, with one number for each cell.

mod cells;

use std::collections::{BTreeMap, BTreeSet};

use verdict_config::cell::parse_label;
use verdict_config::definition::LabelValue;
use verdict_config::{Code, Fault};
use verdict_experiments::label::LabelState;
use verdict_tables::{Progress, TableReader};

use crate::column::{Column, key_of};
use crate::label_column::{check_size, value_column};
use crate::{History, HistoryOptions, HistoryRow, ProblemKind};
pub(crate) use cells::ColumnSurvey;

/// Maximum rows and cells in memory.
const ROWS_MAX: usize = 1_500_000;
const CELLS_MAX: usize = 30_000_000;
/// Maximum metrics of a file of outcomes, and maximum values of one.
const METRICS_MAX: usize = 16;
/// The numbers that stand for texts are above this one, and all others below.
pub(crate) const TEXTS_FROM: f64 = 1e300;

/// Returns the number that stands for a text.
pub(crate) fn number_of_text(text: &str) -> f64 {
    f64::from_bits(TEXTS_FROM.to_bits() + (key_of(text) as u64 >> 10))
}

/// A row without its fields. Times are milliseconds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SurveyRow {
    pub at: i64,
    /// Whether it is positive, if its label is known.
    pub label: Option<bool>,
    /// The arrival of the label, if the files have it.
    pub arrival: Option<i64>,
    pub is_selected: bool,
}

/// The rows in the order of time.
#[derive(Debug, Default)]
pub struct Survey {
    /// The columns, without those that the options name.
    pub(crate) columns: Vec<ColumnSurvey>,
    pub(crate) rows: Vec<SurveyRow>,
    /// The time at which labels are taken.
    pub(crate) newest: i64,
    /// The older rows for which there was no room.
    pub skipped: usize,
}

impl Survey {
    /// Reads a history whose label is mature at once. Rows from `options.until` on show only
    /// the form of their cells, so the history itself should have no end.
    ///
    /// # Errors
    /// The period has no row, no positive label can be read, or a file cannot be read.
    pub fn read(
        history: &mut History,
        options: &HistoryOptions,
        progress: Progress<'_>,
    ) -> Result<Self, Fault> {
        let named = [&options.id, &options.label, &options.label_time, &options.outcome];
        let mut survey = Self { newest: history.newest.0, ..Self::default() };
        let (table, mut positions) = (history.table(), Vec::new());
        for (position, (name, field)) in table.fields().enumerate() {
            if name != options.time
                && !table.is_in_reading(name)
                && named.iter().all(|it| it.as_deref() != Some(name))
            {
                positions.push(position);
                survey.columns.push(ColumnSurvey::new(table, name, field));
            }
        }
        let rows_max = ROWS_MAX.min(CELLS_MAX / positions.len().max(1));
        let [first, last] = history.span.unwrap_or_default();
        while let Some(HistoryRow { row, past, label, is_selected, .. }) = history.read(progress)? {
            let past = past.filter(|past| {
                (first..=last).contains(&past.as_of)
                    && options.until.is_none_or(|until| past.as_of < until)
            });
            if past.is_some() && survey.rows.len() == rows_max {
                survey.drop_oldest(rows_max / 4);
            }
            for (position, column) in positions.iter().zip(&mut survey.columns) {
                column.add(row.cells.get(*position).unwrap_or_default(), past.is_some());
            }

            let Some(past) = past else { continue };
            let label = match label {
                LabelState::Known(value) => Some(value == LabelValue::Positive),
                LabelState::Immature | LabelState::Unknown => None,
            };
            let arrival = past.labels.last().map(|(_, at)| at.0).filter(|at| *at > past.as_of.0);
            survey.rows.push(SurveyRow { at: past.as_of.0, label, arrival, is_selected });
        }
        if !survey.rows.iter().any(|row| row.is_selected) {
            let invalid = history.problems.0.get(&ProblemKind::InvalidRow);
            if let Some(fault) = invalid
                .and_then(|problem| problem.examples.first())
                .filter(|_| survey.rows.is_empty())
            {
                return Err(fault.clone());
            }

            let fault = Fault::new(Code::InvalidValue, "", "the file has no rows in the period");
            return Err(fault.at(history.table().name(), 1, 1));
        }
        if let Some(problem) = history.problems.0.get(&ProblemKind::InvalidOutcome)
            && let Some(fault) = problem.examples.first()
            && survey.rows.iter().all(|row| row.label != Some(true))
        {
            return Err(fault.clone());
        }
        Ok(survey)
    }

    fn drop_oldest(&mut self, count: usize) {
        self.skipped += self.rows.drain(..count).len();
        self.columns.iter_mut().for_each(|column| column.drop_oldest(count));
    }
}

/// The metrics of outcomes, each with its values that are words, and `false` for a zero. Outcomes that
/// name no metric have an empty one.
pub type Metrics = BTreeMap<String, BTreeSet<String>>;

/// Reads the metrics of a file of outcomes, and rewinds it.
///
/// # Errors
/// They are too many, or the file cannot be read.
pub fn read_metrics(table: &mut TableReader, options: &HistoryOptions) -> Result<Metrics, Fault> {
    check_size(table)?;
    let value = value_column(table, options.outcome_columns())?;
    let value = value.and_then(|name| Column::find(table, name));
    let (metric, mut metrics) = (Column::find(table, "metric"), Metrics::new());
    while let Some(row) = table.read().transpose()? {
        let name = metric.as_ref().and_then(|it| it.text(&row)).unwrap_or_default();
        let words = metrics.entry(name.to_owned()).or_default();
        if let Some(column) = &value
            && let Some(text) = column.value(&row)
        {
            let number = match column.name.as_str() {
                "value" => column.spelling.number(text).ok().flatten(),
                _ => Some(parse_label(text).map_or(1.0, f64::from)),
            };
            match number {
                Some(0.0) => drop(words.insert("false".to_owned())),
                None if words.len() < METRICS_MAX => drop(words.insert(text.to_owned())),
                _ => {}
            }
        }
        if metrics.len() > METRICS_MAX {
            let message =
                format!("the file has more than {METRICS_MAX} metrics: keep those of the label");
            return Err(Fault::new(Code::LimitExceeded, "metric", message).at(
                table.name(),
                row.line,
                1,
            ));
        }
    }
    table.rewind().map(|()| metrics)
}
