//! The effect of a patch on the rows of a list. The state machine runs it, so the rules are fixed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use smol_str::SmolStr;

use super::super::signature::{AUTHOR, CASE, Signature};
use super::super::{ENTRIES_MAX, ListDefinition, ListEntry, ListPatch};
use super::{ListRow, ListRows, ROWS_BYTES_MAX, RowChange};
use crate::definition::is_cluster_author;
use crate::fault::BoundedFaults;
use crate::{Code, Fault, Faults, TimestampMs};

/// The most rows of one value that an addition compares itself with, newest first.
const COMPARED_ROWS_MAX: usize = 64;

/// The entries that a patch takes out of effect and into effect. A renewed entry is in both.
#[derive(Debug, Default)]
pub struct RowsDelta {
    /// The entries that stop matching.
    pub removed: Vec<ListEntry>,
    /// The entries that begin to match.
    pub added: Vec<ListEntry>,
}

impl RowChange {
    /// Creates the change that a change set makes.
    #[must_use]
    pub fn new(revision: u64, at: TimestampMs, author: &str, why: &str) -> Self {
        let why = Signature { author, why }.reason().unwrap_or_default();
        Self { revision, at, author: author.to_owned(), why }
    }
}

impl ListRows {
    /// Returns the rows after a patch of their list, and what the patch changes.
    ///
    /// # Errors
    /// The patch is empty or too long, adds a blank value, removes an absent one, or fills the list.
    pub fn patched(
        &self,
        list: &ListDefinition,
        patch: &ListPatch,
        change: RowChange,
    ) -> Result<(Self, RowsDelta), Faults> {
        // Only a removal reads the list's own entries.
        let named = patch.remove_rows.iter().filter_map(|id| self.get(*id));
        let hidden = named.filter(|row| row.hides).map(|row| row.value.as_str());
        let values: BTreeSet<&str> =
            patch.remove.iter().map(String::as_str).chain(hidden).collect();
        let mut own: BTreeMap<String, Vec<ListEntry>> = BTreeMap::new();
        if !values.is_empty() {
            for (_, entry) in list.entries.with_values(&values) {
                own.entry(entry.value.clone()).or_default().push(entry);
            }
        }
        self.check(patch, &own)?;
        if !patch.hash_rows.is_empty() && !is_cluster_author(&change.author) {
            let message = "only the cluster replaces the values of rows";
            return Err(vec![Fault::new(Code::UnknownKey, "hash_rows", message)]);
        }

        let change = Arc::new(change);
        let mut next = self.clone();
        let mut delta = RowsDelta::default();
        for row in patch.remove_rows.iter().filter_map(|id| self.get(*id)) {
            next.end_row(row, &change);
            if row.hides {
                delta.added.extend(own.get(row.value.as_str()).into_iter().flatten().cloned());
            } else {
                delta.removed.push(row.to_entry());
            }
        }
        for value in patch.remove.iter().collect::<BTreeSet<_>>() {
            for row in self.with_value(value).filter(|row| !row.hides) {
                next.end_row(row, &change);
                delta.removed.push(row.to_entry());
            }
            if let Some(entries) = own.remove(value).filter(|_| !next.hides(value)) {
                next.hide(value, &change);
                delta.removed.extend(entries);
            }
        }
        for (id, hash) in &patch.hash_rows {
            next.hash_row(*id, hash);
        }
        for entry in &patch.add {
            next.add(entry.clone(), &change, &mut delta);
        }

        next.make_room(change.at, !patch.add.is_empty())?;
        next.revision = change.revision;
        Ok((next, delta))
    }

    fn check(
        &self,
        patch: &ListPatch,
        own: &BTreeMap<String, Vec<ListEntry>>,
    ) -> Result<(), Faults> {
        patch.check(|value| {
            let is_own = own.contains_key(value) && !self.hides(value);
            is_own || self.with_value(value).any(|row| !row.hides)
        })?;

        let mut faults = BoundedFaults::default();
        for (position, id) in patch.remove_rows.iter().enumerate() {
            if self.get(*id).is_none_or(|row| row.removed.is_some()) {
                let message = format!("the list has no row {id}, or somebody has removed it");
                let path = format!("remove_rows[{position}]");
                faults.push(Fault::new(Code::UnknownReference, path, message));
            }
        }
        if faults.is_empty() { Ok(()) } else { Err(faults.finish()) }
    }

    /// Counts expired rows as ended until the list is within its limits.
    fn make_room(&mut self, now: TimestampMs, has_additions: bool) -> Result<(), Faults> {
        while has_additions && (self.open_len() > ENTRIES_MAX || self.open_bytes > ROWS_BYTES_MAX) {
            let Some(key) = self.find_expired(now) else {
                let message = format!(
                    "a list has at most {ENTRIES_MAX} entries from people that have not ended, in \
                     {ROWS_BYTES_MAX} bytes: remove entries, or let them expire"
                );
                return Err(vec![Fault::new(Code::LimitExceeded, "add", message)]);
            };
            self.mark_ended(key);
        }
        Ok(())
    }

    /// Records the removal of a row.
    pub fn end_row(&mut self, row: &ListRow, change: &Arc<RowChange>) {
        self.put(ListRow { removed: Some(Arc::clone(change)), ..row.clone() });
    }

    /// Replaces the value of a row by its hash. The row keeps its author and its period.
    fn hash_row(&mut self, id: u64, hash: &str) {
        let Some(row) = self.get(id).cloned() else { return };
        let hide = |text: &str| {
            let mut text = text.to_owned();
            ListEntry::hide_value(&mut text, &row.value);
            text
        };
        let hide_reason = |change: &Arc<RowChange>| match hide(&change.why) {
            why if why == change.why => Arc::clone(change),
            why => Arc::new(RowChange { why, ..RowChange::clone(change) }),
        };

        let qualifiers = row.qualifiers.iter().map(|(name, cell)| (name.clone(), hide(cell)));
        self.put(ListRow {
            value: hash.into(),
            comment: row.comment.as_deref().map(|comment| hide(comment).into()),
            qualifiers: qualifiers.collect(),
            added: hide_reason(&row.added),
            removed: row.removed.as_ref().map(hide_reason),
            ..ListRow::clone(&row)
        });
    }

    fn hide(&mut self, value: &str, change: &Arc<RowChange>) {
        self.put(ListRow {
            id: self.last_id + 1,
            value: value.into(),
            hides: true,
            expires: None,
            comment: None,
            qualifiers: Box::default(),
            added: Arc::clone(change),
            removed: None,
        });
    }

    /// Appends an entry without a comparison with other rows. The change names its author.
    pub fn push(&mut self, entry: ListEntry, change: Arc<RowChange>) {
        self.put(self.next_row(entry, change));
    }

    fn next_row(&self, entry: ListEntry, added: Arc<RowChange>) -> ListRow {
        ListRow {
            id: self.last_id + 1,
            value: entry.value.into(),
            hides: false,
            expires: entry.expires,
            comment: entry.comment.map(SmolStr::from),
            qualifiers: entry.qualifiers.into_iter().filter(|(name, _)| name != AUTHOR).collect(),
            added,
            removed: None,
        }
    }

    /// Adds an entry. It renews the rows of its author that it outlasts, and shortens none.
    fn add(&mut self, mut entry: ListEntry, change: &Arc<RowChange>, delta: &mut RowsDelta) {
        let added = sign(&mut entry, change);
        let mut row = self.next_row(entry, added);

        let alike: Vec<Arc<ListRow>> = self
            .with_value(&row.value)
            .take(COMPARED_ROWS_MAX)
            .filter(|old| !old.hides && has_same_qualifiers(old, &row))
            .cloned()
            .collect();
        let is_repeat = |old: &Arc<ListRow>| {
            old.expires == row.expires && (row.comment.is_none() || row.comment == old.comment)
        };
        if alike.iter().any(is_repeat) {
            return;
        }

        for old in alike.iter().filter(|old| old.is_active(change.at)) {
            let outlasts =
                row.expires.is_none() || (old.expires.is_some() && old.expires <= row.expires);
            if outlasts && old.added.author == row.added.author {
                if row.expires.is_none() && row.comment.is_none() {
                    row.comment.clone_from(&old.comment);
                }
                self.end_row(old, change);
                delta.removed.push(old.to_entry());
            }
        }
        delta.added.push(row.to_entry());
        self.put(row);
    }
}

fn has_same_qualifiers(one: &ListRow, other: &ListRow) -> bool {
    one.qualifiers.len() == other.qualifiers.len()
        && one.qualifiers.iter().all(|qualifier| other.qualifiers.contains(qualifier))
}

/// Returns the change with the entry's author. Only the cluster may sign for a reviewer.
fn sign(entry: &mut ListEntry, change: &Arc<RowChange>) -> Arc<RowChange> {
    if !is_cluster_author(&change.author) {
        return Arc::clone(change);
    }

    let case = entry.case().map(|(case, reviewer)| (case, reviewer.to_owned()));
    if let Some((case, _)) = &case {
        entry.qualifiers.insert(CASE.to_owned(), case.to_string());
    }
    let named = entry.qualifiers.get(AUTHOR).cloned();
    match case.map(|(_, reviewer)| reviewer).or(named) {
        Some(author) => Arc::new(RowChange { author, ..RowChange::clone(change) }),
        None => Arc::clone(change),
    }
}
