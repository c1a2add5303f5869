//! Tests that the three voters of fc2ac888 migrate together, and that one alone serves without writing.
//!
//! Their snapshot has one round of work, and their log has another after it.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value as Json, json};
use tempfile::TempDir;
use verdict_tests::chaos::cluster::CLOCK_FILE;

use super::RELEASE_FC2AC888 as RELEASE;
use super::support::{
    check_replay, decide, differences, read_json, start_valkey, wait_for_migration,
    wait_for_response, wait_for_responses, write_settings_at,
};
use crate::process::{BACKUP_SECRET, KEY, Node, VERDICT, eventually, files_in, reserve_addresses};

const WATCH: &str = "/v1/rollouts/trees";

/// The unpacked fixture, with settings that connect its nodes at new addresses.
struct Voters {
    folder: PathBuf,
    recorded: Json,
    /// The HTTP address of each node.
    addresses: Vec<String>,
    clock: PathBuf,
}

impl Voters {
    fn unpack(parent: &Path) -> Self {
        let folder = RELEASE.unpack_folder("voters", parent);
        let recorded = read_json(&folder.join("recorded.json"));
        let clock = RELEASE.clock_after(&folder, 0);

        // By this file, the node that stopped last would detect a copied folder and mark its counts.
        // An upgrade copies nothing.
        std::fs::remove_file(folder.join("node-1/state/journal/windows.original")).unwrap();

        Self { folder, recorded, addresses: Vec::new(), clock }
    }

    fn node_folder(&self, id: usize) -> PathBuf {
        self.folder.join(format!("node-{id}"))
    }

    fn archive_settings(&self) -> String {
        format!(
            "[backup]\nsecret = {BACKUP_SECRET:?}\n[archive]\nurl = {:?}\n",
            self.folder.join("archive")
        )
    }

    /// Writes the settings of all nodes, with further sections.
    fn configure(&mut self, sections: &str) {
        let reserved = [(); 3].map(|()| reserve_addresses());

        for (id, own) in (1..).zip(&reserved) {
            // Another program may listen at the addresses that the members had.
            let others = (1..).zip(&reserved).filter(|(other, _)| *other != id);
            let routes: Vec<String> =
                others.map(|(other, [_, peer, _])| format!("{other} = {peer:?}")).collect();

            // The long round trip prevents elections on a busy machine. With fewer days, the nodes
            // would renew their certificates by the system's clock, which is ahead of theirs.
            let settings = format!(
                "round_trip_ms = 300\ncertificate_days = 3650\npeer_routes = {{ {} }}\n{}{sections}",
                routes.join(", "),
                self.archive_settings()
            );
            write_settings_at(&self.node_folder(id), own, &settings);
        }

        self.addresses = reserved.map(|[http, ..]| http).to_vec();
    }

    /// Starts nodes at once, because a node without its peers needs long to become ready.
    fn start<const COUNT: usize>(&self, ids: [usize; COUNT]) -> [Node; COUNT] {
        let start_node = |id: usize| {
            let address = self.addresses[id - 1].clone();
            Node::spawn_with(&self.node_folder(id), address, &[(CLOCK_FILE, &self.clock)])
        };

        std::thread::scope(|scope| {
            let starts = ids.map(|id| scope.spawn(move || start_node(id)));
            starts.map(|start| start.join().unwrap())
        })
    }
}

fn wait_for_equal_states(nodes: &[&Node]) {
    for node in nodes {
        wait_for_migration(node);
    }

    let read_state = |node: &&Node| node.get("/v1/status?state_hash=true").json()["state"].take();
    eventually(
        || nodes.iter().map(read_state).collect::<Vec<_>>(),
        |states| states.iter().all(|state| state["hash"].is_string() && *state == states[0]),
    );
}

/// Decides a payment that counts nowhere. The given fields replace those of a harmless payment.
fn try_payment(node: &Node, fields: &Json) -> Json {
    let mut input = json!({
        "card": "new", "email": "new@example.com", "device": "new", "country": "DE",
        "amount": "1", "currency": "EUR",
    });
    input.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());

    let response = node.post("/v1/decisions/payment", &json!({ "input": input, "test": true }));
    assert_eq!(response.status, 200, "{response:?}");
    response.json()
}

fn check_lists(node: &Node) {
    let mut expected = vec![
        (json!({ "device": "seeded-device" }), "decline"),
        (json!({ "device": "removed-device" }), "approve"),
        (json!({ "country": "XB" }), "decline"),
    ];
    for round in ["early", "late"] {
        expected.extend([
            // People have added these entries.
            (json!({ "card": format!("{round}-stolen") }), "block"),
            (json!({ "card": format!("{round}-plain") }), "block"),
            (json!({ "device": format!("{round}-device") }), "decline"),
            // Resolutions have added these, and a reopening has removed the last.
            (json!({ "card": format!("{round}-0") }), "block"),
            (json!({ "email": format!("{round}-1@example.com") }), "block"),
            (json!({ "card": format!("{round}-2") }), "approve"),
        ]);
    }

    for (fields, outcome) in expected {
        assert_eq!(try_payment(node, &fields)["outcome"], outcome, "{fields}");
    }
}

fn check_flags(node: &Node, recorded: &Json) {
    for (flag, variants) in recorded["variants"].as_object().unwrap() {
        let variants = variants.as_array().unwrap();
        assert!(variants.contains(&json!("on")) && variants.contains(&json!("off")), "{flag}");

        for (number, variant) in variants.iter().enumerate() {
            let context = json!({ "context": { "targetingKey": format!("user-{number}") } });
            let evaluated = node.post(&format!("/ofrep/v1/evaluate/flags/{flag}"), &context).json();
            assert_eq!(evaluated["variant"], *variant, "{flag}: {evaluated}");
        }
    }
}

/// Checks what the migration changes: the inline experiment, the working copies and the hold.
fn check_migrated_objects(node: &Node, recorded: &Json) {
    let flag = node.get("/v1/objects/flag/stored-inline").json();
    assert_eq!(flag["body"]["experiment"], "old-banner", "{flag}");
    let experiment = node.get("/v1/objects/experiment/old-banner").json();
    assert_eq!(experiment["body"]["state"], "running", "{experiment}");
    check_flags(node, recorded);

    let drafts = node.get("/v1/objects/draft").json();
    for (name, copy) in recorded["working_copies"].as_object().unwrap() {
        assert_eq!(node.get(&format!("/v1/objects/setting/draft.{name}")).status, 404, "{name}");

        let own_rule = copy["rules"].as_array().unwrap().last().unwrap();
        assert!(drafts.to_string().contains(&own_rule["when"].to_string()), "{name}: {drafts}");
    }
    // The rule of a working copy decides nothing.
    assert_eq!(try_payment(node, &json!({ "amount": "66" }))["outcome"], "approve");

    // One flow has a model and the other has windows, so neither needs a policy for young windows.
    for name in ["checkout", "payment"] {
        let flow = node.get(&format!("/v1/objects/flow/{name}")).json();
        assert_eq!(flow["body"]["flow"], name);
        assert!(flow["body"]["on_failure"]["young_windows"].is_null(), "{flow}");
    }

    assert_eq!(node.get("/v1/objects/member/version").status, 404);
}

/// Publishes the former working copy, which lacks a rule that its rule set got later.
fn check_publication_of_draft(node: &Node, recorded: &Json) {
    let mut command = Command::new(VERDICT);
    command.args(["admin", "rules", "publish", "rules.payment.1"]);
    command.env("VERDICT_URL", &node.address).env("VERDICT_API_KEY", KEY);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");

    let list_ids = |set: &Json| -> Vec<Json> {
        set["rules"].as_array().unwrap().iter().map(|rule| rule["id"].clone()).collect()
    };
    let mut published = list_ids(&node.get("/v1/objects/rule_set/payment").json()["body"]);
    let later = published.iter().position(|id| id == "later").unwrap();
    published.remove(later);
    assert_eq!(published, list_ids(&recorded["working_copies"]["payment"]));
}

/// Checks that each card keeps its arm, and that the arm `new` keeps its rule.
fn check_rule_experiment(node: &Node, recorded: &Json) {
    let mut new_arms = 0;
    for payment in recorded["payments"].as_array().unwrap().iter().step_by(3) {
        let card = &payment["request"]["input"]["card"];
        let decision = try_payment(node, &json!({ "card": card, "amount": "77" }));
        let exposures = &payment["decision"]["exposures"];
        assert_eq!(differences("exposures", exposures, &decision["exposures"]), [""; 0]);

        let is_new = exposures[0]["arm"] == "new";
        assert_eq!(decision["reasons"].to_string().contains("TRIED"), is_new, "{decision}");
        new_arms += usize::from(is_new);
    }

    assert!((1..10).contains(&new_arms), "{new_arms}");
}

fn read_windows(node: &Node, reading: &Json) -> Json {
    let path = format!("/v1/decisions/{}", reading["flow"].as_str().unwrap());
    let decision = node.post(&path, &reading["request"]).json();
    let id = decision["decision_id"].as_str().unwrap_or_else(|| panic!("{decision}"));

    let record = node.get(&format!("/v1/decisions/{id}")).json();
    let windows = record["windows"].as_array().into_iter().flatten();
    let values: Json =
        windows.map(|window| (window["name"].as_str().unwrap(), window["value"].clone())).collect();

    json!({ "windows": values, "degraded": decision["degraded"] })
}

/// Returns what the release has read for the two cards of a flow.
fn readings_of<'a>(recorded: &'a Json, flow: &str) -> Vec<&'a Json> {
    let readings = recorded["readings"].as_array().unwrap().iter();
    let readings: Vec<&Json> = readings.filter(|reading| reading["flow"] == flow).collect();

    assert_eq!(readings.len(), 2);
    readings
}

/// Returns a reading's sum in euros. The release added dollars and yen as they were.
fn spent_in_euros(reading: &Json) -> &'static str {
    match reading["request"]["input"]["card"].as_str().unwrap() {
        // 19.99 dollars at 0.92, 500 yen at 0.0061, and one payment in euros.
        "early-0" => "5021.9408",
        "late-4" => "1021.9408",
        // The flow `visit` has no rates, so only the visits in euros count.
        "busy" => "1755",
        "quiet" => "5",
        other => panic!("no reading has the card {other}"),
    }
}

/// Waits until the windows have their recorded values with sums in euros, and no mark.
fn check_windows(node: &Node, recorded: &Json, flow: &str) {
    for reading in readings_of(recorded, flow) {
        let mut windows = reading["windows"].clone();
        for (name, value) in windows.as_object_mut().unwrap() {
            if name == "windows.spent" || name.starts_with("window_sum") {
                *value = spent_in_euros(reading).into();
            }
        }

        let expected = json!({ "windows": windows, "degraded": [] });
        eventually(|| differences(flow, &expected, &read_windows(node, reading)), Vec::is_empty);
    }
}

fn check_replays(node: &Node, recorded: &Json) {
    for name in ["payments", "checkouts"] {
        for item in recorded[name].as_array().unwrap() {
            let id = item["decision"]["decision_id"].as_str().unwrap();
            check_replay(node, id, RELEASE.evaluation);
        }
    }
}

/// Resolves a reopened case with the session that the release has opened.
fn check_reopened_case(node: &Node, recorded: &Json) {
    let cases = recorded["responses"]["/v1/cases"]["cases"].as_array().unwrap();
    let reopened = cases.iter().find(|case| !case["reopens"].is_null()).unwrap();

    let session = recorded["session"].as_str().unwrap();
    let headers = [("X-API-Key", session), ("Content-Type", "application/json")];
    for (verb, body) in [("take", "{}"), ("resolve", r#"{"reason":"legitimate"}"#)] {
        let path = format!("/v1/cases/{}:{verb}", reopened["id"]);
        let response = node.request("POST", &path, &headers, body.as_bytes());
        assert_eq!(response.status, 200, "{response:?}");
    }

    let path = format!("/v1/cases/{}", reopened["id"]);
    wait_for_response(node, &path, &json!({ "state": "resolved" }));
}

/// Checks that the promoted model decides as before, and that its watch can still take it back.
fn check_watch(node: &Node, recorded: &Json) {
    for checkout in recorded["checkouts"].as_array().unwrap() {
        let decision = decide(node, "checkout", &checkout["request"]["input"]);
        for field in ["outcome", "risk", "reasons"] {
            assert_eq!(differences(field, &checkout["decision"][field], &decision[field]), [""; 0]);
        }
    }

    let request = json!({ "request_id": "back", "why": "test" });
    let aborted = node.post(&format!("{WATCH}:abort"), &request);
    assert_eq!(aborted.status, 200, "{aborted:?}");
    wait_for_response(node, "/v1/objects/alias/risk", &json!({ "body": { "model": "onnx" } }));
}

#[test]
fn three_voters_migrate_to_equal_states_and_lose_nothing() {
    let temporary = TempDir::new().unwrap();
    let mut voters = Voters::unpack(temporary.path());
    voters.configure("");
    let recorded = &voters.recorded;

    let [first, second, third] = voters.start([1, 2, 3]);
    wait_for_equal_states(&[&first, &second, &third]);

    wait_for_responses(&first, &recorded["responses"]);
    check_replays(&second, recorded);
    check_migrated_objects(&third, recorded);
    check_lists(&third);
    check_rule_experiment(&second, recorded);
    check_windows(&third, recorded, "payment");

    check_reopened_case(&second, recorded);
    check_watch(&first, recorded);
    check_publication_of_draft(&third, recorded);
    wait_for_equal_states(&[&first, &second, &third]);
}

#[test]
fn a_voter_alone_serves_the_migration_and_stores_it_only_with_a_majority() {
    let temporary = TempDir::new().unwrap();
    let mut voters = Voters::unpack(temporary.path());
    voters.configure("");
    let recorded = &voters.recorded;

    let snapshots = voters.node_folder(3).join("state/raft/snapshots");
    let stored_snapshots = files_in(&snapshots);
    assert!(!stored_snapshots.is_empty());

    let [third] = voters.start([3]);
    assert_eq!(try_payment(&third, &json!({}))["stale"], true);
    check_migrated_objects(&third, recorded);
    check_lists(&third);

    let cluster = third.get("/v1/status").json()["cluster"].take();
    assert_eq!(differences("log", &recorded["log_of_node_3"], &cluster), [""; 0]);
    assert_eq!(cluster["version"], 13);
    assert!(files_in(&snapshots) == stored_snapshots, "the snapshots have changed");

    let [second] = voters.start([2]);
    wait_for_equal_states(&[&second, &third]);
    wait_for_response(&third, "/v1/status", &json!({ "stale": false }));
    eventually(|| files_in(&snapshots) == stored_snapshots, |is_unchanged| !is_unchanged);
    check_migrated_objects(&third, recorded);
}

#[test]
#[ignore = "long: three nodes, and needs valkey-server on the PATH"]
fn three_voters_keep_their_counts_in_valkey_and_go_on_counting() {
    let temporary = TempDir::new().unwrap();
    let mut voters = Voters::unpack(temporary.path());
    let valkey = start_valkey(&voters.folder);
    voters.configure(&valkey.settings());
    let dumped_keys = valkey.series_keys();

    let nodes = voters.start([1, 2, 3]);
    wait_for_equal_states(&nodes.each_ref());
    for node in &nodes {
        check_windows(node, &voters.recorded, "visit");
    }

    for reading in readings_of(&voters.recorded, "visit") {
        decide(&nodes[0], "visit", &reading["request"]["input"]);

        let expected = reading["windows"]["windows.visits"].as_u64().unwrap() + 1;
        let read_count = || read_windows(&nodes[1], reading)["windows"]["windows.visits"].take();
        eventually(read_count, |count| *count == expected);
    }

    // Nodes that ignored the dump could get equal values from their journals, under other keys.
    assert_eq!(valkey.series_keys(), dumped_keys);
}

#[test]
#[ignore = "long: restores the journals of three nodes"]
fn the_backup_of_three_voters_restores_all_their_work() {
    let temporary = TempDir::new().unwrap();
    let voters = Voters::unpack(temporary.path());
    let recorded = &voters.recorded;

    let node = RELEASE.restore_unpacked(&voters.folder, 0, &voters.archive_settings(), None);

    // A backup has no rows of a running experiment.
    let mut responses = recorded["responses"].clone();
    responses.as_object_mut().unwrap().remove("/v1/experiments/new-rule/results").unwrap();
    wait_for_responses(&node, &responses);

    check_replays(&node, recorded);
    check_migrated_objects(&node, recorded);
    check_lists(&node);
    check_rule_experiment(&node, recorded);
    check_reopened_case(&node, recorded);
    check_watch(&node, recorded);
}
