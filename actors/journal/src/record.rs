//! Types that callers pass to the journal and get from it.

use verdict_config::definition::Outcome;
use verdict_config::{TimestampMs, Value};
use verdict_experiments::event::Event;
use verdict_rules::WindowRead;
use verdict_windows::Settled;

pub use super::requests::RequestGuard;
use super::{DecisionId, FLAG_PREFIX, IMPORT_PREFIX, Sender};

/// A record to write.
#[derive(Debug)]
pub struct NewRecord<'a> {
    /// Its id, from [`Journal::next_id`](super::Journal::next_id).
    pub id: DecisionId,
    /// Arrival time of the request.
    pub at: TimestampMs,
    /// The flow.
    pub flow: &'a str,
    /// The outcome.
    pub outcome: Outcome,
    /// Reason codes; at most 256 are searchable.
    pub reasons: &'a [std::sync::Arc<str>],
    /// Whether it is a test. Tests are found only on request, and windows ignore them.
    pub test: bool,
    /// The reservation of its `request_id`.
    pub request: Option<RequestGuard>,
    /// The unit whose key encrypts the sensitive part. Without a unit, the node's own key does.
    /// Such a part cannot be erased and is dropped with its segment.
    pub unit: Option<&'a str>,
    /// The unencrypted part, in any format.
    pub open: &'a [u8],
    /// The sensitive part, in any format. It is encrypted.
    pub sensitive: Option<&'a [u8]>,
    /// Events that the decision adds to windows.
    pub window_events: &'a [NewWindowEvent<'a>],
}

/// What a caller may give with a record.
#[derive(Debug, Clone, Copy, Default)]
pub struct AppendOptions<'a> {
    /// The events of its units, for the same frame.
    pub unit_events: &'a [Event],
    /// The [`window_ids`](super::window_ids) of its flow. The journal computes those of other windows.
    pub window_ids: &'a [(std::sync::Arc<WindowRead>, u64)],
    /// The reservation that stands for its window events until they are counted.
    pub reservation: Option<&'a dyn EventReservation>,
}

/// Window events that parallel decisions already count, before their record exists.
pub trait EventReservation: std::fmt::Debug {
    /// Calls `count` once and ends the reservation, in one step for all readers.
    fn end_with(&self, count: &dyn Fn());
}

/// Id of a series: a flow's window for one value of its key. It is a keyed hash that reveals
/// neither.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct SeriesId(pub u128);

impl SeriesId {
    /// Returns the name of the series in the store of windows.
    #[must_use]
    pub const fn name(self) -> u128 {
        self.0
    }
}

/// An event that a decision adds to one window.
#[derive(Debug, Clone, Copy)]
pub struct NewWindowEvent<'a> {
    /// The window.
    pub read: &'a WindowRead,
    /// Series of the window for the value of its key field, from
    /// [`Journal::series`](super::Journal::series).
    pub series: SeriesId,
    /// The value of its value field.
    pub value: Option<&'a Value>,
    /// The decision's `as_of`.
    pub at: TimestampMs,
    /// The tickets of exact windows that end with this event. The journal does not store them.
    pub settled: Option<&'a Settled>,
}

/// A written record. [`Journal::synced`](super::Journal::synced) waits until it is durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    /// Bytes written to the journal since the start, up to the end of this record.
    pub(crate) position: u64,
}

/// The sensitive part of a stored record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Sensitive {
    /// The record has none.
    None,
    /// The decrypted part.
    Plain(Vec<u8>),
    /// The unit was erased.
    Erased,
}

/// A record that was read.
#[derive(Debug, Clone, PartialEq)]
pub struct StoredRecord {
    /// Its id.
    pub id: DecisionId,
    /// Arrival time of the request.
    pub at: TimestampMs,
    /// Time of the import, if this is a decision of an imported history.
    pub imported_at: Option<TimestampMs>,
    /// The flow.
    pub flow: String,
    /// The outcome.
    pub outcome: Outcome,
    /// Whether it was a test.
    pub test: bool,
    /// The unencrypted part.
    pub open: Vec<u8>,
    /// The sensitive part.
    pub sensitive: Sensitive,
    /// The events of its units that are not erased.
    pub events: Vec<Event>,
}

impl StoredRecord {
    /// Returns the time of the decision, or of its import. An erasure goes by this time.
    #[must_use]
    pub fn written_at(&self) -> TimestampMs {
        self.imported_at.unwrap_or(self.at)
    }

    /// Returns whether it is neither a test nor imported. Cases, webhooks and experiments need that.
    #[must_use]
    pub fn is_live(&self) -> bool {
        !self.test && !self.is_import() && self.imported_at.is_none()
    }

    /// Returns whether this is the record of a flag evaluation.
    #[must_use]
    pub fn is_exposure(&self) -> bool {
        self.flow.starts_with(FLAG_PREFIX)
    }

    /// Returns whether this is the record of an imported event.
    #[must_use]
    pub fn is_import(&self) -> bool {
        self.flow.starts_with(IMPORT_PREFIX)
    }
}

/// Result of reserving a `request_id`.
#[derive(Debug)]
pub enum Reservation {
    /// The id is free. Pass the guard to the record, or drop it to release the id.
    New(RequestGuard),
    /// A decision with this request id exists.
    Known {
        /// Id of that decision.
        id: DecisionId,
        /// Whether its request had the same body.
        same_body: bool,
    },
    /// Another request with this id is being decided.
    InFlight {
        /// Whether that request has the same body.
        same_body: bool,
        /// Channel that closes when that request ends. Then reserve again.
        ended: tokio::sync::watch::Receiver<()>,
    },
}

/// Target of a reported outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutcomeTarget<'a> {
    /// A decision.
    Decision(DecisionId),
    /// A unit.
    Unit(&'a str),
}

/// A reported outcome to write.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct NewOutcome {
    /// The client's id. A repeated id counts once.
    pub id: String,
    /// Its decision.
    pub decision: Option<DecisionId>,
    /// Its unit, if no decision is named.
    pub unit: Option<String>,
    /// The reported outcome, in any format; at most 64 KiB.
    pub body: Vec<u8>,
    /// Whether the key of `unit` encrypts the id and the body.
    pub encrypt: bool,
    /// Its origin. It is not encrypted, and no part of the comparison with a repeat.
    pub sender: Sender,
    /// The events of its units.
    pub events: Vec<Event>,
    /// The time of its receipt, if that was earlier. Retention goes by it, so only a copy sets it.
    pub received: Option<TimestampMs>,
}

/// Result of writing a reported outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutcomeState {
    /// The reported outcome is written and durable.
    Recorded,
    /// The same outcome was stored before.
    Repeated,
    /// Another outcome with this id was stored before. Nothing is written.
    Conflict,
}

/// A reported outcome that was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredOutcome {
    /// The client's id.
    pub id: String,
    /// The reported outcome as it was written.
    pub body: Vec<u8>,
    /// Time of receipt.
    pub received_at: TimestampMs,
    /// Its origin.
    pub sender: Sender,
}
