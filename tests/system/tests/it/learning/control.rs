//! Jobs from their trigger to their rollout: rights, budgets, holds and retries.

use serde_json::{Value as Json, json};
use verdict_test_support::eventually;

use super::support::{
    DRIFTED, admin, assert_refused, feed, install, job_when, learning, send_as, start, trained, up,
};
use crate::experiments::support::{change, put, revision_of, send};
use crate::process::run_alone;

const JOBS: &str = "/v1/learning/jobs";

#[test]
fn a_learning_object_that_could_never_work_is_refused() {
    let cluster = up(1, &[]);
    install(&cluster, "trees");
    let bare = json!({ "flow": "bare", "fields": { "card": { "type": "symbol" } } });
    change(&cluster, &[put("flow", "bare", &bare)]);
    for (members, cause) in [
        (json!({ "flow": "bare" }), "has no labels"),
        (json!({ "flow": "none" }), "none"),
        (json!({ "learning": "champion" }), "never calls champion"),
        (json!({ "method": "restack" }), "incremental_trees"),
        (json!({ "gates": { "slices": ["amuont"] } }), "amuont"),
        (json!({ "data": { "replay": 0.9 } }), "data.replay"),
        (json!({ "budget": { "threads": 0 } }), "budget.threads"),
        (json!({ "triggers": ["drift"] }), "drift_with_loss"),
        (json!({ "rollout": { "steps": [{ "share": 50 }] } }), "shadow"),
        (json!({ "rollout": { "changes": [] } }), "a job takes only"),
    ] {
        let response = send(&cluster, 0, "/v1/changes", json!({ "changes": [learning(&members)] }));
        assert_refused(&response, "VD0", cause);
    }
    assert_refused(
        &send(&cluster, 0, JOBS, json!({ "model": "risk" })),
        "VD0",
        "no learning object",
    );
}

#[test]
fn the_budget_the_freeze_and_a_live_job_stop_a_start() {
    let cluster = up(1, &[("VERDICT_NODE_LEARNING", "false")]);
    install(&cluster, "trees");
    change(&cluster, &[learning(&json!({ "budget": { "jobs_per_day": 2 } }))]);
    let try_start = || send(&cluster, 0, JOBS, json!({ "model": "risk" }));
    let once = json!({ "request_id": "once", "why": "a test", "model": "risk" });
    let first = revision_of(&cluster.post(0, JOBS, &once, 0).unwrap());
    job_when(&cluster, 0, "risk-v2", |job| job["reason"].to_string().contains("node.learning"));
    assert_eq!(revision_of(&cluster.post(0, JOBS, &once, 0).unwrap()), first);
    assert_refused(&try_start(), "VD0508", "risk-v2");
    let alerts = || cluster.get(0, "/v1/alerts", 0).unwrap().body["alerts"].to_string();
    eventually(alerts, |alerts| alerts.contains("no node may learn"));

    admin(&cluster, "freeze --all");
    admin(&cluster, "learning cancel risk-v2");
    assert_refused(&try_start(), "VD0508", "frozen");
    admin(&cluster, "freeze --release");
    assert_refused(
        &send(&cluster, 0, &format!("{JOBS}/risk-v2:cancel"), json!({})),
        "VD0508",
        "ended",
    );
    admin(&cluster, "learning start risk --dry-run");
    assert_eq!(admin(&cluster, "learning start risk")["applied"][0]["name"], "risk-v3");
    admin(&cluster, "learning cancel risk-v3");
    let (refused, list) = (try_start(), admin(&cluster, "learning list"));
    // The budget is for a day of UTC, which may have ended during this test.
    if list["models"][0]["jobs_today"] == json!([2, 2]) && refused.status != 200 {
        assert_refused(&refused, "VD0509", "jobs_per_day");
    } else {
        let day = |job: usize| list["jobs"][job]["started_at"].as_str().unwrap()[..10].to_owned();
        assert_ne!(day(0), day(2), "{list}");
    }
}

#[test]
fn only_an_operator_releases_and_only_an_approver_approves() {
    run_alone();
    let mut cluster = up(3, &[]);
    let revision = install(&cluster, "trees");
    let members = json!({ "approvers": ["ann"], "labels": { "rate_max": 0.01 } });
    change(&cluster, &[learning(&members)]);
    let too_few = trained(&cluster, &start(&cluster, json!({ "model": "risk" })), "rejected");
    assert!(too_few["reason"].to_string().contains("labels_min"), "{too_few}");

    feed(&cluster, 1, 0..2_000, &DRIFTED, revision);
    let id = start(&cluster, json!({ "model": "risk" }));
    let held = trained(&cluster, &id, "held");
    assert!(held["reason"].to_string().contains("quarantine --key"), "{held}");
    let (releaser, verb) =
        (json!({ "role": "releaser" }), |verb: &str| format!("{JOBS}/{id}:{verb}"));
    let mut as_key = |name: &str, rights: &Json, path: &str, body| {
        send_as(&mut cluster, name, rights.clone(), path, body)
    };
    assert_refused(&as_key("ann", &releaser, &verb("release"), json!({})), "VD0", "operator");
    assert_refused(&as_key("ann", &releaser, &verb("approve"), json!({})), "VD0508", "held");
    let limited = json!({ "role": "operator", "flows": ["checkout"] });
    assert_eq!(as_key("cy", &limited, &verb("release"), json!({})).status, 403);
    let changes = json!({ "changes": [learning(&json!({}))] });
    assert_eq!(as_key("cy", &limited, "/v1/changes", changes).status, 403);
    let mut forged = held["job"].clone();
    forged["phase"] = "passed".into();
    let changes = json!({ "changes": [put("learning_job", &id, &forged)] });
    assert_refused(&send(&cluster, 0, "/v1/changes", changes), "VD0602", "verdict admin learning");

    // A quarantine that misses the labels must not let them through.
    admin(&cluster, "learning quarantine --source mistyped --since 2020-01-01T00:00:00Z");
    let released = admin(&cluster, &format!("learning release {id}"));
    cluster.get(0, "/v1/status", released["revision"].as_u64().unwrap());
    let again = trained(&cluster, &id, "held");
    let notes = again["job"]["result"]["report"]["notes"].to_string();
    assert!(notes.contains("No quarantine left a decision"), "{again}");

    revision_of(&send_as(
        &mut cluster,
        "dee",
        json!({ "role": "operator" }),
        &verb("release"),
        json!({}),
    ));
    job_when(&cluster, 0, &id, |job| job["phase"] != "held");
    trained(&cluster, &id, "awaiting_approval");
    let refused = send_as(&mut cluster, "bob", releaser.clone(), &verb("approve"), json!({}));
    assert_refused(&refused, "VD0508", "ask one of ann");
    revision_of(&send_as(&mut cluster, "ann", releaser, &verb("approve"), json!({})));
    job_when(&cluster, 0, &id, |job| job["phase"] == "rolling_out");
    let version = &cluster.get(0, "/v1/lineage/risk@3", 0).unwrap().body["versions"][0];
    assert_eq!(json!([version["approver"], version["validation"]["by"]]), json!(["ann", "ann"]));
    assert_refused(&send(&cluster, 0, &verb("cancel"), json!({})), "VD0508", "rollout abort");
}

#[test]
#[ignore = "long: runs alone"]
fn a_quarantine_stops_a_challenger_and_takes_the_labels_out_of_the_next_set() {
    run_alone();
    let mut cluster = up(3, &[]);
    let revision = install(&cluster, "trees");
    change(&cluster, &[learning(&json!({ "budget": { "promotions_per_day": 0 } }))]);
    feed(&cluster, 1, 0..1_500, &DRIFTED, revision);
    // Another key reports at another node than the one that has decided.
    let decisions = crate::rollouts::support::pay(&cluster, 0, 1_500..1_600, revision);
    let review = |it: &Json| json!({ "id": it["decision_id"], "decision_id": it["decision_id"], "metric": "review", "value": "good" });
    let thief = json!({ "role": "decider", "labels": true, "hash": verdict_config::model::sha256_hex(b"thief") });
    cluster.get(2, "/v1/status", change(&cluster, &[put("key", "thief", &thief)]));
    let own = std::mem::replace(&mut cluster.key, "thief".to_owned());
    let sent = crate::experiments::support::report(
        &cluster,
        2,
        &decisions.iter().map(review).collect::<Vec<_>>(),
    );
    assert_eq!(sent.status, 200, "{}", sent.body);
    cluster.key = own;
    feed(&cluster, 2, 1_600..3_000, &DRIFTED, revision);

    let id = start(&cluster, json!({ "model": "risk" }));
    assert_eq!(trained(&cluster, &id, "passed")["job"]["result"]["manifest"]["rows"], 3_000);
    job_when(&cluster, 0, &id, |job| job["reason"].to_string().contains("promotions a day"));
    admin(&cluster, "learning quarantine --key thief --since 2020-01-01T00:00:00Z");
    let stopped = job_when(&cluster, 0, &id, |job| job["phase"] != "passed");
    assert!(
        stopped["phase"] == "rejected" && stopped["reason"].to_string().contains("quarantine/")
    );
    let next = trained(&cluster, &start(&cluster, json!({ "model": "risk" })), "passed");
    assert_eq!(next["job"]["result"]["manifest"]["left_out"], json!({ "quarantined": 100 }));
    let lifted =
        admin(&cluster, "learning quarantine --key thief --since 2020-01-01T00:00:00Z --lift");
    assert_eq!(lifted["applied"][0]["op"], "delete");
}

#[test]
#[ignore = "long: runs alone"]
fn a_trigger_does_not_repeat_a_version_that_was_rolled_back() {
    run_alone();
    let cluster = up(1, &[]);
    let revision = install(&cluster, "trees");
    feed(&cluster, 0, 0..2_000, &DRIFTED, revision);
    change(&cluster, &[learning(&json!({ "triggers": ["age"] }))]);
    let id = start(&cluster, json!({ "model": "risk" }));
    trained(&cluster, &id, "rolling_out");
    admin(&cluster, &format!("rollout abort {id}"));
    job_when(&cluster, 0, &id, |job| job["phase"] == "rolled_back");

    let only_age = json!({ "age": "1s", "cool_down": "1s", "budget_per_week": 8 });
    change(&cluster, &[put("trigger", "risk", &only_age)]);
    let retry = trained(&cluster, "risk-v3", "rejected");
    assert_eq!(retry["job"]["started_by"], "duty:learning");
    assert!(retry["reason"].to_string().contains("was rolled back"), "{retry}");
    // A person may.
    assert_eq!(start(&cluster, json!({ "model": "risk" })), "risk-v4");
    trained(&cluster, "risk-v4", "rolling_out");
}

#[test]
fn a_signed_verb_of_a_job_that_is_too_large_for_the_log_passes_through_a_follower() {
    let cluster = up(3, &[("VERDICT_NODE_LEARNING", "false")]);
    install(&cluster, "trees");
    change(&cluster, &[learning(&json!({ "description": "long ".repeat(8_000) }))]);
    let follower = &cluster.nodes[(cluster.leader(0) + 1) % 3];
    let port: u16 = follower.http.rsplit_once(':').unwrap().1.parse().unwrap();
    let through_follower = |line| admin(&cluster, &format!("--node 127.0.0.1:{} {line}", port + 2));
    through_follower("learning start risk");
    job_when(&cluster, 0, "risk-v2", |job| job["reason"].to_string().contains("node.learning"));
    through_follower("learning cancel risk-v2");
    job_when(&cluster, 0, "risk-v2", |job| job["phase"] == "cancelled");
}
