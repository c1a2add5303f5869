//! Tests of `verdict train` and `verdict model card` as processes.

use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use serde_json::Value as Json;

const TRAIN: &str = "train --data loans.csv --label result";

fn folder() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("loans.csv"), include_str!("../../../docs/examples/loans.csv"))
        .unwrap();
    folder
}

fn start(folder: &Path, line: &str) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
    command.args(line.split(' ')).arg("--json").current_dir(folder);
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// Returns the document and the standard error of a process.
fn finish(child: Child, succeeds: bool) -> (Json, String) {
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.success(), succeeds, "{output:?}");
    (serde_json::from_slice(&output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap())
}

fn run(folder: &Path, line: &str) -> Json {
    finish(start(folder, line), true).0
}

fn check_refused(folder: &Path, line: &str, part: &str) {
    let (_, errors) = finish(start(folder, line), false);
    assert!(errors.contains(part), "{line}: {errors}");
}

/// Waits until a running training has this many complete entries in its checkpoint folder.
fn await_entries(child: &mut Child, checkpoints: &Path, count: usize) {
    let is_complete = |entry: &fs::DirEntry| !entry.file_name().to_string_lossy().starts_with('.');
    while !fs::read_dir(checkpoints)
        .is_ok_and(|all| all.flatten().filter(is_complete).count() >= count)
    {
        assert!(child.try_wait().unwrap().is_none());
        std::thread::yield_now();
    }
}

#[test]
fn a_killed_training_resumes_to_the_same_folder() {
    let folder = folder();
    let (here, checkpoints) = (folder.path(), folder.path().join(".m.checkpoint"));
    let whole = run(here, &format!("{TRAIN} --epochs 3 --out whole/m"));
    // A card that is a pipe without a reader keeps the process from ending before the kill.
    assert!(Command::new("mkfifo").arg(here.join("pipe")).status().unwrap().success());
    let line = format!("{TRAIN} --epochs 3 --out m --resume");
    let mut child = start(here, &format!("{line} --card pipe"));
    await_entries(&mut child, &checkpoints, 2);
    let second = start(here, &line).wait_with_output().unwrap();
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(String::from_utf8_lossy(&second.stderr).contains("another training"));
    check_refused(here, &format!("{line} --seed 2"), "other options");
    check_refused(here, &format!("{line} --features amount"), "other columns");
    fs::write(here.join("new.csv"), include_str!("../../../docs/examples/loans-new.csv")).unwrap();
    check_refused(here, &line.replace("loans", "new"), "other data");
    let (resumed, errors) = finish(start(here, &line), true);
    assert!(errors.contains("Resuming") && !errors.contains("repeated"), "{errors}");
    assert_eq!(resumed["content_hash"], whole["content_hash"]);
    assert!(!checkpoints.exists());
}

#[test]
fn ctrl_c_leaves_a_checkpoint_and_no_model() {
    let folder = folder();
    let (here, checkpoints) = (folder.path(), folder.path().join(".m.checkpoint"));
    let mut child = start(here, &format!("{TRAIN} --epochs 1000 --patience 1000 --out m"));
    await_entries(&mut child, &checkpoints, 0);
    assert!(
        Command::new("kill").args(["-INT", &child.id().to_string()]).status().unwrap().success()
    );
    assert!(finish(child, false).1.contains("--resume"));
    assert_eq!(fs::read_dir(checkpoints).unwrap().count(), 2);
    assert!(!here.join("m").exists());
}

#[test]
fn a_model_gets_a_calibration_a_threshold_and_a_card() {
    let folder = folder();
    let here = folder.path();
    let read = |name: &str| fs::read_to_string(here.join(name)).unwrap();
    let line = format!("{TRAIN} --epochs 3 --out m --calibration");
    assert_eq!(
        run(here, &format!("{line} platt --card full.html"))["calibration"]["method"],
        "platt"
    );
    let measured =
        run(here, "eval --model m --data loans.csv --label result --target-accuracy 0.8");
    assert!(measured["abstention"]["target"]["accuracy"].as_f64().unwrap() >= 0.8);
    run(here, "model card m --out again.html");
    assert_eq!(read("again.html"), read("m/card.html"));
    assert!(read("full.html").contains("amount: ") && !read("again.html").contains("amount: "));
    let with_rows = "model card m --data loans.csv --label result --out";
    let card = run(here, &format!("{with_rows} new.html"));
    assert_eq!(card["metrics"]["auc"], measured["auc"]);
    assert!(read("new.html").contains("trained on these rows"));
    check_refused(here, &format!("{with_rows} ./m/rows.html"), "goes to every node");
    fs::write(here.join("m/NOTES"), "mine").unwrap();
    run(here, &format!("{line} none"));
    assert!(!here.join("m/calibration.json").exists() && here.join("m/NOTES").exists());
}

#[test]
fn options_that_the_network_does_not_use_are_refused() {
    let folder = folder();
    for (network, option, value) in [
        ("bag", "--minutes", "1"),
        ("trees", "--batch-size", "8"),
        ("trees", "--schedule", "cosine"),
        ("scorecard", "--calibration", "platt"),
        ("scorecard", "--epochs", "3"),
        ("forest", "--class-weight", "repaid=2"),
        ("forest", "--time", "amount"),
        ("forest", "--target-accuracy", "0.9"),
        ("auto", "--tokens", "16"),
    ] {
        check_refused(
            folder.path(),
            &format!("{TRAIN} --out m --network {network} {option} {value}"),
            option,
        );
    }
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
}

#[test]
fn the_cache_stays_within_its_size_and_survives_corruption() {
    let folder = folder();
    let (here, cache) = (folder.path(), folder.path().join("cache"));
    let encoder = "../models/training/tests/fixtures/encoders/bert_embedding";
    std::os::unix::fs::symlink(Path::new(env!("CARGO_MANIFEST_DIR")).join(encoder), here.join("e"))
        .unwrap();
    let rows: String = (0..80).map(|row| format!("shop {row},{}\n", row % 2)).collect();
    fs::write(here.join("loans.csv"), format!("text,result\n{rows}")).unwrap();
    fs::create_dir(&cache).unwrap();
    for name in ["old.verdict-entry", "foreign"] {
        let file = fs::File::create(cache.join(name)).unwrap();
        file.set_len(999_999).unwrap();
        let long_ago = std::time::UNIX_EPOCH;
        file.set_times(fs::FileTimes::new().set_accessed(long_ago).set_modified(long_ago)).unwrap();
    }
    let line = format!(
        "{TRAIN} --text text --encoder e --epochs 1 --out m --cache-dir cache --cache-mb 1"
    );
    let first = run(here, &line);
    assert!(!cache.join("old.verdict-entry").exists() && cache.join("foreign").exists());
    for entry in fs::read_dir(&cache).unwrap() {
        fs::write(entry.unwrap().path(), [7; 99]).unwrap();
    }
    let second = run(here, &line);
    assert!(second["notes"].to_string().contains("corrupted"));
    assert_eq!(second["content_hash"], first["content_hash"]);
}

#[test]
fn eval_measures_a_rare_label_and_warns_of_another_unit() {
    let folder = tempfile::tempdir().unwrap();
    let here = folder.path();
    let write = |name: &str, unit: &str, more: &str| {
        let row = |at: u32| format!("{}{unit},{at},{}\n", 1 + at % 25, u8::from(at % 25 == 24));
        let rows: String = (0..1_000).map(row).collect();
        fs::write(here.join(name), format!("rate,paid,fraud\n{rows}{more}")).unwrap();
    };
    write("percent.csv", " %", "");
    write("tail.csv", " %", "900 %,10,1\n");
    write("plain.csv", "", "");
    run(
        here,
        "train --data percent.csv --label fraud --features rate,paid --network trees --out m",
    );
    let eval = |file: &str, options: &str| {
        finish(start(here, &format!("eval --model m --label fraud --data {file}{options}")), true)
    };
    let (found, errors) = eval("percent.csv", " --threshold 0 --top 80 --amount paid");
    assert!(!errors.contains("outside"), "{errors}");
    for (name, expected) in [
        ("average_precision", 1.0),
        ("recall", 1.0),
        ("precision_at_k", 0.5),
        ("amount_caught", 20_460.0),
        ("amount_missed", 0.0),
    ] {
        assert!((found[name].as_f64().unwrap() - expected).abs() < 1e-9, "{name}: {found}");
    }
    let mixed = "rate,paid,currency,fraud\n25 %,10,EUR,1\n25 %,3000,JPY,1\n1 %,5,EUR,0\n";
    fs::write(here.join("mixed.csv"), mixed).unwrap();
    let (found, errors) = eval("mixed.csv", " --amount paid");
    assert!(found["amount_caught"].is_null() && errors.contains("several currencies"), "{errors}");
    let (found, errors) = eval("tail.csv", "");
    assert!(found["numbers_outside"]["rate"] == 1 && !errors.contains("the unit"), "{errors}");
    let (_, errors) = eval("plain.csv", "");
    let warning = "warning: 1000 of 1000 numbers in `rate` are far outside the range that the model \
                   has learnt (0.01 to 0.25), such as 1.";
    assert!(errors.contains(warning), "{errors}");
}
