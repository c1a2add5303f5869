//! The text of a window's length in the names of windows.

use verdict_config::time::{DAY_MS, DurationMs};

/// Returns the canonical text of a window's length, in the largest unit that divides it: `90m`,
/// `2h`, `7d`. The exception is one day, which is `24h`.
pub(crate) fn canonical(milliseconds: u64) -> String {
    match i64::try_from(milliseconds) {
        Ok(DAY_MS) => "24h".to_owned(),
        Ok(length @ 1..) => DurationMs(length).to_string(),
        _ => format!("{milliseconds}ms"),
    }
}
