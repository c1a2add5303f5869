//! Rows of units while members join, stop, leave and lose their disks.

use std::ops::Range;

use serde_json::{Value as Json, json};

use super::support::{
    change, decide, draft, flow_and_metric, put, report, result_when, send, start, verb,
};
use crate::cluster::harness::Cluster;
use crate::process::eventually;

const KEY: &str = "levels";
const CHECKPOINTS: &str = "checkpoint_interval_ms = 1000";

/// Starts one more node, with this text in its section `experiments`.
fn grow(cluster: &mut Cluster, settings: &str) {
    let node = cluster.nodes.len();
    let mut section = format!("\n[experiments]\n{settings}\n");
    if node > 0 {
        let token =
            cluster.post(0, "/v1/admin/tokens", &json!({ "voter": false }), 0).expect("a token");
        section.insert_str(0, &format!("join = {}", token.body["token"]));
    }
    cluster.add(node as u16 + 1, &section);
}

/// Starts a voter with learners, so that any node but the first can fail. Also starts the
/// experiment, and returns its revision.
fn running(nodes: usize, settings: &str) -> (Cluster, u64) {
    let mut cluster = Cluster::bare();
    (0..nodes).for_each(|_| grow(&mut cluster, settings));
    let revision = start(&cluster, &draft(KEY));
    (cluster, revision)
}

/// Decides about units, and returns a conversion for each decision.
fn expose(cluster: &Cluster, node: usize, units: Range<u64>, revision: u64) -> Vec<Json> {
    let conversion = |unit| {
        let id = decide(cluster, node, unit, revision)["decision_id"].clone();
        json!({ "id": format!("o-{unit}"), "decision_id": id, "metric": "converted", "value": true })
    };
    units.map(conversion).collect()
}

fn of_unit(id: u64, unit: u64) -> Json {
    json!({ "id": format!("u-{id}"), "unit": format!("card-{unit}"), "metric": "converted", "value": true })
}

#[track_caller]
fn assert_receipts(cluster: &Cluster, node: usize, outcomes: &[Json], state: &str) {
    let body = report(cluster, node, outcomes).body;
    assert!((0..outcomes.len()).all(|at| body["outcomes"][at]["state"] == state), "{body}");
}

fn list(value: &Json) -> &[Json] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the units and the conversions of a result.
fn counts(result: &Json) -> (u64, u64) {
    let sums = list(&result["metrics"][0]["arms"]).iter().filter_map(|arm| arm["sum"].as_f64());
    (result["units"].as_u64().expect("units"), sums.sum::<f64>() as u64)
}

/// Returns the first result that claims to have everything from this many members.
fn current(cluster: &Cluster, members: usize) -> Json {
    result_when(cluster, 0, KEY, |result| {
        let (coverage, nodes) = (&result["coverage"], list(&result["coverage"]["nodes"]));
        nodes.len() == members
            && nodes.iter().all(|node| node["behind"] == false && node["backlog"] == 0)
            && coverage["moving_shards"] == json!([])
    })
}

fn read_metrics(cluster: &Cluster, node: usize) -> Option<String> {
    let request = cluster.agent.get(format!("{}/metrics", cluster.nodes[node].http));
    request.header("X-API-Key", &cluster.key).call().ok()?.body_mut().read_to_string().ok()
}

/// Waits until a gauge has this sum over some nodes.
fn wait_for_gauge(cluster: &Cluster, nodes: Range<usize>, name: &str, total: u64) {
    let read = |node: usize| {
        let text = read_metrics(cluster, node)?;
        text.lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse::<u64>().ok())
    };
    eventually(|| nodes.clone().map(read).sum::<Option<u64>>(), |sum| *sum == Some(total));
}

fn change_member(cluster: &Cluster, node: usize, action: &str) {
    let path = format!("/v1/admin/members/{}:{action}", cluster.nodes[node].id);
    eventually(|| send(cluster, 0, &path, json!({})).body, |body| body["done"] == action);
}

#[test]
fn nodes_without_experiments_send_no_message_about_rows() {
    let mut cluster = Cluster::bare();
    (0..2).for_each(|_| grow(&mut cluster, ""));
    assert_receipts(&cluster, 0, &[of_unit(0, 0)], "recorded");
    wait_for_gauge(&cluster, 0..2, "verdict_rows_shards_held", 128);
    let has_sent = || read_metrics(&cluster, 0).unwrap().contains("topic=\"rows\"");
    assert!(!has_sent() && !cluster.nodes[0].dir.join("data/rows/ledger").exists());
    start(&cluster, &draft(KEY));
    current(&cluster, 2);
    assert!(has_sent());
}

#[test]
#[ignore = "long: many changes of members"]
fn rows_follow_joins_a_corruption_and_drains_until_the_archive_deletes_them() {
    let (mut cluster, revision) = running(1, CHECKPOINTS);
    assert_receipts(&cluster, 0, &expose(&cluster, 0, 0..100, revision)[..40], "recorded");
    // From here on only the rows have these events.
    wait_for_gauge(&cluster, 0..1, "verdict_rows", 100);
    wait_for_gauge(&cluster, 0..1, "verdict_rows_backlog_bytes", 0);
    grow(&mut cluster, "");
    grow(&mut cluster, "");
    cluster.signal(1, "-KILL");
    cluster.restart(1);
    assert_eq!(counts(&current(&cluster, 3)), (100, 40));
    wait_for_gauge(&cluster, 0..3, "verdict_rows", 200);

    cluster.signal(2, "-KILL");
    let files = std::fs::read_dir(cluster.nodes[2].dir.join("data/rows")).unwrap();
    for path in files.map(|file| file.unwrap().path()).filter(|path| !path.ends_with("ledger")) {
        std::fs::remove_file(path).unwrap();
    }
    cluster.restart(2);
    let late = expose(&cluster, 1, 100..120, revision);
    change_member(&cluster, 1, "drain");
    change_member(&cluster, 2, "drain");
    assert_receipts(&cluster, 0, &late, "recorded");
    let result = current(&cluster, 1);
    assert_eq!((counts(&result), &result["coverage"]["losses"]), ((120, 60), &json!([])));

    verb(&cluster, KEY, "stop");
    verb(&cluster, KEY, "archive");
    wait_for_gauge(&cluster, 0..1, "verdict_rows", 0);
}

#[test]
fn outcomes_count_while_their_node_is_silent_and_after_it_is_gone() {
    let (cluster, revision) = running(3, "");
    let outcomes = expose(&cluster, 2, 0..60, revision);
    assert_eq!(counts(&current(&cluster, 3)), (60, 0));
    // A node that hangs is harder than one that refuses connections.
    cluster.signal(2, "-STOP");
    assert_receipts(&cluster, 0, &outcomes[..20], "pending");
    assert_receipts(&cluster, 1, &outcomes[..5], "repeated");
    let result =
        result_when(&cluster, 1, KEY, |result| result["coverage"]["missing_shards"] == json!([]));
    let silent = &result["coverage"]["nodes"][2];
    assert!(silent["reported"] == false && silent["as_of"].is_string(), "{silent}");
    assert_eq!(counts(&result), (60, 20));

    // The first characters of an id are its time, so no holder can have this decision yet.
    let mut unforwarded = outcomes[59].clone();
    unforwarded["decision_id"] =
        format!("1{}", &unforwarded["decision_id"].as_str().unwrap()[1..]).into();
    assert_eq!(report(&cluster, 0, std::slice::from_ref(&unforwarded)).status, 503);

    cluster.signal(2, "-KILL");
    change_member(&cluster, 2, "remove");
    let refusal = report(&cluster, 0, &[unforwarded]).body;
    assert_eq!(refusal["faults"][0]["code"], verdict_config::Code::DecisionNotFound.as_str());
    assert_receipts(&cluster, 0, &outcomes[20..30], "recorded");
    let result = current(&cluster, 2);
    assert_eq!(counts(&result), (60, 30));
    let [loss] = list(&result["coverage"]["losses"]) else { panic!("{result}") };
    assert!(loss["kind"] == "node_removed" && loss["node_id"] == 3, "{loss}");
}

#[test]
fn an_outcome_survives_its_receiver_while_the_other_holder_is_away() {
    let (mut cluster, revision) = running(3, "");
    current(&cluster, 3);
    cluster.signal(1, "-KILL");
    assert_receipts(&cluster, 2, &expose(&cluster, 2, 0..60, revision), "recorded");
    cluster.signal(2, "-KILL");
    change_member(&cluster, 2, "remove");
    cluster.restart(1);
    assert_eq!(counts(&current(&cluster, 2)), (60, 60));
}

#[test]
#[ignore = "long: many changes of members"]
fn the_loss_of_both_holders_is_counted_and_outlives_a_restart() {
    let (mut cluster, revision) = running(3, CHECKPOINTS);
    expose(&cluster, 1, 0..100, revision);
    result_when(&cluster, 0, KEY, |result| {
        list(&result["timeline"])
            .iter()
            .any(|point| point["units"] == 100 && point["at"] == result["checkpoint_at"])
    });
    wait_for_gauge(&cluster, 0..3, "verdict_rows_backlog_bytes", 0);
    cluster.signal(1, "-KILL");
    cluster.signal(2, "-KILL");
    let silent = result_when(&cluster, 0, KEY, |result| result["coverage"].is_object());
    let missing = &silent["coverage"]["missing_shards"];
    assert_eq!(list(missing).len(), 19);
    change_member(&cluster, 1, "remove");
    change_member(&cluster, 2, "remove");
    current(&cluster, 1);
    cluster.signal(0, "-KILL");
    cluster.restart(0);
    let result = current(&cluster, 1);
    let losses = list(&result["coverage"]["losses"]);
    let loss = losses.iter().find(|loss| loss["kind"] == "shards_lost").expect("a loss");
    assert_eq!((&loss["shards"], &loss["units"]), (missing, &json!(100 - counts(&result).0)));
}

#[test]
fn a_holder_that_was_away_erases_its_rows_too() {
    let (mut cluster, revision) = running(3, "");
    assert_receipts(&cluster, 1, &expose(&cluster, 2, 0..30, revision), "recorded");
    cluster.signal(2, "-KILL");
    for unit in 0..10 {
        let request =
            cluster.agent.delete(format!("{}/v1/units/card-{unit}", cluster.nodes[0].http));
        assert_eq!(request.header("X-API-Key", &cluster.key).call().unwrap().status(), 202);
    }
    cluster.restart(2);
    current(&cluster, 3);
    wait_for_gauge(&cluster, 0..3, "verdict_rows", 40);
}

#[test]
fn no_limit_of_rows_drops_a_pending_outcome() {
    let mut cluster = Cluster::bare();
    (0..2).for_each(|_| grow(&mut cluster, "unit_events_max = 1"));
    // This decision has no exposure, so only its node knows its unit.
    let late = expose(&cluster, 1, 0..1, change(&cluster, &flow_and_metric()));
    change(&cluster, &[put("experiment", KEY, &draft(KEY))]);
    verb(&cluster, KEY, "start");
    assert_receipts(&cluster, 0, &[of_unit(0, 0)], "recorded");
    // The receipt needs a delivery from well after the decision.
    let as_of = || {
        let time = current(&cluster, 2)["coverage"]["nodes"][1]["as_of"].take();
        serde_json::from_value::<verdict_config::TimestampMs>(time).unwrap().0
    };
    let first_ms = as_of();
    eventually(as_of, |at_ms| *at_ms > first_ms + 1_000);
    expose(&cluster, 1, 1..2, 0);
    current(&cluster, 2);
    cluster.signal(1, "-KILL");
    assert_receipts(&cluster, 0, &late, "pending");
    cluster.restart(1);
    current(&cluster, 2);
    assert_receipts(&cluster, 1, &late, "repeated");
}

#[test]
fn holders_detect_repeats_and_limits_at_any_node() {
    let (cluster, revision) = running(2, "unit_events_max = 10\nrows_max = 1000");
    let by_decision = expose(&cluster, 1, 0..1, revision);
    let ten: Vec<Json> = (0..10).map(|id| of_unit(id, 0)).collect();
    assert_receipts(&cluster, 0, &ten, "recorded");
    assert_receipts(&cluster, 1, &ten, "repeated");
    let mut other = of_unit(0, 0);
    other["value"] = false.into();
    assert_receipts(&cluster, 1, &[other], "conflict");
    let code = |outcomes: &[Json]| report(&cluster, 0, outcomes).body["faults"][0]["code"].clone();
    assert_eq!(code(&[of_unit(10, 0)]), "VD0409");
    assert_eq!(code(&by_decision), "VD0409");
    assert_eq!(code(&(100..1_200).map(|id| of_unit(id, id)).collect::<Vec<_>>()), "VD0410");
    let mut unknown = by_decision[0].clone();
    unknown["decision_id"] = "01ARZ3NDEKTSV4RRFFQ69G5FAV".into();
    assert_eq!(code(&[unknown]), verdict_config::Code::DecisionNotFound.as_str());
    assert_eq!(counts(&current(&cluster, 2)), (1, 1));
}
