//! The round trip to a home. It carries names of series, and never a key.

use serde::{Deserialize, Serialize};
use verdict_config::{FieldType, TimestampMs};
use verdict_decisions::record::StoredValue;
use verdict_rules::WindowFunction;
use verdict_rules::window::WindowSpan;
use verdict_windows::exact::Slot;
use verdict_windows::{EventValue, Ticket};

/// All exact windows of one request that have one home.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Reservation {
    /// The flow.
    pub flow: String,
    /// The time of the decision.
    pub as_of: TimestampMs,
    /// The origin's time, if the decision is for the present; `None` if the client chose `as_of`.
    pub sent_at: Option<TimestampMs>,
    /// The windows.
    pub reads: Vec<ExactRead>,
    /// The hash of the request id.
    pub request: Option<u128>,
}

/// One window of a reservation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ExactRead {
    /// The slot of the key.
    pub slot: Slot,
    /// The name of the series.
    pub series: u128,
    /// The length of the window.
    pub span: WindowSpan,
    /// The function.
    pub function: WindowFunction,
    /// The type of the value.
    pub result: FieldType,
    /// The decision's own event. Reads of one series have the same. A test has none.
    pub addition: Option<Addition>,
}

/// The event that a reservation adds.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Addition {
    /// The origin's ticket.
    pub ticket: Ticket,
    /// The amount, token or last value; `None` for a count.
    pub value: Option<EventValue>,
}

/// The value of one window at its home.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ExactValue {
    /// The value without the decision's own event.
    pub value: Option<StoredValue>,
    /// Whether the home knows every event of its region in this window.
    pub is_exact: bool,
}

/// A home's response to a reservation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ExactValues {
    /// The values in the order of the reads.
    pub values: Vec<ExactValue>,
    /// Whether a decision at the home would say `windows_partial`.
    pub is_partial: bool,
    /// The home's lag for the flow.
    pub lag_ms: u64,
}

impl ExactValues {
    pub(super) fn mark_inexact(&mut self) {
        self.values.iter_mut().for_each(|value| value.is_exact = false);
    }
}
