//! The numbers that the plan of a put gives to models.

use serde_json::{Value as Json, json};
use verdict_config::catalogue::are_equivalent;
use verdict_config::definition::EXPLICIT_VERSION_FILE;
use verdict_config::{ObjectKind, ObjectType, TimestampMs};
use verdict_consensus::experiments::{Intent, PlanTime};
use verdict_consensus::{
    Author, Catalogue, ChangeSet, Command, DefinitionValidator, Propose, apply,
};

use super::support::put;

const NOW: TimestampMs = TimestampMs(1_000);

fn model(content: u8, version: &str) -> Json {
    let mut model: Json = serde_json::from_str(ObjectType::Model.properties().example.1).unwrap();
    model["content_hash"] = format!("{content:064}").into();
    model["manifest"]["version"] = version.into();
    model
}

/// Puts a model as `risk`, checks that a retry has the same plan, and returns the stored version.
fn push(catalogue: &mut Catalogue, model: &Json) -> Json {
    let index = catalogue.revision() + 1;
    let changes = vec![put(ObjectKind::Model, "risk", model)];
    let intent = Intent::Changes(ChangeSet::new(format!("push-{index}"), "a test", changes));
    let planned = intent.plan(catalogue, PlanTime::Now(NOW)).unwrap();

    let propose = Propose { change_set: planned.clone(), author: Author::named("ann"), at: NOW };
    let applied = apply(catalogue, &Command::Propose(propose), index, &DefinitionValidator);
    *catalogue = applied.unwrap().catalogue;
    assert_eq!(intent.plan(catalogue, PlanTime::Now(NOW)).unwrap().changes, planned.changes);

    let stored = catalogue.find(ObjectKind::Model, "risk").unwrap();
    let value = stored.json().unwrap();
    assert!(are_equivalent(&stored.id, &value, model));
    value["manifest"]["version"].clone()
}

#[test]
fn another_model_gets_the_next_number_and_a_known_one_keeps_its_own() {
    let mut catalogue = Catalogue::default();
    for (content, expected) in [(1, "1"), (2, "2"), (2, "2"), (1, "1"), (3, "3"), (2, "2")] {
        assert_eq!(push(&mut catalogue, &model(content, "1")), expected);
    }
}

#[test]
fn explicit_versions_stay() {
    let mut catalogue = Catalogue::default();
    for (content, version) in [(1, "7"), (2, "20270101"), (3, "spring")] {
        assert_eq!(push(&mut catalogue, &model(content, version)), version);
    }

    let mut explicit = model(4, "1");
    explicit["files"][0]["path"] = EXPLICIT_VERSION_FILE.into();
    assert_eq!(push(&mut catalogue, &explicit), "1");
    assert_eq!(push(&mut catalogue, &model(5, "1")), "8");
}

#[test]
fn the_challenger_of_a_rollout_gets_the_next_number() {
    let mut catalogue = Catalogue::default();
    push(&mut catalogue, &model(1, "1"));

    let rollout =
        json!({ "changes": [{ "kind": "model", "name": "risk", "body": model(2, "1") }] });
    let set = ChangeSet::new("roll", "a test", vec![put(ObjectKind::Rollout, "next", &rollout)]);
    let planned = Intent::Changes(set).plan(&catalogue, PlanTime::Now(NOW)).unwrap();
    let value: Json = serde_json::from_slice(planned.changes[0].body.as_ref().unwrap()).unwrap();
    assert_eq!(value["changes"][0]["body"], model(2, "2"));
}
