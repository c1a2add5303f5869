//! Options, progress and results of training.

use std::collections::BTreeMap;

use verdict_config::model::{ColumnKind, ModelScores};
use verdict_engines::{Dataset, EvaluationReport, Model};
use verdict_stats::calibration::CalibrationMethod;

use super::{Recipe, Schedule};

/// Kind of network.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Network {
    /// Words and character n-grams of text.
    NgramMlp,
    /// Numbers and categories.
    TabularMlp,
    /// Text together with numbers and categories.
    JoinedMlp,
    /// Anomalies in numbers and categories. It needs no labels.
    IsolationForest,
    /// The one of the three bag networks that fits the columns.
    Bag,
    /// Convolutions over tokens.
    Cnn,
    /// An LSTM with attention.
    Lstm,
    /// A GRU with attention.
    Gru,
    /// A small transformer.
    Transformer,
    /// The layers of a network file.
    Layers,
    /// Gradient-boosted trees.
    Trees,
    /// A table of whole points.
    Scorecard,
    /// The best on validation among the networks that fit the time.
    Auto,
    /// A head over a frozen encoder.
    EncoderHead,
    /// A combination of several models.
    Ensemble,
}

impl Network {
    /// Every network.
    pub const ALL: [Self; 15] = [
        Self::NgramMlp,
        Self::TabularMlp,
        Self::JoinedMlp,
        Self::IsolationForest,
        Self::Bag,
        Self::Cnn,
        Self::Lstm,
        Self::Gru,
        Self::Transformer,
        Self::Layers,
        Self::Trees,
        Self::Scorecard,
        Self::Auto,
        Self::EncoderHead,
        Self::Ensemble,
    ];

    /// Returns the name in manifests and on the command line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NgramMlp => "ngram_mlp",
            Self::TabularMlp => "tabular_mlp",
            Self::JoinedMlp => "joined_mlp",
            Self::IsolationForest => "isolation_forest",
            Self::Bag => "bag",
            Self::Cnn => "cnn",
            Self::Lstm => "lstm",
            Self::Gru => "gru",
            Self::Transformer => "transformer",
            Self::Layers => "layers",
            Self::Trees => "trees",
            Self::Scorecard => "scorecard",
            Self::Auto => "auto",
            Self::EncoderHead => "encoder_head",
            Self::Ensemble => "ensemble",
        }
    }

    /// Returns the network with a name. `tabular`, `encoder` and `forest` are short names.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        match name {
            "tabular" => Some(Self::TabularMlp),
            "encoder" => Some(Self::EncoderHead),
            "forest" => Some(Self::IsolationForest),
            _ => Self::ALL.into_iter().find(|network| network.as_str() == name),
        }
    }

    /// Returns the network that fits the kinds of a data set's columns.
    #[must_use]
    pub fn for_dataset(dataset: &Dataset) -> Self {
        let is_text = |kind: ColumnKind| kind == ColumnKind::Text;
        let texts = dataset.columns.iter().filter(|column| is_text(column.kind)).count();
        match (texts, dataset.columns.len() - texts) {
            (0, _) => Self::TabularMlp,
            (_, 0) => Self::NgramMlp,
            (_, _) => Self::JoinedMlp,
        }
    }
}

/// Options of training. If an option is `None`, its value is chosen from the data.
#[derive(Debug, Clone)]
pub struct TrainOptions {
    /// Name in the manifest.
    pub name: String,
    /// Version in the manifest.
    pub version: String,
    /// The network; if `None`, it is chosen by the kinds of columns.
    pub network: Option<Network>,
    /// Seed of every random choice.
    pub seed: u64,
    /// Options of boosted trees and scorecards.
    pub trees: super::TreeOptions,
    /// Maximum number of passes over the data.
    pub epochs_max: Option<u32>,
    /// Number of rows per step.
    pub batch_size: Option<usize>,
    /// Options of the networks of layers.
    pub layers: super::LayerOptions,
    /// A model whose probabilities the network learns.
    pub teacher: Option<super::Teacher>,
    /// Maximum learning rate of AdamW.
    pub learning_rate: Option<f64>,
    /// Share of rows reserved for early stopping and calibration, 0.05 to 0.5.
    pub validation_share: f64,
    /// Whether labels are weighted by the inverse of their frequency.
    pub balanced: bool,
    /// Factors of the weights of labels, by name; 1 for other labels.
    pub class_weights: BTreeMap<String, f32>,
    /// Course of the learning rate.
    pub schedule: Schedule,
    /// Number of epochs or rounds without a gain on validation after which training stops.
    pub patience: Option<u32>,
    /// Whether the trainer may finally learn from the validation rows too.
    pub refit: bool,
    /// Method of the calibration that follows the trainer.
    pub calibration: Option<CalibrationMethod>,
    /// Time for [`Network::Auto`]; ten minutes if `None`.
    pub time_limit: Option<std::time::Duration>,
    /// Probability mass spread over all labels, 0 to 0.5.
    pub label_smoothing: Option<f32>,
    /// Share of hidden units dropped in a step, 0 to 0.9.
    pub dropout: Option<f32>,
    /// The label whose probability is the risk score, for two labels; the rarer one if `None`.
    pub positive_label: Option<String>,
    /// Options of a head over an encoder.
    pub head: super::head::HeadOptions,
    /// Options of an ensemble.
    pub ensemble: super::ensemble::EnsembleOptions,
    /// All sizes and rates. They replace the defaults, and the options above take precedence over
    /// them.
    pub recipe: Option<Recipe>,
    /// Content hash of the previous version of the model.
    pub parent: Option<String>,
    /// Licence of the weights.
    pub licence: Option<String>,
}

impl Default for TrainOptions {
    fn default() -> Self {
        Self {
            name: "model".to_owned(),
            version: "1".to_owned(),
            network: None,
            seed: 1,
            trees: super::TreeOptions::default(),
            epochs_max: None,
            batch_size: None,
            layers: super::LayerOptions::default(),
            teacher: None,
            learning_rate: None,
            validation_share: 0.1,
            balanced: false,
            class_weights: BTreeMap::new(),
            schedule: Schedule::default(),
            patience: None,
            refit: true,
            calibration: None,
            time_limit: None,
            label_smoothing: None,
            dropout: None,
            positive_label: None,
            head: super::head::HeadOptions::default(),
            ensemble: super::ensemble::EnsembleOptions::default(),
            recipe: None,
            parent: None,
            licence: None,
        }
    }
}

impl TrainOptions {
    /// Returns a SHA-256 of the options, hex. It is stable within one version of the program.
    #[must_use]
    pub fn fingerprint(&self) -> String {
        verdict_config::model::sha256_hex(format!("{self:?}").as_bytes())
    }
}

/// Progress of training.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Progress {
    /// Number of completed steps in both phases.
    pub step: u64,
    /// Maximum number of steps in both phases. Early stopping may end training sooner.
    pub steps_max: u64,
    /// The current epoch, from 1.
    pub epoch: u32,
    /// Maximum number of epochs in this phase.
    pub epochs_max: u32,
    /// Mean training loss of the epoch so far.
    pub loss: f64,
    /// Accuracy on the validation part after the last epoch that was evaluated.
    pub validation_accuracy: Option<f64>,
    /// Whether this is the second phase, which also trains on the validation part.
    pub refit: bool,
}

/// Report of a training.
#[derive(Debug, Clone, PartialEq, Default, serde::Serialize, serde::Deserialize)]
pub struct TrainReport {
    /// The network.
    pub network: String,
    /// Number of rows in the first phase.
    pub train_rows: usize,
    /// Number of rows in the validation part.
    pub validation_rows: usize,
    /// Number of features of the model.
    pub features: usize,
    /// Number of weights of the model.
    pub weights: usize,
    /// The epoch that was best on the validation part.
    pub best_epoch: u32,
    /// Comparison with the teacher, if there was one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub distillation: Option<super::DistillationReport>,
    /// Metrics on the validation part, before the second phase; `None` for anomaly models without
    /// labels.
    pub validation: Option<EvaluationReport>,
    /// The learning curve, before any refit.
    pub curve: Vec<CurvePoint>,
    /// Further results, for people to read.
    pub tables: Vec<ReportTable>,
}

/// Point of a learning curve.
#[derive(Debug, Clone, Copy, PartialEq, Default, serde::Serialize, serde::Deserialize)]
pub struct CurvePoint {
    /// The epoch or boosting round, from 1.
    pub epoch: u32,
    /// Mean loss on the training rows, in nats.
    pub train_loss: f64,
    /// Mean loss on the validation rows, in nats.
    pub validation_loss: f64,
    /// Accuracy on the validation rows, if the trainer measures it.
    pub validation_accuracy: Option<f64>,
}

/// Table in a report.
#[derive(Debug, Clone, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize)]
pub struct ReportTable {
    /// The title.
    pub title: String,
    /// Names of the columns.
    pub header: Vec<String>,
    /// The cells, row by row.
    pub rows: Vec<Vec<String>>,
}

impl ReportTable {
    /// Creates a table.
    #[must_use]
    pub fn new(title: &str, header: &[&str], rows: Vec<Vec<String>>) -> Self {
        let header = header.iter().map(|&name| name.to_owned()).collect();
        Self { title: title.to_owned(), header, rows }
    }
}

/// Probabilities of the validation rows, from a model that has not learnt from them.
#[derive(Debug, Clone, PartialEq, Default, serde::Serialize, serde::Deserialize)]
pub struct HeldOut {
    /// Positions of the rows in the data set.
    pub rows: Vec<usize>,
    /// For each row, the probability of each label of the manifest.
    pub scores: Vec<Vec<f32>>,
}

impl HeldOut {
    /// Returns the probabilities in the form of a model's outputs.
    #[must_use]
    pub fn outputs(&self) -> Vec<ModelScores> {
        let output = |scores| ModelScores { scores, ood_distance: None, kernel: String::new() };
        self.scores.iter().cloned().map(output).collect()
    }
}

/// A trained model and the report of its training.
#[derive(Debug, Clone)]
pub struct Trained {
    /// The model.
    pub model: Model,
    /// Report of the training.
    pub report: TrainReport,
    /// Probabilities of the validation rows; empty for anomaly models.
    pub held_out: HeldOut,
}

impl Trained {
    /// Joins the results of a trainer. [`super::train_with`] then calibrates the model on
    /// `held_out`, and sets the metrics in the report and the manifest.
    #[must_use]
    pub const fn new(model: Model, report: TrainReport, held_out: HeldOut) -> Self {
        Self { model, report, held_out }
    }
}
