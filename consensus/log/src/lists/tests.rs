//! Tests of two editions of one day, which their times or the history order.

use serde_json::json;
use verdict_config::TimestampMs;

use super::*;
use crate::apply::apply;
use crate::command::{Author, Command, Propose};
use crate::migrations::entries::CLUSTER_VERSION;
use crate::rollback::plan_rollback;
use crate::validate::DefinitionValidator;

fn edition(name: &str) -> Change {
    let entries = json!([{ "value": name, "qualifiers": { "id": name } }]);
    let list = json!({ "entries": entries, "published": "2026-03-01" });
    Change::put(ObjectKind::List, "l", list.to_string())
}

/// The last cluster version whose history marked no editions, and the first one that did.
const OLD_VERSIONS: [u16; 2] = [12, 13];
/// The only sign of an import by an earlier command-line program.
const OLD_REASON: &str = "verdict import sanctions";

/// Returns an upgraded catalogue in which an import has replaced `old` under a version of the cluster.
fn import_at(version: u16) -> Catalogue {
    let mut catalogue = Catalogue::default().at_version(version);
    for (name, why) in [("old", "a file"), ("new", OLD_REASON)] {
        let change_set = ChangeSet::new(name, why, vec![edition(name)]).normalised().unwrap();
        let propose = Propose { change_set, author: Author::named("ann"), at: TimestampMs(1_000) };
        let applied = apply(&catalogue, &Command::Propose(propose), 0, &DefinitionValidator);
        catalogue = applied.unwrap().catalogue;
    }
    catalogue.at_version(CLUSTER_VERSION)
}

#[test]
fn rollbacks_skip_an_import_from_before_the_upgrade() {
    let catalogue = import_at(OLD_VERSIONS[0]);

    let facts = catalogue.history_entries().map(|entry| is_fact(&catalogue, entry));
    assert_eq!(facts.collect::<Vec<_>>(), [true, false]);

    let refused = plan_rollback(&catalogue, "back", "w", 1, &[]).unwrap_err();
    assert!(format!("{refused:?}").contains("the list l keeps"), "{refused:?}");
}

#[test]
fn a_rollout_cannot_bring_back_a_replaced_edition() {
    for version in OLD_VERSIONS {
        let catalogue = import_at(version);

        let refused = check_challenger(&catalogue, &edition("old")).unwrap_err();
        assert!(refused.message.contains("take it out of the rollout"));
        assert!(check_challenger(&catalogue, &edition("new")).is_ok());
    }
}

#[test]
fn the_old_reason_marks_an_edition_only_in_an_old_log_entry() {
    let is_marked = |version| {
        let list = Change::put(ObjectKind::List, "l", r#"{"entries":[{"value":"a"}]}"#);
        let change_set = ChangeSet::new("r", OLD_REASON, vec![list]);
        let propose = Propose { change_set, author: Author::named("ann"), at: TimestampMs(1_000) };

        let catalogue = Catalogue::default().at_version(version);
        let applied = apply(&catalogue, &Command::Propose(propose), 0, &DefinitionValidator);
        applied.unwrap().catalogue.history_entries().any(|entry| entry.is_edition())
    };
    assert!(is_marked(OLD_VERSIONS[1]));
    assert!(!is_marked(CLUSTER_VERSION));
}

#[test]
fn a_file_cannot_bring_back_an_edition_that_another_file_has_replaced() {
    let import = |name: &str| {
        let mut list = ListDefinition::from_text(&edition(name).body.unwrap()).unwrap();
        list.shrinks_to = Some(1);
        list.checksum = Some(list.compute_checksum());
        Change::put(ObjectKind::List, "l", serde_json::to_string(&list).unwrap())
    };
    let mut catalogue = Catalogue::default().at_version(CLUSTER_VERSION);
    for name in ["morning", "noon"] {
        let change_set = ChangeSet::new(name, "a file", vec![import(name)]).normalised().unwrap();
        let propose = Propose { change_set, author: Author::named("ann"), at: TimestampMs(1_000) };
        let applied = apply(&catalogue, &Command::Propose(propose), 0, &DefinitionValidator);
        catalogue = applied.unwrap().catalogue;
    }

    let stored = catalogue.find(ObjectKind::List, "l").unwrap();
    let keep = |name| keep_in_file(&catalogue, stored, &import(name));
    assert_eq!(keep("morning").unwrap().entries.get(0).unwrap().value, "noon");
    assert!(keep("noon").is_none());
    assert!(keep("evening").is_none());
}

#[test]
fn a_file_of_the_same_day_delists_only_with_a_later_time() {
    let import = |time: Option<&str>, names: &[&str]| {
        let entry = |name: &&str| json!({ "value": name, "qualifiers": { "id": name } });
        let entries: Vec<_> = names.iter().map(entry).collect();
        let at = time.map(|time| format!("2026-03-01T{time}:00Z"));
        let file = json!({ "entries": entries, "published": "2026-03-01", "published_at": at });
        let mut list: ListDefinition = serde_json::from_value(file).unwrap();
        list.checksum = Some(list.compute_checksum());
        list
    };
    let put = |list: &ListDefinition| {
        Change::put(ObjectKind::List, "l", serde_json::to_string(list).unwrap())
    };
    let store = |catalogue: &Catalogue, id: &str, list: &ListDefinition| {
        let change_set = ChangeSet::new(id, "a file", vec![put(list)]).normalised().unwrap();
        let propose = Propose { change_set, author: Author::named("ann"), at: TimestampMs(1_000) };
        let applied = apply(catalogue, &Command::Propose(propose), 0, &DefinitionValidator);
        applied.unwrap().catalogue
    };
    let empty = Catalogue::default().at_version(CLUSTER_VERSION);
    let catalogue = store(&empty, "noon", &import(Some("12:00"), &["ann", "bo"]));
    let stored = catalogue.find(ObjectKind::List, "l").unwrap();

    let morning = import(Some("08:00"), &["ann"]);
    assert_eq!(keep_in_file(&catalogue, stored, &put(&morning)).unwrap().entries.len(), 2);

    for (file, is_new) in [
        (morning, false),
        (import(Some("18:00"), &["ann"]), true),
        (import(Some("12:00"), &["ann"]), false),
        (import(None, &["ann", "cy"]), false),
        (import(None, &["ann", "bo", "cy"]), true),
    ] {
        assert_eq!(is_new_edition(&catalogue, stored, &file), is_new, "{file:?}");
    }
}

#[test]
fn a_file_cannot_give_a_replaced_edition_a_later_day() {
    for managed_by in [None, Some(Maintainer::Publisher)] {
        let import = |day: u32, name: &str, shrinks_to: Option<u64>| {
            let entries = json!([{ "value": name, "qualifiers": { "id": name } }]);
            let file = json!({ "entries": entries, "published": format!("2026-03-0{day}") });
            let mut list: ListDefinition = serde_json::from_value(file).unwrap();
            list.managed_by = managed_by;
            list.shrinks_to = shrinks_to;
            list.checksum = Some(list.compute_checksum());
            Change::put(ObjectKind::List, "l", serde_json::to_string(&list).unwrap())
        };
        let store = |catalogue: &Catalogue, change: Change| {
            let id = format!("file-{}", catalogue.revision());
            let change_set = ChangeSet::new(id, "a file", vec![change]).normalised().unwrap();
            let at = TimestampMs(1_000);
            let propose = Propose { change_set, author: Author::named("ann"), at };
            let applied = apply(catalogue, &Command::Propose(propose), 0, &DefinitionValidator);
            applied.map(|done| done.catalogue).map_err(|refusal| format!("{refusal:?}"))
        };

        let mut catalogue = Catalogue::default().at_version(CLUSTER_VERSION);
        for (day, name) in [(1, "ann"), (2, "bo"), (3, "bo")] {
            catalogue = store(&catalogue, import(day, name, None)).unwrap();
        }
        let patch = Change::patch("l", r#"{"add":[{"value":"x"}]}"#);
        let catalogue = store(&catalogue, patch).unwrap();

        let refusal = store(&catalogue, import(4, "ann", None)).err().unwrap();
        assert!(refusal.contains("--allow-shrink"), "{refusal}");
        assert!(store(&catalogue, import(4, "ann", Some(1))).is_ok());

        // Files of the list's own day may be the older ones, although the list has never had them.
        let refusal = store(&catalogue, import(3, "cy", None)).err().unwrap();
        assert!(refusal.contains("newer edition: download the files again"), "{refusal}");

        assert!(store(&catalogue, import(4, "bo", None)).is_ok());
        assert!(store(&catalogue, import(4, "cy", None)).is_ok());
    }
}

/// Returns a list as an import writes it.
fn imported(mut fields: serde_json::Value, names: &[&str]) -> Change {
    let entry = |name: &&str| json!({ "value": name, "qualifiers": { "id": name } });
    fields["entries"] = names.iter().map(entry).collect();
    let mut list: ListDefinition = serde_json::from_value(fields).unwrap();
    list.checksum = Some(list.compute_checksum());
    Change::put(ObjectKind::List, "l", serde_json::to_string(&list).unwrap())
}

/// Returns the next catalogue, or `None` if the leader refuses the change.
fn try_change(catalogue: &Catalogue, request_id: &str, change: Change) -> Option<Catalogue> {
    let change_set = ChangeSet::new(request_id, "w", vec![change]).normalised().unwrap();
    let propose = Propose { change_set, author: Author::named("ann"), at: TimestampMs(1_000) };
    let applied = apply(catalogue, &Command::Propose(propose), 0, &DefinitionValidator);
    applied.ok().map(|done| done.catalogue)
}

#[test]
fn a_later_day_does_not_hide_the_earlier_time_of_old_files() {
    let file = |day: &str, stated: &str, names: &[&str]| {
        imported(json!({ "published": day, "published_at": format!("{stated}T00:00:00Z") }), names)
    };
    let empty = Catalogue::default().at_version(CLUSTER_VERSION);
    let current = file("2026-03-01", "2026-02-27", &["ann", "bo"]);
    let catalogue = try_change(&empty, "first", current).unwrap();

    for request_id in ["file", "edition-2"] {
        let old = file("2026-03-02", "2026-02-20", &["ann"]);
        assert!(try_change(&catalogue, request_id, old).is_none());

        let repeated = file("2026-03-02", "2026-02-27", &["ann", "bo"]);
        assert!(try_change(&catalogue, request_id, repeated).is_some());
    }
}

#[test]
fn the_accepted_loss_of_a_file_does_not_cover_a_direct_import_of_its_day() {
    let empty = Catalogue::default().at_version(CLUSTER_VERSION);
    let noon = imported(json!({ "published": "2026-03-01" }), &["ann", "bo"]);
    let catalogue = try_change(&empty, "edition-1", noon).unwrap();

    let accepted = || imported(json!({ "published": "2026-03-01", "shrinks_to": 1 }), &["ann"]);
    assert!(try_change(&catalogue, "file", accepted()).is_none());
    assert!(try_change(&catalogue, "edition-2", accepted()).is_some());
}
