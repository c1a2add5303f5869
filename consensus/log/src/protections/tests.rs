use serde_json::{Value as Json, json};
use verdict_config::ObjectKind::{self, Flag, Flow, Label, Queue, RuleSet};
use verdict_config::TimestampMs;

use crate::{
    Author, Catalogue, Change, ChangeRejected, ChangeSet, Command, DefinitionValidator, Propose,
    RollbackOptions, apply, plan_rollback_with_notes,
};

fn commit(catalogue: &Catalogue, change_set: ChangeSet) -> Catalogue {
    let propose = Propose { change_set, author: Author::named("ann"), at: TimestampMs(1) };
    let index = catalogue.revision() + 1;
    apply(catalogue, &Command::Propose(propose), index, &DefinitionValidator).unwrap().catalogue
}

/// Returns a catalogue with one revision for each list of changes.
fn history(revisions: Vec<Vec<Change>>) -> Catalogue {
    revisions.into_iter().fold(Catalogue::default(), |catalogue, changes| {
        commit(&catalogue, ChangeSet::new(catalogue.revision().to_string(), "a test", changes))
    })
}

/// Rolls back to the first revision.
fn roll_back(
    catalogue: &Catalogue,
    named: &[Change],
    options: RollbackOptions,
) -> Result<Catalogue, ChangeRejected> {
    let named: Vec<_> = named.iter().flat_map(Change::object).collect();
    let (set, _) =
        plan_rollback_with_notes(catalogue, "back".into(), "a test".into(), 1, &named, options)?;
    Ok(commit(catalogue, set))
}

fn roll_back_all(revisions: Vec<Vec<Change>>) -> Catalogue {
    roll_back(&history(revisions), &[], RollbackOptions::default()).unwrap()
}

fn put(kind: ObjectKind, name: &str, mut value: Json, more: Json) -> Change {
    value.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    Change::put(kind, name, value.to_string())
}

fn flow(description: &str, more: Json) -> Change {
    let fields = json!({ "card": { "type": "string" } });
    put(Flow, "pay", json!({ "flow": "pay", "description": description, "fields": fields }), more)
}

fn flag(more: Json) -> Change {
    let variants = json!({ "on": true, "off": false });
    put(
        Flag,
        "f",
        json!({ "state": "ENABLED", "variants": variants, "defaultVariant": "on" }),
        more,
    )
}

fn label(mature_after: &str) -> Change {
    let (name, example) = Label.object_type().properties().example;
    put(
        Label,
        name,
        serde_json::from_str(example).unwrap(),
        json!({ "mature_after": mature_after }),
    )
}

fn queue() -> Change {
    put(Queue, "desk", json!({ "queue": "desk" }), json!({}))
}

fn value(catalogue: &Catalogue, kind: ObjectKind, name: &str) -> Json {
    catalogue.find(kind, name).map_or(Json::Null, |object| object.json().unwrap())
}

#[test]
fn a_rollback_keeps_the_longer_retention_and_restores_the_rest() {
    for (earlier, present, default_keep_days, expected) in [
        (Some(10), Some(400), 90, Some(400)),
        (Some(400), Some(10), 90, Some(400)),
        (None, Some(60), 90, None),
        (None, Some(60), 30, Some(60)),
        (Some(200), None, 90, Some(200)),
        (Some(200), None, 400, None),
    ] {
        let version =
            |text, days: Option<u32>| flow(text, json!({ "record": { "keep_days": days } }));
        let catalogue = history(vec![vec![version("old", earlier)], vec![version("new", present)]]);
        let options = RollbackOptions { default_keep_days, ..RollbackOptions::default() };

        let restored = value(&roll_back(&catalogue, &[], options).unwrap(), Flow, "pay");
        assert_eq!(restored["record"]["keep_days"], json!(expected), "{earlier:?} {present:?}");
        assert_eq!(restored["description"], "old");
    }
}

#[test]
fn only_a_name_from_a_person_gives_up_a_protection() {
    let long = flow("new", json!({ "record": { "keep_days": 400, "legal_days": 300 } }));
    let short = flow("old", json!({ "record": { "keep_days": 10 } }));
    let catalogue = history(vec![vec![short], vec![long.clone()]]);

    for (keeps_protections, expected) in [(true, json!([400, 300])), (false, json!([10, null]))] {
        let options = RollbackOptions { keeps_protections, ..RollbackOptions::default() };
        let restored = roll_back(&catalogue, std::slice::from_ref(&long), options).unwrap();
        let record = &value(&restored, Flow, "pay")["record"];
        assert_eq!(json!([record["keep_days"], record["legal_days"]]), expected);
    }
}

#[test]
fn retention_outlasts_the_rollback_of_a_label_and_of_a_deletion() {
    let name = label("1d").name;
    let first = vec![label("30d"), flow("old", json!({ "label": name }))];
    let restored = roll_back_all(vec![first, vec![label("120d")]]);
    assert_eq!(value(&restored, Label, &name)["mature_after"], "30d");
    assert_eq!(value(&restored, Flow, "pay")["record"]["keep_days"], 240);

    let restored = roll_back_all(vec![
        vec![flow("old", json!({}))],
        vec![flow("new", json!({ "record": { "keep_days": 400 } }))],
        vec![Change::delete(Flow, "pay")],
    ]);
    assert_eq!(value(&restored, Flow, "pay")["record"]["keep_days"], 400);
}

#[test]
fn a_rollback_keeps_the_stronger_mark() {
    let fields = |marks: [Option<bool>; 3]| {
        let [amount, name, city] = marks;
        json!({
            "amount": { "type": "int", "sensitive": amount },
            "name": { "type": "string", "sensitive": name },
            "city": { "type": "string", "sensitive": city },
        })
    };
    let record = json!({ "amount": "amount" });
    let earlier = json!({ "fields": fields([None, Some(false), Some(true)]), "record": record });
    let present = json!({ "fields": fields([Some(true), None, Some(false)]) });

    let restored = roll_back_all(vec![vec![flow("old", earlier)], vec![flow("new", present)]]);
    let restored = value(&restored, Flow, "pay");
    let marks =
        ["amount", "name", "city"].map(|name| restored["fields"][name]["sensitive"].as_bool());
    assert_eq!(marks, [Some(true), None, Some(true)]);
    assert_eq!(restored["description"], "old");
}

#[test]
fn monitoring_goes_on_with_its_queue_also_if_its_flow_is_new() {
    let review = json!({ "queue": "desk", "rescreen": true, "every": "30d" });
    let monitored = flow("new", json!({ "unit": "card", "review": review }));

    for (first, description) in [(flow("old", json!({})), "old"), (label("1d"), "new")] {
        let second = vec![monitored.clone(), queue(), flag(json!({}))];
        let restored = roll_back_all(vec![vec![first], second]);

        assert_eq!(value(&restored, Flow, "pay")["review"], review);
        assert_eq!(value(&restored, Flow, "pay")["description"], description);
        assert!(restored.find(Queue, "desk").is_some() && restored.find(Flag, "f").is_none());
    }
}

#[test]
fn a_killed_flag_stays_killed_and_keeps_stopping_its_rule() {
    let killed = flag(json!({ "off": "off", "owner": "bo" }));
    let restored = roll_back_all(vec![vec![flag(json!({ "owner": "ann" }))], vec![killed.clone()]]);
    let restored = value(&restored, Flag, "f");
    assert_eq!(json!([restored["off"], restored["owner"]]), json!(["off", "ann"]));

    let only_kill = history(vec![vec![flag(json!({ "owner": "bo" }))], vec![killed.clone()]]);
    let refused = roll_back(&only_kill, &[], RollbackOptions::default()).unwrap_err();
    assert!(refused.to_string().contains("--object flag/f"), "{refused}");

    let rules = |rule: Json| {
        put(RuleSet, "r", json!({ "rule_set": "r", "flow": "pay" }), json!({ "rules": [rule] }))
    };
    let restored = roll_back_all(vec![
        vec![flow("old", json!({})), rules(json!({ "id": "a", "when": "true" }))],
        vec![killed, rules(json!({ "id": "a", "when": "false", "flag": "f" }))],
    ]);
    let expected = json!([{ "id": "a", "when": "true", "flag": "f" }]);
    assert_eq!(value(&restored, RuleSet, "r")["rules"], expected);
    assert_eq!(value(&restored, Flag, "f")["off"], "off");
}
