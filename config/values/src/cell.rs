//! The grammar of a table's cells: missing values, booleans, numbers, durations and times.
//!
//! `1,234` and `01/02/2026` have two readings. A [`Spelling`] says which one a column has.

mod durations;
mod field_spelling;
mod numbers;
mod ranges;
mod roles;
#[cfg(test)]
mod tests;
mod times;
mod typed;

use std::borrow::Cow;

use jiff::tz::TimeZone;
use unicode_normalization::{UnicodeNormalization, is_nfc};

pub use field_spelling::FieldSpelling;
pub use numbers::{DecimalMark, NumberUnit};
pub use roles::{ColumnRole, guess_role, name_words, split_name};
pub use times::{DateOrder, TimeSteps};
pub use typed::{plain_time, typed_text, typed_value};

use crate::excerpt::quote_excerpt;
use crate::model::{ColumnKind, ModelValue};

/// Common words for "no value".
const MISSING: [&str; 12] =
    ["", "na", "n/a", "nan", "nat", "null", "none", "?", "-", "#n/a", "<na>", "\\n"];
/// The spellings of false and of true, as programs and people write them.
const BOOLEANS: [[&str; 8]; 2] = [
    ["false", "False", "FALSE", "no", "No", "NO", "0", "0.0"],
    ["true", "True", "TRUE", "yes", "Yes", "YES", "1", "1.0"],
];

/// Returns whether a cell of a column of numbers, booleans or times means "no value".
#[must_use]
pub fn is_missing(cell: &str) -> bool {
    let cell = cell.trim();
    MISSING.iter().any(|word| cell.eq_ignore_ascii_case(word))
}

/// Reads a boolean.
#[must_use]
pub fn parse_bool(cell: &str) -> Option<bool> {
    let has = |words: &[&str; 8]| words.iter().any(|word| cell.trim().eq_ignore_ascii_case(word));
    BOOLEANS.iter().position(has).map(|position| position == 1)
}

/// Reads a label: a boolean, or a word for one in a spreadsheet, a database or a review.
#[must_use]
pub fn parse_label(cell: &str) -> Option<bool> {
    const WORDS: [&str; 2] = [
        "negative n f nein non falsch faux falso good legit legitimate genuine cleared not_fraud",
        "positive y t ja oui si sí wahr vrai verdadero bad fraud fraudulent confirmed",
    ];
    let has = |words: &&str| words.split(' ').any(|word| cell.trim().eq_ignore_ascii_case(word));
    parse_bool(cell).or_else(|| WORDS.iter().position(has).map(|position| position == 1))
}

/// Returns a key or an id without the `.0` that a data frame adds to whole numbers if one is missing.
#[must_use]
pub fn without_point_zero(text: &str) -> &str {
    let is_whole = |whole: &&str| {
        let digits = whole.strip_prefix('-').unwrap_or(whole);
        !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
    };
    text.strip_suffix(".0").filter(is_whole).unwrap_or(text)
}

/// Returns the other texts for the same category: without spaces around it, a whole number with or
/// without `.0`, the other words for a boolean, and accents as one character or as two.
pub fn other_spellings(text: &str) -> impl Iterator<Item = Cow<'_, str>> {
    let trimmed = text.trim();
    let whole = trimmed.strip_suffix(".0").unwrap_or(trimmed);
    let digits = whole.strip_prefix('-').unwrap_or(whole);
    let is_whole = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    let numbers = is_whole.then(|| [Cow::from(whole), Cow::from(format!("{whole}.0"))]);
    let booleans = parse_bool(trimmed).map(|truth| BOOLEANS[usize::from(truth)].map(Cow::from));
    let others = numbers.into_iter().flatten().chain(booleans.into_iter().flatten());
    let accents = (!text.is_ascii()).then(|| [trimmed.nfc().collect(), trimmed.nfd().collect()]);
    let others = others.chain(accents.into_iter().flatten().map(Cow::Owned));
    std::iter::once(Cow::from(trimmed)).chain(others).filter(move |other| other != text)
}

/// How a column writes numbers and times. With the default, a cell with two readings is an error.
#[derive(Debug, Clone, Default)]
pub struct Spelling {
    /// The mark before the fraction of a number.
    pub decimal: Option<DecimalMark>,
    /// Whether `1.234` has two readings while no mark is known, as in a file with semicolons.
    pub is_point_doubtful: bool,
    /// Whether one number with a unit, such as `5m`, is a duration.
    pub has_durations: bool,
    /// The order of day and month.
    pub date_order: Option<DateOrder>,
    /// The zone of times that name none; UTC if absent.
    pub zone: Option<TimeZone>,
    /// The meaning of a time that is a number, if it does not count from 1970.
    pub steps: Option<TimeSteps>,
    /// Whether ten digits are a date and an hour, and not seconds since 1970.
    pub has_compact_times: bool,
}

impl Spelling {
    /// Converts a text to a model's input. Files and requests share this function. A range counts as
    /// its middle.
    ///
    /// # Errors
    /// A sentence, if the column holds numbers and the text is none.
    pub fn value(&self, text: &str, kind: ColumnKind) -> Result<ModelValue, String> {
        Ok(match kind {
            ColumnKind::Category if text.is_empty() => ModelValue::Missing,
            ColumnKind::Text | ColumnKind::Category => ModelValue::Text(text.to_owned()),
            ColumnKind::Number => {
                let number =
                    self.number(text).or_else(|why| self.middle(text).map(Some).ok_or(why));
                number?.map_or(ModelValue::Missing, ModelValue::Number)
            }
        })
    }

    /// Reads a finite number or a missing value. Booleans count as 1 and 0.
    ///
    /// # Errors
    /// A sentence that quotes the cell.
    pub fn number(&self, cell: &str) -> Result<Option<f64>, String> {
        if is_missing(cell) {
            return Ok(None);
        }
        let number = self.plain_number(cell)?.and_then(|plain| plain.parse::<f64>().ok());
        let excerpt = || quote_excerpt(cell.trim());
        match number.or_else(|| parse_bool(cell).map(f64::from)) {
            Some(number) if number.is_finite() => Ok(Some(number)),
            Some(_) => Err(format!("{} is not a finite number", excerpt())),
            None => Err(format!(
                "{} is not a number: write it like 1234.5, or leave the cell empty",
                excerpt()
            )),
        }
    }
}

/// What the cells of a column show about its spelling.
#[derive(Debug, Clone, Copy, Default)]
pub struct SpellingEvidence {
    /// Whether a number can be read only with a point, and only with a comma.
    marks: [bool; 2],
    /// Whether a date can be read only with the day first, and only with the month first.
    orders: [bool; 2],
    /// The unit of the first cell that is one number with a unit of time.
    unit: Option<u32>,
    /// Whether a cell can only be a duration, or two cells have different units of time.
    pub has_durations: bool,
    /// Whether a letter and its accent are two characters, as in file names of macOS.
    pub has_loose_accents: bool,
    /// Whether a cell is a range.
    pub has_ranges: bool,
    /// Whether a time of day names no zone.
    pub lacks_zone: bool,
    /// Whether a year has two digits.
    pub has_short_years: bool,
    /// The cells with a value, and those of the first hundred that are times such as `202601311200`.
    given: u64,
    compact_times: u64,
    /// The cells that are a negative label, and a positive one. It ends when most are neither.
    pub labels: [u64; 2],
    /// Whether a value is not two capital letters. Among such codes, `NA` is Namibia.
    has_other_than_codes: bool,
    /// Whether a number has another fraction than `.0`. Among such versions, `8.0` is not `8`.
    has_fractions: bool,
    has_point_zero: bool,
    /// Whether a cell is `NA`, and whether one is another word for "no value".
    missing_words: [bool; 2],
    /// Whether a number has the exponent with which spreadsheets shorten it.
    pub has_exponents: bool,
    /// The first sign of a currency, and a different one.
    pub currencies: [Option<&'static str>; 2],
}

impl SpellingEvidence {
    /// Takes a cell into account.
    pub fn add(&mut self, cell: &str) {
        let cell = cell.trim();
        self.has_loose_accents = self.has_loose_accents || !(cell.is_ascii() || is_nfc(cell));
        if is_missing(cell) {
            self.missing_words[usize::from(cell != "NA")] |= !cell.is_empty();
            return;
        }
        self.given += 1;
        self.has_other_than_codes |=
            cell.len() != 2 || !cell.bytes().all(|it| it.is_ascii_uppercase());
        if self.given < 100 + 2 * (self.labels[0] + self.labels[1])
            && let Some(label) = parse_label(cell)
        {
            self.labels[usize::from(label)] += 1;
        }
        // `192.168.100.200` has the form of a number with a decimal comma.
        let is_address = cell.parse::<std::net::Ipv4Addr>().is_ok();
        let has_digit = cell.bytes().any(|byte| byte.is_ascii_digit());
        if cell.len() <= numbers::BYTES_MAX && has_digit && !is_address {
            self.add_number(cell);
            self.add_time(cell);
        }
    }

    /// Returns whether nine in ten values of the column are labels.
    #[must_use]
    pub const fn is_boolean(&self) -> bool {
        (self.labels[0] + self.labels[1]) * 10 > self.given * 9
    }

    /// Returns a key as an application sends it; `None` for a text that means "no value".
    #[must_use]
    pub fn key<'a>(&self, cell: &'a str) -> Option<&'a str> {
        let cell = cell.trim();
        if is_missing(cell) {
            return Some(cell).filter(|cell| *cell == "NA" && self.has_short_codes());
        }
        Some(if self.has_fractions { cell } else { without_point_zero(cell) })
    }

    /// Returns whether [`Self::key`] takes a text of the column for no key.
    #[must_use]
    pub const fn has_missing_keys(&self) -> bool {
        self.missing_words[1] || (self.missing_words[0] && !self.has_short_codes())
    }

    /// Returns whether [`Self::key`] drops a `.0` in the column.
    #[must_use]
    pub const fn has_float_keys(&self) -> bool {
        self.has_point_zero && !self.has_fractions
    }

    const fn has_short_codes(&self) -> bool {
        self.given > 0 && !self.has_other_than_codes
    }

    /// Returns whether the cells contradict each other.
    #[must_use]
    pub const fn is_mixed(&self) -> bool {
        matches!(self.marks, [true, true]) || matches!(self.orders, [true, true])
    }

    /// Returns the decimal mark, if the cells show exactly one.
    #[must_use]
    pub const fn decimal(&self) -> Option<DecimalMark> {
        match self.marks {
            [true, false] => Some(DecimalMark::Point),
            [false, true] => Some(DecimalMark::Comma),
            _ => None,
        }
    }

    /// Returns the order of day and month, if the cells show exactly one.
    #[must_use]
    pub const fn date_order(&self) -> Option<DateOrder> {
        match self.orders {
            [true, false] => Some(DateOrder::DayFirst),
            [false, true] => Some(DateOrder::MonthFirst),
            _ => None,
        }
    }
}
