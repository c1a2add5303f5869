//! Hugging Face folders that are corrupted or hostile.

use serde_json::json;
use verdict_engines::ModelFiles;
use verdict_stats::random::SeededRandom;
use verdict_training::import::{ImportOptions, ImportTask, hugging_face};

use crate::encoders::{edited, folder, row};

#[track_caller]
fn assert_refused(files: &ModelFiles, expected: &str) {
    let error = hugging_face::import(files, &ImportOptions::default()).unwrap_err().to_string();
    assert!(error.contains(expected), "{expected:?} is not in: {error}");
}

#[test]
fn a_configuration_that_does_not_fit_names_the_weights_or_the_key() {
    for (key, value, expected) in [
        ("num_hidden_layers", json!(3), "`encoder.layer.2.output.dense.bias` is missing"),
        ("num_hidden_layers", json!(1), "`encoder.layer.1.output.dense.bias` is unused"),
        (
            "intermediate_size",
            json!(41),
            "dense.weight` has the shape [40, 20] in place of [41, 20]",
        ),
        ("id2label", json!({ "0": "a", "1": "b" }), "`classifier.bias` has the shape [3]"),
        ("vocab_size", json!(1_u64 << 40), "`vocab_size` is 1099511627776"),
        ("num_attention_heads", json!(3), "3 heads do not divide"),
        ("model_type", json!("gpt2"), "export the model to ONNX"),
        ("position_embedding_type", json!("relative_key"), "absolute positions"),
        ("architectures", json!(["BertForTokenClassification"]), "no head that classifies"),
    ] {
        assert_refused(&edited("bert", "config.json", key, value), expected);
    }
}

#[test]
fn a_modernbert_that_does_not_fit_names_the_weights_or_the_key() {
    for (key, value, expected) in [
        ("num_hidden_layers", json!(3), "`layers.3.attn.Wqkv.weight` is unused"),
        ("mlp_bias", json!(true), "`layers.0.mlp.Wi.bias` is missing"),
        ("num_attention_heads", json!(16), "heads of an even width"),
        ("rope_parameters/full_attention/rope_type", json!("yarn"), "python export.py"),
        ("rope_parameters/sliding_attention/rope_theta", json!(0), "`rope_theta` is 0"),
        ("head_dim", json!(4), "does not apply `head_dim`"),
    ] {
        assert_refused(&edited("modernbert", "config.json", key, value), expected);
    }
}

#[test]
fn corrupted_weights_are_refused() {
    let index = "model.safetensors.index.json";
    assert_refused(&edited("bert", index, "weight_map/x", json!("../x")), "../x: is missing");
    let mut files = folder("distilbert");
    files.get_mut("model.safetensors").unwrap().last_chunk_mut::<2>().unwrap().fill(0xff);
    assert_refused(&files, "not finite");
    files.get_mut("model.safetensors").unwrap().pop();
    assert_refused(&files, "model.safetensors: corrupted");
}

#[test]
fn hostile_tokenizers_are_refused() {
    let replace = |pattern| json!({ "type": "Replace", "pattern": pattern, "content": "aa" });
    let doubling = vec![replace(json!({ "String": "a" })); 20];
    let mut cases = vec![
        ("normalizer", json!({ "type": "Sequence", "normalizers": doubling }), "times as long"),
        ("model/max_input_chars_per_word", json!(1_000_000), "at most 256"),
        ("model/dropout", json!(0.1), "random"),
        ("model/vocab/far", json!(70_000), "the id 70000"),
        ("model/unk_token", json!("absent"), "tokenizer.json"),
        ("post_processor/special_tokens", json!({}), "does not exist"),
        ("post_processor/special_tokens/[CLS]/ids", json!([9_999]), "no token 9999"),
        ("truncation/max_length", json!(0), "--max-tokens"),
    ];
    for pattern in ["(a+)+$", "(a|aa)*b", r"(a*)\1b", "(?=a*)a*b", "(a?){30}a{30}"] {
        cases.push(("normalizer", replace(json!({ "Regex": pattern })), "backtrack"));
    }
    for (path, value, expected) in cases {
        assert_refused(&edited("bert", "tokenizer.json", path, value), expected);
    }
    let plain =
        edited("bert", "tokenizer.json", "normalizer", replace(json!({ "Regex": " {2,}" })));
    hugging_face::import(&plain, &ImportOptions::default()).unwrap();
}

#[test]
fn labels_may_rename_classes_but_not_swap_them() {
    let import = |labels: [&str; 2]| {
        let labels = labels.map(str::to_owned).into();
        hugging_face::import(&folder("distilbert"), &ImportOptions { labels, ..Default::default() })
    };
    assert_eq!(import(["good", "fraud"]).unwrap().model.manifest().labels, ["good", "fraud"]);
    let error = import(["bad", "good"]).unwrap_err().to_string();
    assert!(error.contains("keep the order good,bad"), "{error}");
}

#[test]
fn unused_weights_and_files_are_named() {
    let mut files = folder("bert");
    files.insert("vocab.txt".to_owned(), Vec::new());
    let options = ImportOptions { task: Some(ImportTask::Embedding), ..ImportOptions::default() };
    let notes = hugging_face::import(&files, &options).unwrap().notes.join("\n");
    assert!(notes.contains("classifier.bias, classifier.weight, pooler.dense.bias"), "{notes}");
    assert!(notes.ends_with("these files are unused: vocab.txt"), "{notes}");
}

#[test]
fn no_changed_digit_causes_a_panic() {
    let mut random = SeededRandom::new(1, 0);
    let mut accepted = 0;
    for name in ["bert", "distilbert", "roberta"].repeat(150) {
        let mut files = folder(name);
        let file = random.below(files.len());
        let digits = files.values_mut().nth(file).unwrap().iter_mut().take(5_000);
        let mut digits: Vec<&mut u8> = digits.filter(|byte| byte.is_ascii_digit()).collect();
        let at = random.below(digits.len());
        *digits[at] = b'0' + random.below(10) as u8;
        if let Ok(imported) = hugging_face::import(&files, &ImportOptions::default()) {
            accepted += usize::from(imported.model.predict(&[row(&["win ".repeat(50)])]).is_ok());
        }
    }
    assert!((1..450).contains(&accepted), "{accepted}");
}
