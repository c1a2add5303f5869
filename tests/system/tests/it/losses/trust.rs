//! Tests of nodes that leave the service.

use std::path::Path;

use hyper::Method;
use serde_json::{Value as Json, json};
use verdict_config::TimestampMs;
use verdict_harness::cluster::{Cluster, KEY};
use verdict_harness::http::{ApiRequest, ApiResponse, Connection};
use verdict_harness::layout::Layout;
use verdict_harness::topology::Place;
use verdict_supervision::clock::system_now;
use verdict_test_support::{TIMEOUT, until_some};
use verdict_tests::chaos::records::read_all;

use crate::process::VERDICT;

const PAY: &str = "/v1/decisions/pay";
const HOUR_MS: i64 = 3_600_000;

fn voters(count: usize) -> Layout {
    Layout::near(&vec![Place::voter("local", "local"); count])
}

/// Starts a cluster whose flow declines the second payment of a card within an hour.
async fn start(folder: &Path, layout: Layout) -> Cluster {
    let cluster = Cluster::start_in(Path::new(VERDICT), folder, layout).await.unwrap();
    let flow =
        json!({ "flow": "pay", "fields": { "card": { "type": "string" } }, "rules": ["pay"] });
    let rule = json!({ "id": "limit", "when": "window_count(\"1h\", card) >= 1",
        "then": { "outcome": "decline" } });
    let rules = json!({ "rule_set": "pay", "flow": "pay", "rules": [rule] });
    let change = json!({ "request_id": "flow", "why": "a test", "changes": [
        { "kind": "flow", "name": "pay", "op": "put", "body": flow },
        { "kind": "rule_set", "name": "pay", "op": "put", "body": rules } ] });
    let put = async || ask(&cluster, 1, ApiRequest::post("/v1/changes", &change), 200).await;
    until_some("the flow", put).await;
    cluster
}

/// Returns the body of a response with this status.
async fn ask(cluster: &Cluster, node: u64, request: ApiRequest<'_>, status: u16) -> Option<Json> {
    cluster.ask(node, request).await.ok().filter(|it| it.status == status).map(|it| it.body)
}

fn payment(card: &str) -> Json {
    json!({ "input": { "card": card } })
}

/// Pays with a card until a response fits, and returns its body. No decision may have a wrong time.
async fn pay_until(
    cluster: &Cluster,
    (node, card): (u64, &str),
    fits: impl Fn(&ApiResponse) -> bool,
) -> Json {
    let body = payment(card);
    let pay = async || {
        let before = system_now();
        let response = cluster.ask(node, ApiRequest::post(PAY, &body)).await.ok()?;
        if let Ok(as_of) = serde_json::from_value::<TimestampMs>(response.body["as_of"].clone()) {
            let period = before.0 - 1_000..=system_now().0 + 1_000;
            assert!(period.contains(&as_of.0), "{}", response.body);
        }
        fits(&response).then_some(response.body)
    };
    until_some(&format!("the response of node {node} for {card}"), pay).await
}

fn is_refused(response: &ApiResponse, cause: &str) -> bool {
    let detail = response.body["detail"].as_str().unwrap_or_default();
    response.status == 503 && response.body["code"] == "VD0626" && detail.contains(cause)
}

fn has_mark(response: &ApiResponse, mark: &str) -> bool {
    response.body["degraded"].as_array().is_some_and(|marks| marks.contains(&json!(mark)))
}

fn is_plain(response: &ApiResponse) -> bool {
    response.status == 200
        && !has_mark(response, "disk_stalled")
        && !has_mark(response, "clock_in_doubt")
}

async fn wait_until_unready(cluster: &Cluster, node: u64, cause: &str) {
    let look = async || {
        let body = ask(cluster, node, ApiRequest::get("/readyz"), 503).await?;
        body["status"].as_str()?.contains(cause).then_some(())
    };
    until_some(cause, look).await;
}

/// Waits until a node lists the alert `node_out_of_service` for node 3, or no longer does.
async fn wait_for_alert(cluster: &Cluster, node: u64, is_firing: bool) {
    let look = async || {
        let body = ask(cluster, node, ApiRequest::get("/v1/alerts"), 200).await?;
        let fits = |it: &Json| it["name"] == "node_out_of_service" && it["subject"] == "node/3";
        (body["alerts"].as_array()?.iter().any(fits) == is_firing).then_some(())
    };
    until_some("the alert", look).await;
}

async fn assert_replays(cluster: &Cluster, node: u64, decision: &Json) {
    let path = format!("/v1/decisions/{}:replay", decision["decision_id"].as_str().unwrap());
    let replay = async || ask(cluster, node, ApiRequest::post(&path, &Json::Null), 200).await;
    let replayed = until_some("a replay", replay).await;
    assert_eq!(replayed["equal"], true, "{replayed}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: waits for timeouts"]
async fn a_node_with_a_stalled_disk_leaves_only_beside_a_healthy_majority() {
    let folder = tempfile::tempdir().unwrap();
    let layout = voters(3).with("VERDICT_CLUSTER_DISK_STALL_S", "2");
    let cluster = &start(folder.path(), layout.with_stalls(folder.path()).unwrap()).await;
    pay_until(cluster, (3, "a"), is_plain).await;

    cluster.set_stalled(3, true).unwrap();
    pay_until(cluster, (3, "a"), |it| is_refused(it, "finished no sync")).await;
    wait_until_unready(cluster, 3, "finished no sync").await;
    wait_for_alert(cluster, 1, true).await;

    cluster.set_stalled(2, true).unwrap();
    pay_until(cluster, (2, "a"), |it| has_mark(it, "disk_stalled")).await;
    let marked = pay_until(cluster, (3, "a"), |it| has_mark(it, "disk_stalled")).await;
    cluster.wait_ready(3).await.unwrap();

    for node in [2, 3] {
        cluster.set_stalled(node, false).unwrap();
        pay_until(cluster, (node, "a"), is_plain).await;
    }
    wait_for_alert(cluster, 1, false).await;
    assert_replays(cluster, 3, &marked).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_on_a_stalled_disk_holds_up_no_decision() {
    let folder = tempfile::tempdir().unwrap();
    let layout = voters(3).with("VERDICT_CLUSTER_DISK_STALL_S", "600");
    let cluster = &start(folder.path(), layout.with_stalls(folder.path()).unwrap()).await;
    let card = json!({ "type": "string", "sensitive": true });
    let flow = json!({ "flow": "own", "unit": "card", "fields": { "card": card } });
    let change = json!({ "request_id": "own", "why": "a test", "changes": [
        { "kind": "flow", "name": "own", "op": "put", "body": flow } ] });
    let put = async || ask(cluster, 1, ApiRequest::post("/v1/changes", &change), 200).await;
    until_some("the flow", put).await;
    let leader = until_some("a leader", async || cluster.leader().await).await;
    let node = leader % 3 + 1;
    let decide = async |card: &str| {
        let body = payment(card);
        let send =
            async || ask(cluster, node, ApiRequest::post("/v1/decisions/own", &body), 200).await;
        until_some("a decision", send).await
    };
    decide("erased").await;
    let read_keys = || std::fs::read(cluster.dir(node).join("data/journal/keys/units")).unwrap();
    let before = read_keys();

    cluster.set_stalled(node, true).unwrap();
    let erasure = ApiRequest { method: Method::DELETE, ..ApiRequest::get("/v1/units/erased") };
    let deciding = async {
        until_some("the destroyed key", async || (read_keys() != before).then_some(())).await;
        decide("kept").await;
        cluster.set_stalled(node, false).unwrap();
    };
    drop(tokio::join!(cluster.ask(leader, erasure), deciding));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_wrong_clock_leaves_and_uses_no_wrong_time() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = &start(folder.path(), voters(3)).await;
    let is_declined = |it: &ApiResponse| is_plain(it) && it.body["outcome"] == "decline";
    pay_until(cluster, (3, "a"), is_declined).await;

    for (ahead_ms, cause) in [(2 * HOUR_MS, "s ahead"), (-45_000, "s behind")] {
        cluster.set_clock(3, ahead_ms).unwrap();
        let is_out = |it: &ApiResponse| {
            assert!(!is_plain(it) && it.body["outcome"] != "approve", "{}", it.body);
            is_refused(it, cause)
        };
        pay_until(cluster, (3, "a"), is_out).await;
        wait_until_unready(cluster, 3, cause).await;
        wait_for_alert(cluster, 1, true).await;
        cluster.set_clock(3, 0).unwrap();
        let decision = pay_until(cluster, (3, "a"), is_plain).await;
        assert_eq!(decision["outcome"], "decline", "{decision}");
        wait_for_alert(cluster, 1, false).await;
    }

    // A node that starts with a wrong clock sees no jump until the clock is corrected.
    cluster.kill(3);
    cluster.set_clock(3, HOUR_MS / 2).unwrap();
    cluster.spawn(3).unwrap();
    wait_until_unready(cluster, 3, "s ahead").await;
    cluster.set_clock(3, 0).unwrap();
    cluster.wait_ready(3).await.unwrap();
    pay_until(cluster, (3, "a"), is_declined).await;

    cluster.kill(2);
    cluster.set_clock(3, 2 * HOUR_MS).unwrap();
    let is_known = async || {
        let body = ask(cluster, 3, ApiRequest::get("/readyz"), 200).await?;
        body["details"].to_string().contains("s ahead").then_some(())
    };
    until_some("a ready node that names its clock", is_known).await;
    let marked = pay_until(cluster, (3, "a"), |it| has_mark(it, "clock_in_doubt")).await;
    assert_eq!(marked["outcome"], "decline", "{marked}");
    assert_replays(cluster, 3, &marked).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_keeps_its_time_until_a_jump_is_confirmed() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = &start(folder.path(), voters(1)).await;
    pay_until(cluster, (1, "a"), is_plain).await;
    cluster.set_clock(1, 120 * HOUR_MS).unwrap();
    let marked = pay_until(cluster, (1, "a"), |it| has_mark(it, "clock_in_doubt")).await;
    assert_eq!(marked["outcome"], "decline", "{marked}");

    let confirmed = ask(cluster, 1, ApiRequest::post("/v1/admin/clock", &Json::Null), 200).await;
    assert_eq!(confirmed.unwrap()["doubted"], true);
    let later = ask(cluster, 1, ApiRequest::post(PAY, &payment("a")), 200).await.unwrap();
    assert_eq!(later["outcome"], "approve", "five days have passed: {later}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_has_every_decision_of_a_node_that_is_retired_under_load() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = &start(folder.path(), voters(3)).await;
    let mut decided = vec![pay_until(cluster, (3, "a"), is_plain).await];
    let mut connection = Connection::open(&cluster.address(3), KEY).await.unwrap();
    let body = payment("a");
    let paying = async {
        loop {
            // The node may close the connection with its last decision.
            let Ok(response) = connection.ask(&ApiRequest::post(PAY, &body)).await else { return };
            if response.status != 200 {
                return assert!(is_refused(&response, "retiring"), "{}", response.body);
            }
            decided.push(response.body);
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    let (paid, retired) =
        tokio::join!(tokio::time::timeout(TIMEOUT, paying), cluster.change_member(3, "drain"));
    paid.unwrap();
    retired.unwrap();

    pay_until(cluster, (3, "a"), |it| {
        assert_eq!(it.status, 503, "{}", it.body);
        it.body["code"] == "VD0620"
    })
    .await;
    let outcome =
        json!({ "id": "o", "decision_id": decided[0]["decision_id"], "metric": "m", "value": 1 });
    let outcomes = json!({ "outcomes": [outcome] });
    assert!(ask(cluster, 3, ApiRequest::post("/v1/outcomes", &outcomes), 503).await.is_some());
    wait_for_alert(cluster, 3, true).await;
    let has_all = async || {
        let found = read_all(cluster, 1, "decisions", "").await.ok()?;
        let is_found = |it: &Json| found.iter().any(|one| one["decision_id"] == it["decision_id"]);
        decided.iter().all(is_found).then_some(())
    };
    until_some("every decision", has_all).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_log_has_stopped_refuses_decisions() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = &start(folder.path(), voters(1)).await;
    cluster.kill(1);
    cluster.spawn_limited(1, 1 << 20).unwrap();
    cluster.wait_ready(1).await.unwrap();
    for number in 0..500 {
        let value = json!({ "number": number, "text": "x".repeat(30 << 10) });
        let change = json!({ "request_id": format!("{number}"), "why": "a test", "changes": [
            { "kind": "setting", "name": "s", "op": "put", "body": value } ] });
        let request = ApiRequest::post("/v1/changes", &change).within(TIMEOUT);
        if ask(cluster, 1, request, 200).await.is_none() {
            break;
        }
    }
    pay_until(cluster, (1, "a"), |it| is_refused(it, "its log has stopped")).await;
}
