//! The history of patched and imported lists.
//!
//! Two whole versions of a long list would displace the values of all other objects. So the history
//! keeps only the way back from each change, and rebuilds an earlier version from a later one.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verdict_config::ObjectId;
use verdict_config::definition::TextUndo;

use super::{Catalogue, HistoryEntry, Object, Version};
use crate::digest::ContentHash;

/// The body of the record of a publisher's edition. It is no JSON, so no patch has it.
const EDITION: &[u8] = b"edition";
/// The body of the record of any other put of a large list.
const REPLACEMENT: &[u8] = b"replacement";

/// A patch or an import in the history. Snapshots store it, so its form is fixed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppliedPatch {
    /// The patch as its author sent it, or a word for the kind of import.
    pub body: Vec<u8>,
    /// The way back. A short list has none, because the history keeps its values whole.
    pub(crate) undo: Option<TextUndo>,
}

impl AppliedPatch {
    pub(crate) fn of_import(before: Option<&Object>, after: &Object, is_edition: bool) -> Self {
        let long = before.filter(|before| before.is_long());
        let undo = long.map(|before| TextUndo::between(&before.body, &after.body));
        let body = if is_edition { EDITION } else { REPLACEMENT };
        Self { body: body.to_vec(), undo }
    }

    /// Creates the record of a table's put, or of a deletion, which keeps the whole value.
    pub(crate) fn of_bulk(before: &Object, after: Option<&Object>) -> Self {
        let undo = after.map(|after| TextUndo::between_tables(&before.body, &after.body));
        Self { body: REPLACEMENT.to_vec(), undo }
    }

    pub(crate) fn is_edition(&self) -> bool {
        self.body == EDITION
    }
}

impl HistoryEntry {
    /// Returns whether the change brought a publisher's edition.
    #[must_use]
    pub fn is_edition(&self) -> bool {
        self.patch.as_ref().is_some_and(|patch| patch.is_edition())
    }

    /// Returns whether the change is a patch of a list's rows, which leaves the object as it was.
    #[must_use]
    pub fn is_of_rows(&self) -> bool {
        let versions = self.before.as_ref().zip(self.after.as_ref());
        versions.is_some_and(|(before, after)| before.revision == after.revision)
    }

    /// Returns whether the change's values count against the history's budget for imports.
    pub(crate) fn is_import(&self) -> bool {
        self.is_edition() || self.patch.as_ref().is_some_and(|patch| patch.body == REPLACEMENT)
    }

    pub(super) fn undo(&self) -> Option<&TextUndo> {
        self.patch.as_ref()?.undo.as_ref()
    }
}

impl Catalogue {
    /// Returns the value that a change replaced, if the history retains it.
    pub(crate) fn value_before(&self, entry: &HistoryEntry) -> Option<Arc<[u8]>> {
        self.rebuild_value(&entry.object, entry.before.as_ref()?, None)
    }

    /// Returns the value of a version. The way back begins at `start`, or else at the present value.
    pub(crate) fn rebuild_value(
        &self,
        id: &ObjectId,
        version: &Version,
        start: Option<&Version>,
    ) -> Option<Arc<[u8]>> {
        if version.body.is_some() {
            return version.body.clone();
        }

        let (mut whole, last) = match start {
            Some(start) => (start.body.as_ref(), start.revision),
            None => (self.get(id).map(|object| &object.body), u64::MAX),
        };
        let mut undos = Vec::new();
        let changes = self.history.of_object_after(id, version.revision);
        for later in changes.take_while(|later| later.head.revision <= last) {
            let Some(undo) = later.undo() else {
                whole = later.before.as_ref()?.body.as_ref();
                break;
            };
            undos.push(undo);
        }

        let text = undos.iter().rev().try_fold(whole?.to_vec(), |text, undo| undo.apply(text))?;
        (ContentHash::of(&text) == version.hash).then(|| text.into())
    }

    /// Returns the bytes of the values that changes after a revision have put beside the log.
    pub(crate) fn blob_bytes_since(&self, revision: u64) -> u64 {
        let entries = self.history.entries.range_from(&(revision.saturating_add(1), 0));
        let whole = entries.filter(|(_, entry)| entry.patch.is_none() || entry.is_import());
        let sizes = whole.filter_map(|(_, entry)| Some(entry.after.as_ref()?.bytes));
        sizes.filter(|bytes| *bytes > crate::command::INLINE_BYTES_MAX as u64).sum()
    }

    /// Returns the bytes of the lists that imports and old patches have written after a revision.
    pub(crate) fn patched_bytes_since(&self, revision: u64) -> u64 {
        let entries = self.history.entries.range_from(&(revision.saturating_add(1), 0));
        let patched = entries.filter(|(_, entry)| entry.patch.is_some() && !entry.is_of_rows());
        patched.filter_map(|(_, entry)| Some(entry.after.as_ref()?.bytes)).sum()
    }
}
