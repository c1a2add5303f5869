//! Tests that ordinary traffic gets a decision: broken text, and fields that a change has removed.

#[path = "traffic/damaged_catalogues.rs"]
mod damaged_catalogues;

use std::path::Path;

use serde_json::{Value as Json, json};
use verdict_harness::cluster::Cluster;
use verdict_harness::http::{ApiRequest, ApiResponse};
use verdict_harness::layout::Layout;
use verdict_harness::topology::Place;
use verdict_test_support::until_some;

use crate::process::{KEY, Node, VERDICT};

const MESSAGE_FILES: &[(&str, &str)] = &[
    (
        "flows/message.yaml",
        "flow: message\nunknown_fields: ignore\nrules: [message]\n\
         fields: { text: { type: string, max_chars: 10 } }\n",
    ),
    (
        "rules/message.yaml",
        "rule_set: message\nflow: message\n\
         rules: [{ id: code, when: 'text.contains(\"code\")', then: { outcome: block } }]\n",
    ),
    (
        "flags/chat.flagd.json",
        r#"{"flags":{"chat":{"state":"ENABLED","variants":{"on":true},"defaultVariant":"on"}}}"#,
    ),
];

#[test]
fn broken_text_and_unknown_fields_are_named_and_cost_no_decision() {
    let node = Node::start(MESSAGE_FILES);
    let send = |path: &str, body: &[u8]| {
        let headers = [("X-API-Key", KEY), ("Content-Type", "application/json")];
        node.request("POST", path, &headers, body)
    };
    let cut = send("/v1/decisions/message", br#"{"input":{"text":"the code \ud83d","to":"bo"}}"#);
    let cut = cut.json();
    assert_eq!(cut["outcome"], "block", "{cut}");
    assert_eq!(cut["repaired_fields"], json!(["text"]));
    assert_eq!(cut["ignored_fields"], json!(["to"]));
    let id = cut["decision_id"].as_str().unwrap();
    let replayed = send(&format!("/v1/decisions/{id}:replay"), b"").json();
    assert_eq!(replayed["equal"], true, "{replayed}");

    let items =
        b"{\"items\":[{\"input\":{\"text\":\"hi\"}},{\"input\":{\"text\":\"code \xf0\x9f\"}}]}";
    let batch = send("/v1/decisions/message:batch", items).json();
    assert_eq!(batch["items"][0]["outcome"], "approve", "{batch}");
    assert_eq!(batch["items"][0].get("repaired_fields"), None);
    assert_eq!(batch["items"][1]["outcome"], "block");
    assert_eq!(batch["items"][1]["repaired_fields"], json!(["text"]));

    let context = br#"{"context":{"targetingKey":"ann","name":"Ann \ud83d"}}"#;
    assert_eq!(send("/ofrep/v1/evaluate/flags/chat", context).json()["value"], true);
    let outcomes = br#"{"outcomes":[{"id":"o1","unit":"\udc00","metric":"spam","value":1}]}"#;
    let reported = send("/v1/outcomes", outcomes);
    assert_eq!(reported.status, 200, "{}", reported.text);
    let list = br#"{"request_id":"r","why":"\ud83d","changes":[
        {"kind":"list","name":"words","op":"put","body":{"entries":[]}}]}"#;
    assert_eq!(send("/v1/changes", list).status, 400, "a change is never repaired");
}

/// Sends a request that may be repeated, until its response is not a 503.
async fn post(cluster: &Cluster, node: u64, path: &str, body: &Json, revision: u64) -> ApiResponse {
    let ask = async || {
        let response = cluster.ask(node, ApiRequest::post(path, body).at_least(revision)).await;
        response.ok().filter(|response| ![412, 503].contains(&response.status))
    };
    until_some(path, ask).await
}

/// Sends a change or a rollback to node 1.
async fn change(cluster: &Cluster, path: &str, mut body: Json) -> Json {
    body["why"] = json!("a test");
    let response = post(cluster, 1, path, &body, 0).await;
    assert_eq!(response.status, 200, "{}", response.body);
    response.body
}

fn put_flow(request_id: &str, fields: &Json) -> Json {
    let flow = json!({ "flow": "pay", "unit": "card", "fields": fields });
    let put = json!({ "kind": "flow", "name": "pay", "op": "put", "body": flow });
    json!({ "request_id": request_id, "changes": [put] })
}

/// Returns the kind and the path of each finding of a dry run.
async fn dry_run(cluster: &Cluster, path: &str, mut body: Json) -> Vec<String> {
    body["dry_run"] = json!(true);
    let run = change(cluster, path, body).await;
    let text = |value: &Json| value.as_str().unwrap().to_owned();
    let describe = |it: &Json| format!("{} {}", text(&it["finding"]), text(&it["path"]));
    run["findings"].as_array().unwrap().iter().map(describe).collect()
}

fn revision_of(response: &Json) -> u64 {
    response["revision"].as_u64().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_refuses_no_payment_and_a_change_that_would_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let layout = Layout::near(&[Place::voter("local", "local"), Place::voter("local", "local")]);
    let cluster = &Cluster::start_in(Path::new(VERDICT), folder.path(), layout).await.unwrap();
    let mut fields = json!({ "card": { "type": "string" }, "amount": { "type": "int" } });
    let first = revision_of(&change(cluster, "/v1/changes", put_flow("1", &fields)).await);
    fields["device"] = json!({ "type": "string", "sensitive": true });
    let second = revision_of(&change(cluster, "/v1/changes", put_flow("2", &fields)).await);
    let pay = async |node: u64, id: &str, revision: u64| {
        let input = json!({ "card": "c1", "amount": 500, "device": "secret-device" });
        let body = json!({ "request_id": id, "input": input });
        let response = post(cluster, node, "/v1/decisions/pay", &body, revision).await;
        assert_eq!(response.status, 200, "{}", response.body);
        response.body
    };
    let before = pay(2, "before", second).await;
    assert_eq!(before.get("ignored_fields"), None);

    // Only node 2 has had a request, and node 1 gets the dry runs.
    fields["amount"]["max"] = json!(100);
    fields["shop"] = json!({ "type": "string", "need": "required" });
    let mut narrower = put_flow("3", &fields);
    narrower["why"] = json!("a test");
    let refused = post(cluster, 1, "/v1/changes", &narrower, 0).await.body;
    assert_eq!(refused["faults"][0]["code"], "VD0618", "{refused}");
    narrower["accept"] = json!(["refuses_requests"]);
    let findings = dry_run(cluster, "/v1/changes", narrower).await;
    assert_eq!(findings, ["refuses_requests fields.shop", "refuses_requests fields.amount"]);
    let rollback = json!({ "request_id": "back", "to_revision": first });
    let findings = dry_run(cluster, "/v1/rollback", rollback.clone()).await;
    assert_eq!(findings, ["ignores_field fields.device"]);

    let applied = change(cluster, "/v1/rollback", rollback).await;
    assert_eq!(applied["findings"][0]["path"], "fields.device", "{applied}");
    let third = revision_of(&applied);
    assert_eq!(pay(2, "before", third).await, before, "a retry gets its first decision");
    let after = pay(2, "after", third).await;
    assert_eq!(after["ignored_fields"], json!(["device"]));
    let found = "/v1/decisions?flow=pay&request_id=after&input=true";
    let found = cluster.ask(2, ApiRequest::get(found)).await.unwrap().body;
    assert_eq!(found["decisions"][0]["input"], json!({ "amount": 500, "card": "c1" }), "{found}");
    let misspelt = json!({ "input": { "devise": "d1" } });
    assert_eq!(post(cluster, 2, "/v1/decisions/pay", &misspelt, third).await.status, 400);
    let alert = async || {
        let alerts = cluster.ask(1, ApiRequest::get("/v1/alerts")).await.ok()?.body.to_string();
        alerts.contains("fields_ignored").then_some(alerts)
    };
    assert!(until_some("the alert", alert).await.contains("still have: device"));

    cluster.kill(2);
    cluster.restart(2).await.unwrap();
    assert_eq!(pay(2, "after", third).await, after);
    assert_eq!(pay(2, "restarted", third).await["ignored_fields"], json!(["device"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn both_arms_of_a_rollout_take_the_fields_of_the_other() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = &Cluster::start(Path::new(VERDICT), folder.path(), 1, 1).await.unwrap();
    let string = json!({ "type": "string" });
    change(cluster, "/v1/changes", put_flow("1", &json!({ "card": string, "old": string }))).await;
    let challenger = put_flow("", &json!({ "card": string, "new": string }));
    let flow = json!({ "kind": "flow", "name": "pay", "body": challenger["changes"][0]["body"] });
    let steps = json!([{ "share": 50, "samples_min": 1_000_000 }]);
    let rollout = json!({ "rollout": "swap", "flow": "pay", "changes": [flow], "steps": steps });
    let put = json!({ "kind": "rollout", "name": "swap", "op": "put", "body": rollout });
    let put = change(cluster, "/v1/changes", json!({ "request_id": "2", "changes": [put] })).await;

    let mut card = 0;
    let mut wait_until_ignored = async |field: &str, revision: u64| {
        let pay = async || {
            card += 1;
            let body = json!({ "input": { "card": format!("c{card}"), "old": "o", "new": "n" } });
            let response = post(cluster, 1, "/v1/decisions/pay", &body, revision).await;
            assert_eq!(response.status, 200, "{}", response.body);
            (response.body["ignored_fields"] == json!([field])).then_some(())
        };
        until_some(field, pay).await;
    };
    wait_until_ignored("old", revision_of(&put)).await;
    wait_until_ignored("new", revision_of(&put)).await;
    let abort = change(cluster, "/v1/rollouts/swap:abort", json!({ "request_id": "3" })).await;
    wait_until_ignored("new", revision_of(&abort)).await;
}
