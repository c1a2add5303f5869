//! Tests of the followers of journals: cases, streams, and what a resolution reaches.

use std::os::unix::fs::FileExt;
use std::path::Path;

use serde_json::{Value as Json, json};
use verdict_harness::cluster::CLOCK_FILE;

use crate::experiments::support::put;
use crate::people::{Team, each};
use crate::process::BACKUP_SECRET;
use crate::process::eventually;

/// Returns the ids of the decisions in open cases, sorted.
fn in_cases(team: &Team, node: usize) -> Vec<String> {
    let response = team.send(node, "viewer", "GET /v1/cases?queue=desk", &Json::Null);
    let cases = response.map_or(Json::Null, |response| response.body["cases"].clone());
    let ids = cases.as_array().into_iter().flatten().flat_map(|it| it["decisions"].as_array());
    let mut ids: Vec<String> = ids.flatten().map(|id| id.as_str().unwrap().to_owned()).collect();
    ids.sort();
    ids
}

fn wait_for_cases(team: &Team, node: usize, expected: &[&String]) {
    let mut expected: Vec<String> = expected.iter().copied().cloned().collect();
    expected.sort();
    eventually(|| in_cases(team, node), |found| *found == expected);
}

fn review(team: &Team, node: usize, card: &str) -> String {
    team.pay(node, card, 500)["decision_id"].as_str().unwrap().to_owned()
}

/// Returns the text of an alert that fires.
fn alert(team: &Team, name: &str) -> Option<String> {
    let last = team.cluster.nodes.len() - 1;
    let all = team.send(last, "viewer", "GET /v1/alerts", &Json::Null)?.body;
    let found = all["alerts"].as_array()?.iter().find(|alert| alert["name"] == name)?;
    Some(found["summary"].to_string())
}

/// Reads the next page of decisions once every journal responds. It must have no gap.
fn read_stream(team: &Team, node: usize, cursor: &mut String) -> Json {
    let line = format!("GET /v1/streams/decisions?cursor={cursor}");
    let read = || team.send(node, "viewer", &line, &Json::Null).map_or(Json::Null, |it| it.body);
    let page = eventually(read, |page| page["silent"] == json!([]));
    assert_eq!(page["has_gap"], false, "{page}");
    page["cursor"].as_str().unwrap().clone_into(cursor);
    each(&each(&page["items"], "decision"), "decision_id")
}

fn has_copy(path: &Path, length: u64) -> bool {
    let copies = path.join("data/copies").read_dir().into_iter().flatten().flatten();
    let mut files = copies.map(|copy| copy.path().join("segment-0000000001.vj"));
    files.any(|file| file.metadata().is_ok_and(|it| it.len() == length))
}

#[test]
fn a_restarted_node_gets_its_cases_and_streams_and_an_erasure_needs_no_absent_node() {
    let mut team = Team::new(&["eu"; 3], "", json!({}));
    let leader = team.cluster.leader(0);
    let (away, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let mut cursor = "now".to_owned();
    read_stream(&team, leader, &mut cursor);
    let [kept, erased] = ["kept", "erased"].map(|card| review(&team, away, card));
    wait_for_cases(&team, leader, &[&kept, &erased]);
    let segment = team.cluster.nodes[away].dir.join("data/journal/segment-0000000001.vj");
    let is_copied = || {
        let length = segment.metadata().unwrap().len();
        team.cluster.nodes.iter().any(|node| has_copy(&node.dir, length))
    };
    eventually(is_copied, |is_copied| *is_copied);
    team.cluster.nodes[away].terminate().unwrap();

    // Both followers read the copy: the leader asks all journals in one round.
    assert_eq!(read_stream(&team, leader, &mut cursor), json!([kept, erased]));
    let control = review(&team, other, "control");
    wait_for_cases(&team, leader, &[&kept, &erased, &control]);
    let erasure = team.send(leader, "operator", "DELETE /v1/units/erased", &Json::Null).unwrap();
    assert_eq!(erasure.status, 202, "{}", erasure.body);
    wait_for_cases(&team, leader, &[&kept, &control]);
    assert_eq!(read_stream(&team, leader, &mut cursor), json!([control]));

    team.cluster.restart(away);
    let later = review(&team, away, "later");
    wait_for_cases(&team, leader, &[&kept, &control, &later]);
    assert_eq!(read_stream(&team, other, &mut cursor), json!([later]));
}

#[test]
fn a_refused_entry_is_set_aside_with_an_alert_and_is_listed_once_the_cause_ends() {
    let team = Team::new(&["eu"], "", json!({}));
    // While its flow exists, a list of snoozes refuses an entry without a rule.
    let snoozes = "snooze.other";
    team.put(&[
        put(
            "flow",
            "other",
            &json!({ "flow": "other", "fields": { "card": { "type": "symbol" } } }),
        ),
        put("list", snoozes, &json!({ "entries": [] })),
        put("queue", "desk", &json!({ "queue": "desk", "lists": ["cards", snoozes] })),
    ]);
    let entries = || team.get("viewer", &format!("/v1/lists/{snoozes}/rows"))["open"].take();

    for (card, list) in [("regular", snoozes), ("thief", "cards")] {
        review(&team, 0, card);
        team.wait_for_open(1);
        let id = team.ok("ann", "POST /v1/cases:next", &json!({}))["case"]["id"].clone();
        team.text("ann", &format!("cases resolve {id} fraud --list {list} --for 1h"));
    }
    eventually(|| team.pay(0, "thief", 5), |it| it["outcome"] == "block");
    let text = eventually(|| alert(&team, "resolutions_refused"), Option::is_some).unwrap();
    assert!(text.contains("case 1 ") && !text.contains("regular"), "{text}");
    assert_eq!(entries(), 0);

    team.put(&[json!({ "kind": "flow", "name": "other", "op": "delete" })]);
    eventually(entries, |open| *open == 1);
    eventually(|| alert(&team, "resolutions_refused"), Option::is_none);
}

#[test]
fn a_corrupted_record_holds_up_no_case_and_gets_its_own_by_the_command_of_the_alert() {
    let mut team = Team::new(&["eu"; 2], "", json!({}));
    let first = review(&team, 1, "first");
    wait_for_cases(&team, 1, &[&first]);
    team.cluster.nodes[0].terminate().unwrap();
    let path = team.cluster.nodes[1].dir.join("data/journal/segment-0000000001.vj");
    let file = std::fs::File::options().read(true).write(true).open(path).unwrap();
    let offset = file.metadata().unwrap().len() + 100;
    let flip = || {
        let mut byte = [0_u8];
        file.read_exact_at(&mut byte, offset).unwrap();
        file.write_all_at(&[byte[0] ^ 1], offset).unwrap();
    };
    let [corrupted, later] = ["corrupted", "later"].map(|card| review(&team, 1, card));
    flip();
    team.cluster.restart(0);
    wait_for_cases(&team, 1, &[&first, &later]);
    let text = eventually(|| alert(&team, "cases_skipped"), Option::is_some).unwrap();
    assert!(text.contains("1 decision") && text.contains("cases open desk --skipped"), "{text}");

    flip();
    team.text("editor", "cases open desk --skipped");
    wait_for_cases(&team, 1, &[&first, &corrupted, &later]);
    eventually(|| alert(&team, "cases_skipped"), Option::is_none);
}

#[test]
fn a_restore_brings_no_erased_case_back_and_a_case_ends_with_its_records() {
    let store = tempfile::tempdir().unwrap();
    let settings = format!(
        "[journal]\nsegment_seconds = 1\n[backup]\nsecret = {BACKUP_SECRET:?}\n[archive]\nurl = {:?}",
        store.path()
    );
    let mut team = Team::new(&["eu"], &settings, json!({}));
    let mut flow = team.get("viewer", "/v1/objects/flow/pay")["body"].take();
    flow["record"] = json!({ "keep_days": 1 });
    team.put_accepting(&[put("flow", "pay", &flow)], &["retention_below_label"]);
    let [old, held, erased] = ["old", "held", "erased"].map(|card| review(&team, 0, card));
    wait_for_cases(&team, 0, &[&old, &held, &erased]);
    team.ok(
        "operator",
        "POST /v1/holds",
        &json!({ "unit": "held", "reason": "a court order", "until": "2999-01-01T00:00:00Z" }),
    );
    team.text("operator", "backup");
    team.ok("operator", "DELETE /v1/units/erased", &json!({}));
    eventually(|| store.path().join("erasures").read_dir().is_ok(), |has_note| *has_note);
    team.cluster.nodes[0].terminate().unwrap();
    std::fs::remove_dir_all(team.cluster.nodes[0].dir.join("data")).unwrap();
    let restore = ["restore", "--config", "node-1/node.toml"];
    let output = crate::commands::run(team.cluster.folder.path(), "", &restore);
    assert!(output.status.success(), "{output:?}");
    team.cluster.restart(0);
    wait_for_cases(&team, 0, &[&old, &held]);

    team.cluster.nodes[0].terminate().unwrap();
    let clock = team.cluster.folder.path().join("clock");
    std::fs::write(&clock, (8 * verdict_config::time::DAY_MS).to_string()).unwrap();
    team.cluster.restart_with(0, &[(CLOCK_FILE, &clock)]);
    wait_for_cases(&team, 0, &[&held]);
    let url = format!("{}/metrics", team.cluster.nodes[0].http);
    let read_metrics = || {
        let request = team.cluster.agent.get(&url).header("X-API-Key", &team.cluster.key);
        request.call().unwrap().body_mut().read_to_string().unwrap()
    };
    eventually(read_metrics, |it| it.contains("verdict_follower_lag_seconds{follower=\"cases\"}"));
}
