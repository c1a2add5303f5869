//! Tests of a cluster behind fault-injecting links: a disconnected node, and a short run of faults.

use std::path::Path;
use std::time::Duration;

use serde_json::{Value as Json, json};
use tokio::time::Instant;
use verdict_test_support::until_some;
use verdict_tests::chaos::cluster::Cluster;
use verdict_tests::chaos::episode::Episode;
use verdict_tests::chaos::http::{ApiRequest, ApiResponse};
use verdict_tests::chaos::links::{Corruption, Mode};
use verdict_tests::chaos::schedule::Fault;

use crate::process::{VERDICT, run_alone};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Repeats a request until its response has this status.
async fn until_status(
    cluster: &Cluster,
    node: u64,
    path: &str,
    body: &Json,
    status: u16,
) -> ApiResponse {
    until_some(&format!("{path} gives {status}"), async || {
        let sent = cluster.ask(node, ApiRequest::post(path, body).within(TIMEOUT)).await;
        sent.ok().filter(|response| response.status == status)
    })
    .await
}

fn setting(request_id: &str, number: u64) -> Json {
    json!({ "request_id": request_id, "why": "a test", "changes": [
        { "kind": "setting", "name": "s", "op": "put", "body": { "n": number } } ] })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_is_planned_on_the_committed_state_and_rejected_on_a_disconnected_node() {
    let folder = tempfile::tempdir().expect("a folder");
    let cluster = Cluster::start(Path::new(VERDICT), folder.path(), 3, 1).await.expect("it starts");
    let first = until_status(&cluster, 1, "/v1/changes", &setting("one", 1), 200).await;
    let to_revision = first.body["revision"].as_u64().expect("a revision");
    // Node 3 has the first change before it is disconnected.
    let seen = cluster.ask(3, ApiRequest::get("/v1/status").at_least(to_revision)).await;
    assert_eq!(seen.expect("an answer").status, 200);
    for other in [1, 2] {
        cluster.links.set((3, other), Mode::Cut);
        cluster.links.set((other, 3), Mode::Cut);
    }
    // If node 3 was the leader, there must be another one first.
    until_status(&cluster, 1, "/v1/changes", &setting("two", 2), 200).await;
    // In node 3's outdated state there is nothing to roll back, but it must not respond with that.
    let rollback = json!({ "request_id": "back", "why": "a test", "to_revision": to_revision,
        "objects": [{ "kind": "setting", "name": "s" }] });
    let refused = cluster.ask(3, ApiRequest::post("/v1/rollback", &rollback).within(TIMEOUT)).await;
    let refused = refused.expect("an answer");
    assert_eq!((refused.status, &refused.body["code"]), (503, &json!("VD0606")), "{refused:?}");
    cluster.links.heal();
    let done = until_status(&cluster, 3, "/v1/rollback", &rollback, 200).await;
    assert_eq!(done.body["revision"], to_revision + 2);
    let now =
        cluster.ask(1, ApiRequest::get("/v1/objects/setting/s").at_least(to_revision + 2)).await;
    assert_eq!(now.expect("an answer").body["body"], json!({ "n": 1 }));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: runs alone"]
async fn a_write_succeeds_although_connections_to_the_leader_drop_bytes() {
    const WRITE_TIMEOUT: Duration = Duration::from_secs(3);
    run_alone();
    let folder = tempfile::tempdir().expect("a folder");
    let cluster = Cluster::start(Path::new(VERDICT), folder.path(), 3, 5).await.expect("it starts");
    let mut number = 0;
    let mut write = async |node: u64| {
        number += 1;
        let body = setting(&format!("w{number}"), number);
        let begun = Instant::now();
        let answer =
            cluster.ask(node, ApiRequest::post("/v1/changes", &body).within(TIMEOUT)).await;
        (answer.map(|answer| answer.status).ok(), begun.elapsed())
    };
    for (corruption, towards_leader) in [
        (Corruption::LongerRecord, true),
        (Corruption::LongerRecord, false),
        (Corruption::Swallow, true),
        (Corruption::Swallow, false),
    ] {
        let leader = cluster.leader().await.expect("a leader");
        let follower = if leader == 3 { 2 } else { 3 };
        // The connection is open and in use when it is corrupted.
        until_status(
            &cluster,
            follower,
            "/v1/changes",
            &setting(&format!("{corruption:?}-{towards_leader}"), 0),
            200,
        )
        .await;
        let direction = if towards_leader { (follower, leader) } else { (leader, follower) };
        assert!(cluster.links.corrupt(direction, corruption) > 0);
        for _ in 0..3 {
            let (status, took) = write(follower).await;
            assert_eq!(status, Some(200), "{corruption:?} {direction:?}: after {took:?}");
            assert!(took < WRITE_TIMEOUT, "{corruption:?} {direction:?}: {took:?}");
        }
        let ready = cluster.ask(follower, ApiRequest::get("/readyz")).await.expect("an answer");
        assert_eq!((ready.status, &ready.body["details"]), (200, &Json::Null));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_is_reported_with_a_remedy_and_fails_health_until_it_has_room() {
    // Below the maximum size of a value in the log.
    const BODY_BYTES: usize = 30 << 10;
    let folder = tempfile::tempdir().expect("a folder");
    let cluster = Cluster::start(Path::new(VERDICT), folder.path(), 1, 3).await.expect("it starts");
    let healthy = cluster.ask(1, ApiRequest::get("/healthz")).await.expect("an answer");
    assert_eq!(healthy.status, 200);
    cluster.kill(1);
    cluster.spawn_limited(1, 1 << 20).expect("it starts");
    cluster.wait_ready(1).await.expect("it is ready");
    let mut refused = None;
    let mut acknowledged = None;
    for number in 0..500 {
        let body = json!({ "request_id": format!("f{number}"), "why": "a test", "changes": [
            { "kind": "setting", "name": "s", "op": "put",
                "body": { "n": number, "text": "x".repeat(BODY_BYTES) } } ] });
        let answer = cluster.ask(1, ApiRequest::post("/v1/changes", &body).within(TIMEOUT)).await;
        match answer {
            Ok(answer) if answer.status == 200 => acknowledged = answer.body["revision"].as_u64(),
            other => {
                refused = other.ok();
                break;
            }
        }
    }
    let refused = refused.expect("a refusal");
    assert_eq!(refused.body["code"], "VD0704", "{}", refused.body);
    let says_what_to_do = |text: &Json| {
        let text = text.as_str().unwrap_or_default();
        text.contains("free space, and the node restarts") && !text.contains("Os {")
    };
    assert!(says_what_to_do(&refused.body["detail"]), "{}", refused.body);
    for path in ["/healthz", "/readyz"] {
        let answer = cluster.ask(1, ApiRequest::get(path)).await.expect("an answer");
        assert_eq!(answer.status, 503, "{path}: {}", answer.body);
        assert!(says_what_to_do(&answer.body["status"]), "{path}: {}", answer.body);
    }

    cluster.lift_limit(1).expect("the disk has room");
    let after = until_status(&cluster, 1, "/v1/changes", &setting("after", 1), 200).await;
    assert!(after.body["revision"].as_u64() > acknowledged, "{}", after.body);
    let healthy = cluster.ask(1, ApiRequest::get("/healthz")).await.expect("an answer");
    assert_eq!(healthy.status, 200);
}

/// Runs an episode with a few faults. Each must be used, and every invariant must hold.
async fn check_episode(seed: u64, only: &[Fault]) {
    run_alone();
    let folder = tempfile::tempdir().expect("a folder");
    let episode = Episode {
        program: VERDICT.into(),
        folder: folder.path().to_owned(),
        seed,
        length: Duration::from_secs(8),
        only: only.to_vec(),
        clocks: true,
        in_regions: false,
        has_automation: false,
    };
    let outcome = episode.run(|_| {}).await.expect("it runs");
    assert_eq!(outcome.checks.violations, []);
    assert!(outcome.faults.values().map(|row| row.count).sum::<u64>() >= 2, "{outcome:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: runs alone"]
async fn every_invariant_holds_in_a_short_run_of_faults() {
    check_episode(7, &[Fault::KillLeader, Fault::IsolateLeader]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: runs alone"]
async fn every_invariant_holds_with_clock_jumps() {
    check_episode(11, &[Fault::ClockLeader, Fault::ClockFollower]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: runs alone"]
async fn every_invariant_holds_with_corrupted_or_full_disks() {
    check_episode(13, &[Fault::DamagedBlob, Fault::DiskFull]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: runs alone"]
async fn every_invariant_holds_with_connections_that_drop_bytes() {
    check_episode(17, &[Fault::Swallow, Fault::LongerRecord]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clock_faults_are_rejected_for_a_program_without_an_adjustable_clock() {
    let folder = tempfile::tempdir().expect("a folder");
    let episode = Episode {
        program: VERDICT.into(),
        folder: folder.path().to_owned(),
        seed: 1,
        length: Duration::from_secs(1),
        only: vec![Fault::ClockLeader],
        clocks: false,
        in_regions: false,
        has_automation: false,
    };
    let refused = episode.run(|_| {}).await.expect_err("it is refused");
    assert!(refused.to_string().contains("clock-leader"), "{refused:#}");
}
