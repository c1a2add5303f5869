//! Numbers as people write them: with groups of digits, money, percentages and durations.

use std::borrow::Cow;

use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::durations::Duration;
use super::{Spelling, SpellingEvidence};
use crate::FieldType;
use crate::excerpt::quote_excerpt;

/// Maximum length of a cell that is a number or a time in another form than the plain one.
pub(super) const BYTES_MAX: usize = 64;
/// A longer sign precedes the shorter one that it contains.
const CURRENCIES: [&str; 16] = [
    "US$", "R$", "$", "£", "€", "¥", "₹", "USD", "EUR", "GBP", "CHF", "JPY", "CAD", "AUD", "INR",
    "BRL",
];

/// The mark before the fraction of a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DecimalMark {
    /// `1,234.5`
    Point,
    /// `1.234,5`
    Comma,
}

/// What a number measures.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum NumberUnit {
    /// A fraction: "12.5%" is 0.125.
    Percent,
    /// An amount, such as "$1,500.00". Reports sum the first such field of a flow.
    Money,
    /// A duration: "1h 30m" is 5400.
    Seconds,
}

impl NumberUnit {
    /// Returns the unit whose sign a cell has.
    #[must_use]
    pub fn of(cell: &str) -> Option<Self> {
        let cell =
            Some(cell.trim()).filter(|it| it.len() <= BYTES_MAX && it.parse::<f64>().is_err())?;
        match Written::new(cell) {
            Some(written) if written.is_percentage => Some(Self::Percent),
            Some(written) if written.currency.is_some() => Some(Self::Money),
            _ => Duration::new(cell).map(|_| Self::Seconds),
        }
    }

    /// Returns the plain number for a text that has the sign of this unit, and one reading.
    #[must_use]
    pub fn read(self, text: &str, field_type: FieldType) -> Option<Json> {
        Self::of(text).filter(|unit| *unit == self)?;
        let spelling = Spelling { has_durations: true, ..Spelling::default() };
        let plain = spelling.plain_number(text).ok()??;
        match field_type {
            FieldType::Decimal => Some(plain.into()),
            _ => plain.parse::<f64>().ok().map(Json::from),
        }
    }
}

/// A cell that may be a number, split into its digits and the signs around them.
struct Written<'a> {
    digits: &'a str,
    is_negative: bool,
    is_percentage: bool,
    currency: Option<&'static str>,
}

impl<'a> Written<'a> {
    fn new(cell: &'a str) -> Option<Self> {
        // Accountants put a negative amount in brackets.
        let inner = cell.strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
        let mut signs = usize::from(inner.is_some());
        let mut strip_minus = |text: &'a str| {
            let rest = text.strip_prefix(['-', '−']).or_else(|| text.strip_suffix('-'));
            signs += usize::from(rest.is_some());
            rest.or_else(|| text.strip_prefix('+')).unwrap_or(text).trim()
        };
        let text = strip_minus(inner.unwrap_or(cell));
        let without = |sign: &'static str| {
            Some((sign, text.strip_prefix(sign).or_else(|| text.strip_suffix(sign))?.trim()))
        };
        let money = CURRENCIES.into_iter().find_map(without);
        let percentage = text.strip_suffix('%').map(str::trim_end);
        let digits = money.map(|(_, rest)| strip_minus(rest)).or(percentage).unwrap_or(text);
        let (is_percentage, currency) = (percentage.is_some(), money.map(|(sign, _)| sign));
        let is_digits = digits.ends_with(|last: char| last.is_ascii_digit());
        (is_digits && signs <= 1).then_some(Self {
            digits,
            is_negative: signs == 1,
            is_percentage,
            currency,
        })
    }

    /// Returns the plain form, if the digits are valid with this mark.
    fn read(&self, mark: DecimalMark) -> Option<String> {
        let (mark, group) = if mark == DecimalMark::Point { ('.', ',') } else { (',', '.') };
        let (whole, fraction) = self.digits.split_once(mark).unwrap_or((self.digits, ""));
        let groups: Vec<&str> =
            whole.split([group, '\'', '’', ' ', '\u{a0}', '\u{202f}']).collect();
        let is_grouped = match groups[..] {
            [first, ref middle @ .., last] => {
                // India writes 12,34,567.
                let has_width = |width| middle.iter().all(|group| group.len() == width);
                (1..=3).contains(&first.len())
                    && !first.starts_with('0')
                    && last.len() == 3
                    && (has_width(3) || (has_width(2) && !whole.contains(['.', ' '])))
            }
            _ => true,
        };
        let whole = groups.concat();
        if !is_grouped || !whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let (sign, point) = (if self.is_negative { "-" } else { "" }, !fraction.is_empty());
        let plain = format!("{sign}{whole:0>1}{}{fraction}", if point { "." } else { "" });
        if !self.is_percentage {
            return Some(plain);
        }
        Some(plain.parse::<Decimal>().ok()?.checked_div(Decimal::ONE_HUNDRED)?.to_string())
    }

    /// Returns the plain forms with a decimal point and with a decimal comma.
    fn readings(&self) -> [Option<String>; 2] {
        let point = self.read(DecimalMark::Point);
        let is_settled = point.is_some() && matches!(self.currency, Some("$" | "US$" | "£"));
        let comma = if is_settled { None } else { self.read(DecimalMark::Comma) };
        [point, comma]
    }
}

impl Spelling {
    /// Returns a number in the form `-1234.5` without losing a digit, or `None` if the cell is no
    /// number. `12%` is 0.12, and `0:01:30` is 90.
    ///
    /// # Errors
    /// The cell has two readings.
    pub fn plain_number<'a>(&self, cell: &'a str) -> Result<Option<Cow<'a, str>>, String> {
        let cell = cell.trim();
        let trusts_point =
            self.decimal.map_or(!self.is_point_doubtful, |it| it == DecimalMark::Point);
        let is_plain = cell.parse::<f64>().is_ok();
        if is_plain && (trusts_point || !cell.contains('.') || cell.contains(['e', 'E'])) {
            return Ok(Some(cell.into()));
        }
        if cell.len() > BYTES_MAX {
            return Ok(None);
        }
        if let Some(duration) = Duration::new(cell)
            && (self.has_durations || duration.only_unit.is_none())
        {
            return Ok(Some(duration.seconds.to_string().into()));
        }
        let Some(written) = Written::new(cell) else { return Ok(None) };
        if let Some(mark) = self.decimal {
            return Ok(written.read(mark).map(Cow::from));
        }
        match written.readings() {
            [Some(point), Some(comma)]
                if point != comma && (!trusts_point || cell.contains(',')) =>
            {
                Err(format!(
                    "{} is {point} or {comma}: add --decimal point or --decimal comma",
                    quote_excerpt(cell)
                ))
            }
            [point, comma] => Ok(point.or(comma).map(Cow::from)),
        }
    }
}

impl SpellingEvidence {
    pub(super) fn add_number(&mut self, cell: &str) {
        if cell.contains('.') {
            let is_whole = super::without_point_zero(cell).len() < cell.len();
            let is_number = || cell.parse::<f64>().is_ok();
            let has_exponent = cell.bytes().skip(1).any(|byte| byte == b'+') && is_number();
            self.has_point_zero |= is_whole;
            self.has_exponents |= has_exponent;
            self.has_fractions = self.has_fractions || (!is_whole && !has_exponent && is_number());
        }
        let is_plain = |byte: u8| byte.is_ascii_digit() || (byte == b'.' && self.marks[0]);
        // Most cells of a large file are plain numbers, ids such as `c17`, or dates.
        let is_other = matches!(
            cell.as_bytes(),
            [b'a'..=b'z', b'0'..=b'9', ..] | [b'1' | b'2', _, _, _, b'-', _, _, b'-', ..]
        );
        if is_other || cell.bytes().all(is_plain) {
            return;
        }
        if !self.has_durations
            && let Some(Duration { only_unit, .. }) = Duration::new(cell)
        {
            self.has_durations =
                only_unit.is_none_or(|unit| *self.unit.get_or_insert(unit) != unit);
        }
        self.has_ranges = self.has_ranges || Spelling::default().range(cell).is_some();
        let Some(written) = Written::new(cell) else { return };
        let [point, comma] = written.readings().map(|plain| plain.is_some());
        self.marks[0] |= point && !comma && written.digits.contains(['.', ',']);
        self.marks[1] |= comma && !point;
        if let Some(currency) = written.currency.filter(|_| point || comma)
            && *self.currencies[0].get_or_insert(currency) != currency
        {
            self.currencies[1] = Some(currency);
        }
    }
}
