//! The published changes that a file of unknown age would take back.
//!
//! A single file has no base, so a part that it lacks may be a deletion or a colleague's later work.
//! The history shows where the second is possible.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;
use verdict_api::{HistoryEntry, ObjectVersion};
use verdict_config::ObjectId;
use verdict_config::flat::{Fields, Path, flatten};

use super::authors::{LaterChange, is_by_folder};
use crate::merge::normalise;

/// A comparison of a file with the changes of its object, from the newest to the oldest.
pub(super) struct Review<'a> {
    id: &'a ObjectId,
    caller: &'a str,
    file: Fields,
    /// The fields that the file would change, each with its last change once that is known.
    open: BTreeMap<Path, Option<LaterChange>>,
    /// Whether the file has a part of a visited change, so that its author has seen the older ones.
    has_seen_later: bool,
    /// Whether the visits have reached a version that is not newer than the file.
    is_complete: bool,
    lacking: Vec<LaterChange>,
}

impl<'a> Review<'a> {
    pub fn new(id: &'a ObjectId, caller: &'a str, file: &Json, present: &Json) -> Self {
        let file = fields_of(id, file);
        let present = fields_of(id, present);
        let open = differences(&file, &present).map(|path| (path.clone(), None)).collect();

        Self { id, caller, file, open, has_seen_later: false, is_complete: false, lacking: vec![] }
    }

    /// Takes the next older change, and returns whether the one before it matters too.
    pub fn visit(&mut self, entry: &HistoryEntry, copied_revision: Option<u64>) -> bool {
        if entry.before.is_none() || copied_revision == Some(entry.revision) {
            self.is_complete = true;
            return false;
        }

        let read = |version: &Option<ObjectVersion>| {
            let body = &version.as_ref()?.body;
            (!body.is_null()).then(|| fields_of(self.id, body))
        };
        let Some((before, after)) = read(&entry.before).zip(read(&entry.after)) else {
            return false;
        };
        let changed: Vec<&Path> = differences(&before, &after).collect();

        // A merged draft has later changes that its author's file still lacks.
        let is_own =
            entry.author == self.caller && !is_by_folder(entry) && entry.restores.is_none();
        self.has_seen_later |=
            !is_own && changed.iter().any(|path| self.file.get(*path) == after.get(*path));

        for path in changed {
            let Some(last) = self.open.get_mut(path) else { continue };
            let is_unseen = last.is_none() && !is_own && !self.has_seen_later;
            let last = last
                .get_or_insert_with(|| LaterChange::new(self.id, entry, vec![place(path)], true));

            if is_unseen || self.file.get(path) == before.get(path) {
                self.lacking.push(last.clone());
                self.open.remove(path);
            }
        }
        !self.open.is_empty()
    }

    /// Returns the changes that the file lacks, each with all of its places.
    pub fn finish(mut self) -> Vec<LaterChange> {
        // The history has lost the older values, so anybody may have added what the file lacks.
        if !self.is_complete {
            let removed = self.open.keys().filter(|path| !self.file.contains_key(*path));
            let places =
                removed.map(|path| LaterChange::without_author(self.id, vec![place(path)]));
            self.lacking.extend(places);
        }

        let mut by_author: BTreeMap<String, (LaterChange, BTreeSet<String>)> = BTreeMap::new();
        for change in self.lacking {
            let author = change.describe_author();
            let (_, places) = by_author.entry(author).or_insert((change.clone(), BTreeSet::new()));
            places.extend(change.places);
        }

        let changes = by_author.into_values();
        changes.map(|(change, places)| change.with_places(places.into_iter().collect())).collect()
    }
}

/// Returns the places at which a new value goes back from the present one to an earlier one.
#[must_use]
pub fn find_returns(id: &ObjectId, new: &Json, present: &Json, earlier: &Json) -> BTreeSet<String> {
    let [new, present, earlier] = [new, present, earlier].map(|body| fields_of(id, body));
    let returns = differences(&new, &present).filter(|path| new.get(*path) == earlier.get(*path));
    returns.map(|path| place(path)).collect()
}

/// Names the part of an object that has a field, as a merge does.
fn place(path: &[String]) -> String {
    match path {
        [array, id, ..] if array == "rules" => format!("rule {id}"),
        [array, name, ..] if array == "tests" => format!("test {name:?}"),
        _ => path.join("."),
    }
}

fn differences<'a>(left: &'a Fields, right: &'a Fields) -> impl Iterator<Item = &'a Path> {
    let changed = left.iter().filter(|(path, value)| right.get(*path) != Some(value));
    let added = right.keys().filter(|path| !left.contains_key(*path));
    changed.map(|(path, _)| path).chain(added)
}

fn fields_of(id: &ObjectId, body: &Json) -> Fields {
    flatten(&normalise(id, body))
}

#[cfg(test)]
mod tests;
