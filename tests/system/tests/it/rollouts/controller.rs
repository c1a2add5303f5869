//! The leader's duty with real nodes. The story covers good and bad models.

#[path = "controller/shop.rs"]
pub mod shop;

use serde_json::{Value as Json, json};

use super::support::{install, pay, run};
use crate::experiments::support::{change, put, report, send, verb};
use shop::{LARGE, SMALL, Shop, list, quick, stricter, table, timeline, waits_for};

const REPORT: &str = "/v1/rollouts/r";

fn fires(name: &str) -> impl Fn(&Json) -> bool {
    move |list| {
        let names = list["alerts"].as_array().into_iter().flatten().map(|alert| &alert["name"]);
        // After a minute at the rate of a test, a small disk has an alert too.
        names.filter_map(Json::as_str).filter(|name| *name != "retention_short").eq([name])
    }
}

#[test]
#[ignore = "long: thousands of decisions"]
fn a_harmful_rule_set_list_table_threshold_or_flag_is_withdrawn() {
    let mut shop = Shop::open(&["eu"], "");
    for (key, challenger) in [
        ("rules", json!({ "changes": [stricter()] })),
        ("list", json!({ "changes": [list("DE")] })),
        ("table", json!({ "changes": [table("high")] })),
        ("threshold", json!({ "levels": { "medium": 50, "high": 100, "critical": 150 } })),
        ("flag", json!({ "flags": { "pay-on": "off" } })),
    ] {
        shop.roll_out(key, challenger);
        let last = &shop.pay_until(key, LARGE, "rolled_back")["timeline"][4];
        assert_eq!([&last["author"], &last["action"]], ["duty:rollout", "rollback"]);
        assert!(last["evidence"].is_object() && shop.approves_all(0), "{last}");
    }
    let history = shop.get(0, "/v1/history/rollouts");
    assert_eq!(history["statistics"]["automatic_rollbacks"], 5);
    assert_eq!(history["events"][0]["rollout"], "flag");

    shop.wait(0, "/v1/alerts", |list| list["alerts"][4].is_object());
    let hash = verdict_config::model::sha256_hex(b"the-key-of-another-team");
    let key = json!({ "role": "viewer", "hash": hash, "flows": ["other"] });
    change(&shop.cluster, &[put("key", "team", &key)]);
    shop.cluster.key = "the-key-of-another-team".to_owned();
    assert_eq!(shop.get(0, "/v1/rollouts")["rollouts"], json!([]));
    assert_eq!(shop.get(0, "/v1/rollouts/flag")["status"], 404);
    assert_eq!(shop.get(0, "/v1/alerts")["alerts"], json!([]));
}

#[test]
fn several_objects_are_promoted_together_and_return_while_a_node_is_silent() {
    let shop = Shop::open(&["eu"; 3], "");
    let shadow = json!({ "share": 100, "shadow": true, "samples_min": 5, "duration_min": "0s" });
    shop.roll_out(
        "r",
        json!({
            "changes": [stricter(), list("YY"), table("medium")],
            "flags": { "pay-on": "yes" },
            "levels": { "medium": 400, "high": 500, "critical": 600 },
            "steps": [shadow, quick(50)],
        }),
    );
    let changed_at = |report: &Json, event: usize| {
        for id in ["rule_set/limits", "list/blocked", "table/countries", "flag/pay-on", "flow/pay"]
        {
            let object = shop.get(0, &format!("/v1/objects/{id}"));
            assert_eq!(object["revision"], report["timeline"][event]["revision"], "{id}");
        }
    };
    changed_at(&shop.pay_until("r", SMALL, "champion"), 5);
    shop.cluster.signal(2, "-STOP");
    let state = "/v1/objects/rollout_state/r";
    shop.drive(0, state, || shop.pay(1, LARGE), |state| state["body"]["phase"] == "rolled_back");
    shop.cluster.signal(2, "-CONT");
    let ended = shop.wait(2, REPORT, |report| report["phase"] == "rolled_back");
    changed_at(&ended, 6);
    assert!(shop.approves_all(0) && shop.approves_all(2));
}

#[test]
#[ignore = "long: thousands of decisions"]
fn regions_follow_each_other_and_a_silent_node_holds_the_step() {
    let mut shop = Shop::open(&["eu", "us", "local"], "");
    let first = json!({ "share": 50, "regions": ["eu"], "samples_min": 5, "duration_min": "0s" });
    let (steps, rollback) = (json!([first, { "share": 50 }]), json!({ "strategy": "region" }));
    shop.roll_out("r", json!({ "changes": [stricter()], "steps": steps, "rollback": rollback }));
    shop.wait(1, REPORT, |report| report["phase"] == "canary");
    assert!(shop.approves_all(1));
    shop.cluster.signal(2, "-KILL");
    let held = shop.drive(1, REPORT, || shop.pay(0, SMALL), |it| !waits_for(it, "samples"));
    assert!(held["step"] == 0 && held["silent_nodes"] == json!([3]) && waits_for(&held, "nodes"));
    shop.cluster.restart(2);
    shop.wait(1, REPORT, |report| report["step"] == 1);
    let traffic = || (shop.pay(0, SMALL), shop.pay(1, LARGE));
    // With few decisions, the test of all regions can prove the harm before that of one region.
    change(&shop.cluster, &[put("automation", "freeze", &json!({}))]);
    shop.drive(1, REPORT, traffic, |report| report["nodes"][1]["canary"].as_u64() > Some(200));
    change(&shop.cluster, &[json!({ "kind": "automation", "name": "freeze", "op": "delete" })]);
    shop.wait(1, REPORT, |report| report["traffic"]["excluded_regions"] == json!(["us"]));
    assert!(shop.approves_all(1) && !shop.approves_all(0));
}

#[test]
fn harm_in_a_freeze_raises_an_alert_and_a_gradual_rollback_follows_the_release() {
    let shop = Shop::open(&["eu"], "");
    let steps = json!([quick(10), quick(25), { "share": 50 }]);
    let rollback = json!({ "strategy": "gradual", "interval": "100ms" });
    shop.roll_out("r", json!({ "changes": [stricter()], "steps": steps, "rollback": rollback }));
    shop.drive(0, REPORT, || shop.pay(0, SMALL), |report| report["share"] == 50.0);
    change(&shop.cluster, &[put("automation", "freeze", &json!({ "reason": "a drill" }))]);
    shop.drive(0, "/v1/alerts", || shop.pay(0, LARGE), fires("rollout_harm_continues"));
    assert_eq!(shop.get(0, REPORT)["share"], 50.0);
    change(&shop.cluster, &[json!({ "kind": "automation", "name": "freeze", "op": "delete" })]);
    let ended = shop.wait(0, REPORT, |report| report["phase"] == "rolled_back");
    assert_eq!(timeline(&ended, "share"), json!([0., 0., 0., 10., 25., 50., 25., 10., 0.]));
    shop.wait(0, "/v1/alerts", fires("rollout_rolled_back"));
}

#[test]
fn a_shadow_is_compared_waits_for_its_approval_and_ends_with_an_edit_by_hand() {
    let shop = Shop::open(&["eu"], "");
    let shadow = json!({ "share": 100, "shadow": true, "samples_min": 5, "duration_min": "0s" });
    let steps = json!([shadow, { "share": 5, "approval": "1h" }]);
    shop.roll_out(
        "r",
        json!({ "changes": [stricter()], "steps": steps, "guardrails": [], "without_guardrails": ["decline_rate"] }),
    );
    shop.drive(0, "/v1/alerts", || assert!(shop.approves_all(0)), fires("rollout_needs_approval"));
    let compared = &shop.get(0, REPORT)["shadow"];
    assert_eq!(compared["declines"], json!([compared["decisions"], 0]));
    assert_eq!(compared["disagreements"], compared["decisions"]);

    let mut early = json!({ "changes": [put("rule_set", "limits", &stricter()["body"])] });
    let refused = send(&shop.cluster, 0, "/v1/changes", early.clone()).body;
    assert!(refused["faults"].to_string().contains("withdrawn_challenger"), "{refused}");

    let mut unrelated = shop.get(0, "/v1/objects/rule_set/limits")["body"].clone();
    let rule = json!({ "id": "new", "when": "amount == 7", "then": { "points": 1 } });
    unrelated["rules"].as_array_mut().unwrap().push(rule);
    let trial = json!({ "changes": [put("rule_set", "limits", &unrelated)], "dry_run": true });
    let refused = send(&shop.cluster, 0, "/v1/changes", trial).body;
    assert!(refused["faults"].to_string().contains("ends_rollout"), "{refused}");

    early["accept"] = json!(["withdrawn_challenger", "ends_rollout"]);
    assert_eq!(send(&shop.cluster, 0, "/v1/changes", early).status, 200);
    shop.wait(0, "/v1/alerts", fires("rollout_failed"));
    assert!(shop.get(0, REPORT)["reason"].to_string().contains("rule_set/limits"));
}

#[test]
fn a_model_whose_labels_never_come_fails_and_its_forced_step_names_the_ready_nodes() {
    let shop = Shop::open(&["eu"], "");
    install(&shop.cluster, &["good"]);
    let last = json!({ "share": 50, "samples_min": 5, "duration_min": "0s", "duration_max": "1s" });
    shop.roll_out(
        "r",
        json!({
            "flow": "checkout",
            "aliases": { "risk": "good" },
            "guardrails": [{ "measure": "brier" }],
            "steps": [{ "share": 5 }, last],
        }),
    );
    shop.wait(0, REPORT, |report| waits_for(report, "labels"));
    shop.verb(0, "r:force");
    pay(&shop.cluster, 0, 0..60, 0);
    let ended = shop.wait(0, REPORT, |report| report["phase"] == "failed");
    assert!(ended["reason"].to_string().contains("labels"), "{ended}");
    assert_eq!(ended["timeline"][2]["reason"], "the model is untested: it has no suite");
    assert_eq!(timeline(&ended, "ready_nodes"), json!([[], [1], [1], [1], [1], []]));
    assert_eq!(shop.get(0, "/v1/objects/alias/risk")["body"]["model"], "champion");
}

#[test]
#[ignore = "long: thousands of decisions"]
fn a_ramp_raises_the_allocation_until_a_guardrail_of_the_experiment_is_harmed() {
    let shop = Shop::open(&["eu"], "");
    let metric = |name| {
        put(
            "metric",
            name,
            &json!({ "metric": name, "type": "binary", "source": { "outcome": name } }),
        )
    };
    let levels = json!({ "medium": 50, "high": 100, "critical": 150 });
    let experiment = json!({ "experiment": "e", "flow": "pay", "allocation": 10,
        "metrics": ["clicked"], "guardrails": [{ "metric": "paid" }],
        "without_guardrails": ["decline_rate", "review_rate"],
        "arms": [{ "name": "control", "weight": 50 }, { "name": "strict", "weight": 50, "levels": levels }] });
    change(
        &shop.cluster,
        &[metric("clicked"), metric("paid"), put("experiment", "e", &experiment)],
    );
    verb(&shop.cluster, "e", "start");
    let steps = json!([quick(40), { "share": 100 }]);
    shop.roll_out("r", json!({ "experiment": "e", "guardrails": [], "steps": steps }));
    let stored = "/v1/objects/experiment/e";
    shop.drive(0, stored, || shop.pay(0, SMALL), |it| it["body"]["allocation"] == 100.0);
    let traffic = || {
        let paid = |(position, decision): (usize, &Json)| {
            let (id, value) =
                (&decision["decision_id"], decision["outcome"] == "approve" || position < 8);
            json!({ "id": id, "decision_id": id, "metric": "paid", "value": value })
        };
        report(
            &shop.cluster,
            0,
            &shop.pay(0, SMALL).iter().enumerate().map(paid).collect::<Vec<_>>(),
        )
    };
    shop.drive(0, stored, traffic, |it| it["body"]["state"] == "paused");
    assert!(shop.get(0, REPORT)["reason"].to_string().contains("guardrail paid"));
}

#[test]
fn an_unreachable_step_doubled_reviews_and_the_end_of_a_watch_are_reported() {
    let shop = Shop::open(&["eu"], "");
    for _ in 0..3 {
        shop.pay(0, SMALL);
    }

    let rollout = json!({
        "rollout": "r",
        "flow": "pay",
        "levels": { "medium": 50, "high": 100, "critical": 900 },
        "without_guardrails": ["latency", "review_rate"],
        "steps": [{ "share": 50, "samples_min": 1_000_000 }],
    });
    let changes = json!({ "changes": [put("rollout", "r", &rollout)] });
    let saved = send(&shop.cluster, 0, "/v1/changes", changes).body;
    assert!(saved["findings"].to_string().contains("cannot_finish"), "{saved}");

    shop.drive(0, "/v1/alerts", || shop.pay(0, SMALL), fires("rollout_reviews_doubled"));

    send(&shop.cluster, 0, "/v1/rollouts/r:force", json!({}));
    shop.drive(0, REPORT, || shop.pay(0, SMALL), |report| report["phase"] == "champion");

    let mut flow = shop.get(0, "/v1/objects/flow/pay")["body"].clone();
    flow["score"]["levels"]["high"] = json!(200);
    let changes = json!({ "changes": [put("flow", "pay", &flow)] });
    let saved = send(&shop.cluster, 0, "/v1/changes", changes).body;
    assert!(saved["findings"].to_string().contains("ends_watch"), "{saved}");
}

#[test]
fn rollouts_of_flags_without_a_flow_complete_side_by_side() {
    let shop = Shop::open(&["eu"], "");
    let flag = json!({ "state": "ENABLED", "variants": { "a": 1, "b": 2 }, "defaultVariant": "a" });
    let steps = json!([{ "share": 50, "samples_min": 0, "duration_min": "0s" }]);
    let objects = ["a", "b", "c", "d", "e", "f"].map(|key| {
        let rollout =
            json!({ "rollout": key, "flags": { key: "b" }, "steps": steps, "watch_for": "0s" });
        [put("flag", key, &flag), put("rollout", key, &rollout)]
    });
    change(&shop.cluster, objects.as_flattened());
    shop.wait(0, "/v1/history/rollouts", |history| history["statistics"]["completed"] == 6);
    assert_eq!(
        timeline(&shop.get(0, "/v1/rollouts/f"), "phase"),
        json!(["registered", "distributed", "validated", "canary", "champion", "completed"])
    );
}

#[test]
#[ignore = "long: trains two models"]
fn a_classifier_loses_a_class_only_by_an_acceptance_or_a_rollback() {
    let shop = Shop::open(&["eu"], "");
    let cluster = &shop.cluster;
    let path = |name: &str| cluster.folder.path().join(name).display().to_string();
    let data = path("rows.csv");
    let classes = ["farm", "shop", "clinic"];
    for (model, classes) in [("narrow", &classes[..2]), ("wide", &classes[..])] {
        let rows = classes.iter().cycle().take(200).enumerate();
        let rows: String = rows.map(|(row, class)| format!("{class} {row},{class}\n")).collect();
        std::fs::write(&data, format!("text,code\n{rows}")).unwrap();

        let out = path(model);
        let train = "train --label code --text text --network bag".split(' ');
        run(cluster, &Vec::from_iter(train.chain(["--data", &data, "--out", &out])));
        run(cluster, &["model", "push", &out, "--name", model]);
    }

    let alias = |model: &str| put("alias", "sector", &json!({ "model": model }));
    let flow = |model: &str| {
        let body = json!({ "flow": "verify", "fields": { "text": { "type": "string" } },
            "classify": { "scheme": "sector", "model": model } });
        put("flow", "verify", &body)
    };
    let first = change(cluster, &[alias("narrow"), flow("sector")]);
    change(cluster, &[alias("wide")]);

    let push = put("model", "wide", &shop.get(0, "/v1/objects/model/narrow")["body"]);
    let rollout = json!({ "rollout": "r", "flow": "verify", "aliases": { "sector": "narrow" } });
    for losing in [push, alias("narrow"), flow("narrow"), put("rollout", "r", &rollout)] {
        let mut request = json!({ "changes": [losing], "dry_run": true });
        let refused = send(cluster, 0, "/v1/changes", request.clone()).body;
        let message = refused["faults"][0]["message"].as_str().unwrap_or_default();
        assert!(message.starts_with("class_missing") && message.contains("clinic"), "{refused}");

        request["accept"] = json!(["class_missing"]);
        let accepted = send(cluster, 0, "/v1/changes", request);
        assert_eq!(accepted.status, 200, "{}", accepted.body);
    }

    let restored = send(cluster, 0, "/v1/rollback", json!({ "to_revision": first }));
    assert_eq!(restored.status, 200, "{}", restored.body);
}

#[test]
#[ignore = "long: thousands of decisions"]
fn a_trained_classifier_is_judged_by_outcomes_that_name_no_class() {
    let shop = Shop::open(&["eu"], "");
    let cluster = &shop.cluster;
    let path = |name: &str| cluster.folder.path().join(name).display().to_string();
    let data = path("rows.csv");
    for (model, is_good) in [("good", true), ("inverted", false)] {
        let rows = (0..200).map(|x| format!("{x},{}", u8::from((x >= 130) == is_good)));
        std::fs::write(&data, format!("x,y\n{}\n", Vec::from_iter(rows).join("\n"))).unwrap();
        let (train, out) =
            ("train --label y --features x --network scorecard".split(' '), path(model));
        run(cluster, &Vec::from_iter(train.chain(["--data", &data, "--out", &out])));
        run(cluster, &["model", "push", &out, "--name", model]);
    }
    let flow = |model| {
        json!({
            "flow": "loan", "label": "lost", "fields": { "x": { "type": "float" } },
            "classify": { "scheme": "y", "model": model },
        })
    };
    let outcomes = json!([{ "outcome": "lost", "means": "positive" },
        { "outcome": "lost", "values": [0], "means": "negative" }]);
    let label = json!({ "label": "lost", "mature_after": "0s", "silence": "unknown", "outcomes": outcomes });
    change(cluster, &[put("label", "lost", &label), put("flow", "loan", &flow("good"))]);
    let rollout = json!({
        "rollout": "r", "flow": "loan", "guardrails": [{ "measure": "brier" }],
        "without_guardrails": ["latency", "missed_rate", "lost_declines", "decline_rate", "review_rate"],
        "changes": [{ "kind": "flow", "name": "loan", "body": flow("inverted") }],
    });
    change(cluster, &[put("rollout", "r", &rollout)]);
    let traffic = || {
        let items: Json = (130..200).map(|x| json!({ "input": { "x": x } })).collect();
        let decided = cluster
            .post(0, "/v1/decisions/loan:batch", &json!({ "items": items }), 0)
            .unwrap()
            .body;
        let ids = decided["items"].as_array().unwrap().iter().map(|it| &it["decision_id"]);
        let lost =
            ids.map(|id| json!({ "id": id, "decision_id": id, "metric": "lost", "value": 1 }));
        report(cluster, 0, &Vec::from_iter(lost))
    };
    shop.drive(0, REPORT, traffic, |report| report["phase"] == "rolled_back");
}
