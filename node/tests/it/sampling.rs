//! The command `train` on more rows than `--rows-max`, run as a process.

use std::fmt::Write;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value as Json;

/// Writes 12,000 rows. A tenth of those with the amount 1 is positive, and a hundredth of the others.
fn prepare() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let mut rows = "time,amount,fraud,word\n".to_owned();
    for row in 0..12_000 {
        let is_large = row % 4 == 0;
        let is_fraud = (row / 4) % if is_large { 10 } else { 100 } == 0;
        let word = if is_fraud { "bad" } else { "good" };
        let time = 1_770_000_000 + row;
        writeln!(rows, "{time},{},{},{word}", u8::from(is_large), u8::from(is_fraud)).unwrap();
    }
    fs::write(folder.path().join("rows.csv"), rows).unwrap();
    fs::write(folder.path().join("new.csv"), "amount\n1\n").unwrap();
    fs::create_dir_all(folder.path().join("own/flows")).unwrap();
    let flow = "flow: pay\nfields:\n  amount: { type: decimal }\n";
    fs::write(folder.path().join("own/flows/pay.yaml"), flow).unwrap();
    folder
}

fn run(folder: &Path, line: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
    command.args(line.split_whitespace()).current_dir(folder).output().unwrap()
}

const TRAIN: &str = "train --data rows.csv --time time --features amount --out model --json";

#[test]
fn probabilities_of_a_sample_hold_for_all_rows() {
    for options in [
        "--label fraud --history --catalogue own --flow pay",
        "--label word --network trees --calibration isotonic",
        "--label fraud --network scorecard",
    ] {
        let folder = prepare();
        let output = run(folder.path(), &format!("{TRAIN} --rows-max 2000 {options}"));
        assert!(output.status.success(), "{output:?}");
        let report: Json = serde_json::from_slice(&output.stdout).unwrap();
        assert!(report["report"]["train_rows"].as_u64().unwrap() < 2_000);
        let accuracy = report["report"]["validation"]["accuracy"].as_f64().unwrap();
        assert!(accuracy > 0.95, "{options}: {accuracy}");
        if options.contains("--history") {
            let count = |name: &str| report["history"][name].as_u64().unwrap();
            assert_eq!((count("positives"), count("used") + count("not_sampled")), (390, 12_000));
        }
        run(folder.path(), "predict --model model --data new.csv --out new.jsonl");
        let row = fs::read(folder.path().join("new.jsonl")).unwrap();
        let row: Json = serde_json::from_slice(&row).unwrap();
        let score = row["score"].as_f64().unwrap();
        assert!((0.06..0.14).contains(&score), "{options}: {row}");
    }
}

#[test]
fn a_refusal_names_the_limit_and_the_way_out() {
    let folder = prepare();
    for options in [
        "--label fraud --rows-max 500",
        "--label fraud --rows-max 500 --history --catalogue own --flow pay",
        "--label time --rows-max 2000",
        "--label fraud --rows-max 2000 --balanced",
    ] {
        let output = run(folder.path(), &format!("{TRAIN} {options}"));
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(!output.status.success(), "{options}");
        assert!(text.contains("--rows-max") && text.contains("raise it"), "{options}: {text}");
    }
}
