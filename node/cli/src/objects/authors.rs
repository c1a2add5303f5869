//! The search of the history for the changes that made a cluster differ from a folder.

use std::cell::RefCell;
use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value as Json;
use verdict_api::{HISTORY, HistoryEntry, HistoryFilter, HistoryPage, ObjectVersion};
use verdict_config::definition::ExperimentDefinition;
use verdict_config::{ObjectId, ObjectKind};

use super::APPLY_PREFIX;
use crate::catalogue_dir::experiment_id;
use crate::client::{Client, HttpClient, call_route, call_with_retries};
use crate::merge::{Edit, FolderSide, WATCHED_REASON, entry_place, inline_form};

/// The entries of the first page. They have values, and the search usually ends early.
const FIRST_PAGE_ENTRIES: u64 = 4;
/// Each page is twice as long as the one before, up to the route's limit.
const PAGE_ENTRIES_MAX: u64 = 1_000;
/// The most pages of one object. They hold more changes than a history has by default.
const PAGES_MAX: u32 = 32;
/// The most places that one message names.
const SHOWN_PLACES_MAX: usize = 10;

/// A reader of the history, over HTTP or the admin port.
pub(super) trait History {
    fn read_page(&self, filter: &HistoryFilter) -> Option<HistoryPage>;
}

impl History for HttpClient {
    fn read_page(&self, filter: &HistoryFilter) -> Option<HistoryPage> {
        call_with_retries(self, &HISTORY.call(filter)).ok()?.read().ok()
    }
}

impl History for RefCell<&mut (dyn Client + '_)> {
    fn read_page(&self, filter: &HistoryFilter) -> Option<HistoryPage> {
        let mut client = self.borrow_mut();
        call_route(&mut **client, HISTORY.call(filter)).ok()?.read().ok()
    }
}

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
    #[serde(skip)]
    pub is_by_folder: bool,
    #[serde(skip)]
    pub is_rollback: bool,
    /// Whether the folder has exactly what this change replaced, in one of its places.
    #[serde(skip)]
    pub is_undone: bool,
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
            is_by_folder: is_by_folder(entry),
            is_rollback: entry.restores.is_some(),
            is_undone: false,
        }
    }

    pub fn without_author(id: &ObjectId, places: Vec<String>) -> Self {
        Self { object: id.to_string(), places, ..Self::default() }
    }

    pub fn with_places(self, places: Vec<String>) -> Self {
        Self { places, ..self }
    }

    /// Returns whether this names an entry's author as a possible one.
    pub fn suspects(&self, entry: &HistoryEntry) -> bool {
        !self.certain && self.author.as_ref() == Some(&entry.author)
    }

    /// Returns whether the author is known, and is not this person.
    pub fn is_by_other(&self, name: &str) -> bool {
        self.author.as_deref().is_some_and(|author| author != name)
    }

    pub fn describe_author(&self) -> String {
        let Some((author, revision)) = self.author.as_ref().zip(self.revision) else {
            return "by an author whom `verdict admin log` may show".to_owned();
        };
        let doubt = if self.certain { "" } else { "possibly " };
        format!("{doubt}by {author} in revision {revision} ({:?})", self.why)
    }

    pub fn describe(&self) -> String {
        self.describe_as(if self.kept { "the merge keeps" } else { "the folder replaces" })
    }

    pub fn describe_as(&self, verb: &str) -> String {
        let shown = self.places.len().min(SHOWN_PLACES_MAX);
        let mut places = self.places[..shown].join(", ");
        if shown < self.places.len() {
            places = format!("{places} and {} more", self.places.len() - shown);
        }

        format!("{}: {verb} a change {}: {places}", self.object, self.describe_author())
    }
}

pub(super) fn is_by_folder(entry: &HistoryEntry) -> bool {
    entry.request_id.starts_with(APPLY_PREFIX) || entry.why.starts_with(WATCHED_REASON)
}

/// Returns whether an object has the value that a person's own `apply` wrote, also after a rollback to it.
pub(super) fn was_applied_by(client: &dyn History, id: &ObjectId, person: &str) -> bool {
    let mut restored_revision = u64::MAX;
    let mut is_own = false;
    walk_history(client, id, false, &mut |entry| {
        if entry.revision > restored_revision {
            return true;
        }
        if let Some(revision) = entry.restores {
            restored_revision = revision;
            return true;
        }
        is_own = entry.request_id.starts_with(APPLY_PREFIX) && entry.author == person;
        false
    });
    is_own
}

/// The reason that a walk through the history has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WalkEnd {
    Stopped,
    /// There is no older change.
    Complete,
    /// Older changes are deep in the audit, which has no values and no index.
    TooOld,
    /// The history cannot be read. An unknown author must not stop a deployment.
    Failed,
}

/// Visits the changes of an object, newest first, while `visit` returns true.
pub(super) fn walk_history(
    client: &dyn History,
    id: &ObjectId,
    with_values: bool,
    visit: &mut dyn FnMut(&HistoryEntry) -> bool,
) -> WalkEnd {
    let mut filter = HistoryFilter {
        kind: Some(id.kind),
        name: Some(id.name.to_string()),
        bodies: (!with_values).then_some(false),
        ..HistoryFilter::default()
    };

    for number in 0..PAGES_MAX {
        let limit = (FIRST_PAGE_ENTRIES << number).min(PAGE_ENTRIES_MAX);
        filter.limit = Some(limit);
        let Some(page) = client.read_page(&filter) else { return WalkEnd::Failed };

        if !page.entries.iter().all(&mut *visit) {
            return WalkEnd::Stopped;
        }
        if page.next.is_none() {
            return WalkEnd::Complete;
        }
        if page.entries.is_empty() {
            return WalkEnd::TooOld;
        }
        filter.cursor = page.next;
    }
    WalkEnd::Failed
}

/// Returns the last change of the experiment that an edit of a flag concerns.
pub(super) fn find_in_experiment(
    client: &dyn History,
    flag: &ObjectId,
    edit: &Edit,
) -> Option<LaterChange> {
    let is_experiment = flag.kind == ObjectKind::Flag && edit.place == "experiment";
    let theirs = edit.theirs.as_ref().filter(|_| is_experiment)?;
    let key = theirs["key"].as_str().or(theirs.as_str().filter(|_| edit.is_conflict))?;
    let read = |version: &ObjectVersion| {
        let (experiment, _) = ExperimentDefinition::from_stored(key, &version.body);
        (inline_form(&experiment), theirs.get("state").and(Some(experiment.state)))
    };

    let mut found = None;
    walk_history(client, &experiment_id(key)?, true, &mut |entry| {
        let has_values = entry.before.iter().all(|version| !version.body.is_null());
        if !has_values || entry.before.as_ref().map(read) != entry.after.as_ref().map(read) {
            found = Some(LaterChange::new(flag, entry, vec![edit.place.clone()], has_values));
        }
        found.is_none()
    });
    found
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

/// Returns the entries of a list's version that are open places.
fn open_entries<'a>(
    version: Option<&'a ObjectVersion>,
    open: &OpenPlaces,
) -> Option<Vec<&'a Json>> {
    let is_open = |entry: &&Json| {
        entry["value"].as_str().is_none_or(|value| open.contains_key(&entry_place(value)))
    };
    Some(version?.body["entries"].as_array()?.iter().filter(is_open).collect())
}

/// Takes the open places back to before a change. Returns those that it touched, or `None` if the
/// history does not have its values.
pub(super) fn undo(
    entry: &HistoryEntry,
    side: FolderSide<'_>,
    open: &mut OpenPlaces,
) -> Option<Vec<String>> {
    // People's entries are beside the list's value, where no folder replaces them.
    if entry.patch.is_some() && entry.before == entry.after {
        return Some(Vec::new());
    }

    let before = entry.before.as_ref().map(|version| &version.body);
    let has_values = !before.is_some_and(Json::is_null);

    let has_entries = open.keys().any(|place| place.starts_with("entry "));
    if let Some(patch) = entry.patch.as_ref().filter(|_| has_entries) {
        let added = patch["add"].as_array().into_iter().flatten().map(|entry| &entry["value"]);
        let values = patch["remove"].as_array().into_iter().flatten().chain(added);
        let places = values.filter_map(Json::as_str).map(entry_place);
        return Some(places.filter(|place| open.remove(place).is_some()).collect());
    }

    // A long list is slow to merge, and most of its changes concern other entries.
    if open.keys().all(|place| place.starts_with("entry "))
        && let Some(entries) = open_entries(entry.before.as_ref(), open)
        && Some(entries) == open_entries(entry.after.as_ref(), open)
    {
        return Some(Vec::new());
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
pub(super) fn find(client: &dyn History, side: FolderSide<'_>, edits: &[Edit]) -> Vec<LaterChange> {
    let mut open = places_of(edits);
    let mut found: Vec<LaterChange> = Vec::new();
    for edit in edits {
        if let Some(change) = find_in_experiment(client, side.id, edit) {
            open.remove(edit.label());
            found.push(change);
        }
    }

    let mut certain = true;
    walk_history(client, side.id, true, &mut |entry| {
        let touched = undo(entry, side, &mut open);
        certain &= touched.is_some();
        let is_sure = certain || (touched.is_some() && entry.patch.is_some());

        let places = touched.unwrap_or_else(|| open.keys().cloned().collect());
        if !places.is_empty() && (is_sure || !found.iter().any(|change| change.suspects(entry))) {
            found.push(LaterChange::new(side.id, entry, places, is_sure));
        }
        !open.is_empty()
    });

    if certain && !open.is_empty() {
        found.push(LaterChange::without_author(side.id, open.into_keys().collect()));
    }
    found
}
