//! Windows that count across nodes: lag, silent and removed members, retries, and the key.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};
use verdict_journal::{Journal, JournalOptions};

use super::support::{Layout, Place, Regions};
use crate::process::{eventually, files_in};

const PLACES: [Place; 3] =
    [Place::voter("eu", "a"), Place::voter("eu", "b"), Place::voter("eu", "c")];

/// Applies flows that count a card: `hour`, the durable `ledger`, and `moment` with a short window.
fn apply_flows(cluster: &Regions) {
    apply_flows_over(cluster, "1h");
}

/// Does the same with another window for `hour`.
fn apply_flows_over(cluster: &Regions, over: &str) {
    let flows = [("hour", over, "async"), ("ledger", "1h", "durable"), ("moment", "3s", "async")];
    let files = flows.map(|(name, length, record)| {
        let flow = format!(
            "flow: {name}\nfields:\n  card: {{ type: symbol, need: required }}\n  \
             note: {{ type: string }}\nrules: [{name}]\nrecord: {record}\n"
        );
        let rules = format!(
            "rule_set: {name}\nflow: {name}\nrules:\n  - id: often\n    \
             when: window_count(\"{length}\", card) >= 6\n    then: {{ points: 1, reason: OFTEN }}\n"
        );
        [(format!("flows/{name}.yaml"), flow), (format!("rules/{name}.yaml"), rules)]
    });
    let files = files.as_flattened().iter().map(|(path, text)| (path.as_str(), text.as_str()));
    cluster.apply(&files.collect::<Vec<_>>());
}

fn probe(cluster: &Regions, id: u64, flow: &str, card: &str) -> Json {
    cluster.decide(id, flow, &json!({ "input": { "card": card }, "test": true }))
}

/// Waits until a node says that it has everything from before this call, and returns its count. So
/// each count also tests that the lag is not below the truth.
fn count(cluster: &Regions, id: u64, flow: &str, card: &str) -> Json {
    let since = Instant::now();
    let read = || (since.elapsed(), probe(cluster, id, flow, card));
    let (_, decision) = eventually(read, |(waited, decision)| lag(decision) < *waited);
    cluster.record(id, &decision)["windows"][0]["value"].clone()
}

fn lag(decision: &Json) -> Duration {
    Duration::from_millis(decision["windows"]["lag_ms"].as_u64().unwrap())
}

fn wait_partial(cluster: &Regions, id: u64, flow: &str, is_partial: bool) -> Json {
    let is_settled = |decision: &Json| {
        // A durable flow has this mark until its node has found another holder for its replica.
        let lacks_replica = decision["degraded"][0] == "not_replicated";
        // The homes confirm a member that is back a moment after its batch.
        let lacks_home = decision["degraded"][0] == "windows_inexact";
        decision["windows"]["partial"] == is_partial && !lacks_replica && !lacks_home
    };
    let decision = eventually(|| probe(cluster, id, flow, "any"), is_settled);
    let degraded = if is_partial { json!(["windows_partial"]) } else { json!([]) };
    assert_eq!(decision["degraded"], degraded, "{decision}");
    decision
}

/// Waits for a loss, and accepts all.
pub(super) fn accept_losses(cluster: &Regions) {
    let list =
        eventually(|| cluster.get(1, "/v1/admin/losses").body, |list| list["losses"] != json!([]));
    let ids: Vec<&Json> =
        list["losses"].as_array().unwrap().iter().map(|loss| &loss["id"]).collect();

    let response = cluster.post(1, "/v1/admin/losses/accept", &json!({ "ids": ids }));
    assert_eq!(response.status, 200, "{}", response.body);
}

fn assert_replays(cluster: &Regions, id: u64, decision: &Json) {
    let path = format!("/v1/decisions/{}:replay", decision["decision_id"].as_str().unwrap());
    let replayed = cluster.post(id, &path, &json!({})).body;
    assert_eq!(replayed["equal"], true, "{replayed}");
    assert_eq!(replayed["decision"]["windows"], decision["windows"]);
}

fn request(card: &str) -> Json {
    json!({ "input": { "card": card }, "request_id": format!("request-{card}") })
}

#[test]
fn the_demo_stops_a_card_at_its_seventh_payment_on_three_nodes() {
    let cluster = Regions::start(Layout::near(&PLACES));
    cluster.run(1, &["apply", concat!(env!("CARGO_MANIFEST_DIR"), "/../../node/demo")]);
    cluster.wait_newest_served();
    let input = json!({ "amount": 60, "currency": "EUR", "card_id": "tok", "account_id": "acc" });
    let test = json!({ "input": input, "test": true });
    let is_stopped = |id: &u64| {
        let since = Instant::now();
        let read = || (since.elapsed(), cluster.decide(*id, "payment", &test));
        eventually(read, |(waited, decision)| lag(decision) < *waited);
        let decision = cluster.decide(*id, "payment", &json!({ "input": input }));
        decision["reasons"].to_string().contains("CARD_VELOCITY")
    };
    let stopped = [1, 2, 3].iter().cycle().take(19).position(is_stopped);
    assert_eq!(stopped, Some(6));
    assert!(cluster.metric(1, "verdict_windows_bytes_sent_total") > 0.0);
    the_window_key_is_in_no_log_or_snapshot(&cluster);
}

/// Stops the first node, because it locks the journal that has the key.
fn the_window_key_is_in_no_log_or_snapshot(cluster: &Regions) {
    cluster.stop(1);
    let data = cluster.dir(1).join("data");
    let clock = Arc::new(verdict_supervision::clock::now);
    let opened = Journal::open(&data.join("journal"), JournalOptions::default(), 1, clock);
    let (journal, _) = opened.unwrap();
    let key = journal.window_key().unwrap();
    let files = files_in(&data.join("raft"));
    assert!(!files.is_empty());
    for (name, bytes) in files {
        assert!(!bytes.windows(key.len()).any(|part| part == key), "{name}");
    }
}

#[test]
fn counts_and_retries_hold_through_a_partition_a_restart_a_join_and_a_removal() {
    let layout = Layout::near(&PLACES).with("VERDICT_WINDOWS_PARTIAL_AFTER_MS", "1000");
    let cluster = Regions::start(layout);
    apply_flows(&cluster);
    retries_get_the_first_decision(&cluster);
    a_partition_is_marked_and_heals(&cluster);

    cluster.kill(2);
    cluster.decide(1, "hour", &json!({ "input": { "card": "both" } }));
    cluster.start_again(2);
    let joined = cluster.add(Place::learner("eu", "a"));
    for id in [1, 2, 3, joined] {
        assert_eq!(count(&cluster, id, "hour", "both"), 3, "node {id}");
    }
    let first = cluster.decide(1, "hour", &request("first"));
    assert_eq!(cluster.decide(joined, "hour", &request("first")), first);

    a_lost_member_leaves_a_gap_until_the_loss_is_accepted(&cluster, joined);
}

fn retries_get_the_first_decision(cluster: &Regions) {
    let first = cluster.decide(1, "hour", &request("first"));
    assert_eq!(count(cluster, 2, "hour", "first"), 1);
    assert_eq!(cluster.decide(2, "hour", &request("first")), first);
    let mut other = request("first");
    other["input"]["note"] = json!("another body");
    assert_eq!(cluster.post(2, "/v1/decisions/hour", &other).status, 409);
    assert_eq!(count(cluster, 3, "hour", "first"), 1);
    assert_replays(cluster, 1, &first);
}

fn a_partition_is_marked_and_heals(cluster: &Regions) {
    let away = cluster.decide(3, "hour", &request("away"));
    cluster.decide(3, "ledger", &request("away"));
    assert_eq!(count(cluster, 1, "ledger", "away"), 1);
    cluster.cut_off(&[3]);
    let cut = Instant::now();
    for id in [1, 3] {
        cluster.decide(id, "hour", &json!({ "input": { "card": "both" } }));
    }
    // The first decision at node 3 is unknown at node 1.
    let doubles = [3, 1].map(|id| cluster.decide(id, "hour", &request("double")));
    assert_ne!(doubles[0]["decision_id"], doubles[1]["decision_id"]);

    let refused = cluster.post(1, "/v1/decisions/ledger", &request("away"));
    assert_eq!((refused.status, &refused.body["code"]), (503, &json!("VD0609")));
    let again = cluster.decide(1, "hour", &request("away"));
    assert_ne!(again["decision_id"], away["decision_id"]);
    assert!(again["degraded"].as_array().unwrap().contains(&json!("decided_again")), "{again}");
    assert_replays(cluster, 1, &again);

    wait_partial(cluster, 3, "hour", true);
    wait_partial(cluster, 1, "hour", true);
    let (silence, partial) = (cut.elapsed(), probe(cluster, 1, "hour", "any"));
    // A batch may have passed while the links were being cut.
    assert!(lag(&partial) + Duration::from_millis(250) >= silence, "{partial} after {silence:?}");
    assert_replays(cluster, 1, &partial);
    assert!(cluster.metric(1, "verdict_windows_partial_total") > 0.0);
    cluster.decide(1, "hour", &request("marked"));
    let counts = cluster.get(1, "/v1/status").body["runtime"]["flows"]["hour"].clone();
    assert!(counts["degraded_by_cause"]["windows_lag"].as_u64() > Some(0), "{counts}");

    cluster.links.heal();
    eventually(|| cluster.metric(1, "verdict_window_doubles_total"), |doubles| *doubles > 0.0);
    for id in [1, 2, 3] {
        let counts = ["both", "double", "away"].map(|card| count(cluster, id, "hour", card));
        assert_eq!(counts, [2, 1, 1], "node {id}");
        wait_partial(cluster, id, "hour", false);
    }
    assert_eq!([1, 3].map(|id| cluster.metric(id, "verdict_window_doubles_total") as u64), [1, 0]);
}

fn a_lost_member_leaves_a_gap_until_the_loss_is_accepted(cluster: &Regions, silent: u64) {
    let [first, _] = ["hour", "moment"].map(|flow| cluster.decide(silent, flow, &request("last")));
    assert_eq!(count(cluster, 1, "hour", "last"), 1);
    wait_safe_to_stop(cluster, silent);
    // A node that is killed while it decides leaves a possible loss.
    cluster.decide(silent, "hour", &request("unsent"));
    cluster.kill(silent);
    wait_partial(cluster, 1, "ledger", true);
    cluster.runtime.block_on(cluster.change_member(silent, "remove")).unwrap();
    wait_partial(cluster, 1, "ledger", false);
    wait_partial(cluster, 1, "moment", false);
    // The heir has the first decision, and the rebuild counts it once.
    eventually(|| count(cluster, 1, "hour", "last"), |count| *count == 1);
    let again = cluster.decide(1, "hour", &request("last"));
    let is_marked = again["degraded"] == json!(["windows_partial", "decided_again"]);
    assert!(again["decision_id"] == first["decision_id"] || is_marked, "{again}");

    cluster.kill(1);
    cluster.start_again(1);
    eventually(|| count(cluster, 1, "hour", "last"), |count| *count == 1);
    assert_eq!(probe(cluster, 1, "hour", "any")["windows"]["partial"], true);
    let joined = cluster.add(Place::learner("eu", "b"));
    wait_partial(cluster, joined, "ledger", false);
    eventually(|| count(cluster, joined, "hour", "last"), |count| *count == 1);
    assert_eq!(probe(cluster, joined, "hour", "any")["windows"]["partial"], true);

    accept_losses(cluster);
    for id in [1, joined] {
        wait_partial(cluster, id, "hour", false);
        assert_eq!(count(cluster, id, "hour", "last"), 1, "node {id}");
    }
}

#[test]
fn an_heir_counts_the_events_that_its_own_crash_has_lost() {
    let cluster = Regions::start(Layout::near(&PLACES[..1]));
    apply_flows(&cluster);
    let lost = cluster.add(Place::learner("eu", "b"));
    let pay = || cluster.decide(lost, "hour", &json!({ "input": { "card": "c" } }));

    // Only the first payment is in the heir's checkpoint.
    pay();
    assert_eq!(count(&cluster, 1, "hour", "c"), 1);
    cluster.stop(1);
    cluster.start_again(1);
    pay();
    let as_of = verdict_config::TimestampMs(verdict_supervision::clock::now().0 - 120_000);
    cluster.decide(lost, "hour", &json!({ "input": { "card": "c" }, "as_of": as_of.to_string() }));
    wait_safe_to_stop(&cluster, lost);
    cluster.kill(lost);
    cluster.kill(1);
    cluster.start_again(1);

    cluster.runtime.block_on(cluster.change_member(lost, "remove")).unwrap();
    accept_losses(&cluster);
    wait_partial(&cluster, 1, "hour", false);
    assert_eq!(count(&cluster, 1, "hour", "c"), 3);

    // No other member has the counts, so the heir takes all from the journal.
    lose_checkpoint(&cluster, 1);
    assert_complete(&cluster, &[1], 3);
    let joined = cluster.add(Place::learner("eu", "b"));
    assert_complete(&cluster, &[joined], 3);
}

#[test]
fn a_backfill_reads_the_replica_of_a_member_that_is_away_and_counts_nothing_twice() {
    let cluster = Regions::start(Layout::near(&PLACES[..1]));
    apply_flows(&cluster);
    let other = cluster.add(Place::learner("eu", "b"));
    let away = cluster.add(Place::learner("eu", "c"));
    let change_while_away = |over: &str, payments: u64| {
        cluster.decide(away, "hour", &json!({ "input": { "card": "c" } }));
        wait_safe_to_stop(&cluster, away);
        cluster.stop(away);
        apply_flows_over(&cluster, over);

        for id in [1, other] {
            let read = || cluster.record(id, &probe(&cluster, id, "hour", "c"));
            eventually(read, |record| record["windows"][0]["value"] == payments);
        }
    };

    change_while_away("2h", 1);
    cluster.start_again(away);
    cluster.wait_newest_served();
    assert_complete(&cluster, &[1, other, away], 1);

    change_while_away("3h", 2);
    cluster.runtime.block_on(cluster.change_member(away, "remove")).unwrap();
    assert_complete(&cluster, &[1, other], 2);

    // One of the two is the heir. It counts the removed member's journal again.
    for id in [1, other] {
        lose_checkpoint(&cluster, id);
        assert_complete(&cluster, &[1, other], 2);
    }
    apply_flows_over(&cluster, "2h");
    assert_complete(&cluster, &[1, other], 2);
}

pub(super) fn wait_safe_to_stop(cluster: &Regions, id: u64) {
    let path = format!("/v1/admin/safe-to-stop?node={id}");
    eventually(|| cluster.get(1, &path).body, |check| check["safe"] == true);
}

fn lose_checkpoint(cluster: &Regions, id: u64) {
    cluster.stop(id);
    std::fs::remove_file(cluster.dir(id).join("data/journal/windows.checkpoint")).unwrap();
    cluster.start_again(id);
}

/// Checks the count of the card `c` in the first decision of each node that has no mark.
fn assert_complete(cluster: &Regions, ids: &[u64], payments: u64) {
    for &id in ids {
        let read = || probe(cluster, id, "hour", "c");
        let decision = eventually(read, |decision| decision["windows"]["partial"] == false);
        assert_eq!(cluster.record(id, &decision)["windows"][0]["value"], payments, "node {id}");
    }
}

#[test]
fn a_restored_cluster_gets_a_new_key_and_keeps_the_counts_of_a_replaced_member() {
    let old = Regions::start(Layout::near(&PLACES[..1]));
    apply_flows(&old);
    old.run(1, &["backup", "backup.tar"]);
    let cluster = Regions::restore(&old.folder.path().join("backup.tar"));
    drop(old);
    // The backup has no events, so the windows are partial until that loss is accepted.
    wait_partial(&cluster, 1, "hour", true);
    accept_losses(&cluster);
    wait_partial(&cluster, 1, "hour", false);

    let replaced = cluster.add(Place::learner("local", "a"));
    cluster.decide(replaced, "hour", &request("kept"));
    assert_eq!(count(&cluster, 1, "hour", "kept"), 1);
    apply_flows_over(&cluster, "2h");
    wait_partial(&cluster, 1, "hour", false);
    apply_flows(&cluster);

    cluster.runtime.block_on(cluster.change_member(replaced, "remove")).unwrap();
    cluster.kill(replaced);
    let successor = cluster.add(Place::learner("local", "a"));

    // The removed member has counted the first window, backfilled the second, and never had the third.
    for over in ["1h", "2h", "3h"] {
        apply_flows_over(&cluster, over);
        for id in [1, successor] {
            wait_partial(&cluster, id, "hour", false);
            assert_eq!(count(&cluster, id, "hour", "kept"), 1, "{over} at node {id}");
        }
    }

    // A later member must not take the removal for a new one.
    let late = cluster.add(Place::learner("local", "a"));
    let is_complete = || {
        let status = cluster.get(late, "/v1/status").body.to_string();
        assert!(!status.contains("waits for the records"), "{status}");
        probe(&cluster, late, "hour", "any")["windows"]["partial"] == false
    };
    eventually(is_complete, |is_complete| *is_complete);
}
