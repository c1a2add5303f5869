//! Tests of the migration of objects, on values that only earlier releases could store.

use verdict_config::TimestampMs;

use super::*;
use crate::apply::apply;
use crate::command::{Author, ChangeSet, Command, Propose};
use crate::guards::is_open;
use crate::rollback::plan_rollback;
use crate::validate::{DefinitionValidator, NoValidation, Validator};

fn commit(catalogue: &Catalogue, set: ChangeSet, validator: &dyn Validator) -> Catalogue {
    let change_set = set.normalised().unwrap();
    let propose = Propose { change_set, author: Author::named("ann"), at: TimestampMs(1_000) };
    apply(catalogue, &Command::Propose(propose), 0, validator).unwrap().catalogue
}

fn store(catalogue: &Catalogue, changes: Vec<Change>) -> Catalogue {
    let set = ChangeSet::new(format!("r{}", catalogue.revision()), "w", changes);
    commit(catalogue, set, &NoValidation)
}

fn put(object: &str, value: &Json) -> Change {
    let (kind, name) = object.split_once('/').unwrap();
    Change::put(kind.parse().unwrap(), name, value.to_string())
}

fn value(catalogue: &Catalogue, object: &str) -> Json {
    let (kind, name) = object.split_once('/').unwrap();
    let found = catalogue.find(kind.parse().unwrap(), name);
    found.map_or(Json::Null, |found| found.json().unwrap())
}

fn migrate(stored: &Catalogue) -> Catalogue {
    let migrated = store(stored, changes(stored));
    assert_eq!(changes(&migrated), []);
    migrated
}

fn flag(key: &str, share: u32) -> Json {
    let arms = json!([{ "variant": "off", "weight": 7 }, { "variant": "on", "weight": 3 }]);
    json!({ "state": "ENABLED", "variants": { "on": true, "off": false }, "defaultVariant": "off",
        "experiment": { "key": key, "salt": "s", "share": share, "arms": arms } })
}

#[test]
fn a_working_copy_becomes_a_draft_with_its_base_its_author_and_its_reason() {
    let copy = json!({ "rule_set": "pay", "rules": "not yet valid" });
    let taken = put("draft/rules.pay.1", &json!({}));
    let mut stored = store(&Catalogue::default(), vec![put("rule_set/pay", &json!({})), taken]);
    stored =
        store(&stored, vec![put("setting/draft.pay", &copy), put("setting/draft.n", &json!(7))]);
    let outdated = store(&stored, vec![put("rule_set/pay", &json!({ "flow": "pay" }))]);

    for (catalogue, base) in [(stored, 1), (outdated, 2)] {
        let migrated = migrate(&catalogue);
        let object = migrated.find(ObjectKind::ChangeDraft, "rules.pay.2").unwrap();
        let draft: ChangeDraft = object.parse().unwrap();

        assert!(is_open(object));
        assert_eq!(draft.authors, ["ann"]);
        assert_eq!(draft.why, "w");
        assert_eq!(draft.changes[0].body, copy);
        assert_eq!(draft.changes[0].expected_revision, base);
        assert_eq!(value(&migrated, "setting/draft.pay"), Json::Null);
        assert_eq!(value(&migrated, "setting/draft.n"), 7);
    }
}

#[test]
fn inline_experiments_and_free_json_become_typed_objects() {
    let free = json!({ "flag": "f", "state": "running" });
    let mut objects = vec![put("flag/f", &flag("e", 10)), put("flag/g", &flag("e", 10))];
    objects.extend(["experiment/e", "experiment/other", "rollout/r"].map(|name| put(name, &free)));
    let migrated = migrate(&store(&Catalogue::default(), objects));

    let rule = verdict_config::definition::inline_experiment(&flag("e", 10)).unwrap();
    assert!(assigns_like(&find_experiment(&migrated, "e").unwrap(), &rule));
    assert_eq!(flags_of(&migrated, "e").count(), 2);

    for name in ["experiment/e", "experiment/other", "rollout/r"] {
        let typed = value(&migrated, name);
        assert!(typed["description"].as_str().unwrap().ends_with(&free.to_string()), "{typed}");
    }
    for object in migrated.objects() {
        assert_eq!(DefinitionValidator.check_object(object), [], "{}", object.id);
    }
}

#[test]
fn an_experiment_that_no_object_can_hold_stays_inline() {
    let flags =
        [("flag/a", flag("No Name", 10)), ("flag/b", flag("e", 10)), ("flag/c", flag("e", 20))];
    let puts = flags.iter().map(|(name, flag)| put(name, flag)).collect();
    assert_eq!(changes(&store(&Catalogue::default(), puts)), []);
}

#[test]
fn a_rollback_past_the_migration_restores_objects() {
    let first = store(&Catalogue::default(), vec![put("flag/f", &flag("e", 10))]);
    let copy = put("setting/draft.pay", &json!({ "rule_set": "pay" }));
    let free = put("rollout/r", &json!({ "flag": "f" }));
    let migrated = migrate(&store(&first, vec![put("flag/f", &flag("e", 20)), copy, free]));

    let edited = store(&migrated, vec![put("setting/limit", &json!(7))]);
    let to_last = plan_rollback(&edited, "back", "w", 2, &[]).unwrap();
    let names: Vec<&str> = to_last.changes.iter().map(|change| change.name.as_str()).collect();
    assert_eq!(names, ["limit"]);

    let to_first = plan_rollback(&migrated, "back", "w", 1, &[]).unwrap();
    let restored = commit(&migrated, to_first, &DefinitionValidator);
    let run = value(&restored, "experiment/e");
    assert_eq!(value(&restored, "flag/f")["experiment"], "e");
    assert_eq!(run["allocation"].as_f64(), Some(10.0));
    assert_eq!(run["started_at"], value(&migrated, "experiment/e")["started_at"]);
}
