//! Tests that the state folder, the backup and the model folders of each release open whole.

use std::path::Path;

use serde_json::{Value as Json, json};
use tempfile::TempDir;

use super::support::{
    Release, check_replay, decide, differences, read_json, run, test_later_releases,
    wait_for_response,
};
use crate::process::{Node, eventually};

/// Maximum size of the fixtures, in bytes.
const FIXTURE_BYTES_MAX: u64 = 3 << 20;
/// The number of cards in the orders. Each card has three orders.
const CARDS: usize = 20;
const RUNNING_RESULT: &str = "/v1/experiments/stricter/results";
const STOPPED_RESULT: &str = "/v1/experiments/stopped/results";

test_later_releases!(
    the_fixtures_are_small,
    decisions_are_explained_and_replayed_with_their_outcomes,
    windows_go_on_counting,
    experiments_keep_their_results_and_go_on,
    a_rollout_keeps_its_evidence_and_its_split_and_goes_on,
    the_backup_restores_experiments_the_rollout_and_models,
    model_folders_give_the_same_outputs,
);

/// Returns the responses that the release gave before it stopped.
fn recorded_responses(release: &Release, folder: &Path) -> Json {
    release.unpack("responses.tar.gz", folder);
    read_json(&folder.join("responses.json"))
}

fn decisions_of<'a>(responses: &'a Json, flow: &str) -> Vec<&'a Json> {
    let decisions = responses["decisions"].as_array().unwrap();
    decisions.iter().filter(|item| item["flow"] == flow).collect()
}

/// Checks that each card keeps its arm in the running experiment, and that a new card is added.
fn check_arms(node: &Node, responses: &Json) {
    for order in &decisions_of(responses, "order")[..CARDS] {
        let decision = decide(node, "order", &order["input"]);
        let recorded = order["decision"]["exposures"].as_array().unwrap();
        let running: Vec<_> = recorded.iter().filter(|it| it["key"] == "stricter").collect();
        assert_eq!(running.len(), 1, "{order}");
        assert_eq!(differences("", &json!(running), &decision["exposures"]), [""; 0]);
    }
    decide(node, "order", &json!({ "card": "new", "amount": 1, "country": "DE" }));
    wait_for_response(node, RUNNING_RESULT, &json!({ "units": CARDS + 1 }));
}

/// Checks that each payment gets the same model and the same score as it did from the release.
fn check_payments(node: &Node, responses: &Json) {
    let payments = decisions_of(responses, "checkout");
    assert_eq!(payments.len(), 30);
    for payment in payments {
        let decision = decide(node, "checkout", &payment["input"]);
        for field in ["outcome", "risk", "reasons", "exposures", "degraded"] {
            assert_eq!(differences(field, &payment["decision"][field], &decision[field]), [""; 0]);
        }
    }
}

fn the_fixtures_are_small(release: &Release) {
    assert!(release.count_bytes() < FIXTURE_BYTES_MAX, "{} bytes", release.count_bytes());
}

fn decisions_are_explained_and_replayed_with_their_outcomes(release: &Release) {
    let folder = TempDir::new().unwrap();
    let responses = recorded_responses(release, folder.path());
    let node = release.start(folder.path());
    let records = responses["records"].as_object().unwrap();
    assert_eq!(records.len(), 90);
    for (path, record) in records {
        wait_for_response(&node, path, record);
        check_replay(
            &node,
            record["decision"]["decision_id"].as_str().unwrap(),
            release.evaluation,
        );
    }
}

fn windows_go_on_counting(release: &Release) {
    let folder = TempDir::new().unwrap();
    let responses = recorded_responses(release, folder.path());
    let node = release.start(folder.path());
    let mut orders = decisions_of(&responses, "order");
    orders.retain(|order| order["input"]["card"] == "card-0");
    let mut amount: i64 = orders.iter().map(|it| it["input"]["amount"].as_i64().unwrap()).sum();
    let mut countries: Vec<&Json> = orders.iter().map(|order| &order["input"]["country"]).collect();
    let last_country = countries[2];
    countries.sort_by_key(|country| country.as_str());
    countries.dedup();
    for count in [3, 4] {
        let input = json!({ "card": "card-0", "amount": 10, "country": last_country });
        let decision = decide(&node, "order", &input);
        let path = format!("/v1/decisions/{}", decision["decision_id"].as_str().unwrap());
        let windows = node.get(&path).json()["windows"].clone();
        let read = |name: &str| {
            let mut windows = windows.as_array().unwrap().iter();
            let window = windows.find(|window| window["name"].as_str().unwrap().contains(name));
            window.unwrap_or_else(|| panic!("{path} has no {name}"))["value"].clone()
        };
        let found = ["window_count", "window_sum", "window_distinct", "window_last", "frauds"];
        let expected = json!([count, amount, countries.len(), last_country, 1]);
        assert_eq!(json!(found.map(read)), expected, "{windows}");
        amount += 10;
    }
}

fn experiments_keep_their_results_and_go_on(release: &Release) {
    let folder = TempDir::new().unwrap();
    let responses = recorded_responses(release, folder.path());
    let node = release.start(folder.path());
    for path in [RUNNING_RESULT, STOPPED_RESULT] {
        let recorded = &responses["results"][path];
        let compare = || {
            // The default guardrails follow the metrics that the release knew.
            let mut result = node.get(path).json();
            if let Some(metrics) = result.get_mut("metrics").and_then(Json::as_array_mut) {
                metrics.truncate(recorded["metrics"].as_array().unwrap().len());
            }
            differences(path, recorded, &result)
        };
        eventually(compare, Vec::is_empty);
    }
    check_arms(&node, &responses);
}

fn a_rollout_keeps_its_evidence_and_its_split_and_goes_on(release: &Release) {
    let folder = TempDir::new().unwrap();
    let responses = recorded_responses(release, folder.path());
    let node = release.start(folder.path());
    wait_for_response(&node, "/v1/rollouts/trees", &responses["rollout"]);
    check_payments(&node, &responses);
    let forced = node.post("/v1/rollouts/trees:force", &json!({"request_id": "on", "why": "test"}));
    assert_eq!(forced.status, 200, "{forced:?}");
    wait_for_response(&node, "/v1/rollouts/trees", &json!({ "phase": "canary", "share": 50.0 }));
}

fn the_backup_restores_experiments_the_rollout_and_models(release: &Release) {
    let folder = TempDir::new().unwrap();
    let responses = recorded_responses(release, folder.path());
    let node = release.restore(folder.path(), 0);
    // A backup has checkpoints and no rows, so the running experiment begins at zero.
    wait_for_response(&node, STOPPED_RESULT, &responses["results"][STOPPED_RESULT]);
    wait_for_response(&node, RUNNING_RESULT, &json!({ "state": "running", "units": 0 }));
    check_arms(&node, &responses);
    let rollout = json!({ "phase": "canary", "share": 40.0, "nodes": [{ "ready": true }] });
    wait_for_response(&node, "/v1/rollouts/trees", &rollout);
    check_payments(&node, &responses);
}

/// Reads a CSV file without quoted cells as one object for each row.
fn read_rows(path: &Path) -> Json {
    let text = std::fs::read_to_string(path).unwrap();
    let mut lines = text.lines();
    let columns: Vec<&str> = lines.next().unwrap().split(',').collect();
    let parse = |cell: &str| cell.parse::<f64>().map_or_else(|_| json!(cell), Json::from);
    let read_row =
        |line: &str| -> Json { columns.iter().copied().zip(line.split(',').map(parse)).collect() };
    lines.map(read_row).collect()
}

fn model_folders_give_the_same_outputs(release: &Release) {
    let folder = TempDir::new().unwrap();
    release.unpack("models.tar.gz", folder.path());
    let models = folder.path().join("models");
    for name in "onnx tabular trees scorecard ensemble ngrams bag head encoder".split(' ') {
        let command = if name == "encoder" { "model embed --text note" } else { "predict" };
        let line = format!("{command} --model {name} --data rows.csv --out {name}.now.csv");
        run(&models, &line.split(' ').collect::<Vec<_>>());
        let recorded = read_rows(&models.join(format!("{name}.csv")));
        let found = read_rows(&models.join(format!("{name}.now.csv")));
        assert_eq!(recorded.as_array().unwrap().len(), 8, "{name}");
        assert_eq!(differences(name, &recorded, &found), [""; 0]);
    }
}

#[test]
fn only_an_added_field_is_no_difference() {
    let recorded = json!({ "a": [1, 0.5] });
    assert_eq!(differences("", &recorded, &json!({ "a": [1, 0.5], "b": 2 })), [""; 0]);
    for found in [json!({}), json!({"a": [1]}), json!({"a": [2, 0.5]}), json!({"a": [1, 0.51]})] {
        assert_eq!(differences("", &recorded, &found).len(), 1, "{found}");
    }
}
