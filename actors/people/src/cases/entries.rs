//! The entries of lists that stand for sensitive values.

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
        let flow = state.flows.get(&asked.flow).ok_or_else(|| absent("flow"))?.flow.definition();
        let field = flow.fields.get(&asked.field).ok_or_else(|| absent("field"))?;
        let aliases = runtime.records().aliases();
        let mut text = aliases.resolve(&asked.field, &asked.value);
        if flow.unit.as_ref() == Some(&asked.field) {
            text = text.or_else(|_| aliases.resolve(UNIT, &asked.value));
        }
        let text = text.map_err(|cause| ClusterError::new(Code::RequestInvalid, cause, false))?;
        let is_hidden = field.sensitive || text != asked.value;
        let text = field.normalise.map(|form| form.apply(&text)).unwrap_or(text);
        let catalogue = self.log().catalogue();
        let finding = compute(move || {
            let object = catalogue.find(ObjectKind::List, &asked.list)?;
            let list = object.list().ok()?;
            let (key, is_new) = hash_key_of(&list.entries);
            let hashed = CodeList::hashed_entry(&key, &text);
            let present =
                list.entries.with_values(&[text.as_str(), hashed.as_str()].into_iter().collect());
            Some(FoundEntry {
                present: present.into_iter().map(|(_, entry)| entry).collect(),
                expected_revision: (is_hidden && is_new).then_some(object.revision),
                value: if is_hidden { hashed } else { text },
            })
        });
        finding.await?.ok_or_else(|| absent("list"))
    }
}
