//! Heads, levels and ensembles, through the command line.

use std::path::Path;
use std::process::Command;

use serde_json::{Value as Json, json};

const ENCODER: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../models/training/tests/fixtures/encoders/bert_embedding"
);

/// Runs a command on `rows.csv`, and returns its JSON or its error.
fn run(folder: &Path, arguments: &str) -> Result<Json, String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
    command.args(arguments.split(' ').map(|word| if word == "ENCODER" { ENCODER } else { word }));
    let output =
        command.args(["--data", "rows.csv", "--json"]).current_dir(folder).output().unwrap();
    match output.status.success() {
        true => Ok(serde_json::from_slice(&output.stdout).unwrap()),
        false => Err(format!("{output:?}")),
    }
}

fn assert_warns(folder: &Path, line: &str, text: &str) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
    let output = command.args(line.split(' ')).current_dir(folder).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains(text), "{output:?}");
}

fn write_rows() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let kinds = ["bread,11,food", "coffee cakes,12,food", "casino,21,play", "lazy dog,other,"];
    let rows = (0..240).map(|row| format!("{} {}\n", row / 4, kinds[row % 4]));
    let text = format!("text,code,sector\n{}", rows.collect::<String>());
    std::fs::write(folder.path().join("rows.csv"), text).unwrap();
    folder
}

#[test]
fn a_head_reports_levels_rows_out_of_scope_and_neighbours() {
    let folder = write_rows();
    let run = |arguments: &str| run(folder.path(), arguments).unwrap();
    let train = "train --label code --text text --features all --encoder ENCODER --neighbours \
                 --level sector=sector --outlier-label other --cache-dir cache --out head";
    let (first, second) = (run(train), run(train));
    assert_eq!(first["columns"], json!([{ "name": "text", "kind": "text" }]));
    assert_eq!(first["report"]["tables"][0]["rows"], json!([["240", "0"]]));
    assert_eq!(second["report"]["tables"][0]["rows"], json!([["0", "240"]]));

    let report = run("eval --model head --label code");
    assert_eq!(report["scope"]["in_scope_accuracy"], 1.0);
    assert_eq!(report["scope"]["out_of_scope_recall"], 1.0);
    assert_eq!(report["levels"][0]["accuracy"], 0.75);

    let line = "eval --model head --label code --data rows.csv --target-accuracy 0.7";
    assert_warns(folder.path(), line, "trained on these rows");

    run("predict --model head --neighbours 1 --out scored.jsonl");
    let scored = std::fs::read_to_string(folder.path().join("scored.jsonl")).unwrap();
    let rows: Vec<Json> = scored.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(rows[2]["predicted_sector"], "play");
    assert_eq!(rows[2]["neighbour_1"], "21: 0 casino (similarity 1.00)");
    assert!(rows[2]["out_of_distribution"] == false && rows[3]["out_of_distribution"] == true);
}

#[test]
fn an_ensemble_of_a_folder_and_a_network_needs_no_other_folder() {
    let folder = write_rows();
    let run = |arguments: &str| run(folder.path(), arguments);
    let train = |more: &str| run(&format!("train --label code --text text --cache-mb 0 {more}"));
    train("--encoder ENCODER --out head").unwrap();
    for (arguments, expected) in [
        ("--ensemble head,bag --out head", "would overwrite head"),
        ("--ensemble head,baag --out both", "`baag` of --ensemble is no folder"),
        ("--ensemble head,bag --encoder ENCODER --out both", "--encoder"),
    ] {
        let error = train(arguments).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    train("--ensemble head,bag --epochs 2 --folds 2 --ensemble-method stacking --out both")
        .unwrap();
    std::fs::remove_dir_all(folder.path().join("head")).unwrap();
    assert_eq!(run("eval --model both --label code").unwrap()["accuracy"], 1.0);
}

#[test]
fn a_graph_with_a_prefix_carries_heads_from_labels_and_from_titles() {
    let folder = write_rows();
    let run = |arguments: &str| run(folder.path(), arguments);
    let graphs = Path::new(ENCODER).join("../../imports/encoders");
    std::fs::create_dir(folder.path().join("graph")).unwrap();
    for name in ["embedding.onnx", "tokenizer.json"] {
        std::fs::copy(graphs.join(name), folder.path().join("graph").join(name)).unwrap();
    }
    let titles = "number,title\n11,bread\n12,coffee\n21,casino\n31,card payment\n";
    std::fs::write(folder.path().join("titles.csv"), titles).unwrap();

    let train =
        "train --label code --text text --encoder graph --prefix query: --cache-mb 0 --out head";
    run(train).unwrap();
    assert_eq!(run("eval --model head --label code").unwrap()["accuracy"], 1.0);
    let binding = std::fs::read_to_string(folder.path().join("head/encoder/onnx.json")).unwrap();
    assert!(binding.contains("query:"), "{binding}");
    assert!(run(&format!("{train} --fine-tune")).unwrap_err().contains("an ONNX graph"));

    let trained = run(&format!("{train} --from-titles titles.csv")).unwrap();
    assert_eq!(trained["labels"], json!(["11", "12", "21", "31"]));
    assert!(trained["notes"].to_string().contains("60 of 240 rows"), "{trained}");
    assert_eq!(run("eval --model head --label code").unwrap()["accuracy"], 0.75);
}

#[test]
fn commands_without_a_node_say_that_a_target_accuracy_has_no_threshold() {
    let folder = write_rows();
    let flow = json!({ "flow": "apply", "review": { "queue": "desk" },
        "fields": { "text": { "type": "string" } },
        "classify": { "scheme": "trade", "model": "trade", "accuracy": { "target": 0.9 } },
        "tests": [{ "input": { "text": "1 bread" }, "expect": { "outcome": "approve" } }] });
    for (name, value) in
        [("flows/apply.yaml", flow), ("queues/desk.yaml", json!({ "queue": "desk" }))]
    {
        let path = folder.path().join("shop").join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, value.to_string()).unwrap();
    }
    run(folder.path(), "train --label code --text text --network bag --out shop/models/trade")
        .unwrap();

    for line in ["test shop", "decide --catalogue shop --flow apply --data rows.csv --out out.csv"]
    {
        assert_warns(folder.path(), line, "`classify.accuracy`");
    }
}
