//! Tests of backtests on the records of three real nodes, and of the records of a dead node.

use serde_json::{Value as Json, json};
use verdict_config::model::sha256_hex;

use crate::cluster::harness::{Cluster, JsonResponse};
use crate::experiments::support::{change, put, send};
use crate::process::eventually;
use crate::rollouts::support::run;

fn rules(when: &str) -> Json {
    json!({ "rule_set": "risk", "flow": "pay", "rules": [
        { "id": "large", "when": when, "then": { "outcome": "review", "reason": "LARGE" } },
        { "id": "often", "when": "window_count(\"1h\", card) > 99", "then": { "outcome": "block", "reason": "OFTEN" } },
    ]})
}

/// Decides a payment of the card `c` at a second of 2026-01-01, and returns the decision's id.
fn pay(cluster: &Cluster, second: usize, amount: u64, revision: u64) -> String {
    let input = json!({ "card": "c", "amount": amount, "holder": "Ada Byron" });
    let body = json!({ "input": input, "as_of": format!("2026-01-01T00:00:{second:02}Z") });
    let response =
        cluster.post(second % 3, "/v1/decisions/pay", &body, revision).expect("a response");
    response.body["decision_id"].as_str().expect("a decision").to_owned()
}

/// Sends a request as the key whose secret is its name.
fn send_as(
    cluster: &mut Cluster,
    key: &str,
    send: impl Fn(&Cluster) -> Option<JsonResponse>,
) -> JsonResponse {
    let own = std::mem::replace(&mut cluster.key, key.to_owned());
    let response = send(cluster).expect("a response");
    cluster.key = own;
    response
}

#[test]
fn a_backtest_decides_the_records_of_all_nodes() {
    let mut cluster = Cluster::up(3, &["--empty"]);
    let flow = json!({ "flow": "pay", "unit": "card", "rules": ["risk"], "fields": {
        "card": { "type": "symbol" }, "amount": { "type": "int" },
        "holder": { "type": "string", "sensitive": true },
    }});
    let key = |name: &str| {
        put(
            "key",
            name,
            &json!({ "role": "viewer", "hash": sha256_hex(name.as_bytes()), "flows": [name] }),
        )
    };
    let first = [
        put("flow", "pay", &flow),
        put("rule_set", "risk", &rules("amount > 1000")),
        key("pay"),
        key("other"),
    ];
    let revision = change(&cluster, &first);
    // They arrive against the order of their times, at all nodes.
    let ids: Vec<String> =
        (0..6).rev().map(|second| pay(&cluster, second, 100 + second as u64, revision)).collect();

    let start =
        |body: Json| move |cluster: &Cluster| cluster.post(1, "/v1/backtests", &body, revision);
    let job = start(json!({ "flow": "pay" }))(&cluster).expect("a response");
    assert_eq!(job.status, 200, "{}", job.body);
    let path = format!("/v1/backtests/{}", job.body["id"].as_str().unwrap());
    let has_ended = |job: &Json| job["state"] != "queued" && job["state"] != "running";
    let done = eventually(|| cluster.get(2, &path, 0).map_or(Json::Null, |it| it.body), has_ended);
    let proof = &done["report"]["proof"];
    assert_eq!((&proof["replayed"], &proof["differing"]), (&json!(6), &json!(0)), "{done}");

    assert_eq!(send_as(&mut cluster, "pay", |it| it.get(0, &path, 0)).status, 200);
    assert_eq!(send_as(&mut cluster, "other", |it| it.get(0, &path, 0)).status, 403);
    assert_eq!(send_as(&mut cluster, "other", start(json!({ "flow": "pay" }))).status, 403);
    let curious = put("rule_set", "risk", &rules("holder == \"Ada Byron\""));
    let refused =
        send_as(&mut cluster, "pay", start(json!({ "flow": "pay", "changes": [curious] })));
    assert!(
        refused.status == 403 && refused.body.to_string().contains("holder"),
        "{}",
        refused.body
    );

    // The draft's new window reviews the payments that have four before them.
    let (folder, out) =
        (cluster.folder.path().join("draft"), cluster.folder.path().join("rows.jsonl"));
    let (draft, out) = (folder.to_str().unwrap(), out.to_str().unwrap());
    run(&cluster, &["export", draft]);
    let new_window = rules("window_count(\"2h\", card) >= 4");
    std::fs::write(folder.join("rules/risk.yaml"), new_window.to_string()).unwrap();
    let windows = |cluster: &Cluster| {
        let body = json!({ "flow": "pay", "key": "c" });
        let shown = cluster.post(0, "/v1/admin/windows", &body, 0).expect("a response").body;
        shown["windows"].as_array().expect("windows").len()
    };
    let report = run(&cluster, &["backtest", "--catalogue", draft, "--flow", "pay", "--out", out]);
    assert_eq!((&report["decisions"], &report["changed"]), (&json!(6), &json!(2)), "{report}");
    assert_eq!(report["changes"][0]["amount"], 209.0, "{report}");
    let rows = std::fs::read_to_string(out).unwrap();
    assert!(rows.lines().count() == 6 && !rows.contains("Ada"), "{rows}");
    assert_eq!(windows(&cluster), 1, "the draft's window is not live");

    let stricter = change(&cluster, &[put("rule_set", "risk", &rules("amount > 500"))]);
    let later = change(&cluster, &[key("third")]);
    let (altered, _) = (pay(&cluster, 7, 700, later), pay(&cluster, 8, 2_000, later));
    let blame = run(&cluster, &["backtest", "--blame", &altered]);
    assert_eq!(
        (&blame["revision"], &blame["why"]),
        (&json!(stricter), &json!("a test")),
        "{blame}"
    );
    assert_eq!(run(&cluster, &["backtest", "--blame", &ids[0]])["revision"], revision);
    let recall = run(&cluster, &["backtest", "--recall", &stricter.to_string()]);
    assert_eq!((&recall["decisions"], &recall["amount"]), (&json!(2), &json!(700.0)), "{recall}");
    assert_eq!(recall["altered"][0]["decision_id"], altered);
}

#[test]
fn the_records_of_a_dead_node_are_read_labelled_and_backtested_at_the_others() {
    let cluster = Cluster::up(3, &["--empty"]);
    let flow = json!({ "flow": "pay", "unit": "card", "label": "fraud", "rules": ["risk"],
        "fields": { "card": { "type": "symbol" }, "amount": { "type": "int" } },
        "windows": { "frauds": { "of": "count", "over": "1d", "key": "card", "where": "label == \"positive\"" } },
    });
    let label = json!({ "label": "fraud", "mature_after": "60d",
        "outcomes": [{ "outcome": "chargeback", "means": "positive" }] });
    let risk = put("rule_set", "risk", &rules("windows.frauds == 2"));
    let revision =
        change(&cluster, &[put("label", "fraud", &label), put("flow", "pay", &flow), risk]);
    let decide = |node, mut body: Json| {
        body["input"] = json!({ "card": "c", "amount": 1 });
        cluster.post(node, "/v1/decisions/pay", &body, revision).expect("a response").body
    };
    let ids = ["a", "b"].map(|id| decide(2, json!({ "request_id": id }))["decision_id"].take());
    let id = ids[0].as_str().expect("a decision");
    let state = |node, request_id: &str, metric: &str, value: bool| {
        let outcome = json!({ "id": format!("{metric}-{request_id}"), "request_id": request_id,
            "metric": metric, "value": value });
        let response =
            cluster.post(node, "/v1/outcomes", &json!({ "outcomes": [outcome] }), revision);
        let mut response = response.expect("a response");
        assert_eq!(response.status, 200, "{}", response.body);
        response.body["outcomes"][0]["state"].take()
    };
    let assert_served = |observed: usize| {
        for node in [0, 1] {
            let explained =
                cluster.get(node, &format!("/v1/decisions/{id}"), 0).expect("a response");
            let found = explained.body["observed"].as_array().map(Vec::len);
            assert_eq!(found, Some(observed), "{}", explained.body);
            let replayed =
                cluster.post(node, &format!("/v1/decisions/{id}:replay"), &Json::Null, 0);
            assert_eq!(replayed.expect("a response").status, 200);
        }
        let job =
            cluster.post(1, "/v1/backtests", &json!({ "flow": "pay" }), 0).expect("a response");
        let path = format!("/v1/backtests/{}", job.body["id"].as_str().expect("a job"));
        let has_ended = |job: &Json| job["state"] != "queued" && job["state"] != "running";
        let done =
            eventually(|| cluster.get(1, &path, 0).map_or(Json::Null, |it| it.body), has_ended);
        assert_eq!(done["report"]["decisions"], 2, "{done}");
        assert!(!done.to_string().contains("was removed"), "{done}");
    };
    let unknown = format!("/v1/decisions/{}{}", &id[..25], u8::from(id.ends_with('0')));
    let status_of_unknown = || cluster.get(0, &unknown, 0).map(|response| response.status);

    // The receipt waits for the copy, which then has both decisions too.
    assert_eq!(state(0, "a", "note", true), "recorded");
    cluster.signal(2, "-KILL");
    assert_eq!(state(1, "a", "note", true), "repeated");
    assert_eq!(state(0, "a", "chargeback", true), "pending");
    assert_eq!(state(1, "a", "chargeback", false), "conflict");
    assert_served(2);
    assert_eq!(status_of_unknown(), Some(503));

    let remove = format!("/v1/admin/members/{}:remove", cluster.nodes[2].id);
    eventually(|| send(&cluster, 0, &remove, json!({})).body, |body| body["done"] == "remove");
    for node in [0, 1] {
        let waiting = || cluster.get(node, "/v1/status", 0)?.body["outbox"]["entries"].as_u64();
        eventually(waiting, |entries| *entries == Some(0));
    }
    assert_eq!(state(0, "a", "chargeback", true), "repeated");
    assert_eq!(state(1, "b", "chargeback", true), "recorded");
    assert_served(2);
    assert_eq!(status_of_unknown(), Some(404));
    // Two outboxes delivered the first chargeback, and it counts once.
    eventually(|| decide(0, json!({ "test": true })), |decision| decision["outcome"] == "review");
}
