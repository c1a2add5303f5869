use serde_json::json;
use verdict_config::ObjectName;
use verdict_config::catalogue::FOLDER_FILE;
use verdict_consensus::Change;

use super::*;

fn id(kind: ObjectKind) -> ObjectId {
    ObjectId { kind, name: ObjectName::new(kind, "pay").unwrap() }
}

/// Returns a rule set from words such as `a1`: the rule `a` with the limit 1.
fn rules(words: &str) -> Json {
    let rule = |word: &str| json!({ "id": &word[..1], "when": format!("amount > {}", &word[1..]) });
    let rules: Vec<Json> = words.split_whitespace().map(rule).collect();
    json!({ "rule_set": "pay", "flow": "pay", "rules": rules })
}

fn merge(kind: ObjectKind, [base, ours, theirs]: [Option<Json>; 3]) -> Merged {
    let id = id(kind);
    let base = base.map(|body| base_of(&id, &body));
    FolderSide { id: &id, base: base.as_ref(), value: ours.as_ref() }.merge(theirs.as_ref())
}

/// Merges rule sets. `-` is an absent one.
fn merge_rules(sides: [&str; 3]) -> Merged {
    merge(ObjectKind::RuleSet, sides.map(|words| (words != "-").then(|| rules(words))))
}

#[test]
fn changes_of_different_rules_merge_and_a_second_merge_changes_nothing() {
    for [base, ours, theirs, expected] in [
        ["a1 b1", "a2 b1", "a1 b1 c1", "a2 b1 c1"],
        ["a1 b1", "a1 d1 b1", "c1 a1", "c1 a1 d1"],
        ["a1 b1", "b1", "a1 b2", "b2"],
        ["a1 b1", "b1 a1", "a1 c1 b2", "b2 a1 c1"],
        ["a1 b1", "a2 b1", "b1 a1", "b1 a2"],
        ["a1", "a2", "a2 b1", "a2 b1"],
        ["-", "a1", "a1 b1", "a1 b1"],
    ] {
        let merged = merge_rules([base, ours, theirs]);
        let wanted = normalise(&id(ObjectKind::RuleSet), &rules(expected)).into_owned();
        assert!(!merged.has_conflict() && !merged.edits.is_empty(), "{expected}");
        assert_eq!(merged.value, Some(wanted));
        assert!(merge_rules([ours, ours, expected]).is_applied, "{expected}");
    }
}

#[test]
fn changes_of_the_same_part_conflict() {
    for [base, ours, theirs, place] in [
        ["a1", "a2", "a3", "rule a"],
        ["a1 b1", "b1", "a2 b1", "rule a"],
        ["a1 b1", "a2 b1", "b1", "rule a"],
        ["a1", "a1 b1", "a1 b2", "rule b"],
        ["a1 b1 c1", "b1 a1 c1", "a1 c1 b1", "the order of rules"],
        ["a1", "a2", "-", "its deletion"],
        ["a1", "-", "a2", "the whole object"],
        ["-", "a1", "a2", "rule a"],
        ["-", "a1 b1", "a1", "the whole object"],
    ] {
        let merged = merge_rules([base, ours, theirs]);
        let conflicts = merged.edits.iter().filter(|edit| edit.is_conflict);
        assert_eq!(conflicts.map(Edit::label).collect::<Vec<_>>(), [place]);
    }
}

#[test]
fn only_the_side_that_had_an_object_deletes_it() {
    assert!(merge_rules(["a1", "a1", "-"]).value.is_none());
    assert!(merge_rules(["a1", "-", "a1"]).value.is_none());
    assert!(merge_rules(["-", "-", "a1"]).is_applied);
}

#[test]
fn the_folder_that_had_an_archived_experiment_deletes_it() {
    let id = id(ObjectKind::Experiment);
    let arms = json!([{ "name": "a", "weight": 50 }, { "name": "b", "weight": 50 }]);
    let draft = json!({ "experiment": "pay", "arms": arms });
    let base = base_of(&id, &draft);

    let is_deleted = |base: Option<&Json>, state: &str| {
        let mut stored = draft.clone();
        stored["state"] = json!(state);
        let object = FolderObject {
            id: &id,
            base,
            file: None,
            strategy: Strategy::Merge,
            force_models: false,
        };
        object.merge(&Change::delete(id.kind, "pay"), |_| Some(stored.clone())).is_none()
    };
    assert!(is_deleted(Some(&base), "archived"));
    assert!(!is_deleted(Some(&base), "running"));
    assert!(!is_deleted(None, "archived"));
}

#[test]
fn an_export_from_a_branch_yields_to_what_was_applied_since() {
    let outline = |words: &str| base_of(&id(ObjectKind::RuleSet), &rules(words));
    for row in [
        ["a1", "a1", "a2", "a2"],
        ["a1 b1", "a1 b2 c1", "d1 a2 b1", "d1 a2 b2 c1"],
        ["a1 b1 c1", "a2 b1", "a3 c1", "a3"],
        ["a1 b1", "a1 c1 b1", "b1 a1", "b1 a1 c1"],
    ] {
        let [earlier, exported, applied, expected] = row.map(outline);
        assert_eq!(rebase(Some(&earlier), Some(&exported), Some(&applied)), Some(expected));
    }
}

#[test]
fn a_written_default_is_no_edit() {
    let mut theirs = rules("a1");
    theirs["rules"][0]["then"] = json!({});
    let merged = merge(ObjectKind::RuleSet, [rules("a1"), rules("a2"), theirs].map(Some));
    assert!(merged.edits.is_empty());
}

#[test]
fn entries_merge_by_value() {
    let list = |values: &str| {
        let entries: Vec<Json> = values.split(' ').map(|value| json!({ "value": value })).collect();
        Some(json!({ "entries": entries }))
    };
    let merged = merge(ObjectKind::List, ["freed old", "new freed", "old thief"].map(list));
    assert!(!merged.has_conflict());
    assert_eq!(merged.value, list("new thief"));
}

#[test]
fn each_rule_keeps_its_comments() {
    let head = "rule_set: pay\nflow: pay\nrules:\n";
    let ours = format!("{head}  # From git.\n  - id: a\n    when: amount > 2\n");
    let theirs =
        format!("{head}- id: a\n  when: amount > 1\n# Ann's.\n- id: b\n  when: amount > 1\n");
    let merged = merge_rules(["a1", "a2", "a1 b1"]).value.unwrap();

    let text = merge_texts(&id(ObjectKind::RuleSet), &merged, &ours, &theirs);
    assert_eq!(text.unwrap(), format!("{ours}  # Ann's.\n  - id: b\n    when: amount > 1\n"));

    let edited = merge_rules(["a2", "a2", "a1"]).value.unwrap();
    let text = merge_texts(&id(ObjectKind::RuleSet), &edited, &ours, &theirs);
    assert_eq!(text.unwrap(), ours.replace("> 2", "> 1"));
}

#[test]
fn a_misspelt_setting_is_an_error() {
    let read = |text: &str| FolderSettings::read(&[(FOLDER_FILE.to_owned(), text.into())].into());
    assert_eq!(read(&FolderSettings::text("007")).unwrap().name.unwrap(), "007");
    assert_eq!(read("name: shop\nmerg: true\n").unwrap_err()[0].line, Some(2));
    assert!(read("merge: yes\n").is_err() && read("name: A/b\n").is_err());
}

#[test]
fn the_hashes_of_stored_bases_stay_the_same() {
    assert_eq!(digest(&json!({ "b": [1], "a": "x" })), "jBht_ufI0yJI");
}

#[test]
fn a_base_of_version_13_still_tells_the_edits_of_a_folder_from_those_of_the_migration() {
    let id = id(ObjectKind::RuleSet);
    let with_flag = |words: &str| {
        let mut set = rules(words);
        set["rules"][0]["flag"] = json!("idle");
        set
    };

    let mut base = base_of(&id, &with_flag("a1 b1"));
    let applied = normalise(&id, &with_flag("a1 b1")).into_owned();
    for (position, mut rule) in applied["rules"].as_array().unwrap().iter().cloned().enumerate() {
        rule["unknown"] = json!("no_match");
        base["rules"][position] = json!(digest(&rule["id"]) + &digest(&rule));
    }

    let ours = with_flag("a1 b2");
    let side = FolderSide { id: &id, base: Some(&base), value: Some(&ours) };
    let merged = side.merge(Some(&rules("a1 b1")));
    assert!(!merged.has_conflict());
    assert_eq!(merged.value, Some(normalise(&id, &rules("a1 b2")).into_owned()));
}

#[test]
fn a_rule_that_no_longer_fails_open_in_the_cluster_stays_so() {
    let mut open = rules("a1");
    open["rules"][0]["unknown"] = json!("no_match");
    let merged = merge(ObjectKind::RuleSet, [open.clone(), open, rules("a1")].map(Some));
    assert!(merged.is_applied && !merged.has_conflict());
}
