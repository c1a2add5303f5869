//! Velocity windows as pure arithmetic: the one definition that the journal, replay and every test
//! oracle use.
//!
//! A window of `w` milliseconds has 60 buckets of `ceil(w / 60)` milliseconds, aligned to the
//! epoch. The window at `as_of` is the 60 buckets that end with the one that contains `as_of`. So
//! it covers between 59/60 and all of `w`, rounded up:
//!
//! ```text
//!            59 whole buckets                  as_of
//!      ├────┼────┼────┼ ... ┼────┼────┼────┼───●┤
//!  dropped │              counted                │ later
//! ```
//!
//! A decision does not count itself: the caller reads the window first and adds the decision
//! afterwards. A series holds one key's events of the last window and nothing older, in at most 60
//! buckets. Buckets of the same place add up in any order and grouping, so series of several nodes
//! can be merged.
//!
//! A window with a delay has the whole buckets between its two ends, so it never counts an event
//! that is younger than the delay. Its series also keeps the younger events, in at most 1,002 buckets.
//!
//! **The event's own time determines its bucket.** If clients may choose that time, the caller must
//! first reject times far ahead of the clock: one event of the year 2099 would make all others too
//! old.

use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};
use verdict_config::{FieldType, Value};

mod amounts;
mod bucket;
mod distinct;
mod function;
mod last;
mod series;
mod span;
mod squares;

pub use amounts::{AMOUNT_ABS_MAX, AMOUNT_DECIMALS, Amounts};
pub use bucket::Bucket;
pub use distinct::{DISTINCT_EXACT_MAX, Distinct};
pub use function::WindowFunction;
pub use last::{LAST_BYTES_MAX, LAST_TEXT_BYTES_MAX, Last};
pub use series::{AddResult, MergeMismatch, WindowSeries, aggregate, read_buckets, read_merged};
pub use span::{
    BUCKETS, DELAY_LENGTHS_MAX, EVER_MS, SHORT_MS_MAX, WINDOW_MS_MAX, WindowSpan, past_needed_ms,
};
pub use squares::Squares;

/// The data that a series stores of events. Functions with the same measure, window, key and value
/// field can share a series.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WindowMeasure {
    /// The number of events.
    Events,
    /// Number of events, sum, minimum and maximum.
    Amounts,
    /// Number of events, and the different values.
    Values,
    /// Number of events, and the value of the newest.
    Last,
    /// Number of events, sum, and sum of squares.
    Squares,
}

impl WindowMeasure {
    /// Returns the measure that a function needs.
    #[must_use]
    pub const fn of(function: WindowFunction) -> Self {
        match function {
            WindowFunction::Count => Self::Events,
            WindowFunction::Sum
            | WindowFunction::Min
            | WindowFunction::Max
            | WindowFunction::FirstSeen
            | WindowFunction::Mean => Self::Amounts,
            WindowFunction::Distinct => Self::Values,
            WindowFunction::Last | WindowFunction::SinceLast => Self::Last,
            WindowFunction::Stddev => Self::Squares,
        }
    }
}

/// Value of a window at a time.
#[derive(Debug, Clone, PartialEq)]
pub struct WindowReading {
    /// The value in the requested type, or the cause why it is unknown.
    pub value: Result<Value, WindowUnknown>,
    /// Whether a distinct count is exact. With more than [`DISTINCT_EXACT_MAX`] values in one
    /// bucket it is an estimate (standard error 3.3 %). Every other function is always exact.
    pub exact: bool,
    /// Whether the series has dropped no event that belongs to the window.
    pub complete: bool,
}

/// Cause of a window's unknown value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum WindowUnknown {
    /// There is no event to compute the function of, or only one for a standard deviation.
    Empty,
    /// An amount exceeds [`AMOUNT_ABS_MAX`], the result exceeds its type, or a last value exceeds
    /// [`LAST_TEXT_BYTES_MAX`].
    Overflow,
    /// The series stores another measure than the function needs, or the requested type cannot hold
    /// the result.
    Unsupported,
}

impl WindowUnknown {
    /// Describes the cause in words.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Empty => "the window holds no event",
            Self::Overflow => "a value of the window, or its sum, is too large",
            Self::Unsupported => "the window does not keep what is asked for",
        }
    }
}

/// Returns the key for the values of a window's key fields; `None` if one is absent.
pub fn key_of(mut values: impl ExactSizeIterator<Item = Option<Value>>) -> Option<Value> {
    if values.len() == 1 {
        return values.next()?;
    }
    values.map(|value| key_part(value?)).collect::<Option<_>>().map(Value::Set)
}

/// Returns a value as one of the two parts of a key. A unit has the same text.
pub(crate) fn key_part(value: Value) -> Option<Box<str>> {
    match value {
        Value::Text(text) => Some(text),
        Value::Int(number) => Some(number.to_string().into()),
        Value::Bool(truth) => Some(truth.to_string().into()),
        Value::Decimal(_)
        | Value::Float(_)
        | Value::Time(_)
        | Value::Set(_)
        | Value::Parties(_) => None,
    }
}

/// Converts a decimal to the requested type.
fn convert_number(number: Decimal, result: FieldType) -> Result<Value, WindowUnknown> {
    match result {
        FieldType::Decimal => Ok(Value::Decimal(number)),
        FieldType::Float => {
            f64::try_from(number).map(Value::Float).map_err(|_| WindowUnknown::Overflow)
        }
        FieldType::Int => {
            i64::try_from(number).map(Value::Int).map_err(|_| WindowUnknown::Overflow)
        }
        FieldType::Bool
        | FieldType::Symbol
        | FieldType::String
        | FieldType::Time
        | FieldType::Set
        | FieldType::Parties => Err(WindowUnknown::Unsupported),
    }
}

#[cfg(test)]
mod tests;
