//! A small experiment, and the requests that its tests share.

use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::{Value as Json, json};

use crate::cluster::harness::{Cluster, JsonResponse};
use crate::process::eventually;

/// Returns a change that puts an object.
pub fn put(kind: &str, name: &str, body: &Json) -> Json {
    json!({ "kind": kind, "name": name, "op": "put", "body": body })
}

/// Returns the flow `pay`, whose unit is `card`, and the binary metric `converted`.
pub fn flow_and_metric() -> Vec<Json> {
    let flow = json!({ "flow": "pay", "unit": "card", "score": { "base": 500 }, "fields": {
        "card": { "type": "symbol", "need": "required" },
        "amount": { "type": "decimal", "need": "required" },
    }});
    let metric =
        json!({ "metric": "converted", "type": "binary", "source": { "outcome": "converted" } });
    vec![put("flow", "pay", &flow), put("metric", "converted", &metric)]
}

/// Returns a draft on the flow `pay`. The arm `control` approves, and the arm `strict` reviews.
pub fn draft(key: &str) -> Json {
    // The arm `strict` reviews everybody.
    json!({ "experiment": key, "flow": "pay", "metrics": ["converted"],
        "without_guardrails": ["decline_rate", "review_rate"], "arms": [
        { "name": "control", "weight": 50 },
        { "name": "strict", "weight": 50, "levels": { "medium": 300, "high": 400, "critical": 850 } },
    ]})
}

/// Sends a change set or a verb, with a new `request_id` and a `why`.
pub fn send(cluster: &Cluster, node: usize, path: &str, mut body: Json) -> JsonResponse {
    static REQUESTS: AtomicU64 = AtomicU64::new(0);
    body["request_id"] = format!("request-{}", REQUESTS.fetch_add(1, Ordering::Relaxed)).into();
    body["why"] = "a test".into();
    cluster.post(node, path, &body, 0).expect("a response")
}

/// Returns the revision of a change that must have been applied.
pub fn revision_of(response: &JsonResponse) -> u64 {
    assert_eq!(response.status, 200, "{}", response.body);
    response.body["revision"].as_u64().expect("a revision")
}

/// Applies changes at the first node, and returns the revision.
pub fn change(cluster: &Cluster, changes: &[Json]) -> u64 {
    revision_of(&send(cluster, 0, "/v1/changes", json!({ "changes": changes })))
}

/// Applies a verb without arguments at the first node, and returns the revision.
pub fn verb(cluster: &Cluster, key: &str, verb: &str) -> u64 {
    revision_of(&send(cluster, 0, &format!("/v1/experiments/{key}:{verb}"), json!({})))
}

/// Puts the flow, the metric and an experiment, and starts it. Returns the revision.
pub fn start(cluster: &Cluster, experiment: &Json) -> u64 {
    let key = experiment["experiment"].as_str().expect("a key");
    change(cluster, &[flow_and_metric(), vec![put("experiment", key, experiment)]].concat());
    verb(cluster, key, "start")
}

/// Decides about the unit `card-N`, and returns the decision.
pub fn decide(cluster: &Cluster, node: usize, unit: u64, revision: u64) -> Json {
    let body = json!({ "input": { "card": format!("card-{unit}"), "amount": unit % 100 } });
    let response = cluster.post(node, "/v1/decisions/pay", &body, revision).expect("a response");
    assert_eq!(response.status, 200, "{}", response.body);
    response.body
}

/// Reports outcomes.
pub fn report(cluster: &Cluster, node: usize, outcomes: &[Json]) -> JsonResponse {
    cluster.post(node, "/v1/outcomes", &json!({ "outcomes": outcomes }), 0).expect("a response")
}

/// Waits until the result of an experiment meets a condition, and returns it.
pub fn result_when(
    cluster: &Cluster,
    node: usize,
    key: &str,
    holds: impl Fn(&Json) -> bool,
) -> Json {
    let path = format!("/v1/experiments/{key}/results");
    eventually(|| cluster.get(node, &path, 0).map_or(Json::Null, |response| response.body), holds)
}
