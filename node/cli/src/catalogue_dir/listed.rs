//! The entries of publishers and reviewers, in the comparison of files with the catalogue.
//!
//! The files do not know them. They stay, so that the next deployment does not unblock a fraudster.

use std::collections::{BTreeMap, HashSet};

use serde_json::Value as Json;
use verdict_config::catalogue::CatalogueText;
use verdict_config::definition::{ListDefinition, Maintainer};
use verdict_config::{FromText, ObjectId, ObjectKind};

use super::PresentObject;

/// The most ignored rows of a file that a warning names.
const NAMED_MAX: usize = 3;

fn read_list(id: &ObjectId, value: &Json) -> Option<ListDefinition> {
    let text = (id.kind == ObjectKind::List).then(|| value.to_string())?;
    ListDefinition::from_text(text.as_bytes()).ok()
}

fn keep_facts(id: &ObjectId, wanted: &Json, present: &Json) -> Option<ListDefinition> {
    // Most lists have no such field, and a long one takes seconds to parse.
    let fields = [&wanted["managed_by"], &present["managed_by"], &present["published"]];
    if fields.into_iter().all(Json::is_null) {
        return None;
    }

    let wanted = read_list(id, wanted)?;
    let present = read_list(id, present)?;
    wanted.keep_facts(&present).filter(|_| !brings_edition(&wanted, &present))
}

/// Returns whether the file of a publisher's list has another edition, as `import sanctions --out` wrote
/// it, that is not older by its date. The leader compares that edition with the history.
#[must_use]
pub fn brings_edition(file: &ListDefinition, present: &ListDefinition) -> bool {
    file.managed_by == Some(Maintainer::Publisher)
        && file.checksum != present.checksum
        && file.compare_edition(present).is_ge()
        && file.checksum.as_ref().is_some_and(|checksum| *checksum == file.compute_checksum())
}

/// Returns the wanted list with the present entries that no file may replace, if there are any.
#[must_use]
pub fn hold_listed(id: &ObjectId, wanted: &Json, present: &Json) -> Option<Json> {
    serde_json::to_value(keep_facts(id, wanted, present)?).ok()
}

/// Returns whether a file has no say in the entries of its list.
#[must_use]
pub fn has_foreign_entries(id: &ObjectId, wanted: &Json, present: &Json) -> bool {
    keep_facts(id, wanted, present).is_some()
}

/// Returns whether a file has an edition or entries that the cluster lacks, and that a merge may not bring.
/// After a restore, the file can be their only copy.
#[must_use]
pub fn lacks_facts(id: &ObjectId, file: &Json, present: &Json) -> bool {
    let Some(file) = read_list(id, file) else { return false };
    let Some(present) = read_list(id, present) else { return false };
    let Some(kept) = file.keep_facts(&present) else { return false };
    if file.published != kept.published {
        return file.published > kept.published;
    }

    let ends: BTreeMap<_, _> =
        kept.entries.iter().map(|entry| (entry.value, entry.expires)).collect();
    file.entries.iter().any(|entry| ends.get(&entry.value) != Some(&entry.expires))
}

/// Returns whether an object is a list that `--prune` must not delete.
#[must_use]
pub fn is_kept_list(id: &ObjectId, present: &Json) -> bool {
    read_list(id, present).is_some_and(|list| may_have_facts(&list))
}

/// The entries that reviewers have added are no part of a list's value.
fn may_have_facts(list: &ListDefinition) -> bool {
    list.has_facts() || list.managed_by == Some(Maintainer::Reviewers)
}

/// Removes the entries that reviewers have added to a list of theirs. They belong to one cluster.
/// So does a publisher's edition, which replaces no other without its checksum.
pub fn drop_reviewed_entries(id: &ObjectId, value: &mut Json) {
    let Some(list) = read_list(id, value) else { return };
    if list.managed_by == Some(Maintainer::Reviewers) {
        let samples: Vec<_> = list.entries.iter().filter(|entry| !entry.is_signed()).collect();
        value["entries"] = serde_json::json!(samples);
    }
    if list.managed_by == Some(Maintainer::Publisher)
        && let Some(fields) = value.as_object_mut()
    {
        fields.shift_remove("checksum");
    }
}

/// Returns a sentence for each list whose entries stay although the folder differs.
#[must_use]
pub fn describe_held_lists(
    folder: &CatalogueText,
    present: &BTreeMap<ObjectId, PresentObject>,
    prune: bool,
) -> Vec<String> {
    let describe = |(id, stored): (&ObjectId, &PresentObject)| {
        let effect = match folder.objects.get(id) {
            Some(file) => describe_file(id, &file.body, &stored.body)?,
            None if prune => {
                let list = read_list(id, &stored.body).filter(may_have_facts)?;
                let facts = list.describe_facts();
                format!(
                    "keeps {facts}: to delete the list, apply it with `managed_by: folder` first"
                )
            }
            None => return None,
        };
        Some(format!("the list {} {effect}", id.name))
    };
    present.iter().filter(|(id, _)| id.kind == ObjectKind::List).filter_map(describe).collect()
}

fn describe_file(id: &ObjectId, wanted: &Json, present: &Json) -> Option<String> {
    if let Some(kept) = keep_facts(id, wanted, present) {
        let file = read_list(id, wanted)?;
        if file.entries != kept.entries || file.published != kept.published {
            let facts = kept.describe_facts();
            let ignored = describe_ignored(&file, &kept);
            return Some(format!("keeps {facts}{ignored}: {}", kept.describe_maintenance()));
        }
        let advice = "keeps its `managed_by`: add that field to the file, or set it to `folder`";
        return (file.managed_by != kept.managed_by).then(|| advice.to_owned());
    }

    if wanted["managed_by"] == "folder" {
        let facts = read_list(id, present).filter(ListDefinition::has_facts)?.describe_facts();
        return Some(format!("returns to the folder, so nothing protects {facts} any more"));
    }
    None
}

/// Names a file's newer edition, or its rows that a list of reviewers lacks. People append rows, so the
/// last come first.
fn describe_ignored(file: &ListDefinition, kept: &ListDefinition) -> String {
    let is_ahead = file.published > kept.published && file.compare_edition(kept).is_gt();
    if let Some(date) = file.published.filter(|_| is_ahead) {
        return format!(", which is OLDER than the folder's edition of {date}");
    }
    if kept.managed_by != Some(Maintainer::Reviewers) {
        return String::new();
    }
    let listed: HashSet<String> = kept.entries.iter().map(|entry| entry.value).collect();
    let values = file.entries.iter().map(|entry| entry.value);
    let ignored: Vec<String> = values.filter(|value| !listed.contains(value)).collect();
    if ignored.is_empty() {
        return String::new();
    }

    let named: Vec<_> =
        ignored.iter().rev().take(NAMED_MAX).map(|value| format!("{value:?}")).collect();
    format!(", and does NOT get {} of the file's rows ({})", ignored.len(), named.join(", "))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use verdict_consensus::Change;

    use super::*;

    #[test]
    fn only_a_file_that_is_ahead_has_facts_to_lose() {
        let id = Change::delete(ObjectKind::List, "l").object().unwrap();
        let edition = |day: &str| json!({ "entries": [{ "value": day }], "published": day, "managed_by": "publisher" });
        assert!(lacks_facts(&id, &edition("2026-03-02"), &edition("2026-03-01")));
        assert!(!lacks_facts(&id, &edition("2026-03-01"), &edition("2026-03-02")));

        let empty = json!({ "entries": [], "managed_by": "reviewers" });
        let blocked = json!({ "entries": [{ "value": "m3" }], "managed_by": "reviewers" });
        assert!(lacks_facts(&id, &blocked, &empty));
        assert!(!lacks_facts(&id, &empty, &blocked));
    }

    #[test]
    fn a_publishers_list_takes_only_a_newer_import_from_a_file() {
        let id = Change::delete(ObjectKind::List, "l").object().unwrap();
        let import = |day: &str| {
            let entry = json!({ "value": day, "qualifiers": { "id": "1" } });
            let mut file =
                json!({ "entries": [entry], "published": day, "managed_by": "publisher" });
            file["checksum"] = json!(read_list(&id, &file).unwrap().compute_checksum());
            file
        };
        let present = import("2026-03-02");
        let mut edited = import("2026-03-03");
        edited["entries"][0]["value"] = json!("a sample");

        assert_eq!(hold_listed(&id, &import("2026-03-03"), &present), None);
        assert!(hold_listed(&id, &import("2026-03-01"), &present).is_some());
        assert!(hold_listed(&id, &edited, &present).is_some());

        let mut promoted = import("2026-03-03");
        drop_reviewed_entries(&id, &mut promoted);
        assert!(hold_listed(&id, &promoted, &present).is_some());
    }
}
