//! Tests with wrong clocks in a running cluster. Erasures still reach every node, and operators get
//! responses once the clock is corrected.

use std::path::PathBuf;

use serde_json::{Value as Json, json};
use verdict_tests::chaos::cluster::CLOCK_FILE;

use crate::admin::Operator;
use crate::cluster::harness::{Cluster, JsonResponse, read_response};
use crate::process::eventually;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;

/// Restarts a node with a clock that a file adjusts.
fn with_clock(cluster: &mut Cluster, node: usize, ahead_ms: i64) -> PathBuf {
    let clock = cluster.folder.path().join(format!("clock-{node}"));
    std::fs::write(&clock, ahead_ms.to_string()).unwrap();
    cluster.signal(node, "-TERM");
    cluster.restart_with(node, &[(CLOCK_FILE, &clock)]);
    clock
}

fn decide(cluster: &Cluster, node: usize, account: &str) -> String {
    let body = json!({ "input": { "amount": 12, "currency": "EUR", "account_id": account,
        "card_id": "card-1" } });
    let decided = cluster.post(node, "/v1/decisions/payment", &body, 1).expect("an answer");
    assert_eq!(decided.status, 200, "{}", decided.body);
    decided.body["decision_id"].as_str().expect("an id").to_owned()
}

fn replay(cluster: &Cluster, node: usize, id: &str) -> Option<u16> {
    let path = format!("/v1/decisions/{id}:replay");
    cluster.post(node, &path, &Json::Null, 0).map(|answer| answer.status)
}

fn erase(cluster: &Cluster, node: usize, unit: &str) -> JsonResponse {
    let request = cluster.agent.delete(format!("{}/v1/units/{unit}", cluster.nodes[node].http));
    read_response(request.header("X-API-Key", &cluster.key).call()).expect("an answer")
}

#[test]
fn an_erasure_reaches_every_node_whatever_its_clock_shows() {
    let mut cluster = Cluster::up(3, &[]);
    let clock = with_clock(&mut cluster, 2, 0);
    // The decision is recorded while the clock is a month ahead, and erased after the correction.
    // Beside a healthy majority the node would refuse it, so another node is away meanwhile.
    cluster.signal(1, "-TERM");
    std::fs::write(&clock, (30 * DAY_MS).to_string()).unwrap();
    assert_eq!(cluster.post(2, "/v1/admin/clock", &Json::Null, 0).expect("an answer").status, 200);
    let (corrected, pending) = (decide(&cluster, 2, "acc-1"), decide(&cluster, 2, "acc-2"));
    cluster.restart(1);
    // Erased while the clock is still wrong: the node cannot tell whether its key is newer.
    let result = erase(&cluster, 0, "acc-2");
    assert_eq!((result.status, &result.body["pending"]), (202, &json!([cluster.nodes[2].id])));
    let is_ready = || cluster.get(2, "/readyz", 0).is_some_and(|it| it.status == 200);
    eventually(is_ready, |is_ready| !is_ready);
    std::fs::write(&clock, "0").unwrap();
    eventually(is_ready, |is_ready| *is_ready);
    let result = erase(&cluster, 0, "acc-1");
    assert_eq!((result.status, &result.body["found"]), (200, &json!(true)), "{}", result.body);
    assert_eq!(replay(&cluster, 2, &corrected), Some(410));
    let gone = eventually(|| replay(&cluster, 2, &pending), |status| *status == Some(410));
    assert_eq!(gone, Some(410));

    // The erasure is requested at a node whose clock is behind, so its order could seem older than
    // the keys.
    let id = decide(&cluster, 0, "acc-3");
    for behind_ms in [-HOUR_MS / 2, -3 * HOUR_MS, -400 * DAY_MS] {
        std::fs::write(&clock, behind_ms.to_string()).unwrap();
        let id = decide(&cluster, 0, "acc-4");
        let result = erase(&cluster, 2, "acc-4");
        assert_eq!((result.status, &result.body["found"]), (200, &json!(true)), "{}", result.body);
        assert_eq!(replay(&cluster, 0, &id), Some(410), "{behind_ms}");
    }
    assert_eq!(replay(&cluster, 0, &id), Some(200), "another unit is left alone");
}

#[test]
fn a_second_erasure_at_a_slow_clock_succeeds_only_once_the_unit_is_gone() {
    let mut cluster = Cluster::up(3, &[]);
    // A node that is much further behind would not serve.
    with_clock(&mut cluster, 2, -2_000);

    for node in [0, 2, 2, 0] {
        let id = decide(&cluster, 0, "acc-1");
        eventually(|| erase(&cluster, node, "acc-1").status, |status| *status == 200);
        assert_eq!(replay(&cluster, 0, &id), Some(410), "at node {node}");
    }
}

#[test]
fn an_operator_is_answered_by_a_node_whose_clock_was_corrected() {
    let mut operator = Operator::new(1);
    let clock = with_clock(&mut operator.cluster, 0, 30 * DAY_MS);
    operator.cluster.set_flag(0, "ahead", "a");
    std::fs::write(&clock, "0").unwrap();
    let reset = operator.run(&["clock", "reset", "--why", "the node ran a month ahead"]);
    assert!(reset["revision"].is_u64(), "{reset}");
    let history = operator.cluster.history(0, 0);
    assert_eq!(history["entries"][0]["name"], "time", "{history}");
}
