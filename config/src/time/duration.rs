//! Durations in catalogue objects.

use std::borrow::Cow;
use std::fmt;

use serde::{Deserialize, Serialize};

const DAY_MS: i64 = 86_400_000;
const DAYS_MAX: i64 = 3_650;
const UNITS: [(&str, i64); 5] =
    [("d", DAY_MS), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];

/// Milliseconds, from 0 to 3,650 days. The text is a whole number and a unit, such as `30d`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct DurationMs(pub i64);

impl TryFrom<String> for DurationMs {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let in_unit = |(unit, ms): &(&str, i64)| {
            text.strip_suffix(unit)?.parse::<i64>().ok()?.checked_mul(*ms)
        };
        let ms = UNITS.iter().find_map(in_unit).filter(|ms| (0..=DAYS_MAX * DAY_MS).contains(ms));
        ms.map(Self).ok_or_else(|| {
            let excerpt = crate::csv::quote_excerpt(&text);
            format!(
                "{excerpt} is no duration up to {DAYS_MAX}d; write it like 30d, 12h, 15m or 10s"
            )
        })
    }
}

impl fmt::Display for DurationMs {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fits = |(_, ms): &(&str, i64)| self.0 != 0 && self.0 % ms == 0;
        let (unit, ms) = UNITS.into_iter().find(fits).unwrap_or(("s", 1_000));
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
        schemars::json_schema!({ "type": "string", "pattern": "^[0-9]+(d|h|m|s|ms)$" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
