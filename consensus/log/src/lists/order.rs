//! The order of editions that their dates do not decide.
//!
//! [`ListDefinition::compare_edition`] orders editions by the times in their files, but many files state
//! none. So the request id of an import carries the time of the download, and the history shows whether a
//! later import has replaced the same entries.

use std::sync::Arc;

use verdict_config::definition::{ListDefinition, Maintainer};

use super::comparison::has_same_entries;
use super::{EditionTime, ListIntent};
use crate::catalogue::{Catalogue, HistoryEntry, Object, Version};

/// The most earlier versions with which an edition is compared.
const COMPARED_VERSIONS_MAX: usize = 24;
/// The bytes of these versions. Two versions are compared at any size.
const COMPARED_BYTES_MAX: usize = 8 << 20;
/// The span within which the times of files say nothing, because a copy writes files in any order.
const COPY_SPAN_MS: i64 = 60_000;

/// Returns the time of a past import. A wrong time in the future must not stop all later imports.
fn time_of_import(entry: &HistoryEntry) -> Option<EditionTime> {
    let time = ListIntent::of_history(&entry.head).time()?;
    let (EditionTime::Stated(at) | EditionTime::Downloaded(at)) = time;
    (at <= entry.head.at).then_some(time)
}

/// Returns whether the history shows that an edition is older than the stored one.
pub(crate) fn is_outdated(
    catalogue: &Catalogue,
    stored: &Object,
    wanted: &ListDefinition,
    time: Option<EditionTime>,
) -> bool {
    use EditionTime::{Downloaded, Stated};

    let Ok(present) = stored.list() else { return false };
    let changes = list_changes_to_last_import(catalogue, stored, &present);
    let Some(import) = changes.first() else { return false };
    let is_unordered = wanted.compare_edition(&present).is_eq();

    let compares_all_days = match (time, time_of_import(import)) {
        (Some(Stated(own)), Some(Stated(last))) if own != last => return own < last,
        (Some(Downloaded(own)), Some(Downloaded(last)))
            if is_unordered && own.0.saturating_add(COPY_SPAN_MS) < last.0 =>
        {
            return wanted.entries != present.entries;
        }
        (Some(Stated(_)), Some(Stated(_))) | (Some(Downloaded(_)), _) => true,
        _ => false,
    };
    if !(is_unordered || compares_all_days) || has_same_entries(wanted, &present) {
        return false;
    }

    let is_same = |earlier: &ListDefinition| {
        (compares_all_days || earlier.published == wanted.published)
            && has_same_entries(earlier, wanted)
    };

    // After a patch, the last import's own files differ from the list too.
    was_stored(catalogue, stored, choose_similar(&changes, wanted), is_same)
        && !was_stored(catalogue, stored, import.after.as_ref(), is_same)
}

/// Returns whether a list is as an import wrote it, and follows the stored edition.
#[must_use]
pub fn is_new_edition(catalogue: &Catalogue, stored: &Object, wanted: &ListDefinition) -> bool {
    let Ok(present) = stored.list() else { return false };
    let Some(checksum) = &wanted.checksum else { return false };
    if wanted.checksum == present.checksum || *checksum != wanted.compute_checksum() {
        return false;
    }
    wanted.compare_edition(&present).is_ge()
        && wanted.find_unordered_loss(&present).is_none()
        && find_loss_of_import(catalogue, stored, wanted).is_none()
        && !is_replaced(catalogue, stored, wanted)
}

/// Describes a name of a direct import that a file of the same day would delist. The file's `shrinks_to`
/// does not accept that loss, because the file may have been written before the import.
pub(crate) fn find_loss_of_import(
    catalogue: &Catalogue,
    stored: &Object,
    wanted: &ListDefinition,
) -> Option<String> {
    let is_import = |entry: &HistoryEntry| ListIntent::of_history(&entry.head).is_import();
    let changes = list_forward_changes(catalogue, stored);
    let last_edition = changes.into_iter().find(|entry| entry.is_edition() || is_import(entry))?;
    if !is_import(last_edition) {
        return None;
    }

    let present = stored.list().ok()?;
    ListDefinition { shrinks_to: None, ..wanted.clone() }.find_unordered_loss(&present)
}

/// Returns whether a file has an imported edition that another one of the same day has replaced.
pub(super) fn is_replaced(catalogue: &Catalogue, stored: &Object, wanted: &ListDefinition) -> bool {
    let Ok(present) = stored.list() else { return false };
    let is_other_import = wanted.checksum.is_some() && wanted.checksum != present.checksum;
    if !is_other_import || wanted.published != present.published {
        return false;
    }

    // Of two editions of one day, the one that the list has had is the older.
    let changes: Vec<_> =
        catalogue.history.of_object_after(&stored.id, 0).map(Arc::as_ref).collect();
    let is_same = |earlier: &ListDefinition| earlier.checksum == wanted.checksum;
    wanted.compare_edition(&present).is_lt()
        || was_stored(catalogue, stored, choose_similar(&changes, wanted), is_same)
}

/// Returns whether a file gives a later day to an edition that the list has replaced, as a copy of an old
/// download does. With `shrinks_to`, a person has accepted the files.
pub(crate) fn repeats_replaced(
    catalogue: &Catalogue,
    stored: &Object,
    wanted: &ListDefinition,
) -> bool {
    let Ok(present) = stored.list() else { return false };
    let is_undated_import = wanted.checksum.is_some() && wanted.published_at.is_none();
    let is_later = wanted.published > present.published;
    if !is_undated_import || !is_later || wanted.shrinks_to.is_some() {
        return false;
    }
    if has_edition(&present, wanted) {
        return false;
    }

    let versions = choose_similar(&list_forward_changes(catalogue, stored), wanted);
    was_stored(catalogue, stored, versions, |earlier| has_edition(earlier, wanted))
}

/// Returns whether a list has the wanted entries under any date. Its checksum shows them after a patch too.
fn has_edition(list: &ListDefinition, wanted: &ListDefinition) -> bool {
    let redated = ListDefinition {
        published: list.published,
        published_at: list.published_at,
        ..wanted.clone()
    };
    has_same_entries(list, wanted) || list.checksum == Some(redated.compute_checksum())
}

/// Returns whether one of these versions of a list has the edition that `is_same` recognises.
fn was_stored<'a>(
    catalogue: &Catalogue,
    stored: &Object,
    versions: impl IntoIterator<Item = &'a Version>,
    is_same: impl Fn(&ListDefinition) -> bool,
) -> bool {
    let newest = Version::from(stored);
    versions.into_iter().any(|version| {
        let text = catalogue.rebuild_value(&stored.id, version, Some(&newest));
        let earlier = text.and_then(|text| ListDefinition::read(&text).ok());
        earlier.is_some_and(|earlier| is_same(&earlier))
    })
}

/// Returns a list's changes, newest first. They end where a person went back.
fn list_forward_changes<'a>(catalogue: &'a Catalogue, stored: &'a Object) -> Vec<&'a HistoryEntry> {
    let all = catalogue.history.of_object_after(&stored.id, 0).map(Arc::as_ref);
    let past: Vec<_> = all.take_while(|entry| entry.head.revision <= stored.revision).collect();
    past.into_iter().rev().take_while(|entry| !goes_back(entry)).collect()
}

/// Returns a list's last import and the forward changes before it, newest first.
fn list_changes_to_last_import<'a>(
    catalogue: &'a Catalogue,
    stored: &'a Object,
    present: &ListDefinition,
) -> Vec<&'a HistoryEntry> {
    let is_declared = present.managed_by == Some(Maintainer::Publisher);
    let brings_edition = |entry: &HistoryEntry| {
        ListIntent::of_history(&entry.head).is_import() || (is_declared && entry.is_edition())
    };

    let forward = list_forward_changes(catalogue, stored).into_iter();
    forward.skip_while(|entry| !brings_edition(entry)).collect()
}

pub(super) fn goes_back(entry: &HistoryEntry) -> bool {
    let restores = entry.head.restores.as_ref();
    entry.after.is_none()
        || ListIntent::of_history(&entry.head).asks_for_older
        || restores.is_some_and(|restores| restores.objects.contains(&entry.object))
}

/// Returns the replaced versions whose length is nearest to that of an edition.
fn choose_similar<'a>(changes: &[&'a HistoryEntry], wanted: &ListDefinition) -> Vec<&'a Version> {
    let bytes = serde_json::to_vec(wanted).map_or(1, |text| text.len());

    let mut versions: Vec<_> = changes.iter().filter_map(|entry| entry.before.as_ref()).collect();
    versions.sort_by_key(|version| version.bytes.abs_diff(bytes as u64));
    versions.truncate(count_compared(bytes));
    versions
}

/// Returns the number of versions with which an edition of this length is compared.
pub(super) fn count_compared(bytes: usize) -> usize {
    (COMPARED_BYTES_MAX / bytes.max(1)).clamp(2, COMPARED_VERSIONS_MAX)
}
