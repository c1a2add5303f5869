//! The results of a backtest by the values of some columns.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_config::Value;
use verdict_decisions::Session;
use verdict_decisions::decision::REDACTED;

use super::BacktestSegment;
use super::options::{Plan, value_of};
use super::report::Observation;

/// Maximum values of a column that are counted apart.
pub(super) const COUNTED_MAX: usize = 20_000;
/// Maximum values of a column in a report.
const REPORTED_MAX: usize = 20;
/// Maximum values of a column that the user has not named. With more it is an identifier.
const CATEGORIES_MAX: usize = 250;
/// Maximum characters of a value.
const CHARACTERS_MAX: usize = 100;

/// The segment of a value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Key {
    Negative,
    /// The numbers with so many digits before the point.
    Digits(i32),
    Text(String),
    Unknown,
}

impl Key {
    fn of(value: Option<&Value>) -> Self {
        let Some(value) = value else { return Self::Unknown };
        let number = value.as_f64().filter(|_| !matches!(value, Value::Int(_)));
        let text = |text: &str| {
            let shown = if verdict_config::personal::is_in_text(text) { REDACTED } else { text };
            Self::Text(shown.chars().take(CHARACTERS_MAX).collect())
        };
        match (number, value) {
            (Some(number), _) if number < 0.0 => Self::Negative,
            (Some(number), _) => Self::Digits((number.max(0.5).log10().floor() as i32) + 1),
            (None, Value::Text(value)) => text(value),
            (None, Value::Time(time)) => Self::Text(super::totals::day_text(*time)),
            (None, value) => text(&value.to_json().to_string()),
        }
    }

    fn text(&self) -> String {
        match self {
            Self::Negative => "below 0".to_owned(),
            Self::Digits(0) => "0 to below 1".to_owned(),
            Self::Digits(digits) => {
                format!("{} to below {}", 10_f64.powi(digits - 1), 10_f64.powi(*digits))
            }
            Self::Text(text) => text.clone(),
            Self::Unknown => "(unknown)".to_owned(),
        }
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Column {
    name: String,
    is_money: bool,
    #[serde(with = "super::pairs")]
    values: BTreeMap<Key, BacktestSegment>,
    /// The decisions whose value came after [`COUNTED_MAX`] others.
    other: BacktestSegment,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Segments {
    columns: Vec<Column>,
    are_named: bool,
}

impl Segments {
    pub fn new(plan: &Plan) -> Self {
        let column = |name: &String| Column {
            name: name.clone(),
            is_money: plan.money.as_ref() == Some(name),
            ..Column::default()
        };
        Self { columns: plan.segments.iter().map(column).collect(), are_named: plan.names_segments }
    }

    /// Counts a decision. The ranges of money are in the currency of the report.
    pub fn add(&mut self, plan: &Plan, sessions: &[&Session], seen: Observation) {
        let convert = |amount| plan.currencies.convert(amount, &plan.currency_of(sessions)).amount;
        for column in &mut self.columns {
            let key = match column.is_money {
                true => Key::of(plan.amount_of(sessions).map(convert).map(Value::Float).as_ref()),
                false => Key::of(value_of(sessions, &column.name)),
            };
            let segment = column.segment(key);
            segment.tally.add(seen);
            segment.changed += u64::from(seen.from != seen.to);
            if seen.from.is_flagged() {
                segment.base_flagged.add(seen);
            }
            if seen.to.is_flagged() {
                segment.draft_flagged.add(seen);
            }
        }
        self.columns.retain(|column| self.are_named || column.values.len() <= CATEGORIES_MAX);
    }

    pub fn merge(&mut self, mut other: Self) {
        self.columns.retain_mut(|column| {
            // A part that lacks the column has found too many values in it.
            let Some(position) = other.columns.iter().position(|it| it.name == column.name) else {
                return false;
            };
            let added = other.columns.remove(position);
            column.other.merge(&added.other);
            added.values.into_iter().for_each(|(key, segment)| column.segment(key).merge(&segment));
            self.are_named || column.values.len() <= CATEGORIES_MAX
        });
    }

    /// Returns the columns with more values than are counted apart.
    pub fn overflowed(&self) -> impl Iterator<Item = &str> {
        self.columns.iter().filter(|it| it.other.tally.count > 0).map(|it| it.name.as_str())
    }

    pub fn report(&self) -> Vec<BacktestSegment> {
        let shown = self.columns.iter().filter(|it| self.are_named || it.values.len() > 1);
        shown.flat_map(Column::report).collect()
    }
}

impl BacktestSegment {
    fn merge(&mut self, other: &Self) {
        self.tally = self.tally.merged(other.tally);
        self.changed += other.changed;
        self.base_flagged = self.base_flagged.merged(other.base_flagged);
        self.draft_flagged = self.draft_flagged.merged(other.draft_flagged);
    }
}

impl Column {
    fn segment(&mut self, key: Key) -> &mut BacktestSegment {
        let has_room = self.values.len() < COUNTED_MAX || self.values.contains_key(&key);
        if has_room { self.values.entry(key).or_default() } else { &mut self.other }
    }

    /// Returns the values with the most changes, and one segment for all others.
    fn report(&self) -> Vec<BacktestSegment> {
        let mut values: Vec<(&Key, &BacktestSegment)> = self.values.iter().collect();
        if values.len() > REPORTED_MAX {
            values.sort_by_key(|(_, segment)| Reverse((segment.changed, segment.tally.count)));
        }
        let mut other = self.other.clone();
        for (_, segment) in values.iter().skip(REPORTED_MAX) {
            other.merge(segment);
        }
        let first = values.iter().take(REPORTED_MAX).map(|(key, it)| (key.text(), (*it).clone()));
        let all = first.chain((other.tally.count > 0).then(|| ("(other)".to_owned(), other)));
        all.map(|(value, it)| BacktestSegment { column: self.name.clone(), value, ..it }).collect()
    }
}
