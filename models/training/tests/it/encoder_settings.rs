//! The small files of a Hugging Face folder, against transformers and sentence-transformers
//! (`scripts/fixtures/encoder_settings.py`).

use serde::Deserialize;
use serde_json::{Value as Json, json};
use verdict_config::model::ModelOutput;
use verdict_engines::{Embedder, EncoderOptions, Model, ModelFiles, Pooling, TextEncoder};
use verdict_training::import::{ImportOptions, ImportTask, find_outdated, import};

use crate::encoders::{assert_close, edited, folder, imported, row};
use crate::imports::assert_refused;

#[derive(Deserialize)]
struct Variant {
    base: String,
    files: Json,
    texts: Vec<String>,
    output: Vec<f32>,
}

/// Replaces whole files, or fields of `config.json`. Null removes a file.
fn changed(mut files: ModelFiles, changes: &Json) -> ModelFiles {
    for (name, value) in changes.as_object().unwrap() {
        let mut value = value.clone();
        if let Some(own) = files.remove(name).filter(|_| name == "config.json") {
            let mut fields: serde_json::Map<_, _> = serde_json::from_slice(&own).unwrap();
            fields.append(value.as_object_mut().unwrap());
            value = fields.into();
        }
        if !value.is_null() {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            files.insert(name.clone(), text.into_bytes());
        }
    }
    files
}

fn output(model: &Model, texts: &[impl AsRef<str>]) -> Vec<f32> {
    match model.outputs(&[row(texts)]).unwrap().remove(0) {
        ModelOutput::Scores(scores) => scores.scores,
        ModelOutput::Embedding(vector) => vector.values,
    }
}

#[test]
fn each_setting_has_the_effect_that_it_has_in_the_library() {
    let lines = include_str!("../fixtures/encoders/settings.jsonl").lines();
    for (line, text) in (1..).zip(lines) {
        let variant: Variant = serde_json::from_str(text).unwrap();
        let files = changed(folder(&variant.base), &variant.files);
        let task = (variant.texts.len() == 2).then_some(ImportTask::Pair);
        let model = imported(&files, task, EncoderOptions::default());
        let found = output(&model, &variant.texts);
        // A head with one output has a second label here.
        let skipped = usize::from(variant.output.len() == 1);
        assert_close(&found[skipped..], &variant.output, &format!("line {line}"));
        if task.is_none() {
            let for_training = TextEncoder::from_files(&files).unwrap();
            assert_eq!(for_training.fingerprint(), model.encoder().unwrap().fingerprint());
        }
    }
}

#[test]
fn what_verdict_does_not_apply_needs_golden_rows() {
    let prompt = json!({ "prompts": { "a": "b" }, "default_prompt_name": "a" });
    let pooling = json!({ "pooling_mode": "mean", "include_prompt": false });
    for (changes, expected) in [
        (json!({ "config.json": { "is_causal": true } }), "`is_causal` of config.json"),
        (json!({ "config.json": { "problem_type": "regression" } }), "`problem_type` regression"),
        (json!({ "tokenizer_config.json": { "split_special_tokens": true } }), "`split_special"),
        (json!({ "tokenizer_config.json": { "tokenizer_class": "Own" } }), "`tokenizer_class` Own"),
        (json!({ "sentence_bert_config.json": { "query_length": 8 } }), "`query_length`"),
        (json!({ "config_sentence_transformers.json": { "activation_fn": "nn.Tanh" } }), "Tanh"),
        (json!({ "modules.json": [{ "type": "own.Transformer" }] }), "own.Transformer"),
        (
            json!({ "config_sentence_transformers.json": prompt, "1_Pooling/config.json": pooling }),
            "`include_prompt`",
        ),
    ] {
        let files = changed(folder("roberta"), &changes);
        let mut options = ImportOptions::default();
        let error = import(&files, &options).unwrap_err().to_string();
        assert!(error.contains(expected) && error.contains("--golden"), "{error}");
        options.encoder.has_golden_rows = true;
        let notes = import(&files, &options).unwrap().notes.join("\n");
        assert!(notes.contains(expected), "{notes}");
    }
}

#[test]
fn only_a_newer_library_gets_a_note() {
    for (version, is_newer) in [("4.57.0.dev0", false), ("5.27.9", false), ("5.100.0", true)] {
        let files = edited("bert", "config.json", "transformers_version", json!(version));
        let notes = import(&files, &ImportOptions::default()).unwrap().notes.join("\n");
        assert_eq!(notes.contains("newer than the tested"), is_newer, "{notes}");
    }
}

#[test]
fn a_stored_folder_keeps_its_settings_and_is_not_checked_for_fields() {
    let model = imported(&folder("bert"), None, EncoderOptions::default());
    let stored: Json = serde_json::from_slice(&model.to_files()["encoder.json"]).unwrap();
    let older = json!({ "pooling": "cls", "normalise": false, "max_tokens": 40, "windows": 1, "classes": 3 });
    assert_eq!(stored, older);
    let changes = json!({
        "config.json": { "unknown": 1 }, "tokenizer_config.json": { "do_lower_case": false },
    });
    let read = Model::from_files(&changed(model.to_files(), &changes)).unwrap();
    assert_eq!(output(&read, &["Win CASH"]), output(&model, &["Win CASH"]));
}

#[test]
fn an_explanation_of_one_among_several_labels_uses_its_own_odds() {
    let files = edited("bert", "config.json", "problem_type", json!("multi_label_classification"));
    let model = imported(&files, None, EncoderOptions::default());
    let logit = |text: &str| {
        let encoder = model.encoder().unwrap();
        encoder.logits(&[&encoder.tokenize(text, None).unwrap()]).unwrap()[0][1]
    };
    let parts = model.explain(&row(&["win cash"]), 1, 10).unwrap();
    let cash = parts.iter().find(|part| part.feature == "cash").unwrap();
    assert_close(&[cash.value], &[logit("win cash") - logit("win")], "the word");
}

#[test]
fn a_graph_gets_the_prompt_and_no_guessed_softmax() {
    let graph = |name: &str, changes: Json| {
        let mut files = folder("../imports/encoders");
        files.retain(|file, _| file == name || file == "tokenizer.json");
        import(&changed(files, &changes), &ImportOptions::default())
    };
    let prompt = json!({ "prompts": { "a": "win " }, "default_prompt_name": "a" });
    let prompted = graph("embedding.onnx", json!({ "config_sentence_transformers.json": prompt }));
    let plain = graph("embedding.onnx", json!({})).unwrap().model;
    assert_eq!(output(&prompted.unwrap().model, &["cash"]), output(&plain, &["win cash"]));
    assert_ne!(output(&plain, &["cash"]), output(&plain, &["win cash"]));
    let stated =
        |problem: &str| graph("pair.onnx", json!({ "config.json": { "problem_type": problem } }));
    assert_refused(stated("regression"), "no probabilities");
    assert_refused(graph("pair.onnx", json!({})), "put its config.json beside it");
    let one = output(&stated("single_label_classification").unwrap().model, &["cash"]);
    let model = stated("multi_label_classification").unwrap().model;
    let several = output(&model, &["cash"]);
    assert!((several[0] + several[1] - 1.0).abs() > 1e-3, "{several:?}");
    // The softmax of the logits behind the sigmoids is the score of one label.
    let odds = [several[0], several[1]].map(|score| score / (1.0 - score));
    assert_close(&[odds[1] / (odds[0] + odds[1])], &one[1..], "the softmax");
}

#[test]
fn only_an_earlier_import_has_the_length_of_the_last_call_and_is_named() {
    let mut graph = folder("../imports/encoders");
    graph.retain(|file, _| file == "embedding.onnx" || file == "tokenizer.json");
    for mut files in [folder("bert"), graph] {
        let mut tokenizer: Json = serde_json::from_slice(&files["tokenizer.json"]).unwrap();
        tokenizer["truncation"] = json!({ "direction": "Right", "strategy": "LongestFirst", "max_length": 8, "stride": 0 });
        let tokenizer = tokenizer.to_string().into_bytes();
        files.insert("tokenizer.json".to_owned(), tokenizer.clone());
        let mut options = ImportOptions::default();
        options.encoder.max_tokens = Some(8);
        let mut stored = import(&files, &options).unwrap().model.to_files();
        assert_eq!(find_outdated(&stored), [""; 0]);
        stored.insert("tokenizer.json".to_owned(), tokenizer);
        assert!(find_outdated(&stored).concat().contains("limit of 8 tokens"));
    }
}

#[test]
fn a_head_reads_a_graph_with_its_pooling_and_a_prefix() {
    let mut files = folder("../imports/encoders");
    files.retain(|file, _| file == "embedding.onnx" || file == "tokenizer.json");

    for pooling in [Pooling::Mean, Pooling::Cls] {
        let mut options = ImportOptions::default();
        options.encoder.pooling = Some(pooling);
        let graph = import(&files, &options).unwrap().model;

        let embedder =
            Embedder::from_files(&graph.to_files()).unwrap().with_prefix("win ").unwrap();
        let pools = embedder.pools(&[&embedder.prepare("cash").unwrap()]).unwrap();
        assert_eq!(pools, [output(&graph, &["win cash"])]);
    }
}
