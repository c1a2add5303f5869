//! The pages in which a journal's share of a set travels between nodes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::model::ModelValue;
use verdict_decisions::record::StoredValue;
use verdict_journal::Place;
use verdict_learning::set::SetRow;

use super::LeftOut;

/// A request for one page.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PageRequest {
    /// Labelled rows, newest first.
    Rows {
        /// The page has decisions before this place.
        before: Place,
        /// The set is full of rows from this time on, so older decisions are only counted.
        full_from: Option<TimestampMs>,
    },
    /// The events of the windows among the columns, oldest first.
    Events {
        /// The start of the page; the segment of `since` if absent.
        from: Option<Place>,
        /// The earliest arrival of a decision that can count.
        since: TimestampMs,
    },
}

/// A page of rows or of events.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Page {
    pub(super) rows: Vec<DraftRow>,
    pub(super) left_out: BTreeMap<LeftOut, u64>,
    pub(super) events: Vec<DecisionEvents>,
    /// The place for the next request; `None` at the end.
    pub(super) next: Option<Place>,
}

/// A row with the cells that its record does not have.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct DraftRow {
    pub row: SetRow,
    /// The columns of fields that the deciding flow did not have.
    pub absent: Vec<usize>,
    /// The columns of windows that the decision did not read completely, each with its series.
    pub windows: Vec<(usize, u128)>,
}

impl DraftRow {
    /// Estimates the size in memory, which is more than the encoded size.
    pub fn bytes(&self) -> usize {
        let text = |cell: &ModelValue| match cell {
            ModelValue::Text(text) => text.len(),
            ModelValue::Missing | ModelValue::Number(_) => 0,
        };
        let SetRow { cells, label, key, source, .. } = &self.row;
        let names: usize = key.iter().chain(source).map(String::len).sum();
        let cells: usize = cells.iter().map(|cell| size_of::<ModelValue>() + text(cell)).sum();
        let pending = size_of_val(&*self.absent) + size_of_val(&*self.windows);
        size_of::<Self>() + cells + label.len() + names + pending
    }
}

/// The events that one decision adds to windows.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct DecisionEvents {
    pub decision: u128,
    /// The decision's `as_of`.
    pub at: TimestampMs,
    /// Column, series and value. A series is the keyed hash of window and key.
    pub events: Vec<(usize, u128, Option<StoredValue>)>,
}
