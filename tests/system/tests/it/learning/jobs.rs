//! Jobs on nodes that fail, and jobs beyond their limits.

use serde_json::{Value as Json, json};
use verdict_test_support::until_blocking;

use super::support::{DRIFTED, feed, install, job_when, learning, start, trained, up};
use crate::experiments::support::{change, put, send};
use crate::process::run_alone;

#[test]
#[ignore = "long: runs alone"]
fn a_job_moves_when_its_node_dies_and_its_set_reads_the_copy() {
    run_alone();
    let mut cluster = up(3, &[("VERDICT_LEARNING_MOVE_AFTER_MS", "6000")]);
    let revision = install(&cluster, "trees");
    change(&cluster, &[learning(&json!({ "approvers": ["ann"] }))]);
    let leader = cluster.leader(0);
    let (first, second) = ((leader + 1) % 3, (leader + 2) % 3);
    feed(&cluster, leader, 0..2_000, &DRIFTED, revision);
    feed(&cluster, first, 2_000..2_100, &DRIFTED, revision);

    // The set waits for the silent node, so the job still runs when its own node dies.
    cluster.signal(second, "-STOP");
    assert_eq!(send(&cluster, leader, "/v1/learning/jobs", json!({ "model": "risk" })).status, 200);
    let running = job_when(&cluster, leader, "risk-v2", |job| job["progress"].is_object());
    assert_eq!(running["node"], cluster.nodes[first].id);
    cluster.signal(first, "-KILL");
    cluster.signal(second, "-CONT");
    let job = job_when(&cluster, leader, "risk-v2", |job| job["job"]["result"].is_object());
    assert_eq!(job["phase"], "awaiting_approval", "{job}");
    assert_ne!(job["node"], running["node"]);
    let manifest = &job["job"]["result"]["manifest"];
    assert_eq!(json!([manifest["rows"], manifest["gaps"]]), json!([2_100, null]));

    // The node deletes what a crash has left.
    let left = cluster.nodes[first].dir.join("data/learning/risk-v2.1");
    std::fs::create_dir_all(&left).unwrap();
    std::fs::write(left.join("set"), "rows").unwrap();
    cluster.restart(first);
    until_blocking("the deletion of the set", || !left.exists());
}

#[test]
#[ignore = "long: runs alone"]
fn a_job_beyond_its_memory_fails_with_the_key_to_raise() {
    run_alone();
    let cluster = up(1, &[]);
    let revision = install(&cluster, "trees");
    feed(&cluster, 0, 0..2_000, &DRIFTED, revision);
    change(&cluster, &[learning(&json!({ "budget": { "memory_mib": 1 } }))]);
    let job = trained(&cluster, &start(&cluster, json!({ "model": "risk" })), "failed");
    let reason = job["reason"].as_str().unwrap();
    assert!(reason.starts_with("VD0509") && reason.contains("budget.memory_mib"), "{reason}");
}

#[test]
#[ignore = "long: runs alone"]
fn a_challenger_that_fails_the_models_suite_never_decides() {
    run_alone();
    let cluster = up(1, &[]);
    let revision = install(&cluster, "trees");
    feed(&cluster, 0, 0..2_000, &DRIFTED, revision);
    let suite = json!({ "bytes_max": 1 });
    change(&cluster, &[put("suite", "risk", &suite), learning(&json!({}))]);
    let id = start(&cluster, json!({ "model": "risk" }));
    let has_ended = |job: &Json| job["phase"] == "failed" || job["phase"] == "rolled_back";
    let job = job_when(&cluster, 0, &id, has_ended);
    assert!(job["reason"].to_string().contains("fails its tests"), "{job}");
    assert_eq!(
        cluster.get(0, "/v1/objects/alias/risk", 0).unwrap().body["body"]["model"],
        "champion"
    );
}
