//! The cells of one column as numbers, and what their form shows.

use std::collections::BTreeSet;

use verdict_config::cell::{
    NumberUnit, Spelling, SpellingEvidence, parse_bool, without_point_zero,
};
use verdict_config::matching::{NetworkLengths, network_of};
use verdict_config::{FieldType, email_domain};
use verdict_tables::TableReader;

use super::{TEXTS_FROM, number_of_text};

/// Maximum different texts that a column of numbers or times may have in place of a value.
const STRAYS_MAX: usize = 200;

/// The cells of a column.
#[derive(Debug, Default)]
pub(crate) struct ColumnSurvey {
    pub column: String,
    pub field: String,
    /// For each row a number, the milliseconds of a time, the number of a text, or NaN.
    pub values: Vec<f64>,
    /// The number of the e-mail domain or IP network of each row, up to the last row that has one.
    pub groups: Vec<f64>,
    pub spelling: Spelling,
    pub evidence: SpellingEvidence,
    pub unit: Option<NumberUnit>,
    pub given: usize,
    pub words: usize,
    /// The newest value, and the bytes of the longest one.
    pub example: String,
    pub longest: usize,
    /// The cells of each kind.
    numbers: usize,
    booleans: usize,
    times: usize,
    lists: usize,
    emails: usize,
    addresses: usize,
    card_numbers: usize,
    /// The first texts that are no numbers, and those that are no times.
    pub no_numbers: BTreeSet<String>,
    no_times: BTreeSet<String>,
    /// The most digits of a fraction.
    pub decimals: usize,
    pub has_exponent: bool,
    /// Whether digits are too many for a quantity, or begin with 0.
    has_code: bool,
}

fn add_stray(strays: &mut BTreeSet<String>, text: &str) {
    if strays.len() <= STRAYS_MAX && !strays.contains(text) {
        strays.insert(text.to_owned());
    }
}

/// Returns whether a text has the length and the Luhn check digit of a card number.
fn is_card_number(text: &str) -> bool {
    let digits = without_point_zero(text).bytes().rev().filter(|byte| !b" -".contains(byte));
    if !digits.clone().all(|byte| byte.is_ascii_digit())
        || !(12..=19).contains(&digits.clone().count())
    {
        return false;
    }

    let weighted = digits
        .zip([1, 2].into_iter().cycle())
        .map(|(byte, weight)| u32::from(byte - b'0') * weight);
    weighted.map(|product| product / 10 + product % 10).sum::<u32>().is_multiple_of(10)
}

impl ColumnSurvey {
    pub fn new(table: &TableReader, column: &str, field: &str) -> Self {
        Self {
            column: column.to_owned(),
            field: field.to_owned(),
            spelling: table.spelling(column),
            evidence: table.evidence(column),
            ..Self::default()
        }
    }

    /// Notes the form of a cell, and keeps its value if the survey has its row.
    pub fn add(&mut self, cell: &str, has_row: bool) {
        let text = cell.trim();
        let value = if self.evidence.key(text).is_some() { self.read(text) } else { f64::NAN };
        self.longest = self.longest.max(cell.len());

        let domain = text.contains('@').then(|| email_domain(text)).flatten();
        self.emails += usize::from(domain.is_some());
        let network = network_of(text, NetworkLengths::USUAL);
        self.addresses += usize::from(network.is_some());

        if let Some(group) = domain.or(network).filter(|_| has_row) {
            self.groups.resize(self.values.len(), f64::NAN);
            self.groups.push(number_of_text(&group));
        }
        self.values.extend(has_row.then_some(value));
    }

    pub fn drop_oldest(&mut self, count: usize) {
        self.values.drain(..count);
        self.groups.drain(..count.min(self.groups.len()));
    }

    fn read(&mut self, text: &str) -> f64 {
        self.given += 1;
        self.card_numbers += usize::from(is_card_number(text));
        text.clone_into(&mut self.example);

        // A number with two readings counts, so that the flow reports it.
        let number = self.spelling.plain_number(text).unwrap_or_else(|_| Some(text.into()));
        let Some(number) =
            number.filter(|number| number.contains(|digit: char| digit.is_ascii_digit()))
        else {
            add_stray(&mut self.no_numbers, text);
            return self.read_other(text);
        };
        add_stray(&mut self.no_times, text);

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
            add_stray(&mut self.no_times, text);
            return truth.into();
        }
        self.lists +=
            usize::from(text.starts_with('[') && serde_json::from_str::<Vec<String>>(text).is_ok());
        self.words += text.split_whitespace().count();

        // Trying all forms of a time is slow.
        if self.times * 2 + 100 > self.given && text.bytes().any(|byte| byte.is_ascii_digit()) {
            let time = self.spelling.time(text);
            if time.is_ok() || self.spelling.has_two_dates(text) {
                self.times += 1;
                return time.map_or_else(|_| number_of_text(text), |at| at.0 as f64);
            }
        }
        add_stray(&mut self.no_times, text);
        number_of_text(text)
    }

    pub const fn has_emails(&self) -> bool {
        self.emails * 2 > self.given
    }

    /// Returns whether most cells are IP addresses.
    pub const fn has_addresses(&self) -> bool {
        self.addresses * 2 > self.given
    }

    /// Returns the cells with the domain or the network in place of each value.
    pub fn grouped(&self, field: String) -> Self {
        let mut values = self.groups.clone();
        values.resize(self.values.len(), f64::NAN);
        Self { field, values, ..Self::default() }
    }

    /// One in ten other numbers has a valid check digit too.
    pub const fn has_card_numbers(&self) -> bool {
        self.card_numbers * 2 > self.given
    }

    /// Returns the texts that stand in place of a value, if the column has numbers or times.
    pub const fn strays(&self) -> &BTreeSet<String> {
        if self.times > self.numbers { &self.no_times } else { &self.no_numbers }
    }

    /// Returns a type that takes every cell. One number or time in twenty may be a word for no value.
    pub fn written_type(&self) -> FieldType {
        let are_most = |count: usize| {
            count >= self.given - self.given / 20 && self.strays().len() <= STRAYS_MAX
        };
        let number = match (self.decimals == 0 && !self.has_exponent, self.has_code) {
            (true, true) => FieldType::Symbol,
            (true, false) => FieldType::Int,
            (false, _) => FieldType::Float,
        };
        let kinds = [
            (self.given == 0 || self.has_card_numbers() || self.has_addresses(), FieldType::Symbol),
            (are_most(self.numbers), number),
            (self.booleans == self.given, FieldType::Bool),
            (are_most(self.times), FieldType::Time),
            (self.lists == self.given, FieldType::Set),
        ];
        kinds.into_iter().find(|(fits, _)| *fits).map_or(FieldType::Symbol, |(_, kind)| kind)
    }
}
