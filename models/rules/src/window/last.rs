//! The newest value of a bucket.
//!
//! The event with the latest time wins. Of one node's events with equal times, the one that
//! it added last wins, because the requests of a batch share their time. Between nodes the greatest
//! encoded value wins such a tie. So every node gets the same result in any order of merges.

use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};
use verdict_config::{FieldType, TimestampMs, Value};

use super::WindowUnknown;

/// Maximum length of a text that a window stores as its last value, in bytes of UTF-8.
pub const LAST_TEXT_BYTES_MAX: usize = 128;
/// Maximum length of an encoded value in bytes: a tag and the content.
pub const LAST_BYTES_MAX: usize = LAST_TEXT_BYTES_MAX + 1;

/// The tag of a value that is too large to store. It still replaces older values.
const TOO_LARGE: u8 = b'x';

/// The number of a bucket's events, and the time and value of the newest.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Last {
    count: u64,
    at_ms: i64,
    /// Empty without an event.
    value: Box<[u8]>,
}

impl Last {
    /// Encodes a value in 1 to [`LAST_BYTES_MAX`] bytes. A set or a longer text becomes a mark, and
    /// the window is unknown while the mark is its newest value.
    #[must_use]
    pub fn encode(value: &Value) -> Box<[u8]> {
        let tagged = |tag: u8, content: &[u8]| [&[tag], content].concat().into_boxed_slice();
        match value {
            Value::Bool(value) => tagged(b'b', &[u8::from(*value)]),
            Value::Int(value) => tagged(b'i', &value.to_be_bytes()),
            Value::Decimal(value) => tagged(b'd', &value.normalize().serialize()),
            Value::Float(value) => tagged(b'f', &value.to_bits().to_be_bytes()),
            Value::Time(at) => tagged(b'm', &at.0.to_be_bytes()),
            Value::Text(text) if text.len() <= LAST_TEXT_BYTES_MAX => tagged(b't', text.as_bytes()),
            Value::Text(_) | Value::Set(_) | Value::Parties(_) => tagged(TOO_LARGE, &[]),
        }
    }

    /// Decodes a value, or returns `None` for invalid bytes. The mark of a value that was too large
    /// decodes to an empty set, which encodes to the mark again.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Value> {
        let word = |content: &[u8]| content.try_into().ok().map(i64::from_be_bytes);
        match bytes.split_first()? {
            (b'b', [value @ (0 | 1)]) => Some(Value::Bool(*value == 1)),
            (b'i', content) => word(content).map(Value::Int),
            (b'd', content) => Some(Value::Decimal(Decimal::deserialize(content.try_into().ok()?))),
            (b'f', content) => {
                let number = f64::from_bits(word(content)?.cast_unsigned());
                number.is_finite().then_some(Value::Float(number))
            }
            (b'm', content) => word(content).map(|at| Value::Time(TimestampMs(at))),
            (b't', content) if content.len() <= LAST_TEXT_BYTES_MAX => {
                std::str::from_utf8(content).ok().map(|text| Value::Text(text.into()))
            }
            (&TOO_LARGE, []) => Some(Value::Set(Box::default())),
            _ => None,
        }
    }

    /// Returns the number of events.
    #[must_use]
    pub const fn count(&self) -> u64 {
        self.count
    }

    /// Returns the length of the stored value in bytes, for the accounting of memory.
    #[must_use]
    pub const fn value_bytes(&self) -> usize {
        self.value.len()
    }

    pub(super) fn add(&mut self, at: TimestampMs, value: &Value) {
        if self.count == 0 || at.0 >= self.at_ms {
            (self.at_ms, self.value) = (at.0, Self::encode(value));
        }
        self.count = self.count.saturating_add(1);
    }

    pub(super) const fn remove(&mut self) {
        self.count = self.count.saturating_sub(1);
    }

    pub(super) fn merge(&mut self, other: &Self) {
        if other.is_newer_than(self) {
            self.at_ms = other.at_ms;
            self.value.clone_from(&other.value);
        }
        self.count = self.count.saturating_add(other.count);
    }

    pub(super) fn is_newer_than(&self, other: &Self) -> bool {
        (self.count > 0, self.at_ms, &self.value) > (other.count > 0, other.at_ms, &other.value)
    }

    /// Returns the value if it has the requested type. It has another after a change of its field.
    pub(super) fn read(&self, result: FieldType) -> Result<Value, WindowUnknown> {
        match (Self::decode(&self.value).ok_or(WindowUnknown::Empty)?, result) {
            (Value::Set(_), _) => Err(WindowUnknown::Overflow),
            (value @ Value::Bool(_), FieldType::Bool)
            | (value @ Value::Int(_), FieldType::Int)
            | (value @ Value::Decimal(_), FieldType::Decimal)
            | (value @ Value::Float(_), FieldType::Float)
            | (value @ Value::Time(_), FieldType::Time)
            | (value @ Value::Text(_), FieldType::Symbol | FieldType::String) => Ok(value),
            _ => Err(WindowUnknown::Unsupported),
        }
    }

    /// Returns the seconds from the newest event to a time. An event after that time gives 0.
    pub(super) fn seconds_until(&self, as_of: TimestampMs) -> Value {
        Value::Float(as_of.0.saturating_sub(self.at_ms).max(0) as f64 / 1_000.0)
    }

    pub(super) fn is_consistent(&self) -> bool {
        self.count > 0 && Self::decode(&self.value).is_some()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::window::{WindowFunction, WindowMeasure, WindowSeries, WindowSpan, read_merged};

    fn series() -> WindowSeries {
        WindowSeries::new(WindowSpan::new(60_000).unwrap(), WindowMeasure::Last)
    }

    #[test]
    fn a_value_that_is_too_long_or_of_another_type_is_unknown() {
        let mut series = series();
        let read = |series: &WindowSeries, result, at| {
            series.read(WindowFunction::Last, result, TimestampMs(at)).value
        };
        assert_eq!(read(&series, FieldType::String, 0), Err(WindowUnknown::Empty));
        let longest = Value::Text("a".repeat(LAST_TEXT_BYTES_MAX).into());
        series.add(TimestampMs(1), Some(&longest));
        series.add(TimestampMs(2), None);
        assert_eq!(read(&series, FieldType::String, 2), Ok(longest));
        assert_eq!(read(&series, FieldType::Int, 2), Err(WindowUnknown::Unsupported));
        series.add(TimestampMs(3), Some(&Value::Text("a".repeat(LAST_BYTES_MAX).into())));
        assert_eq!(read(&series, FieldType::String, 3), Err(WindowUnknown::Overflow));
        assert_eq!(read(&series, FieldType::String, 60_000), Err(WindowUnknown::Empty));
    }

    proptest! {
        #[test]
        fn nodes_agree_on_the_newest_value_in_any_order(
            events in prop::collection::vec((0..8i64, 0..50i64, 0..3usize), 1..30),
        ) {
            let mut nodes = [series(), series(), series()];
            for (step, value, node) in &events {
                nodes[*node].add(TimestampMs(step * 400), Some(&Value::Int(*value)));
            }
            let last_of = |node| events.iter().filter(|it| it.2 == node).max_by_key(|it| it.0);
            let newest = (0..3).filter_map(last_of).map(|it| (it.0, it.1)).max().unwrap();
            let (expected, as_of) = (Ok(Value::Int(newest.1)), TimestampMs(5_000));
            let apart = read_merged(&nodes, WindowFunction::Last, FieldType::Int, as_of);
            prop_assert_eq!(&apart.value, &expected);
            let mut merged = series();
            nodes.iter().rev().for_each(|node| merged.merge(node).unwrap());
            let stored: WindowSeries = serde_json::from_value(serde_json::json!(merged)).unwrap();
            prop_assert_eq!(stored.read(WindowFunction::Last, FieldType::Int, as_of).value, expected);
        }
    }
}
