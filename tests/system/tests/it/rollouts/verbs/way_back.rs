//! Changes and plans that would leave traffic on a bad challenger.

use serde_json::{Value as Json, json};
use verdict_config::definition::{Measure, RolloutDefinition, RolloutState};

use super::leader::{Leader, assert_refused, model, rollout, with};
use crate::cluster::harness::Cluster;
use crate::experiments::support::{change, flow_and_metric, put, revision_of, send};

#[test]
fn no_change_in_the_watch_makes_the_promotion_irreversible() {
    let cluster = Cluster::up(1, &["--empty"]);
    let rules = |name: &str, when: &str| {
        let rule = json!({ "id": "a", "when": when, "then": { "points": 5 } });
        put("rule_set", name, &json!({ "rule_set": name, "flow": "pay", "rules": [rule] }))
    };
    let plain = flow_and_metric()[0]["body"].clone();
    let old = with(plain.clone(), json!({ "rules": ["kept", "retired"] }));
    let mut new = with(plain, json!({ "rules": ["kept"] }));
    new["fields"]["age"] = json!({ "type": "int" });
    let changes = json!([{ "kind": "flow", "name": "pay", "body": new }]);
    let members = json!({ "aliases": {}, "changes": changes, "steps": [{ "share": 50 }] });
    let [kept, retired] = ["kept", "retired"].map(|name| rules(name, "amount > 1"));
    change(&cluster, &[put("flow", "pay", &old), kept, retired]);
    change(&cluster, &[put("automation", "freeze", &json!({}))]);
    let accepting = |path: &str, body: Json| {
        send(&cluster, 0, path, with(body, json!({ "accept": ["unused"] })))
    };
    let start = json!({ "changes": [put("rollout", "r", &rollout(members))] });
    revision_of(&accepting("/v1/changes", start));
    let verb = |verb| revision_of(&accepting(&format!("/v1/rollouts/r:{verb}"), json!({})));
    verb("force");
    verb("force");

    let tidying = json!({ "kind": "rule_set", "name": "retired", "op": "delete" });
    for obstacle in [tidying, rules("kept", "age > 1")] {
        let refused = send(&cluster, 0, "/v1/changes", json!({ "changes": [obstacle] })).body;
        assert!(refused.to_string().contains("could no longer roll back"), "{refused}");
    }
    change(&cluster, &[rules("kept", "amount > 2")]);
    verb("abort");

    let stricter =
        json!({ "kind": "rule_set", "name": "kept", "body": rules("kept", "amount > 3")["body"] });
    let members =
        json!({ "rollout": "s", "aliases": {}, "changes": [stricter], "steps": [{ "share": 50 }] });
    change(&cluster, &[put("rollout", "s", &rollout(members))]);
    let edit = json!({ "changes": [rules("kept", "amount > 4")], "dry_run": true });
    for finding in ["ends_rollout", "unwatched_rules"] {
        revision_of(&send(&cluster, 0, "/v1/rollouts/s:force", json!({})));
        let tried = send(&cluster, 0, "/v1/changes", edit.clone()).body;
        assert!(tried.to_string().contains(finding), "{tried}");
    }
    revision_of(&send(&cluster, 0, "/v1/rollouts/s:abort", json!({})));

    // Only the third step ends the watch.
    verb("start");
    for ends_watch in [false, false, true] {
        for dry_run in [true, false] {
            let forced = accepting("/v1/rollouts/r:force", json!({ "dry_run": dry_run }));
            let findings = forced.body["findings"].to_string();
            assert_eq!(findings.contains("ends_watch"), ends_watch, "{}", forced.body);
        }
    }
}

#[test]
fn a_rollout_that_would_pass_without_a_test_is_refused() {
    let cluster = Cluster::up(1, &["--empty"]);
    let flag = json!({ "state": "ENABLED", "variants": { "on": true, "off": false },
        "defaultVariant": "on", "targeting": { "fractional": [["on", 90], ["off", 10]] } });
    change(&cluster, &[flow_and_metric().remove(0), put("flag", "split", &flag)]);
    let try_with = |members: Json| {
        let base = json!({ "aliases": {}, "levels": { "medium": 1, "high": 2, "critical": 3 } });
        let changes = [put("rollout", "r", &rollout(with(base, members)))];
        send(&cluster, 0, "/v1/changes", json!({ "changes": changes }))
    };
    let segment = |field| json!({ "segments": { "big": { ">": [{ "var": field }, 9] } } });
    for (members, cause) in
        [(segment("amuont"), "has no field"), (json!({ "flags": { "split": "off" } }), "no effect")]
    {
        let refused = try_with(members).body;
        assert!(refused.to_string().contains(cause), "{refused}");
    }
    revision_of(&try_with(segment("amount")));
}

#[test]
fn a_rollback_cannot_lead_to_the_challenger() {
    let mut leader = Leader::new();
    leader.put("ann", "model/copy", &model(2)).unwrap();
    for members in [
        json!({ "rollback": { "fallback": "new" } }),
        json!({ "rollback": { "fallback": "copy" } }),
        json!({ "flags": { "f": "off" }, "rollback": { "flags": { "f": "off" } } }),
    ] {
        assert_refused(leader.put("ann", "rollout/r", &rollout(members)), "to all units");
    }
    leader.put("ann", "rollout/r", &rollout(json!({ "rollback": { "fallback": "old" } }))).unwrap();
}

#[test]
fn one_good_score_does_not_vouch_for_the_rest_of_a_challenger() {
    let guards = |members: Json| {
        let definition: RolloutDefinition = serde_json::from_value(rollout(members)).unwrap();
        let state = RolloutState { has_label: true, ..RolloutState::default() };
        let has = |measure| definition.guardrails(&state).iter().any(|it| it.measure == measure);
        [Measure::Brier, Measure::DeclineRate].map(has)
    };
    assert_eq!(guards(json!({})), [true, false]);
    assert_eq!(guards(json!({ "levels": { "medium": 1, "high": 2, "critical": 3 } })), [true; 2]);
    assert_eq!(guards(json!({ "aliases": { "risk": "new", "other": "safe" } })), [true; 2]);
}

/// Returns a leader whose flow has a label, and selects its model by a flag.
fn labelled_after(mature_after: &str) -> Leader {
    let mut leader = Leader::new();
    let label = json!({ "label": "fraud", "mature_after": mature_after,
        "outcomes": [{ "outcome": "chargeback", "means": "positive" }] });
    let flag = json!({ "state": "ENABLED", "defaultVariant": "a",
        "variants": { "a": "old", "b": "new", "off": "none" } });
    let mut flow = with(leader.value("flow/pay"), json!({ "label": "fraud" }));
    flow["models"]["risk"]["model"] = json!({ "flag": "model" });
    for (object, value) in [("label/fraud", label), ("flag/model", flag), ("flow/pay", flow)] {
        leader.put("ann", object, &value).unwrap();
    }
    leader
}

#[test]
fn a_model_behind_a_flag_is_judged_by_its_scores() {
    for (variant, is_scored) in [("b", true), ("off", false)] {
        let mut leader = labelled_after("1h");
        let value = rollout(json!({ "aliases": {}, "flags": { "model": variant } }));
        leader.put("ann", "rollout/r", &value).unwrap();
        leader.begin();
        let definition: RolloutDefinition = serde_json::from_value(value).unwrap();
        let guardrails = definition.guardrails(&leader.state());
        assert_eq!(guardrails.iter().any(|it| it.measure == Measure::Brier), is_scored);
    }
}

#[test]
fn a_step_must_outlast_the_delay_of_its_labels() {
    let put = |members| labelled_after("60d").put("ann", "rollout/r", &rollout(members));
    put(json!({})).unwrap();
    let short = json!({ "steps": [{ "share": 5, "duration_max": "30d" }] });
    assert_refused(put(short), "expires after 30d, but its labels take 60d");
    put(json!({ "steps": [{ "share": 5, "duration_max": "70d" }] })).unwrap();
    let steps = json!([{ "share": 5, "duration_max": "30d" }]);
    put(json!({ "steps": steps, "without_guardrails": ["brier", "missed_rate"] })).unwrap();
}

#[test]
fn listed_guardrails_add_to_the_defaults() {
    let mut leader = Leader::new();
    let value = rollout(json!({ "without_guardrails": ["latency"],
        "guardrails": [{ "measure": "decline_rate", "tolerance": 0.3 }] }));
    leader.put("ann", "rollout/r", &value).unwrap();
    leader.begin();

    let definition: RolloutDefinition = serde_json::from_value(value).unwrap();
    let guardrails = definition.guardrails(&leader.state());
    let found: Vec<_> =
        guardrails.iter().map(|each| (each.measure.clone(), each.tolerance)).collect();
    let expected =
        [(Measure::DeclineRate, 0.3), (Measure::ErrorRate, 0.0), (Measure::ReviewRate, 0.05)];
    assert_eq!(found, expected);

    let running_since_upgrade = RolloutState { adds_guardrails: false, ..leader.state() };
    assert_eq!(definition.guardrails(&running_since_upgrade).len(), 1);
}
