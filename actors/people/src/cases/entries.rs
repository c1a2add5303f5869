//! The entries of lists that stand for sensitive values.

use std::collections::BTreeMap;

use verdict_actors::Handle;
use verdict_actors::aliases::UNIT;
use verdict_api::{EntryRequest, FoundEntry};
use verdict_cluster::ClusterError;
use verdict_config::definition::{ListEntries, ListEntry};
use verdict_config::{Code, ObjectKind};
use verdict_consensus::Log;
use verdict_rules::lists::CodeList;

use super::compute;
use crate::People;

/// Returns the key of a list's hashes, and whether it is new. Another change may then bring another one.
pub(super) fn hash_key_of(entries: &ListEntries) -> (String, bool) {
    let first = entries.select("hashed", |it| ListEntry::hash_key(&it.value).is_some()).next();
    match first.as_ref().and_then(|(_, entry)| ListEntry::hash_key(&entry.value)) {
        Some(known) => (known.to_owned(), false),
        None => (hex::encode(rand::random::<[u8; 16]>()), true),
    }
}

/// Returns the entries that have a text in any case, or its hash. An old file can bring a second key.
fn find_matching(entries: &ListEntries, text: &str) -> Vec<ListEntry> {
    let lower = text.trim().to_lowercase();
    let mut hashes = BTreeMap::new();
    let matches = |entry: &ListEntry| match ListEntry::hash_key(&entry.value) {
        Some(key) => {
            entry.value
                == *hashes
                    .entry(key.to_owned())
                    .or_insert_with(|| CodeList::hashed_entry(key, text))
        }
        None => entry.value.trim().to_lowercase() == lower,
    };
    entries.iter().filter(matches).collect()
}

fn absent(what: &str) -> ClusterError {
    ClusterError::new(Code::ObjectNotFound, format!("There is no such {what}."), false)
}

impl People {
    /// Returns the entry by which a list would match a value.
    ///
    /// # Errors
    /// The list, the flow or the field is unknown, or the alias is not one of that field.
    pub async fn find_entry(
        &self,
        runtime: &Handle,
        asked: EntryRequest,
    ) -> Result<FoundEntry, ClusterError> {
        let state = runtime.serving();
        let compiled = &state.flows.get(&asked.flow).ok_or_else(|| absent("flow"))?.flow;
        let flow = compiled.definition();
        let field = flow.fields.get(&asked.field).ok_or_else(|| absent("field"))?;
        let aliases = runtime.records().aliases();
        let mut text = aliases.resolve(&asked.field, &asked.value);
        if flow.unit.as_ref() == Some(&asked.field) {
            text = text.or_else(|_| aliases.resolve(UNIT, &asked.value));
        }
        let text = text.map_err(|cause| ClusterError::new(Code::RequestInvalid, cause, false))?;
        let is_hidden = field.is_sensitive() || text != asked.value;
        let form = field.normalise.map(|form| form.evaluated_by(compiled.evaluation()));
        let text = form.map(|form| form.apply(&text)).unwrap_or(text);
        let others = form.map(|form| form.other_spellings(&text)).unwrap_or_default();
        let catalogue = self.log().catalogue();
        let finding = compute(move || {
            let object = catalogue.find(ObjectKind::List, &asked.list)?;
            let list = catalogue.merged_list(&asked.list)?;
            let (key, is_new) = hash_key_of(&list.entries);
            let hashed = CodeList::hashed_entry(&key, &text);
            Some(FoundEntry {
                present: others
                    .iter()
                    .chain([&text])
                    .flat_map(|text| find_matching(&list.entries, text))
                    .collect(),
                expected_revision: (is_hidden && is_new).then(|| catalogue.last_change_of(object)),
                value: if is_hidden { hashed } else { text },
            })
        });
        finding.await?.ok_or_else(|| absent("list"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_found_under_every_key_and_in_any_case() {
        let hash = |digit: &str, text| CodeList::hashed_entry(&digit.repeat(32), text);
        let entry = |value| ListEntry {
            value,
            expires: None,
            comment: None,
            qualifiers: Default::default(),
        };
        let all =
            [hash("a", "other"), hash("b", "c-1"), hash("a", "C-1"), "C-1".to_owned()].map(entry);
        assert_eq!(find_matching(&all.to_vec().into(), "c-1"), all[1..]);
    }
}
