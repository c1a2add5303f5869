//! People's entries at past moments, for backtests and training sets.
//!
//! A card that support blocked after its chargeback must not count as caught. The history moves from
//! one moment to the next by the changes between them, so callers should pass moments in order.

use std::sync::Arc;

use verdict_config::TimestampMs;
use verdict_config::definition::{ListRow, ListRows};

use super::ListEdits;

/// The addition or the removal of a row.
#[derive(Debug)]
struct Step {
    revision: u64,
    at: TimestampMs,
    /// The position of the list in the history.
    list: usize,
    row: Arc<ListRow>,
    adds: bool,
}

/// The rows of some lists, at one moment after the other.
#[derive(Debug, Default)]
pub struct ListHistory {
    edits: ListEdits,
    lists: Vec<(String, ListRows)>,
    /// In the order of the log.
    steps: Vec<Step>,
    /// The number of steps that the edits have.
    taken: usize,
    /// Whether the candidate removes rows, so that the hits in records may no longer hold.
    has_removals: bool,
}

impl ListHistory {
    /// Creates the history of some lists. Changes after the revision `newest` are those of a
    /// candidate, and count at every moment.
    #[must_use]
    pub fn new<'a>(edits: &ListEdits, names: impl Iterator<Item = &'a str>, newest: u64) -> Self {
        let with_rows = |name: &str| Some((name.to_owned(), edits.rows(name)?.clone()));
        let lists: Vec<_> = names.filter_map(with_rows).collect();

        let mut steps = Vec::new();
        let mut has_removals = false;
        for (list, (_, rows)) in lists.iter().enumerate() {
            for row in rows.iter() {
                if row.removed.as_ref().unwrap_or(&row.added).revision > newest {
                    has_removals |= row.removed.is_some();
                    continue;
                }
                for (change, adds) in [(Some(&row.added), true), (row.removed.as_ref(), false)] {
                    let Some(change) = change else { continue };
                    let row = Arc::clone(row);
                    steps.push(Step { revision: change.revision, at: change.at, list, row, adds });
                }
            }
        }
        steps.sort_by_key(|step| (step.revision, step.at));

        let edits = edits.with_rows(lists.iter().map(|(name, rows)| (name.as_str(), rows)));
        Self { edits, lists, taken: steps.len(), steps, has_removals }
    }

    /// Returns the edits of the last moment, or at first the present ones.
    #[must_use]
    pub const fn edits(&self) -> &ListEdits {
        &self.edits
    }

    /// Moves to a time.
    pub fn move_to_time(&mut self, at: TimestampMs) {
        self.move_to(self.steps.partition_point(|step| step.at <= at));
        self.edits.set_recorded_hits(&[]);
    }

    /// Moves to the revision of a recorded decision. Ended rows leave the catalogue before records
    /// expire, so the results in the record supply the hits of those rows.
    pub fn move_to_record(&mut self, revision: u64, results: &[u8]) {
        self.move_to(self.steps.partition_point(|step| step.revision <= revision));
        self.edits.set_recorded_hits(if self.has_removals { &[] } else { results });
    }

    fn move_to(&mut self, wanted: usize) {
        if wanted == self.taken {
            return;
        }

        while self.taken != wanted {
            let is_forward = self.taken < wanted;
            let step = &self.steps[if is_forward { self.taken } else { self.taken - 1 }];
            let removed = (step.adds != is_forward).then(|| Arc::clone(&step.row.added));
            self.lists[step.list].1.put(ListRow { removed, ..ListRow::clone(&step.row) });
            self.taken = if is_forward { self.taken + 1 } else { self.taken - 1 };
        }
        let lists = self.lists.iter().map(|(name, rows)| (name.as_str(), rows));
        self.edits = self.edits.with_rows(lists);
    }
}
