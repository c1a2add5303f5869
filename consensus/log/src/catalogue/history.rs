//! The history of the catalogue: author, time, reason and previous value of each change.
//!
//! Retention limits bound it, and clients read it in pages. Older revisions are rebuilt from it.

use std::sync::Arc;

use serde::Serialize;
use verdict_config::{Code, ObjectId, ObjectKind, OrderedMap, TimestampMs};

use super::reference_index;
use super::{AppliedPatch, Catalogue, Limits, Object};
use crate::command::{AppliedChange, Author, Change, ChangeSet, Evidence, Op, Restores};
use crate::digest::ContentHash;
use crate::error::{ChangeRejected, short_hash};

/// The state of an object before or after a change.
#[derive(Debug, Clone, PartialEq)]
pub struct Version {
    /// SHA-256 of the value.
    pub hash: ContentHash,
    /// The revision that made this state.
    pub revision: u64,
    /// Length of the value in bytes.
    pub bytes: u64,
    /// The value, as long as it is retained.
    pub body: Option<Arc<[u8]>>,
}

impl From<&Object> for Version {
    fn from(object: &Object) -> Self {
        Self {
            hash: object.hash,
            revision: object.revision,
            bytes: object.body.len() as u64,
            body: Some(Arc::clone(&object.body)),
        }
    }
}

/// The common fields of all changes of one change set.
#[derive(Debug, Clone, PartialEq)]
pub struct ChangeHead {
    /// The revision that the change set made.
    pub revision: u64,
    /// The index of its log entry.
    pub log_index: u64,
    /// Its position among the change sets of that entry, from 0.
    pub log_position: u32,
    /// The request id.
    pub request_id: String,
    /// Time of the change by the log's clock.
    pub at: TimestampMs,
    /// The author, with the address of the request.
    pub author: Author,
    /// The reason that the author gave.
    pub why: String,
    /// The restored state, if the change set is a rollback.
    pub restores: Option<Restores>,
    /// The nodes that had loaded the models which the change set activates.
    pub evidence: Vec<Evidence>,
}

/// One change of one object.
#[derive(Debug, Clone, PartialEq)]
pub struct HistoryEntry {
    /// The common fields of the change set.
    pub head: Arc<ChangeHead>,
    /// The object.
    pub object: ObjectId,
    /// The operation.
    pub op: Op,
    /// The object before, or `None` if it did not exist.
    pub before: Option<Version>,
    /// The object after, or `None` if it was deleted.
    pub after: Option<Version>,
    /// The patch that made the change, as long as values are retained.
    pub patch: Option<Arc<AppliedPatch>>,
}

/// A query of the history.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct HistoryQuery {
    /// Returns only this kind.
    pub kind: Option<ObjectKind>,
    /// Returns only this name. Together with `kind`, the query uses an index.
    pub name: Option<String>,
    /// Most entries of a page, 1 to 1,000. 0 means 100.
    pub limit: usize,
    /// The cursor that the previous page returned.
    pub cursor: Option<String>,
}

impl HistoryQuery {
    /// Returns the cursor of the entries before a revision and a position in its change set.
    #[must_use]
    pub fn cursor_of(key: (u64, u32)) -> String {
        write_cursor(key)
    }

    /// Returns the revision and position that the cursor names.
    #[must_use]
    pub fn before(&self) -> Option<(u64, u32)> {
        read_cursor(self.cursor.as_deref()?)
    }

    /// Returns whether an entry has the kind and the name of the query. A source only repeats the
    /// change of its object, so it matches only a query for its kind.
    #[must_use]
    pub fn matches(&self, entry: &HistoryEntry) -> bool {
        let found = entry.object.kind;
        self.kind.map_or(found != ObjectKind::Source, |kind| found == kind)
            && self.name.as_deref().is_none_or(|name| entry.object.name.as_str() == name)
    }
}

/// An entry with its revision and position.
type Candidate<'own> = ((u64, u32), &'own Arc<HistoryEntry>);

/// A page of history, newest first.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct HistoryPage {
    /// Entries.
    pub entries: Vec<Arc<HistoryEntry>>,
    /// The cursor of the next page, if there may be one.
    pub next: Option<String>,
}

/// The error for a page of history that cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HistoryError {
    /// The cursor does not come from a page.
    #[error("the cursor {0:?} cannot be read: send `next` of the page before, unchanged")]
    Cursor(String),
    /// The cursor comes from the cluster that this one was restored from.
    #[error(transparent)]
    ForeignRevision(#[from] ChangeRejected),
}

impl HistoryError {
    /// Returns the stable error code.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::Cursor(_) => Code::RequestInvalid,
            Self::ForeignRevision(refused) => refused.code(),
        }
    }
}

/// A change set without values, as sent to watchers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ChangeSummary {
    /// The revision that the change set made.
    pub revision: u64,
    /// Time of the change.
    pub at: TimestampMs,
    /// The author.
    pub author: String,
    /// The reason.
    pub why: String,
    /// The changed objects.
    pub changes: Vec<AppliedChange>,
}

/// The longest value that the entry of a put keeps after a patch has followed it.
const PATCHED_BASE_BYTES_MAX: u64 = 1 << 20;
const PAGE_DEFAULT: usize = 100;
const PAGE_MAX: usize = 1_000;
/// The most entries that one page scans. It bounds a query for a rare kind.
const SCANNED_MAX: usize = 20_000;

/// The history entries by revision and position in the change set, with an index by object.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct History {
    pub(crate) entries: OrderedMap<(u64, u32), Arc<HistoryEntry>>,
    by_object: OrderedMap<(ObjectId, u64), u32>,
    /// The oldest revision whose state can be rebuilt.
    pub(crate) restorable_from: u64,
    /// Bytes of retained superseded values.
    body_bytes: u64,
    /// The same for imports of lists. They have a budget of their own, so they displace no rule.
    import_bytes: u64,
    /// The patches of rows. They too have a budget of their own, in entries and in bytes.
    row_patches: OrderedMap<(u64, u32), ()>,
    row_patch_bytes: u64,
    /// The newest revision of which that budget has dropped a patch, or 0.
    pub(super) dropped_patches_until: u64,
}

impl History {
    /// Adds a new change. The undo of a patch replaces the values on both its sides.
    pub(crate) fn record(&mut self, position: u32, mut entry: HistoryEntry) {
        if entry.undo().is_some() || entry.is_of_rows() {
            for version in [&mut entry.before, &mut entry.after].into_iter().flatten() {
                version.body = None;
            }
        }
        if entry.undo().is_some() || (entry.is_import() && entry.after.is_none()) {
            self.drop_previous_result(&entry);
        }
        self.push(position, entry);
    }

    /// Drops the value that an object's previous change wrote, if a second copy would cost much.
    fn drop_previous_result(&mut self, entry: &HistoryEntry) -> Option<()> {
        let revision =
            entry.before.as_ref().filter(|it| it.bytes > PATCHED_BASE_BYTES_MAX)?.revision;
        let key = (revision, *self.by_object.get(&(entry.object.clone(), revision))?);
        let mut previous = HistoryEntry::clone(self.entries.get(&key)?);
        previous.after.as_mut()?.body.take()?;
        self.entries.insert(key, Arc::new(previous));
        Some(())
    }

    /// Adds the patch to an entry that was read from a snapshot.
    pub(super) fn attach(&mut self, key: (u64, u32), patch: Arc<AppliedPatch>) -> Option<()> {
        let entry = HistoryEntry::clone(self.entries.get(&key)?);
        self.body_bytes -= superseded_bytes(&entry);
        self.push(key.1, HistoryEntry { patch: Some(patch), ..entry });
        Some(())
    }

    fn bytes_for(&mut self, entry: &HistoryEntry) -> &mut u64 {
        if entry.is_of_rows() {
            &mut self.row_patch_bytes
        } else if entry.is_import() {
            &mut self.import_bytes
        } else {
            &mut self.body_bytes
        }
    }

    pub(crate) fn push(&mut self, position: u32, entry: HistoryEntry) {
        let revision = entry.head.revision;
        *self.bytes_for(&entry) += superseded_bytes(&entry);
        self.by_object.insert((entry.object.clone(), revision), position);
        if entry.is_of_rows() {
            self.row_patches.insert((revision, position), ());
        }
        self.entries.insert((revision, position), Arc::new(entry));
    }

    fn remove(&mut self, key: (u64, u32)) {
        if let Some(entry) = self.entries.get(&key).cloned() {
            self.release_values(&mut HistoryEntry::clone(&entry));
            self.by_object.remove(&(entry.object.clone(), key.0));
        }
        self.row_patches.remove(&key);
        self.entries.remove(&key);
    }

    /// Returns whether any entry is about an object.
    pub(super) fn has_object(&self, id: &ObjectId) -> bool {
        let newest = self.by_object.range_before(&(id.clone(), u64::MAX)).next();
        newest.is_some_and(|((object, _), _)| object == id)
    }

    /// Drops entries and values beyond the limits, oldest first. It drops at most `aged_max`
    /// entries because of their age, so that a clock that ran ahead costs little history before an
    /// operator notices.
    pub(crate) fn trim(&mut self, limits: &Limits, now: TimestampMs, aged_max: usize) {
        while let Some((&key, ())) = self.row_patches.first()
            && (self.row_patches.len() as u64 > limits.history_entries_max
                || self.row_patch_bytes > limits.history_bytes_max)
        {
            self.remove(key);
            self.dropped_patches_until = key.0;
        }

        let mut aged = 0;
        while let Some((key, entry)) =
            self.entries.first().map(|(key, entry)| (*key, Arc::clone(entry)))
        {
            let old = now.0.saturating_sub(entry.head.at.0) > limits.history_age_ms_max;
            let of_objects = self.entries.len() - self.row_patches.len();
            let too_many = of_objects as u64 > limits.history_entries_max;
            if !too_many {
                if !old || aged == aged_max {
                    break;
                }
                aged += 1;
            }
            self.drop_bodies(key.0);
            self.remove(key);
        }
        while self.body_bytes > limits.history_bytes_max {
            let oldest = (self.restorable_from.saturating_add(1), 0);
            let Some((&(revision, _), _)) = self.entries.range_from(&oldest).next() else { break };
            self.drop_bodies(revision);
        }
        while self.import_bytes > limits.history_bytes_max && self.drop_oldest_import().is_some() {}
    }

    /// Drops the values of the oldest import. Only the earlier versions of its list are lost.
    fn drop_oldest_import(&mut self) -> Option<()> {
        let has_values = |entry: &HistoryEntry| entry.is_import() && superseded_bytes(entry) > 0;
        let (&key, entry) = self.entries.iter().find(|(_, entry)| has_values(entry))?;
        let mut entry = HistoryEntry::clone(entry);

        let body = entry.patch.as_ref()?.body.clone();
        self.release_values(&mut entry);
        entry.patch = Some(Arc::new(AppliedPatch { body, undo: None }));
        self.entries.insert(key, Arc::new(entry));
        Some(())
    }

    fn release_values(&mut self, entry: &mut HistoryEntry) {
        let bytes = self.bytes_for(entry);
        *bytes = bytes.saturating_sub(superseded_bytes(entry));
        for version in [&mut entry.before, &mut entry.after].into_iter().flatten() {
            version.body = None;
        }
        entry.patch = None;
    }

    /// Drops the values of one revision's entries. Earlier states can no longer be rebuilt.
    fn drop_bodies(&mut self, revision: u64) {
        if revision <= self.restorable_from {
            return;
        }
        let entries: Vec<_> = self
            .entries
            .range_from(&(revision, 0))
            .take_while(|((at, _), _)| *at == revision)
            .map(|(&key, entry)| (key, HistoryEntry::clone(entry)))
            .collect();
        for (key, mut entry) in entries {
            self.release_values(&mut entry);
            self.entries.insert(key, Arc::new(entry));
        }
        self.restorable_from = revision;
    }

    /// Iterates over the changes of one object's value after a revision, oldest first.
    pub(crate) fn of_object_after<'own>(
        &'own self,
        id: &'own ObjectId,
        revision: u64,
    ) -> impl Iterator<Item = &'own Arc<HistoryEntry>> {
        self.by_object
            .range_by(move |(object, at)| (object, *at) <= (id, revision))
            .take_while(move |((object, _), _)| object == id)
            .filter_map(|((_, at), position)| self.entries.get(&(*at, *position)))
            .filter(|entry| !entry.is_of_rows())
    }
}

/// Returns the bytes that only the history retains.
fn superseded_bytes(entry: &HistoryEntry) -> u64 {
    let whole = entry.before.as_ref().filter(|version| version.body.is_some());
    let patch =
        entry.patch.as_ref().filter(|_| !entry.is_import()).map_or(0, |patch| patch.body.len());
    let undo = entry.undo().map_or(0, |undo| undo.bytes());
    whole.map_or(0, |version| version.bytes) + (patch + undo) as u64
}

impl Catalogue {
    /// Returns the oldest revision whose state can be rebuilt.
    #[must_use]
    pub const fn restorable_from(&self) -> u64 {
        self.history.restorable_from
    }

    /// Returns the number of history entries.
    #[must_use]
    pub const fn history_len(&self) -> usize {
        self.history.entries.len()
    }

    /// Returns a page of history, newest first.
    ///
    /// # Errors
    /// The cursor cannot be read, or comes from the cluster that this one was restored from.
    pub fn history(&self, query: &HistoryQuery) -> Result<HistoryPage, HistoryError> {
        let limit = if query.limit == 0 { PAGE_DEFAULT } else { query.limit.min(PAGE_MAX) };
        let before = match query.cursor.as_deref() {
            None => (u64::MAX, u32::MAX),
            Some(text) => {
                let read = read_cursor(text);
                let key = read.ok_or_else(|| HistoryError::Cursor(text.to_owned()))?;
                self.check_revision_exists(key.0)?;
                key
            }
        };
        let mut page = HistoryPage::default();
        let mut last = None;
        let mut candidates = self.candidates(query, before);
        for (scanned, (key, entry)) in candidates.by_ref().enumerate() {
            if page.entries.len() == limit || scanned == SCANNED_MAX {
                page.next = last.map(write_cursor);
                break;
            }
            last = Some(key);
            if query.matches(entry) {
                page.entries.push(Arc::clone(entry));
            }
        }
        Ok(page)
    }

    /// Iterates over all history entries, newest first.
    pub fn history_entries(&self) -> impl Iterator<Item = &Arc<HistoryEntry>> {
        self.history.entries.range_before(&(u64::MAX, u32::MAX)).map(|(_, entry)| entry)
    }

    fn candidates<'own>(
        &'own self,
        query: &HistoryQuery,
        before: (u64, u32),
    ) -> Box<dyn Iterator<Item = Candidate<'own>> + 'own> {
        let history = &self.history;
        let named = query.kind.zip(query.name.as_deref()).and_then(|(kind, name)| {
            let name = verdict_config::ObjectName::new(kind, name).ok()?;
            Some(ObjectId { kind, name })
        });
        let Some(id) = named else {
            return Box::new(history.entries.range_before(&before).map(|(key, e)| (*key, e)));
        };
        let keys = history.by_object.range_before(&(id.clone(), before.0));
        Box::new(keys.take_while(move |((object, _), _)| *object == id).filter_map(
            |((_, revision), position)| {
                let key = (*revision, *position);
                history.entries.get(&key).map(|entry| (key, entry))
            },
        ))
    }

    /// Returns the change sets after `revision`, oldest first, for a watcher that has seen
    /// `revision`. `Err` holds the oldest revision after which no change is missing.
    ///
    /// # Errors
    /// The history no longer reaches back to `revision`.
    pub fn changes_since(&self, revision: u64, limit: usize) -> Result<Vec<ChangeSummary>, u64> {
        let oldest = match self.history.entries.first() {
            Some((&(first, 0), _)) => first.saturating_sub(1),
            // A part of that change set is gone.
            Some((&(first, _), _)) => first,
            None => self.revision,
        };
        let oldest = oldest.max(self.history.dropped_patches_until);
        if revision < oldest {
            return Err(oldest);
        }
        let mut summaries: Vec<ChangeSummary> = Vec::new();
        for (_, entry) in self.history.entries.range_from(&(revision.saturating_add(1), 0)) {
            let change = AppliedChange { object: entry.object.clone(), op: entry.op };
            let begun = summaries.last().is_some_and(|last| last.revision == entry.head.revision);
            if !begun {
                if summaries.len() == limit {
                    break;
                }
                summaries.push(ChangeSummary {
                    revision: entry.head.revision,
                    at: entry.head.at,
                    author: entry.head.author.name.clone(),
                    why: entry.head.why.clone(),
                    changes: Vec::new(),
                });
            }
            if let Some(last) = summaries.last_mut() {
                last.changes.push(change);
            }
        }
        Ok(summaries)
    }

    /// Returns an object as it was at a revision, or `None` if it did not exist then.
    ///
    /// # Errors
    /// [`ChangeRejected::NotRetained`].
    pub fn object_at(
        &self,
        id: &ObjectId,
        revision: u64,
    ) -> Result<Option<Arc<Object>>, ChangeRejected> {
        self.check_retained(revision)?;
        let Some(next) = self.history.of_object_after(id, revision).next() else {
            return Ok(self.objects.get(id).cloned());
        };
        self.object_before(next, revision)
    }

    /// Rebuilds the catalogue at a revision, without history and request ids.
    ///
    /// # Errors
    /// [`ChangeRejected::NotRetained`].
    pub fn at_revision(&self, revision: u64) -> Result<Catalogue, ChangeRejected> {
        self.check_retained(revision)?;
        let mut objects = self.objects.clone();
        let mut undone = std::collections::BTreeSet::new();
        let mut at = self.at;
        for ((_, _), entry) in self.history.entries.range_from(&(revision.saturating_add(1), 0)) {
            // The oldest change after the revision holds the object's state at that revision.
            if entry.is_of_rows() || !undone.insert(&entry.object) {
                continue;
            }
            match self.object_before(entry, revision)? {
                Some(object) => objects.insert(entry.object.clone(), object),
                None => {
                    objects.remove(&entry.object);
                }
            }
        }
        if let Some((_, entry)) = self.history.entries.range_before(&(revision + 1, 0)).next() {
            at = entry.head.at;
        }
        let mut older = Catalogue { revision, at, objects, ..Catalogue::new(self.limits) };
        older.history.restorable_from = revision;
        for (id, rows) in self.rows.iter() {
            older.rows.insert(id.clone(), rows.at_revision(revision));
        }
        reference_index::rebuild(&mut older);
        Ok(older)
    }

    fn object_before(
        &self,
        entry: &HistoryEntry,
        revision: u64,
    ) -> Result<Option<Arc<Object>>, ChangeRejected> {
        let Some(version) = &entry.before else { return Ok(None) };
        let body = self.value_before(entry).ok_or_else(|| self.not_retained(revision))?;
        let object = Object::hashed(entry.object.clone(), body, version.hash, version.revision);
        Ok(Some(Arc::new(object)))
    }

    /// Returns the revision that a request id made.
    pub(crate) fn revision_of_request(&self, request_id: &str) -> Option<u64> {
        self.requests.get(&short_hash(request_id)).map(|request| request.revision)
    }

    /// Returns the changes of a request id, as far as history retains them. Each change expects the
    /// revision that the object had before.
    #[must_use]
    pub fn changes_of_request(&self, request_id: &str) -> Vec<Change> {
        let Some(request) = self.requests.get(&short_hash(request_id)) else { return Vec::new() };
        let entries = self.history.entries.range_from(&(request.revision, 0));
        let change = |entry: &Arc<HistoryEntry>| Change {
            kind: entry.object.kind,
            name: entry.object.name.as_str().to_owned(),
            op: entry.op,
            expected_revision: Some(entry.before.as_ref().map_or(0, |before| before.revision)),
            body: entry.after.as_ref().map(|after| match &after.body {
                Some(body) => body.to_vec(),
                None => b"null".to_vec(),
            }),
            blob: None,
        };
        entries
            .take_while(|((revision, _), _)| *revision == request.revision)
            .map(|(_, entry)| change(entry))
            .collect()
    }

    /// Returns whether a change set was already applied under its request id. Applying it again
    /// changes nothing and returns the same response.
    #[must_use]
    pub fn is_repeat(&self, set: &ChangeSet) -> bool {
        let request = self.requests.get(&short_hash(&set.request_id));
        request.is_some_and(|request| request.digest == set.digest())
    }

    pub(crate) fn check_retained(&self, revision: u64) -> Result<(), ChangeRejected> {
        self.check_revision_exists(revision)?;
        if revision > self.revision || revision < self.history.restorable_from {
            return Err(self.not_retained(revision));
        }
        Ok(())
    }

    fn not_retained(&self, revision: u64) -> ChangeRejected {
        let (oldest, newest) = (self.history.restorable_from, self.revision);
        ChangeRejected::NotRetained { revision, oldest, newest }
    }
}

fn write_cursor((revision, position): (u64, u32)) -> String {
    format!("{revision}.{position}")
}

fn read_cursor(text: &str) -> Option<(u64, u32)> {
    let (revision, position) = text.split_once('.')?;
    let key = (revision.parse().ok()?, position.parse().ok()?);
    // Accepts only the exact form that a page returned: no sign and no leading zeros.
    (write_cursor(key) == text).then_some(key)
}
