//! People's entries of lists: their indexes, and the check of new ones against the rules that read them.

use verdict_config::definition::{ListDefinition, ListEntry, SNOOZE_LIST_PREFIX};
use verdict_config::{Code, Fault, Faults, ObjectId};
use verdict_rules::list_edits::ListReader;

use super::Compiler;

impl Compiler<'_> {
    /// Builds the indexes that the flows need, and reports the new entries that they cannot use.
    pub(super) fn index_list_rows(&mut self) {
        if self.lists.is_empty() {
            return;
        }

        let flows = std::sync::Arc::clone(&self.flows);
        let mut readers: Vec<ListReader<'_>> = Vec::new();
        for reader in flows.values().flat_map(|served| served.flow.list_readers()) {
            let has_rows = self.lists.rows(reader.list).is_some();
            if has_rows && !readers.iter().any(|known| known.is_same(&reader)) {
                reader.prepare(&self.lists);
                readers.push(reader);
            }
        }

        let objects = self.objects;
        for (id, _) in objects.rows.iter() {
            let Some(added) = self.find_new_entries(id) else { continue };
            let name = id.name.as_str();
            let of_list = readers.iter().filter(|reader| reader.list == name);
            let mut faults: Faults =
                of_list.flat_map(|reader| reader.check(&added, &self.lists)).collect();
            if name.strip_prefix(SNOOZE_LIST_PREFIX).is_some_and(|flow| flows.contains_key(flow)) {
                faults.extend(added.entries.iter().enumerate().filter_map(check_snooze));
            }

            for fault in faults {
                let place = fault.path.split_once("entries").map_or("", |(_, place)| place);
                let path = format!("add{place}");
                self.fault(id, Fault { path, ..fault });
            }
        }
    }

    /// Returns the entries that the newest change adds. Older ones must never stop a flow from
    /// being served, although its rules may have changed since.
    fn find_new_entries(&self, list: &ObjectId) -> Option<ListDefinition> {
        let known = self.previous?.rows.get(list).cloned().unwrap_or_default();
        let changes = self.objects.rows.get(list)?.changed_since(&known);

        let changed = changes.iter().filter_map(|change| change.after);
        let new = changed.filter(|row| row.added.revision >= self.objects.revision);
        let added = new.filter(|row| !row.hides && row.removed.is_none());
        let entries: Vec<ListEntry> = added.map(|row| row.to_entry()).collect();
        (!entries.is_empty())
            .then(|| ListDefinition { entries: entries.into(), ..ListDefinition::default() })
    }
}

fn check_snooze((position, entry): (usize, ListEntry)) -> Option<Fault> {
    let (field, message) = match (entry.expires, entry.qualifiers.get("rule")) {
        (None, _) => ("expires", "a snooze expires: give a time"),
        (_, None) => ("rule", "a snooze names a rule: add the column rule"),
        _ => return None,
    };
    Some(Fault::new(Code::MissingKey, format!("entries[{position}].{field}"), message))
}
