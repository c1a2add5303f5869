//! Network with one hidden layer over the mean pools, with one softmax per level.
//!
//! Its gradient is three matrix products, so it runs directly on the packed kernels. The optimiser
//! is AdamW (Loshchilov and Hutter 2019).

use verdict_engines::NeuralError;
use verdict_engines::engine::head::{DenseLayer, Sample};
use verdict_engines::kernel::add_scaled;
use verdict_engines::model::highest;
use verdict_kernels::{MatrixView, multiply};
use verdict_stats::calibration::softmax;
use verdict_stats::random::SeededRandom;

use super::Examples;
use crate::trainers::{CurvePoint, Progress, TrainHost};

const HIDDEN: usize = 512;
const EPOCHS: usize = 12;
/// Small data sets get more epochs, until they reach this number of steps.
const STEPS_MIN: usize = 200;
const BATCH_SIZE: usize = 128;
const RATE: f64 = 2e-3;
const WEIGHT_DECAY: f32 = 0.05;
/// Share of the inputs and of the hidden units that a step drops.
const DROPOUT: f32 = 0.3;
/// Weight of the loss of each level beside that of the labels.
const LEVEL_WEIGHT: f32 = 0.5;
/// Purpose number of the random sequence.
const PURPOSE: u64 = 411;

/// Trained values with the two moments of their gradient.
struct Parameters {
    values: Vec<f32>,
    gradient: Vec<f32>,
    mean: Vec<f32>,
    square: Vec<f32>,
}

impl Parameters {
    fn new(values: Vec<f32>) -> Self {
        let zeros = vec![0.0; values.len()];
        Self { values, gradient: zeros.clone(), mean: zeros.clone(), square: zeros }
    }

    /// Takes the step with the number `step`, from 1.
    fn update(&mut self, rate: f32, step: u64) {
        let length =
            rate * (1.0 - 0.999f32.powf(step as f32)).sqrt() / (1.0 - 0.9f32.powf(step as f32));
        let moments = self.mean.iter_mut().zip(&mut self.square);
        for ((value, slope), (mean, square)) in
            self.values.iter_mut().zip(&self.gradient).zip(moments)
        {
            // The offset keeps the moments of dead units away from slow subnormal numbers.
            let slope = slope + 1e-15;
            *mean = 0.9 * *mean + 0.1 * slope;
            *square = 0.999 * *square + 0.001 * slope * slope;
            *value -= rate * WEIGHT_DECAY * *value + length * *mean / (square.sqrt() + 1e-8);
        }
    }
}

pub fn view(values: &[f32], columns: usize) -> MatrixView<'_> {
    MatrixView::new(values, values.len() / columns, columns)
}

pub fn product(
    out: &mut [f32],
    left: MatrixView<'_>,
    right: MatrixView<'_>,
) -> Result<(), NeuralError> {
    multiply(out, left, right).map_err(|error| NeuralError::training(error.to_string()))
}

/// A linear layer in training. Its weights are `[inputs, outputs]`.
struct Layer {
    inputs: usize,
    outputs: usize,
    weights: Parameters,
    bias: Parameters,
}

impl Layer {
    fn new(inputs: usize, outputs: usize, random: &mut SeededRandom) -> Self {
        let draw = |_| ((2.0 * random.unit() - 1.0) / (inputs as f64).sqrt()) as f32;
        let weights = Parameters::new((0..inputs * outputs).map(draw).collect());
        Self { inputs, outputs, weights, bias: Parameters::new(vec![0.0; outputs]) }
    }

    fn forward(&self, input: &[f32]) -> Result<Vec<f32>, NeuralError> {
        let mut output = vec![0.0; input.len() / self.inputs * self.outputs];
        product(&mut output, view(input, self.inputs), view(&self.weights.values, self.outputs))?;
        output
            .chunks_exact_mut(self.outputs)
            .for_each(|row| add_scaled(row, 1.0, &self.bias.values));
        Ok(output)
    }

    /// Updates the layer from its input and the gradient of its output.
    fn learn(
        &mut self,
        input: &[f32],
        errors: &[f32],
        rate: f32,
        step: u64,
    ) -> Result<(), NeuralError> {
        let input = view(input, self.inputs).transposed();
        product(&mut self.weights.gradient, input, view(errors, self.outputs))?;
        self.bias.gradient.fill(0.0);
        errors
            .chunks_exact(self.outputs)
            .for_each(|row| add_scaled(&mut self.bias.gradient, 1.0, row));
        self.weights.update(rate, step);
        self.bias.update(rate, step);
        Ok(())
    }

    fn finish(self) -> Result<DenseLayer, NeuralError> {
        let column = |output: usize| self.weights.values[output..].iter().step_by(self.outputs);
        DenseLayer::new((0..self.outputs).flat_map(column).copied().collect(), self.bias.values)
    }
}

/// The network in training.
struct Network<'a> {
    examples: &'a Examples<'a>,
    /// Mean and inverse standard deviation of each input.
    scaling: Vec<(f32, f32)>,
    hidden: Layer,
    output: Layer,
    random: SeededRandom,
}

/// Returns the scaling that standardises the mean pools and leaves the other inputs as they are.
fn fit_scaling(examples: &Examples<'_>) -> Vec<(f32, f32)> {
    let mut sums = vec![(0.0f64, 0.0f64); examples.space.pools_width()];
    for sample in &examples.samples {
        for ((sum, squares), value) in sums.iter_mut().zip(&sample.dense) {
            *sum += f64::from(*value);
            *squares += f64::from(*value) * f64::from(*value);
        }
    }
    let rows = examples.samples.len() as f64;
    let standardise = |(sum, squares): (f64, f64)| {
        let mean = sum / rows;
        // The floor keeps a nearly constant input from magnifying rounding errors.
        let variance = (squares / rows - mean * mean).max(1e-4 + 1e-3 * mean * mean);
        (mean as f32, variance.sqrt().recip() as f32)
    };
    let mut scaling: Vec<_> = sums.into_iter().map(standardise).collect();
    scaling.resize(examples.space.dense_width(), (0.0, 1.0));
    scaling
}

impl Network<'_> {
    fn gather<'s>(&self, samples: impl Iterator<Item = &'s Sample>) -> Vec<f32> {
        let mut input = Vec::with_capacity(samples.size_hint().0 * self.scaling.len());
        for sample in samples {
            let values = sample.dense.iter().zip(&self.scaling);
            input.extend(values.map(|(value, (mean, scale))| (value - mean) * scale));
        }
        input
    }

    fn activate(&self, input: &[f32]) -> Result<Vec<f32>, NeuralError> {
        Ok(self.hidden.forward(input)?.into_iter().map(|unit| unit.max(0.0)).collect())
    }

    /// Zeroes random values, and returns the factor by which it raised the others.
    fn drop_out(&mut self, values: &mut [f32]) -> f32 {
        let limit = (self.examples.options.dropout.unwrap_or(DROPOUT) * 256.0) as u8;
        let gain = 256.0 / (256.0 - f32::from(limit));
        for values in values.chunks_mut(8) {
            for (value, byte) in values.iter_mut().zip(self.random.bits().to_le_bytes()) {
                *value *= [gain, 0.0][usize::from(byte < limit)];
            }
        }
        gain
    }

    /// Writes the gradient of a row's logits, and returns the loss of its label. The target of an
    /// out-of-scope row is the uniform distribution (Hendrycks, Mazeika and Dietterich 2019).
    fn differentiate(&self, row: usize, logits: &mut [f32], errors: &mut [f32], scale: f32) -> f64 {
        let Examples { outputs, targets, weights, labels, options, .. } = self.examples;
        let smoothing = match labels[row] {
            Some(_) => options.label_smoothing.unwrap_or(0.0),
            None => 1.0,
        };
        for (level, range) in outputs.ranges().enumerate() {
            let scale = scale * weights[row] * if level == 0 { 1.0 } else { LEVEL_WEIGHT };
            let uniform = smoothing / range.len() as f32;
            softmax(&mut logits[range.clone()], 1.0);
            for (error, probability) in errors[range.clone()].iter_mut().zip(&logits[range]) {
                *error = scale * (probability.max(1e-12) - uniform);
            }
            if labels[row].is_some() {
                errors[targets[row][level]] -= scale * (1.0 - smoothing);
            }
        }
        labels[row].map_or(0.0, |label| -f64::from(logits[label as usize].clamp(1e-12, 1.0)).ln())
    }

    /// Learns from a batch, and returns the sum of its losses.
    fn step(&mut self, rows: &[usize], rate: f32, step: u64) -> Result<f64, NeuralError> {
        let mut input = self.gather(rows.iter().map(|row| &self.examples.samples[*row]));
        self.drop_out(&mut input);
        let mut units = self.activate(&input)?;
        let gain = self.drop_out(&mut units);
        let mut logits = self.output.forward(&units)?;
        let outputs = self.output.outputs;
        let (mut errors, mut loss) = (vec![0.0; logits.len()], 0.0);
        let parts = logits.chunks_exact_mut(outputs).zip(errors.chunks_exact_mut(outputs));
        for (row, (logits, errors)) in rows.iter().zip(parts) {
            loss += self.differentiate(*row, logits, errors, 1.0 / rows.len() as f32);
        }
        let mut unit_errors = vec![0.0; units.len()];
        let weights = view(&self.output.weights.values, outputs).transposed();
        product(&mut unit_errors, view(&errors, outputs), weights)?;
        for (error, unit) in unit_errors.iter_mut().zip(&units) {
            *error *= if *unit > 0.0 { gain } else { 0.0 };
        }
        self.output.learn(&units, &errors, rate, step)?;
        self.hidden.learn(&input, &unit_errors, rate, step)?;
        Ok(loss)
    }

    /// Returns the mean loss and the accuracy on the rows that have labels.
    fn measure(&self, validation: &Examples<'_>) -> Result<(f64, f64), NeuralError> {
        let (mut loss, mut right) = (0.0, 0.0);
        for (samples, labels) in validation.samples.chunks(256).zip(validation.labels.chunks(256)) {
            let mut logits = self.output.forward(&self.activate(&self.gather(samples.iter()))?)?;
            for (logits, label) in logits.chunks_exact_mut(self.output.outputs).zip(labels) {
                let Some(label) = label.map(|label| label as usize) else { continue };
                let scores = &mut logits[..validation.outputs.labels];
                softmax(scores, 1.0);
                loss -= f64::from(scores[label].max(1e-12)).ln();
                right += f64::from(u8::from(highest(scores) == label));
            }
        }
        let rows = validation.labels.iter().flatten().count().max(1) as f64;
        Ok((loss / rows, right / rows))
    }

    /// Returns the hidden and the output layer. The hidden one includes the scaling of its inputs.
    fn finish(mut self) -> Result<[DenseLayer; 2], NeuralError> {
        let rows = self.hidden.weights.values.chunks_exact_mut(self.hidden.outputs);
        for (weights, (mean, scale)) in rows.zip(self.scaling) {
            weights.iter_mut().for_each(|weight| *weight *= scale);
            add_scaled(&mut self.hidden.bias.values, -mean, weights);
        }
        Ok([self.hidden.finish()?, self.output.finish()?])
    }
}

/// Trains the hidden and the output layer. With validation rows it also returns the learning curve.
pub fn fit(
    examples: &Examples<'_>,
    validation: Option<&Examples<'_>>,
    host: &mut dyn TrainHost,
) -> Result<([DenseLayer; 2], Vec<CurvePoint>), NeuralError> {
    let (options, rows) = (examples.options, examples.samples.len());
    let mut random = SeededRandom::new(options.seed, PURPOSE);
    let hidden = Layer::new(examples.space.dense_width(), HIDDEN, &mut random);
    let output = Layer::new(HIDDEN, examples.outputs.count(), &mut random);
    let mut network = Network { examples, scaling: fit_scaling(examples), hidden, output, random };
    let batch_size = options.batch_size.unwrap_or((rows / 16).clamp(4, BATCH_SIZE));
    let batches = rows.div_ceil(batch_size).max(1);
    let epochs_max = options.epochs_max.unwrap_or(EPOCHS.max(STEPS_MIN / batches) as u32);
    let steps_max = u64::from(epochs_max) * batches as u64;
    let mut at =
        Progress { steps_max, epochs_max, refit: validation.is_none(), ..Progress::default() };
    let mut order: Vec<usize> = (0..rows).collect();
    let mut curve = Vec::new();
    for epoch in 1..=epochs_max {
        network.random.shuffle(&mut order);
        let (mut loss, mut seen) = (0.0, 0);
        for batch in order.chunks(batch_size) {
            if host.should_stop() {
                return Err(NeuralError::Interrupted);
            }
            let factor = options.schedule.factor(at.step, steps_max);
            let rate = options.learning_rate.unwrap_or(RATE) * factor;
            loss += network.step(batch, rate as f32, at.step + 1)?;
            seen += batch.len();
            at = Progress { step: at.step + 1, epoch, loss: loss / seen as f64, ..at };
            host.progress(at);
        }
        if !loss.is_finite() {
            return Err(NeuralError::training("the loss is not finite: lower --learning-rate"));
        }
        if let Some(validation) = validation {
            let (validation_loss, accuracy) = network.measure(validation)?;
            let validation_accuracy = Some(accuracy);
            at.validation_accuracy = validation_accuracy;
            curve.push(CurvePoint {
                epoch,
                train_loss: at.loss,
                validation_loss,
                validation_accuracy,
            });
        }
    }
    Ok((network.finish()?, curve))
}
