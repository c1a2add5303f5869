//! People's entries at past moments, for backtests and training sets.
//!
//! A card that support blocked after its chargeback must not count as caught. The history moves from
//! one moment to the next by the changes between them, so callers should pass moments in order.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};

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

/// The rows of some lists after a number of steps.
#[derive(Debug, Default)]
struct Cursor {
    edits: ListEdits,
    lists: Vec<(String, ListRows)>,
    steps: Arc<[Step]>,
    taken: usize,
}

impl Cursor {
    fn move_to(&mut self, wanted: usize) -> ListEdits {
        while self.taken != wanted {
            let is_forward = self.taken < wanted;
            let step = &self.steps[if is_forward { self.taken } else { self.taken - 1 }];
            let removed = (step.adds != is_forward).then(|| Arc::clone(&step.row.added));
            self.lists[step.list].1.put(ListRow { removed, ..ListRow::clone(&step.row) });
            self.taken = if is_forward { self.taken + 1 } else { self.taken - 1 };
        }

        self.edits = self.edits.with_rows(borrow(&self.lists));
        self.edits.clone()
    }
}

/// A past moment. Most texts match no row of any moment, so its rows are built only on demand.
#[derive(Debug)]
pub(super) struct Moment {
    cursor: Arc<Mutex<Cursor>>,
    steps: usize,
    edits: OnceLock<ListEdits>,
    /// Whether people have ever removed an own entry of a list.
    pub hides_entries: bool,
}

impl Moment {
    pub fn edits(&self) -> &ListEdits {
        let build =
            || self.cursor.lock().unwrap_or_else(PoisonError::into_inner).move_to(self.steps);
        self.edits.get_or_init(build)
    }
}

/// The rows of some lists, at one moment after the other.
#[derive(Debug, Default)]
pub struct ListHistory {
    edits: ListEdits,
    cursor: Arc<Mutex<Cursor>>,
    /// In the order of the log.
    steps: Arc<[Step]>,
    hides_entries: bool,
    /// Whether the candidate removes rows, so that the hits in records may no longer hold.
    has_removals: bool,
}

fn borrow(lists: &[(String, ListRows)]) -> impl Iterator<Item = (&str, &ListRows)> {
    lists.iter().map(|(name, rows)| (name.as_str(), rows))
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
        let mut hides_entries = false;
        for (list, (_, rows)) in lists.iter().enumerate() {
            for row in rows.iter() {
                hides_entries |= row.hides;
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

        let mut at_any_moment = lists.clone();
        for step in steps.iter().filter(|step| !step.adds) {
            at_any_moment[step.list].1.put(ListRow { removed: None, ..ListRow::clone(&step.row) });
        }

        let present = edits.with_rows(borrow(&lists));
        let edits = present.with_rows(borrow(&at_any_moment));
        let steps: Arc<[Step]> = steps.into();
        let cursor =
            Cursor { edits: present, lists, steps: Arc::clone(&steps), taken: steps.len() };
        let cursor = Arc::new(Mutex::new(cursor));

        let mut history = Self { edits, cursor, steps, hides_entries, has_removals };
        history.move_to(history.steps.len());
        history
    }

    /// Returns the edits of the last moment, or at first the present ones.
    #[must_use]
    pub const fn edits(&self) -> &ListEdits {
        &self.edits
    }

    /// Moves to a time. `results` are those of an exported record, or empty.
    pub fn move_to_time(&mut self, at: TimestampMs, results: &[u8]) {
        self.move_to(self.steps.partition_point(|step| step.at <= at));
        self.edits.set_recorded(results);
    }

    /// Moves to the revision of a recorded decision. Ended rows leave the catalogue before records
    /// expire, so the results in the record supply the hits of those rows.
    pub fn move_to_record(&mut self, revision: u64, results: &[u8]) {
        self.move_to(self.steps.partition_point(|step| step.revision <= revision));
        self.edits.set_recorded_hits(if self.has_removals { &[] } else { results });
    }

    fn move_to(&mut self, steps: usize) {
        if self.edits.moment.as_ref().is_some_and(|moment| moment.steps == steps) {
            return;
        }

        let cursor = Arc::clone(&self.cursor);
        let hides_entries = self.hides_entries;
        let moment = Moment { cursor, steps, edits: OnceLock::new(), hides_entries };
        self.edits.moment = Some(Arc::new(moment));
    }
}
