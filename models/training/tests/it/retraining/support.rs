//! Streams with a drift, their champions, and a host that interrupts.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use verdict_config::definition::{LearningMethod, MethodOptions};
use verdict_config::model::{ColumnKind, ModelColumn, ModelValue};
use verdict_engines::{Dataset, Model, NetworkFile, NeuralError};
use verdict_stats::random::SeededRandom;
use verdict_training::{
    EnsembleMember, EnsembleMethod, HeadOptions, LabelledRows, Network, Progress, Retrained,
    Retraining, Store, TrainHost, TrainOptions, retrain, train,
};

use crate::samples::quick;

/// The label of a row with the numbers `a` and `b`.
pub type Rule = fn(f64, f64) -> u32;
pub const BEFORE: Rule = |a, _| u32::from(a > 0.0);
pub const AFTER: Rule = |_, b| u32::from(b > 0.0);

pub fn text(value: &str) -> ModelValue {
    ModelValue::Text(value.to_owned())
}

/// Generates rows of two numbers and a region.
pub fn table(count: usize, seed: u64, region: &str, rule: Rule) -> LabelledRows {
    let mut random = SeededRandom::new(seed, 0);
    let row = |_| {
        let (a, b) = (random.normal(), random.normal());
        (vec![ModelValue::Number(a), ModelValue::Number(b), text(region)], rule(a, b))
    };
    let (rows, labels) = (0..count).map(row).unzip();
    LabelledRows { rows, labels, weights: vec![1.0; count] }
}

/// Generates texts whose words show the signs of `a` and `b`.
pub fn texts(count: usize, seed: u64, rule: Rule) -> LabelledRows {
    let mut part = table(count, seed, "", rule);
    for (at, row) in part.rows.iter_mut().enumerate() {
        let sign = |cell| usize::from(matches!(row[cell], ModelValue::Number(it) if it > 0.0));
        let (first, second) = (["bread", "casino"][sign(0)], ["cash", "refund"][sign(1)]);
        *row = vec![text(&format!("{first} {second} {}", ["the", "now", "you"][at % 3]))];
    }
    part
}

pub fn join(parts: &[&LabelledRows]) -> LabelledRows {
    LabelledRows {
        rows: parts.iter().flat_map(|part| part.rows.clone()).collect(),
        labels: parts.iter().flat_map(|part| part.labels.clone()).collect(),
        weights: parts.iter().flat_map(|part| part.weights.clone()).collect(),
    }
}

/// Returns rows as a data set. Its labels are not sorted, as those of an import need not be.
pub fn dataset(part: &LabelledRows) -> Dataset {
    use ColumnKind::{Category, Number, Text};
    let columns: &[_] = match part.rows[0].len() {
        1 => &[("note", Text)],
        _ => &[("a", Number), ("b", Number), ("region", Category)],
    };
    let column = |(name, kind): &(&str, _)| ModelColumn { name: (*name).to_owned(), kind: *kind };
    let names = ["good", "bad", "odd"].into_iter().map(str::to_owned);
    Dataset {
        columns: columns.iter().map(column).collect(),
        rows: part.rows.clone(),
        label_names: names.take(*part.labels.iter().max().unwrap() as usize + 1).collect(),
        labels: part.labels.clone(),
        ..Dataset::default()
    }
}

pub fn fit(dataset: &Dataset, options: TrainOptions) -> Model {
    let options = TrainOptions { refit: false, validation_share: 0.3, ..options };
    train(dataset, &options, &mut |_| ()).unwrap().model
}

pub fn options_for(network: Network) -> TrainOptions {
    let plain = TrainOptions { network: Some(network), ..TrainOptions::default() };
    match network {
        Network::TabularMlp | Network::NgramMlp => quick(network),
        Network::Trees => TrainOptions { epochs_max: Some(40), ..plain },
        Network::EncoderHead => {
            let head =
                HeadOptions { encoder: Some(crate::heads::encoder().into()), ..Default::default() };
            TrainOptions { head, epochs_max: Some(3), ..plain }
        }
        Network::Layers => {
            let mut options = TrainOptions { epochs_max: Some(5), ..plain };
            options.layers.file = Some(NetworkFile::parse("small", b"dense width=24\n").unwrap());
            options
        }
        _ => plain,
    }
}

/// A champion, and rows from after its drift.
pub struct Drift {
    pub champion: Model,
    pub train: LabelledRows,
    pub calibration: LabelledRows,
    pub test: LabelledRows,
}

impl Drift {
    pub fn of_table(champion: Model, rule: Rule) -> Self {
        let [train, calibration, test] =
            [(600, 2), (150, 3), (300, 4)].map(|(count, seed)| table(count, seed, "north", rule));
        Self { champion, train, calibration, test }
    }

    fn of_network(network: Network) -> Self {
        Self::of_table(fit(&dataset(&table(500, 1, "north", BEFORE)), options_for(network)), AFTER)
    }

    fn of_texts(network: Network) -> Self {
        let champion = fit(&dataset(&texts(200, 1, BEFORE)), options_for(network));
        let [train, calibration, test] =
            [(300, 2), (60, 3), (60, 4)].map(|(count, seed)| texts(count, seed, AFTER));
        Self { champion, train, calibration, test }
    }

    pub fn task<'a>(
        &'a self,
        method: LearningMethod,
        options: &'a MethodOptions,
    ) -> Retraining<'a> {
        let Self { champion, train, calibration, .. } = self;
        Retraining { champion, method, options, seed: 7, train, old_rows: 0, calibration }
    }
}

pub const DEFAULTS: &MethodOptions = &MethodOptions {
    seed: None,
    network: None,
    epochs: None,
    learning_rate: None,
    trees: None,
    ewc: None,
    quantize: None,
};

pub static BAG: LazyLock<Drift> = LazyLock::new(|| Drift::of_network(Network::TabularMlp));
pub static LAYERS: LazyLock<Drift> = LazyLock::new(|| Drift::of_network(Network::Layers));
pub static TREES: LazyLock<Drift> = LazyLock::new(|| Drift::of_network(Network::Trees));
pub static SCORECARD: LazyLock<Drift> = LazyLock::new(|| Drift::of_network(Network::Scorecard));
pub static NGRAMS: LazyLock<Drift> = LazyLock::new(|| Drift::of_texts(Network::NgramMlp));
pub static HEAD: LazyLock<Drift> = LazyLock::new(|| Drift::of_texts(Network::EncoderHead));
/// An ensemble of one member for each rule. Its weights favour the one for the old rule.
pub static ENSEMBLE: LazyLock<Drift> = LazyLock::new(|| {
    let member = |rule| {
        let rows = dataset(&table(300, 5, "north", rule));
        EnsembleMember::Model(Box::new(fit(&rows, quick(Network::TabularMlp))))
    };
    let mut options = TrainOptions::default();
    options.ensemble.members = vec![member(BEFORE), member(AFTER)];
    options.ensemble.method = Some(EnsembleMethod::WeightedAverage);
    let mut rows = dataset(&table(300, 1, "north", BEFORE));
    // An ensemble sorts its labels.
    rows.label_names.reverse();
    rows.labels.iter_mut().for_each(|label| *label = 1 - *label);
    Drift::of_table(fit(&rows, options), |a, b| 1 - AFTER(a, b))
});

/// Host that stops a training once, after some reports of progress.
#[derive(Default)]
pub struct StoppingHost {
    pub steps: u64,
    pub stop_at: Option<u64>,
    pub saved: BTreeMap<String, Vec<u8>>,
}

impl TrainHost for StoppingHost {
    fn progress(&mut self, _: Progress) {
        self.steps += 1;
    }
    fn should_stop(&self) -> bool {
        self.stop_at.is_some_and(|step| self.steps >= step)
    }
    fn is_checkpoint_due(&self) -> bool {
        false
    }
    fn load(&mut self, _: Store, key: &str) -> Option<Vec<u8>> {
        self.saved.get(key).cloned()
    }
    fn save(&mut self, _: Store, key: &str, bytes: &[u8]) {
        self.saved.insert(key.to_owned(), bytes.to_vec());
    }
}

pub fn try_run(task: Retraining<'_>) -> Result<Retrained, NeuralError> {
    retrain(&task, &mut StoppingHost::default())
}

/// Retrains, and checks what every challenger promises. Returns the model as read from its folder.
pub fn run(task: Retraining<'_>) -> Retrained {
    let retrained = try_run(task).unwrap();
    let files = retrained.model.to_files();
    let model = Model::from_files(&files).unwrap();
    assert!(model.to_files() == files);
    let rows = &task.calibration.rows;
    assert_eq!(model.predict(rows).unwrap(), retrained.model.predict(rows).unwrap());
    let (old, new) = (task.champion.manifest(), model.manifest());
    assert_eq!(
        (&old.columns, &old.labels, &old.positive_label),
        (&new.columns, &new.labels, &new.positive_label)
    );
    assert_eq!((new.seed, new.metrics["n"]), (task.seed, rows.len() as f64));
    let profile = verdict_drift::Profile::from_json(new.reference_profile.as_ref().unwrap());
    assert!(profile.unwrap().outputs.contains_key("prediction"));
    let has_distance = model.predict(&rows[..1]).unwrap()[0].ood_distance.is_some();
    assert_eq!(new.ood_threshold.is_some(), has_distance);
    Retrained { model, ..retrained }
}

/// Returns the mean probability that a model gives to wrong labels.
pub fn error(model: &Model, part: &LabelledRows) -> f64 {
    let outputs = model.predict(&part.rows).unwrap();
    let right = outputs.iter().zip(&part.labels).map(|(it, label)| it.scores[*label as usize]);
    1.0 - right.map(f64::from).sum::<f64>() / outputs.len() as f64
}

#[track_caller]
pub fn assert_note(retrained: &Retrained, part: &str) {
    assert!(retrained.notes.iter().any(|note| note.contains(part)), "{:?}", retrained.notes);
}
