//! The rows that people have added to lists, as a part of the catalogue.

use verdict_config::definition::{ListDefinition, ListPatch, ListRows, RowChange, RowsDelta};
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind, ObjectName, OrderedMap};

use super::{Catalogue, Object};
use crate::digest::PartsHasher;

/// The most ended rows that one change set sweeps in a list, beside one for each entry of its patch.
const SWEPT_ROWS_MAX: usize = 256;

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

    /// Returns the revision of an object's last change, which for a list includes its rows.
    #[must_use]
    pub fn last_change_of(&self, object: &Object) -> u64 {
        object.revision.max(self.rows.get(&object.id).map_or(0, ListRows::revision))
    }

    /// Returns whether a change may expect a revision of an object. A put or a delete leaves the rows of
    /// a list alone, so their changes are a conflict only for a patch.
    #[must_use]
    pub fn is_as_expected(&self, stored: Option<&Object>, is_patch: bool, expected: u64) -> bool {
        let Some(stored) = stored else { return expected == 0 };
        let last = self.last_change_of(stored);
        let first = if is_patch { last } else { stored.revision };
        (first..=last).contains(&expected)
    }

    /// Returns a list with the entries that people have added, and without those that they have removed.
    #[must_use]
    pub fn merged_list(&self, name: &str) -> Option<ListDefinition> {
        let list = self.find(ObjectKind::List, name)?.list().ok()?;
        let rows = self.rows_of(name);
        Some(if rows.revision() == 0 { (*list).clone() } else { rows.merged(&list, self.at) })
    }

    /// Returns whether a list has entries from people that have not ended.
    pub(crate) fn has_active_rows(&self, id: &ObjectId) -> bool {
        self.rows.get(id).is_some_and(|rows| rows.active(self.at).next().is_some())
    }

    /// Returns the rows of a list after a patch, and what the patch changes.
    ///
    /// # Errors
    /// There is no such list, or the patch has faults.
    pub fn patched_rows(
        &self,
        id: &ObjectId,
        patch: &[u8],
        change: RowChange,
    ) -> Result<(ListRows, RowsDelta), Faults> {
        let Some(object) = self.get(id).filter(|_| id.kind == ObjectKind::List) else {
            let message = "there is no list of this name to patch: use `put`";
            return Err(vec![Fault::new(Code::UnknownReference, "", message)]);
        };
        let patch = ListPatch::read(patch)?;
        let now = change.at;

        let rows = self.rows.get(id).cloned().unwrap_or_default();
        let (mut rows, delta) = rows.patched(&*object.list()?, &patch, change)?;
        rows.sweep(now, self.limits.history_age_ms_max, patch.count());
        Ok((rows, delta))
    }

    /// Drops ended rows that are due, and the rows of deleted lists that no rollback can bring back.
    pub(crate) fn sweep_rows(&mut self) {
        let kept_ms = self.limits.history_age_ms_max;
        let all = self.rows.clone();
        for (id, rows) in all.iter() {
            if self.get(id).is_none() && !self.history.has_object(id) {
                self.rows.remove(id);
            } else if rows.needs_sweep(self.at, kept_ms) {
                let mut rows = rows.clone();
                rows.sweep(self.at, kept_ms, SWEPT_ROWS_MAX);
                self.rows.insert(id.clone(), rows);
            }
        }
    }

    /// Hashes the rows that have effect. The others depend on the limits of the history.
    pub(super) fn hash_rows(&self, hasher: &mut PartsHasher) {
        for (id, rows) in self.rows.iter().filter(|(id, _)| self.get(id).is_some()) {
            for row in rows.iter().filter(|row| row.is_active(self.at)) {
                let expires = row.expires.map_or(i64::MAX, |expires| expires.0);
                hasher.part(id.name.as_str().as_bytes()).number(row.id).number(row.hides.into());
                hasher.part(row.value.as_bytes()).part(&expires.to_le_bytes());
            }
        }
    }
}
