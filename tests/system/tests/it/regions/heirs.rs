//! Counts, retries and labels of requests whose first node is gone.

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
rules: [pay]
"#;
/// Only a window that a rule reads marks the response.
const RULES: &str = "rule_set: pay\nflow: pay\nrules: [{ id: many, when: windows.payments + windows.frauds > 99 }]\n";
const LABEL: &str =
    "label: fraud\nmature_after: 2d\noutcomes: [{ outcome: chargeback, means: positive }]\n";

fn alone() -> Layout {
    Layout::near(&[Place::voter("eu", "a")])
}

fn start(layout: Layout) -> Regions {
    let cluster = Regions::start(layout);
    cluster.apply(&[
        ("flows/pay.yaml", PAY),
        ("rules/pay.yaml", RULES),
        ("labels/fraud.yaml", LABEL),
    ]);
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

fn charge_back(cluster: &Regions, node: u64, card: &str, id: &str) {
    let outcome = json!({ "id": id, "request_id": card, "metric": "chargeback", "value": true });
    let response = cluster.post(node, "/v1/outcomes", &json!({ "outcomes": [outcome] }));
    assert_eq!(response.status, 200, "{}", response.body);
}

/// Pays once with each of some cards, and returns the responses.
fn pay_with_many(cluster: &Regions, node: u64) -> Vec<Json> {
    (0..100).map(|card| pay(cluster, node, &format!("card-{card}"))).collect()
}

/// Retries payments at a node until one gets its first decision. The earlier retries have overtaken the
/// announcements, and must count once too.
fn assert_retries_count_once(cluster: &Regions, node: u64, firsts: &[Json]) {
    let mut firsts = firsts.iter();
    let retry_next = || {
        let first = firsts.next().expect("no retry got its first decision");
        let card = first["request_id"].as_str().unwrap();
        let retry = pay(cluster, node, card);

        wait_for_count(cluster, node, card, "windows.payments", 1);
        wait_for_count(cluster, 1, card, "windows.payments", 1);
        retry["decision_id"] == first["decision_id"]
    };
    eventually(retry_next, |is_first| *is_first);
}

#[test]
fn a_new_node_knows_the_requests_of_a_node_that_was_alone() {
    let cluster = start(alone());
    let firsts = pay_with_many(&cluster, 1);

    let joined = cluster.add(Place::learner("eu", "b"));
    assert_retries_count_once(&cluster, joined, &firsts);
}

#[test]
fn a_node_that_was_alone_announces_its_requests_after_a_crash() {
    let cluster = start(alone());
    let firsts = pay_with_many(&cluster, 1);

    // A clean restart keeps the records out of the replay, which would announce them too.
    cluster.stop(1);
    cluster.start_again(1);
    let joined = cluster.add(Place::learner("eu", "b"));
    wait_for_count(&cluster, joined, "card-0", "windows.payments", 1);

    cluster.kill(1);
    cluster.start_again(1);
    let later = cluster.add(Place::learner("eu", "b"));
    assert_retries_count_once(&cluster, later, &firsts);
}

#[test]
fn a_new_node_knows_the_requests_of_a_removed_member() {
    let cluster = start(alone());
    let removed = cluster.add(Place::learner("eu", "b"));
    let firsts = pay_with_many(&cluster, removed);

    wait_safe_to_stop(&cluster, removed);
    cluster.stop(removed);
    cluster.runtime.block_on(cluster.change_member(removed, "remove")).unwrap();

    let joined = cluster.add(Place::learner("eu", "b"));
    assert_retries_count_once(&cluster, joined, &firsts);
}

#[test]
fn a_double_leaves_the_windows_that_were_backfilled_before_its_detection() {
    let cluster = start(alone());
    let away = cluster.add(Place::learner("eu", "b"));
    wait_for_count(&cluster, away, "card", "windows.payments", 0);

    cluster.cut_off(&[away]);
    for node in [away, 1] {
        let id = &pay(&cluster, node, "card")["decision_id"];
        let outcome =
            json!({ "id": "c", "decision_id": id, "metric": "chargeback", "value": true });
        let response = cluster.post(node, "/v1/outcomes", &json!({ "outcomes": [outcome] }));
        assert_eq!(response.status, 200, "{}", response.body);
    }

    let mut flow = cluster.get(1, "/v1/objects/flow/pay").body["body"].clone();
    for window in ["frauds", "payments"] {
        flow["windows"][window]["over"] = json!("2d");
    }
    let revision = cluster.put(1, "flow", "pay", &flow).body["revision"].as_u64().unwrap();

    // Only the node of the double has the change, and backfills it.
    let probe = json!({ "input": { "card": "card" }, "test": true });
    let read = || cluster.record(1, &cluster.decide(1, "pay", &probe));
    eventually(read, |record| {
        record["decision"]["revision"] == revision
            && record["windows"].as_array().unwrap().iter().all(|window| window["value"] == 1)
    });

    cluster.links.heal();
    cluster.wait_served(revision);
    eventually(|| cluster.metric(1, "verdict_window_doubles_total"), |doubles| *doubles > 0.0);

    for is_restarted in [false, true] {
        if is_restarted {
            cluster.kill(1);
            cluster.start_again(1);
        }
        wait_for_count(&cluster, 1, "card", "windows.payments", 1);
        wait_for_count(&cluster, 1, "card", "windows.frauds", 1);
    }
}

fn accept_until_complete(cluster: &Regions) {
    let accept_and_probe = || {
        accept_losses(cluster);
        cluster.decide(1, "pay", &json!({ "input": { "card": "card" }, "test": true }))
    };
    eventually(accept_and_probe, |probe| probe["degraded"] == json!([]));
}

/// Starts a cluster that has lost the payments of `card` and `stolen`, and the chargeback of `stolen`.
fn start_with_lost_records(layout: Layout) -> Regions {
    let cluster = start(layout);
    lose_records(&cluster, cluster.add(Place::learner("eu", "b")));

    assert_counts(&cluster, 1, 0);
    cluster
}

/// Removes a member whose newest records only the first node's windows have, and accepts that loss.
fn lose_records(cluster: &Regions, lost: u64) {
    pay(cluster, lost, "card");
    pay(cluster, lost, "stolen");
    charge_back(cluster, lost, "stolen", "before");

    wait_for_count(cluster, 1, "stolen", "windows.frauds", 1);
    wait_safe_to_stop(cluster, lost);

    cluster.kill(lost);
    cluster.stop(1);
    std::fs::remove_dir_all(cluster.dir(1).join("data/copies")).unwrap();
    cluster.start_again(1);

    cluster.runtime.block_on(cluster.change_member(lost, "remove")).unwrap();
    accept_until_complete(cluster);
}

/// Requires that both windows of both cards have a count.
fn assert_counts(cluster: &Regions, node: u64, count: u64) {
    for card in ["card", "stolen"] {
        wait_for_count(cluster, node, card, "windows.frauds", count);
        wait_for_count(cluster, node, card, "windows.payments", count);
    }
}

/// Resends both lost payments at a node, each with a chargeback, and requires that all count once.
fn assert_resends_count_once(cluster: &Regions, node: u64) {
    for (card, chargeback) in [("stolen", "before"), ("card", "after")] {
        pay(cluster, node, card);
        wait_for_count(cluster, node, card, "windows.payments", 1);
        charge_back(cluster, node, card, chargeback);
    }

    // The labels are counted in their order, so a double of the first one would show by now.
    assert_counts(cluster, node, 1);
}

fn set_length(cluster: &Regions, length: &str) {
    cluster.apply(&[("flows/pay.yaml", &PAY.replace("1d", length))]);
}

#[test]
fn resends_of_lost_records_count_once_at_a_new_node_and_in_a_backfill() {
    let cluster = start_with_lost_records(alone());
    let joined = cluster.add(Place::learner("eu", "b"));
    assert_counts(&cluster, joined, 0);

    assert_resends_count_once(&cluster, joined);
    assert_counts(&cluster, 1, 1);
    assert_eq!(pay(&cluster, 1, "card"), pay(&cluster, joined, "card"));

    set_length(&cluster, "2d");
    assert_counts(&cluster, 1, 1);
}

#[test]
fn resends_of_lost_records_count_once_in_a_newer_window_and_after_its_rollback() {
    let cluster = start_with_lost_records(alone());
    set_length(&cluster, "2d");
    assert_counts(&cluster, 1, 0);

    assert_resends_count_once(&cluster, 1);
    for length in ["1d", "3d", "2d"] {
        set_length(&cluster, length);
        assert_counts(&cluster, 1, 1);
    }
}

#[test]
fn resends_of_lost_records_count_once_after_a_restore() {
    let store = tempfile::tempdir().unwrap();
    let layout = || super::backups::layout(store.path(), 1);

    let old = start_with_lost_records(layout());
    pay(&old, 1, "kept");
    old.run(1, &["backup"]);
    drop(old);

    for is_at_new_node in [false, true] {
        let cluster = Regions::restore_from_store(layout());
        accept_until_complete(&cluster);

        // The lost node had the number 2.
        std::fs::create_dir(cluster.dir(2)).unwrap();
        let node = if is_at_new_node { cluster.add(Place::learner("eu", "b")) } else { 1 };
        wait_for_count(&cluster, node, "kept", "windows.payments", 1);

        assert_resends_count_once(&cluster, node);
        assert_counts(&cluster, 1, 1);
    }
}

#[test]
#[ignore = "long: it fills a journal beyond its retention"]
fn frozen_buckets_keep_the_counts_of_expired_records_through_a_rebuild() {
    let layout = alone()
        .with("VERDICT_JOURNAL_SEGMENT_BYTES", "1048576")
        .with("VERDICT_JOURNAL_RETENTION_BYTES", "4194304");
    let cluster = start(layout);
    let bulk = json!({ "flow": "bulk", "unit": "card", "fields": { "card": { "type": "string" },
        "note": { "type": "string", "sensitive": true } } });
    cluster.wait_served(cluster.put(1, "flow", "bulk", &bulk).body["revision"].as_u64().unwrap());

    let lost = cluster.add(Place::learner("eu", "b"));
    let first = pay(&cluster, lost, "expired");
    let path = format!("/v1/decisions/{}", first["decision_id"].as_str().unwrap());
    let fill = || {
        let items = vec![json!({ "input": { "card": "c", "note": "n".repeat(3_800) } }); 50];
        cluster.post(lost, "/v1/decisions/bulk:batch", &json!({ "items": items }));
        cluster.get(lost, &path).status
    };
    eventually(fill, |status| *status != 200);

    // A start announces the frozen buckets before any further event.
    cluster.stop(lost);
    cluster.start_again(lost);
    lose_records(&cluster, lost);

    let joined = cluster.add(Place::learner("eu", "b"));
    for node in [1, joined] {
        wait_for_count(&cluster, node, "expired", "windows.payments", 1);
    }
}
