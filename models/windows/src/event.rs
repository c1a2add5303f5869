//! The inputs of a store: events, their scope, and queries.

use rust_decimal::Decimal;
use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;
use smallvec::SmallVec;
use verdict_config::{FieldType, TimestampMs, Value};
use verdict_rules::WindowRead;
use verdict_rules::window::{Last, WindowFunction, WindowMeasure, WindowSpan};

use crate::Settled;

/// The id of a member of the cluster.
pub type NodeId = u64;

/// The node that recorded an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Origin {
    /// The node of this store.
    Own,
    /// Another node.
    Member(NodeId),
}

/// The flow whose decisions a series counts, as a hash. It determines who may receive the series.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Scope(u64);

impl Scope {
    /// The scope of series whose names only this node can compute. No batch carries them.
    pub const LOCAL: Self = Self(0);

    /// Returns a key for a number that a store keeps beside those of flows.
    pub(crate) const fn reserved(id: u64) -> Self {
        Self(id)
    }

    /// Returns the scope of a flow, which is equal on all nodes and never [`Self::LOCAL`].
    #[must_use]
    pub fn of_flow(flow: &str) -> Self {
        Self(SipHasher13::new().hash(flow.as_bytes()).max(1))
    }
}

/// An event of one series.
#[derive(Debug, Clone, PartialEq)]
pub struct Event {
    /// The name of the series. It must be a uniform hash, because the store does not hash it again.
    pub series: u128,
    /// The length of the window.
    pub span: WindowSpan,
    /// The data that the series stores.
    pub measure: WindowMeasure,
    /// The event's own time, which determines its bucket.
    pub at: TimestampMs,
    /// The amount, the token of a distinct value, or the last value.
    pub value: Option<EventValue>,
    /// The tickets of exact windows that end with this event.
    pub settled: Option<Box<Settled>>,
    /// Whether its series is in Valkey, so that the embedded store does not count it.
    pub in_valkey: bool,
}

/// The value of an event in a form that can be stored and sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum EventValue {
    /// A whole amount.
    Int(i64),
    /// The bytes of a decimal amount.
    Decimal([u8; 16]),
    /// The bits of a float amount.
    Float(u64),
    /// A keyed hash of a value that is only compared for equality.
    Token(i64),
    /// A last value, from [`Last::encode`].
    Last(Box<[u8]>),
}

impl EventValue {
    /// Converts a value for a measure; `None` if the measure cannot store it. For distinct values
    /// it must be the token, an integer.
    #[must_use]
    pub fn of(measure: WindowMeasure, value: &Value) -> Option<Self> {
        match (measure, value) {
            (WindowMeasure::Amounts | WindowMeasure::Squares, Value::Int(number)) => {
                Some(Self::Int(*number))
            }
            (WindowMeasure::Amounts | WindowMeasure::Squares, Value::Decimal(number)) => {
                Some(Self::Decimal(number.serialize()))
            }
            (WindowMeasure::Amounts | WindowMeasure::Squares, Value::Float(number)) => {
                Some(Self::Float(number.to_bits()))
            }
            (WindowMeasure::Values, Value::Int(token)) => Some(Self::Token(*token)),
            (WindowMeasure::Last, value) => Some(Self::Last(Last::encode(value))),
            _ => None,
        }
    }

    /// Returns the value as buckets accept it; `None` for invalid bytes of a last value.
    #[must_use]
    pub fn value(&self) -> Option<Value> {
        Some(match self {
            Self::Int(number) | Self::Token(number) => Value::Int(*number),
            Self::Decimal(bytes) => Value::Decimal(Decimal::deserialize(*bytes)),
            Self::Float(bits) => Value::Float(f64::from_bits(*bits)),
            Self::Last(bytes) => return Last::decode(bytes),
        })
    }
}

/// A decision with a request id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The hash of flow and request id under the cluster's window key.
    pub hash: u128,
    /// The id of the decision. Its highest 48 bits are milliseconds since the epoch. Of two decisions
    /// for one request, the one with the lower id is the first.
    pub decision: u128,
}

/// The events of one decision, label or import, which a store adds in one step.
#[derive(Debug, Clone, Copy)]
pub struct Change<'a> {
    /// The scope of the events and of the request.
    pub scope: Scope,
    /// The events.
    pub events: &'a [Event],
    /// The request, which batches announce to the other nodes.
    pub request: Option<Request>,
}

/// A function of one series at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Query {
    /// The name of the series.
    pub series: u128,
    /// The length of the window.
    pub span: WindowSpan,
    /// The function.
    pub function: WindowFunction,
    /// The type of the result.
    pub result: FieldType,
    /// The end of the window.
    pub as_of: TimestampMs,
}

impl Query {
    /// Creates the query of a rule's window; `None` if the window's length is invalid.
    #[must_use]
    #[inline]
    pub fn of(series: u128, read: &WindowRead, as_of: TimestampMs) -> Option<Self> {
        let span = read.span()?;
        Some(Self { series, span, function: read.function, result: read.result, as_of })
    }
}

/// Bytes of a short value, without an allocation.
pub type ValueBytes = SmallVec<[u8; 64]>;

/// Returns equal bytes for equal values, however they are written: 1.50 is 1.5, and -0.0 is 0.0.
#[must_use]
pub fn canonical_bytes(value: &Value) -> ValueBytes {
    let mut bytes = ValueBytes::new();
    let mut write = |tag: u8, content: &[u8]| {
        bytes.push(tag);
        bytes.extend_from_slice(content);
    };
    match value {
        Value::Bool(value) => write(b'b', &[u8::from(*value)]),
        Value::Int(value) => write(b'i', &value.to_le_bytes()),
        Value::Decimal(value) => write(b'd', &value.normalize().serialize()),
        Value::Float(value) => {
            let value = if *value == 0.0 { 0.0 } else { *value };
            write(b'f', &value.to_bits().to_le_bytes());
        }
        Value::Text(text) => write(b't', text.as_bytes()),
        Value::Time(at) => write(b'm', &at.0.to_le_bytes()),
        // No window counts parties.
        Value::Parties(_) => {}
        Value::Set(items) => {
            write(b's', &[]);
            for item in items {
                bytes.extend_from_slice(&(item.len() as u64).to_le_bytes());
                bytes.extend_from_slice(item.as_bytes());
            }
        }
    }
    bytes
}
