//! Nodes whose state folder is lost, restored or old.

use std::path::Path;
use std::process::Command;

use serde_json::{Value as Json, json};

use super::{run, run_at};
use crate::cluster::harness::Cluster;
use crate::fixture::FILES;
use crate::process::{Node, eventually, write_files};

fn payment() -> Json {
    json!({ "input": { "card": "c", "amount": 1 } })
}

#[test]
fn a_first_node_without_its_state_founds_no_second_cluster() {
    let cluster = Cluster::up(3, &["--empty"]);
    let (dir, key) = (&cluster.nodes[0].dir, cluster.folder.path().join("cluster/operator.key"));
    cluster.signal(0, "-KILL");
    std::fs::remove_dir_all(dir.join("data")).unwrap();
    cluster.set_flag(1, "without the first", "a");
    let check = |sign: &str| {
        let output = run(dir, &["node", "--config", "node.toml"]);
        assert_eq!(output.code, Some(1), "{}", output.stderr);
        assert!(
            output.stderr.contains("VD0608") && output.stderr.contains(sign),
            "{}",
            output.stderr
        );
        assert!(!dir.join("data/identity").exists());
    };
    check("is an operator's key of the cluster");
    std::fs::remove_file(key).unwrap();

    // On loopback, the node would wait for less than the members' longest pause between calls.
    let settings = std::fs::read_to_string(dir.join("node.toml")).unwrap();
    let address = regex::Regex::new(r#"peer_address = "127.0.0.1:(\d+)""#).unwrap();
    let on_network = "peer_address = \"0.0.0.0:$1\"\npeer_advertise = \"127.0.0.1:$1\"";
    write_files(dir, &[("node.toml", &address.replace(&settings, on_network))]);
    check("calls it as \"node-1.");
}

#[test]
fn windows_are_partial_after_a_restore_until_an_import_completes_them() {
    let mut first = Node::start(FILES);
    let windows =
        |node: &Node| node.post("/v1/decisions/payment", &payment()).json()["windows"].take();
    eventually(|| windows(&first), |windows| windows["partial"] == false);
    run_at(&first, &["backup", "b.tar"]);
    first.terminate();
    std::fs::remove_dir_all(first.folder.join("data")).unwrap();
    let restored = run(&first.folder, &["restore", "b.tar", "--config", "node.toml"]);
    assert_eq!(restored.code, Some(0), "{}", restored.stderr);

    let start = || Node::spawn(&first.folder, first.address.clone());
    let mut node = start();
    assert_eq!(windows(&node)["partial"], true);
    node.kill();
    let node = start();
    eventually(|| node.get("/v1/status").text, |status| status.contains("from a backup"));
    assert_eq!(windows(&node)["partial"], true);

    write_files(&node.folder, &[("past.csv", "at,card,amount\n2020-01-02T00:00:00Z,c,1\n")]);
    let import = ["import", "events", "past.csv", "--flow", "payment", "--time", "at"];
    run_at(&node, &[&import[..], &["--complete-from", "2020-01-01T00:00:00Z"]].concat());
    eventually(|| windows(&node), |windows| windows["partial"] == false);
}

#[test]
fn a_single_node_says_that_the_windows_of_a_copied_folder_are_partial() {
    let mut first = Node::start(FILES);
    let is_partial = |node: &Node| {
        node.post("/v1/decisions/payment", &payment()).json()["windows"]["partial"] == true
    };
    eventually(|| is_partial(&first), |is_partial| !*is_partial);
    first.terminate();
    let (data, old) = (first.folder.join("data"), first.folder.join("old"));
    assert!(Command::new("cp").arg("-a").args([&data, &old]).status().unwrap().success());

    let start = || Node::spawn(&first.folder, first.address.clone());
    let mut node = start();
    eventually(|| is_partial(&node), |is_partial| !*is_partial);
    node.terminate();
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(old, data).unwrap();
    let node = start();
    assert!(is_partial(&node));
    eventually(|| node.get("/v1/status").text, |status| status.contains("an old copy"));

    // The named loss concerns only the windows, and its acceptance ends the mark.
    let losses = || node.get("/v1/alerts").text;
    eventually(losses, |alerts| alerts.contains("window counts until"));
    assert_eq!(node.get("/v1/decisions?scope=cluster").json()["missing"], json!([]));
    let id = node.get("/v1/admin/losses").json()["losses"][0]["id"].take();
    assert_eq!(node.post("/v1/admin/losses/accept", &json!({ "ids": [id] })).status, 200);
    eventually(|| is_partial(&node), |is_partial| !*is_partial);
}

#[test]
fn windows_are_partial_on_all_nodes_after_one_starts_from_an_old_copy() {
    let mut cluster = Cluster::up(2, &["--empty"]);
    let dir = cluster.nodes[1].dir.clone();
    write_files(&dir.join("files"), FILES);
    let target = ["--url", &cluster.nodes[0].http, "--api-key", &cluster.key];
    assert_eq!(run(&dir, &[&["apply", "files"], &target[..]].concat()).code, Some(0));
    let wait_for = |cluster: &Cluster, is_partial: bool| {
        for node in [1, 0] {
            let pay = || cluster.post(node, "/v1/decisions/payment", &payment(), 0).unwrap().body;
            eventually(pay, |decision| decision["windows"]["partial"] == is_partial);
        }
    };
    let (journal, old) = (dir.join("data/journal"), dir.join("old"));
    let copy = |from: &Path, to: &Path| Command::new("cp").arg("-a").args([from, to]).status();
    wait_for(&cluster, false);

    // A node that has stopped in order marks no window while it is away, and may move to another disk.
    cluster.signal(1, "-TERM");
    let is_long_silent =
        |members: &Json| members["members"][1]["windows_lag_ms"].as_u64() > Some(7_000);
    eventually(|| cluster.get(0, "/v1/admin/members", 0).unwrap().body, is_long_silent);
    let decision = cluster.post(0, "/v1/decisions/payment", &payment(), 0).unwrap().body;
    assert_eq!(decision["degraded"], json!(["not_replicated"]), "{decision}");
    assert!(copy(&journal, &old).unwrap().success());
    std::fs::remove_dir_all(&journal).unwrap();
    std::fs::rename(&old, &journal).unwrap();
    cluster.restart(1);
    wait_for(&cluster, false);

    cluster.signal(1, "-KILL");
    assert!(copy(&journal, &old).unwrap().success());
    cluster.restart(1);
    wait_for(&cluster, false);
    // The other member has a batch of this run once it counts a later event.
    let other = json!({ "input": { "card": "later", "amount": 1 } });
    for _ in 0..3 {
        cluster.post(1, "/v1/decisions/payment", &other, 0).unwrap();
    }
    let test = json!({ "input": other["input"], "test": true });
    let decide = || cluster.post(0, "/v1/decisions/payment", &test, 0).unwrap().body;
    eventually(decide, |decision| decision["outcome"] == "challenge");

    cluster.signal(1, "-KILL");
    std::fs::remove_dir_all(&journal).unwrap();
    // A snapshot of a disk does not look like a copy.
    std::fs::remove_file(old.join("windows.original")).unwrap();
    std::fs::rename(old, journal).unwrap();
    cluster.restart(1);
    for (node, warning) in [(1, "an old copy"), (0, "lacks events on node 2")] {
        let status = || cluster.get(node, "/v1/status", 0).unwrap().body.to_string();
        eventually(status, |status| status.contains(warning));
    }
    wait_for(&cluster, true);
}
