//! Boosted trees and scorecards as models: training, folders, explanations and imports.

use verdict_config::model::{ColumnKind, ModelValue};
use verdict_engines::{Dataset, DatasetOptions, Model};
use verdict_stats::calibration::CalibrationMethod;
use verdict_stats::random::SeededRandom;
use verdict_training::import::{ImportOptions, Imported, trees};
use verdict_training::{Network, TrainOptions, TreeOptions, Trend, train};

use crate::hosts::train_in_pieces;
use crate::samples;

fn loans() -> Dataset {
    let options = DatasetOptions { label: Some("result".to_owned()), ..DatasetOptions::default() };
    Dataset::from_csv(include_bytes!("../../../../docs/examples/loans.csv"), &options).unwrap()
}

fn boosted(trees: TreeOptions) -> TrainOptions {
    TrainOptions {
        network: Some(Network::Trees),
        learning_rate: Some(0.2),
        calibration: Some(CalibrationMethod::Identity),
        trees,
        ..TrainOptions::default()
    }
}

fn derived() -> TrainOptions {
    boosted(TreeOptions { derive: true, ..TreeOptions::default() })
}

fn fit(dataset: &Dataset, options: &TrainOptions) -> Model {
    train(dataset, options, &mut |_| ()).unwrap().model
}

fn scorecard() -> Model {
    fit(&loans(), &TrainOptions { network: Some(Network::Scorecard), ..TrainOptions::default() })
}

fn import(name: &str, columns: &str) -> Result<Imported, String> {
    let path = format!("{}/../trees/tests/fixtures/{name}", env!("CARGO_MANIFEST_DIR"));
    let options =
        ImportOptions { columns: serde_json::from_str(columns).unwrap(), ..Default::default() };
    trees::import(&std::fs::read(path).unwrap(), &options).map_err(|error| error.to_string())
}

/// Returns a model for each way from columns to features, with rows for it.
fn models() -> [(Model, Dataset); 4] {
    let texts = samples::dataset(&["body", "country"], &["amount"]);
    let catboost = import("catboost_statistics.json", "{}").unwrap().model;
    let rows = include_bytes!("../../../trees/tests/fixtures/rows.csv");
    let rows = Dataset::for_model(rows, catboost.manifest(), None).unwrap();
    [
        (fit(&loans(), &derived()), loans()),
        (fit(&texts, &boosted(TreeOptions::default())), texts),
        (scorecard(), loans()),
        (catboost, rows),
    ]
}

#[test]
fn training_stops_early_and_resumes_to_the_same_bits() {
    let (dataset, options) = (loans(), derived());
    let (whole, steps) = train_in_pieces(&dataset, &options, 1 << 40);
    assert_eq!(whole.report.curve.len() as u32, whole.report.best_epoch + 15);
    let (resumed, resumed_steps) = train_in_pieces(&dataset, &options, 7);
    assert!(resumed.model.to_files() == whole.model.to_files());
    assert_eq!((&resumed.report, resumed_steps), (&whole.report, steps));
    let other = fit(&dataset, &TrainOptions { seed: 2, ..options });
    assert!(other.to_files()["trees.bin"] != whole.model.to_files()["trees.bin"]);
}

#[test]
fn scorecards_and_counted_categories_of_catboost_name_unknown_ones() {
    for (model, dataset) in models().into_iter().skip(2) {
        let mut found = 0;
        for (column, cell) in dataset.rows[1].iter().enumerate() {
            let ModelValue::Text(text) = cell else { continue };
            let with = |text: String| {
                let mut row = dataset.rows[1].clone();
                row[column] = ModelValue::Text(text);
                row
            };
            let is_unknown =
                |row: Vec<ModelValue>| model.unknown_categories(&row).any(|(at, _)| at == column);
            if is_unknown(with("unheard of".into())) && !is_unknown(with(text.clone())) {
                found += 1;
                let scores =
                    model.predict(&[with(text.clone()), with(format!(" {text}"))]).unwrap();
                assert_eq!(scores[0], scores[1]);
            }
        }
        assert!(found > 0, "{}", model.engine());
    }
}

#[test]
fn contributions_of_real_columns_add_up_to_the_log_odds() {
    for (trained, dataset) in models() {
        let model = Model::from_files(&trained.to_files()).unwrap();
        let outputs = model.predict(&dataset.rows[..40]).unwrap();
        assert_eq!(outputs, trained.predict(&dataset.rows[..40]).unwrap());
        assert!(model.explain(&dataset.rows[0], 2, 9).is_err() && model.prepare(&vec![]).is_err());
        for label in 0..2 {
            let mut baseline = None;
            for (row, output) in dataset.rows.iter().zip(&outputs) {
                let mut rest = (output.scores[label] / output.scores[1 - label]).ln();
                for part in model.explain(row, label, 99).unwrap() {
                    assert!(dataset.columns.iter().any(|column| column.name == part.column));
                    rest -= part.value;
                }
                assert!((rest - *baseline.get_or_insert(rest)).abs() < 1e-4);
            }
        }
    }
}

#[test]
fn a_monotone_constraint_refers_to_the_positive_label() {
    let dataset = loans();
    for (positive, trend) in [("defaulted", Trend::Rising), ("repaid", Trend::Falling)] {
        let mut options = TrainOptions { positive_label: Some(positive.to_owned()), ..derived() };
        options.trees.monotone = vec![("amount".to_owned(), trend)];
        let model = fit(&dataset, &options);
        for row in &dataset.rows[..20] {
            let mut rows = vec![row.clone(); 60];
            for (row, step) in rows.iter_mut().zip(0..) {
                row[2] = ModelValue::Number(f64::from(step * 500));
            }
            let outputs = model.predict(&rows).unwrap();
            assert!(outputs.is_sorted_by_key(|output| output.scores[0]));
            assert!(outputs[0].scores[0] < outputs[59].scores[0]);
        }
    }
}

#[test]
fn a_table_written_by_hand_is_the_model_and_its_faults_name_the_line() {
    let table = "column,bin,points,# why\n,base,540,\namount,up to 1000,40,\namount,above 1000,0,\n\
                 amount,missing,-20,policy\nregion,is 04,20,\nregion,other,0,\nregion,missing,0,\n";
    let mut files = scorecard().to_files();
    let mut read = |table: &str| {
        files.insert("scorecard.csv".to_owned(), table.into());
        Model::from_files(&files)
    };
    let model = read(&format!("\u{feff}{}", table.replace('\n', "\r\n"))).unwrap();
    let mut row = vec![ModelValue::Missing; 6];
    (row[1], row[2]) = (ModelValue::Text("04".to_owned()), ModelValue::Number(1_000.0));
    assert_eq!(model.predict(&[row.clone()]).unwrap()[0].scores[0], 1.0 / 51.0);
    (row[1], row[2]) = (ModelValue::Text("4".to_owned()), ModelValue::Missing);
    assert_eq!(model.predict(&[row.clone()]).unwrap()[0].scores[0], 16.0 / 66.0);
    let reasons = model.explain(&row, 0, 4).unwrap();
    let reasons: Vec<_> = reasons.iter().map(|one| (&*one.column, &*one.feature)).collect();
    assert_eq!(
        reasons,
        [("amount", "missing (points lost: 60)"), ("region", "4 (points lost: 20)")]
    );
    for (old, new, fault) in [
        (",40,", ",40.5,", "line 3: `40.5` is no whole number"),
        ("above 1000", "above 2000", "line 4: column `amount`: `above 2000` must follow"),
        ("above 1000", "up to 900", "line 4: column `amount`: `up to 900` is out of order"),
        ("above 1000", "up to 2000", "add the line `above 2000`"),
        ("is 04", "up to 4", "line 6: column `region`: `up to 4` does not fit"),
        ("region,other", "region,is 04", "line 7: column `region`: `is 04` has points already"),
        ("region,other", "regoin,other", "line 7: model.json has no column `regoin`"),
        ("region,missing,0,", "", "add the line `missing`"),
        (",base,540,", "", "base points are missing"),
        ("# why", "new points", "line 1"),
    ] {
        let error = read(&table.replace(old, new)).unwrap_err().to_string();
        assert!(error.contains("scorecard.csv") && error.contains(fault), "{error}");
    }
}

#[test]
fn a_mutated_folder_is_refused_or_gives_probabilities() {
    let mut random = SeededRandom::new(1, 0);
    for (model, dataset) in models() {
        let sound = model.to_files();
        for name in sound.keys().cycle().take(600) {
            let mut files = sound.clone();
            let bytes = files.get_mut(name).unwrap();
            let start = random.below(bytes.len());
            let digit = (start..bytes.len()).find(|at| bytes[*at].is_ascii_digit());
            bytes[digit.unwrap_or(start)] ^= 1 << random.below(4);
            let Ok(model) = Model::from_files(&files) else { continue };
            assert_ne!(name, "trees.bin");
            let scores = &model.predict(&dataset.rows[..1]).unwrap()[0].scores;
            assert!(scores.iter().all(|score| (0.0..=1.0).contains(score)));
            model.explain(&dataset.rows[0], 1, 4).unwrap();
        }
    }
}

#[test]
fn an_import_checks_the_mapping_against_the_signature() {
    let name = "xgboost_categories.json";
    let model = import(name, r#"{"columns":["a","b","c","d","e"]}"#).unwrap().model;
    let column = &model.manifest().columns[3];
    assert_eq!((&*column.name, column.kind), ("d", ColumnKind::Category));
    assert_eq!(
        import("catboost_binary.json", "{}").unwrap().model.manifest().labels,
        ["bad", "good"]
    );
    for (columns, fault) in [
        (r#"{"columns":["amount"]}"#, "the model has 5 inputs"),
        (r#"{"columns":["age","amount","c","d","e"]}"#, "`age` at position 1"),
        (r#"{"categories":{"country":["fr","de"]}}"#, "the model stores 1"),
        (r#"{"inputs":{"x":["amount"]}}"#, "no named inputs"),
    ] {
        let error = import(name, columns).unwrap_err();
        assert!(error.contains(fault), "{error}");
    }
}
