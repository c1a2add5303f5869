//! Sets and tasks from rows, and the prequential run that `examples/streams.rs` also uses.

use serde_json::json;
use verdict_config::TimestampMs;
use verdict_config::definition::{LearningDefinition, LearningMethod, MethodOptions};
use verdict_config::model::{ModelColumn, ModelRow};
use verdict_engines::{Dataset, Model};
use verdict_learning::set::{SetRow, TrainingSet};
use verdict_learning::{Learned, LearningError, Task, learn};
use verdict_training::{
    LabelledRows, Network, Retraining, TrainHost, TrainOptions, retrain, train,
};

/// 2026-01-01T00:00:00Z.
pub const START: i64 = 1_767_225_600_000;

/// A host without display and storage.
pub struct Quiet;

impl TrainHost for Quiet {}

/// Returns a row with its own unit. Rows come once a second, and one key labels each at once.
pub fn set_row(number: usize, cells: ModelRow, label: &str) -> SetRow {
    let at = TimestampMs(START + 1_000 * number as i64);
    SetRow {
        decision: number as u128,
        unit: Some(number as u128),
        at,
        cells,
        label: label.to_owned(),
        labelled_at: at,
        key: Some("shop".to_owned()),
        source: None,
        weight: 1.0,
        declined: false,
        backfilled: false,
        context: Default::default(),
    }
}

pub fn training_set(columns: &[ModelColumn], rows: Vec<SetRow>) -> TrainingSet {
    let query = json!({
        "flow": "checkout", "as_of": "2027-01-01", "columns": columns, "data": {}, "training": {},
    });
    let manifest = json!({ "query": query, "content_hash": "5e".repeat(32), "rows": rows.len() });
    TrainingSet {
        manifest: serde_json::from_value(manifest).unwrap(),
        rows,
        unlabelled: Vec::new(),
    }
}

/// Returns a task whose learning object has these further keys.
pub fn task(mut keys: serde_json::Value) -> Task {
    (keys["learning"], keys["flow"]) = (json!("risk"), json!("checkout"));
    let definition: LearningDefinition = serde_json::from_value(keys).unwrap();
    let (name, version) = ("risk".to_owned(), "2".to_owned());
    Task {
        name,
        version,
        parent: "ab".repeat(32),
        seed: 7,
        definition,
        released: false,
        finds_bad_data: false,
        policy: None,
    }
}

pub fn run(task: &Task, champion: &Model, set: &TrainingSet) -> Result<Learned, LearningError> {
    learn(task, champion, set, &mut Quiet)
}

/// Trains a first champion. A `linear` one comes from a retraining, with the last tenth to calibrate.
pub fn first_champion(data: &Dataset, network: &str) -> Model {
    if network != "linear" {
        let network = Some(Network::from_name(network).unwrap());
        let options = TrainOptions { network, ..TrainOptions::default() };
        return train(data, &options, &mut |_| ()).unwrap().model;
    }
    let part = |range: std::ops::Range<usize>| LabelledRows {
        weights: vec![1.0; range.len()],
        rows: data.rows[range.clone()].to_vec(),
        labels: data.labels[range].to_vec(),
    };
    let cut = data.rows.len() * 9 / 10;
    let retraining = Retraining {
        champion: &first_champion(data, "trees"),
        method: LearningMethod::Full,
        options: &MethodOptions { network: Some(network.to_owned()), ..MethodOptions::default() },
        seed: 1,
        train: &part(0..cut),
        old_rows: 0,
        calibration: &part(cut..data.rows.len()),
    };
    retrain(&retraining, &mut Quiet).unwrap().model
}

/// Returns the names of the failed checks and gates.
pub fn failures(learned: &Learned) -> Vec<&str> {
    let results = learned.report.checks.iter().chain(&learned.report.gates);
    results.filter(|result| !result.passed).map(|result| result.name.as_str()).collect()
}

/// Returns each row's probability of the second label.
pub fn risks(model: &Model, rows: &[ModelRow]) -> Vec<f64> {
    model.predict(rows).unwrap().iter().map(|output| f64::from(output.scores[1])).collect()
}

/// The pace of a prequential run, in rows.
pub struct Pace {
    /// The rows that the first champion has learnt.
    pub warm_up: usize,
    /// Labels arrive in batches of this size, and a job runs after each.
    pub batch: usize,
    /// The most rows of a set.
    pub rows_max: usize,
}

/// Scores each batch with the champion, and only then gives its labels to a job. Returns the risks of
/// the rows after the warm-up. A challenger that passes serves at once.
pub fn adapt(
    (stream, pace): (&Dataset, &Pace),
    mut champion: Model,
    task: &Task,
    mut on_job: impl FnMut(&Learned),
) -> Vec<f64> {
    let (mut scores, total) = (Vec::new(), stream.rows.len());
    for start in (pace.warm_up..total).step_by(pace.batch) {
        let end = total.min(start + pace.batch);
        scores.extend(risks(&champion, &stream.rows[start..end]));
        if end == total {
            break;
        }
        let row = |number: usize| {
            let label = &stream.label_names[stream.labels[number] as usize];
            let arrival = START + 1_000 * (number + 1).next_multiple_of(pace.batch) as i64;
            let row = set_row(number, stream.rows[number].clone(), label);
            SetRow { labelled_at: TimestampMs(arrival), ..row }
        };
        let rows = (end.saturating_sub(pace.rows_max)..end).map(row).collect();
        let task = Task { seed: end as u64, ..task.clone() };
        let learned = run(&task, &champion, &training_set(&stream.columns, rows)).unwrap();
        on_job(&learned);
        champion = learned.model.unwrap_or(champion);
    }
    scores
}
