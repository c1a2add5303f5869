//! The examples of the pages on trees and scorecards, run as processes.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value as Json;

fn run(folder: &Path, line: &str) -> Output {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let words = line.split_whitespace();
    let words =
        words.map(|word| if word.starts_with("docs/") { root.join(word) } else { word.into() });
    let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
    command.args(words).arg("--json").current_dir(folder).output().unwrap()
}

/// Runs the commands of a page, and returns the document of the last one.
fn run_page(folder: &Path, page: &str) -> Json {
    let mut document = Json::Null;
    for line in page.replace("\\\n", "").lines().filter_map(|line| line.strip_prefix("verdict ")) {
        let output = run(folder, line);
        assert!(output.status.success(), "{line}: {output:?}");
        document = serde_json::from_slice(&output.stdout).unwrap();
    }
    document
}

#[test]
fn trees_learn_the_loans_and_options_that_cannot_apply_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let report = run_page(folder.path(), include_str!("../../../docs/internals/models/trees.md"));
    assert!(report["auc"].as_f64().unwrap() > 0.8, "{report}");
    for (options, fault) in [
        ("--derive", "does not use --derive"),
        ("--network trees --bins 4", "does not use --bins"),
        ("--network trees --leaves 1", "2 to 1024"),
        ("--network trees --monotone purpose=up", "not read as numbers"),
        ("--ensemble trees,bag --monotone amount=up", "--monotone"),
        ("--ensemble trees,bag --bins 4", "--bins"),
        ("--network scorecard --text purpose", "cannot read the text"),
        ("--network scorecard --calibration platt", "--calibration"),
    ] {
        let line =
            format!("train --data docs/examples/loans.csv --label result --out no {options}");
        let errors = String::from_utf8(run(folder.path(), &line).stderr).unwrap();
        assert!(errors.contains(fault) && !folder.path().join("no").exists(), "{line}: {errors}");
    }
}

#[test]
fn an_edit_of_the_scorecard_changes_its_scores() {
    let folder = tempfile::tempdir().unwrap();
    let report =
        run_page(folder.path(), include_str!("../../../docs/internals/models/scorecards.md"));
    assert!(report["auc"].as_f64().unwrap() > 0.8, "{report}");
    fs::write(folder.path().join("card/scorecard.csv"), "column,bin,points\n,base,600\n").unwrap();
    let line = "verdict eval --model card --data docs/examples/loans-new.csv --label result";
    assert_eq!(run_page(folder.path(), line)["auc"], 0.5);
}
