//! Patches of lists: their results, their faults, and their own budget in the history.

use std::sync::Arc;

use serde_json::{Value as Json, json};
use verdict_config::{Code, ObjectKind};
use verdict_consensus::catalogue::{decode_snapshot, encode_snapshot};
use verdict_consensus::{
    Catalogue, Change, ChangeRejected, ChangeSet, DefinitionValidator, Limits, Op, apply,
    plan_rollback,
};

use crate::support::{DAY_MS, after, command, id, put, run, setting};

fn patch(body: &Json) -> Vec<Change> {
    vec![Change::patch("l", body.to_string())]
}

fn whole(entries: &Json) -> Vec<Change> {
    vec![put(ObjectKind::List, "l", &json!({ "entries": entries, "owner": "fraud" }))]
}

#[test]
fn a_patch_changes_the_rows_and_not_the_object() {
    let check = |before: Json, change: Json, expected: &[&str]| {
        let first = after(&Catalogue::default(), "put", whole(&before));
        let done = run(&first, "patch", patch(&change)).unwrap();
        assert_eq!(done.applied.applied[0].op, Op::Put);

        let list = id(ObjectKind::List, "l");
        assert!(Arc::ptr_eq(first.get(&list).unwrap(), done.catalogue.get(&list).unwrap()));
        let merged = done.catalogue.merged_list("l").unwrap();
        assert_eq!(merged.entries.iter().map(|entry| entry.value).collect::<Vec<_>>(), expected);
        assert!(run(&done.catalogue, "patch", patch(&change)).unwrap().applied.repeated);
    };
    let [a, b] = ["a", "b"].map(|value| json!({ "value": value }));
    let party = |id: &str| json!({ "value": "a", "qualifiers": { "id": id } });
    check(json!([]), json!({ "add": [a, b, a] }), &["a", "b"]);
    check(json!([a, b, a]), json!({ "remove": ["a"] }), &["b"]);
    check(json!([a, b]), json!({ "remove": ["b", "a"] }), &[]);
    check(json!([a, b]), json!({ "remove": ["a"], "add": [a] }), &["b", "a"]);
    check(json!([]), json!({ "add": [party("1"), party("2"), party("1")] }), &["a", "a"]);
}

#[test]
fn a_faulty_patch_is_rejected_with_its_place() {
    let first = after(&Catalogue::default(), "put", whole(&json!([{ "value": "a" }])));
    let check = |changes, code, path: &str| {
        let Err(ChangeRejected::Invalid(faults)) = run(&first, "r", changes) else {
            panic!("{path}")
        };
        assert_eq!((faults[0].code, &faults[0].path), (code, &format!("changes[0].body{path}")));
    };
    check(patch(&json!({})), Code::MissingKey, ".add");
    check(patch(&json!({ "entries": [] })), Code::UnknownKey, ".entries");
    check(patch(&json!({ "remove": ["a", "A"] })), Code::UnknownReference, ".remove[1]");
    check(patch(&json!({ "add": [{ "value": " " }] })), Code::InvalidValue, ".add[0].value");
    check(patch(&json!({ "remove_rows": [1] })), Code::UnknownReference, ".remove_rows[0]");
    check(vec![Change::patch("other", "{}")], Code::UnknownReference, "");
    let stale = Change::patch("l", r#"{"remove":["a"]}"#).expecting(0);
    assert!(matches!(run(&first, "r", vec![stale]), Err(ChangeRejected::Conflict(_))));
}

#[test]
fn blocks_displace_no_rule_from_the_history_and_leave_once_they_have_ended() {
    let limits = Limits { history_entries_max: 5, history_bytes_max: 300, ..Limits::default() };
    let mut catalogue = after(&Catalogue::new(limits), "list", whole(&json!([])));
    for value in [1, 2] {
        catalogue = after(&catalogue, &format!("rule-{value}"), vec![setting("rule", value)]);
    }
    for number in 0..20 {
        let entry = json!({ "value": format!("card-{number}"), "expires": "1970-01-02" });
        catalogue = after(&catalogue, &number.to_string(), patch(&json!({ "add": [entry] })));
    }

    assert_eq!(catalogue.history_len(), 3 + 5);
    assert_eq!(plan_rollback(&catalogue, "back", "w", 2, &[]).unwrap().changes.len(), 1);
    assert_eq!(catalogue.at_revision(5).unwrap().rows_of("l").open_len(), 2);
    assert!(decode_snapshot(&encode_snapshot(&catalogue).unwrap()).unwrap() == catalogue);

    for (day, kept) in [(2, 20), (92, 0)] {
        let set = ChangeSet::new("later", "w", vec![setting("rule", 3)]);
        let later = apply(&catalogue, &command(set, day * DAY_MS), 0, &DefinitionValidator);
        let rows = later.unwrap().catalogue.rows_of("l");
        assert_eq!((rows.open_len(), rows.iter().count()), (0, kept));
    }
}
