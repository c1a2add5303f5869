//! Tests that the journals of older releases lose nothing when a node compacts them.

use std::path::Path;

use serde_json::{Value as Json, json};
use tempfile::TempDir;
use verdict_tests::chaos::cluster::CLOCK_FILE;

use super::RELEASE_E23B5C5;
use super::support::{Release, check_replay, read_json, test_later_releases};
use crate::process::{Node, eventually};

/// Returns the ids that a search finds by one filter.
fn search(node: &Node, name: &str, value: &Json) -> Vec<Json> {
    let value: String = value.as_str().unwrap().bytes().map(|it| format!("%{it:02X}")).collect();
    let path = format!("/v1/decisions?{name}={value}");
    let page = eventually(|| node.get(&path), |page| page.status == 200).json();
    page["decisions"].as_array().unwrap().iter().map(|it| it["decision_id"].clone()).collect()
}

/// Checks a release's requests, each with its response, before and after the compaction.
fn check(release: &Release, decided: &[(Json, &Json)]) {
    let temporary = TempDir::new().unwrap();
    let folder = temporary.path();
    let plain = folder.join("state/journal/segment-0000000001.vj");
    let read = |node: &Node, response: &Json| {
        let id = response["decision_id"].as_str().unwrap();
        check_replay(node, id, release.evaluation);
        let explained = node.get(&format!("/v1/decisions/{id}")).json();
        assert_eq!(&explained["decision"], response);
        let of_unit = search(node, "unit", &explained["unit"]);
        assert!(of_unit.contains(&response["decision_id"]), "{id} is not among {of_unit:?}");
        if response["request_id"].is_string() {
            assert_eq!(search(node, "request_id", &response["request_id"]), [id]);
        }
        // The search has waited for the key of units, which an alias needs too.
        (node.get(&format!("/v1/decisions/{id}")).json(), of_unit)
    };
    let mut node = release.start(folder);
    let before: Vec<_> = decided.iter().map(|(_, response)| read(&node, response)).collect();
    node.terminate();
    assert!(plain.exists());

    let clock = folder.join("clock");
    let variables = [(CLOCK_FILE, &*clock), ("VERDICT_JOURNAL_SEGMENT_SECONDS", Path::new("1"))];
    let node = Node::spawn_with(folder, node.address.clone(), &variables);
    eventually(|| plain.exists(), |exists| !exists);
    for ((_, response), before) in decided.iter().zip(before) {
        assert_eq!(read(&node, response), before);
    }
    for (request, response) in decided.iter().filter(|it| it.0["request_id"].is_string()) {
        let path = format!("/v1/decisions/{}", response["flow"].as_str().unwrap());
        let retried = node.post(&path, request).json();
        assert_eq!(retried["decision_id"], response["decision_id"], "{retried}");
    }
}

#[test]
fn the_journal_of_e23b5c5_is_compacted() {
    let (requests, responses) =
        (super::read_json("requests.json"), super::read_json("answers.json"));
    let bodies = requests.iter().map(|request| request["body"].clone());
    check(&RELEASE_E23B5C5, &bodies.zip(&responses).collect::<Vec<_>>());
}

test_later_releases!(the_journal_is_compacted);

fn the_journal_is_compacted(release: &Release) {
    let folder = TempDir::new().unwrap();
    release.unpack("responses.tar.gz", folder.path());
    let responses = read_json(&folder.path().join("responses.json"));
    let decided = responses["decisions"].as_array().unwrap().iter().step_by(7).map(|item| {
        let response = &item["decision"];
        (json!({ "request_id": response["request_id"], "input": item["input"] }), response)
    });
    check(release, &decided.collect::<Vec<_>>());
}
