//! Retraining triggers on real nodes.

use std::process::Command;

use serde_json::{Value as Json, json};
use verdict_test_support::{eventually, test_data};
use verdict_tests::ports::PortBlock;

use crate::cluster::harness::Cluster;
use crate::experiments::support::{change, put};
use crate::process::VERDICT;
use crate::rollouts::support::{install, label, pay, run};

#[test]
fn a_record_waits_for_the_end_of_a_freeze_and_outlives_the_leader() {
    let cluster = Cluster::up(3, &["--empty"]);
    let read = |node, path| cluster.get(node, path, 0).map_or(Json::Null, |response| response.body);
    let state = |node| read(node, "/v1/triggers")["models"]["champion"].clone();
    let key = cluster.folder.path().join("cluster/operator.key");
    let admin = |words: &[&str]| {
        run(&cluster, &[&["admin", "--key", key.to_str().unwrap()], words].concat())
    };
    let revision = install(&cluster, &[]);
    let leader = cluster.leader(0);
    let other = (leader + 1) % 3;
    label(&cluster, other, 0..30, &pay(&cluster, other, 0..30, revision));
    eventually(|| read(0, "/v1/models/risk/monitoring"), |report| report["labels_total"] == 30);

    admin(&["freeze", "--all"]);
    change(
        &cluster,
        &["risk", "typo"].map(|name| put("trigger", name, &json!({ "new_labels": 30 }))),
    );
    let held = eventually(|| state(0), |state| state["held_by"] == "freeze");
    assert_eq!(json!([held["waiting"], held["records"]]), json!([["data_volume"], []]));
    assert!(admin(&["triggers"])["notes"][0].as_str().unwrap().starts_with("trigger/typo has no"));
    admin(&["freeze", "--release"]);
    let recorded = eventually(|| state(other), |state| state["recommended"] == true);
    assert_eq!(read(other, "/v1/models/risk/monitoring")["retraining"], recorded);
    eventually(
        || read(other, "/v1/alerts"),
        |list| {
            let mut alerts = list["alerts"].as_array().into_iter().flatten();
            alerts.any(|alert| alert["name"] == "retrain_recommended")
        },
    );

    // The next leader knows the record: its cool-down holds the age, and the labels are not new.
    cluster.signal(leader, "-KILL");
    let mut hours = 0;
    let edit_and_read = || {
        // Each edit begins a round.
        hours += 1;
        let aged = json!({ "new_labels": 30, "age": "1s", "cool_down": format!("{hours}h") });
        let changes = [put("trigger", "risk", &aged)];
        let body =
            json!({ "request_id": format!("aged-{hours}"), "why": "a test", "changes": changes });
        cluster.post(other, "/v1/changes", &body, 0);
        state(other)
    };
    let later = eventually(edit_and_read, |state| state["held_by"] == "cool_down");
    assert_eq!((&later["waiting"], &later["records"]), (&json!(["age"]), &recorded["records"]));
}

#[test]
#[ignore = "long: thousands of decisions; needs bank_marketing in VERDICT_TESTDATA"]
fn the_calls_of_a_bank_drift_and_lead_to_a_retraining_but_no_rollback() {
    let data = test_data("bank_marketing/calls_by_date.csv");
    let (folder, ports) = (tempfile::tempdir().unwrap(), PortBlock::claim().unwrap());
    let output = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../scripts/demo-drift"))
        .args([
            "--verdict",
            VERDICT,
            "--every",
            "8",
            "--base-port",
            &ports.first().to_string(),
            "--data",
        ])
        .arg(data)
        .env("TMPDIR", folder.path())
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && text.contains("Every part held"), "{text}");
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
}
