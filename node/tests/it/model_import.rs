//! Tests of `verdict model import`, and of the finding about models without verification.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value as Json, json};
use verdict_config::model::ModelObject;
use verdict_engines::ModelFiles;
use verdict_training::import::{ImportOptions, import};

use crate::gateway::World;

const FIXTURES: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../models/training/tests/fixtures/imports");

fn fixture(name: &str) -> Vec<u8> {
    fs::read(Path::new(FIXTURES).join(name)).unwrap()
}

#[track_caller]
fn run(folder: &Path, arguments: &str, status: i32) -> Json {
    let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
    let output =
        command.current_dir(folder).args(arguments.split(' ')).arg("--json").output().unwrap();
    assert_eq!(output.status.code(), Some(status), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Creates a folder of links, with a circle and a file that is too large to read.
fn write_snapshot(folder: &Path) {
    fs::create_dir(folder).unwrap();
    for name in ["MLmodel", "model.onnx"] {
        let original = Path::new(FIXTURES).join("mlflow_onnx").join(name);
        std::os::unix::fs::symlink(original, folder.join(name)).unwrap();
    }
    std::os::unix::fs::symlink(".", folder.join("circle")).unwrap();
    fs::File::create(folder.join("pytorch_model.bin")).unwrap().set_len(5 << 30).unwrap();
}

/// Writes the first row of the fixtures, with the score of ONNX Runtime plus an error.
fn write_golden(path: &Path, error: f64) {
    let [rows, scores] =
        ["rows.csv", "scores.csv"].map(|it| String::from_utf8(fixture(it)).unwrap());
    let [rows, scores] = [&rows, &scores].map(|text| text.lines().collect::<Vec<_>>());
    let column = scores[0].split(',').position(|name| name == "mlflow_onnx").unwrap();
    let score: f64 = scores[1].split(',').nth(column).unwrap().parse().unwrap();
    fs::write(path, format!("{},score\n{},{}\n", rows[0], rows[1], score + error)).unwrap();
}

#[test]
fn only_golden_rows_that_match_end_the_finding() {
    let folder = tempfile::tempdir().unwrap();
    let here = folder.path();
    write_snapshot(&here.join("snapshot"));
    let plain = "model import snapshot --out catalogue/models/risk --labels good,bad";
    let verified = format!("{plain} --golden golden.csv --reference golden.csv");

    write_golden(&here.join("golden.csv"), 2e-5);
    assert!(run(here, &verified, 1)["error"].to_string().contains("1 of 1 golden rows differ"));
    assert!(!here.join("catalogue").exists());

    let imported = run(here, plain, 0);
    assert_eq!(
        (&imported["verified"], &imported["positive_label"]),
        (&json!(false), &json!("bad"))
    );
    assert!(imported["notes"].to_string().contains("not read: circle/"), "{imported}");
    assert_eq!(run(here, "check catalogue", 0)["findings"][0]["kind"], "model_unverified");

    write_golden(&here.join("golden.csv"), 0.0);
    assert_eq!(run(here, &verified, 0)["verified"], true);
    assert_eq!(run(here, "check catalogue", 0)["findings"], json!([]));
    assert_eq!(fs::read_dir(here.join("catalogue/models")).unwrap().count(), 1);

    // An import replaces a model, but deletes nothing else.
    fs::write(here.join("catalogue/models/risk/approval.txt"), "signed").unwrap();
    assert!(run(here, plain, 1)["error"].to_string().contains("approval.txt"));
    run(here, "model import snapshot --out snapshot", 1);
}

#[test]
fn golden_and_reference_rows_may_be_any_table() {
    let folder = tempfile::tempdir().unwrap();
    let here = folder.path();
    fs::write(here.join("model.onnx"), fixture("options/onnx_nan/model.onnx")).unwrap();
    let golden = String::from_utf8(fixture("options/onnx_nan/golden.csv")).unwrap();
    let german = golden.replace(',', ";").replace('.', ",");
    fs::write(here.join("german.csv"), format!("Scores of March\n\n{german}")).unwrap();
    let row = json!({ "amount": 0.5, "age": 0.25, "job": "clerk" });
    fs::write(here.join("rows.jsonl"), format!("{row}\n{row}\n")).unwrap();
    let plain = "model import model.onnx --out risk --decimal comma";
    assert!(run(here, plain, 1)["error"].to_string().contains("need --golden"));
    assert_eq!(run(here, &format!("{plain} --golden german.csv"), 0)["golden"]["rows"], 30);
    run(here, "model import model.onnx --out risk --reference rows.jsonl", 0);
    let manifest = fs::read(here.join("risk/model.json")).unwrap();
    assert_eq!(serde_json::from_slice::<Json>(&manifest).unwrap()["reference_profile"]["rows"], 2);
}

#[test]
fn check_names_a_folder_that_a_new_import_would_score_otherwise() {
    let folder = tempfile::tempdir().unwrap();
    let here = folder.path();
    for name in ["model.onnx", "golden.csv"] {
        fs::write(here.join(name), fixture(&format!("options/onnx_nan/{name}"))).unwrap();
    }
    run(here, "model import model.onnx --out catalogue/models/risk --golden golden.csv", 0);
    assert_eq!(run(here, "check catalogue", 0)["findings"], json!([]));
    let path = here.join("catalogue/models/risk/onnx.json");
    fs::write(&path, fs::read_to_string(&path).unwrap().replace("true", "false")).unwrap();
    assert_eq!(run(here, "check catalogue", 0)["findings"][0]["kind"], "model_outdated");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_activation_of_an_unverified_model_has_a_finding() {
    let graph = ModelFiles::from([("model.onnx".to_owned(), fixture("mlp_2.onnx"))]);
    let files = import(&graph, &ImportOptions::default()).unwrap().model.to_files();
    let model = json!(ModelObject::describe(&files).unwrap());
    let world = World::start(|_| {}).await;
    world.handle.models().stage_model(files).await.unwrap();
    for (kind, name, body) in
        [("model", "risk", model), ("alias", "live", json!({ "model": "risk" }))]
    {
        let change = json!({ "kind": kind, "name": name, "op": "put", "body": body });
        let set = json!({ "request_id": name, "why": "a test", "changes": [change] });
        let reply = world.post("/v1/changes", set).await;
        assert_eq!(reply.json()["findings"][0]["finding"], "model_unverified", "{reply:?}");
    }
}
