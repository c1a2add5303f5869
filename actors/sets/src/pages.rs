//! The pages in which a journal's share of a set travels between nodes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::model::ModelValue;
use verdict_decisions::record::StoredValue;
use verdict_journal::Place;
use verdict_learning::set::{Candidate, Cutoffs, LeftOut, SetRow};
use verdict_rules::window::WindowSpan;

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
    /// Labelled rows of imported events, for a query with `computed`.
    Imports {
        /// As for [`Self::Rows`].
        before: Place,
        /// As for [`Self::Rows`].
        full_from: Option<TimestampMs>,
    },
    /// Rows with and without a label, newest first, for a query with `stage` or `classifier`.
    Traffic {
        /// As for [`Self::Rows`].
        before: Place,
        /// Whether the rows are imported events, and not decisions.
        of_imports: bool,
        /// Decisions beyond these limits are only counted.
        cutoffs: Cutoffs,
    },
    /// As [`Self::Events`], for a query with `stage`.
    EventsUntil {
        /// The start of the page.
        from: Option<Place>,
        /// The earliest arrival of a decision that can count.
        since: TimestampMs,
        /// The latest one. A job that computes only an imported history so reads no live record twice.
        until: TimestampMs,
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
    /// The events of labels, each with its arrival.
    pub(super) labels: Vec<(TimestampMs, DecisionEvents)>,
    pub(super) gaps: Gaps,
}

/// The times at which the journals lack events of windows.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Gaps {
    /// The time before which retention has dropped records.
    pub retained_since: Option<TimestampMs>,
    /// The first and the last time of an imported event, by window.
    imported: BTreeMap<usize, (TimestampMs, TimestampMs)>,
    /// The windows and buckets with a record that cannot give its event.
    pub buckets: BTreeSet<(usize, i64)>,
}

impl Gaps {
    pub fn add_import(&mut self, window: usize, at: TimestampMs) {
        let (first, last) = self.imported.entry(window).or_insert((at, at));
        (*first, *last) = (at.min(*first), at.max(*last));
    }

    pub fn merge(&mut self, other: Self) {
        self.retained_since = self.retained_since.max(other.retained_since);
        self.buckets.extend(other.buckets);
        for (window, (first, last)) in other.imported {
            self.add_import(window, first);
            self.add_import(window, last);
        }
    }

    /// Returns whether a window lacks events at a time. Imports show that the flow has a past, which
    /// is unknown before the first of them. Without them and retention, the journals have all of it.
    pub fn touch(&self, window: usize, span: WindowSpan, as_of: TimestampMs) -> bool {
        let (first, last) = span.buckets_at(as_of).into_inner();
        let start = TimestampMs(first.saturating_mul(span.bucket_ms()));
        let imported = self.imported.get(&window);
        let is_dropped = self.retained_since.is_some_and(|since| {
            start < since && imported.is_none_or(|(_, until)| *until < since.min(as_of))
        });
        let next_gap = self.buckets.range((window, first)..).next();
        is_dropped
            || imported.is_some_and(|(from, _)| start < *from)
            || next_gap.is_some_and(|gap| *gap <= (window, last))
    }
}

/// A row with the cells that its record does not have.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct DraftRow {
    #[serde(with = "with_context")]
    pub row: SetRow,
    /// The columns of fields that the deciding flow did not have.
    pub absent: Vec<usize>,
    /// The windows that the decision did not read completely, each with its series.
    pub windows: Vec<(usize, u128)>,
    pub pending: Option<Pending>,
    /// The node of its journal, which the receiver sets. Rows of tables have none.
    #[serde(skip)]
    pub node: Option<u16>,
}

/// A row with its context. The row's own encoding lacks it, because stored sets and their hashes do.
mod with_context {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use verdict_learning::set::{Provenance, RowContext, SetRow};

    pub fn serialize<S: Serializer>(row: &SetRow, serializer: S) -> Result<S::Ok, S::Error> {
        (row, &row.context, row.context.provenance, row.context.currency).serialize(serializer)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SetRow, D::Error> {
        let (row, context, provenance, currency) =
            <(SetRow, RowContext, Provenance, u64)>::deserialize(deserializer)?;
        Ok(SetRow { context: RowContext { provenance, currency, ..context }, ..row })
    }
}

/// The columns that a row lacks, and the known values that they read.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Pending {
    pub as_of: TimestampMs,
    pub columns: Vec<usize>,
    /// By slot.
    pub fields: Vec<(u32, StoredValue)>,
    pub windows: Vec<(usize, StoredValue)>,
    /// By position in the flow.
    pub features: Vec<(usize, Option<StoredValue>)>,
}

/// Estimates the size of a value with its position.
fn value_bytes(value: Option<&StoredValue>) -> usize {
    let content = match value {
        Some(StoredValue::Text(text)) => text.len(),
        Some(StoredValue::Set(texts)) => {
            texts.iter().map(|it| size_of::<String>() + it.len()).sum()
        }
        _ => 0,
    };
    size_of::<(usize, u128, Option<StoredValue>)>() + content
}

impl DraftRow {
    pub const fn of(row: SetRow) -> Self {
        Self { row, absent: Vec::new(), windows: Vec::new(), pending: None, node: None }
    }
}

impl Candidate for DraftRow {
    fn row(&self) -> &SetRow {
        &self.row
    }

    fn into_row(self) -> SetRow {
        self.row
    }

    /// Estimates the size in memory, which is more than the encoded size.
    fn bytes(&self) -> usize {
        let text = |cell: &ModelValue| match cell {
            ModelValue::Text(text) => text.len(),
            ModelValue::Missing | ModelValue::Number(_) => 0,
        };
        let SetRow { cells, label, key, source, .. } = &self.row;
        let names: usize = key.iter().chain(source).map(String::len).sum();
        let cells: usize = cells.iter().map(|cell| size_of::<ModelValue>() + text(cell)).sum();
        let pending = size_of_val(&*self.absent) + size_of_val(&*self.windows);
        let values = self.pending.iter().flat_map(|it| {
            let known = it.fields.iter().map(|it| &it.1).chain(it.windows.iter().map(|it| &it.1));
            known.map(Some).chain(it.features.iter().map(|it| it.1.as_ref()))
        });
        let values: usize = values.map(value_bytes).sum();
        size_of::<Self>() + cells + label.len() + names + pending + values
    }
}

/// The events that one decision adds to windows.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct DecisionEvents {
    pub decision: u128,
    /// The decision's `as_of`.
    pub at: TimestampMs,
    /// Window, series and value. A series is the keyed hash of window and key.
    pub events: Vec<(usize, u128, Option<StoredValue>)>,
}

impl DecisionEvents {
    /// Estimates the size in memory.
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.events.iter().map(|it| value_bytes(it.2.as_ref())).sum::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_lacks_events_before_imports_after_retention_and_around_a_lost_record() {
        let span = WindowSpan::new(60_000).unwrap();
        let lacks = |gaps: &Gaps, seconds: [i64; 4]| {
            seconds.map(|second| gaps.touch(0, span, TimestampMs(second * 1_000)))
        };
        let mut gaps = Gaps { buckets: [(0, 100), (1, 0)].into(), ..Gaps::default() };
        assert_eq!(lacks(&gaps, [99, 100, 159, 160]), [false, true, true, false]);
        gaps.retained_since = Some(TimestampMs(900_000));
        assert_eq!(lacks(&gaps, [0, 400, 958, 959]), [true, true, true, false]);
        gaps.add_import(0, TimestampMs(500_000));
        gaps.add_import(0, TimestampMs(300_000));
        assert_eq!(lacks(&gaps, [358, 359, 500, 501]), [true, false, false, true]);
    }
}
