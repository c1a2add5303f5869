//! Tests of model cards, and of calibrations in model folders.

use std::sync::LazyLock;

use serde_json::Value as Json;
use verdict_config::model::ModelOutput;
use verdict_engines::{CALIBRATION_FILE, Dataset, DatasetOptions, FeatureSelection, Model};
use verdict_stats::calibration::{Calibration, CalibrationMethod};
use verdict_stats::random::SeededRandom;
use verdict_training::{ModelCard, Network, TrainOptions, train};

use crate::samples::{Sample, all, quick};

/// A model with errors, whose names and cells are markup. Each row has a word of its own.
static HOSTILE: LazyLock<Sample> = LazyLock::new(|| {
    let mut file = String::from("body,<img src=x>,label\n");
    for row in 0..400 {
        let label = if (row % 2 == 0) == (row % 7 == 0) { "<script>" } else { "' onload='x" };
        let word = ["good", "bad"][row % 2];
        file += &format!("{word} secret{row} <iframe>,<img {}>,{label}\n", row % 3);
    }
    let options = DatasetOptions {
        label: Some("label".into()),
        text: vec!["body".into()],
        features: FeatureSelection::All,
        ..DatasetOptions::default()
    };
    let dataset = Dataset::from_csv(file.as_bytes(), &options).unwrap();
    let options = TrainOptions {
        version: "</title><script>".into(),
        calibration: Some(CalibrationMethod::Isotonic),
        validation_share: 0.3,
        refit: false,
        ..quick(Network::JoinedMlp)
    };
    Sample { trained: train(&dataset, &options, &mut |_| ()).unwrap(), dataset }
});

fn card(sample: &Sample) -> ModelCard {
    ModelCard::of_training(&sample.trained, &sample.dataset, &["<script>".to_owned()]).unwrap()
}

#[test]
fn a_card_has_every_section_and_no_foreign_markup() {
    let page = card(&HOSTILE).to_html(&HOSTILE.trained.model);
    for title in [
        "Confusion",
        "Calibration",
        "ROC",
        "Lift",
        "Precision and recall",
        "Caught and missed",
        "Abstention",
        "Learning",
        "Slices",
        "Worst",
        "Data summary",
        "Explanations",
    ] {
        assert!(page.contains(&format!("<h2>{title}")), "{title}");
    }
    for markup in ["<script", "<img", "<iframe", "onload='", "://", "NaN"] {
        assert!(!page.contains(markup), "{markup}");
    }
    assert!(page.contains("&lt;iframe&gt;") && page.contains("secret"));
}

#[test]
fn the_card_in_a_folder_has_no_rows_and_belongs_to_its_weights() {
    for sample in all().map(|(_, sample)| sample).into_iter().chain([&*HOSTILE]) {
        let model = &sample.trained.model;
        let files = card(sample).to_files(model);
        assert!(files.values().all(|bytes| !String::from_utf8_lossy(bytes).contains("secret")));
        let read = ModelCard::from_files(&files, model).unwrap();
        assert!(read.to_html(model).as_bytes() == files["card.html"]);
    }
    let files = card(&HOSTILE).to_files(&HOSTILE.trained.model);
    let stale = ModelCard::from_files(&files, &all()[0].1.trained.model).unwrap();
    assert!(stale.metrics().is_none() && stale.warnings()[0].contains("changed"));
}

#[test]
fn the_figures_of_a_card_agree_with_the_metrics() {
    let files = card(&HOSTILE).to_files(&HOSTILE.trained.model);
    let json: Json = serde_json::from_slice(&files["card.json"]).unwrap();
    let (quality, metrics) =
        (&json["quality"], HOSTILE.trained.report.validation.as_ref().unwrap());
    let points: Vec<[f64; 2]> =
        serde_json::from_value(quality["roc"][0]["points"].clone()).unwrap();
    let area: f64 =
        points.windows(2).map(|two| (two[1][0] - two[0][0]) * (two[0][1] + two[1][1]) / 2.0).sum();
    assert!((area - metrics.auc.unwrap()).abs() < 1e-5);
    let right: f64 = (0..2).map(|at| quality["confusion"][at][1][at].as_f64().unwrap()).sum();
    assert_eq!(right / metrics.n as f64, metrics.accuracy);
    // Every seventh row has the wrong label, and row 0 is in line 2.
    assert_eq!(quality["errors"][0]["line"].as_u64().unwrap() % 7, 2);
}

#[test]
fn a_calibration_applies_on_every_path_and_marks_its_folder() {
    let Sample { dataset, trained } = &*HOSTILE;
    let mut files = trained.model.to_files();
    let model = Model::from_files(&files).unwrap();
    let plain = model.clone().with_calibration(Calibration::Identity);
    assert_eq!((model.manifest().format, plain.manifest().format), (2, 1));
    for (row, scores) in trained.held_out.rows.iter().zip(&trained.held_out.scores) {
        let rows = &dataset.rows[*row..=*row];
        let output = model.predict(rows).unwrap().remove(0);
        assert_eq!(&output.scores, scores);
        assert_ne!(&plain.predict(rows).unwrap()[0].scores, scores);
        assert_eq!(
            model.run(&[&model.prepare(&rows[0]).unwrap()]).unwrap(),
            [ModelOutput::Scores(output)]
        );
    }
    let mut stray = plain.to_files();
    stray.extend(files.remove_entry(CALIBRATION_FILE));
    let mut falling = files.clone();
    falling
        .insert(CALIBRATION_FILE.into(), br#"{"method":"isotonic","points":[[0,1],[1,0]]}"#.into());
    for files in [files, stray, falling] {
        assert!(Model::from_files(&files).unwrap_err().to_string().contains(CALIBRATION_FILE));
    }
}

#[test]
fn mutated_cards_and_calibrations_are_refused_or_harmless() {
    let mut original = HOSTILE.trained.model.to_files();
    original.extend(card(&HOSTILE).to_files(&HOSTILE.trained.model));
    let mut random = SeededRandom::new(1, 0);
    for name in ["card.json", CALIBRATION_FILE].repeat(200) {
        let mut files = original.clone();
        let bytes = files.get_mut(name).unwrap();
        let at = random.below(bytes.len());
        bytes.splice(at..=at, ["", "-", "9e30", "e-9", "<script>", "0"][random.below(6)].bytes());
        let Ok(model) = Model::from_files(&files) else { continue };
        let output = model.predict(&HOSTILE.dataset.rows[..1]).unwrap().remove(0);
        assert!((output.scores.iter().sum::<f32>() - 1.0).abs() < 1e-5);
        if let Ok(card) = ModelCard::from_files(&files, &model) {
            assert!(!card.to_html(&model).contains("<script"));
        }
    }
}
