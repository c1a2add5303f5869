//! The search of the history for the changes that made a cluster differ from a folder.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value as Json;
use verdict_api::{HISTORY, HistoryEntry, HistoryFilter};
use verdict_config::ObjectId;

use crate::client::{HttpClient, call_route};
use crate::merge::{Edit, FolderSide, entry_place};

/// The entries of the first page. They have values, and the search usually ends early.
const FIRST_PAGE_ENTRIES: u64 = 4;
/// Each page is twice as long as the one before, so the search reads about 1,000 changes at most.
const PAGES_MAX: u32 = 8;
/// The most places that one message names.
const SHOWN_PLACES_MAX: usize = 10;

/// A change in the cluster that a folder lacks.
#[derive(Clone, Default, Serialize)]
pub(super) struct LaterChange {
    pub object: String,
    pub places: Vec<String>,
    /// Whether the command keeps the change, or replaces it.
    pub kept: bool,
    revision: Option<u64>,
    author: Option<String>,
    why: String,
    /// False if the history has lost the values, and so shows only that the author changed the object.
    certain: bool,
}

impl LaterChange {
    pub fn new(id: &ObjectId, entry: &HistoryEntry, places: Vec<String>, certain: bool) -> Self {
        Self {
            object: id.to_string(),
            places,
            kept: false,
            revision: Some(entry.revision),
            author: Some(entry.author.clone()),
            why: entry.why.clone(),
            certain,
        }
    }

    pub fn describe_author(&self) -> String {
        let Some((author, revision)) = self.author.as_ref().zip(self.revision) else {
            return "by an author whom `verdict admin log` may show".to_owned();
        };
        let doubt = if self.certain { "" } else { "possibly " };
        format!("{doubt}by {author} in revision {revision} ({:?})", self.why)
    }

    pub fn describe(&self) -> String {
        let shown = self.places.len().min(SHOWN_PLACES_MAX);
        let mut places = self.places[..shown].join(", ");
        if shown < self.places.len() {
            places = format!("{places} and {} more", self.places.len() - shown);
        }

        let verb = if self.kept { "the merge keeps" } else { "the folder replaces" };
        format!("{}: {verb} a change {}: {places}", self.object, self.describe_author())
    }
}

/// Visits the changes of an object, newest first, while `visit` returns true. An error only ends the
/// walk, because an unknown author must not stop a deployment.
pub(super) fn walk_history(
    client: &mut HttpClient,
    id: &ObjectId,
    visit: &mut dyn FnMut(&HistoryEntry) -> bool,
) {
    let name = Some(id.name.to_string());
    let mut filter = HistoryFilter { kind: Some(id.kind), name, ..HistoryFilter::default() };
    for number in 0..PAGES_MAX {
        filter.limit = Some(FIRST_PAGE_ENTRIES << number);
        let reply = call_route(client, HISTORY.call(&filter));
        let Ok(page) = reply.and_then(|reply| reply.read()) else { return };
        if !page.entries.iter().all(&mut *visit) || page.next.is_none() {
            return;
        }
        filter.cursor = page.next;
    }
}

/// The places whose authors are not all known yet, with their values after the visited change.
pub(super) type OpenPlaces = BTreeMap<String, Option<Json>>;

pub(super) fn places_of(edits: &[Edit]) -> OpenPlaces {
    let mut places = OpenPlaces::new();
    for edit in edits {
        places.insert(edit.label().to_owned(), edit.theirs.clone());
    }
    places
}

/// Takes the open places back to before a change. Returns those that it touched, or `None` if the
/// history does not have its values.
pub(super) fn undo(
    entry: &HistoryEntry,
    side: FolderSide<'_>,
    open: &mut OpenPlaces,
) -> Option<Vec<String>> {
    let before = entry.before.as_ref().map(|version| &version.body);
    let has_values = !before.is_some_and(Json::is_null);

    let has_entries = open.keys().any(|place| place.starts_with("entry "));
    if let Some(patch) = entry.patch.as_ref().filter(|_| has_entries) {
        let added = patch["add"].as_array().into_iter().flatten().map(|entry| &entry["value"]);
        let values = patch["remove"].as_array().into_iter().flatten().chain(added);
        let places = values.filter_map(Json::as_str).map(entry_place);
        return Some(places.filter(|place| open.remove(place).is_some()).collect());
    }

    let mut earlier = has_values.then(|| places_of(&side.merge(before).edits))?;
    let mut touched = Vec::new();
    open.retain(|place, value| {
        let previous = earlier.remove(place);
        if previous.as_ref() == Some(&*value) {
            return true;
        }
        touched.push(place.clone());

        // Without a base, no version marks the end of the search.
        let goes_on = previous.is_some() && side.base.is_some();
        *value = previous.flatten();
        goes_on
    });
    Some(touched)
}

/// Returns the changes that made some edits, newest first.
pub(super) fn find(
    client: &mut HttpClient,
    side: FolderSide<'_>,
    edits: &[Edit],
) -> Vec<LaterChange> {
    let mut open = places_of(edits);
    let mut found: Vec<LaterChange> = Vec::new();
    let mut certain = true;

    walk_history(client, side.id, &mut |entry| {
        let touched = undo(entry, side, &mut open);
        certain &= touched.is_some();
        let is_sure = certain || (touched.is_some() && entry.patch.is_some());

        let places = touched.unwrap_or_else(|| open.keys().cloned().collect());
        let is_named =
            |change: &LaterChange| !change.certain && change.author.as_ref() == Some(&entry.author);
        if !places.is_empty() && (is_sure || !found.iter().any(is_named)) {
            found.push(LaterChange::new(side.id, entry, places, is_sure));
        }
        !open.is_empty()
    });

    if certain && !open.is_empty() {
        let places = open.into_keys().collect();
        found.push(LaterChange { object: side.id.to_string(), places, ..LaterChange::default() });
    }
    found
}
