//! Training loop for any burn module that classifies rows of different lengths.
//!
//! The loop forms batches by length, minimises the cross-entropy with AdamW, validates after each
//! epoch and returns the best weights. Every random choice is a function of the seed and the step.
//! A run that continues from a checkpoint therefore ends with the weights of an uninterrupted run.

mod checkpoint;
mod consolidation;
mod optimiser;

use burn::module::Module;
use burn::tensor::{Device, Tensor, TensorData, activation};
use sha2::{Digest, Sha256};
use verdict_engines::NeuralError;
use verdict_engines::dropout::Dropout;
use verdict_engines::model::highest;
use verdict_engines::network::tensor_values;
use verdict_stats::calibration::{fit_temperature, negative_log_likelihood};
use verdict_stats::random::SeededRandom;

use super::{CurvePoint, Progress, Schedule, Store, TrainHost, TrainOptions};
use checkpoint::{RunState, tensor_bytes};
pub(crate) use consolidation::Consolidation;
use optimiser::{FlatTensors, Optimiser, Update, flatten_gradients, with_weights};

/// First purpose numbers of the random sequences of epochs and of steps.
const PURPOSE_ORDER: u64 = 1 << 48;
const PURPOSE_DROPOUT: u64 = 2 << 48;
/// Number of batches whose rows are sorted by length together. More would save padding, but length
/// often predicts the label, and a batch should mix labels.
const SORTED_BATCHES: usize = 16;

/// Inputs of all rows, and the forward pass over them. Rows are indices.
pub(crate) trait Learner {
    /// The module. Parameters that require no gradient stay as they are.
    type Network: Module;

    /// Returns the number of tokens of a row.
    fn length(&self, row: usize) -> usize;

    /// Adds the input of a row to the hash that identifies the run's checkpoint.
    fn hash_row(&self, row: usize, hash: &mut Sha256);

    /// Returns the logits `[rows, labels]`. All randomness must come from `dropout`.
    fn logits(
        &self,
        network: &Self::Network,
        rows: &[usize],
        dropout: &mut Dropout,
        device: &Device,
    ) -> Tensor<2>;
}

/// Rows to learn from and their targets.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Examples<'a> {
    /// Rows to train on, at least one.
    pub train: &'a [usize],
    /// Rows that select the best epoch, at least one.
    pub validation: &'a [usize],
    /// The label of every row.
    pub labels: &'a [u32],
    /// The weight of each label.
    pub label_weights: &'a [f32],
    /// Factor of the weight of every row; empty if all are 1.
    pub row_weights: &'a [f32],
    /// Probabilities `[all rows, labels]` that replace the labels as targets of training.
    pub soft_targets: Option<&'a [f32]>,
}

/// Settings of a run.
#[derive(Debug, Clone)]
pub(crate) struct FitOptions {
    /// Description of whatever else determines the result, such as the layers. A run continues only
    /// from a checkpoint with the same options, inputs, targets and initial weights.
    pub identity: String,
    pub seed: u64,
    pub epochs_max: u32,
    /// Number of epochs without a lower validation loss after which the run stops.
    pub patience: u32,
    /// Number of rows per step.
    pub batch_size: usize,
    /// Maximum number of padded tokens in one forward pass. It bounds the memory: a larger batch
    /// takes several passes, whose gradients are added.
    pub pass_tokens_max: usize,
    /// Maximum learning rate.
    pub rate: f64,
    pub schedule: Schedule,
    pub weight_decay: f32,
    /// Maximum Euclidean norm of all gradients together, above 0.
    pub gradient_norm_max: f32,
    pub label_smoothing: f32,
}

impl FitOptions {
    /// Returns the user's options, with a network's defaults for the epochs and the rate.
    pub fn new(options: &TrainOptions, epochs_max: u32, rate: f64) -> Self {
        Self {
            identity: String::new(),
            seed: options.seed,
            epochs_max: options.epochs_max.unwrap_or(epochs_max),
            patience: options.patience.unwrap_or(5),
            batch_size: options.batch_size.unwrap_or(32),
            pass_tokens_max: 2_048,
            rate: options.learning_rate.unwrap_or(rate),
            schedule: options.schedule,
            weight_decay: 0.01,
            gradient_norm_max: 1.0,
            label_smoothing: options.label_smoothing.unwrap_or(0.0),
        }
    }
}

/// Result of a run.
pub(crate) struct Fitted<M> {
    /// The network of the best epoch, without autodiff.
    pub network: M,
    /// That epoch, from 1.
    pub best_epoch: u32,
    pub curve: Vec<CurvePoint>,
}

/// A training run.
pub(crate) struct Fitting<'a, L> {
    pub learner: &'a L,
    pub examples: Examples<'a>,
    pub options: &'a FitOptions,
    /// The device of the network, with autodiff.
    pub device: &'a Device,
    /// A pull towards earlier weights. [`FitOptions::identity`] must describe it.
    pub consolidation: Option<&'a Consolidation>,
}

impl<L: Learner> Fitting<'_, L> {
    /// Trains a network, from the host's checkpoint if it has one for this run.
    ///
    /// # Errors
    /// [`NeuralError::Interrupted`] if the host asks to stop; the checkpoint is saved first.
    /// [`NeuralError::Training`] if the loss or the gradients are not finite.
    pub fn run(
        &self,
        network: L::Network,
        host: &mut dyn TrainHost,
    ) -> Result<Fitted<L::Network>, NeuralError> {
        let mut state = RunState::new(Optimiser::new(&network));
        let Examples { train, validation, .. } = self.examples;
        if state.best_weights.is_empty() || train.is_empty() || validation.is_empty() {
            return Err(NeuralError::training("training needs weights, rows and validation rows"));
        }
        let key = self.checkpoint_key(&state.best_weights);
        if let Some(bytes) = host.load(Store::Checkpoint, &key) {
            host.note(match state.restore(&bytes) {
                Some(()) => format!("training continued after step {}", self.steps_done(&state)),
                None => "the checkpoint is corrupted, so training started again".to_owned(),
            });
        }
        let best_epoch = loop {
            let epochs = state.position.curve.len() as u32;
            let best = state.position.best.map_or(0, |(epoch, _)| epoch);
            let has_stalled = epochs.saturating_sub(best) >= self.options.patience.max(1);
            if epochs >= self.options.epochs_max || has_stalled {
                break best;
            }
            self.train_epoch(&network, &mut state, &key, host)?;
            self.validate(&network, &mut state)?;
        };
        let network = with_weights(network, state.best_weights).valid();
        Ok(Fitted { network, best_epoch, curve: state.position.curve })
    }

    fn checkpoint_key(&self, weights: &FlatTensors) -> String {
        let Examples { train, validation, labels, label_weights, row_weights, soft_targets } =
            self.examples;
        let mut hash = Sha256::new();
        hash.update(&self.options.identity);
        hash.update(format!("{:?} {label_weights:?} {}", self.options, train.len()));
        for &row in train.iter().chain(validation) {
            hash.update(labels[row].to_le_bytes());
            self.learner.hash_row(row, &mut hash);
        }
        soft_targets.into_iter().flatten().for_each(|target| hash.update(target.to_le_bytes()));
        row_weights.iter().for_each(|weight| hash.update(weight.to_le_bytes()));
        weights.iter().for_each(|tensor| hash.update(tensor_bytes(tensor)));
        format!("network-{}", hex::encode(&hash.finalize()[..12]))
    }

    fn steps_per_epoch(&self) -> u64 {
        crate::trainers::bag_loop::steps_per_epoch(
            self.examples.train.len(),
            self.options.batch_size,
        )
    }

    fn steps_done(&self, state: &RunState) -> u64 {
        let position = &state.position;
        position.curve.len() as u64 * self.steps_per_epoch() + u64::from(position.batches)
    }

    /// Runs the remaining steps of the current epoch.
    fn train_epoch(
        &self,
        network: &L::Network,
        state: &mut RunState,
        key: &str,
        host: &mut dyn TrainHost,
    ) -> Result<(), NeuralError> {
        let FitOptions { epochs_max, weight_decay, gradient_norm_max, .. } = *self.options;
        let epoch = state.position.curve.len() as u32 + 1;
        let steps_max = self.steps_per_epoch() * u64::from(epochs_max);
        for batch in self.batches(epoch).iter().skip(state.position.batches as usize) {
            let must_stop = host.should_stop();
            if must_stop || host.is_checkpoint_due() {
                host.save(Store::Checkpoint, key, &state.to_bytes());
            }
            if must_stop {
                return Err(NeuralError::Interrupted);
            }
            let step = self.steps_done(state);
            let current = with_weights(network.clone(), state.optimiser.weights.clone());
            let (loss, mut gradients) = self.differentiate(&current, batch, step);
            if let Some(consolidation) = self.consolidation {
                gradients = consolidation.add_gradients(&state.optimiser.weights, gradients);
            }
            let rate = self.options.rate * self.options.schedule.factor(step, steps_max);
            let update = Update { step, rate, weight_decay, gradient_norm_max };
            let norm = state.optimiser.step(gradients, &update);
            if !(loss.is_finite() && norm.is_finite()) {
                return Err(diverged(epoch));
            }
            let position = &mut state.position;
            position.batches += 1;
            position.loss_sum += f64::from(loss);
            host.progress(Progress {
                step: step + 1,
                steps_max,
                epoch,
                epochs_max,
                loss: position.loss_sum / f64::from(position.batches),
                validation_accuracy: position.curve.last().and_then(|at| at.validation_accuracy),
                refit: false,
            });
        }
        Ok(())
    }

    /// Returns the batches of an epoch. The rows of each are in ascending order of length.
    fn batches(&self, epoch: u32) -> Vec<Vec<usize>> {
        let mut random = SeededRandom::new(self.options.seed, PURPOSE_ORDER + u64::from(epoch));
        let size = self.options.batch_size.max(1);
        let mut rows = self.examples.train.to_vec();
        random.shuffle(&mut rows);
        for group in rows.chunks_mut(size * SORTED_BATCHES) {
            group.sort_by_key(|row| self.learner.length(*row));
        }
        let mut batches: Vec<Vec<usize>> = rows.chunks(size).map(<[usize]>::to_vec).collect();
        random.shuffle(&mut batches);
        batches
    }

    /// Divides rows in ascending order of length into forward passes.
    fn passes<'r>(&self, mut rows: &'r [usize]) -> Vec<&'r [usize]> {
        let mut passes = Vec::new();
        while let Some(longest) = rows.last() {
            let count = self.options.pass_tokens_max / self.learner.length(*longest).max(1);
            let (shorter, pass) = rows.split_at(rows.len().saturating_sub(count.max(1)));
            passes.push(pass);
            rows = shorter;
        }
        passes
    }

    /// Returns the mean loss of a batch and its gradients.
    fn differentiate(
        &self,
        network: &L::Network,
        batch: &[usize],
        step: u64,
    ) -> (f32, FlatTensors) {
        let mut dropout =
            Dropout::new(SeededRandom::new(self.options.seed, PURPOSE_DROPOUT + step));
        let (mut loss_sum, mut sums) = (0.0, FlatTensors::new());
        for rows in self.passes(batch) {
            let logits = self.learner.logits(network, rows, &mut dropout, self.device);
            // The divisor is the number of rows. The sum of their weights would cancel the weights
            // in a batch of one label, and batches by length often are.
            let loss = (activation::log_softmax(logits, 1) * self.targets(rows)).sum();
            let loss = loss.mul_scalar(-1.0 / batch.len() as f32);
            let gradients = flatten_gradients(network, loss.backward());
            sums = if sums.is_empty() {
                gradients
            } else {
                sums.into_iter().zip(gradients).map(|(sum, gradient)| sum + gradient).collect()
            };
            loss_sum += tensor_values(loss).first().copied().unwrap_or(f32::NAN);
        }
        (loss_sum, sums)
    }

    /// Returns the smoothed, weighted targets `[rows, labels]`.
    fn targets(&self, rows: &[usize]) -> Tensor<2> {
        let Examples { labels, label_weights, row_weights, soft_targets, .. } = self.examples;
        let (count, smoothing) = (label_weights.len(), self.options.label_smoothing);
        let mut targets = Vec::with_capacity(rows.len() * count);
        for &row in rows {
            let label = labels[row] as usize;
            let weight = label_weights[label] * row_weights.get(row).copied().unwrap_or(1.0);
            targets.extend((0..count).map(|index| {
                let hard = f32::from(u8::from(index == label));
                let share = soft_targets.map_or(hard, |soft| soft[row * count + index]);
                weight * (share * (1.0 - smoothing) + smoothing / count as f32)
            }));
        }
        Tensor::from_data(TensorData::new(targets, [rows.len(), count]), self.device)
    }

    /// Ends an epoch. Epochs are compared by the loss at the best temperature, because the model is
    /// calibrated afterwards.
    fn validate(&self, network: &L::Network, state: &mut RunState) -> Result<(), NeuralError> {
        let network = with_weights(network.clone(), state.optimiser.weights.clone()).valid();
        let device = self.device.clone().inner();
        let mut rows = self.examples.validation.to_vec();
        rows.sort_by_key(|row| self.learner.length(*row));
        let (mut logits, mut truth) = (Vec::new(), Vec::new());
        for pass in self.passes(&rows) {
            let computed = self.learner.logits(&network, pass, &mut Dropout::off(), &device);
            logits.extend(tensor_values(computed));
            truth.extend(pass.iter().map(|row| self.examples.labels[*row]));
        }
        let position = &mut state.position;
        let (labels, epoch) = (self.examples.label_weights.len(), position.curve.len() as u32 + 1);
        if logits.len() != truth.len() * labels || logits.iter().any(|logit| !logit.is_finite()) {
            return Err(diverged(epoch));
        }
        let temperature = fit_temperature(&logits, labels, &truth);
        let loss = negative_log_likelihood(&logits, labels, &truth, temperature);
        let pairs = logits.chunks_exact(labels).zip(&truth);
        let right = pairs.filter(|(row, label)| highest(row) == **label as usize).count();
        position.curve.push(CurvePoint {
            epoch,
            train_loss: position.loss_sum / f64::from(position.batches.max(1)),
            validation_loss: loss,
            validation_accuracy: Some(right as f64 / truth.len() as f64),
        });
        if position.best.is_none_or(|(_, lowest)| loss < lowest) {
            position.best = Some((epoch, loss));
            state.best_weights.clone_from(&state.optimiser.weights);
        }
        (position.batches, position.loss_sum) = (0, 0.0);
        Ok(())
    }
}

fn diverged(epoch: u32) -> NeuralError {
    NeuralError::training(format!(
        "the loss is not a number in epoch {epoch}: lower --learning-rate"
    ))
}
