//! Further training of the champion's weights. Its features and its vocabulary stay as they are.

use verdict_config::model::ModelManifest;
use verdict_engines::engine::{Classifier, Distance, LayerModel, energy};
use verdict_engines::folder::tensors::round_to_half;
use verdict_engines::layers::kernel::LayerKernel;
use verdict_engines::layers::module::LayerNetwork;
use verdict_engines::{Model, NeuralError};
use verdict_stats::calibration::fit_temperature;

use super::rows::{draw, empty_dataset, replicate, select};
use super::{Job, LabelledRows, Retraining};
use crate::trainers::bag_loop::{self, BagConsolidation, EncodedRows, RunOptions, steps_per_epoch};
use crate::trainers::burn_loop::{Examples, Fitting};
use crate::trainers::layers::{self, LayerLearner};
use crate::{Network, Progress, Recipe, Schedule, TrainHost, TrainOptions};

/// Default for the maximum number of epochs of a bag network.
const BAG_EPOCHS: u32 = 15;
/// Default for the maximum number of epochs of a network of layers.
const LAYER_EPOCHS: u32 = 8;
/// Default learning rate of a network of layers. It is below that of a full training.
const LAYER_RATE: f64 = 2e-3;
/// Maximum number of old rows that give the Fisher information. Each costs a backward pass.
const FISHER_ROWS_MAX: usize = 256;
const STAGE: &str = "training further";

/// Trains the champion's network further.
pub(super) fn train(job: &mut Job<'_>, host: &mut dyn TrainHost) -> Result<Model, NeuralError> {
    let champion = job.task.champion;
    match (champion.engine_as(), champion.engine_as()) {
        (Some(classifier), _) => train_bag(job, classifier, host),
        (_, Some(layers)) => train_layers(job, layers, host),
        (None, None) => Err(job.wrong_engine()),
    }
}

/// Returns the old rows whose Fisher information protects weights, and the strength of `ewc`.
fn plan_consolidation(job: &mut Job<'_>, host: &mut dyn TrainHost) -> Option<(Vec<usize>, f32)> {
    let strength = job.unread.ewc.take()?;
    let rows = draw(&job.task.train.weights[..job.task.old_rows], FISHER_ROWS_MAX);
    if rows.is_empty() {
        job.notes.push("the set has no replayed old rows, so `ewc` is not used".to_owned());
        return None;
    }
    host.stage("measuring the importance of weights");
    Some((rows, strength as f32))
}

fn choose_recipe(job: &mut Job<'_>) -> Recipe {
    let network = Network::for_dataset(&empty_dataset(&job.manifest));
    let recipe = Recipe::choose(network, job.manifest.labels.len(), job.task.train.rows.len());
    let scale = job.read_learning_rate().map_or(1.0, |rate| rate / recipe.rate);
    Recipe {
        epochs_max: job.read_epochs().unwrap_or(BAG_EPOCHS),
        rate: recipe.rate * scale,
        rate_sparse: recipe.rate_sparse * scale,
        ..recipe
    }
}

fn train_bag(
    job: &mut Job<'_>,
    champion: &Classifier,
    host: &mut dyn TrainHost,
) -> Result<Model, NeuralError> {
    let Retraining { train, calibration, seed, .. } = job.task;
    let (space, initial) = (&champion.space, champion.trained_weights());
    let encode = |part: &LabelledRows, positions: &[usize]| EncodedRows {
        rows: positions.iter().map(|at| space.encode(&part.rows[*at], true)).collect(),
        labels: select(&part.labels, positions),
        ..EncodedRows::default()
    };
    let learnt = EncodedRows {
        weights: train.relative_weights().map(|weight| weight as f32).collect(),
        ..encode(train, &Vec::from_iter(0..train.rows.len()))
    };
    let validation = encode(calibration, &replicate(&calibration.weights));
    let consolidation = plan_consolidation(job, host).map(|(rows, strength)| {
        let old_row = |at: usize| (space.encode(&train.rows[at], false), train.labels[at]);
        let rows: Vec<_> = rows.into_iter().map(old_row).collect();
        BagConsolidation::new(&initial, &rows, strength, host)
    });
    let (consolidation, recipe) = (consolidation.transpose()?, choose_recipe(job));
    let (labels, epochs_max) = (job.manifest.labels.len(), recipe.epochs_max);
    let steps_max = steps_per_epoch(train.rows.len(), recipe.batch_size) * u64::from(epochs_max);
    let options = RunOptions {
        recipe,
        seed,
        space,
        label_weights: vec![1.0; labels],
        epochs: None,
        schedule: Schedule::default(),
        start: Progress { steps_max, epochs_max, ..Progress::default() },
        initial: Some(&initial),
        consolidation: consolidation.as_ref(),
    };
    host.stage(STAGE);
    let mut weights = bag_loop::run(&options, &learnt, &validation, host)?.weights;
    round_to_half(&mut weights.table);
    let logits = bag_loop::logits(&weights, space, &validation.rows);
    let energies: Vec<f32> = logits.chunks_exact(labels).map(energy).collect();
    let unseen: Vec<f32> = validation.rows.iter().map(|row| row.unseen).collect();
    let distance = Distance::fit(&mut unseen.clone(), &mut energies.clone());
    let manifest = ModelManifest {
        temperature: fit_temperature(&logits, labels, &validation.labels),
        ood_threshold: Some(f64::from(distance.threshold(&unseen, &energies))),
        ..job.manifest.clone()
    };
    if !champion.online_state.is_empty() {
        job.notes.push("the challenger has no checkpoint for the method `online`".to_owned());
    }
    Ok(Model::new(manifest, Classifier::new(space.clone(), weights, distance)))
}

fn train_layers(
    job: &mut Job<'_>,
    champion: &LayerModel,
    host: &mut dyn TrainHost,
) -> Result<Model, NeuralError> {
    let Retraining { train, calibration, seed, .. } = job.task;
    let (LayerModel { file, space, kernel, distance }, count) = (champion, train.rows.len());
    let mut inputs = space.encode_all(&job.manifest.columns, &train.rows)?;
    inputs.extend(space.encode_all(&job.manifest.columns, &calibration.rows)?);
    let labels = [&train.labels[..], &calibration.labels].concat();
    let validation = Vec::from_iter(replicate(&calibration.weights).iter().map(|at| at + count));
    let options = TrainOptions {
        seed,
        epochs_max: Some(job.read_epochs().unwrap_or(LAYER_EPOCHS)),
        learning_rate: Some(job.read_learning_rate().unwrap_or(LAYER_RATE)),
        ..TrainOptions::default()
    };
    let mut options = layers::fit_options(&options, file, &kernel.plan, count);
    options.identity += &format!(" {:?} {}", job.task.options.ewc, job.task.old_rows);
    let device = &verdict_engines::backend::training_device();
    let fitting = Fitting {
        learner: &LayerLearner { plan: &kernel.plan, inputs: &inputs },
        examples: Examples {
            train: &Vec::from_iter(0..count),
            validation: &validation,
            labels: &labels,
            label_weights: &vec![1.0; job.manifest.labels.len()],
            row_weights: &Vec::from_iter(train.relative_weights().map(|weight| weight as f32)),
            soft_targets: None,
        },
        options: &options,
        device,
        consolidation: None,
    };
    let network = LayerNetwork::new(&kernel.plan, kernel.weights().cloned().collect(), device);
    let consolidation = plan_consolidation(job, host)
        .map(|(rows, strength)| fitting.consolidate(&network, &rows, strength, host))
        .transpose()?;
    host.stage(STAGE);
    let fitted = Fitting { consolidation: consolidation.as_ref(), ..fitting }.run(network, host)?;
    let kernel = LayerKernel::new(kernel.plan.clone(), fitted.network.weights())
        .map_err(|error| NeuralError::training(error.to_string()))?;
    let mut model =
        LayerModel { file: file.clone(), space: space.clone(), kernel, distance: *distance };
    let mut manifest = job.manifest.clone();
    let validation = validation.iter().map(|at| (&inputs[*at], labels[*at]));
    layers::calibrate(&mut model, &mut manifest, validation)?;
    Ok(Model::new(manifest, model))
}
