//! Retraining: a challenger from a champion and new labelled rows.
//!
//! A method produces weights, and all methods share the steps after it: calibration, quantization,
//! metrics and the reference profile. The challenger reads the champion's columns and gives its
//! labels, so it can take the champion's place in any flow.

mod combiner;
mod extension;
mod finish;
mod full;
mod method;
mod online;
mod rows;
mod sampled;
mod titles;
mod trees;
mod warm_start;

use verdict_config::kinds::definition::{LearningMethod, MethodOptions};
use verdict_config::model::{ModelManifest, ModelScores};
use verdict_engines::{Model, NeuralError};

pub use extension::{can_add_label, with_features, with_labels};
pub use finish::{with_traffic_profile, with_unlearnt_profile};
pub use method::{keeps_titles, resolve_method};
pub use rows::LabelledRows;
pub use sampled::{Sampling, retrain_on_sample};

use crate::TrainHost;

/// The inputs of a retraining.
#[derive(Debug, Clone, Copy)]
pub struct Retraining<'a> {
    /// The model to improve, a classifier.
    pub champion: &'a Model,
    /// The method.
    pub method: LearningMethod,
    /// Its options. Their `seed` is not read.
    pub options: &'a MethodOptions,
    /// Seed of every random choice.
    pub seed: u64,
    /// The rows to learn from, in time order.
    pub train: &'a LabelledRows,
    /// Number of rows at the start of `train` that are replayed old ones.
    pub old_rows: usize,
    /// Rows for early stopping, calibration and metrics. They are newer than `train`.
    pub calibration: &'a LabelledRows,
}

/// The result of a retraining.
#[derive(Debug, Clone)]
pub struct Retrained {
    /// The challenger. It has the champion's name and version, and no parent yet.
    pub model: Model,
    /// The method that produced it; never `auto`.
    pub method: LearningMethod,
    /// What was ignored or replaced, as sentences without a full stop.
    pub notes: Vec<String>,
}

/// A retraining in progress.
struct Job<'a> {
    task: Retraining<'a>,
    /// The challenger's manifest without the results of training.
    manifest: ModelManifest,
    /// The options that no step has read yet.
    unread: MethodOptions,
    notes: Vec<String>,
}

/// The result of a method.
struct Challenger {
    model: Model,
    /// If the model has learnt from the calibration rows: its output for each before it did.
    progressive: Option<Vec<ModelScores>>,
}

impl From<Model> for Challenger {
    fn from(model: Model) -> Self {
        Self { model, progressive: None }
    }
}

/// Trains a challenger. The same task gives the same files on the same processor, also if the host
/// interrupts the training and a later call continues from its checkpoints.
///
/// # Errors
/// [`NeuralError::Training`] if the method does not fit the champion, or options or rows cannot be
/// used. [`NeuralError::Input`] for a row that does not fit the champion's columns; calibration rows
/// count after the training rows. [`NeuralError::Interrupted`] if the host stops the training.
pub fn retrain(task: &Retraining<'_>, host: &mut dyn TrainHost) -> Result<Retrained, NeuralError> {
    let champion = task.champion.manifest();
    let mut method =
        resolve_method(champion, task.method, task.options).map_err(NeuralError::training)?;
    task.train.check("training", champion)?;
    let first = task.train.rows.len();
    task.calibration.check("calibration", champion).map_err(|error| error.moved_by(first))?;
    if task.old_rows > first {
        let detail = format!("{} of only {first} training rows are old ones", task.old_rows);
        return Err(NeuralError::training(detail));
    }
    let mut job = Job::new(*task, champion);
    let challenger = match method {
        LearningMethod::WarmStart => warm_start::train(&mut job, host)?.into(),
        LearningMethod::Head => full::train_head(&mut job, host)?,
        LearningMethod::Online => online::resume(&mut job, host)?,
        LearningMethod::IncrementalTrees => match trees::extend(&mut job, host)? {
            Some(model) => model.into(),
            None => {
                method = LearningMethod::Full;
                full::train_with_defaults(&mut job, host)?
            }
        },
        LearningMethod::Reweight => combiner::reweight(&mut job, host)?.into(),
        LearningMethod::Restack => combiner::restack(&mut job, host)?.into(),
        LearningMethod::Full | LearningMethod::Auto => full::train(&mut job, host)?,
    };
    let model = finish::finish(&mut job, challenger, host)?;
    job.note_unread(method);
    Ok(Retrained { model, method, notes: job.notes })
}

impl<'a> Job<'a> {
    /// Begins the training of a model with the name, columns and labels of `like`.
    fn new(task: Retraining<'a>, like: &ModelManifest) -> Self {
        let manifest = ModelManifest {
            name: like.name.clone(),
            version: like.version.clone(),
            labels: like.labels.clone(),
            positive_label: like.positive_label.clone(),
            seed: task.seed,
            licence: like.licence.clone(),
            ..ModelManifest::new(like.task, &like.network, like.columns.clone())
        };
        Self { task, manifest, unread: task.options.clone(), notes: Vec::new() }
    }

    fn read_epochs(&mut self) -> Option<u32> {
        self.unread.epochs = None;
        self.task.options.epochs
    }

    fn read_learning_rate(&mut self) -> Option<f64> {
        self.unread.learning_rate = None;
        self.task.options.learning_rate
    }

    /// Returns the option `trees` in rounds, each of which adds one tree for each margin.
    fn read_rounds(&mut self, margins: usize) -> Option<u32> {
        self.unread.trees = None;
        self.task.options.trees.map(|trees| (trees / margins.max(1) as u32).max(1))
    }

    fn note_unread(&mut self, method: LearningMethod) {
        let MethodOptions { network, epochs, learning_rate, trees, ewc, .. } = &self.unread;
        let options = [
            ("network", network.is_some()),
            ("epochs", epochs.is_some()),
            ("learning_rate", learning_rate.is_some()),
            ("trees", trees.is_some()),
            ("ewc", ewc.is_some()),
        ];
        for (name, _) in options.into_iter().filter(|(_, is_unread)| *is_unread) {
            self.notes.push(format!(
                "the method `{}` does not use the option `{name}` for this model",
                method.as_str()
            ));
        }
    }

    /// Returns the error for a champion whose engine is not the one that its manifest names.
    fn wrong_engine(&self) -> NeuralError {
        NeuralError::training(format!(
            "the champion's engine `{}` does not fit the method: write `method: full`",
            self.task.champion.engine()
        ))
    }
}
