//! Metrics and labels on a real node, from requests to the sums of a result.

use serde_json::{Value as Json, json};

use super::support::{
    change, decide, draft, flow_and_metric, put, report, result_when, revision_of, send, start,
    verb,
};
use crate::cluster::harness::Cluster;

/// Returns the units and the sum of each metric, over both arms.
fn totals(result: &Json) -> Vec<[f64; 2]> {
    let total =
        |metric: &Json, key: &str| (0..2).filter_map(|arm| metric["arms"][arm][key].as_f64()).sum();
    let metrics = result["metrics"].as_array().into_iter().flatten();
    metrics.map(|metric| [total(metric, "n"), total(metric, "sum")]).collect()
}

#[test]
fn each_source_reaches_the_result_once_its_units_are_mature() {
    let cluster = Cluster::up(1, &["--empty"]);
    let label = json!({ "label": "fraud", "mature_after": "1s", "outcomes": [
        { "outcome": "review", "values": ["good"], "means": "negative" },
        { "outcome": "chargeback", "means": "positive" },
    ]});
    let metrics = [
        json!({ "metric": "fraud", "type": "ratio", "source": { "label": "fraud" },
                "denominator": { "decision": "outcome" } }),
        json!({ "metric": "amount", "type": "sum", "source": { "decision": "amount" }, "cap": 20 }),
        json!({ "metric": "loss", "type": "mean", "source": { "outcome": "chargeback" } }),
        json!({ "metric": "young", "type": "binary", "source": { "outcome": "chargeback" },
                "window": "30d" }),
    ];
    let mut changes = vec![put("label", "fraud", &label)];
    changes.extend(metrics.iter().map(|m| put("metric", m["metric"].as_str().unwrap(), m)));
    change(&cluster, &changes);
    let mut experiment = draft("e");
    experiment["metrics"] = metrics.iter().map(|metric| metric["metric"].clone()).collect();
    experiment["without_guardrails"] = json!(["review_rate"]);
    let revision = start(&cluster, &experiment);

    // Each of 20 units has two decisions, whose amounts are the unit's number.
    let ids = Vec::from_iter(
        (0..40).map(|n| decide(&cluster, 0, n % 20, revision)["decision_id"].take()),
    );
    let outcomes = [
        json!({ "id": "a", "decision_id": ids[1], "metric": "chargeback", "value": 8 }),
        json!({ "id": "b", "unit": "card-2", "metric": "chargeback", "value": 16 }),
        json!({ "id": "c", "unit": "card-3", "metric": "chargeback", "value": 32 }),
        json!({ "id": "d", "decision_id": ids[3], "metric": "review", "value": "good" }),
    ];
    let response = report(&cluster, 0, &outcomes);
    assert_eq!(response.status, 200, "{}", response.body);
    // The last one is the default guardrail of declines.
    let expected = [[20.0, 4.0], [20.0, 290.0], [3.0, 56.0], [0.0, 0.0], [20.0, 0.0]];
    result_when(&cluster, 0, "e", |result| totals(result) == expected);
}

#[test]
fn an_arm_whose_flag_lets_a_flow_decline_everybody_ships_only_when_accepted() {
    let cluster = Cluster::up(1, &["--empty"]);
    let rule =
        json!({ "id": "all", "when": "true", "flag": "gate", "then": { "outcome": "decline" } });
    let rules = json!({ "rule_set": "risk", "flow": "pay", "rules": [rule] });
    let flag = json!({ "state": "ENABLED", "variants": { "on": true, "off": false },
        "defaultVariant": "off", "experiment": "e" });
    let experiment = json!({ "experiment": "e", "metrics": ["converted"], "arms": [
        { "name": "control", "weight": 50, "variant": "off" },
        { "name": "strict", "weight": 50, "variant": "on" },
    ]});

    let mut changes = flow_and_metric();
    changes[0]["body"]["rules"] = json!(["risk"]);
    changes.push(put("rule_set", "risk", &rules));
    changes.push(put("flag", "gate", &flag));
    changes.push(put("experiment", "e", &experiment));
    change(&cluster, &changes);
    let revision = verb(&cluster, "e", "start");

    // The draft is saved before the proof.
    let mut file = experiment.clone();
    file["state"] = json!("shipped");
    file["shipped_arm"] = json!("strict");
    let applying = json!({ "changes": [put("experiment", "e", &file)] });
    let saving = json!({ "why": "a test", "changes": applying["changes"] });
    let saved = cluster.post(0, "/v1/drafts/d", &saving, revision).unwrap();
    assert_eq!(saved.status, 200, "{}", saved.body);

    let payment = |unit| json!({ "input": { "card": format!("card-{unit}"), "amount": 1 } });
    let batch = json!({ "items": (0..300).map(payment).collect::<Json>() });
    let decided = cluster.post(0, "/v1/decisions/pay:batch", &batch, revision).unwrap();
    assert_eq!(decided.status, 200, "{}", decided.body);
    let is_proven = |result: &Json| result["recommendation"]["action"] == "keep_control";
    result_when(&cluster, 0, "e", is_proven);

    let ship = |body: Json| send(&cluster, 0, "/v1/experiments/e:ship", body);
    let publishing = json!({ "content": saved.body["draft"]["content"] });
    let responses = [
        ship(json!({ "arm": "strict" })),
        send(&cluster, 0, "/v1/changes", applying),
        cluster.post(0, "/v1/drafts/d/publish", &publishing, revision).unwrap(),
    ];
    for refused in responses {
        assert!(refused.body["faults"].to_string().contains("harm_proven"), "{}", refused.body);
    }

    revision_of(&ship(json!({ "arm": "control", "dry_run": true })));
    revision_of(&ship(json!({ "arm": "strict", "accept": ["harm_proven"] })));
    result_when(&cluster, 0, "e", |result| result["state"] == "shipped" && is_proven(result));
}
