//! The entries that a person means by a value, although the list has only their hashes.

use std::collections::BTreeSet;

use verdict_config::NormalForm;
use verdict_config::definition::{ListDefinition, ListEntry, ListKey, ListRows};
use verdict_config::party::Party;
use verdict_rules::lists::CodeList;

use super::ListSecrets;

/// The values under which a list can have one text.
#[derive(Default)]
struct Candidates {
    exact: BTreeSet<String>,
    /// The hashes of other spellings. Those of a web address may be another merchant's.
    wider: BTreeSet<String>,
}

fn has_public_key(entry: &ListEntry) -> bool {
    ListEntry::hash_key(&entry.value).is_some_and(|key| !ListKey::is_secret(key))
}

impl ListSecrets<'_> {
    /// Returns for each value or alias the stored values of the entries and rows that nobody has removed.
    #[must_use]
    pub fn find_stored(
        &self,
        texts: &[String],
        list: &ListDefinition,
        rows: &ListRows,
    ) -> Vec<BTreeSet<String>> {
        // Earlier releases gave each list a public key.
        let public = list.entries.select("under a public key", has_public_key);
        let public =
            public.filter_map(|(_, entry)| ListEntry::hash_key(&entry.value).map(str::to_owned));
        let key_ids: BTreeSet<String> =
            public.chain(rows.hash_keys()).chain(self.key.id()).collect();

        let all: Vec<Candidates> =
            texts.iter().map(|text| self.list_candidates(text, &key_ids)).collect();
        let sought = all.iter().flat_map(|candidates| candidates.exact.union(&candidates.wider));
        let own = list.entries.with_values(&sought.map(String::as_str).collect());
        let own: BTreeSet<String> = own.into_iter().map(|(_, entry)| entry.value).collect();
        let is_listed = |value: &String| {
            (own.contains(value) && !rows.hides(value))
                || rows.with_value(value).any(|row| !row.hides)
        };

        let keep_listed = |Candidates { mut exact, mut wider }: Candidates| {
            exact.retain(is_listed);
            wider.retain(is_listed);
            if exact.is_empty() { wider } else { exact }
        };
        all.into_iter().map(keep_listed).collect()
    }

    fn list_candidates(&self, text: &str, key_ids: &BTreeSet<String>) -> Candidates {
        let Ok(resolved) = self.resolve(text) else { return Candidates::default() };
        let value = resolved.unwrap_or_else(|| text.to_owned());

        // A termination lists a plain name as a party too, and a phone number in several spellings.
        let mut exact = Party::of_text(&value).unwrap_or_default().listed_texts();
        let mut wider = Vec::new();
        for field in &self.readers.fields {
            exact.extend(self.single_value(field, &value));
            let Some(form) = field.form else { continue };
            let normal = form.apply(&value);
            let others = if form == NormalForm::Phone { &mut exact } else { &mut wider };
            others.extend(form.other_spellings(&normal));
            exact.push(normal);
        }
        exact.push(value.clone());

        let hash_all = |texts: &[String]| -> BTreeSet<String> {
            let pairs = texts.iter().flat_map(|text| key_ids.iter().map(move |id| (id, text)));
            pairs.filter_map(|(id, text)| CodeList::keyed_entry(&self.key, id, text)).collect()
        };
        let mut exact = hash_all(&exact);
        exact.insert(value);
        Candidates { exact, wider: hash_all(&wider) }
    }
}
