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
//! **The event's own time determines its bucket.** If clients may choose that time, the caller must
//! first reject times far ahead of the clock: one event of the year 2099 would make all others too
//! old.

use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};
use verdict_config::{FieldType, TimestampMs, Value};

mod amounts;
mod bucket;
mod distinct;
mod last;
mod series;

pub use crate::rule::WindowFunction;
pub use amounts::{AMOUNT_ABS_MAX, AMOUNT_DECIMALS, Amounts};
pub use bucket::Bucket;
pub use distinct::{DISTINCT_EXACT_MAX, Distinct};
pub use last::{LAST_BYTES_MAX, LAST_TEXT_BYTES_MAX, Last};
pub use series::{AddResult, MergeMismatch, WindowSeries, aggregate, read_buckets, read_merged};

/// Number of buckets of a window.
pub const BUCKETS: i64 = 60;
/// Maximum length of a window: 90 days.
pub const WINDOW_MS_MAX: u64 = 90 * 24 * 3_600 * 1_000;

/// The length of a window, which also determines its buckets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "u64", into = "u64")]
pub struct WindowSpan {
    window_ms: u64,
}

impl WindowSpan {
    /// Creates a window of 1 to [`WINDOW_MS_MAX`] milliseconds, or returns `None`.
    #[must_use]
    pub const fn new(window_ms: u64) -> Option<Self> {
        if window_ms == 0 || window_ms > WINDOW_MS_MAX { None } else { Some(Self { window_ms }) }
    }

    /// Returns the length in milliseconds.
    #[must_use]
    pub const fn window_ms(self) -> u64 {
        self.window_ms
    }

    /// Returns the width of a bucket in milliseconds, at least 1.
    #[must_use]
    pub const fn bucket_ms(self) -> i64 {
        // At most 90 days: far below i64::MAX.
        self.window_ms.div_ceil(BUCKETS as u64).cast_signed()
    }

    /// Returns the bucket that contains a time, counted from the epoch.
    #[must_use]
    pub const fn bucket_of(self, at: TimestampMs) -> i64 {
        at.0.div_euclid(self.bucket_ms())
    }

    /// Returns the oldest bucket of the window at a time.
    #[must_use]
    pub const fn first_bucket(self, as_of: TimestampMs) -> i64 {
        self.bucket_of(as_of).saturating_sub(BUCKETS - 1)
    }

    /// Checks whether the window at `as_of` counts an event of time `at`.
    #[must_use]
    pub const fn holds(self, as_of: TimestampMs, at: TimestampMs) -> bool {
        let bucket = self.bucket_of(at);
        self.first_bucket(as_of) <= bucket && bucket <= self.bucket_of(as_of)
    }
}

impl TryFrom<u64> for WindowSpan {
    type Error = String;

    fn try_from(window_ms: u64) -> Result<Self, String> {
        Self::new(window_ms)
            .ok_or_else(|| format!("a window is 1 to {WINDOW_MS_MAX} ms long, not {window_ms}"))
    }
}

impl From<WindowSpan> for u64 {
    fn from(span: WindowSpan) -> Self {
        span.window_ms
    }
}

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
            | WindowFunction::Mean => Self::Amounts,
            WindowFunction::Distinct => Self::Values,
            WindowFunction::Last => Self::Last,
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
    /// There is no event to compute a minimum, maximum, mean or last value of.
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
        | FieldType::Set => Err(WindowUnknown::Unsupported),
    }
}

#[cfg(test)]
mod tests;
