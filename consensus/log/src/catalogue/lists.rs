//! The parsed lists of objects, and the patches of lists.
//!
//! Several checks evaluate one change before the log applies it. A table of weak references lets them
//! share one list with its text and indexes. Its keys are content hashes, so it changes no result.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use verdict_config::definition::{
    ENTRIES_MAX, ListDefinition, ListPatch, ListRows, Maintainer, Signature, TextUndo,
};
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind, ObjectName, OrderedMap};

use super::{Catalogue, Object};
use crate::command::{INLINE_BYTES_MAX, STORED_BYTES_MAX};
use crate::digest::{ContentHash, PartsHasher};

/// The long lists in use, by the hash of their value, or of their predecessor with its patch.
static IN_USE: Mutex<BTreeMap<ContentHash, (Weak<ListDefinition>, TextUndo)>> =
    Mutex::new(BTreeMap::new());

fn find(key: ContentHash) -> Option<(Arc<ListDefinition>, TextUndo)> {
    IN_USE.lock().get(&key).and_then(|(list, undo)| Some((list.upgrade()?, undo.clone())))
}

fn share(key: ContentHash, list: &Arc<ListDefinition>, undo: TextUndo) {
    let mut in_use = IN_USE.lock();
    in_use.retain(|_, (list, _)| list.strong_count() > 0);
    in_use.insert(key, (Arc::downgrade(list), undo));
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
    /// The number of entries, expired ones included.
    pub entries: u64,
    /// The length of the value as JSON.
    pub bytes: u64,
}

impl ListSize {
    /// The limits of a list. A rollback must be able to put it whole.
    pub const MAX: Self = Self { entries: ENTRIES_MAX as u64, bytes: STORED_BYTES_MAX };
}

impl Catalogue {
    /// Returns the rows of all lists that people have changed.
    #[must_use]
    pub const fn list_rows(&self) -> &OrderedMap<ObjectId, ListRows> {
        &self.rows
    }

    /// Returns the rows of a list, which are empty if nobody has changed it.
    #[must_use]
    pub fn rows_of(&self, list: &str) -> ListRows {
        let name = ObjectName::new(ObjectKind::List, list).ok();
        let rows = name.and_then(|name| self.rows.get(&ObjectId { kind: ObjectKind::List, name }));
        rows.cloned().unwrap_or_default()
    }

    /// Iterates over the names and sizes of all lists. It parses no list that is served.
    pub fn list_sizes(&self) -> impl Iterator<Item = (&str, ListSize)> {
        self.of_kind(ObjectKind::List).filter_map(|object| {
            let entries = object.list().ok()?.entries.len() as u64;
            Some((object.id.name.as_str(), ListSize { entries, bytes: object.body.len() as u64 }))
        })
    }
}

impl Object {
    /// Creates an object with a copy of a value. A long list that is in use needs no copy.
    #[must_use]
    pub fn copied(id: ObjectId, body: &[u8], revision: u64) -> Self {
        let hash = ContentHash::of(body);
        let Some((list, _)) = (id.kind == ObjectKind::List).then(|| find(hash)).flatten() else {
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

    /// Creates the stand-in for the result of a faulty patch, so that a compilation reports the faults.
    #[must_use]
    pub fn faulty_list(id: ObjectId, faults: Faults) -> Self {
        Self { list: ParsedList(Err(faults).into()), ..Self::new(id, Arc::default(), 0) }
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
            if let Some((list, _)) = find(self.hash) {
                return Ok(list);
            }
            let list = Arc::new(ListDefinition::read(&self.body)?);
            if self.is_long() {
                share(self.hash, &list, TextUndo::default());
            }
            Ok(list)
        };
        self.list.0.get_or_init(read).clone()
    }

    /// Returns a list after a patch, and the way back to its value before.
    ///
    /// # Errors
    /// There is no such list, the patch has faults, or the list would be too long.
    pub fn patched(
        before: Option<&Arc<Self>>,
        patch: &[u8],
        revision: u64,
        signature: Signature<'_>,
    ) -> Result<(Self, TextUndo), Faults> {
        let Some(before) = before.filter(|object| object.id.kind == ObjectKind::List) else {
            let message = "there is no list of this name to patch: use `put`";
            return Err(vec![Fault::new(Code::UnknownReference, "", message)]);
        };
        let mut key = PartsHasher::new("verdict list patch");
        key.part(&before.hash.0).part(patch);
        let old = before.list()?;
        if old.managed_by == Some(Maintainer::Reviewers) {
            key.part(signature.author.as_bytes()).part(signature.why.as_bytes());
        }
        let key = key.finish();
        let (list, mut undo) = match find(key) {
            Some(known) => known,
            None => {
                let mut delta = old.delta_of(&ListPatch::read(patch)?)?;
                old.sign(&mut delta, signature);
                let (list, undo) = old.patched(&delta);
                (Arc::new(list), undo)
            }
        };
        let after = Self::of_list(before.id.clone(), Arc::clone(&list), revision);
        let bytes = after.body.len() as u64;
        if bytes > STORED_BYTES_MAX {
            let message = format!(
                "a list has at most {STORED_BYTES_MAX} bytes, and this one would have {bytes}: \
                 remove entries, or split the list"
            );
            return Err(vec![Fault::new(Code::LimitExceeded, "add", message)]);
        }
        if after.is_long() {
            share(key, &list, undo.clone());
            share(after.hash, &list, TextUndo::default());
        }
        if old.entries.stored_text().1 != before.hash.0 {
            // The author spelt the list in another way, and a rollback restores these very bytes.
            undo = TextUndo::whole(&before.body);
        }
        Ok((after, undo))
    }
}
