//! The step that extends the removal of a value to all its spellings, before the log. Pure.
//!
//! `listed` ignores case, so a removal of `tok2` that left `TOK2` would unblock nothing. The log compares
//! exact values, because its rules must not depend on those of evaluation.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::hash::{DefaultHasher, Hasher};

use verdict_compiler::{CatalogueObjects, ListReaders};
use verdict_config::definition::{ListEntry, ListPatch};
use verdict_config::matching::{Subject, canonical};
use verdict_config::{NormalForm, ObjectKind};
use verdict_consensus::{Catalogue, Change, ChangeSet, Op};
use verdict_rules::lists::CodeList;

/// Replaces each value that a patch removes by the spellings in which its list has it.
pub(super) fn add_spellings(catalogue: &Catalogue, set: &mut ChangeSet) {
    for change in &mut set.changes {
        if let Some(body) = extend_patch(catalogue, &set.request_id, change) {
            change.body = Some(body);
        }
    }
}

/// Returns the body of a patch with all spellings, or `None` if the change stays.
fn extend_patch(catalogue: &Catalogue, request_id: &str, change: &Change) -> Option<Vec<u8>> {
    let body = change.body.as_deref().filter(|_| change.op == Op::Patch)?;
    let mut patch = ListPatch::read(body).ok()?;
    if patch.remove.iter().all(|value| ListEntry::hash_key(value).is_some()) {
        return None;
    }

    let form = find_form(catalogue, &change.name);
    let keys: Vec<String> = patch.remove.iter().map(|value| to_key(value, form)).collect();
    // A retry must equal its first attempt, whose values have left the list.
    let stored = read_first_attempt(catalogue, request_id, &change.name)
        .or_else(|| find_listed(catalogue, &change.name, &keys, form))?;
    let mut spellings: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for value in stored {
        spellings.entry(to_key(&value, form)).or_default().insert(value);
    }

    let mut removed = Vec::new();
    for (value, key) in patch.remove.iter().zip(&keys) {
        match spellings.get_mut(key) {
            Some(values) => removed.extend(std::mem::take(values)),
            // The next step may find its hash. If not, the log reports the value.
            None => removed.push(value.clone()),
        }
    }
    if removed == patch.remove {
        return None;
    }
    patch.remove = removed;
    serde_json::to_vec(&patch).ok()
}

/// Returns the normal form in which all readers of a list compare it.
fn find_form(catalogue: &Catalogue, list: &str) -> Option<NormalForm> {
    let readers = ListReaders::find(list, &CatalogueObjects::from(catalogue));
    let form = readers.fields.first()?.form;
    let is_shared = !readers.needs_texts && readers.fields.iter().all(|field| field.form == form);
    form.filter(|_| is_shared)
}

/// Returns a text that two entries share if they match the same values.
fn to_key(value: &str, form: Option<NormalForm>) -> String {
    CodeList::single_value(value, form, Subject::Other)
        .unwrap_or_else(|| canonical(&value.to_lowercase()).into_owned())
}

fn hash_key(key: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(key.as_bytes());
    hasher.finish()
}

/// Returns the values that an applied request has removed from a list.
fn read_first_attempt(catalogue: &Catalogue, request_id: &str, list: &str) -> Option<Vec<String>> {
    if catalogue.changes_of_request(request_id).is_empty() {
        return None;
    }
    let entry = catalogue.history_entries().find(|entry| {
        entry.head.request_id == request_id
            && entry.object.kind == ObjectKind::List
            && entry.object.name.as_str() == list
    })?;
    Some(ListPatch::read(&entry.patch.as_ref()?.body).ok()?.remove)
}

/// Returns the values of a list's own entries and rows that have one of some keys.
fn find_listed(
    catalogue: &Catalogue,
    name: &str,
    keys: &[String],
    form: Option<NormalForm>,
) -> Option<Vec<String>> {
    let list = catalogue.find(ObjectKind::List, name)?.list().ok()?;
    let rows = catalogue.rows_of(name);
    let wanted: BTreeSet<u64> = keys.iter().map(|key| hash_key(key)).collect();

    // A long list takes seconds to parse, so only the first removal does that.
    let Ok(hashes) = list.entries.index(&format!("spellings {form:?}"), || {
        let hashes = list.entries.iter().map(|entry| hash_key(&to_key(&entry.value, form)));
        Ok::<Vec<u64>, Infallible>(hashes.collect())
    });
    let found = hashes.iter().enumerate().filter(|(_, hash)| wanted.contains(*hash));
    let own = found.filter_map(|(position, _)| list.entries.get(position));
    let mut values: Vec<String> = own.map(|entry| entry.value).collect();
    values.retain(|value| !rows.hides(value));

    // One value ends all rows with its canonical spelling.
    let mut covered: BTreeSet<String> =
        values.iter().map(|value| canonical(value).into_owned()).collect();
    for row in rows.iter().filter(|row| !row.hides && row.removed.is_none()) {
        let is_wanted = ListEntry::hash_key(&row.value).is_none()
            && wanted.contains(&hash_key(&to_key(&row.value, form)));
        if is_wanted && covered.insert(canonical(&row.value).into_owned()) {
            values.push(row.value.to_string());
        }
    }
    Some(values)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};
    use verdict_config::TimestampMs;
    use verdict_consensus::{Author, Command, Limits, NoValidation, Propose, apply};

    use super::*;

    fn patch(request_id: &str, body: &Json) -> ChangeSet {
        ChangeSet::new(request_id, "w", vec![Change::patch("cards", body.to_string())])
    }

    fn commit(catalogue: &Catalogue, set: ChangeSet) -> Catalogue {
        let change_set = set.normalised().unwrap();
        let propose = Propose { change_set, author: Author::named("ann"), at: TimestampMs(1) };
        let index = catalogue.revision() + 1;
        apply(catalogue, &Command::Propose(propose), index, &NoValidation).unwrap().catalogue
    }

    #[test]
    fn a_removal_ends_every_spelling_and_can_be_repeated() {
        let own = json!({ "entries": [{ "value": "Tok2" }, { "value": "tok3" }] });
        let put = Change::put(ObjectKind::List, "cards", own.to_string());
        let empty = Catalogue::new(Limits::default());
        let catalogue = commit(&empty, ChangeSet::new("put", "w", vec![put]));
        let rows = json!({ "add": [{ "value": "tok2" }, { "value": "TOK2" }] });
        let catalogue = commit(&catalogue, patch("add", &rows));

        let plan = |catalogue: &Catalogue| {
            let mut set = patch("remove", &json!({ "remove": ["tok2"] }));
            add_spellings(catalogue, &mut set);
            set
        };
        let after = commit(&catalogue, plan(&catalogue));

        let entries = after.merged_list("cards").unwrap().entries;
        assert_eq!(json!(entries), json!([{ "value": "tok3" }]));
        assert_eq!(plan(&after).changes[0].body, plan(&catalogue).changes[0].body);
    }
}
