//! Encoders against PyTorch in float64 (`scripts/fixtures/encoders.py`), on every engine.

use std::path::Path;

use serde::Deserialize;
use serde_json::{Value as Json, json};
use verdict_config::model::{ModelRow, ModelValue};
use verdict_engines::{Backend, EncoderOptions, Model, ModelFiles, Pooling, TextEncoder, Tokens};
use verdict_training::import::{ImportOptions, ImportTask, hugging_face};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/encoders");

/// Reads a fixture by its name, or any folder by its absolute path.
pub fn folder(name: impl AsRef<Path>) -> ModelFiles {
    let mut files = ModelFiles::new();
    for entry in std::fs::read_dir(Path::new(FIXTURES).join(name)).unwrap().map(Result::unwrap) {
        let (name, path) = (entry.file_name().into_string().unwrap(), entry.path());
        if path.is_dir() {
            files.extend(
                folder(path).into_iter().map(|(at, bytes)| (format!("{name}/{at}"), bytes)),
            );
        } else {
            files.insert(name, std::fs::read(path).unwrap());
        }
    }
    files
}

/// Returns a fixture with one value of a JSON file replaced.
pub fn edited(name: &str, file: &str, path: &str, value: Json) -> ModelFiles {
    let mut files = folder(name);
    let mut json: Json = serde_json::from_slice(&files[file]).unwrap();
    *path.split('/').fold(&mut json, |json, key| &mut json[key]) = value;
    files.insert(file.to_owned(), json.to_string().into_bytes());
    files
}

/// Imports a folder, writes it, and reads it again.
pub fn imported(files: &ModelFiles, task: Option<ImportTask>, encoder: EncoderOptions) -> Model {
    let options = ImportOptions { task, encoder, ..ImportOptions::default() };
    let written = hugging_face::import(files, &options).unwrap().model.to_files();
    let model = Model::from_files(&written).unwrap();
    assert!(model.to_files() == written);
    model
}

pub fn row(texts: &[impl AsRef<str>]) -> ModelRow {
    texts.iter().map(|text| ModelValue::Text(text.as_ref().to_owned())).collect()
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Reference {
    texts: Vec<String>,
    ids: Vec<u32>,
    logits: Vec<f32>,
    mean: Vec<f32>,
    cls: Vec<f32>,
    max: Vec<f32>,
}

fn references(name: &str) -> Vec<Reference> {
    let text = std::fs::read_to_string(format!("{FIXTURES}/{name}.jsonl")).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[track_caller]
pub fn assert_close(found: &[f32], expected: &[f32], what: &str) {
    assert!(!found.is_empty() && found.len() == expected.len(), "{what}");
    for (found, expected) in found.iter().zip(expected) {
        assert!((found - expected).abs() < 1e-5, "{what}: {found} in place of {expected}");
    }
}

/// Returns the burn backends of this build.
fn backends() -> Vec<Backend> {
    vec![
        Backend::flex(),
        #[cfg(feature = "ndarray")]
        Backend::ndarray(),
        #[cfg(feature = "gpu")]
        Backend::select("gpu:0".parse().unwrap(), Default::default())
            .map(|()| Backend::selected().unwrap())
            .unwrap(),
    ]
}

/// Compares the ids and one kind of output with the reference, in a batch and alone, on each engine.
fn compare(
    model: &Model,
    name: &str,
    compute: impl Fn(&TextEncoder, &[&Tokens]) -> Vec<Vec<f32>>,
    expected: impl Fn(&Reference) -> Vec<f32>,
) {
    let (packed, references) = (model.encoder().unwrap(), references(name));
    let tokenize = |row: &Reference| {
        let tokens = packed.tokenize(&row.texts[0], row.texts.get(1).map(String::as_str)).unwrap();
        assert_eq!(tokens.ids().collect::<Vec<_>>(), row.ids, "{name}: {:?}", row.texts);
        tokens
    };
    let texts: Vec<Tokens> = references.iter().map(tokenize).collect();
    let on_burn =
        backends().into_iter().map(|backend| (backend.name(), packed.clone().on(backend)));
    for (engine, encoder) in on_burn.chain([(packed.engine(), packed.clone())]) {
        let batch = compute(&encoder, &texts.iter().collect::<Vec<_>>());
        assert_eq!(batch.len(), references.len());
        for ((found, reference), text) in batch.iter().zip(&references).zip(&texts) {
            assert_close(found, &expected(reference), &format!("{name} on {engine}"));
            assert_eq!(&compute(&encoder, &[text])[0], found, "{name} on {engine}, alone");
        }
        assert_eq!(encoder.engine(), engine, "the device was lost");
    }
}

#[test]
fn four_families_classify_texts_and_pairs_as_pytorch_does() {
    // The files are f32 in shards, f16, bf16 and f16.
    classify_as_pytorch_does(&["bert", "distilbert", "roberta", "mpnet"]);
}

#[test]
fn modernbert_classifies_beyond_its_local_window_as_pytorch_does() {
    // The windows have 8 and 21 tokens.
    assert!(references("modernbert").iter().any(|row| row.ids.len() > 100));
    classify_as_pytorch_does(&["modernbert", "modernbert_biased"]);
}

#[test]
fn modernbert_with_the_keys_of_transformers_4_embeds_as_pytorch_does() {
    let mut files = folder("modernbert");
    let mut config: Json = serde_json::from_slice(&files["config.json"]).unwrap();
    for (key, value) in [
        ("layer_types", Json::Null),
        ("rope_parameters", Json::Null),
        ("global_attn_every_n_layers", json!(3)),
        ("global_rope_theta", json!(160_000.0)),
        ("local_rope_theta", json!(10_000.0)),
        ("position_embedding_type", json!("absolute")),
        ("layer_norm_eps", json!(0.5)),
    ] {
        config[key] = value;
    }
    files.insert("config.json".to_owned(), config.to_string().into_bytes());

    let model = imported(&files, Some(ImportTask::Embedding), EncoderOptions::default());
    compare(&model, "modernbert", |own, texts| own.embed(texts).unwrap(), |row| row.mean.clone());
}

fn classify_as_pytorch_does(names: &[&str]) {
    for &name in names {
        let model = imported(&folder(name), None, EncoderOptions::default());
        compare(&model, name, |own, texts| own.logits(texts).unwrap(), |row| row.logits.clone());
        compare(
            &model,
            name,
            |own, all| own.layer_pools(all, Pooling::Mean, 1).unwrap(),
            |row| row.mean.clone(),
        );
        let pairs = imported(&folder(name), Some(ImportTask::Pair), EncoderOptions::default());
        for reference in references(name) {
            let model = if reference.texts.len() == 2 { &pairs } else { &model };
            let mut powers: Vec<f32> = reference.logits.iter().map(|logit| logit.exp()).collect();
            if powers.len() == 1 {
                powers.insert(0, 1.0);
            }
            let expected: Vec<f32> =
                powers.iter().map(|p| p / powers.iter().sum::<f32>()).collect();
            assert_close(
                &model.predict(&[row(&reference.texts)]).unwrap()[0].scores,
                &expected,
                name,
            );
        }
    }
}

fn normalised(vector: &[f32]) -> Vec<f32> {
    let length = vector.iter().map(|value| value * value).sum::<f32>().sqrt();
    vector.iter().map(|value| value / length).collect()
}

#[test]
fn each_pooling_equals_that_of_pytorch() {
    for pooling in [Pooling::Mean, Pooling::Cls, Pooling::Max] {
        let normalise = Some(pooling == Pooling::Cls);
        let options = EncoderOptions { pooling: Some(pooling), normalise, ..Default::default() };
        let model = imported(&folder("bert_embedding"), None, options);
        let expected = |row: &Reference| match pooling {
            Pooling::Mean => row.mean.clone(),
            Pooling::Cls => normalised(&row.cls),
            Pooling::Max => row.max.clone(),
        };
        compare(&model, "bert_embedding", |own, texts| own.embed(texts).unwrap(), expected);
    }
}

#[test]
#[ignore = "needs the pretrained encoder in TEST_ENCODER"]
fn minilm_equals_its_float64_reference() {
    let path = verdict_test_support::pretrained_encoder();
    let model = imported(&folder(path), None, EncoderOptions::default());
    compare(&model, "minilm", |own, texts| own.embed(texts).unwrap(), |row| normalised(&row.mean));
}

#[test]
fn windows_read_the_end_of_a_long_text() {
    let texts = ["cash", "home"].map(|end| format!("{}{end}", "win now ".repeat(30)));
    for (windows, is_cut) in [(1, true), (4, false)] {
        let options = EncoderOptions { windows: Some(windows), ..EncoderOptions::default() };
        let model = imported(&folder("bert"), None, options);
        let encoder = model.encoder().unwrap();
        let scores = model.predict(&[row(&texts[..1]), row(&texts[1..])]).unwrap();
        assert_eq!(scores[0] == scores[1], is_cut);
        assert_eq!(encoder.tokenize("win", Some(&texts[0])).unwrap().is_cut(), is_cut);
        let endless = "\u{e9} ".repeat(500_000);
        let tokens = encoder.tokenize(&endless, Some(&endless)).unwrap();
        assert!(tokens.is_cut() && tokens.len() == 40 * windows, "{}", tokens.len());
    }
}

#[test]
fn an_explanation_names_spans_of_the_original_text_within_its_budget() {
    let model = imported(&folder("distilbert"), None, EncoderOptions::default());
    let log_odds = |text: &str| {
        let scores = &model.predict(&[row(&[text])]).unwrap()[0].scores;
        (scores[1] / scores[0]).ln()
    };
    let parts = model.explain(&row(&["Z\u{fc}rich: Win CASH!"]), 1, 10).unwrap();
    let cash = parts.iter().find(|part| part.feature == "CASH").unwrap();
    assert_eq!((parts.len(), cash.span), (3, Some([12, 16])));
    let expected = log_odds("Z\u{fc}rich: Win CASH!") - log_odds("Z\u{fc}rich: Win!");
    assert_close(&[cash.value], &[expected], "the word");
    let long: String = (0..2_000).map(|number| format!("{number} ")).collect();
    assert!((1..=2_048 / 40).contains(&model.explain(&row(&[long]), 1, 999).unwrap().len()));
}
