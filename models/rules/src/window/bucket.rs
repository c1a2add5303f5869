//! The events of one bucket of a window.

use serde::{Deserialize, Serialize};
use verdict_config::{TimestampMs, Value};

use super::{Amounts, Distinct, Last, Squares, WindowMeasure};

/// The events of one bucket, reduced to the data that a measure needs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Bucket {
    /// The number of events.
    Events(u64),
    /// The amounts of the events.
    Amounts(Amounts),
    /// The number of events, and their different values.
    Values(u64, Distinct),
    /// The number of events, and the value of the newest.
    Last(Last),
    /// The amounts of the events, with their squares.
    Squares(Box<Squares>),
}

impl Bucket {
    /// Creates a bucket without events.
    #[must_use]
    pub fn empty(measure: WindowMeasure) -> Self {
        match measure {
            WindowMeasure::Events => Self::Events(0),
            WindowMeasure::Amounts => Self::Amounts(Amounts::default()),
            WindowMeasure::Values => Self::Values(0, Distinct::default()),
            WindowMeasure::Last => Self::Last(Last::default()),
            WindowMeasure::Squares => Self::Squares(Box::default()),
        }
    }

    /// Returns the scaled amount if the bucket has nothing else. It takes far less room.
    #[must_use]
    pub fn only_amount(&self) -> Option<i128> {
        match self {
            Self::Amounts(amounts) => amounts.only(),
            Self::Squares(squares) => squares.amounts.only(),
            _ => None,
        }
    }

    /// Creates a bucket from its [`Self::only_amount`].
    #[must_use]
    pub fn of_amount(measure: WindowMeasure, amount: i128) -> Self {
        match measure {
            WindowMeasure::Squares => Self::Squares(Box::new(Squares::one(amount))),
            _ => Self::Amounts(Amounts::one(amount)),
        }
    }

    /// Returns its memory in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let beside = match self {
            Self::Events(_) | Self::Amounts(_) => 0,
            Self::Values(_, Distinct::Exact(hashes)) => hashes.capacity() * size_of::<u64>(),
            Self::Values(_, Distinct::Sketch(registers)) => registers.len(),
            Self::Last(last) => last.value_bytes(),
            Self::Squares(_) => size_of::<Squares>(),
        };
        size_of::<Self>() + beside
    }

    /// Returns the measure of the bucket.
    #[must_use]
    pub const fn measure(&self) -> WindowMeasure {
        match self {
            Self::Events(_) => WindowMeasure::Events,
            Self::Amounts(_) => WindowMeasure::Amounts,
            Self::Values(..) => WindowMeasure::Values,
            Self::Last(_) => WindowMeasure::Last,
            Self::Squares(_) => WindowMeasure::Squares,
        }
    }

    /// Returns the number of events.
    #[must_use]
    pub const fn count(&self) -> u64 {
        match self {
            Self::Events(count) | Self::Values(count, _) => *count,
            Self::Amounts(amounts) => amounts.count(),
            Self::Last(last) => last.count(),
            Self::Squares(squares) => squares.amounts.count(),
        }
    }

    /// Adds an event of time `at`. Returns `false` if it has no value that the measure can store.
    pub fn add(&mut self, at: TimestampMs, value: Option<&Value>) -> bool {
        match (self, value) {
            (Self::Events(count), _) => *count = count.saturating_add(1),
            (Self::Amounts(amounts), Some(value)) => return amounts.add(value),
            (Self::Values(count, values), Some(value)) => {
                *count = count.saturating_add(1);
                values.add(value);
            }
            (Self::Last(last), Some(value)) => last.add(at, value),
            (Self::Squares(squares), Some(value)) => return squares.add(value),
            (_, None) => return false,
        }
        true
    }

    /// Adds the events of another bucket. Returns `false` and adds nothing if its measure differs.
    pub fn merge(&mut self, other: &Self) -> bool {
        match (self, other) {
            (Self::Events(count), Self::Events(more)) => *count = count.saturating_add(*more),
            (Self::Amounts(amounts), Self::Amounts(more)) => amounts.merge(more),
            (Self::Values(count, values), Self::Values(more, others)) => {
                *count = count.saturating_add(*more);
                values.merge(others);
            }
            (Self::Last(last), Self::Last(other)) => last.merge(other),
            (Self::Squares(squares), Self::Squares(more)) => squares.merge(more),
            _ => return false,
        }
        true
    }

    /// Takes an added event out of the count and the sum. Minimum, maximum, distinct values and last
    /// value cannot forget it, and keep its value until the bucket is empty.
    pub fn remove(&mut self, value: Option<&Value>) {
        match (&mut *self, value) {
            (Self::Events(count), _) | (Self::Values(count, _), Some(_)) => {
                *count = count.saturating_sub(1);
            }
            (Self::Amounts(amounts), Some(value)) => amounts.remove(value),
            (Self::Last(last), Some(_)) => last.remove(),
            (Self::Squares(squares), Some(value)) => squares.remove(value),
            (_, None) => {}
        }
        if self.count() == 0 {
            *self = Self::empty(self.measure());
        }
    }

    /// Checks that a decoded bucket has events, and that its parts agree.
    #[must_use]
    pub fn is_consistent(&self) -> bool {
        match self {
            Self::Events(count) | Self::Values(count, _) => *count > 0,
            Self::Amounts(amounts) => amounts.count() > 0 && amounts.is_consistent(),
            Self::Last(last) => last.is_consistent(),
            Self::Squares(squares) => Self::Amounts(squares.amounts).is_consistent(),
        }
    }
}
