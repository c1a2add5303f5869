//! The functions that rules compute over a window.

use serde::{Deserialize, Serialize};

/// Function over a window.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WindowFunction {
    /// Number of decisions.
    Count,
    /// Sum of the value.
    Sum,
    /// Smallest value.
    Min,
    /// Largest value.
    Max,
    /// Arithmetic mean of the value.
    Mean,
    /// Number of different values.
    Distinct,
    /// Value of the newest event.
    Last,
    /// Standard deviation of a sample.
    Stddev,
    /// Seconds since the newest event.
    SinceLast,
    /// Seconds since the oldest event, whose amount is its time. Only named windows have it.
    FirstSeen,
}

impl WindowFunction {
    /// Every function that a rule can call.
    pub const ALL: [Self; 9] = [
        Self::Count,
        Self::Sum,
        Self::Min,
        Self::Max,
        Self::Mean,
        Self::Distinct,
        Self::Last,
        Self::Stddev,
        Self::SinceLast,
    ];

    /// Returns whether the function is computed over a field.
    #[must_use]
    pub const fn has_value(self) -> bool {
        !matches!(self, Self::Count | Self::SinceLast | Self::FirstSeen)
    }

    /// Returns the function's name in expressions.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Count => "window_count",
            Self::Sum => "window_sum",
            Self::Min => "window_min",
            Self::Max => "window_max",
            Self::Mean => "window_mean",
            Self::Distinct => "window_distinct",
            Self::Last => "window_last",
            Self::Stddev => "window_stddev",
            Self::SinceLast => "window_since_last",
            Self::FirstSeen => "window_first_seen",
        }
    }
}
