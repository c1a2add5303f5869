//! A node whose process is paused while its clock goes on.

use std::time::{Duration, Instant};

use serde_json::json;
use verdict_test_support::TIMEOUT;

use crate::cluster::harness::Cluster;
use crate::process::eventually;

const PAUSED: usize = 2;
/// The setting `cluster.stale_after_ms` of the paused node. A pause lasts twice as long.
const STALE_AFTER: Duration = Duration::from_secs(1);

/// Puts a version of the flow at the first node, and returns the revision.
fn put_flow(cluster: &Cluster, version: u64) -> u64 {
    let fields = json!({ "amount": { "type": "int", "max": 100 + version } });
    let change = json!({ "request_id": format!("flow-{version}"), "why": "a test", "changes": [
        { "kind": "flow", "name": "pay", "op": "put",
          "body": { "flow": "pay", "fields": fields } } ] });
    let put = || cluster.post(0, "/v1/changes", &change, 0)?.body["revision"].as_u64();
    eventually(put, Option::is_some).unwrap()
}

/// Decides at the paused node until a decision is not stale. That one must have the revision.
fn decide_until_fresh(cluster: &Cluster, revision: u64) {
    let (input, deadline) = (json!({ "input": { "amount": 5 } }), Instant::now() + TIMEOUT);
    // No pause between requests, because the return takes only milliseconds.
    loop {
        let body = cluster.post(PAUSED, "/v1/decisions/pay", &input, 0).expect("a response").body;
        if body["stale"] == false {
            return assert!(body["revision"].as_u64() >= Some(revision), "{revision}: {body}");
        }
        assert!(Instant::now() < deadline, "the node stays stale: {body}");
    }
}

#[test]
fn a_node_that_resumes_marks_every_decision_from_before_its_pause() {
    let mut cluster = Cluster::up(3, &["--empty"]);
    let settings = cluster.nodes[PAUSED].dir.join("node.toml");
    let limit = format!("stale_after_ms = {}\njoin = ", STALE_AFTER.as_millis());
    let text = std::fs::read_to_string(&settings).unwrap().replace("join = ", &limit);
    std::fs::write(&settings, text).unwrap();
    put_flow(&cluster, 0);
    cluster.signal(PAUSED, "-KILL");
    cluster.restart(PAUSED);

    for version in 1..=5 {
        cluster.signal(PAUSED, "-STOP");
        // These times are the fault. Heartbeats collect before the change, and requests after it.
        std::thread::sleep(STALE_AFTER);
        let revision = put_flow(&cluster, version);
        std::thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(|| decide_until_fresh(&cluster, revision));
            }
            std::thread::sleep(STALE_AFTER);
            cluster.signal(PAUSED, "-CONT");
        });
    }
}
