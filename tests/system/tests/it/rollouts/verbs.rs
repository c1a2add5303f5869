//! The verbs of rollouts through each way in: HTTP, signed requests at a follower, and folders.

#[path = "verbs/leader.rs"]
mod leader;
#[path = "verbs/rights.rs"]
mod rights;
#[path = "verbs/steps.rs"]
mod steps;
#[path = "verbs/way_back.rs"]
mod way_back;

use serde_json::{Value as Json, json};
use verdict_config::model::sha256_hex;

use super::support::run;
use crate::admin::Operator;
use crate::cluster::harness::Cluster;
use crate::experiments::support::{change, decide, flow_and_metric, put, revision_of, send};
use crate::process::{Node, eventually};

/// Returns a rollout with one step. The champion approves, and the challenger reviews.
fn stricter() -> Json {
    json!({ "rollout": "r", "flow": "pay", "steps": [{ "share": 50 }],
        "levels": { "medium": 300, "high": 432, "critical": 850 } })
}

#[test]
fn commands_at_a_follower_promote_and_abort_in_a_freeze() {
    let cluster = Cluster::up(3, &["--empty"]);
    change(&cluster, &flow_and_metric());
    let desk = json!({ "role": "decider", "hash": sha256_hex(b"desk") });
    change(&cluster, &[put("key", "desk", &desk)]);
    let follower = (cluster.leader(0) + 1) % 3;
    let operator = Operator { key: cluster.folder.path().join("cluster/operator.key"), cluster };
    let (cluster, address) = (&operator.cluster, operator.admin_address(follower));
    let attempt = |line: &str| {
        let line = format!("--node {address} {line}");
        operator.run_with(&operator.key, &line.split(' ').collect::<Vec<_>>())
    };
    let admin = |line: &str| attempt(line).json();
    let revision = |line: &str| admin(line)["revision"].as_u64().unwrap();
    let as_desk = |path: &str, body: Json| {
        let request = cluster.agent.post(format!("{}{path}", cluster.nodes[follower].http));
        let body = leader::with(body, json!({ "request_id": "desk", "why": "w" }));
        let request = request.header("X-API-Key", "desk").content_type("application/json");
        request.send(body.to_string()).unwrap().status().as_u16()
    };
    let mut rollout = stricter();
    let public_key = &admin("keys new audit --out audit.key")["public_key"];
    rollout["steps"] = json!([{ "share": 50, "approval": "1h", "gates": [
        { "name": "audit", "public_key": public_key }, { "name": "calls", "key": "desk", "max": 3 }] }]);
    // A list of this size travels as a blob.
    let entries: Vec<_> = (0..2_000).map(|at| json!({ "value": format!("card-{at}") })).collect();
    rollout["changes"] = json!([{ "kind": "list", "name": "l", "body": { "entries": entries } }]);
    rollout["flow"] = Json::Null;
    std::fs::write(operator.path("r.yaml"), rollout.to_string()).unwrap();

    let mut descending = stricter();
    descending["levels"]["high"] = 1.into();
    std::fs::write(operator.path("bad.yaml"), descending.to_string()).unwrap();
    assert!(attempt("rollout create bad.yaml").stdout.contains("thresholds ascend"));

    admin("freeze --all");
    assert_eq!(admin("status")["frozen"], true);
    admin("rollout create r.yaml --flow pay");
    assert!(attempt("rollout force r").stdout.contains("another releaser"));
    assert_eq!(as_desk("/v1/rollouts/r:approve", json!({})), 403);
    revision_of(&send(cluster, follower, "/v1/rollouts/r:approve", json!({})));
    let split = revision("rollout force r --request-id once");
    assert_eq!(revision("rollout force r --request-id once"), split);
    admin("rollout answer r audit --pass --sign-with audit.key");
    assert_eq!(as_desk("/v1/rollouts/r/answers", json!({ "gate": "calls", "value": 2 })), 200);
    let outdated = send(cluster, 0, "/v1/rollouts/r:force", json!({ "expected_revision": split }));
    assert_eq!(outdated.status, 409);
    assert_eq!(decide(cluster, 0, 1, revision("rollout force r"))["outcome"], "review");
    assert!(attempt("rollout abort r --region typo").stdout.contains("no member"));
    let effect = &admin("rollout abort r --strategy gradual --dry-run")["differences"][0];
    assert_eq!(effect["after"]["body"]["traffic"]["share"], 50.0);
    assert_eq!(decide(cluster, 0, 1, revision("rollout abort r"))["outcome"], "approve");
    assert_eq!(admin("rollout delete r")["applied"][1]["kind"], "rollout_state");
    admin("freeze --release");
    assert_eq!(admin("status")["frozen"], false);
}

#[test]
fn an_export_restarts_no_rollout_and_ends_no_freeze() {
    let [first, second] = [(); 2].map(|()| Cluster::up(1, &["--empty"]));
    change(&first, &flow_and_metric());
    change(&first, &[put("automation", "freeze", &json!({})), put("rollout", "r", &stricter())]);
    revision_of(&send(&first, 0, "/v1/rollouts/r:abort", json!({})));
    let folder = first.folder.path().join("exported").display().to_string();
    run(&first, &["export", &folder]);
    assert_eq!(run(&first, &["apply", &folder, "--prune"])["applied"], json!([]));
    run(&second, &["apply", &folder]);
    assert_eq!(second.get(0, "/v1/objects/rollout/r", 0).unwrap().body["body"]["draft"], true);
}

#[test]
fn a_promotion_and_its_abort_reach_the_watched_folder() {
    let (flow, rollout) = (flow_and_metric()[0]["body"].to_string(), stricter());
    let node = Node::start(&[("flows/pay.yaml", &flow), ("rollouts/r.yaml", &rollout.to_string())]);
    let verb = |verb: &str, id: &str| {
        let request = json!({ "request_id": id, "why": "w" });
        let response = node.post(&format!("/v1/rollouts/r:{verb}"), &request);
        assert_eq!(response.status, 200, "{}", response.text);
    };
    let state = || node.get("/v1/objects/rollout_state/r").json();
    eventually(state, |state| state["body"]["phase"] == "canary");
    let text = || std::fs::read_to_string(node.folder.join("catalogue/flows/pay.yaml")).unwrap();
    verb("force", "1");
    eventually(text, |text| text.contains("432"));
    verb("abort", "2");
    eventually(text, |text| !text.contains("432"));
}
