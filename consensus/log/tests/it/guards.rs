//! The ways round a guard, each with the harmless change beside it.

use serde_json::{Value as Json, json};
use verdict_config::ObjectKind::{
    self, Alias, Experiment, Flag, Flow, Guard, List, Model, Rollout, RuleSet, Segment, Setting,
    Table,
};
use verdict_config::definition::{
    ChangeDraft, DraftApproval, DraftedChange, ListDefinition, RolloutAction, RolloutPhase,
    RolloutState, Transition,
};
use verdict_config::settings::Role;
use verdict_config::{Code, TimestampMs};
use verdict_consensus::guards::check;
use verdict_consensus::{
    Catalogue, Change, ChangeSet, NoValidation, apply, plan_rollback, rollouts,
};

use super::support::{command, put};

fn after(catalogue: &Catalogue, changes: Vec<Change>) -> Catalogue {
    let index = catalogue.revision() + 1;
    let set = ChangeSet::new(index.to_string(), "a test", changes);
    apply(catalogue, &command(set, 1), index, &NoValidation).unwrap().catalogue
}

fn guard(catalogue: &Catalogue, pattern: &str) -> Catalogue {
    after(catalogue, vec![put(Guard, "g", &json!({ "guard": "g", "objects": [pattern] }))])
}

fn is_refused(catalogue: &Catalogue, set: &ChangeSet) -> bool {
    let refusal = check(catalogue, set, "ann").err();
    assert!(refusal.iter().all(|it| it.code == Code::ApprovalMissing), "{refusal:?}");
    refusal.is_some()
}

fn waits(catalogue: &Catalogue, change: &Change) -> bool {
    is_refused(catalogue, &ChangeSet::new("new", "a test", vec![change.clone()]))
}

fn merge(mut value: Json, more: &Json) -> Json {
    value.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    value
}

fn flag(name: &str, more: &Json) -> Change {
    let variants = json!({ "on": true, "off": false });
    let plain = json!({ "state": "ENABLED", "variants": variants, "defaultVariant": "off" });
    put(Flag, name, &merge(plain, more))
}

fn flow(more: &Json) -> Change {
    let plain = json!({
        "flow": "pay", "fields": {}, "rules": ["limits"], "switches": { "rules": "rules-on" },
        "models": { "risk": { "model": "champion" } }, "review": { "queue": "desk" },
        "features": { "large": "true" },
    });
    put(Flow, "pay", &merge(plain, more))
}

fn rules(name: &str) -> Json {
    let when = r#"listed("cards", card) || lookup("risks", "level", card) == "high""#;
    let rule = json!({ "id": "r", "when": when, "flag": "rule-on", "then": { "points": 1 } });
    json!({ "rule_set": name, "flow": "pay", "rules": [rule] })
}

fn experiment(name: &str, state: &str, arm: &Json) -> Change {
    let arm = merge(json!({ "name": "new", "weight": 50 }), arm);
    let arms = json!([{ "name": "old", "weight": 50 }, arm]);
    let mut value = json!({ "experiment": name, "flow": "pay", "state": state, "arms": arms });
    if state != "draft" {
        value["started_at"] = json!("2026-01-01T00:00:00Z");
    }
    put(Experiment, name, &value)
}

fn flag_file(flags: &[&str], staff: bool) -> Change {
    let document = json!({ "flags": flags, "$evaluators": { "staff": staff } });
    put(Setting, "flag-file.main", &json!({ "form": "object", "document": document }))
}

fn rollout() -> Change {
    let changes = json!([{ "kind": "rule_set", "name": "limits", "body": rules("limits") }]);
    let rollout = json!({
        "rollout": "r", "flow": "pay", "changes": changes, "steps": [{ "share": 50 }],
        "guardrails": [{ "measure": "review_rate" }],
    });
    put(Rollout, "r", &rollout)
}

fn shop() -> Catalogue {
    let risky = json!({
        "segments": { "any": ["beta"] }, "prerequisites": [{ "flag": "first", "variant": "on" }],
        "targeting": { "or": [{ "$ref": "staff" }, { "$ref": "friends" }] }, "experiment": "split",
    });
    let objects = vec![
        flow(&json!({})),
        put(RuleSet, "limits", &rules("limits")),
        put(RuleSet, "copy", &rules("copy")),
        put(Alias, "champion", &json!({ "model": "v1" })),
        put(ObjectKind::Queue, "desk", &json!({ "queue": "desk", "escalate_to": "senior" })),
        put(ObjectKind::Queue, "senior", &json!({ "queue": "senior", "due": "2d" })),
        flag("risky", &risky),
        flag("first", &json!({ "segments": { "any": ["early"] } })),
        flag("picker", &json!({ "variants": { "off": { "model": "v2" } } })),
        flag("rules-on", &json!({})),
        flag_file(&["risky"], false),
        experiment("split", "draft", &json!({ "variant": "on" })),
    ];
    after(&Catalogue::default(), objects)
}

#[test]
fn every_kind_waits_for_a_put_a_deletion_and_a_rollback() {
    let mut tried = 0;
    for kind in ObjectKind::ALL {
        let properties = kind.object_type().properties();
        if properties.changed_only_by.is_some() || kind == ObjectKind::Member {
            continue;
        }
        let (name, value) = properties.example;
        let example = Change::put(kind, name, value);
        let empty = guard(&Catalogue::default(), kind.as_str());
        assert!(waits(&empty, &example), "{kind}");
        let filled = after(&empty, vec![example.clone()]);
        assert_eq!(waits(&filled, &Change::delete(kind, name)), kind != ObjectKind::Key, "{kind}");
        let emptied = after(&filled, vec![Change::delete(kind, name)]);
        let objects = [example.object().unwrap()];
        // Some kinds have no rollback.
        if let Ok(back) = plan_rollback(&emptied, "back", "a test", filled.revision(), &objects) {
            assert!(is_refused(&emptied, &back), "{kind}");
            tried += 1;
        }
    }
    assert!(tried > 10, "{tried}");
}

#[test]
fn one_person_kills_a_flag_only_to_a_variant_that_was_approved_for_it() {
    let texts = json!({ "variants": { "off": "a", "old": "b", "new": "c" }, "killVariant": "old" });
    let default_on = json!({ "defaultVariant": "on" });
    let killed = json!({ "defaultVariant": "on", "off": "off" });
    for (approved, edit, expected) in [
        (&json!({}), json!({ "off": "off" }), false),
        (&json!({}), json!({ "off": "on" }), true),
        (&json!({}), json!({ "off": "on", "killVariant": "on" }), true),
        (&json!({}), json!({ "off": "on", "defaultVariant": "on" }), true),
        (&json!({}), json!({ "off": "off", "variants": { "off": true } }), true),
        (&default_on, json!({ "off": "on" }), false),
        (&default_on, json!({ "off": "off" }), false),
        (&killed, json!({ "off": "on" }), true),
        (&killed, json!({ "off": null }), true),
        (&texts, json!({ "off": "off" }), false),
        (&texts, json!({ "off": "old" }), false),
        (&texts, json!({ "off": "new" }), true),
    ] {
        let catalogue = guard(&after(&Catalogue::default(), vec![flag("f", approved)]), "flag");
        let change = flag("f", &merge(approved.clone(), &edit));
        assert_eq!(waits(&catalogue, &change), expected, "{edit} on {approved}");
    }
}

#[test]
fn a_change_waits_if_it_alters_a_guarded_object() {
    let any = |kind, name: &str| put(kind, name, &json!({}));
    let snooze = put(Setting, "snooze-1", &json!({ "flow": "pay", "rule_set": "limits" }));
    let other_rules = json!({ "rules": { "limits": "copy" } });
    let other_model = json!({ "models": { "risk": "v2" } });
    let classify = json!({ "scheme": "s", "rules": ["limits"] });
    let levels = json!({ "medium": 997, "high": 998, "critical": 999 });
    let catalogue = shop();
    for (pattern, change, expected) in [
        ("flag/risky", any(Segment, "beta"), true),
        ("flag/risky", any(Segment, "early"), true),
        ("flag/risky", any(Segment, "friends"), true),
        ("flag/risky", any(Segment, "other"), false),
        ("flag/risky", flag("first", &json!({ "defaultVariant": "on" })), true),
        ("flag/risky", flag_file(&["risky"], true), true),
        ("flag/risky", flag_file(&[], false), true),
        ("flag/risky", flag_file(&["risky", "first"], false), false),
        ("flag/risky", experiment("split", "running", &json!({ "variant": "on" })), true),
        ("flag/risky", experiment("split", "paused", &json!({ "variant": "on" })), false),
        ("flag/picker", any(Model, "v2"), true),
        ("experiment", flag("risky", &json!({})), true),
        ("rule_set/limits", flow(&json!({ "rules": ["copy"] })), true),
        ("rule_set/copy", flow(&json!({ "rules": ["limits", "copy"] })), true),
        ("rule_set/limits", flow(&json!({ "owner": "risk" })), false),
        ("rule_set/limits", put(RuleSet, "copy", &rules("copy")), false),
        ("rule_set/limits", any(Table, "risks"), true),
        ("rule_set/limits", any(List, "cards"), false),
        ("rule_set/limits", flag("rule-on", &json!({})), true),
        ("rule_set/limits", flag("rules-on", &json!({ "defaultVariant": "on" })), true),
        ("rule_set/limits", flow(&json!({ "switches": { "flow": "first" } })), true),
        ("rule_set/limits", flow(&json!({ "switches": { "models": "first" } })), false),
        ("alias", flow(&json!({ "switches": { "models": "first" } })), true),
        ("alias", flag("rules-on", &json!({ "defaultVariant": "on" })), false),
        ("rule_set/limits", flow(&json!({ "rules": ["limits", "new"] })), true),
        ("rule_set/limits", flow(&json!({ "features": { "large": "false" } })), true),
        ("rule_set/limits", flow(&json!({ "features": { "large": "true", "b": "1" } })), false),
        ("queue/desk", put(ObjectKind::Queue, "senior", &json!({ "queue": "senior" })), true),
        ("rule_set/limits", snooze, true),
        ("rule_set/limits", Change::delete(Setting, "snooze-1"), false),
        ("rule_set/limits", any(List, "snooze.pay"), true),
        ("rule_set/limits", experiment("e", "running", &other_rules), true),
        ("rule_set/limits", experiment("e", "draft", &other_rules), false),
        ("rule_set/limits", experiment("e", "running", &other_model), false),
        ("alias", experiment("e", "running", &other_model), true),
        ("alias", flow(&json!({ "models": { "risk": { "model": "v2" } } })), true),
        ("alias", any(Model, "v1"), true),
        ("alias", any(Model, "v3"), false),
        ("flow/pay", experiment("e", "running", &other_model), true),
        ("flow/pay", any(Alias, "champion"), true),
        ("flow/pay", any(Table, "risks"), true),
        ("flow/pay", rollout(), true),
        ("flow/pay", flag("rules-on", &json!({ "state": "DISABLED" })), true),
        ("flow/pay", flag("rules-on", &json!({ "off": "off" })), true),
        ("rule_set/limits", flag("rules-on", &json!({ "off": "off" })), true),
        ("flag", flag("rules-on", &json!({ "off": "off" })), false),
        ("rule_set/limits", flow(&json!({ "mode": "shadow" })), true),
        ("rule_set/limits", flow(&json!({ "mode": "live" })), false),
        ("rule_set/limits", flow(&json!({ "rules": [], "classify": classify })), true),
        ("rule_set/limits", flow(&json!({ "cost_units_max": 1 })), true),
        ("rule_set/limits", flow(&json!({ "score": { "levels": levels } })), true),
        ("rule_set/limits", flow(&json!({ "fields": { "new": { "type": "int" } } })), false),
        ("queue/desk", flow(&json!({ "review": { "queue": "lax" } })), true),
        ("flow/other", rollout(), false),
    ] {
        let body = String::from_utf8_lossy(change.body.as_deref().unwrap_or_default());
        let place = format!("{}/{}", change.kind, change.name);
        assert_eq!(
            waits(&guard(&catalogue, pattern), &change),
            expected,
            "{pattern}: {place} {body}"
        );
    }
    let running = after(&catalogue, vec![experiment("e", "running", &other_rules)]);
    assert!(waits(&guard(&running, "rule_set/limits"), &put(RuleSet, "copy", &rules("copy"))));
}

#[test]
fn a_change_of_a_list_waits_only_if_it_weakens_a_guarded_rule() {
    let add = |entry: Json| json!({ "add": [entry] });
    let patches = [
        add(json!({ "value": "new" })),
        add(json!({ "value": "old", "comment": "a note" })),
        add(json!({ "value": "old", "expires": "2030-01-01T00:00:00Z" })),
        json!({ "remove": ["old"] }),
    ];
    // An addition shortens no entry, and its row would outlast the entry in the file.
    let blocklist = [false, false, false, true];
    let exceptions = [true, true, true, false];

    for (when, effect, expected) in [
        (r#"listed("cards", card)"#, json!({ "outcome": "block" }), blocklist),
        ("features.known", json!({ "outcome": "block" }), blocklist),
        (r#"!listed("cards", card)"#, json!({ "outcome": "block" }), exceptions),
        (r#"listed("cards", card)"#, json!({ "allow": true }), exceptions),
        ("true", json!({ "outcome": "block" }), [false; 4]),
    ] {
        let rule = json!({ "id": "r", "when": when, "then": effect });
        let objects = vec![
            flow(&json!({ "features": { "known": r#"listed("cards", card)"# } })),
            put(RuleSet, "limits", &merge(rules("limits"), &json!({ "rules": [rule] }))),
            put(List, "cards", &json!({ "entries": [{ "value": "old" }] })),
        ];
        let catalogue = guard(&after(&Catalogue::default(), objects), "rule_set");

        let changes = patches.each_ref().map(|patch| Change::patch("cards", patch.to_string()));
        assert_eq!(changes.map(|change| waits(&catalogue, &change)), expected, "{when} {effect}");
    }
}

#[test]
fn only_a_newer_edition_of_a_publisher_delists_without_an_approval() {
    let edition = |published: &str, value: &str| {
        let entries = json!([{ "value": value }]);
        let list = json!({ "entries": entries, "published": published, "managed_by": "publisher" });
        put(List, "cards", &list)
    };
    let catalogue = guard(&after(&shop(), vec![edition("2026-02-02", "old")]), "rule_set");

    for (request_id, why, published, expected) in [
        ("edition-1", "an import", "2026-02-03", false),
        ("edition-1", "an import", "2026-02-02", false),
        ("edition-1", "older edition: it was right", "2026-02-01", true),
        ("new", "an edit", "2026-02-02", true),
        ("new", "an edit", "2026-02-03", true),
    ] {
        let set = ChangeSet::new(request_id, why, vec![edition(published, "new")]);
        assert_eq!(is_refused(&catalogue, &set), expected, "{why} {published}");
    }
}

#[test]
fn a_file_delists_without_an_approval_only_as_an_import_wrote_it() {
    let entry = |name: &&str| json!({ "value": name, "qualifiers": { "id": name } });
    let entries = |names: &[&str]| names.iter().map(entry).collect::<Json>();
    let import = |published: &str, names: &[&str]| {
        let file = json!({ "entries": entries(names), "published": published });
        let list: ListDefinition = serde_json::from_value(file.clone()).unwrap();
        merge(file, &json!({ "checksum": list.compute_checksum() }))
    };
    let edit = |file: &Json, fields: Json| merge(file.clone(), &fields);

    let morning = import("2026-02-02", &["ann", "bo"]);
    let noon = import("2026-02-02", &["ann", "bo", "cy"]);
    let unordered = import("2026-02-02", &["bo", "cy", "di"]);
    let evening = edit(&unordered, json!({ "shrinks_to": 3 }));
    let first = after(&shop(), vec![put(List, "cards", &morning)]);
    let catalogue = guard(&after(&first, vec![put(List, "cards", &noon)]), "rule_set");

    for (file, expected) in [
        (import("2026-02-03", &["bo"]), false),
        (edit(&noon, json!({ "entries": entries(&["ann", "bo", "cy", "di"]) })), false),
        (edit(&noon, json!({ "entries": entries(&["bo"]), "published": "2026-02-03" })), true),
        (edit(&noon, json!({ "max_age": "300d" })), true),
        (edit(&evening, json!({ "entries": entries(&["bo", "di"]) })), true),
        (edit(&morning, json!({ "published": "2026-02-03" })), true),
        (morning, true),
        (unordered, true),
        (evening, false),
    ] {
        assert_eq!(waits(&catalogue, &put(List, "cards", &file)), expected, "{file}");
    }
}

#[test]
fn a_rule_that_allows_alters_the_other_rule_sets_of_its_flow() {
    let both = after(&shop(), vec![flow(&json!({ "rules": ["limits", "copy"] }))]);
    let both = guard(&both, "rule_set/limits");
    let rule = json!({ "id": "r", "when": "true", "flag": "vip", "then": { "allow": true } });
    let allowing = put(RuleSet, "copy", &merge(rules("copy"), &json!({ "rules": [rule] })));
    assert!(!waits(&both, &put(RuleSet, "copy", &rules("copy"))));
    assert!(waits(&both, &allowing));
    assert!(waits(&after(&both, vec![allowing]), &flag("vip", &json!({}))));
}

#[test]
fn what_an_approved_change_brings_in_is_guarded_until_its_publication() {
    let guarded = guard(&shop(), "flow/pay");
    let body: Json =
        serde_json::from_slice(&flow(&json!({ "rules": ["copy"] })).body.unwrap()).unwrap();
    let drafted = DraftedChange {
        patch: false,
        kind: Flow,
        name: "pay".to_owned(),
        expected_revision: 1,
        body: body.clone(),
    };
    let mut draft = ChangeDraft { changes: vec![drafted], ..ChangeDraft::default() };
    let with_draft = |draft: &ChangeDraft| {
        after(&guarded, vec![put(ObjectKind::ChangeDraft, "d", &json!(draft))])
    };
    let edit = put(RuleSet, "copy", &rules("copy"));
    assert!(!waits(&with_draft(&draft), &edit));
    let (by, content) = ("bo".to_owned(), String::new());
    draft.approvals.push(DraftApproval { by, role: Role::Releaser, at: TimestampMs(1), content });
    assert!(waits(&with_draft(&draft), &edit));

    let changes = json!([{ "kind": "flow", "name": "pay", "body": body }]);
    let rollout = json!({ "rollout": "r", "flow": "pay", "changes": changes });
    assert!(waits(&after(&guarded, vec![put(Rollout, "r", &rollout)]), &edit));
}

#[test]
fn an_approved_rollout_neither_undoes_a_later_approval_nor_is_undone_after_its_end() {
    let approved = after(&guard(&shop(), "rule_set"), vec![rollout()]);
    let definition = rollouts::read(&approved, "r").unwrap().definition;
    let state = |phase, action| {
        let first = RolloutState::begin(&definition, 1, "ann", TimestampMs(1));
        let last = Transition { action, by: "ann".to_owned(), ..first.last.clone() };
        put(ObjectKind::RolloutState, "r", &json!(RolloutState { phase, last, ..first }))
    };
    let start = state(RolloutPhase::Registered, RolloutAction::Start);
    assert!(!waits(&approved, &start));
    let changed = merge(rules("limits"), &json!({ "rules": [] }));
    assert!(waits(&after(&approved, vec![put(RuleSet, "limits", &changed)]), &start));
    assert!(waits(&guard(&approved, "flow"), &start));

    let withdrawn = after(&approved, vec![state(RolloutPhase::RolledBack, RolloutAction::Abort)]);
    assert!(waits(&withdrawn, &start));
    assert!(!waits(&after(&withdrawn, vec![rollout()]), &start));

    let abort = state(RolloutPhase::RolledBack, RolloutAction::Abort);
    for (phase, expected) in [(RolloutPhase::Champion, false), (RolloutPhase::Completed, true)] {
        let reached = after(&approved, vec![state(phase, RolloutAction::Advance)]);
        assert_eq!(waits(&reached, &abort), expected, "{phase}");
    }
}
