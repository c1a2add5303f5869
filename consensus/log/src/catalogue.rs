//! The replicated state: objects, their history, and the request ids already applied.
//!
//! Every collection is an [`OrderedMap`]. It is cheap to clone, readers keep their own version, and
//! iteration has the same order on every node.

pub mod audit;
mod former_fields;
mod gaps;
mod history;
mod list_rows;
mod list_values;
mod lists;
mod patch_history;
pub(crate) mod reference_index;
mod snapshot;

use std::sync::Arc;

use verdict_config::definition::{ListRows, TIME_RESET_NAME, TimeReset};
use verdict_config::kinds::Reference;
use verdict_config::{ObjectId, ObjectKind, ObjectName, OrderedMap, TimestampMs};

pub use former_fields::FormerFields;
pub use gaps::{REVISION_STEP, RevisionGap};
pub use history::{
    ChangeHead, ChangeSummary, HistoryEntry, HistoryError, HistoryPage, HistoryQuery, Version,
};
pub use list_values::ListValues;
pub use lists::ListSize;
pub use patch_history::AppliedPatch;
pub(crate) use snapshot::Bytes;
pub use snapshot::{SNAPSHOT_BYTES_MAX, decode_snapshot, encode_snapshot};

use crate::command::INLINE_BYTES_MAX;
use crate::digest::{ContentHash, PartsHasher};
use crate::error::ShortHash;
use crate::migrations::entries::CLUSTER_VERSION;

/// The retention limits of a catalogue. They are replicated state, equal on every node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Limits {
    /// Most history entries. Each change of one object is an entry.
    pub history_entries_max: u64,
    /// Most bytes of superseded values. The oldest values are dropped first; their entries stay.
    pub history_bytes_max: u64,
    /// Age in milliseconds beyond which a history entry is dropped.
    pub history_age_ms_max: i64,
    /// Age in milliseconds of the log's time up to which a request id responds to a retry.
    pub request_age_ms_max: i64,
    /// Number of request ids below which expired ids are kept, to reject their reuse as expired.
    pub requests_kept: u64,
    /// Most request ids that have not expired. Beyond it, change sets are rejected.
    pub requests_max: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            history_entries_max: 20_000,
            history_bytes_max: 32 << 20,
            history_age_ms_max: 90 * 86_400_000,
            request_age_ms_max: 86_400_000,
            requests_kept: 100_000,
            requests_max: 1_000_000,
        }
    }
}

/// The current state of one object.
#[derive(Debug, Clone, PartialEq)]
pub struct Object {
    /// Kind and name.
    pub id: ObjectId,
    /// The value as compact JSON.
    pub body: Arc<[u8]>,
    /// SHA-256 of the value.
    pub hash: ContentHash,
    /// The revision of its last change, from 1.
    pub revision: u64,
    /// The objects that the value refers to.
    pub(crate) references: Vec<Reference>,
    list: lists::ParsedList,
}

impl Object {
    /// Creates an object that is not yet in a catalogue.
    #[must_use]
    pub fn new(id: ObjectId, body: Arc<[u8]>, revision: u64) -> Self {
        let hash = ContentHash::of(&body);
        Self::hashed(id, body, hash, revision)
    }

    fn hashed(id: ObjectId, body: Arc<[u8]>, hash: ContentHash, revision: u64) -> Self {
        Self { id, body, hash, revision, references: Vec::new(), list: Default::default() }
    }

    /// Returns the objects that the value refers to.
    #[must_use]
    pub fn references(&self) -> &[Reference] {
        &self.references
    }

    /// Parses the value as JSON.
    ///
    /// # Errors
    /// None for a value that was applied.
    pub fn json(&self) -> Result<serde_json::Value, serde_json::Error> {
        serde_json::from_slice(&self.body)
    }

    /// Parses the value as a typed definition.
    ///
    /// # Errors
    /// The value does not have that type.
    pub fn parse<T: verdict_config::FromText>(&self) -> Result<T, serde_json::Error> {
        T::from_text(&self.body)
    }
}

/// An applied change set, as needed to respond to a retry.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct AppliedRequest {
    pub revision: u64,
    pub at: TimestampMs,
    pub digest: ContentHash,
}

/// The catalogue at one revision.
#[derive(Debug, Clone, PartialEq)]
pub struct Catalogue {
    pub(crate) revision: u64,
    /// The cluster version, which only `migrations` compares. Snapshots store it beside the catalogue.
    pub(crate) version: u16,
    pub(crate) at: TimestampMs,
    pub(crate) objects: OrderedMap<ObjectId, Arc<Object>>,
    /// Pairs of a referenced object and the object that refers to it.
    pub(crate) referrers: OrderedMap<(ObjectId, ObjectId), ()>,
    pub(crate) history: history::History,
    pub(crate) requests: OrderedMap<ShortHash, AppliedRequest>,
    pub(crate) requests_by_revision: OrderedMap<u64, ShortHash>,
    pub(crate) limits: Limits,
    /// Revisions that this cluster never made, oldest first.
    pub(crate) gaps: Vec<RevisionGap>,
    pub(crate) audit: Option<audit::Chain>,
    pub(crate) former_fields: FormerFields,
    /// The rows that people have added to lists. Those of a deleted list stay as long as its history.
    pub(crate) rows: OrderedMap<ObjectId, ListRows>,
}

impl Default for Catalogue {
    fn default() -> Self {
        Self::new(Limits::default())
    }
}

impl Catalogue {
    /// Creates an empty catalogue at revision 0.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self {
            revision: 0,
            version: CLUSTER_VERSION,
            at: TimestampMs(0),
            objects: OrderedMap::default(),
            referrers: OrderedMap::default(),
            history: history::History::default(),
            requests: OrderedMap::default(),
            requests_by_revision: OrderedMap::default(),
            limits,
            gaps: Vec::new(),
            audit: None,
            former_fields: FormerFields::default(),
            rows: OrderedMap::default(),
        }
    }

    /// Returns the revision. It grows with each accepted change set and each change of rule
    /// evaluation.
    #[must_use]
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// Replaces the cluster version that was read from a snapshot.
    #[must_use]
    pub(crate) fn at_version(self, version: u16) -> Self {
        Self { version, ..self }
    }

    /// Returns the fields that flows had in other revisions.
    #[must_use]
    pub const fn former_fields(&self) -> &FormerFields {
        &self.former_fields
    }

    /// Returns the last time reset and the revision that it made.
    #[must_use]
    pub fn time_reset(&self) -> Option<(u64, TimeReset)> {
        let name = ObjectName::new(ObjectKind::Member, TIME_RESET_NAME).ok()?;
        let object = self.get(&ObjectId { kind: ObjectKind::Member, name })?;
        Some((object.revision, object.parse().ok()?))
    }

    /// Returns the time of the last change by the log's clock. Only an operator's reset lowers it.
    #[must_use]
    pub const fn at(&self) -> TimestampMs {
        self.at
    }

    /// Returns an object.
    #[must_use]
    pub fn get(&self, id: &ObjectId) -> Option<&Arc<Object>> {
        self.objects.get(id)
    }

    /// Returns an object by a name that may be invalid.
    #[must_use]
    pub fn find(&self, kind: verdict_config::ObjectKind, name: &str) -> Option<&Object> {
        let name = verdict_config::ObjectName::new(kind, name).ok()?;
        self.get(&ObjectId { kind, name }).map(|object| &**object)
    }

    /// Iterates over all objects by kind and name.
    pub fn objects(&self) -> impl Iterator<Item = &Arc<Object>> {
        self.objects.iter().map(|(_, object)| object)
    }

    /// Returns all objects by kind and name, as a map that can be compared with an older one.
    #[must_use]
    pub const fn objects_by_id(&self) -> &OrderedMap<ObjectId, Arc<Object>> {
        &self.objects
    }

    /// Iterates over the objects of a kind by name.
    pub fn of_kind(&self, kind: verdict_config::ObjectKind) -> impl Iterator<Item = &Arc<Object>> {
        self.objects
            .range_by(move |id| id.kind < kind)
            .take_while(move |(id, _)| id.kind == kind)
            .map(|(_, object)| object)
    }

    /// Iterates over the hashes of all values that are stored as blobs outside the log. It includes
    /// the history, even where that no longer retains the value, but not the imports of lists.
    pub fn blob_hashes(&self) -> impl Iterator<Item = ContentHash> + '_ {
        let is_large = |bytes: u64| bytes > INLINE_BYTES_MAX as u64;
        let objects = self.objects().filter(move |object| is_large(object.body.len() as u64));
        let versions = self
            .history
            .entries
            .iter()
            .filter(|(_, entry)| !entry.is_import() && !entry.is_of_rows())
            .flat_map(|(_, entry)| [&entry.before, &entry.after].into_iter().flatten());
        let versions = versions.filter(move |version| is_large(version.bytes));
        objects.map(|object| object.hash).chain(versions.map(|version| version.hash))
    }

    /// Returns a blob named by [`Catalogue::blob_hashes`]: its length in bytes, and its bytes if
    /// an object or the history still holds them.
    #[must_use]
    pub fn blob(&self, hash: ContentHash) -> Option<(u64, Option<Arc<[u8]>>)> {
        if let Some(object) = self.objects().find(|object| object.hash == hash) {
            return Some((object.body.len() as u64, Some(Arc::clone(&object.body))));
        }
        let versions = self
            .history
            .entries
            .iter()
            .flat_map(|(_, entry)| [&entry.before, &entry.after].into_iter().flatten());
        let mut known = None;
        for version in versions.filter(|version| version.hash == hash) {
            known = Some((version.bytes, version.body.clone()));
            if version.body.is_some() {
                break;
            }
        }
        known
    }

    /// Returns the number of objects.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.objects.len()
    }

    /// Returns whether there are no objects.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.objects.is_empty()
    }

    /// Iterates over the objects that refer to an object.
    pub fn referrers_of<'own>(
        &'own self,
        id: &'own ObjectId,
    ) -> impl Iterator<Item = &'own ObjectId> {
        self.referrers
            .range_by(move |(target, _)| target < id)
            .take_while(move |((target, _), ())| target == id)
            .map(|((_, source), ())| source)
    }

    /// Returns a hash of the whole state. It is equal at equal revisions on every node, platform
    /// and program version, after any restart and in any insertion order. It covers objects, rows of lists and
    /// request ids, but not history.
    #[must_use]
    pub fn state_hash(&self) -> ContentHash {
        let mut hasher = PartsHasher::new("verdict catalogue state 1");
        hasher.number(self.revision).part(&self.at.0.to_le_bytes());
        hasher.number(self.objects.len() as u64);
        for (id, object) in self.objects.iter() {
            hasher.part(id.kind.as_str().as_bytes()).part(id.name.as_str().as_bytes());
            hasher.part(&object.hash.0).number(object.revision);
        }
        hasher.number(self.requests.len() as u64);
        for (id, request) in self.requests.iter() {
            hasher.part(id).number(request.revision).part(&request.at.0.to_le_bytes());
            hasher.part(&request.digest.0);
        }
        self.hash_rows(&mut hasher);
        hasher.finish()
    }
}
