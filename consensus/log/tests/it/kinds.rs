//! One object of each kind, from the change set to the state, and its hashes. The hashes are part of
//! the log and of snapshots, so no change of the table of kinds may change them.

use serde_json::{Value as Json, json};
use verdict_config::settings::Role;
use verdict_config::{ObjectKind, ObjectType};
use verdict_consensus::permissions::{Action, check_role, is_planned};
use verdict_consensus::{
    Catalogue, Change, ChangeSet, Command, DefinitionValidator, NoValidation, Object, apply,
    interface_hash,
};

use super::support::{command, id, put};

/// Every row of the table brings an example, so this test covers a new kind without an edit.
#[test]
fn an_example_of_each_row_is_applied_and_removed() {
    let rows = ObjectType::ALL.iter().copied();
    // A reset of the time is a change set of its own. The examples of two rows are the same list.
    // A learning object needs a flow with a label and a model.
    let own = [ObjectType::TimeReset, ObjectType::SnoozeList, ObjectType::Learning];
    let rows: Vec<ObjectType> =
        rows.filter(|row| !own.contains(row) && !is_planned(*row)).collect();
    let example = |row: &ObjectType| (row.kind(), row.properties().example);
    let puts = rows.iter().map(example).map(|(kind, (name, value))| Change::put(kind, name, value));
    let set = ChangeSet::new("put", "w", puts.collect());
    for row in &rows {
        let (kind, (name, value)) = example(row);
        let set = ChangeSet::new("r", "w", vec![Change::put(kind, name, value)]);
        let permitted = Role::ALL.map(|role| check_role(role, Action::Change(&set)).is_ok());
        assert_eq!(permitted, Role::ALL.map(|role| role >= row.properties().role), "{row:?}");
    }
    // The log stores commands as bytes.
    let stored = command(set, 1_000).encode().unwrap();
    let put = Command::decode(&stored).unwrap();
    let catalogue = apply(&Catalogue::default(), &put, 1, &DefinitionValidator).unwrap().catalogue;
    assert_eq!(catalogue.len(), rows.len());

    let deletes = rows.iter().map(example).map(|(kind, (name, _))| Change::delete(kind, name));
    let delete = command(ChangeSet::new("delete", "w", deletes.collect()), 1_000);
    let empty = apply(&catalogue, &delete, 2, &DefinitionValidator).unwrap().catalogue;
    assert!(empty.is_empty());
}

/// Returns one object of each kind, and of each group of names that has a meaning of its own.
fn objects() -> Vec<(ObjectKind, &'static str, Json)> {
    let hash = "0b".repeat(32);
    let fields = json!({ "amount": { "type": "int" }, "note": { "type": "string" } });
    let when = r#"keywords("words", note) && lookup("codes", "risk", note) == "high""#;
    let model = json!({
        "manifest": {
            "format": 1, "name": "m", "network": "ngram_mlp", "labels": ["no", "yes"],
            "positive_label": "yes", "columns": [{ "name": "note", "kind": { "kind": "text" } }],
            "temperature": 1.0, "metrics": {}, "seed": 1,
        },
        "files": [{ "path": "model.json", "sha256": hash, "size": 3 }],
        "content_hash": hash,
    });
    let variants = json!({ "on": true, "off": false });
    let rule = json!({ "id": "r", "when": when, "then": { "points": 1 } });
    let listed = json!([{ "value": "casino", "qualifiers": { "country": "GB" } }]);
    vec![
        (ObjectKind::Flag, "f", json!({ "state": "ENABLED", "variants": variants })),
        (ObjectKind::Segment, "beta", json!({ "==": [{ "var": "beta" }, true] })),
        (ObjectKind::List, "words", json!({ "entries": listed })),
        (ObjectKind::Table, "codes", json!({ "columns": ["note", "risk"], "rows": [["a", "b"]] })),
        (
            ObjectKind::RuleSet,
            "risk",
            json!({ "rule_set": "risk", "flow": "pay", "rules": [rule] }),
        ),
        (ObjectKind::Flow, "pay", json!({ "flow": "pay", "fields": fields, "rules": ["risk"] })),
        (ObjectKind::Model, "m", model),
        (ObjectKind::Alias, "champion", json!({ "model": "m" })),
        (ObjectKind::Experiment, "e", json!({ "flag": "f" })),
        (ObjectKind::Rollout, "r", json!({ "flag": "f" })),
        (ObjectKind::Key, "shop", json!({ "role": "decider", "hash": hash })),
        (ObjectKind::Member, "node-1", json!({ "region": "eu" })),
        (ObjectKind::Member, "cluster", json!({ "remove_dead_after_s": 600 })),
        (ObjectKind::Member, "join-a", json!({ "voter": true })),
        (ObjectKind::Setting, "limit", json!(7)),
        (ObjectKind::Setting, "draft.risk", json!({ "rule_set": "risk" })),
        (ObjectKind::Setting, "flag-file.pay", json!({ "form": "object", "document": {} })),
        (ObjectKind::Setting, "snooze-1", json!({ "flow": "pay" })),
    ]
}

/// The interface of a model is its columns and labels.
#[test]
fn the_interface_of_a_model_is_hashed() {
    let (name, value) = ObjectType::Model.properties().example;
    let object = Object::new(id(ObjectKind::Model, name), value.as_bytes().into(), 1);
    assert_eq!(&interface_hash(&object).to_hex()[..16], "68fb16dedbaa4257");
}

#[test]
fn hashes_of_each_kind_stay_as_they_are() {
    let changes = objects().iter().map(|(kind, name, body)| put(*kind, name, body)).collect();
    let set = command(ChangeSet::new("all", "w", changes), 1_000);
    let catalogue = apply(&Catalogue::default(), &set, 1, &NoValidation).unwrap().catalogue;
    let interfaces: Vec<String> = objects()
        .iter()
        .map(|(kind, name, _)| {
            let hash = interface_hash(catalogue.get(&id(*kind, name)).unwrap()).to_hex();
            format!("{kind}/{name} {}", &hash[..16])
        })
        .collect();
    let expected = [
        "flag/f ae1cd7dc136f234e",
        "segment/beta 641967b2af38bc65",
        "list/words 36592797c59749e5",
        "table/codes 019bbb9c1213e771",
        "rule_set/risk 3bbfd824eae09c92",
        "flow/pay c771d3d068a6ce5e",
        "model/m 6a1b4b0ccc64998e",
        "alias/champion 34fdab7a357dd616",
        "experiment/e 551ca845d0b71c2e",
        "rollout/r 24c5cef7e70fbc55",
        "key/shop ce974bec991422ba",
        "member/node-1 b39ffdcd58dc1f38",
        "member/cluster 334c3da1bc69147c",
        "member/join-a 23d831e408efffe5",
        "setting/limit 81573ba3b615f9f7",
        "setting/draft.risk 36c5cc7284d84f21",
        "setting/flag-file.pay 841fb1b52f87656d",
        "setting/snooze-1 e10443673c83863d",
    ];
    assert_eq!(interfaces, expected);
    let state = "acfd148beccedbea7692b8e9f9ce26a409c537d6cdece8f3e8de8a2268cba869";
    assert_eq!(catalogue.state_hash().to_hex(), state);
}
