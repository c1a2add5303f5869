//! The rows that people have added to a list, and their removals of the list's own entries.
//!
//! They are data beside the list's value, so a block changes no object and no hash. The maps are
//! persistent: a clone costs nothing, and a change costs the logarithm of their size.

mod patching;
mod stored;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

pub use self::patching::RowsDelta;
use super::signature::AUTHOR;
use super::{HASH_PREFIX, ListDefinition, ListEntry};
use crate::matching::canonical;
use crate::{OrderedMap, TimestampMs};

/// The most bytes of a list's rows that have not ended. The most rows fit as hashes with a comment.
pub const ROWS_BYTES_MAX: u64 = 256 << 20;
/// The most ended rows that a list keeps for backtests.
const ENDED_ROWS_MAX: usize = 100_000;
/// The most bytes of those rows.
const ENDED_BYTES_MAX: u64 = 16 << 20;
/// The most steps of a search for the keys of hashes. Rules take at most five keys.
const KEY_STEPS_MAX: usize = 64;
/// The bytes of a stored row without its texts.
const ROW_BYTES: usize = 48;

/// The change that added or removed a row. Snapshots store it, so its form is fixed.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RowChange {
    /// The revision that the change made.
    pub revision: u64,
    /// The time by the log's clock.
    pub at: TimestampMs,
    /// The name of the key or person.
    pub author: String,
    /// The beginning of the change's reason. It may be empty.
    pub why: String,
}

/// A person's entry of a list, with its period.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListRow {
    /// The number of the row in its list, from 1. A later row has a greater one.
    pub id: u64,
    /// The value as it was written.
    pub value: SmolStr,
    /// Whether the row is the removal of a value: it hides the list's own entries with that value.
    pub hides: bool,
    /// The time from which the row has no effect.
    pub expires: Option<TimestampMs>,
    /// The comment of the entry.
    pub comment: Option<SmolStr>,
    /// The further columns of the entry.
    pub qualifiers: Box<[(String, String)]>,
    /// The change that added the row.
    pub added: Arc<RowChange>,
    /// The change that removed or renewed the row.
    pub removed: Option<Arc<RowChange>>,
}

impl ListRow {
    /// Returns the time of the row's expiry or removal, whichever is earlier.
    #[must_use]
    pub fn end(&self) -> Option<TimestampMs> {
        let removal = self.removed.as_ref().map(|removed| removed.at);
        [self.expires, removal].into_iter().flatten().min()
    }

    /// Returns whether the row has been neither removed nor expired at a time.
    #[must_use]
    pub fn is_active(&self, now: TimestampMs) -> bool {
        self.removed.is_none() && self.expires.is_none_or(|expires| now < expires)
    }

    /// Returns whether a revision has the row. The caller compares `expires`.
    #[must_use]
    pub fn is_in_revision(&self, revision: u64) -> bool {
        self.added.revision <= revision
            && self.removed.as_ref().is_none_or(|removed| revision < removed.revision)
    }

    /// Returns whether the row had effect at a time.
    #[must_use]
    pub fn covers(&self, at: TimestampMs) -> bool {
        self.added.at <= at && self.end().is_none_or(|end| at < end)
    }

    /// Returns the entry as rules read it.
    #[must_use]
    pub fn to_entry(&self) -> ListEntry {
        ListEntry {
            value: self.value.to_string(),
            expires: self.expires,
            comment: self.comment.as_ref().map(SmolStr::to_string),
            qualifiers: self.qualifiers.iter().cloned().collect(),
        }
    }

    /// Returns the entry as people read it: with its author, and with the reason if it has no comment.
    #[must_use]
    pub fn to_signed_entry(&self) -> ListEntry {
        let mut entry = self.to_entry();
        entry.qualifiers.insert(AUTHOR.to_owned(), self.added.author.clone());
        if entry.comment.is_none() && !self.added.why.is_empty() {
            entry.comment = Some(self.added.why.clone());
        }
        entry
    }

    /// Returns about the bytes that the row takes in a snapshot.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let comment = self.comment.as_ref().map_or(0, SmolStr::len);
        let cells = self.qualifiers.iter().map(|(name, cell)| name.len() + cell.len());
        (ROW_BYTES + self.value.len() + comment + cells.sum::<usize>()) as u64
    }
}

fn to_key(value: &str) -> SmolStr {
    SmolStr::new(canonical(value))
}

/// A row before and after some changes.
#[derive(Debug, Clone, Copy)]
pub struct ChangedRow<'a> {
    /// The older row, or `None` if it is new.
    pub before: Option<&'a Arc<ListRow>>,
    /// The newer row, or `None` if it has left the catalogue.
    pub after: Option<&'a Arc<ListRow>>,
}

/// The rows of one list. Ended rows stay for a while, and count against no limit.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ListRows {
    by_id: OrderedMap<u64, Arc<ListRow>>,
    /// The rows that nobody has removed, by the canonical spelling of their values.
    by_value: OrderedMap<(SmolStr, u64), ()>,
    /// The rows with an expiry that no sweep has passed yet.
    ending: OrderedMap<(TimestampMs, u64), ()>,
    ended: OrderedMap<(TimestampMs, u64), ()>,
    open_bytes: u64,
    ended_bytes: u64,
    last_id: u64,
    revision: u64,
}

impl ListRows {
    /// Returns the revision of the last addition or removal, or 0.
    #[must_use]
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the number of rows that count against the limit.
    #[must_use]
    pub const fn open_len(&self) -> usize {
        self.by_id.len() - self.ended.len()
    }

    /// Returns the bytes of those rows.
    #[must_use]
    pub const fn open_bytes(&self) -> u64 {
        self.open_bytes
    }

    /// Returns a row by its id.
    #[must_use]
    pub fn get(&self, id: u64) -> Option<&Arc<ListRow>> {
        self.by_id.get(&id)
    }

    /// Iterates over all rows, ended ones included, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Arc<ListRow>> {
        self.by_id.iter().map(|(_, row)| row)
    }

    /// Iterates over the rows before an id, newest first.
    pub fn before(&self, id: u64) -> impl Iterator<Item = &Arc<ListRow>> {
        self.by_id.range_before(&id).map(|(_, row)| row)
    }

    /// Iterates over the entries that people have added and that have not ended, oldest first.
    pub fn active(&self, now: TimestampMs) -> impl Iterator<Item = &Arc<ListRow>> {
        self.iter().filter(move |row| !row.hides && row.is_active(now))
    }

    /// Iterates over the rows that nobody has removed with a value in any spelling, newest first.
    pub fn with_value<'a>(
        &'a self,
        value: &str,
    ) -> impl Iterator<Item = &'a Arc<ListRow>> + use<'a> {
        let end = (to_key(value), u64::MAX);
        let earlier = self.by_value.range_before(&end);
        earlier
            .take_while(move |((key, _), ())| *key == end.0)
            .filter_map(|((_, id), ())| self.get(*id))
    }

    /// Returns the ids of the keys under which rows are hashed. It reads one row of each key.
    #[must_use]
    pub fn hash_keys(&self) -> Vec<String> {
        let mut keys = Vec::new();
        let mut start = HASH_PREFIX.to_owned();
        for _ in 0..KEY_STEPS_MAX {
            let first = self.by_value.range_by(|(value, _)| value.as_str() < start.as_str()).next();
            let first = first.map(|((value, _), ())| value.clone());
            let Some(value) = first.filter(|value| value.starts_with(HASH_PREFIX)) else { break };

            // A semicolon sorts right after the colon that ends a key.
            let key = ListEntry::hash_key(&value);
            start = key.map_or_else(|| format!("{value}\0"), |key| format!("{HASH_PREFIX}{key};"));
            keys.extend(key.map(str::to_owned));
        }
        keys
    }

    /// Returns whether a person has removed the list's own entries with exactly this value.
    #[must_use]
    pub fn hides(&self, value: &str) -> bool {
        self.with_value(value).any(|row| row.hides && row.value == value)
    }

    /// Returns the rows that differ from an older version, by id. The cost follows their number.
    #[must_use]
    pub fn changed_since<'a>(&'a self, older: &'a Self) -> Vec<ChangedRow<'a>> {
        let changes = self.by_id.changed_since(&older.by_id, |old, new| old == new);
        changes.into_iter().map(|row| ChangedRow { before: row.before, after: row.after }).collect()
    }

    /// Returns the list as people read it: its own entries that nobody has removed, and then theirs.
    #[must_use]
    pub fn merged(&self, list: &ListDefinition, now: TimestampMs) -> ListDefinition {
        let own = list.entries.iter().filter(|entry| !self.hides(&entry.value));
        let added = self.active(now).map(|row| row.to_signed_entry());
        ListDefinition { entries: own.chain(added).collect(), ..list.clone() }
    }

    /// Returns the rows as they were at a revision, without those that have left the catalogue since.
    #[must_use]
    pub fn at_revision(&self, revision: u64) -> Self {
        let mut older = self.clone();
        if self.revision <= revision {
            return older;
        }

        let mut last_change = 0;
        for row in self.ended.iter().filter_map(|((_, id), ())| self.get(*id)) {
            let Some(removed) = &row.removed else { continue };
            if removed.revision <= revision {
                last_change = last_change.max(removed.revision);
            } else {
                older.put(ListRow { removed: None, ..ListRow::clone(row) });
            }
        }
        for row in self.before(u64::MAX) {
            if row.added.revision <= revision {
                last_change = last_change.max(row.added.revision);
                break;
            }
            older.take(row.id);
        }
        older.revision = last_change;
        older
    }

    /// Returns whether [`Self::sweep`] would change anything.
    #[must_use]
    pub fn needs_sweep(&self, now: TimestampMs, kept_ms: i64) -> bool {
        self.find_expired(now).is_some() || self.find_surplus(now, kept_ms).is_some()
    }

    /// Counts expired rows as ended, and drops the rows that ended `kept_ms` ago or exceed the limits.
    /// Each of the two steps takes at most `rows_max` rows.
    pub fn sweep(&mut self, now: TimestampMs, kept_ms: i64, rows_max: usize) {
        for _ in 0..rows_max {
            let Some(key) = self.find_expired(now) else { break };
            self.mark_ended(key);
        }
        for _ in 0..rows_max {
            let Some(id) = self.find_surplus(now, kept_ms) else { break };
            self.take(id);
        }
    }

    fn find_expired(&self, now: TimestampMs) -> Option<(TimestampMs, u64)> {
        self.ending.first().map(|(key, ())| *key).filter(|(end, _)| *end <= now)
    }

    fn find_surplus(&self, now: TimestampMs, kept_ms: i64) -> Option<u64> {
        let (&(end, id), ()) = self.ended.first()?;
        let is_full = self.ended.len() > ENDED_ROWS_MAX || self.ended_bytes > ENDED_BYTES_MAX;
        (is_full || now.0.saturating_sub(end.0) > kept_ms).then_some(id)
    }

    fn mark_ended(&mut self, key: (TimestampMs, u64)) {
        if self.ending.remove(&key) {
            let bytes = self.get(key.1).map_or(0, |row| row.bytes());
            self.open_bytes -= bytes;
            self.ended_bytes += bytes;
            self.ended.insert(key, ());
        }
    }

    /// Inserts a row, or replaces the row with its id.
    pub fn put(&mut self, row: ListRow) {
        self.take(row.id);
        let last_change = row.removed.as_ref().unwrap_or(&row.added);
        self.revision = self.revision.max(last_change.revision);
        self.last_id = self.last_id.max(row.id);

        let key = row.end().map(|end| (end, row.id));
        if let Some(key) = key.filter(|_| row.removed.is_some()) {
            self.ended.insert(key, ());
            self.ended_bytes += row.bytes();
        } else {
            if let Some(key) = key {
                self.ending.insert(key, ());
            }
            self.by_value.insert((to_key(&row.value), row.id), ());
            self.open_bytes += row.bytes();
        }
        self.by_id.insert(row.id, Arc::new(row));
    }

    fn take(&mut self, id: u64) {
        let Some(row) = self.get(id).cloned() else { return };
        self.by_id.remove(&id);
        self.by_value.remove(&(to_key(&row.value), id));

        let key = (row.end().unwrap_or_default(), id);
        self.ending.remove(&key);
        if self.ended.remove(&key) {
            self.ended_bytes -= row.bytes();
        } else {
            self.open_bytes -= row.bytes();
        }
    }
}
