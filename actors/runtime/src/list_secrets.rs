//! The step that replaces the sensitive values of lists by their keyed hashes, before the log. Pure.
//!
//! Every viewer reads lists and their history, and no erasure reaches them. So the catalogue gets only
//! hashes under the cluster's secret.

mod addresses;
mod lookup;
mod remarks;
mod scan;
#[cfg(test)]
mod tests;
mod unmatched;

use std::collections::{BTreeSet, HashMap, HashSet};

use verdict_compiler::{CatalogueObjects, ComparedField, ListReaders, ObjectFinding};
use verdict_config::definition::{ListDefinition, ListEntry, ListKey, ListPatch, ListRows};
use verdict_config::matching::{self, Subject};
use verdict_config::{Code, Fault, Faults, FromText, ObjectKind};
use verdict_consensus::{Catalogue, Change, ChangeSet, Op};
use verdict_rules::lists::CodeList;

pub use self::scan::ClearValueScan;
pub(crate) use self::unmatched::find_unmatched_hashes;
use crate::aliases::{Aliases, UNIT};

/// The most different words of a patch that are compared with the list. Each costs a hash.
const COMPARED_WORDS_MAX: usize = 4_096;

/// The stored forms of the values of one list.
pub struct ListSecrets<'a> {
    list: &'a str,
    readers: &'a ListReaders,
    key: ListKey,
    aliases: Aliases,
    is_hashed: bool,
}

impl<'a> ListSecrets<'a> {
    /// Creates them for a list with its stored or its new value.
    #[must_use]
    pub fn new(
        unit_key: Option<[u8; 16]>,
        list: &'a str,
        readers: &'a ListReaders,
        value: &ListDefinition,
    ) -> Self {
        let is_hashed = readers.may_hide() && !value.is_published();
        Self {
            list,
            readers,
            key: ListKey::new(unit_key),
            aliases: Aliases { unit_key },
            is_hashed,
        }
    }

    fn single_value(&self, field: &ComparedField, value: &str) -> Option<String> {
        CodeList::single_value(value, field.form, self.subject(field))
    }

    fn subject(&self, field: &ComparedField) -> Subject {
        Subject::from_names(&[field.name.as_str(), self.list])
    }

    /// Returns the hashes of a single value: one for each of its normal forms. A range, a domain and a
    /// value that can never match have none.
    fn hash(&self, value: &str) -> Vec<String> {
        // The leader refuses two values on two lines, which it could not see in a hash.
        if value.trim().contains(['\n', '\r']) {
            return Vec::new();
        }

        let fields = &self.readers.fields;
        let is_single = fields.iter().all(|field| matching::is_single(value, self.subject(field)))
            && fields.iter().any(|field| self.single_value(field, value).is_some());

        let mut texts = BTreeSet::new();
        for field in fields.iter().filter(|_| is_single) {
            let normal = || field.form.map(|form| form.apply(value));
            texts.extend(self.single_value(field, value).or_else(normal));
        }
        let texts = texts.iter().filter(|text| !text.is_empty());
        texts.filter_map(|text| self.hash_text(text)).collect()
    }

    fn hash_text(&self, text: &str) -> Option<String> {
        CodeList::keyed_entry(&self.key, &self.key.id()?, text)
    }

    /// Returns the value for which an alias stands, or `None` for any other text.
    fn resolve(&self, text: &str) -> Result<Option<String>, &'static str> {
        let text = text.trim();
        if !Aliases::is_alias(text) {
            return Ok(None);
        }
        if self.readers.needs_texts {
            return Err("a rule needs the texts of this list, so an alias cannot be its entry");
        }

        let fields = &self.readers.fields;
        let unit = fields.iter().any(|field| field.is_unit).then_some(UNIT);
        let mut names = fields.iter().map(|field| field.name.as_str()).chain(unit);
        let value = names.find_map(|name| self.aliases.resolve(name, text).ok());
        value.map(Some).ok_or(
            "the alias is cut, or is that of another cluster, or of a field that no rule compares \
             with this list",
        )
    }

    /// Returns the hashes that replace a value or an alias. A value that stays readable has none.
    fn replace(&self, text: &str) -> Result<Vec<String>, &'static str> {
        let Some(value) = self.resolve(text)? else {
            let is_hidden = self.is_hashed && self.readers.hides(text);
            return Ok(if is_hidden { self.hash(text) } else { Vec::new() });
        };

        // The sender of an alias may not read its value, so even a range gets a hash.
        let mut hashes = self.hash(&value);
        if hashes.is_empty() {
            hashes.extend(self.hash_text(&value));
        }
        Ok(hashes)
    }

    /// Returns a test for the values that tests of rules and flows name. Every reader of the catalogue
    /// sees those anyway, and their tests must pass offline and in other clusters.
    fn find_samples(&self) -> impl Fn(&str) -> bool {
        let mut texts = BTreeSet::new();
        for field in &self.readers.fields {
            let singles =
                field.samples.iter().filter_map(|sample| self.single_value(field, sample));
            texts.extend(singles.map(|text| (field.name.as_str(), text)));
        }

        move |value| {
            let mut fields = self.readers.fields.iter().filter(|field| !field.samples.is_empty());
            fields.any(|field| {
                let text = self.single_value(field, value);
                text.is_some_and(|text| texts.contains(&(field.name.as_str(), text)))
            })
        }
    }

    /// Returns the entries with hashes, or `None` if all stay. It also hides the values in a reason.
    fn hash_entries(
        &self,
        entries: impl Iterator<Item = ListEntry>,
        is_exempt: impl Fn(&str) -> bool,
        why: &mut String,
    ) -> Result<Option<Vec<ListEntry>>, (usize, &'static str)> {
        let mut stored = Vec::new();
        let mut hidden = HashSet::new();
        for (position, mut entry) in entries.enumerate() {
            let hashes = self.replace(&entry.value).map_err(|cause| (position, cause))?;
            if hashes.is_empty() || is_exempt(&entry.value) {
                stored.push(entry);
                continue;
            }

            let value = entry.value.clone();
            remarks::of(&mut entry)
                .chain([&mut *why])
                .for_each(|text| remarks::hide_value(text, &value));
            hidden.insert(value.trim().to_lowercase());
            stored.extend(hashes.into_iter().map(|value| ListEntry { value, ..entry.clone() }));
        }
        if hidden.is_empty() {
            return Ok(None);
        }

        // One comment often names all cards of a change.
        for text in stored.iter_mut().flat_map(remarks::of) {
            remarks::hide_words(text, |word| hidden.contains(&word.to_lowercase()));
        }
        Ok(Some(stored))
    }

    /// Returns the body of a put with hashes, or `None` if it stays.
    fn hash_list(&self, list: &ListDefinition, why: &mut String) -> Result<Option<Vec<u8>>, Fault> {
        let entries = self.hash_entries(list.entries.iter(), self.find_samples(), why);
        let entries =
            entries.map_err(|(at, cause)| refuse(format!("entries[{at}].value"), cause))?;
        let hashed =
            entries.map(|entries| ListDefinition { entries: entries.into(), ..list.clone() });
        Ok(hashed.and_then(|list| serde_json::to_vec(&list).ok()))
    }

    /// Hides in the texts of a patch the values that the list has. The removal of a row names no value.
    fn hide_listed_words(
        &self,
        patch: &mut ListPatch,
        list: &ListDefinition,
        rows: &ListRows,
        why: &mut String,
    ) {
        let mut texts = vec![why];
        for entry in &mut patch.add {
            // `name_match` reads the columns of a list without hashes.
            if self.is_hashed {
                texts.extend(remarks::of(entry));
            } else {
                texts.extend(&mut entry.comment);
            }
        }

        let words = texts.iter().flat_map(|text| remarks::words(text)).filter(|_| self.is_hashed);
        let listed = self.find_listed(words.collect(), list, rows);
        for text in texts {
            remarks::hide_words(text, |word| listed.contains(word));
        }
    }

    /// Returns the words whose hashes are in the list.
    fn find_listed(
        &self,
        words: BTreeSet<&str>,
        list: &ListDefinition,
        rows: &ListRows,
    ) -> HashSet<String> {
        let mut hashed = HashMap::new();
        for word in words.into_iter().take(COMPARED_WORDS_MAX) {
            hashed.extend(self.hash(word).into_iter().map(|hash| (hash, word)));
        }

        // The search of the own entries reads them all, so plain words do not start it.
        let tokens = hashed.iter().filter(|(_, word)| remarks::may_be_token(word));
        let tokens: BTreeSet<&str> = tokens.map(|(hash, _)| hash.as_str()).collect();
        let own = if tokens.is_empty() { Vec::new() } else { list.entries.with_values(&tokens) };

        let is_listed = |hash: &str| {
            rows.with_value(hash).next().is_some()
                || own.iter().any(|(_, entry)| entry.value == hash)
        };
        hashed
            .into_iter()
            .filter(|(hash, _)| is_listed(hash))
            .map(|(_, word)| word.to_owned())
            .collect()
    }

    /// Replaces the values of a patch by those that the list has or gets.
    fn hash_patch(
        &self,
        patch: &mut ListPatch,
        list: &ListDefinition,
        rows: &ListRows,
        why: &mut String,
    ) -> Result<(), Fault> {
        let added = self.hash_entries(patch.add.iter().cloned(), |_| false, why);
        let added = added.map_err(|(at, cause)| refuse(format!("add[{at}].value"), cause))?;
        if let Some(added) = added {
            patch.add = added;
        }
        if !list.is_published() {
            self.hide_listed_words(patch, list, rows, why);
        }
        if patch.remove.is_empty() {
            return Ok(());
        }

        let stored = self.find_stored(&patch.remove, list, rows);
        let mut removed = Vec::new();
        for (at, (text, mut values)) in patch.remove.iter().zip(stored).enumerate() {
            // A retry then equals its first attempt, and the log reports any other absent value.
            if values.is_empty() {
                let hashes = self.replace(text);
                values.extend(hashes.map_err(|cause| refuse(format!("remove[{at}]"), cause))?);
            }

            if values.iter().any(|value| value != text) {
                remarks::hide_value(why, text);
            }
            if values.is_empty() {
                values.insert(text.clone());
            }
            removed.extend(values);
        }
        patch.remove = removed;
        Ok(())
    }
}

fn refuse(path: String, cause: &str) -> Fault {
    Fault::new(Code::InvalidValue, path, cause)
}

/// Replaces the sensitive values and the aliases in the lists of a change set, and hides them in its reason.
/// It leaves a body that does not parse, so that the log reports it.
///
/// # Errors
/// An alias that the list cannot take, or a new entry that is no plain e-mail address or domain.
pub fn hash_changes(
    unit_key: Option<[u8; 16]>,
    catalogue: &Catalogue,
    set: &mut ChangeSet,
) -> Result<(), Faults> {
    let of_readers = set.changes.iter().filter(|change| ListReaders::can_read(change.kind));
    let of_readers: Vec<Change> = of_readers.cloned().collect();
    let objects = CatalogueObjects::from(catalogue).changed(&of_readers);

    // A rollback only brings back what was there.
    let is_typed = set.restores.is_none();

    let changes = set.changes.iter_mut().enumerate();
    for (position, change) in changes.filter(|(_, change)| change.kind == ObjectKind::List) {
        let readers = ListReaders::find(&change.name, &objects);
        let mistake = if is_typed { addresses::find_mistake(change, &readers) } else { None };
        let hashed = match mistake {
            Some(fault) => Err(fault),
            None => hash_change(unit_key, catalogue, change, &readers, &mut set.why),
        };
        let hashed =
            hashed.map_err(|fault| vec![fault.under(&format!("changes[{position}].body"))])?;
        if hashed.is_some() {
            change.body = hashed;
        }
    }
    Ok(())
}

fn hash_change(
    unit_key: Option<[u8; 16]>,
    catalogue: &Catalogue,
    change: &Change,
    readers: &ListReaders,
    why: &mut String,
) -> Result<Option<Vec<u8>>, Fault> {
    let Some(body) = &change.body else { return Ok(None) };
    let name = change.name.as_str();

    if change.op != Op::Patch {
        // A long list takes seconds to parse.
        let has_alias = || std::str::from_utf8(body).is_ok_and(Aliases::is_in);
        if !readers.may_hide_in(body) && !has_alias() {
            return Ok(None);
        }
        let Ok(list) = ListDefinition::from_text(body) else { return Ok(None) };
        return ListSecrets::new(unit_key, name, readers, &list).hash_list(&list, why);
    }

    let list = catalogue.find(ObjectKind::List, name).and_then(|object| object.list().ok());
    let Some((list, sent)) = list.zip(ListPatch::read(body).ok()) else { return Ok(None) };
    let mut patch = sent.clone();
    let secrets = ListSecrets::new(unit_key, name, readers, &list);
    secrets.hash_patch(&mut patch, &list, &catalogue.rows_of(name), why)?;
    Ok(serde_json::to_vec(&patch).ok().filter(|_| patch != sent))
}

/// Returns a finding for each list that gets hashes under the secret of another cluster.
pub(crate) fn find_foreign_hashes(
    key: ListKey,
    catalogue: &Catalogue,
    changes: &[Change],
) -> Vec<ObjectFinding> {
    let own = key.id();
    let is_foreign = |entry: &ListEntry| {
        ListKey::is_secret_hash(&entry.value) && ListEntry::hash_key(&entry.value) != own.as_deref()
    };

    let examine = |change: &Change| {
        let id = change.object().ok().filter(|id| id.kind == ObjectKind::List)?;
        let body = change.body.as_deref()?;
        std::str::from_utf8(body).ok().filter(|text| ListKey::is_in(text))?;
        let count = if change.op == Op::Patch {
            ListPatch::read(body).ok()?.add.into_iter().filter(is_foreign).count()
        } else {
            let stored = catalogue.get(&id).and_then(|object| object.list().ok());
            let known = stored.map_or(0, |list| list.entries.iter().filter(is_foreign).count());
            let list = ListDefinition::from_text(body).ok()?;
            list.entries.iter().filter(is_foreign).count().saturating_sub(known)
        };

        let message = format!(
            "{count} entries of the list {} are hashes of another cluster, and would match nothing \
             here: write their clear values, which this cluster hashes",
            id.name
        );
        (count > 0).then(|| ObjectFinding::new(id, "foreign_hashes", "entries".into(), message))
    };
    changes.iter().filter_map(examine).collect()
}
