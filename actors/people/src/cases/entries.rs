//! The entries of lists that stand for sensitive values.

use std::collections::{BTreeMap, BTreeSet};

use verdict_actors::Handle;
use verdict_actors::aliases::UNIT;
use verdict_api::{EntryRequest, FoundEntry};
use verdict_cluster::ClusterError;
use verdict_config::definition::{ListEntries, ListEntry, ListKey, ListRows};
use verdict_config::matching::canonical;
use verdict_config::{Code, ObjectKind};
use verdict_consensus::Log;
use verdict_rules::lists::CodeList;
use verdict_supervision::clock;

use super::compute;
use crate::People;

/// Returns the id of the cluster's key for the hashes in lists.
pub(super) fn list_key_id(cluster: &People) -> Result<String, ClusterError> {
    let no_key = || ClusterError::new(Code::NoLeader, "The node has no key for lists yet.", true);
    ListKey::new(cluster.log().unit_key()).id().ok_or_else(no_key)
}

/// Returns the entries that have a text in any case, or its hash. Earlier releases had other keys.
fn find_matching(
    own: &ListEntries,
    rows: &ListRows,
    list_key: &ListKey,
    text: &str,
) -> Vec<ListEntry> {
    let lower = text.trim().to_lowercase();
    let mut hashes = BTreeMap::new();
    let mut matches = |value: &str| match ListEntry::hash_key(value) {
        Some(key) => {
            let compute_hash = || CodeList::keyed_entry(list_key, key, text);
            hashes.entry(key.to_owned()).or_insert_with(compute_hash).as_deref() == Some(value)
        }
        None => value.trim().to_lowercase() == lower,
    };

    let mut found: Vec<ListEntry> =
        own.iter().filter(|entry| matches(&entry.value) && !rows.hides(&entry.value)).collect();
    let added = rows.active(clock::now()).filter(|row| matches(&row.value));
    found.extend(added.map(|row| row.to_signed_entry()));
    found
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
        let mut spellings = form.map(|form| form.other_spellings(&text)).unwrap_or_default();
        let plain = canonical(&text).into_owned();
        spellings.extend(BTreeSet::from([text.clone(), plain.clone()]));

        let list_key = ListKey::new(self.log().unit_key());
        let hashed = CodeList::keyed_entry(&list_key, &list_key_id(self)?, &plain);
        let catalogue = self.log().catalogue();
        let finding = compute(move || {
            let list = catalogue.find(ObjectKind::List, &asked.list)?.list().ok()?;
            let rows = catalogue.rows_of(&asked.list);
            let present = spellings
                .iter()
                .flat_map(|text| find_matching(&list.entries, &rows, &list_key, text));
            Some(FoundEntry {
                present: present.collect(),
                expected_revision: None,
                value: if is_hidden { hashed? } else { text },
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
        assert_eq!(
            find_matching(&all.to_vec().into(), &ListRows::default(), &ListKey::default(), "c-1"),
            all[1..]
        );
    }
}
