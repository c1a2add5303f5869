//! Experiments, switches and flags that keep a challenger from acting.

use serde_json::{Value as Json, json};

use super::controller::shop::{LARGE, SMALL, Shop, list, quick, stricter};
use super::support::install;
use crate::cluster::harness::Cluster;
use crate::experiments::support::{change, flow_and_metric, put, revision_of, send, verb};

const REPORT: &str = "/v1/rollouts/r";

fn declining() -> Json {
    json!({ "levels": { "medium": 50, "high": 100, "critical": 150 } })
}

fn flag(default: &str) -> Json {
    json!({ "state": "ENABLED", "variants": { "on": true, "off": false }, "defaultVariant": default })
}

/// Starts the experiment `e`, whose two arms have these members.
fn start_experiment(cluster: &Cluster, flow: &str, mut arms: [Json; 2]) {
    for (arm, name) in arms.iter_mut().zip(["control", "other"]) {
        (arm["name"], arm["weight"]) = (name.into(), 50.into());
    }
    let experiment =
        json!({ "experiment": "e", "flow": flow, "metrics": ["converted"], "arms": arms });
    change(cluster, &[flow_and_metric().remove(1), put("experiment", "e", &experiment)]);
    verb(cluster, "e", "start");
}

#[track_caller]
fn assert_refused(cluster: &Cluster, flow: &str, mut rollout: Json, words: &str) {
    (rollout["rollout"], rollout["flow"]) = ("r".into(), flow.into());
    let changes = [put("rollout", "r", &rollout)];
    let refused = send(cluster, 0, "/v1/changes", json!({ "changes": changes })).body;
    assert!(refused.to_string().contains(words), "{words}: {refused}");
}

#[test]
fn a_challenger_that_is_masked_for_all_units_is_refused() {
    let shop = Shop::open(&["eu"], "");
    let refuses = |rollout, words| assert_refused(&shop.cluster, "pay", rollout, words);
    let other = json!({ "rule_set": "other", "flow": "pay", "rules": [
        { "id": "a", "when": "amount > 1", "then": { "points": 1 } }] });
    let changes = [put("rule_set", "other", &other), put("flag", "dark", &flag("off"))];
    let spare = json!({ "changes": changes, "accept": ["unused"] });
    assert_eq!(send(&shop.cluster, 0, "/v1/changes", spare).status, 200);
    let arm = json!({ "rules": { "limits": "other" },
        "levels": { "medium": 300, "high": 600, "critical": 850 } });
    start_experiment(&shop.cluster, "pay", [arm.clone(), arm]);
    refuses(declining(), "the experiment e replaces the levels");
    refuses(json!({ "changes": [list("DE")] }), "replaces the rule set limits");
    verb(&shop.cluster, "e", "stop");

    let mut dark = stricter();
    let rule =
        json!({ "id": "new", "when": "amount > 1", "flag": "dark", "then": { "points": 1 } });
    dark["body"]["rules"].as_array_mut().unwrap().push(rule);
    refuses(json!({ "changes": [dark] }), "the flag dark switches off the rule new");
    change(&shop.cluster, &[put("flag", "pay-on", &flag("off"))]);
    refuses(declining(), "the flag pay-on switches off the flow");
    // A challenger may turn the switch itself.
    shop.roll_out("r", json!({ "flags": { "pay-on": "on" } }));
}

#[test]
fn a_model_that_an_experiment_or_a_flag_replaces_is_refused() {
    let cluster = Cluster::up(1, &["--empty"]);
    install(&cluster, &["good"]);
    let rollout = json!({ "aliases": { "risk": "good" } });
    let arm = json!({ "models": { "risk": "champion" } });
    start_experiment(&cluster, "checkout", [arm.clone(), arm]);
    assert_refused(&cluster, "checkout", rollout.clone(), "replaces the model of risk");
    verb(&cluster, "e", "stop");

    let mut flow = cluster.get(0, "/v1/objects/flow/checkout", 0).unwrap().body["body"].take();
    flow["models"]["risk"]["model"] = json!({ "flag": "model" });
    let flag = json!({ "state": "ENABLED", "defaultVariant": "pinned",
        "variants": { "pinned": "champion", "alias": "risk" } });
    change(&cluster, &[put("flag", "model", &flag), put("flow", "checkout", &flow)]);
    assert_refused(&cluster, "checkout", rollout, "the flag model selects a variant without");
}

#[test]
fn masked_decisions_stay_outside_and_the_others_show_the_harm() {
    let shop = Shop::open(&["eu"], "");
    let mut rollout = declining();
    rollout["steps"] = json!([{ "share": 50, "samples_min": 500, "duration_min": "0s" }]);
    shop.roll_out("r", rollout);
    shop.wait(0, REPORT, |report| report["phase"] == "canary");
    change(&shop.cluster, &[put("flag", "pay-on", &flag("off"))]);
    let warns = |words: &str| shop.wait(0, REPORT, |it| it["warnings"].to_string().contains(words));
    warns("the flag pay-on switches off the flow, so no decisions count");
    assert!(shop.pay(0, LARGE).iter().all(|decision| decision["exposures"][0]["arm"] == "rest"));

    let levels = json!({ "levels": { "medium": 300, "high": 600, "critical": 850 } });
    start_experiment(&shop.cluster, "pay", [json!({}), levels]);
    change(&shop.cluster, &[put("flag", "pay-on", &flag("on"))]);
    let revision = shop.get(0, "/v1/history?limit=1")["entries"][0]["revision"].as_u64().unwrap();
    shop.cluster.get(0, REPORT, revision).unwrap();
    warns("the experiment e replaces the levels (arms: other), so only the other");
    for decision in shop.pay(0, LARGE) {
        let [rollout, experiment] = [0, 1].map(|at| &decision["exposures"][at]["arm"]);
        assert_eq!(*rollout == "rest", *experiment == "other", "{decision}");
    }
    shop.pay_until("r", LARGE, "rolled_back");
}

#[test]
fn harm_that_a_rollout_has_proven_is_neither_forced_nor_brought_back() {
    let shop = Shop::open(&["eu"], "");
    let steps = json!([{ "share": 50, "samples_min": 1_000_000 }]);
    shop.roll_out("r", json!({ "changes": [stricter()], "steps": steps }));
    shop.pay_until("r", SMALL, "canary");
    shop.verb(0, "r:freeze");
    let force = || send(&shop.cluster, 0, "/v1/rollouts/r:force", json!({ "dry_run": true })).body;
    let is_refused = |_: &Json| force()["faults"].to_string().contains("harm_proven");
    shop.drive(0, REPORT, || shop.pay(0, LARGE), is_refused);
    shop.verb(0, "r:abort");

    let withdrawn = stricter()["body"].take();
    let mut extended = withdrawn.clone();
    let rule = json!({ "id": "new", "when": "amount > 1", "then": { "points": 1 } });
    extended["rules"].as_array_mut().unwrap().push(rule);
    let moved = json!({ "rule_set": "more", "flow": "pay", "rules": [withdrawn["rules"][0]] });
    let mut flow = shop.wait(0, "/v1/objects/flow/pay", |_| true)["body"].take();
    flow["rules"] = json!(["limits", "more"]);

    for changes in [
        vec![put("rule_set", "limits", &withdrawn)],
        vec![put("rule_set", "limits", &extended)],
        vec![put("rule_set", "more", &moved), put("flow", "pay", &flow)],
    ] {
        let changes = json!({ "changes": changes });
        let refused = send(&shop.cluster, 0, "/v1/changes", changes).body;
        assert!(refused["faults"].to_string().contains("withdrawn_challenger"), "{refused}");
    }
}

#[test]
fn a_refusal_names_only_the_rollout_that_tested_the_challenger() {
    let shop = Shop::open(&["eu"], "");
    let steps = json!([{ "share": 50, "samples_min": 1_000_000 }]);
    let mut milder = stricter();
    milder["body"]["rules"][0]["when"] = json!("amount > 101");
    for (key, challenger) in [("milder", milder), ("r", stricter())] {
        shop.roll_out(key, json!({ "changes": [challenger], "steps": steps }));
        shop.pay_until(key, SMALL, "canary");
        shop.verb(0, &format!("{key}:abort"));
    }

    let changes = json!({ "changes": [put("rule_set", "limits", &stricter()["body"])] });
    let faults = send(&shop.cluster, 0, "/v1/changes", changes).body["faults"].to_string();
    assert!(faults.contains("rollout r withdrew") && !faults.contains("milder"), "{faults}");

    let revision = shop.get(0, "/v1/history?limit=1")["entries"][0]["revision"].clone();
    let rollback =
        json!({ "to_revision": revision, "objects": [{ "kind": "rollout", "name": "r" }] });
    let refused = send(&shop.cluster, 0, "/v1/rollback", rollback).body.to_string();
    assert!(refused.contains("verdict admin rollout abort"), "{refused}");
}

#[test]
fn a_rollback_by_hand_names_the_withdrawn_challenger_that_it_restores() {
    let shop = Shop::open(&["eu"], "");
    shop.roll_out("r", json!({ "changes": [stricter()], "steps": [quick(50)] }));
    let promoted = shop.pay_until("r", SMALL, "champion");
    let promoted = promoted["timeline"].as_array().unwrap().last().unwrap()["revision"].clone();
    shop.verb(0, "r:abort");
    change(&shop.cluster, &[json!({ "kind": "rollout", "name": "r", "op": "delete" })]);
    let restore = |revision: &Json| {
        let response = send(&shop.cluster, 0, "/v1/rollback", json!({ "to_revision": revision }));
        (revision_of(&response), response.body["findings"][0]["finding"].clone())
    };
    let (revision, finding) = restore(&promoted);
    assert_eq!(finding, "withdrawn_challenger");
    assert_eq!(restore(&json!(revision - 1)).1, Json::Null);
}
