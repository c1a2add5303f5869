//! Arms, windows, shadow runs and checks of a challenger that is a rule set.

use serde_json::{Value as Json, json};
use verdict_config::definition::Outcome;

use super::{Run, assert_replays, counter, mark, one_node, samples};
use crate::cluster::harness::Cluster;
use crate::experiments::support::{self, change, flow_and_metric, put, send};
use crate::process::eventually;

fn rules(when: &str) -> Json {
    let rule = json!({ "id": "stop", "when": when, "then": { "outcome": "decline" } });
    json!({ "rule_set": "limits", "flow": "pay", "rules": [rule] })
}

fn flow() -> Json {
    let mut flow = flow_and_metric()[0]["body"].take();
    flow["rules"] = json!(["limits"]);
    flow["fields"]["card"]["need"] = "optional".into();
    flow["fields"]["shop"] = json!({ "type": "symbol", "need": "optional" });
    flow
}

fn with_rules(when: &str) -> Cluster {
    let cluster = one_node("");
    change(&cluster, &[put("flow", "pay", &flow()), put("rule_set", "limits", &rules(when))]);
    cluster
}

fn rollout(when: &str, steps: &Json) -> Json {
    let changes = [json!({ "kind": "rule_set", "name": "limits", "body": rules(when) })];
    json!({ "rollout": "next", "flow": "pay", "changes": changes, "steps": steps })
}

fn payment(card: &str) -> Json {
    json!({ "input": { "card": card, "amount": 70, "shop": "s" } })
}

fn batch(cluster: &Cluster, run: &Run, cards: &[String]) -> Vec<Json> {
    let items: Vec<Json> = cards.iter().map(|card| payment(card)).collect();
    let response = run.decide(cluster, "pay:batch", &json!({ "items": items }));
    response["items"].as_array().unwrap().clone()
}

#[test]
fn units_follow_the_formula_and_their_decisions_outlive_the_rollout() {
    let mut cluster = with_rules("amount > 100");
    let experiment = put("experiment", "strict", &support::draft("strict"));
    change(&cluster, &[flow_and_metric().remove(1), experiment]);
    support::verb(&cluster, "strict", "start");
    let mut rollout = rollout("amount > 50", &json!([{ "share": 10 }, { "share": 50 }]));
    rollout["segments"] = json!({ "small": { "<": [{ "var": "amount" }, 60] },
        "shop": { "==": [{ "var": "shop" }, "s"] } });
    let mut run = Run::begin(&cluster, &rollout);
    run.wait_for_canary(&cluster, "pay", payment("c"));
    let [canary, control] =
        ["canary", "control"].map(|arm| run.decide(&cluster, "pay", &payment(&run.card(arm))));
    let cards: Vec<String> = (0..100).map(|number| format!("card-{number}")).collect();
    let assert_split = |run: &Run, percent| {
        for (card, decision) in cards.iter().zip(batch(&cluster, run, &cards)) {
            let arm = run.arm(percent, card);
            let exposure = json!({ "kind": "rollout", "key": "next", "flag": null, "arm": arm,
                "unit": "card", "forced": false });
            assert_eq!(decision["exposures"][0], exposure);
            assert_eq!(decision["experiment"]["key"], "strict");
            assert_eq!(decision["outcome"] == "decline", arm == "canary", "{decision}");
            assert!(decision["revision"].as_u64() >= Some(run.revision));
        }
    };
    assert_split(&run, 10);
    run.verb(&cluster, "force", json!({}));
    assert_split(&run, 50);

    let anonymous = json!({ "request_id": run.card("canary"), "input": { "amount": 70 } });
    let first = run.decide(&cluster, "pay", &anonymous);
    assert!(first["exposures"][0]["unit"] == "request_id" && first["outcome"] == "decline");
    let test = json!({ "test": true, "unit": run.card("canary"), "input": { "amount": 70 } });
    run.verb(&cluster, "abort", json!({ "segment": "shop" }));
    assert_split(&run, 0);
    let test = run.decide(&cluster, "pay", &test);
    assert_eq!(test["outcome"], "decline", "other segments keep the challenger");

    run.verb(&cluster, "abort", json!({}));
    change(&cluster, &[json!({ "kind": "rollout", "name": "next", "op": "delete" })]);
    let [Some(of_canary), Some(of_control), None] = samples(&cluster, [&canary, &control, &test])
    else {
        panic!("both arms give samples, and a test gives none");
    };
    assert_eq!((of_canary.run, of_canary.segments, of_canary.control), (run.id, 0b10, None));
    assert_eq!(of_canary.canary.unwrap().outcome, Some(Outcome::Decline));
    assert!(of_control.canary.is_none() && !of_control.control.unwrap().error);
    cluster.restart(0);
    assert_replays(&cluster, &canary);
    assert_replays(&cluster, &first);
    assert_eq!(run.decide(&cluster, "pay", &anonymous), first, "a retry");
    assert!(batch(&cluster, &run, &cards).iter().all(|it| it["outcome"] != "decline"));
}

#[test]
fn each_arm_counts_in_the_windows_of_the_other() {
    let mut cluster = with_rules(r#"window_count("1h", shop) > 1000"#);
    let when = r#"window_count("2h", shop) > 1000"#;
    let mut run = Run::begin(&cluster, &rollout(when, &json!([{ "share": 5 }])));
    let cards = ["canary", "control", "rest", "canary", "control"].map(|arm| run.card(arm));
    let mut earlier = 0;
    let mut assert_counts = |cluster: &Cluster, run: &Run| {
        run.wait_for_canary(cluster, "pay", payment("c"));
        for decision in batch(cluster, run, &cards) {
            let path = format!("/v1/decisions/{}", decision["decision_id"].as_str().unwrap());
            let window = cluster.get(0, &path, 0).unwrap().body["windows"][0].take();
            let is_canary = decision["exposures"][0]["arm"] == "canary";
            assert_eq!(window["name"].to_string().contains("2h"), is_canary, "{window}");
            assert_eq!(window["value"], earlier, "{window}");
            assert_eq!(decision["degraded"], json!([]));
            earlier += 1;
        }
    };
    assert_counts(&cluster, &run);
    cluster.signal(0, "-KILL");
    cluster.restart(0);
    assert_counts(&cluster, &run);
    for verb in ["force", "abort"] {
        run.verb(&cluster, verb, json!({}));
        assert_counts(&cluster, &run);
    }
}

#[test]
fn every_arm_adds_once_to_an_exact_window() {
    let cluster = with_rules(r#"window_count("1h", shop, exact) > 1000"#);
    let when = r#"window_count("1h", shop, exact) > 2000"#;
    let run = Run::begin(&cluster, &rollout(when, &json!([{ "share": 5 }])));
    run.wait_for_canary(&cluster, "pay", payment("c"));
    let cards = ["canary", "control", "rest", "canary"].map(|arm| run.card(arm));
    for (earlier, decision) in batch(&cluster, &run, &cards).iter().enumerate() {
        let path = format!("/v1/decisions/{}", decision["decision_id"].as_str().unwrap());
        assert_eq!(cluster.get(0, &path, 0).unwrap().body["windows"][0]["value"], earlier);
        assert_eq!(decision["degraded"], json!([]));
    }
}

#[test]
fn a_window_of_the_challenger_counts_another_flow() {
    let cluster = with_rules("amount > 100");
    let login = json!({ "flow": "login", "fields": { "card": flow()["fields"]["card"] } });
    change(&cluster, &[put("flow", "login", &login)]);
    let mut reader = flow();
    reader["windows"] =
        json!({ "logins": { "of": "count", "over": "1h", "key": "card", "flow": "login" } });
    let mut rollout = rollout("windows.logins == 2", &json!([{ "share": 5 }]));
    let changes = rollout["changes"].as_array_mut().unwrap();
    changes.push(json!({ "kind": "flow", "name": "pay", "body": reader }));
    let run = Run::begin(&cluster, &rollout);
    run.wait_for_canary(&cluster, "pay", payment("c"));
    let card = run.card("canary");
    for outcome in ["approve", "decline", "approve"] {
        run.decide(&cluster, "login", &json!({ "input": { "card": card } }));
        assert_eq!(run.decide(&cluster, "pay", &payment(&card))["outcome"], outcome);
    }
}

#[test]
fn the_other_flow_runs_in_shadow_before_and_after_the_promotion() {
    let cluster = with_rules(r#"window_count("1h", card) > 1000"#);
    let steps = json!([{ "share": 100, "shadow": true }]);
    let mut run = Run::begin(&cluster, &rollout(r#"window_count("1h", card) == 0"#, &steps));
    let runs =
        |result| counter(&cluster, &format!("verdict_shadow_runs_total{{result=\"{result}\"}}"));
    let decide_both = |run: &Run| {
        let decide = || {
            let (completed, dropped) = (runs("completed"), runs("dropped"));
            let decision = run.decide(&cluster, "pay", &payment(&format!("{completed}-{dropped}")));
            eventually(|| runs("completed") + runs("dropped"), |sum| *sum > completed + dropped);
            (runs("completed") > completed).then_some(decision)
        };
        eventually(decide, Option::is_some).unwrap()
    };
    let before = decide_both(&run);
    assert!(before["outcome"] == "approve" && before["exposures"][0]["arm"] == "rest");
    run.verb(&cluster, "force", json!({}));
    let after = decide_both(&run);
    assert!(after["outcome"] == "decline" && after["exposures"][0]["arm"] == "canary");
    for sample in samples(&cluster, [&before, &after]).map(Option::unwrap) {
        let outcomes = [sample.canary, sample.control].map(|arm| arm.unwrap().outcome.unwrap());
        assert_eq!(outcomes, [Outcome::Decline, Outcome::Approve]);
    }
}

#[test]
fn a_shadow_run_adds_nothing_to_an_exact_window() {
    let cluster = with_rules(r#"window_count("1h", shop, exact) > 1000"#);
    let when = r#"window_count("1h", shop, exact) > 2000"#;
    let run = Run::begin(&cluster, &rollout(when, &json!([{ "share": 100, "shadow": true }])));
    let mut earlier = 0;
    let decide = || {
        // Read first, so that the last decision follows a whole shadow run.
        let completed = counter(&cluster, r#"verdict_shadow_runs_total{result="completed"}"#);
        let decision = run.decide(&cluster, "pay", &payment("c"));
        let path = format!("/v1/decisions/{}", decision["decision_id"].as_str().unwrap());
        assert_eq!(cluster.get(0, &path, 0).unwrap().body["windows"][0]["value"], earlier);
        earlier += 1;
        completed
    };
    eventually(decide, |completed| *completed > 0);
}

#[test]
fn inputs_that_only_the_challenger_rejects_open_its_breaker() {
    let cluster = one_node("[inference]\nbreaker_failures = 2\nbreaker_pause_ms = 600000");
    let limits = |when| put("rule_set", "limits", &rules(when));
    change(&cluster, &[put("flow", "pay", &flow()), limits("amount > 100")]);
    let mut strict = flow();
    strict["fields"]["shop"]["need"] = "required".into();
    let rollout = json!({ "rollout": "next", "flow": "pay", "steps": [{ "share": 5 }],
        "changes": [{ "kind": "flow", "name": "pay", "body": strict }] });
    let mut run = Run::begin(&cluster, &rollout);
    run.wait_for_canary(&cluster, "pay", payment("c"));
    run.revision = change(&cluster, &[limits("amount > 50")]);
    run.wait_for_canary(&cluster, "pay", payment("c"));
    let card = run.card("canary");
    let decision = run.decide(&cluster, "pay", &payment(&card));
    assert_eq!(decision["outcome"], "decline", "other changes reach the canary");
    for _ in 0..3 {
        let invalid = json!({ "input": { "card": card } });
        assert_eq!(cluster.post(0, "/v1/decisions/pay", &invalid, 0).unwrap().status, 400);
    }
    let request = json!({ "input": { "card": card, "amount": 1 } });
    let decisions = ["failed", "failed", "paused"].map(|reason| {
        let decision = run.decide(&cluster, "pay", &request);
        assert_eq!(mark(&decision), Some(&*format!("challenger_{reason}:next")));
        assert_replays(&cluster, &decision);
        decision
    });
    let errors = samples(&cluster, decisions.each_ref()).map(|it| Some(it?.canary?.error));
    assert_eq!(errors, [Some(true), Some(true), None]);
}

#[test]
fn a_challenger_is_compiled_and_tested_at_the_put() {
    let cluster = with_rules("amount > 100");
    let mut tested = flow();
    tested["tests"] = json!([{ "input": { "amount": 5 },
        "expect": { "outcome": "approve" } }]);
    change(&cluster, &[put("flow", "pay", &tested)]);
    let steps = json!([{ "share": 5 }]);
    let mut failing = rollout("amount > 50", &steps);
    failing["changes"][0]["body"]["rules"][0]["tests"] =
        json!([{ "given": { "amount": 1 }, "expect": { "hit": true } }]);
    for (rollout, text) in [
        (rollout("amont > 50", &steps), "changes[0].body.rules[0].when"),
        (failing, "rules[0].tests[0]"),
        (rollout("amount > 1", &steps), "flow/pay tests[0]"),
    ] {
        let changes = json!({ "changes": [put("rollout", "next", &rollout)] });
        let refused = send(&cluster, 0, "/v1/changes", changes);
        assert!(
            refused.status == 422 && refused.body.to_string().contains(text),
            "{}",
            refused.body
        );
    }
}
