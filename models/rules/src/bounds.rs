//! Bounds of windows whose store is unavailable, and of the features over them.
//!
//! A node that has seen three payments of a card can decide `count >= 3`, but not `count < 5`.

use verdict_config::Value;

use crate::WindowFunction;

/// What a part of the events shows about a value.
#[derive(Debug, Clone, PartialEq)]
pub enum Bound {
    /// The value is this number or a higher one.
    AtLeast(Value),
    /// The value is this number or a lower one.
    AtMost(Value),
    /// The value may be anything, or absent.
    Unknown,
}

impl Bound {
    /// Returns the bound of a window, given its value over a part of the events. For a sum it assumes
    /// that the other events add nothing negative.
    #[must_use]
    pub fn of_window(function: WindowFunction, partial: Option<Value>) -> Self {
        use WindowFunction::{
            Count, Distinct, FirstSeen, Last, Max, Mean, Min, SinceLast, Stddev, Sum,
        };

        let Some(value) = partial else { return Self::Unknown };
        match function {
            Count | Sum | Distinct | Max | FirstSeen => Self::AtLeast(value),
            Min | SinceLast => Self::AtMost(value),
            Mean | Stddev | Last => Self::Unknown,
        }
    }

    /// Returns the number.
    #[must_use]
    pub const fn value(&self) -> Option<&Value> {
        match self {
            Self::AtLeast(value) | Self::AtMost(value) => Some(value),
            Self::Unknown => None,
        }
    }
}

/// The bounds of one evaluation. A fact that the outage does not affect has none.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Bounds {
    /// In the order of the features, which are the first derived facts.
    pub features: Vec<Option<Bound>>,
    /// In the order of the window values.
    pub windows: Vec<Option<Bound>>,
}
