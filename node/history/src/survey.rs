//! A survey of a history that has no flow yet: the types of its columns, its keys and its outcomes.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use verdict_config::cell::{Spelling, is_missing, name_words, parse_bool};
use verdict_config::{Code, Fault, FieldType, TimestampMs};
use verdict_tables::{Progress, TableReader};

use crate::HistoryOptions;
use crate::column::Column;
use crate::outcomes::{check_size, key_of};

/// Maximum hashes from which a column's distinct values are estimated.
const SAMPLE_MAX: usize = 4_096;
/// Maximum metrics of a file of outcomes, and maximum values of one.
const METRICS_MAX: usize = 16;
/// A column with more values than this can be a key whatever its name is.
const CATEGORIES_MAX: u64 = 50;
/// Last words of the names of things that act repeatedly.
const KEY_WORDS: &str = "id uuid key hash token card pan account iban customer client user payer payee \
    buyer seller sender receiver merchant shop store terminal device fingerprint ip email phone wallet";
/// Last words of the names of categories. Their digits are codes, and a model learns each value.
const CATEGORY_WORDS: &str = "mcc code zip zipcode postcode country currency category type state region \
    channel language";
/// Last words of other names whose digits are no quantity.
const CODE_WORDS: &str = "no nr num number bin iin";
/// Words for money, the most telling first.
const MONEY_WORDS: &str = "amount amt price total cost fee balance";

/// What the cells of a column show.
#[derive(Debug, Default)]
pub struct ColumnSurvey {
    /// The name.
    pub name: String,
    given: u64,
    numbers: u64,
    whole: u64,
    cents: u64,
    booleans: u64,
    times: u64,
    lists: u64,
    words: u64,
    has_code: bool,
    has_exponent: bool,
    /// The hashes that end with `sample_bits` zeros.
    sample: HashSet<u64>,
    sample_bits: u32,
}

impl ColumnSurvey {
    fn add(&mut self, text: &str, spelling: &Spelling) {
        self.given += 1;
        let hash = key_of(text) as u64;
        if hash.trailing_zeros() >= self.sample_bits
            && self.sample.insert(hash)
            && self.sample.len() > SAMPLE_MAX
        {
            self.sample_bits += 1;
            self.sample.retain(|hash| hash.trailing_zeros() >= self.sample_bits);
        }
        let number = spelling.plain_number(text);
        // A number with two readings counts, so that the flow reports it.
        let Some(number) = number.unwrap_or_else(|_| Some(text.into())) else {
            self.booleans += u64::from(parse_bool(text).is_some());
            self.lists += u64::from(text.starts_with('['));
            self.words += text.split_whitespace().count() as u64;
            let has_digit = text.bytes().any(|byte| byte.is_ascii_digit());
            self.times += u64::from(
                has_digit && (spelling.time(text).is_ok() || spelling.has_two_dates(text)),
            );
            return;
        };
        let fraction = number.split_once('.').map_or("", |(_, fraction)| fraction);
        let has_exponent = number.contains(['e', 'E']);
        let are_digits = text.bytes().all(|byte| byte.is_ascii_digit());
        self.numbers += 1;
        self.whole += u64::from(matches!(fraction, "" | "0") && !has_exponent);
        self.cents += u64::from(fraction.len() == 2);
        self.has_exponent |= has_exponent;
        self.has_code |=
            are_digits && (text.len() >= 15 || (text.len() > 1 && text.starts_with('0')));
    }

    /// Returns the number of different values. Above some thousands it is an estimate.
    #[must_use]
    pub fn distinct(&self) -> u64 {
        ((self.sample.len() as u64) << self.sample_bits).min(self.given)
    }

    fn ends_with(&self, words: &str) -> bool {
        // The pairs of words follow the single ones.
        let own = name_words(&self.name);
        own.get(own.len() / 2).is_some_and(|last| words.split(' ').any(|word| word == last))
    }

    /// Returns a rank if the column may hold money. The lowest is the likeliest.
    #[must_use]
    pub fn money_rank(&self) -> Option<usize> {
        let own = name_words(&self.name);
        let named = MONEY_WORDS.split(' ').position(|word| own.iter().any(|it| it == word));
        named.or_else(|| (self.cents > 0 && self.cents == self.numbers).then_some(usize::MAX))
    }

    /// Returns the type that fits the cells. One cell in twenty may be a mistake.
    #[must_use]
    pub fn field_type(&self) -> FieldType {
        let are_most = |count: u64| count > 0 && count >= self.given - self.given / 20;
        let is_whole = self.whole == self.numbers;
        let is_named_code =
            [KEY_WORDS, CATEGORY_WORDS, CODE_WORDS].iter().any(|it| self.ends_with(it));
        if are_most(self.numbers) {
            match self.money_rank() {
                _ if is_whole && (self.has_code || is_named_code) => FieldType::Symbol,
                Some(_) if !self.has_exponent => FieldType::Decimal,
                _ if is_whole => FieldType::Int,
                _ => FieldType::Float,
            }
        } else if are_most(self.booleans) {
            FieldType::Bool
        } else if are_most(self.times) {
            FieldType::Time
        } else if are_most(self.lists) {
            FieldType::Set
        } else if self.words >= 3 * self.given && self.distinct() > CATEGORIES_MAX && !is_named_code
        {
            FieldType::String
        } else {
            FieldType::Symbol
        }
    }

    /// Returns whether the values repeat, but are too many to be categories.
    #[must_use]
    pub fn is_key(&self) -> bool {
        let distinct = self.distinct();
        let are_many = distinct > if self.ends_with(KEY_WORDS) { 9 } else { CATEGORIES_MAX };
        let repeat = self.given * 4 >= distinct * 5;
        self.field_type() == FieldType::Symbol
            && are_many
            && repeat
            && !self.ends_with(CATEGORY_WORDS)
    }
}

/// What the files of a history show.
#[derive(Debug, Default)]
pub struct Survey {
    /// The columns, without those that the options name.
    pub columns: Vec<ColumnSurvey>,
    /// The oldest and the newest time of a decision.
    pub span: Option<[TimestampMs; 2]>,
    /// The newest time of an outcome.
    pub newest_outcome: Option<TimestampMs>,
    /// The metrics of the outcomes, each with its values that are words, and `false` for a zero.
    /// Outcomes that name no metric have an empty one.
    pub metrics: BTreeMap<String, BTreeSet<String>>,
    /// The milliseconds within which 99 % of the outcomes arrived.
    pub delay_ms: Option<i64>,
}

impl Survey {
    /// Reads both files once.
    ///
    /// # Errors
    /// A column is absent, no row has a time, or a file cannot be read.
    pub fn read(
        mut table: TableReader,
        outcomes: Option<TableReader>,
        options: &HistoryOptions,
        progress: Progress<'_>,
    ) -> Result<Self, Fault> {
        let require = |name: &Option<String>, content| {
            name.as_deref().map(|name| Column::require(&table, name, content)).transpose()
        };
        let time = Column::require(&table, &options.time, "the times")?;
        let id = require(&options.id, "the ids")?;
        let label_time = require(&options.label_time, "the times of the labels")?;
        require(&options.label, "the labels")?;
        require(&options.outcome, "the outcomes of the decisions")?;
        let mut survey = Self::default();
        let arrivals = outcomes.map(|file| survey.read_outcomes(file, options)).transpose()?;

        let named = [&options.id, &options.label, &options.label_time, &options.outcome];
        let is_free = |name: &&str| {
            *name != options.time && named.iter().all(|it| it.as_deref() != Some(name))
        };
        let begin = |name: &str| {
            let found = ColumnSurvey { name: name.to_owned(), ..ColumnSurvey::default() };
            Some((Column::find(&table, name)?, found))
        };
        let mut columns: Vec<_> = table.header().iter().filter(is_free).filter_map(begin).collect();
        let (mut delays, mut unreadable) = (Vec::new(), None);
        for done in 0_u64.. {
            let Some(row) = table.read().transpose()? else { break };
            crate::reader::report(progress, done, table.rows());
            for (column, found) in &mut columns {
                if let Some(text) = column.text(&row).filter(|text| !is_missing(text)) {
                    found.add(text, &column.spelling);
                }
            }
            let at = time.time(&row).map_err(|reason| {
                unreadable
                    .get_or_insert_with(|| time.fault(&table, &row, Code::InvalidValue, reason));
            });
            let Ok(at) = at else { continue };
            survey.span =
                Some(survey.span.map_or([at; 2], |[first, last]| [first.min(at), last.max(at)]));
            let joined = || arrivals.as_ref()?.get(&key_of(id.as_ref()?.text(&row)?)).copied();
            let arrival = label_time.as_ref().and_then(|it| it.time(&row).ok()).or_else(joined);
            survey.newest_outcome = survey.newest_outcome.max(arrival);
            delays.extend(arrival.filter(|it| *it >= at).map(|it| it.0.saturating_sub(at.0)));
        }
        if survey.span.is_none() {
            let empty = || {
                Fault::new(Code::InvalidValue, "", "the file has no rows").at(table.name(), 1, 1)
            };
            return Err(unreadable.unwrap_or_else(empty));
        }
        delays.sort_unstable();
        survey.delay_ms = delays.get(delays.len() * 99 / 100).copied();
        survey.columns = columns.into_iter().map(|(_, found)| found).collect();
        Ok(survey)
    }

    /// Notes the metrics, and returns the last arrival for each id.
    fn read_outcomes(
        &mut self,
        mut table: TableReader,
        options: &HistoryOptions,
    ) -> Result<HashMap<u128, TimestampMs>, Fault> {
        check_size(&table)?;
        let id = options.id.as_deref().ok_or_else(|| {
            Fault::new(
                Code::MissingKey,
                "",
                "outcomes name their decisions by an id: name its column with --id",
            )
        })?;
        let id = Column::require(&table, id, "the ids of the decisions")?;
        let time =
            Column::require(&table, &options.time, "the times at which the outcomes arrived")?;
        let (metric, value) = (Column::find(&table, "metric"), Column::find(&table, "value"));
        let mut arrivals = HashMap::new();
        while let Some(row) = table.read().transpose()? {
            let name = metric.as_ref().and_then(|it| it.text(&row)).unwrap_or_default();
            let words = self.metrics.entry(name.to_owned()).or_default();
            if let Some(column) = &value
                && let Some(text) = column.text(&row).filter(|text| !is_missing(text))
            {
                let number = column.spelling.number(text).ok().flatten();
                match number.map(|it| it != 0.0).or_else(|| parse_bool(text)) {
                    Some(true) => {}
                    Some(false) => drop(words.insert("false".to_owned())),
                    None if words.len() < METRICS_MAX => drop(words.insert(text.to_owned())),
                    None => {}
                }
            }
            if self.metrics.len() > METRICS_MAX {
                let message = format!(
                    "the file has more than {METRICS_MAX} metrics: keep those of the label"
                );
                return Err(Fault::new(Code::LimitExceeded, "metric", message).at(
                    table.name(),
                    row.line,
                    1,
                ));
            }
            if let (Some(id), Ok(at)) = (id.text(&row), time.time(&row)) {
                let last = arrivals.entry(key_of(id)).or_insert(at);
                *last = at.max(*last);
            }
        }
        Ok(arrivals)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn survey(name: &str, cell: impl Fn(u64) -> String) -> (FieldType, bool) {
        let mut column = ColumnSurvey { name: name.to_owned(), ..ColumnSurvey::default() };
        (0..30_000).for_each(|row| column.add(&cell(row), &Spelling::default()));
        (column.field_type(), column.is_key())
    }

    #[test]
    fn names_and_cells_give_types_and_keys() {
        use FieldType::{Bool, Decimal, Float, Int, String as Text, Symbol, Time};
        let digits = |count: u64| move |row: u64| (row % count).to_string();
        assert_eq!(survey("CUSTOMER_ID", digits(10_000)), (Symbol, true));
        assert_eq!(survey("order_id", digits(30_000)), (Symbol, false));
        assert_eq!(survey("mcc", digits(300)), (Symbol, false));
        assert_eq!(survey("account_age_days", digits(300)), (Int, false));
        assert_eq!(survey("amount", digits(300)), (Decimal, false));
        assert_eq!(survey("till", |row| format!("{:04}", row % 300)), (Symbol, true));
        assert_eq!(survey("colour", |row| format!("c{}", row % 7)), (Symbol, false));
        assert_eq!(survey("latitude", |row| format!("48.{row:05}")), (Float, false));
        assert_eq!(survey("abroad", |row| (row % 2 == 0).to_string()), (Bool, false));
        assert_eq!(survey("opened", |_| "2026-01-31".to_owned()), (Time, false));
        assert_eq!(survey("note", |row| format!("a gift for {row}")), (Text, false));
    }
}
