//! Metrics and labels on a real node, from requests to the sums of a result.

use serde_json::{Value as Json, json};

use super::support::{change, decide, draft, put, report, result_when, start};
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
