//! Windows that a decision did not read, computed afterwards from the journals of all nodes.
//!
//! The events pass through the same series as on the decision path, in the same order. A row reads
//! its series before its own event counts. Only the series of waiting rows are kept.

use std::collections::HashMap;

use verdict_config::model::ModelValue;
use verdict_config::{TimestampMs, Value};
use verdict_rules::window::{WindowMeasure, WindowSeries, WindowSpan};

use super::extraction::WindowColumns;
use super::pages::DecisionEvents;
use super::selection::{RowKey, Selection};

/// The windows of a set's rows.
pub(super) struct Backfill<'a> {
    windows: &'a WindowColumns,
    /// By column and series.
    series: HashMap<(usize, u128), WindowSeries>,
    /// The rows that lack a window, by decision.
    waiting: HashMap<u128, RowKey>,
}

impl<'a> Backfill<'a> {
    pub fn new(windows: &'a WindowColumns, selection: &Selection) -> Self {
        let (mut series, mut waiting) = (HashMap::new(), HashMap::new());
        for (key, (_, draft)) in selection.rows.iter().filter(|(_, row)| row.0.is_some()) {
            for &(column, id) in &draft.windows {
                let Some(read) = windows.get(&column) else { continue };
                let Some(span) = WindowSpan::new(read.window_ms) else { continue };
                let empty = WindowSeries::new(span, WindowMeasure::of(read.function));
                series.insert((column, id), empty);
                waiting.insert(draft.row.decision, *key);
            }
        }
        Self { windows, series, waiting }
    }

    pub fn is_done(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Returns the earliest time of a decision that counts for a waiting row.
    pub fn since(&self) -> Option<TimestampMs> {
        // A window is a whole number of buckets, and so a little longer than its length.
        let longest =
            self.windows.values().map(|read| read.window_ms + read.window_ms / 8).max()?;
        let (oldest, _) = self.waiting.values().min()?;
        Some(TimestampMs(oldest.0.saturating_sub_unsigned(longest)))
    }

    pub fn add(&mut self, decision: &DecisionEvents, selection: &mut Selection) {
        let key = self.waiting.remove(&decision.decision);
        if let Some((_, draft)) = key.and_then(|key| selection.rows.get_mut(&key)) {
            for entry @ (column, _) in &draft.windows {
                let found = self.series.get(entry).zip(self.windows.get(column));
                if let Some(((series, read), cell)) = found.zip(draft.row.cells.get_mut(*column)) {
                    let value = series.read(read.function, read.result, decision.at).value;
                    let number = value.ok().and_then(|value| value.as_f64());
                    *cell = number.map_or(ModelValue::Missing, ModelValue::Number);
                    draft.row.backfilled = true;
                }
            }
        }
        for (column, id, value) in &decision.events {
            if let Some(series) = self.series.get_mut(&(*column, *id)) {
                series.add(decision.at, value.as_ref().map(Value::from).as_ref());
            }
        }
    }
}
