//! Jobs for a model from titles, with the default gates.

use serde_json::json;
use verdict_config::model::{ModelRow, ModelValue};
use verdict_engines::engine::head::Head;
use verdict_engines::{Dataset, DatasetOptions, Embedder, Model};
use verdict_learning::set::TrainingSet;
use verdict_stats::random::SeededRandom;
use verdict_training::{HeadOptions, TrainOptions, train};

use crate::stream::{run, set_row, task, training_set};

const TITLES: &str =
    "code,text\nfood,bread bakery\nplay,casino games\nbank,card payment\npets,lazy dog\n";
const TEXTS: [(&str, &str); 3] = [
    ("food", "casino coffee cakes"),
    ("play", "sports betting games"),
    ("bank", "cash refund payment"),
];

pub fn encoder() -> Embedder {
    let folder =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../training/tests/fixtures/encoders/bert_embedding");
    let read = |name: &str| (name.to_owned(), std::fs::read(format!("{folder}/{name}")).unwrap());
    let files = ["config.json", "tokenizer.json", "model.safetensors"].map(read).into();
    Embedder::from_files(&files).unwrap()
}

fn champion() -> Model {
    let encoder = Some(encoder());
    let head = HeadOptions { encoder, from_titles: true, ..HeadOptions::default() };

    let columns = DatasetOptions {
        label: Some("code".into()),
        text: vec!["text".into()],
        ..DatasetOptions::default()
    };
    let titles = Dataset::from_csv(TITLES.as_bytes(), &columns).unwrap();
    train(&titles, &TrainOptions { head, ..TrainOptions::default() }, &mut |_| ()).unwrap().model
}

fn cells(text: &str) -> ModelRow {
    vec![ModelValue::Text(text.to_owned())]
}

fn labels(model: &Model, count: usize) -> TrainingSet {
    let row = |number: usize| {
        let (code, text) = TEXTS[number % TEXTS.len()];
        set_row(number, cells(&format!("{text} {number}")), code)
    };
    training_set(&model.manifest().columns, (0..count).map(row).collect())
}

fn classify<'a>(model: &'a Model, text: &str) -> &'a str {
    let outputs = model.predict(&[cells(text)]).unwrap();
    &model.manifest().labels[verdict_engines::model::highest(&outputs[0].scores)]
}

#[test]
fn a_hundred_labels_correct_titles_and_no_label_counts_twice() {
    let first = champion();
    let promote = |champion: &Model, count: usize, method: &str| {
        let learned =
            run(&task(json!({ "method": method })), champion, &labels(champion, count)).unwrap();
        learned.model.ok_or_else(|| format!("{:?}", learned.report))
    };
    assert_ne!(classify(&first, "casino coffee cakes"), "food");
    assert!(promote(&first, 70, "auto").is_err());

    let second = promote(&first, 100, "auto").unwrap();
    assert_eq!(classify(&second, "casino coffee cakes"), "food");
    assert_eq!(classify(&second, "lazy dog"), "pets");
    assert!(promote(&second, 110, "auto").is_err());

    let third = promote(&second, 140, "full").unwrap().to_files();
    let direct = promote(&first, 140, "auto").unwrap().to_files();
    assert!(third["weights.safetensors"] == direct["weights.safetensors"]);
}

#[test]
fn random_codes_do_not_correct_titles() {
    let champion = champion();
    let mut set = labels(&champion, 100);
    let mut random = SeededRandom::new(1, 0);
    for row in &mut set.rows {
        row.label = TEXTS[random.below(TEXTS.len())].0.to_owned();
    }

    let report = run(&task(json!({})), &champion, &set).unwrap().report;
    assert!(report.gates.iter().any(|gate| gate.name == "base_rate" && !gate.passed), "{report:?}");
}

#[test]
fn the_titles_of_a_release_remain_from_cluster_version_13_on() {
    let new = champion();
    let head = Head { titles: None, ..new.head().unwrap().clone() };
    let released = Model::new(new.manifest().clone(), head);
    assert_eq!(released.manifest().format, 1);

    let mut set = labels(&released, 100);
    assert!(run(&task(json!({})), &released, &set).unwrap().model.is_none());

    let definition = json!({ "label": "fraud", "mature_after": "30d", "silence": "negative",
        "outcomes": [{ "outcome": "chargeback", "means": "positive" }] });
    let label = json!({ "definition": definition, "classes": released.manifest().labels,
        "codes_are_final": true });
    set.manifest.query.label = Some(serde_json::from_value(label).unwrap());

    let learned = run(&task(json!({})), &released, &set).unwrap();
    let corrected = learned.model.unwrap_or_else(|| panic!("{:?}", learned.report));
    assert!(corrected.has_titles());
    assert_eq!(classify(&corrected, "casino coffee cakes"), "food");
    assert_eq!(classify(&corrected, "lazy dog"), "pets");
}
