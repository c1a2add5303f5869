//! Events: the facts about a unit that travel from a journal to the unit's homes.
//!
//! A row is a set of events. So an event that arrives twice, late or out of order changes no result.

mod codec;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use siphasher::sip::SipHasher13;
use siphasher::sip128;
use verdict_config::definition::Outcome;

pub use codec::{DecodeError, decode, encode};
pub(crate) use codec::{Reader, Writer, starts_with_outcome};

/// The time of an outcome in milliseconds, with its name and value.
pub type TimedObservation = (i64, (TextHash, OutcomeValue));

/// The number of shards. Homes hold, move and report whole shards.
pub const SHARDS: u16 = 64;

/// The keyed hash of a unit. Rows and messages between nodes never hold the unit itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct UnitId(pub [u8; 16]);

impl UnitId {
    /// Hashes a unit under the cluster's secret key, by SipHash-2-4.
    #[must_use]
    pub fn new(key: &[u8; 16], unit: &str) -> Self {
        Self(sip128::SipHasher24::new_with_key(key).hash(unit.as_bytes()).as_bytes())
    }

    /// Returns the unit's shard, below [`SHARDS`].
    #[must_use]
    pub fn shard(self) -> u16 {
        u16::from(self.0[0]) % SHARDS
    }
}

/// The hash of a name, an id or a text value. It is compared within one row only.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TextHash(pub u64);

impl TextHash {
    /// Hashes a text. The result is stored, so the function never changes.
    #[must_use]
    pub fn new(text: &str) -> Self {
        Self(SipHasher13::new().hash(text.as_bytes()))
    }
}

/// One fact about a unit.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Event {
    /// The unit.
    pub unit: UnitId,
    /// Time of the fact, in milliseconds since the epoch.
    pub at_ms: i64,
    /// The fact.
    pub kind: EventKind,
}

/// The kinds of events.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum EventKind {
    /// A decision or a flag evaluation with exposures.
    Decision(DecisionEvent),
    /// A reported outcome.
    Outcome(OutcomeEvent),
    /// An erasure. It removes what nodes received until its time, also if that arrives later.
    Erasure,
}

/// A decision or a flag evaluation with exposures.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DecisionEvent {
    /// The id of the record.
    pub id: u128,
    /// The outcome; `None` for a flag evaluation.
    pub outcome: Option<Outcome>,
    /// Time of the decision in microseconds.
    pub latency_us: u32,
    /// Whether anything was degraded.
    pub degraded: bool,
    /// The numeric fields that metrics read, by name, and [`crate::classes::class_field`].
    pub fields: Vec<(TextHash, f64)>,
    /// The exposures of this unit.
    pub exposures: Vec<Exposed>,
}

/// One exposure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exposed {
    /// The run of the experiment.
    pub run: u64,
    /// Position of the arm that the unit received.
    pub arm: u8,
    /// The unit's position in the allocation, below 100,000. It selects the slice.
    pub position: u32,
    /// The hash that selects the arm in the slice. Homes repeat the assignment with it.
    pub draw: u32,
    /// Whether the arm was forced.
    pub forced: bool,
    /// One bit for each segment of the experiment that the unit was in.
    pub segments: u64,
}

/// A reported outcome.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct OutcomeEvent {
    /// The client's id.
    pub id: TextHash,
    /// The outcome's `metric`.
    pub name: TextHash,
    /// The value.
    pub value: OutcomeValue,
    /// The decision, if the outcome names one.
    pub decision: Option<u128>,
    /// Time of receipt. Of two outcomes with one id, the one that was received first counts.
    pub received_ms: i64,
    /// Whether its sender chose the decision at random. Only rows read it, which have no senders.
    pub is_random: bool,
}

/// The value of an outcome.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum OutcomeValue {
    /// A finite number. True is 1, and false is 0.
    Number(f64),
    /// A text.
    Text(TextHash),
}

impl OutcomeValue {
    /// Converts a reported value. Returns `None` unless it is a number, a boolean or a text.
    #[must_use]
    pub fn from_json(value: &Json) -> Option<Self> {
        match value {
            Json::Bool(truth) => Some(Self::Number(f64::from(*truth))),
            Json::Number(number) => number.as_f64().map(Self::Number),
            Json::String(text) => Some(Self::Text(TextHash::new(text))),
            _ => None,
        }
    }
}
