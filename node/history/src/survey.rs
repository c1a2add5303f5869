//! The newest rows of a history that has no flow yet, with one number for each cell.

use std::collections::{BTreeMap, BTreeSet};

use verdict_config::cell::{
    NumberUnit, Spelling, SpellingEvidence, parse_bool, parse_label, without_point_zero,
};
use verdict_config::definition::LabelValue;
use verdict_config::{Code, Fault, FieldType};
use verdict_experiments::label::LabelState;
use verdict_tables::{Progress, TableReader};

use crate::column::{Column, key_of};
use crate::label_column::{check_size, value_column};
use crate::{History, HistoryOptions, HistoryRow, ProblemKind};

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

/// The cells of a column.
#[derive(Debug, Default)]
pub(crate) struct ColumnSurvey {
    pub column: String,
    pub field: String,
    /// For each row a number, the milliseconds of a time, the number of a text, or NaN.
    pub values: Vec<f64>,
    pub spelling: Spelling,
    pub evidence: SpellingEvidence,
    pub unit: Option<NumberUnit>,
    pub given: usize,
    pub words: usize,
    /// The cells of each kind.
    numbers: usize,
    booleans: usize,
    times: usize,
    lists: usize,
    /// The most digits of a fraction.
    pub decimals: usize,
    pub has_exponent: bool,
    /// Whether digits are too many for a quantity, or begin with 0.
    has_code: bool,
}

impl ColumnSurvey {
    fn read(&mut self, text: &str) -> f64 {
        self.given += 1;
        let number = self.spelling.plain_number(text);
        // A number with two readings counts, so that the flow reports it.
        let Some(number) = number.unwrap_or_else(|_| Some(text.into())) else {
            return self.read_other(text);
        };
        let digits = without_point_zero(text);
        let is_code = digits.bytes().all(|byte| byte.is_ascii_digit())
            && (digits.len() >= 15 || (digits.len() > 1 && digits.starts_with('0')));
        let fraction = without_point_zero(&number).split_once('.').map_or("", |(_, it)| it);
        self.numbers += 1;
        self.decimals = self.decimals.max(fraction.len());
        self.has_exponent |= number.contains(['e', 'E']);
        self.has_code |= is_code;
        self.unit = self.unit.or_else(|| NumberUnit::of(text));
        let value = number.parse().ok().filter(|value: &f64| !is_code && value.abs() < TEXTS_FROM);
        value.unwrap_or_else(|| number_of_text(text))
    }

    fn read_other(&mut self, text: &str) -> f64 {
        if let Some(truth) = parse_bool(text) {
            self.booleans += 1;
            return truth.into();
        }
        self.lists += usize::from(text.starts_with('['));
        self.words += text.split_whitespace().count();
        // Trying all forms of a time is slow.
        if self.times * 2 + 100 > self.given && text.bytes().any(|byte| byte.is_ascii_digit()) {
            let time = self.spelling.time(text);
            self.times += usize::from(time.is_ok() || self.spelling.has_two_dates(text));
            if let Ok(at) = time {
                return at.0 as f64;
            }
        }
        number_of_text(text)
    }

    /// Returns the type that the form of the cells shows. One cell in twenty may be a mistake.
    pub fn written_type(&self) -> FieldType {
        let are_most = |count: usize| count > 0 && count >= self.given - self.given / 20;
        let number = match (self.decimals == 0 && !self.has_exponent, self.has_code) {
            (true, true) => FieldType::Symbol,
            (true, false) => FieldType::Int,
            (false, _) => FieldType::Float,
        };
        let kinds = [
            (self.numbers, number),
            (self.booleans, FieldType::Bool),
            (self.times, FieldType::Time),
            (self.lists, FieldType::Set),
        ];
        kinds.into_iter().find(|(count, _)| are_most(*count)).map_or(FieldType::Symbol, |it| it.1)
    }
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
    /// Reads a history whose label is mature at once.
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
            if name != options.time && named.iter().all(|it| it.as_deref() != Some(name)) {
                positions.push(position);
                survey.columns.push(ColumnSurvey {
                    column: name.to_owned(),
                    field: field.to_owned(),
                    spelling: table.spelling(name),
                    evidence: table.evidence(name),
                    ..ColumnSurvey::default()
                });
            }
        }
        let rows_max = ROWS_MAX.min(CELLS_MAX / positions.len().max(1));
        let [first, last] = history.span.unwrap_or_default();
        while let Some(HistoryRow { row, past, label, is_selected, .. }) = history.read(progress)? {
            let Some(past) = past.filter(|past| (first..=last).contains(&past.as_of)) else {
                continue;
            };
            if survey.rows.len() == rows_max {
                survey.drop_oldest(rows_max / 4);
            }
            for (position, column) in positions.iter().zip(&mut survey.columns) {
                let text =
                    row.cells.get(*position).filter(|text| column.evidence.key(text).is_some());
                let value = text.map_or(f64::NAN, |text| column.read(text.trim()));
                column.values.push(value);
            }
            let label = match label {
                LabelState::Known(value) => Some(value == LabelValue::Positive),
                LabelState::Immature | LabelState::Unknown => None,
            };
            let arrival = past.labels.last().map(|(_, at)| at.0).filter(|at| *at > past.as_of.0);
            survey.rows.push(SurveyRow { at: past.as_of.0, label, arrival, is_selected });
        }
        if !survey.rows.iter().any(|row| row.is_selected) {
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
        self.columns.iter_mut().for_each(|column| drop(column.values.drain(..count)));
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
    let value = value_column(table, [options.id.as_deref().unwrap_or_default(), &options.time])?;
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
