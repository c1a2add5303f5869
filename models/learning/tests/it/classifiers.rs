//! Jobs for the classifier of a flow, with the default gates. Reviewers label few decisions, and one
//! in twenty of them wrongly.

use serde_json::json;
use verdict_config::TimestampMs;
use verdict_config::definition::{GateResult, LearningMethod};
use verdict_config::model::{ModelRow, ModelValue};
use verdict_engines::model::highest;
use verdict_engines::{Dataset, DatasetOptions, Model};
use verdict_labels::origin::{LabelOrigin, Stratum};
use verdict_learning::Learned;
use verdict_learning::set::{Provenance, Selection, SetRow, TrainingSet};
use verdict_stats::random::SeededRandom;
use verdict_training::import::{ImportOptions, import};
use verdict_training::{HeadOptions, TrainOptions, train};

use crate::stream::{failures, run, set_row, task};

const KNOWN: [&str; 4] = ["builder", "cafe", "farm", "shop"];
const REVIEW: Provenance =
    Provenance { stratum: Stratum::Unsure, origin: Some(LabelOrigin::Review) };
const CORRECTION: Provenance =
    Provenance { stratum: Stratum::Confident, origin: Some(LabelOrigin::Correction) };
const AUDIT: Provenance =
    Provenance { stratum: Stratum::Confident, origin: Some(LabelOrigin::Random) };

/// A source of invented descriptions, and the decisions so far.
struct Traffic {
    random: SeededRandom,
    rows: Vec<SetRow>,
}

impl Traffic {
    fn new() -> Self {
        Self { random: SeededRandom::new(1, 0), rows: Vec::new() }
    }

    /// Returns one word for each topic. A topic has twelve words.
    fn text(&mut self, topics: [&str; 4]) -> String {
        let words = topics.map(|topic| {
            let seed = topic.bytes().fold(0, |seed, byte| seed * 31 + u64::from(byte));
            let mut letters = SeededRandom::new(seed, self.random.below(12) as u64);
            (0..6).map(|_| char::from(b'a' + letters.below(26) as u8)).collect::<String>()
        });
        words.join(" ")
    }

    fn champion(&mut self, options: &TrainOptions) -> Model {
        let mut csv = "text,sector\n".to_owned();
        for class in KNOWN.iter().cycle().take(240) {
            csv += &format!("{},{class}\n", self.text([*class; 4]));
        }
        let columns = DatasetOptions {
            label: Some("sector".into()),
            text: vec!["text".into()],
            ..DatasetOptions::default()
        };
        let data = Dataset::from_csv(csv.as_bytes(), &columns).unwrap();
        train(&data, options, &mut |_| ()).unwrap().model
    }

    fn decide(&mut self, count: usize, topics: [&str; 4]) {
        for _ in 0..count {
            let cells = cells(self.text(topics));
            self.rows.push(set_row(self.rows.len(), cells, ""));
        }
    }

    fn label(&mut self, count: usize, topics: [&str; 4], class: &str, provenance: Provenance) {
        let first = self.rows.len();
        self.decide(count, topics);
        for (number, row) in self.rows.iter_mut().enumerate().skip(first) {
            let is_wrong = number % 20 == 19;
            row.label = if is_wrong { KNOWN[number / 20 % 4] } else { class }.to_owned();
            row.context.provenance = provenance;
        }
    }

    fn set(&self, champion: &Model) -> TrainingSet {
        let definition = json!({ "label": "sector", "mature_after": "0s", "silence": "unknown",
            "outcomes": [{ "outcome": "true_sector", "means": "positive" }] });
        let query = json!({
            "flow": "checkout", "as_of": "2026-01-02", "data": {}, "training": {},
            "columns": champion.manifest().columns,
            "label": { "definition": definition, "classes": champion.manifest().labels },
            "classifier": { "min_confidence": 0.6, "delta": 0.0, "out_of_distribution": true },
        });
        let mut selection = Selection::new(serde_json::from_value(query).unwrap());
        self.rows.iter().for_each(|row| selection.add(row.clone()));
        selection.finish()
    }

    fn learn(&self, champion: &Model, method: &str) -> Learned {
        run(&task(json!({ "method": method })), champion, &self.set(champion)).unwrap()
    }

    /// Returns the share of new texts that a model puts into a class.
    fn recall(&mut self, model: &Model, topics: [&str; 4], class: &str) -> f64 {
        let rows: Vec<ModelRow> = (0..100).map(|_| cells(self.text(topics))).collect();
        let outputs = model.predict(&rows).unwrap();
        let classes =
            outputs.iter().map(|output| &model.manifest().labels[highest(&output.scores)]);
        classes.filter(|chosen| *chosen == class).count() as f64 / 100.0
    }

    fn assert_knows_ordinary(&mut self, model: &Model) {
        for class in KNOWN {
            assert!(self.recall(model, [class; 4], class) >= 0.98, "{class}");
        }
    }
}

fn cells(text: String) -> ModelRow {
    vec![ModelValue::Text(text)]
}

/// Returns a champion, and its ordinary decisions without labels.
fn ordinary() -> (Model, Traffic) {
    let mut traffic = Traffic::new();
    let champion = traffic.champion(&TrainOptions::default());
    for class in KNOWN {
        traffic.decide(160, [class; 4]);
    }
    (champion, traffic)
}

fn find<'a>(learned: &'a Learned, name: &str) -> &'a GateResult {
    let mut results = learned.report.checks.iter().chain(&learned.report.gates);
    results.find(|result| result.name == name).unwrap_or_else(|| panic!("{:#?}", learned.report))
}

fn promoted(learned: &Learned) -> &Model {
    learned.model.as_ref().unwrap_or_else(|| panic!("{:#?}", learned.report))
}

#[test]
#[ignore = "long: trains several networks"]
fn reviews_of_hard_cases_do_not_replace_what_the_champion_knew() {
    let (champion, mut traffic) = ordinary();
    for class in KNOWN {
        traffic.label(50, [format!("new {class}").as_str(); 4], class, REVIEW);
    }

    let learned = traffic.learn(&champion, "auto");
    traffic.assert_knows_ordinary(promoted(&learned));
    assert!(traffic.recall(promoted(&learned), ["new cafe"; 4], "cafe") >= 0.8);
    assert!(find(&learned, "forgetting").detail.contains("confident answers"));
    assert!(find(&learned, "accuracy").detail.contains("unknown without a random sample"));
}

#[test]
fn a_hundred_corrections_add_a_class_that_the_champion_mistakes_for_another() {
    let (mut champion, mut traffic) = ordinary();
    champion.manifest_mut().ood_threshold = None;
    let clinic = ["shop", "clinic", "shop", "clinic"];
    traffic.decide(200, clinic);
    traffic.label(100, clinic, "clinic", CORRECTION);
    traffic.label(5, ["mine"; 4], "a secret", CORRECTION);
    assert!(traffic.recall(&champion, clinic, "shop") > 0.8);

    let learned = traffic.learn(&champion, "auto");
    traffic.assert_knows_ordinary(promoted(&learned));
    assert!(traffic.recall(promoted(&learned), clinic, "clinic") >= 0.8);
    assert!(find(&learned, "known_labels").detail.contains("adds `clinic`"));
    assert!(
        !format!("{:?}{:?}", learned.report, traffic.set(&champion).manifest).contains("secret")
    );
}

#[test]
#[ignore = "long: trains several networks"]
fn a_new_head_adds_a_class_and_keeps_the_others() {
    let mut traffic = Traffic::new();
    let head = HeadOptions { encoder: Some(crate::titles::encoder()), ..HeadOptions::default() };
    let champion = traffic.champion(&TrainOptions { head, ..TrainOptions::default() });
    for topic in KNOWN.into_iter().chain(["clinic"]) {
        traffic.decide(200, [topic; 4]);
    }
    traffic.label(100, ["clinic"; 4], "clinic", CORRECTION);

    let learned = traffic.learn(&champion, "auto");
    assert_eq!(learned.method, LearningMethod::Head);
    traffic.assert_knows_ordinary(promoted(&learned));
    assert!(traffic.recall(promoted(&learned), ["clinic"; 4], "clinic") >= 0.8);
}

#[test]
#[ignore = "long: trains several networks"]
fn a_class_without_rows_holds_up_no_job_and_a_warm_start_keeps_it() {
    let mut traffic = Traffic::new();
    let champion = traffic.champion(&TrainOptions::default());
    for class in &KNOWN[..3] {
        traffic.decide(120, [*class; 4]);
    }
    traffic.label(100, ["clinic"; 4], "clinic", REVIEW);
    traffic.rows.retain(|row| row.label != "shop");

    let learned = traffic.learn(&champion, "auto");
    assert_eq!(learned.method, LearningMethod::WarmStart, "{:#?}", learned.report);
    assert!(traffic.recall(promoted(&learned), ["clinic"; 4], "clinic") >= 0.8);
    assert!(traffic.recall(promoted(&learned), ["shop"; 4], "shop") >= 0.8);
}

#[test]
#[ignore = "long: trains several networks"]
fn a_challenger_that_changes_confident_answers_fails() {
    let (champion, mut traffic) = ordinary();
    traffic.label(100, ["clinic"; 4], "clinic", REVIEW);

    // A wrong table teaches the challenger that farms are cafes.
    let first = traffic.rows.len();
    traffic.label(400, ["farm"; 4], "cafe", Provenance::default());
    traffic.rows[first..].iter_mut().for_each(|row| row.at = TimestampMs(0));

    let learned = traffic.learn(&champion, "full");
    assert!(failures(&learned).contains(&"forgetting"), "{:#?}", learned.report);
    assert!(find(&learned, "forgetting").detail.contains("files"));
}

#[test]
#[ignore = "long: trains several networks"]
fn a_better_challenger_fails_if_it_approves_many_more_errors() {
    let (champion, mut traffic) = ordinary();
    traffic.label(330, ["names"; 4], "cafe", REVIEW);
    traffic.label(270, ["names"; 4], "shop", REVIEW);
    let mut set = traffic.set(&champion);
    set.manifest.query.classifier.as_mut().unwrap().min_confidence = 0.0;

    let learned = run(&task(json!({ "method": "full" })), &champion, &set).unwrap();
    assert!(find(&learned, "champion").passed, "{:#?}", learned.report);
    assert!(failures(&learned).contains(&"wrong_approvals"), "{:#?}", learned.report);
}

#[test]
#[ignore = "long: trains several networks"]
fn a_gain_on_reviews_does_not_hide_a_loss_on_audits() {
    let (champion, mut traffic) = ordinary();
    traffic.decide(4_000, ["farm"; 4]);
    traffic.label(120, ["farm"; 4], "farm", AUDIT);

    let first = traffic.rows.len();
    traffic.label(600, ["clinic"; 4], "clinic", REVIEW);
    traffic.rows[first..].iter_mut().for_each(|row| row.label = "clinic".to_owned());

    // A wrong table outvotes the audits, and repeated decisions give no answers that would help them.
    let repeated = traffic.rows[0].cells.clone();
    for row in traffic.rows.iter_mut().filter(|row| !row.has_label()) {
        row.cells.clone_from(&repeated);
    }
    let first = traffic.rows.len();
    traffic.label(800, ["farm"; 4], "cafe", Provenance::default());
    traffic.rows[first..].iter_mut().for_each(|row| row.at = TimestampMs(0));

    let learned = traffic.learn(&champion, "full");
    let gate = find(&learned, "champion");
    assert!(!gate.passed && gate.detail.starts_with("With the labels weighted"), "{gate:?}");
}

#[test]
#[ignore = "long: trains several networks"]
fn a_new_head_on_an_imported_champion_waits_for_enough_confident_answers() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../training/tests/fixtures/encoders/bert");
    let read = |entry: std::io::Result<std::fs::DirEntry>| {
        let entry = entry.unwrap();
        (entry.file_name().into_string().unwrap(), std::fs::read(entry.path()).unwrap())
    };
    let files = std::fs::read_dir(folder).unwrap().map(read).collect();
    let champion = import(&files, &ImportOptions::default()).unwrap().model;

    let mut traffic = Traffic::new();
    traffic.decide(100, ["farm"; 4]);
    for class in ["low", "mid", "clinic"] {
        traffic.label(60, [class; 4], class, REVIEW);
    }

    let learned = traffic.learn(&champion, "auto");
    assert_eq!(learned.method, LearningMethod::Head);
    assert!(find(&learned, "finite").passed, "{:#?}", learned.report);
    assert!(find(&learned, "known_labels").detail.contains("adds `clinic`"));
    assert!(find(&learned, "forgetting").detail.contains("needs 100 held-out"));
    assert!(learned.model.is_none());
}
