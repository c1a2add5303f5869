//! The parsed lists of objects.
//!
//! Several checks evaluate one change before the log applies it. A table of weak references lets them
//! share one list with its text and indexes. Its keys are content hashes, so it changes no result.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use verdict_config::definition::{ENTRIES_MAX, ListDefinition, ListPatch, Signature, TextUndo};
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind};

use super::{Catalogue, Object};
use crate::command::{INLINE_BYTES_MAX, STORED_BYTES_MAX};
use crate::digest::ContentHash;

/// The long lists in use, by the hash of their value.
static IN_USE: Mutex<BTreeMap<ContentHash, Weak<ListDefinition>>> = Mutex::new(BTreeMap::new());

fn find(key: ContentHash) -> Option<Arc<ListDefinition>> {
    IN_USE.lock().get(&key)?.upgrade()
}

fn share(key: ContentHash, list: &Arc<ListDefinition>) {
    let mut in_use = IN_USE.lock();
    in_use.retain(|_, list| list.strong_count() > 0);
    in_use.insert(key, Arc::downgrade(list));
}

/// The list of an object, once it is parsed. It has no part in the comparison of objects.
#[derive(Clone, Default)]
pub(crate) struct ParsedList(OnceLock<Result<Arc<ListDefinition>, Faults>>);

impl PartialEq for ParsedList {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl std::fmt::Debug for ParsedList {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("ParsedList")
    }
}

/// The size of a list, and its limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListSize {
    /// The number of the value's entries, or of people's entries that have not ended if that is greater.
    pub entries: u64,
    /// The length of the value as JSON.
    pub bytes: u64,
}

impl ListSize {
    /// The limits of a list. A rollback must be able to put it whole.
    pub const MAX: Self = Self { entries: ENTRIES_MAX as u64, bytes: STORED_BYTES_MAX };
}

impl Catalogue {
    /// Iterates over the names and sizes of all lists. It parses no list that is served.
    pub fn list_sizes(&self) -> impl Iterator<Item = (&str, ListSize)> {
        self.of_kind(ObjectKind::List).filter_map(|object| {
            // The value and the rows each have the limit.
            let rows = self.rows.get(&object.id).map_or(0, |rows| rows.open_len());
            let entries = object.list().ok()?.entries.len().max(rows) as u64;
            Some((object.id.name.as_str(), ListSize { entries, bytes: object.body.len() as u64 }))
        })
    }
}

impl Object {
    /// Creates an object with a copy of a value. A long list that is in use needs no copy.
    #[must_use]
    pub fn copied(id: ObjectId, body: &[u8], revision: u64) -> Self {
        let hash = ContentHash::of(body);
        let Some(list) = (id.kind == ObjectKind::List).then(|| find(hash)).flatten() else {
            return Self::hashed(id, body.into(), hash, revision);
        };
        let shared = Self::of_list(id, list, revision);
        if shared.hash == hash { shared } else { Self { body: body.into(), hash, ..shared } }
    }

    fn of_list(id: ObjectId, list: Arc<ListDefinition>, revision: u64) -> Self {
        let (text, hash) = list.entries.stored_text();
        let object = Self::hashed(id, Arc::clone(text), ContentHash(hash), revision);
        Self { list: ParsedList(Ok(list).into()), ..object }
    }

    /// Returns whether the value is too long to be copied freely.
    pub(crate) fn is_long(&self) -> bool {
        self.body.len() > INLINE_BYTES_MAX
    }

    /// Returns the value as a list, which is parsed once and not validated.
    ///
    /// # Errors
    /// The value has another type.
    pub fn list(&self) -> Result<Arc<ListDefinition>, Faults> {
        let read = || {
            if let Some(list) = find(self.hash) {
                return Ok(list);
            }
            let list = Arc::new(ListDefinition::read(&self.body)?);
            if self.is_long() {
                share(self.hash, &list);
            }
            Ok(list)
        };
        self.list.0.get_or_init(read).clone()
    }

    /// Returns a list after a patch of cluster version 13, and the way back to its value before.
    ///
    /// # Errors
    /// There is no such list, the patch has faults, or the list would be too long.
    pub(crate) fn patched(
        before: Option<&Arc<Self>>,
        patch: &[u8],
        revision: u64,
        signature: Signature<'_>,
    ) -> Result<(Self, TextUndo), Faults> {
        let Some(before) = before.filter(|object| object.id.kind == ObjectKind::List) else {
            let message = "there is no list of this name to patch: use `put`";
            return Err(vec![Fault::new(Code::UnknownReference, "", message)]);
        };
        let old = before.list()?;
        let mut delta = old.delta_of(&ListPatch::read(patch)?)?;
        old.sign(&mut delta, signature);
        let (list, mut undo) = old.patched(&delta);

        let after = Self::of_list(before.id.clone(), Arc::new(list), revision);
        let bytes = after.body.len() as u64;
        if bytes > STORED_BYTES_MAX {
            let message = format!(
                "a list has at most {STORED_BYTES_MAX} bytes, and this one would have {bytes}: \
                 remove entries, or split the list"
            );
            return Err(vec![Fault::new(Code::LimitExceeded, "add", message)]);
        }
        if old.entries.stored_text().1 != before.hash.0 {
            // The author spelt the list in another way, and a rollback restores these very bytes.
            undo = TextUndo::whole(&before.body);
        }
        Ok((after, undo))
    }
}
