//! Encoders through the command line: import, embed, fine-tune and quantize.

use std::path::Path;
use std::process::Command;

use serde_json::Value as Json;

const FIXTURES: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../models/training/tests/fixtures/encoders");

/// Runs a command in a folder. The words `ENCODER` and `MODERN` stand for Hugging Face folders.
fn run(folder: &Path, arguments: &str, status: i32) -> Json {
    let expand = |word: &str| match word {
        "ENCODER" => format!("{FIXTURES}/bert_embedding"),
        "MODERN" => format!("{FIXTURES}/modernbert"),
        other => other.to_owned(),
    };
    let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
    command.args(arguments.split(' ').map(expand)).arg("--json");
    let output = command.current_dir(folder).env("XDG_CACHE_HOME", folder).output().unwrap();
    assert_eq!(output.status.code(), Some(status), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

fn write_rows(folder: &Path) {
    let rows = (0..80).map(|id| format!("win cash now {id},spam\nsee you at home {id},ham\n"));
    let rows = format!("text,kind\n{}", rows.collect::<String>());
    std::fs::write(folder.join("rows.csv"), rows).unwrap();
}

#[test]
fn embed_writes_the_vectors_of_pytorch_and_counts_long_texts() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let lines = std::fs::read_to_string(format!("{FIXTURES}/bert_embedding.jsonl")).unwrap();
    let references: Vec<Json> = lines.lines().map(|line| line.parse().unwrap()).collect();
    let texts = references.iter().map(|row| format!("{}\n", row["texts"][0]));
    std::fs::write(folder.join("in.csv"), format!("note\n{}", texts.collect::<String>())).unwrap();
    run(folder, "model import ENCODER --pooling max --out encoder", 0);
    let embed = "model embed --model encoder --data in.csv --text note --out";
    let report = run(folder, &format!("{embed} out.csv --device cpu"), 0);
    assert!(report["n"] == references.len() && report["truncated"] == 1, "{report}");
    let mut reader = csv::Reader::from_path(folder.join("out.csv")).unwrap();
    assert!(reader.headers().unwrap().iter().eq((0..32).map(|at| format!("e{at}"))));
    let vectors: Vec<Vec<f64>> = reader.deserialize().map(Result::unwrap).collect();
    assert_eq!(vectors.len(), references.len());
    for (vector, reference) in vectors.iter().zip(&references) {
        for (at, value) in vector.iter().enumerate() {
            assert!((value - reference["max"][at].as_f64().unwrap()).abs() < 1e-5);
        }
    }
    std::fs::write(folder.join("in.csv"), "note\n\"a\n\nb\"\n\nc\n\n").unwrap();
    assert_eq!(run(folder, &format!("{embed} out.csv"), 0)["n"], 3, "an empty line is a text");
    run(folder, &format!("{embed} in.csv"), 1);
    let refusal = run(folder, &format!("{embed} out.csv --device gpu:99"), 1);
    assert!(refusal["error"].as_str().unwrap().contains("choose `cpu`"), "{refusal}");
}

#[test]
fn a_fine_tuned_model_is_quantized_only_if_it_agrees() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    write_rows(folder);
    let train =
        "train --data rows.csv --label kind --text text --encoder ENCODER --fine-tune --out tuned";
    run(folder, train, 0);
    let report = run(folder, "model quantize --model tuned --calibration rows.csv --out int8", 0);
    for key in ["agreement", "accuracy_before", "accuracy_after"] {
        assert_eq!(report[key], 1.0, "{report}");
    }
    assert!(report["bytes_after"].as_u64() < report["bytes_before"].as_u64(), "{report}");
    assert!(report["speedup"].is_f64() && report["cosine_mean"].as_f64() > Some(0.99), "{report}");
    assert_eq!(run(folder, "eval --model int8 --data rows.csv --label kind", 0)["accuracy"], 1.0);

    // A vocabulary from other texts changes every vector.
    run(folder, "model import ENCODER --out encoder", 0);
    std::fs::write(folder.join("other.csv"), "text\nbread\n").unwrap();
    let prune = "model quantize --model encoder --calibration rows.csv --out small \
                 --prune-vocabulary other.csv";
    let refusal = run(folder, prune, 1);
    assert!(refusal["error"].as_str().unwrap().contains("below 0.99"), "{refusal}");
    assert!(!folder.join("small").exists());
    let accepted = run(folder, &format!("{prune} --accept-agreement 0"), 0);
    assert!(accepted["agreement"].as_f64() < Some(0.99), "{accepted}");
}

#[test]
fn modernbert_is_fine_tuned_in_burn_and_served_by_the_packed_engine() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    write_rows(folder);

    let data = "--data rows.csv --label kind";
    let tuning = "--encoder MODERN --fine-tune --learning-rate 0.001 --epochs 2";
    let trained = run(folder, &format!("train {data} --text text {tuning} --out tuned"), 0);

    let curve = &trained["report"]["curve"];
    let loss = |epoch: usize| curve[epoch]["validation_loss"].as_f64().unwrap();
    assert!(loss(1) < loss(0), "{curve}");
    assert_eq!(run(folder, &format!("eval {data} --model tuned"), 0)["accuracy"], 1.0);
}

#[cfg(feature = "gpu")]
#[test]
fn networks_train_and_encoders_run_on_the_gpu() {
    train_and_serve("gpu:0", "wgpu");
}

#[test]
fn networks_train_and_encoders_run_on_ndarray_if_the_build_has_it() {
    if cfg!(feature = "ndarray") {
        return train_and_serve("ndarray", "ndarray");
    }

    let folder = tempfile::tempdir().unwrap();
    write_rows(folder.path());
    let train = "train --data rows.csv --label kind --text text --device ndarray --out model";
    let refusal = run(folder.path(), train, 1);
    assert!(refusal["error"].as_str().unwrap().contains("`--features ndarray`"), "{refusal}");
}

fn train_and_serve(device: &str, engine: &str) {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    write_rows(folder);
    let data = format!("--data rows.csv --label kind --device {device}");
    for network in ["--encoder ENCODER --fine-tune --learning-rate 0.001", "--network cnn"] {
        let train = format!("train {data} --text text --epochs 2 --batch-size 32 --out model");
        let curve = &run(folder, &format!("{train} {network}"), 0)["report"]["curve"];
        assert_eq!(curve[1]["validation_accuracy"], 1.0, "{curve}");
        assert_eq!(run(folder, &format!("eval {data} --model model"), 0)["accuracy"], 1.0);
    }
    let tune = format!("train {data} --text text --encoder MODERN --fine-tune --out model");
    run(folder, &format!("{tune} --epochs 1"), 0);
    assert_eq!(run(folder, &format!("eval {data} --model model"), 0)["accuracy"], 1.0);

    run(folder, "model import ENCODER --out encoder", 0);
    let embed = "model embed --model encoder --data rows.csv --out out.csv --device";
    assert_eq!(run(folder, &format!("{embed} {device}"), 0)["engine"], engine);
}
