//! Training of boosted trees and scorecards.
//!
//! The validation rows determine the number of rounds. A refit then grows proportionally more trees
//! on all rows.

mod options;
mod scorecard;
mod table;
mod text;

use verdict_config::model::ModelManifest;
use verdict_engines::engine::trees::TreeModel;
use verdict_engines::{Dataset, Model, NeuralError};
use verdict_trees::boosting::{Booster, Round, derive_columns};
use verdict_trees::inputs::Derived;
use verdict_trees::{Forest, Table, TreeError};

use super::{
    CurvePoint, HeldOut, Network, Progress, ReportTable, Split, Store, TrainHost, TrainOptions,
    TrainReport, Trained,
};
pub use options::{TreeOptions, boost_options, check};
pub use scorecard::train as train_scorecard;
pub use table::find_trend;

/// Default for the maximum number of rounds.
const ROUNDS_MAX: u32 = 2_000;
/// By default, training stops when the rounds without a gain have learning rates of this sum.
const FRUITLESS_RATE: f64 = 3.0;
/// Number of rounds between two chances for a checkpoint.
const CHECKPOINT_ROUNDS: usize = 10;
/// Maximum number of validation rows whose SHAP values rank the columns.
const RANKED_ROWS_MAX: usize = 100;
/// Maximum number of columns in the ranking.
const RANKED_COLUMNS_MAX: usize = 15;

pub fn training_error(error: TreeError) -> NeuralError {
    NeuralError::training(error.to_string())
}

/// Trains boosted trees.
pub fn train(
    dataset: &Dataset,
    options: &TrainOptions,
    host: &mut dyn TrainHost,
) -> Result<Trained, NeuralError> {
    let split = Split::new(dataset, options)?;
    let manifest = super::manifest(dataset, options, Network::Trees);
    let mut trainer = Trainer { dataset, options, manifest: &manifest, host, curve: Vec::new() };
    let rounds_max = options.trees.rounds.or(options.epochs_max).unwrap_or(ROUNDS_MAX) as usize;
    let mut engine = trainer.fit(&split, rounds_max, None)?;
    let best = best_round(&trainer.curve).max(trainer.rounds_min());
    let validated = Model::new(manifest.clone(), engine.clone());
    let held_out = hold_out(&validated, dataset, &split)?;
    let mut tables = vec![rank_columns(&validated, dataset, &split)?];
    tables.extend(describe_derived(dataset, &engine.inputs.derived));
    let curve = trainer.curve.iter().zip(1..).map(|(round, epoch)| CurvePoint {
        epoch,
        train_loss: round.train_loss,
        validation_loss: round.validation_loss,
        validation_accuracy: None,
    });
    let curve = curve.collect();
    if options.refit {
        let all = Split { train: (0..dataset.rows.len()).collect(), validation: Vec::new() };
        let rounds = (best * all.train.len() / split.train.len()).min(rounds_max);
        engine = trainer.fit(&all, rounds, Some(engine.inputs.derived))?;
    }
    let parts = engine.forest.parts();
    let report = TrainReport {
        features: parts.features,
        weights: parts.trees.iter().map(|tree| tree.nodes.len()).sum(),
        best_epoch: best as u32,
        curve,
        tables,
        ..begin_report(&manifest, &split)
    };
    Ok(Trained::new(Model::new(manifest, engine), report, held_out))
}

struct Trainer<'a> {
    dataset: &'a Dataset,
    options: &'a TrainOptions,
    manifest: &'a ModelManifest,
    host: &'a mut dyn TrainHost,
    /// The rounds of the last fit.
    curve: Vec<Round>,
}

impl Trainer<'_> {
    /// Returns the rounds that stay in any case. The latest rows may have few positives, or another share
    /// of them, and their loss then stops the trees before these rank anything.
    fn rounds_min(&self) -> usize {
        let is_timed = !self.dataset.times.is_empty() && self.options.patience.is_none();
        let rate = boost_options(self.options, self.dataset.rows.len()).learning_rate;
        if is_timed { self.curve.len().min(default_patience(rate) as usize) } else { 0 }
    }

    /// Fits features and trees. A refit keeps the derived columns that were validated.
    fn fit(
        &mut self,
        split: &Split,
        rounds_max: usize,
        derived: Option<Vec<Derived>>,
    ) -> Result<TreeModel, NeuralError> {
        let (dataset, options) = (self.dataset, self.options);
        let (mut table, mut inputs) = table::build(dataset, &split.train, options, self.manifest)?;
        if let Some(derived) = derived {
            derived.iter().for_each(|derived| table.columns.push(derived.column(&table)));
            inputs.derived = derived;
        } else if options.trees.derive {
            self.host.stage("deriving columns");
            let names: Vec<&str> = dataset.columns.iter().map(|column| &*column.name).collect();
            inputs.derived = derive_columns(&mut table, &names, &split.train, options.seed)
                .map_err(training_error)?;
            if inputs.derived.is_empty() {
                self.host.note("--derive found no two columns of numbers to combine".to_owned());
            }
        }
        let text = text::add_scores(&mut table, dataset, split, options.seed, self.host)?;
        Ok(TreeModel { forest: self.boost(&table, split, rounds_max)?, inputs, text })
    }

    fn boost(
        &mut self,
        table: &Table,
        split: &Split,
        wanted: usize,
    ) -> Result<Forest, NeuralError> {
        let refit = split.validation.is_empty();
        let stage = if refit { "growing trees on all rows" } else { "growing trees" };
        self.host.stage(stage);
        let options = boost_options(self.options, self.dataset.rows.len());
        let mut booster = Booster::new(table, &split.train, &split.validation, options)
            .map_err(training_error)?;
        let rounds_max = wanted.min(booster.rounds_max());
        let patience = self.options.patience.unwrap_or(default_patience(options.learning_rate));
        let patience = (!refit).then_some(patience);
        let kept = add_rounds(&mut booster, stage, rounds_max, patience, self.host)?;
        self.curve = booster.rounds().to_vec();
        if !refit && kept == rounds_max {
            let advice = if rounds_max < wanted { "" } else { "--rounds or " };
            self.host.note(format!(
                "the trees still improved in round {rounds_max}, the last one: raise \
                 {advice}--learning-rate"
            ));
        }
        booster.forest(kept.max(self.rounds_min())).map_err(training_error)
    }
}

/// Returns the number of rounds without a gain after which boosting stops by default.
pub fn default_patience(learning_rate: f64) -> u32 {
    (FRUITLESS_RATE / learning_rate).max(10.0) as u32
}

/// Boosts from the checkpoint `stage` on, and returns the number of useful rounds. With a limit
/// on the rounds without a gain, these end at the best one on validation.
pub fn add_rounds(
    booster: &mut Booster<'_>,
    stage: &str,
    rounds_max: usize,
    patience: Option<u32>,
    host: &mut dyn TrainHost,
) -> Result<usize, NeuralError> {
    if let Some(checkpoint) = host.load(Store::Checkpoint, stage)
        && let Err(error) = booster.resume(&checkpoint)
    {
        host.note(format!("the trees start again without their checkpoint: {error}"));
    }
    let fruitless_max = patience.unwrap_or(1).max(1) as usize;
    let refit = patience.is_none();
    let kept = |rounds: &[Round]| if refit { rounds.len() } else { best_round(rounds) };
    loop {
        let done = booster.rounds().len();
        let is_finished = done >= rounds_max || done - kept(booster.rounds()) >= fruitless_max;
        let must_stop = host.should_stop();
        let is_due = (done + 1).is_multiple_of(CHECKPOINT_ROUNDS) && host.is_checkpoint_due();
        if must_stop || is_finished || is_due {
            host.save(Store::Checkpoint, stage, &booster.checkpoint());
        }
        if must_stop {
            return Err(NeuralError::Interrupted);
        }
        if is_finished {
            break;
        }
        booster.add_round();
        host.progress(Progress {
            step: done as u64 + 1,
            steps_max: rounds_max as u64,
            epoch: done as u32 + 1,
            epochs_max: rounds_max as u32,
            loss: booster.rounds()[done].train_loss,
            refit,
            ..Progress::default()
        });
    }
    Ok(kept(booster.rounds()))
}

/// Returns the first round, from 1, with the lowest validation loss to six decimal places.
fn best_round(rounds: &[Round]) -> usize {
    let losses = rounds.iter().map(|round| (round.validation_loss * 1e6) as u64);
    losses.zip(1..).min().map_or(0, |(_, round)| round)
}

fn begin_report(manifest: &ModelManifest, split: &Split) -> TrainReport {
    TrainReport {
        network: manifest.network.clone(),
        train_rows: split.train.len(),
        validation_rows: split.validation.len(),
        ..TrainReport::default()
    }
}

fn hold_out(model: &Model, dataset: &Dataset, split: &Split) -> Result<HeldOut, NeuralError> {
    let outputs = model.predict(&dataset.subset(&split.validation).rows)?;
    let scores = outputs.into_iter().map(|output| output.scores).collect();
    Ok(HeldOut { rows: split.validation.clone(), scores })
}

fn rank_columns(
    model: &Model,
    dataset: &Dataset,
    split: &Split,
) -> Result<ReportTable, NeuralError> {
    let rows = split.validation.iter().step_by(split.validation.len().div_ceil(RANKED_ROWS_MAX));
    let count = rows.len() as f32;
    let mut means = indexmap::IndexMap::<String, f32>::new();
    for &row in rows {
        for part in model.explain(&dataset.rows[row], dataset.labels[row] as usize, usize::MAX)? {
            *means.entry(part.column).or_default() += part.value.abs() / count;
        }
    }
    let ranked = means.sorted_by(|_, left, _, right| right.total_cmp(left));
    let lines =
        ranked.take(RANKED_COLUMNS_MAX).map(|(name, mean)| vec![name, format!("{mean:.4}")]);
    let header = ["column", "mean absolute SHAP value"];
    Ok(ReportTable::new("Most important columns", &header, lines.collect()))
}

fn describe_derived(dataset: &Dataset, derived: &[Derived]) -> Option<ReportTable> {
    let mut names: Vec<String> = dataset.columns.iter().map(|column| column.name.clone()).collect();
    derived.iter().for_each(|derived| names.push(derived.formula(&names)));
    let lines = names.into_iter().skip(dataset.columns.len()).map(|name| vec![name]).collect();
    (!derived.is_empty()).then(|| ReportTable::new("Derived columns", &["formula"], lines))
}
