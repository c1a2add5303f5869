//! Durations as text. Catalogue objects, rules, queries and commands share this one grammar.

use std::borrow::Cow;
use std::fmt;

use serde::{Deserialize, Serialize};

/// One second in milliseconds.
pub const SECOND_MS: i64 = 1_000;
/// One minute in milliseconds.
pub const MINUTE_MS: i64 = 60 * SECOND_MS;
/// One hour in milliseconds.
pub const HOUR_MS: i64 = 60 * MINUTE_MS;
/// One day in milliseconds.
pub const DAY_MS: i64 = 24 * HOUR_MS;

const DAYS_MAX: i64 = 3_650;
/// The units that are printed. Weeks are only read, so that stored values keep their text.
const UNITS: [(&str, i64); 5] =
    [("d", DAY_MS), ("h", HOUR_MS), ("m", MINUTE_MS), ("s", SECOND_MS), ("ms", 1)];
const WEEK: (&str, i64) = ("w", 7 * DAY_MS);

/// Parses an optional sign and whole numbers with units (`10s`, `1h30m`, `2w`) to milliseconds.
/// Returns `None` if the text is invalid or does not fit an `i64`. The caller checks the range.
#[must_use]
pub fn parse_duration_ms(text: &str) -> Option<i64> {
    let mut rest = text.strip_prefix(['-', '+']).unwrap_or(text);
    let mut total = 0i64;
    loop {
        let (number, tail) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit())?);
        rest = tail.trim_start_matches(|c: char| c.is_ascii_alphabetic());
        let unit = tail.strip_suffix(rest)?;
        let (_, unit_ms) = UNITS.into_iter().chain([WEEK]).find(|(known, _)| *known == unit)?;
        total = total.checked_add(number.parse::<i64>().ok()?.checked_mul(unit_ms)?)?;
        if rest.is_empty() {
            return Some(if text.starts_with('-') { -total } else { total });
        }
    }
}

/// Milliseconds, from 0 to 3,650 days. [`parse_duration_ms`] reads the text. It is printed as a
/// whole number and a unit, such as `30d`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct DurationMs(pub i64);

impl TryFrom<String> for DurationMs {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let ms = parse_duration_ms(&text).filter(|ms| (0..=DAYS_MAX * DAY_MS).contains(ms));
        ms.map(Self).ok_or_else(|| {
            let excerpt = crate::excerpt::quote_excerpt(&text);
            format!(
                "{excerpt} is no duration up to {DAYS_MAX}d; write it like 30d, 12h, 15m or 10s"
            )
        })
    }
}

impl fmt::Display for DurationMs {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fits = |(_, ms): &(&str, i64)| self.0 != 0 && self.0 % ms == 0;
        let (unit, ms) = UNITS.into_iter().find(fits).unwrap_or(("s", SECOND_MS));
        write!(formatter, "{}{unit}", self.0 / ms)
    }
}

impl From<DurationMs> for String {
    fn from(duration: DurationMs) -> Self {
        duration.to_string()
    }
}

impl schemars::JsonSchema for DurationMs {
    fn schema_name() -> Cow<'static, str> {
        "Duration".into()
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        schemars::json_schema!({ "type": "string", "pattern": "^([0-9]+(w|d|h|m|s|ms))+$" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weeks_and_sums_are_read_and_printed_in_one_older_unit() {
        for (text, printed) in
            [("2w", "14d"), ("1h30m", "90m"), ("+10s", "10s"), ("1m5ms", "60005ms")]
        {
            assert_eq!(DurationMs::try_from(text.to_owned()).unwrap().to_string(), printed);
        }
        assert_eq!(parse_duration_ms("-1h30m"), Some(-90 * MINUTE_MS));
        for text in ["-", "d", "1h30", "1h-30m", "+-1s", "7 d", "7é", "7dé", "7y", "1hm"] {
            assert_eq!(parse_duration_ms(text), None, "{text}");
        }
    }

    #[test]
    fn durations_keep_their_text_and_have_bounds() {
        for (text, ms) in [("0s", 0), ("250ms", 250), ("90m", 5_400_000), ("2d", 172_800_000)] {
            assert_eq!(DurationMs::try_from(text.to_owned()), Ok(DurationMs(ms)));
            assert_eq!(DurationMs(ms).to_string(), text);
        }
        for text in ["", "7", "-1s", "1.5h", "3651d", "9223372036854775807d"] {
            assert!(DurationMs::try_from(text.to_owned()).is_err(), "{text}");
        }
    }
}
