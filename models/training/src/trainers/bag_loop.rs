//! One training run: batches, steps, and the best weights on the validation part.

mod checkpoint;
mod consolidation;

use burn::module::Module;
use burn::optim::{AdamWConfig, GradientsParams, ModuleOptimizer};
use burn::tensor::{Device, Tensor, TensorData, activation};
use verdict_engines::NeuralError;
use verdict_engines::features::{ColumnFeatures, EncodedRow, FeatureSpace};
use verdict_engines::kernel::{self, KernelScratch};
use verdict_engines::model::highest;
use verdict_engines::network::{Head, LayerWeights, NetworkShape, NetworkWeights, tensor_values};
use verdict_stats::calibration::{fit_temperature, negative_log_likelihood};
use verdict_stats::random::SeededRandom;

use crate::trainers::recipe::Recipe;
use crate::trainers::table::{TableOptimiser, TrainingTable};
use crate::trainers::{CurvePoint, Progress, Schedule, Store, TrainHost};
pub use consolidation::BagConsolidation;

/// Purpose numbers of the random sequences, so that one does not affect another.
const PURPOSE_INITIAL: u64 = 10;
const PURPOSE_ORDER: u64 = 11;
const PURPOSE_DROPOUT: u64 = 12;

/// Rows with their labels, encoded for accumulated number columns.
#[derive(Default)]
pub struct EncodedRows {
    /// The rows.
    pub rows: Vec<EncodedRow>,
    /// The label of each row.
    pub labels: Vec<u32>,
    /// Probabilities `[rows, labels]` that replace the labels as targets; empty without a teacher.
    pub targets: Vec<f32>,
    /// Factor of the weight of each row, 1 on average; empty if all are 1.
    pub weights: Vec<f32>,
}

/// Options of a training run.
pub struct RunOptions<'a> {
    /// Sizes and rates.
    pub recipe: Recipe,
    /// Seed of every random choice.
    pub seed: u64,
    /// The features.
    pub space: &'a FeatureSpace,
    /// Weight of each label.
    pub label_weights: Vec<f32>,
    /// Stop after this epoch and return its weights. If `None`, the run stops early and returns the
    /// best weights.
    pub epochs: Option<u32>,
    /// Course of the learning rate.
    pub schedule: Schedule,
    /// Progress of the whole training at the start of this run.
    pub start: Progress,
    /// Weights to continue from, in place of random ones of the recipe's shape.
    pub initial: Option<&'a NetworkWeights>,
    /// A pull towards earlier weights.
    pub consolidation: Option<&'a BagConsolidation<'a>>,
}

impl RunOptions<'_> {
    const fn checkpoint_key(&self) -> &'static str {
        if self.epochs.is_some() { "bag refit" } else { "bag" }
    }
}

/// Counters and history of a run.
#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Position {
    /// Number of completed epochs.
    epochs: u32,
    /// Number of completed steps in the current epoch.
    batches: usize,
    /// Sum of their losses.
    loss_sum: f64,
    /// Number of completed steps in all epochs.
    step: u64,
    /// The best epoch on the validation part.
    best: Option<CurvePoint>,
    curve: Vec<CurvePoint>,
    is_finished: bool,
}

/// The result of a run.
pub struct RunResult {
    /// The weights, with the table as trained (not accumulated).
    pub weights: NetworkWeights,
    /// The epoch of the weights.
    pub epoch: u32,
    /// The learning curve; empty for a fixed number of epochs.
    pub curve: Vec<CurvePoint>,
}

/// Returns the number of steps in one epoch.
pub fn steps_per_epoch(rows: usize, batch_size: usize) -> u64 {
    rows.div_ceil(batch_size.max(1)) as u64
}

/// Trains a network on `train`. `validation` determines the best epoch.
pub fn run(
    options: &RunOptions<'_>,
    train: &EncodedRows,
    validation: &EncodedRows,
    host: &mut dyn TrainHost,
) -> Result<RunResult, NeuralError> {
    let labels = options.label_weights.len();
    let shape = options.recipe.shape(options.space.len(), labels);
    let shape = options.initial.map_or(shape, |weights| weights.shape);
    if !shape.is_sound() {
        return Err(NeuralError::training("the network would be too large for these columns"));
    }
    let initial = || RunState::new(options, shape, train);
    let mut state = match host.load(Store::Checkpoint, options.checkpoint_key()) {
        None => initial(),
        Some(bytes) => initial().restore(&bytes).unwrap_or_else(|| {
            host.note("a checkpoint does not fit the network, so its work is repeated".to_owned());
            initial()
        }),
    };
    let mut random = SeededRandom::new(options.seed, PURPOSE_ORDER);
    let epochs = options.epochs.unwrap_or(options.recipe.epochs_max);
    for epoch in 1..=epochs {
        if state.position.is_finished {
            break;
        }
        // A resumed run repeats the shuffles of completed epochs, to reach the same order.
        let mut order: Vec<usize> = (0..train.rows.len()).collect();
        random.shuffle(&mut order);
        if epoch > state.position.epochs {
            let loss = state.epoch(train, &order, host)?;
            let has_stalled = options.epochs.is_none() && state.record_epoch(loss, validation);
            state.position.is_finished = has_stalled || epoch == epochs;
        }
    }
    if state.best.is_none() {
        state.best = Some(state.weights());
    }
    state.save(host);
    Ok(RunResult {
        weights: state.best.take().unwrap_or_else(|| state.weights()),
        epoch: state.position.best.map_or(epochs, |best| best.epoch),
        curve: state.position.curve,
    })
}

fn new_optimiser(recipe: &Recipe) -> ModuleOptimizer {
    AdamWConfig::new().with_weight_decay(recipe.weight_decay).with_epsilon(1e-8).init()
}

/// Returns the logits of encoded rows, row-major.
pub fn logits(weights: &NetworkWeights, space: &FeatureSpace, rows: &[EncodedRow]) -> Vec<f32> {
    let mut table = weights.table.clone();
    space.accumulate(&mut table, weights.shape.width());
    let mut scratch = KernelScratch::default();
    let mut logits = Vec::with_capacity(rows.len() * weights.shape.labels);
    for row in rows {
        kernel::forward(weights, &table, row, &mut scratch, &mut logits);
    }
    logits
}

/// Returns the loss at the best temperature, and the accuracy. Training increases the size of
/// logits, which does not affect how well they separate the labels. The temperature removes this
/// effect.
fn validate(weights: &NetworkWeights, space: &FeatureSpace, rows: &EncodedRows) -> (f64, f64) {
    let labels = weights.shape.labels;
    let logits = logits(weights, space, &rows.rows);
    let temperature = fit_temperature(&logits, labels, &rows.labels);
    let loss = negative_log_likelihood(&logits, labels, &rows.labels, temperature);
    let right = logits
        .chunks_exact(labels)
        .zip(&rows.labels)
        .filter(|(row, label)| highest(row) == **label as usize)
        .count();
    (loss, right as f64 / rows.labels.len().max(1) as f64)
}

struct RunState<'a> {
    options: &'a RunOptions<'a>,
    device: Device,
    shape: NetworkShape,
    table: TrainingTable,
    head: Head,
    optimiser: ModuleOptimizer,
    dropout: SeededRandom,
    position: Position,
    /// Weights of the best epoch, or the result of a finished run.
    best: Option<NetworkWeights>,
    steps_max: u64,
    template: NetworkWeights,
}

impl<'a> RunState<'a> {
    fn new(options: &'a RunOptions<'a>, shape: NetworkShape, train: &EncodedRows) -> Self {
        let recipe = options.recipe;
        let device = Device::flex().autodiff();
        let random = || initial_weights(options, shape, &train.rows);
        let mut template = options.initial.cloned().unwrap_or_else(random);
        let table =
            TrainingTable::new(std::mem::take(&mut template.table), shape.width(), options.space);
        let head = Head::from_weights(&template, &device).with_stable_ids();
        let optimiser = new_optimiser(&recipe);
        let per_epoch = steps_per_epoch(train.rows.len(), recipe.batch_size);
        Self {
            options,
            device,
            shape,
            table,
            head,
            optimiser,
            dropout: SeededRandom::new(options.seed, PURPOSE_DROPOUT),
            position: Position::default(),
            best: None,
            steps_max: per_epoch * u64::from(recipe.epochs_max),
            template,
        }
    }

    /// Runs the remaining steps of the current epoch, and returns the epoch's mean loss.
    fn epoch(
        &mut self,
        train: &EncodedRows,
        order: &[usize],
        host: &mut dyn TrainHost,
    ) -> Result<f64, NeuralError> {
        let start = self.options.start;
        let accuracy = self.position.curve.last().and_then(|point| point.validation_accuracy);
        for batch in order.chunks(self.options.recipe.batch_size.max(1)).skip(self.position.batches)
        {
            let loss = self.batch(train, batch);
            if !loss.is_finite() {
                return Err(NeuralError::training("the loss is not a number: lower the rate"));
            }
            let position = &mut self.position;
            position.loss_sum += loss;
            position.batches += 1;
            position.step += 1;
            host.progress(Progress {
                step: start.step + position.step,
                epoch: position.epochs + 1,
                loss: position.loss_sum / position.batches as f64,
                validation_accuracy: accuracy.or(start.validation_accuracy),
                ..start
            });
            let must_stop = host.should_stop();
            if must_stop || host.is_checkpoint_due() {
                self.save(host);
            }
            if must_stop {
                return Err(NeuralError::Interrupted);
            }
        }
        self.position.epochs += 1;
        Ok(std::mem::take(&mut self.position.loss_sum)
            / std::mem::take(&mut self.position.batches) as f64)
    }

    /// Validates the completed epoch and keeps the best weights. Returns whether to stop early.
    fn record_epoch(&mut self, train_loss: f64, validation: &EncodedRows) -> bool {
        let (weights, epoch) = (self.weights(), self.position.epochs);
        let (validation_loss, accuracy) = validate(&weights, self.options.space, validation);
        let point =
            CurvePoint { epoch, train_loss, validation_loss, validation_accuracy: Some(accuracy) };
        self.position.curve.push(point);
        if self.position.best.is_none_or(|best| validation_loss < best.validation_loss) {
            (self.position.best, self.best) = (Some(point), Some(weights));
            return false;
        }
        self.position
            .best
            .is_some_and(|best| epoch.saturating_sub(best.epoch) >= self.options.recipe.patience)
    }

    /// Runs one step and returns the loss of the batch.
    fn batch(&mut self, train: &EncodedRows, batch: &[usize]) -> f64 {
        let width = self.shape.width();
        let rows = self.hide_features(train, batch);
        let mut bags = vec![0.0; rows.len() * width];
        for (row, bag) in rows.iter().zip(bags.chunks_exact_mut(width)) {
            self.table.add_bag(row, bag);
        }
        let bag = Tensor::<2>::from_data(TensorData::new(bags, [rows.len(), width]), &self.device)
            .require_grad();
        let (targets, total) = self.targets(train, batch);
        let masks = self.masks(rows.len());
        let logits = self.head.forward(bag.clone(), &masks);
        let scale = -1.0 / (f64::from(total.max(1e-6)) * self.shape.members as f64);
        let loss = (activation::log_softmax(logits, 2) * targets).sum().mul_scalar(scale);
        let loss = match self.options.consolidation {
            Some(consolidation) => loss + consolidation.head.penalty(&self.head),
            None => loss,
        };
        let mut gradients = loss.backward();
        let bag_gradient = bag.grad_remove(&mut gradients).map(tensor_values).unwrap_or_default();
        let loss = tensor_values(loss).first().copied().unwrap_or(f32::NAN);

        let share = self.options.schedule.factor(self.position.step, self.steps_max);
        let recipe = self.options.recipe;
        let gradients = GradientsParams::from_grads(gradients, &self.head);
        self.head = self.optimiser.step(recipe.rate * share, self.head.clone(), gradients);
        for (row, gradient) in rows.iter().zip(bag_gradient.chunks_exact(width)) {
            self.table.add_gradient(row, gradient);
        }
        let optimiser = TableOptimiser {
            beta_1: 0.9,
            beta_2: 0.999,
            epsilon: 1e-8,
            weight_decay: recipe.weight_decay,
        };
        let pull = self.options.consolidation.map(BagConsolidation::table_pull);
        self.table.step(self.options.space, optimiser, pull, |is_number| {
            (share * if is_number { recipe.rate } else { recipe.rate_sparse }) as f32
        });
        f64::from(loss)
    }

    /// Returns the rows of a batch without a random share of their text features.
    fn hide_features(&mut self, train: &EncodedRows, batch: &[usize]) -> Vec<EncodedRow> {
        let hidden = self.options.recipe.dropout_features;
        let texts: Vec<std::ops::Range<usize>> = self.options.space.text_ranges();
        let mut rows = Vec::with_capacity(batch.len());
        for &index in batch {
            let row = &train.rows[index];
            if hidden <= 0.0 || texts.is_empty() {
                rows.push(row.clone());
                continue;
            }
            let mut sparse = EncodedRow::default();
            for (&feature, &weight) in row.features.iter().zip(&row.weights) {
                let is_text = texts.iter().any(|range| range.contains(&(feature as usize)));
                if !is_text {
                    sparse.features.push(feature);
                    sparse.weights.push(weight);
                } else if self.dropout.unit() as f32 >= hidden {
                    sparse.features.push(feature);
                    sparse.weights.push(weight / (1.0 - hidden));
                }
            }
            rows.push(sparse);
        }
        rows
    }

    /// Returns the smoothed, weighted targets `[1, batch, labels]` and the sum of weights.
    fn targets(&self, train: &EncodedRows, batch: &[usize]) -> (Tensor<3>, f32) {
        let labels = self.shape.labels;
        let smoothing = self.options.recipe.label_smoothing;
        let mut targets = vec![0.0; batch.len() * labels];
        let mut total = 0.0;
        for (&index, target) in batch.iter().zip(targets.chunks_exact_mut(labels)) {
            let label = train.labels[index] as usize;
            // The sum leaves out the weights of rows. It would cancel them in a small batch.
            total += self.options.label_weights[label];
            let weight = self.options.label_weights[label]
                * train.weights.get(index).copied().unwrap_or(1.0);
            target.fill(weight * smoothing / labels as f32);
            match train.targets.chunks_exact(labels).nth(index) {
                Some(shares) => kernel::add_scaled(target, weight * (1.0 - smoothing), shares),
                None => target[label] += weight * (1.0 - smoothing),
            }
        }
        let data = TensorData::new(targets, [1, batch.len(), labels]);
        (Tensor::from_data(data, &self.device), total)
    }

    /// Returns dropout masks for the inputs of every layer.
    fn masks(&mut self, batch: usize) -> Vec<Tensor<3>> {
        let silenced = self.options.recipe.dropout_hidden;
        if silenced <= 0.0 {
            return Vec::new();
        }
        let (members, hidden) = (self.shape.members, self.shape.hidden);
        let keep = 1.0 / (1.0 - silenced);
        (0..self.shape.depth)
            .map(|_| {
                let mask: Vec<f32> = (0..members * batch * hidden)
                    .map(|_| if (self.dropout.unit() as f32) < silenced { 0.0 } else { keep })
                    .collect();
                let data = TensorData::new(mask, [members, batch, hidden]);
                Tensor::from_data(data, &self.device)
            })
            .collect()
    }

    fn weights(&self) -> NetworkWeights {
        let mut weights = self.template.clone();
        self.head.clone().valid().store(&mut weights);
        weights.table = self.table.values().to_vec();
        weights
    }
}

/// Returns random weights. A unit's input has a standard deviation of `gain` over the training
/// rows, divided evenly among the kinds of columns. The linear path starts at zero.
fn initial_weights(
    options: &RunOptions<'_>,
    shape: NetworkShape,
    rows: &[EncodedRow],
) -> NetworkWeights {
    let mut random = SeededRandom::new(options.seed, PURPOSE_INITIAL);
    let own = shape.members * shape.hidden;
    let mut table = vec![0.0; shape.features * shape.width()];
    let columns = options.space.columns();
    let texts = columns.iter().filter(|c| matches!(c, ColumnFeatures::Text(_))).count();
    for (index, column) in columns.iter().enumerate() {
        let range = options.space.range(index);
        let deviation = match column {
            // Each text has the squared length 2 (words and characters).
            ColumnFeatures::Text(_) => options.recipe.gain / (2.0 * texts as f32).sqrt(),
            ColumnFeatures::Number(_) | ColumnFeatures::Category(_) => {
                options.recipe.gain / number_length(columns, rows.len()).sqrt()
            }
        };
        for feature in range {
            let start = feature * shape.width();
            for value in &mut table[start..start + own] {
                *value = random.normal() as f32 * deviation;
            }
        }
    }
    let layers = shape.layers().into_iter().map(|(inputs, outputs)| {
        let deviation = (2.0 / inputs as f32).sqrt();
        let weight = (0..shape.members * inputs * outputs)
            .map(|_| random.normal() as f32 * deviation)
            .collect();
        LayerWeights { weight, bias: vec![0.0; shape.members * outputs] }
    });
    NetworkWeights { shape, layers: layers.collect(), bias: vec![0.0; shape.width()], table }
}

/// Estimates the squared length of the encoding of all numbers and categories in a row. On average
/// half of the bins of a number are below its value.
fn number_length(columns: &[ColumnFeatures], _rows: usize) -> f32 {
    let length: f32 = columns
        .iter()
        .map(|column| match column {
            ColumnFeatures::Text(_) => 0.0,
            ColumnFeatures::Number(bins) => 1.0 + bins.edges.len() as f32 / 2.0,
            ColumnFeatures::Category(_) => 1.0,
        })
        .sum();
    length.max(1.0)
}
