//! The editions that a person has withdrawn, by a rollback of the list or an import of an older one.
//!
//! Such an edition is newer than the list, so the next scheduled import would bring it back.

use std::cmp::Reverse;
use std::sync::Arc;

use verdict_config::ObjectKind;
use verdict_config::definition::{ListDefinition, Maintainer};

use super::EditionTime::{self, Downloaded, Stated};
use super::comparison::{has_same_entries, has_same_parties};
use super::intent::Origin;
use super::order::{count_compared, goes_back};
use super::{ListIntent, PlanNote, WITHDRAWN_EDITION};
use crate::catalogue::{Catalogue, HistoryEntry, Object, Version};
use crate::command::{Change, ChangeSet, Op};

/// The withdrawal of the entries that a put brings.
pub(crate) struct Withdrawal {
    /// The words for the edition, with the person, the revision and the reason.
    pub description: String,
    /// Whether the publisher has issued the same entries again at a later time.
    pub is_reissued: bool,
}

/// An edition that a list has had.
#[derive(Clone, Copy)]
struct PastEdition<'a> {
    version: &'a Version,
    time: Option<EditionTime>,
    withdrawn_by: Option<&'a HistoryEntry>,
    /// Whether an earlier release imported it, which reads the same files into other entries.
    is_of_old_reader: bool,
}

/// Returns a warning for each put that brings withdrawn entries back without asking for them.
#[must_use]
pub fn note_withdrawn(catalogue: &Catalogue, set: &ChangeSet) -> Vec<PlanNote> {
    if set.restores.is_some() || ListIntent::of_request(set).asks_for_older {
        return Vec::new();
    }

    let is_put = |change: &&Change| change.kind == ObjectKind::List && change.op == Op::Put;
    set.changes.iter().filter(is_put).filter_map(|put| note_put(catalogue, set, put)).collect()
}

fn note_put(catalogue: &Catalogue, set: &ChangeSet, put: &Change) -> Option<PlanNote> {
    let stored = catalogue.find(put.kind, &put.name)?;
    let wanted = Object::copied(stored.id.clone(), put.body.as_deref()?, stored.revision);
    let withdrawal = find_withdrawal(catalogue, set, stored, &wanted)?;

    let message = format!(
        "the list {} gets back the entries of {}: check their source",
        put.name, withdrawal.description
    );
    Some(PlanNote { object: stored.id.clone(), kind: WITHDRAWN_EDITION, message })
}

/// Returns the withdrawal that ended the last edition with the wanted entries, if there is one.
pub(crate) fn find_withdrawal(
    catalogue: &Catalogue,
    set: &ChangeSet,
    stored: &Object,
    wanted: &Object,
) -> Option<Withdrawal> {
    let mut editions = list_editions(catalogue, stored);
    // Its length says little about its files, so it is always compared.
    let of_old_reader =
        editions.iter().copied().find(|past| past.is_of_old_reader && past.withdrawn_by.is_some());

    editions.sort_by_key(|past| past.version.bytes.abs_diff(wanted.body.len() as u64));
    editions.truncate(count_compared(wanted.body.len()));
    editions.extend(of_old_reader);
    if editions.iter().all(|past| past.withdrawn_by.is_none()) {
        return None;
    }

    let list = wanted.list().ok()?;
    let has_editions = list.managed_by == Some(Maintainer::Publisher)
        || (list.managed_by.is_none() && list.published.is_some());
    let present = stored.list().ok()?;
    if !has_editions || has_same_entries(&list, &present) {
        return None;
    }

    let newest = Version::from(stored);
    let find_date_if_same = |past: &PastEdition<'_>| {
        let version = past.version;
        // The history keeps a hash for longer than its value.
        if version.hash == wanted.hash {
            return Some(list.published);
        }
        let text = catalogue.rebuild_value(&stored.id, version, Some(&newest))?;
        let earlier = ListDefinition::read(&text).ok()?;
        let is_reread = || has_same_parties(&earlier, &list) && !has_same_parties(&present, &list);
        let is_same = has_same_entries(&earlier, &list) || (past.is_of_old_reader && is_reread());
        is_same.then_some(earlier.published)
    };
    editions.sort_by_key(|past| Reverse(past.version.revision));
    let (same, published) =
        editions.iter().find_map(|past| Some((past, find_date_if_same(past)?)))?;

    let head = &same.withdrawn_by?.head;
    let description = format!(
        "the edition that {} withdrew in revision {} ({:?})",
        head.author.name, head.revision, head.why
    );
    let is_reissued = match (ListIntent::of_request(set).time(), same.time) {
        (Some(Stated(own)), Some(Stated(earlier))) => own > earlier,
        // Each download gives an undated file a new date.
        (Some(Downloaded(_)), _) => false,
        _ => list.published > published,
    };
    Some(Withdrawal { description, is_reissued })
}

/// Returns the editions of a list since its creation, newest first.
fn list_editions<'a>(catalogue: &'a Catalogue, stored: &'a Object) -> Vec<PastEdition<'a>> {
    let all = catalogue.history.of_object_after(&stored.id, 0).map(Arc::as_ref);
    let changes: Vec<&HistoryEntry> =
        all.take_while(|entry| entry.head.revision <= stored.revision).collect();

    let mut editions = Vec::new();
    let mut withdrawn_by: Option<&HistoryEntry> = None;
    for entry in changes.into_iter().rev() {
        let Some(version) = &entry.after else { break };
        let intent = ListIntent::of_history(&entry.head);
        if !(intent.is_import() || entry.is_edition() || entry.before.is_none() || goes_back(entry))
        {
            continue;
        }

        // A rollback withdraws each edition after its target, and an import only the last edition.
        let rollback = withdrawn_by.and_then(|later| later.head.restores.as_ref());
        if rollback.is_some_and(|rollback| entry.head.revision <= rollback.to_revision) {
            withdrawn_by = None;
        }
        let time = intent.time();
        let is_of_old_reader = intent.origin == Origin::OldImport;
        editions.push(PastEdition { version, time, withdrawn_by, is_of_old_reader });

        if goes_back(entry) {
            withdrawn_by = Some(entry);
        } else if rollback.is_none() {
            withdrawn_by = None;
        }
    }
    editions
}
