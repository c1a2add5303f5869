//! Tests of imports against the outputs of ONNX Runtime, PyTorch and the libraries of trees.
//! `scripts/fixtures/imports.py` writes the fixtures.

use std::path::{Path, PathBuf};

use serde_json::{Value as Json, json};
use verdict_config::csv::{CsvOptions, CsvText, read_csv};
use verdict_config::model::{ColumnKind, ModelValue};
use verdict_engines::{Dataset, Lane, ModelFiles, NeuralError};
use verdict_stats::random::SeededRandom;
use verdict_training::import::{ImportOptions, ImportTask, Imported, import, needed_files};

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/imports").join(name)
}

fn text(name: &str) -> String {
    std::fs::read_to_string(path(name)).unwrap()
}

/// Reads a file or a folder.
pub fn files(name: &str) -> ModelFiles {
    let paths = match std::fs::read_dir(path(name)) {
        Ok(entries) => entries.map(|entry| entry.unwrap().path()).collect(),
        Err(_) => vec![path(name)],
    };
    let name = |path: &Path| path.file_name().unwrap().to_str().unwrap().to_owned();
    paths.iter().map(|path| (name(path), std::fs::read(path).unwrap())).collect()
}

fn mapped(mapping: Json) -> ImportOptions {
    ImportOptions { columns: serde_json::from_value(mapping).unwrap(), ..ImportOptions::default() }
}

fn options(name: &str) -> ImportOptions {
    let mapping = mapped(match name {
        "gaps.onnx" => json!({ "inputs": { "X": ["gaps", "b"] } }),
        "named.onnx" => json!({ "columns": ["code", "b", "home.city", "channel", "gaps"] }),
        "text.onnx" => json!({ "columns": ["text"] }),
        _ if name.starts_with("mlflow") => json!({}),
        _ => json!({ "columns": ["a", "b", "c", "d"] }),
    });
    // This graph does not show that its output is a logit.
    let task = (name == "convolution.onnx").then_some(ImportTask::Classification);
    ImportOptions { task, ..mapping }
}

pub fn open(name: &str) -> Imported {
    import(&files(name), &options(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

fn model_names() -> Vec<String> {
    text("scores.csv").lines().next().unwrap().split(',').map(str::to_owned).collect()
}

/// Returns the rows with the original's scores.
pub fn golden(name: &str) -> String {
    let column = model_names().iter().position(|other| other == name).unwrap();
    let (rows, scores) = (text("rows.csv"), text("scores.csv"));
    let scores = scores.lines().map(|line| line.split(',').nth(column).unwrap());
    let lines = rows.lines().zip(scores).map(|(row, score)| format!("{row},{score}"));
    lines.collect::<Vec<_>>().join("\n").replace(name, "score")
}

pub fn table(csv: &[u8]) -> CsvText {
    read_csv(csv, &CsvOptions::default()).unwrap()
}

fn verify(imported: &mut Imported, csv: &str) -> Result<usize, NeuralError> {
    imported.verify(&table(csv.as_bytes()), &mut |_, _| ()).map(|report| report.rows)
}

#[track_caller]
pub fn assert_refused<T>(result: Result<T, NeuralError>, expected: &str) {
    let Err(error) = result else { panic!("no error with {expected:?}") };
    assert!(error.to_string().contains(expected), "{error}");
}

#[test]
fn models_equal_their_originals_in_any_batch() {
    let mut failures = Vec::new();
    for name in model_names() {
        let result = import(&files(&name), &options(&name)).and_then(|mut imported| {
            assert_eq!(imported.model.manifest().verified, Some(false));
            assert_eq!(verify(&mut imported, &golden(&name))?, 24);
            let (model, manifest) = (&imported.model, imported.model.manifest());
            assert_eq!((manifest.verified, model.lane()), (Some(true), Lane::Small));
            let labels = if name.contains("_3") { "high low mid" } else { "0 1" };
            assert_eq!(manifest.labels.join(" "), labels, "{name}");
            let rows = Dataset::for_model(golden(&name).as_bytes(), manifest, None).unwrap().rows;
            assert_eq!(model.predict(&rows)?[7..8], model.predict(&rows[7..8])?);
            Ok(())
        });
        failures.extend(result.err().map(|error| format!("{name}: {error}")));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn graphs_of_encoders_equal_pytorch() {
    for (name, task) in [("pair", Some(ImportTask::Pair)), ("embedding", None)] {
        let mut folder = files(&format!("encoders/{name}.onnx"));
        let options = ImportOptions { task, ..ImportOptions::default() };
        assert_refused(import(&folder, &options), "put its tokenizer.json beside it");
        folder.extend(files("encoders/tokenizer.json"));
        let mut too_long = ImportOptions { task, ..ImportOptions::default() };
        too_long.encoder.max_tokens = Some(512);
        assert_refused(import(&folder, &too_long), "give a lower --max-tokens");
        let mut imported = import(&folder, &options).unwrap();
        let golden = text("encoders/golden.csv");
        assert_eq!(verify(&mut imported, &golden), Ok(6));
        assert_eq!(imported.model.lane(), Lane::Encoder);
        for (words, is_cut) in [(2, false), (10_000, true)] {
            let columns = imported.model.manifest().columns.len();
            let row = vec![ModelValue::Text("win ".repeat(words)); columns];
            assert_eq!(imported.model.prepare(&row).unwrap().is_cut(), is_cut);
        }
        let short = golden.replace("e7", "x").replace("score", "y");
        assert_refused(verify(&mut imported, &short), "it has 7 values");
    }
}

#[test]
fn golden_rows_detect_swapped_columns() {
    let name = "logistic_2.onnx";
    let swapped = mapped(json!({ "columns": ["b", "a", "c", "d"] }));
    let mut imported = import(&files(name), &swapped).unwrap();
    assert_refused(verify(&mut imported, &golden(name)), "of 24 golden rows differ");
    assert_refused(verify(&mut imported, &text("rows.csv")), "`score`");
    assert_refused(verify(&mut imported, "a,b,c,d,score\n"), "no rows");
    assert_refused(verify(&mut imported, "a,b,c,d,score\n1,2,3,4,nan"), "row 1: an expected value");
    assert_eq!(imported.model.manifest().verified, Some(false));
}

#[test]
fn options_must_fit_the_signature() {
    let default = ImportOptions::default;
    for (options, expected) in [
        (mapped(json!({ "columns": ["a", "b"] })), "takes 4 columns, but 2"),
        (mapped(json!({ "columns": ["a", "b", "c", "a"] })), "`a` twice"),
        (mapped(json!({ "inputs": { "X": ["a"] } })), "takes 4 columns, but 1"),
        (mapped(json!({ "inputs": { "Y": ["a"] } })), "the graph has X"),
        (mapped(json!({ "categories": { "z": ["a"] } })), "`z`, which is no input"),
        (ImportOptions { labels: vec!["one".into()], ..default() }, "2 classes"),
        (ImportOptions { positive_label: Some("bad".into()), ..default() }, "`0` or `1`"),
        (ImportOptions { task: Some(ImportTask::Pair), ..default() }, "needs an encoder"),
    ] {
        assert_refused(import(&files("logistic_2.onnx"), &options), expected);
    }
}

#[test]
fn categories_become_their_codes_and_missing_values_get_no_invented_score() {
    let options = mapped(json!({ "categories": { "X_0": ["low", "high"] } }));
    let coded = import(&files("mlp_2.onnx"), &options).unwrap().model;
    assert_eq!(coded.manifest().columns[0].kind, ColumnKind::Category);
    let row = |first| [[vec![first], vec![ModelValue::Number(0.5); 3]].concat()];
    let plain = open("mlp_2.onnx").model.predict(&row(ModelValue::Number(1.0))).unwrap();
    assert_eq!(coded.predict(&row(ModelValue::Text("high".into()))).unwrap(), plain);
    for name in ["mlp_2.onnx", "logistic_3.onnx", "convolution.onnx", "bayes_2.onnx"] {
        assert_refused(open(name).model.predict(&row(ModelValue::Missing)), "`a` has no value");
    }
}

#[test]
fn a_graph_knows_the_categories_of_columns_that_it_joins_and_imputes() {
    let model = open("named.onnx").model;
    let row = |city: &str, channel: &str| -> Vec<ModelValue> {
        let cells = model.manifest().columns.iter().map(|column| match column.name.as_str() {
            "home.city" => ModelValue::Text(city.into()),
            "channel" => ModelValue::Text(channel.into()),
            _ => ModelValue::Number(1.0),
        });
        cells.collect()
    };
    let scores = model.predict(&[row("Oslo", "web"), row(" Oslo", "web ")]).unwrap();
    assert_eq!(scores[0], scores[1]);
    assert_eq!(model.unknown_categories(&row(" Oslo", "web")).count(), 0);
    let swapped = row("web", "Oslo");
    assert_eq!(Vec::from_iter(model.unknown_categories(&swapped)), [(2, "web"), (3, "Oslo")]);
}

#[test]
fn a_category_with_a_code_has_it_in_every_spelling() {
    let options = mapped(json!({ "categories": { "X_0": ["True", "3"] } }));
    let model = import(&files("mlp_2.onnx"), &options).unwrap().model;
    let row = |text: &str| {
        [vec![ModelValue::Text(text.into())], vec![ModelValue::Number(0.5); 3]].concat()
    };
    let scores = |texts: [&str; 2]| model.predict(&texts.map(row)).unwrap();
    assert_eq!(scores(["true", "3.0"]), scores(["True", "3"]));
    assert_eq!(model.unknown_categories(&row("4")).count(), 1);
}

#[test]
fn explanations_name_words_and_unusual_columns() {
    let row = vec![ModelValue::Text("see the prize now".into())];
    let parts = open("text.onnx").model.explain(&row, 1, 1).unwrap();
    assert_eq!((parts[0].feature.as_str(), parts[0].span), ("prize", Some([8, 13])));
    let mut imported = open("logistic_2.onnx");
    imported.set_reference(&table(b"a,b,c,d\n-1,0,0,0\n0,1,2,3\n1,9,9,9")).unwrap();
    let row = [2.0, 1.0, 2.0, 3.0].map(ModelValue::Number).to_vec();
    let parts = imported.model.explain(&row, 1, 4).unwrap();
    assert!(matches!(&parts[..], [part] if part.column == "a" && part.value > 0.0), "{parts:?}");
}

#[test]
fn hostile_graphs_are_refused_before_they_take_memory() {
    for (name, bytes) in files("hostile") {
        let options =
            ImportOptions { task: Some(ImportTask::Classification), ..ImportOptions::default() };
        let result = import(&ModelFiles::from([(name.clone(), bytes)]), &options);
        match name.as_str() {
            "by_row.onnx" => {
                let row = vec![ModelValue::Number(1e6)];
                assert_refused(result.unwrap().model.predict(&[row]), "asks for the memory");
            }
            "external.onnx" => assert_refused(result, "external data"),
            "loop.onnx" => assert_refused(result, "without Loop"),
            "circle.onnx" => assert_refused(result, "earlier node"),
            "slow.onnx" => assert_refused(result, "operations for a row"),
            _ => assert_refused(result, "asks for the memory"),
        }
    }
}

#[test]
fn pickles_are_refused_with_advice_whatever_their_name() {
    let pickled = b"flavors:\n  sklearn:\n    pickled_model: model.pkl\n";
    for (name, bytes) in
        [("model.onnx", &b"\x80\x04\x95"[..]), ("m.joblib", b"x"), ("MLmodel", pickled)]
    {
        let files = ModelFiles::from([(name.to_owned(), bytes.to_vec())]);
        assert_refused(import(&files, &ImportOptions::default()), "skl2onnx.to_onnx");
    }
    let names = ["config.json", "vocab.txt", "pytorch_model.bin", "model.safetensors"];
    assert_refused(needed_files(&names[..3]), "save_pretrained");
    assert_eq!(needed_files(&names).unwrap(), ["config.json", "model.safetensors"]);
}

#[test]
fn an_mlflow_description_must_fit_its_model() {
    for (before, after, expected) in [
        ("data: model.onnx", "data: ../model.onnx", "../model.onnx: is missing"),
        ("  onnx:", "  spark:", "flavours spark"),
        ("[{\"type\": \"double\"", "[{\"type\": \"string\"", "strings in the column \"a\""),
        ("[{", "[{\"type\": \"long\", \"name\": \"id\"}, {", "signature names 5 columns"),
    ] {
        let mut folder = files("mlflow_onnx");
        folder.insert("MLmodel".into(), text("mlflow_onnx/MLmodel").replace(before, after).into());
        assert_refused(import(&folder, &ImportOptions::default()), expected);
    }
}

#[test]
fn corrupted_files_cause_no_panic() {
    let rounds = std::env::var("VERDICT_MUTATIONS").map_or(150, |text| text.parse().unwrap());
    let mut random = SeededRandom::new(1, 0);
    for name in model_names() {
        let (original, options) = (files(&name), options(&name));
        for _ in 0..rounds {
            let mut folder = original.clone();
            let bytes = folder.values_mut().nth(random.below(original.len())).unwrap();
            for _ in 0..=random.below(2) {
                let at = random.below(bytes.len());
                match random.below(16) {
                    0 => bytes.truncate(at + 1),
                    1..8 => bytes[at] = random.below(12) as u8,
                    _ => bytes[at] = random.bits() as u8,
                }
            }
            drop(import(&folder, &options));
        }
    }
}
