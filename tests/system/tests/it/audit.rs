//! The audit of a cluster of real processes.

use serde_json::{Value as Json, json};

use crate::admin::Operator;
use crate::cluster::harness::{Cluster, Program};
use crate::process::eventually;

/// Returns the names of all flags in the history of a node, newest first.
fn flags_in_history(cluster: &Cluster, revision: u64) -> Vec<Json> {
    let (mut names, mut cursor) = (Vec::new(), String::new());
    loop {
        let path = format!("/v1/history?kind=flag&limit=700{cursor}");
        // A node waits only a second for a revision.
        let read = || cluster.get(1, &path, revision).map_or(Json::Null, |it| it.body);
        let page = eventually(read, |page| page["entries"].is_array());
        names.extend(page["entries"].as_array().unwrap().iter().map(|it| it["name"].clone()));
        let Some(next) = page["next"].as_str() else { return names };
        cursor = format!("&cursor={next}");
    }
}

fn flip_bit(path: &std::path::Path) {
    let mut bytes = std::fs::read(path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 4;
    std::fs::write(path, bytes).unwrap();
}

#[test]
fn the_audit_outlasts_the_history_and_shows_a_flipped_bit() {
    let variables = [("VERDICT_AUDIT_ROLLBACK_ENTRIES", "10")];
    let cluster = Cluster::up_in(Program::current(), 2, &["--empty"], &variables);
    let key = cluster.folder.path().join("cluster/operator.key");
    let mut operator = Operator { cluster, key };
    let verify = |operator: &Operator, arguments: &[&str]| {
        let output = operator.run_with(&operator.key, &[&["log", "--verify"], arguments].concat());
        (output.code, serde_json::from_str(&output.stdout).unwrap_or(Json::Null))
    };
    // The first entry of the chain also sets the limit of the history.
    eventually(|| verify(&operator, &[]).0, |code| *code == Some(0));
    let flag = json!({ "state": "ENABLED", "variants": { "a": 1 }, "defaultVariant": "a" });
    let put = |at| json!({ "kind": "flag", "name": format!("f{at}"), "op": "put", "body": flag });
    let mut revision = 0;
    for first in [0, 550] {
        let changes: Vec<Json> = (first..first + 550).map(put).collect();
        let set = json!({ "request_id": format!("r{first}"), "why": "a test", "changes": changes });
        let send = || operator.cluster.post(0, "/v1/changes", &set, 0).map(|it| it.body);
        let applied = eventually(|| send().unwrap_or_default(), |it| it["revision"].is_u64());
        revision = applied["revision"].as_u64().unwrap();
    }
    let all: Vec<Json> = (0..1_100).rev().map(|at| json!(format!("f{at}"))).collect();
    assert_eq!(flags_in_history(&operator.cluster, revision), all);
    eventually(
        || operator.cluster.get(0, "/readyz", revision).map(|it| it.status),
        |it| *it == Some(200),
    );
    let old = operator.cluster.get(0, &format!("/v1/objects/flag?revision={}", revision - 1), 0);
    assert_eq!(old.unwrap().status, 410, "a rollback reaches ten entries");

    // Repeated reads share an entry, and make no revision.
    let newest = || operator.cluster.history(0, 0)["entries"][0]["revision"].clone();
    let before = newest();
    for _ in 0..2 {
        assert_eq!(operator.cluster.get(1, "/v1/exposures", 0).unwrap().status, 200);
    }
    let listed = || operator.run(&["log", "--accesses"])["accesses"].clone();
    let accesses = eventually(listed, |found| found[0]["op"] == "sensitive_read");
    assert_eq!((accesses.as_array().unwrap().len(), newest()), (1, before));

    // A late member gets the oldest file from the state or from the others.
    operator.join(3, &operator.token());
    let is_everywhere = |(code, report): &(Option<i32>, Json)| {
        let members = report["members"].as_array().cloned().unwrap_or_default();
        let equal = members.iter().filter(|member| member["head"] == report["head"]);
        *code == Some(0) && equal.count() == 3
    };
    eventually(|| verify(&operator, &[]), is_everywhere);
    let file = operator.path("node-3/data/audit/000000000000.jsonl");
    let intact = std::fs::read(&file).unwrap();
    flip_bit(&file);
    let is_checked = |(_, report): &(_, Json)| report["members"][2]["head"].is_string();
    let (code, report) = eventually(|| verify(&operator, &[]), is_checked);
    let fault = &report["members"][2]["faults"][0];
    assert_eq!((code, &fault["file"]), (Some(3), &json!("audit/000000000000.jsonl")), "{report}");
    std::fs::remove_file(&file).unwrap();
    eventually(|| verify(&operator, &[]), is_everywhere);
    assert!(std::fs::read(&file).unwrap() == intact);

    let exported = operator.run(&["log", "--export", "audit.jsonl"]);
    let (code, report) = verify(&operator, &["audit.jsonl"]);
    assert_eq!((code, &report["entries"]), (Some(0), &exported["entries"]), "{report}");
    assert!(report["head"].is_string() && report["entries"].as_u64() > Some(1_100), "{report}");
    flip_bit(&operator.path("audit.jsonl"));
    assert_eq!(verify(&operator, &["--file", "audit.jsonl"]).0, Some(3));
}
