//! Retries and labels of requests whose first node is gone.

use serde_json::{Value as Json, json};

use super::exchange::{accept_losses, wait_safe_to_stop};
use super::support::{Layout, Place, Regions};
use crate::process::eventually;

const PAY: &str = r#"flow: pay
label: fraud
fields:
  card: { type: symbol }
windows:
  frauds: { of: count, over: 1d, key: card, where: 'label == "positive"' }
  payments: { of: count, over: 1d, key: card }
"#;
const LABEL: &str =
    "label: fraud\nmature_after: 2d\noutcomes: [{ outcome: chargeback, means: positive }]\n";

fn start_alone() -> Regions {
    let cluster = Regions::start(Layout::near(&[Place::voter("eu", "a")]));
    cluster.apply(&[("flows/pay.yaml", PAY), ("labels/fraud.yaml", LABEL)]);
    cluster
}

fn pay(cluster: &Regions, node: u64, card: &str) -> Json {
    cluster.decide(node, "pay", &json!({ "input": { "card": card }, "request_id": card }))
}

/// Waits until a card's window has a value without a mark.
fn wait_for_count(cluster: &Regions, node: u64, card: &str, window: &str, count: u64) {
    let read = || {
        let probe = json!({ "input": { "card": card }, "test": true });
        cluster.record(node, &cluster.decide(node, "pay", &probe))
    };
    let has_count = |found: &Json| found["name"] == window && found["value"] == count;

    eventually(read, |record| {
        record["decision"]["degraded"] == json!([])
            && record["windows"].as_array().unwrap().iter().any(has_count)
    });
}

/// Retries the payments of the cards `older` and `newer` at a node.
fn assert_retries_count_once(cluster: &Regions, node: u64, older: &Json) {
    // This retry may overtake the announcements, and is then taken out again.
    pay(cluster, node, "newer");
    wait_for_count(cluster, node, "newer", "windows.payments", 1);
    wait_for_count(cluster, 1, "newer", "windows.payments", 1);

    let retry = pay(cluster, node, "older");
    assert_eq!(retry["decision_id"], older["decision_id"], "{retry}");
    wait_for_count(cluster, node, "older", "windows.payments", 1);
}

#[test]
fn a_new_node_knows_the_requests_of_a_node_that_was_alone() {
    let cluster = start_alone();
    let older = pay(&cluster, 1, "older");
    pay(&cluster, 1, "newer");

    let joined = cluster.add(Place::learner("eu", "b"));
    assert_retries_count_once(&cluster, joined, &older);
}

#[test]
fn a_new_node_knows_the_requests_of_a_removed_member() {
    let cluster = start_alone();
    let removed = cluster.add(Place::learner("eu", "b"));
    let older = pay(&cluster, removed, "older");
    pay(&cluster, removed, "newer");

    wait_safe_to_stop(&cluster, removed);
    cluster.stop(removed);
    cluster.runtime.block_on(cluster.change_member(removed, "remove")).unwrap();

    let joined = cluster.add(Place::learner("eu", "b"));
    assert_retries_count_once(&cluster, joined, &older);
}

/// Starts a cluster whose first node counts a payment of `card`, although its record is lost.
fn start_with_lost_record() -> Regions {
    let cluster = start_alone();
    let lost = cluster.add(Place::learner("eu", "b"));
    pay(&cluster, lost, "card");
    wait_for_count(&cluster, 1, "card", "windows.payments", 1);
    wait_safe_to_stop(&cluster, lost);

    // Only the batch with the request id survives.
    cluster.kill(lost);
    cluster.stop(1);
    std::fs::remove_dir_all(cluster.dir(1).join("data/copies")).unwrap();
    cluster.start_again(1);
    cluster.runtime.block_on(cluster.change_member(lost, "remove")).unwrap();

    // The leader names the loss only if it has listed the journal before.
    let accept_and_probe = || {
        if cluster.get(1, "/v1/admin/losses").body["losses"] != json!([]) {
            accept_losses(&cluster);
        }
        cluster.decide(1, "pay", &json!({ "input": { "card": "card" }, "test": true }))
    };
    eventually(accept_and_probe, |probe| probe["degraded"] == json!([]));
    cluster
}

#[test]
fn a_new_node_knows_a_request_whose_record_is_lost() {
    let cluster = start_with_lost_record();
    let joined = cluster.add(Place::learner("eu", "b"));
    wait_for_count(&cluster, joined, "card", "windows.payments", 1);

    let retry = pay(&cluster, joined, "card");
    assert_eq!(retry["degraded"], json!(["decided_again"]));
    wait_for_count(&cluster, joined, "card", "windows.payments", 1);
}

#[test]
fn the_chargeback_of_a_retry_counts_if_its_first_decision_is_lost() {
    let cluster = start_with_lost_record();

    let retry = pay(&cluster, 1, "card");
    assert_eq!(retry["degraded"], json!(["decided_again"]));

    // The second outcome forwards the first one again.
    for id in ["first", "second"] {
        let outcome =
            json!({ "id": id, "request_id": "card", "metric": "chargeback", "value": true });
        let response = cluster.post(1, "/v1/outcomes", &json!({ "outcomes": [outcome] }));
        assert_eq!(response.status, 200, "{}", response.body);
        wait_for_count(&cluster, 1, "card", "windows.frauds", 1);
    }
}
