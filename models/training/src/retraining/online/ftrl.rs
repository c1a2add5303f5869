//! Logistic and softmax regression by FTRL-Proximal (McMahan and others 2013, algorithm 1).
//!
//! In the paper, the sum `n` of squared gradients only grows, so the steps shrink to zero. Here it
//! decays at each update, so the steps level off and the model can follow a drift. Features of numbers
//! are centred, because they would otherwise all act as further biases.

use verdict_config::model::ModelRow;
use verdict_engines::NeuralError;
use verdict_engines::features::FeatureSpace;
use verdict_engines::folder::tensors::{TensorReader, TensorWriter, round_to_half};
use verdict_engines::network::{LayerWeights, NetworkShape, NetworkWeights};
use verdict_stats::calibration::softmax;

use super::growth;

/// The paper's β, which limits the first steps.
const BETA: f32 = 1.0;
/// The paper's λ1 and λ2.
const L1: f32 = 1e-3;
const L2: f32 = 0.1;
/// Factor of `n` at each update of its weight. `n` thus covers about 1,000 updates.
const DECAY: f32 = 0.999;
/// Factor of the learning rate for the bias. The rate of labels drifts faster than anything else.
const BIAS_SPEED: f32 = 4.0;
/// Factor of the learning rate for n-grams, whose values are far below 1.
const TEXT_SPEED: f32 = 8.0;
/// Maximum number of weights. The state takes 8 bytes for each.
const WEIGHTS_MAX: usize = 1 << 24;
/// Maximum magnitude of a number in a stored state. Its square is still finite.
const STORED_MAX: f32 = 1e18;

/// A linear model in training. The bias is a last feature with the value 1.
pub struct Ftrl {
    pub space: FeatureSpace,
    pub labels: usize,
    /// The paper's α.
    rate: f32,
    /// `[features + 1, margins]`.
    z: Vec<f32>,
    /// `[features + 1, margins]`.
    n: Vec<f32>,
    /// Mean of each feature of a number in the rows that introduced it; 0 for other features.
    centres: Vec<f32>,
    /// Factor of the learning rate for each feature.
    speeds: Vec<f32>,
    /// The features of numbers.
    numbers: Vec<usize>,
}

impl Ftrl {
    /// Creates a model whose weights are zero.
    pub fn new(space: FeatureSpace, labels: usize) -> Self {
        let mut speeds = vec![1.0; space.len()];
        space.text_ranges().into_iter().for_each(|range| speeds[range].fill(TEXT_SPEED));
        speeds.push(BIAS_SPEED);
        let zeros = vec![0.0; speeds.len() * count_margins(labels)];
        let numbers = space.number_ranges().into_iter().flatten().collect();
        let centres = vec![0.0; space.len()];
        Self { space, labels, rate: 1.0, z: zeros.clone(), n: zeros, centres, speeds, numbers }
    }

    /// Reads the state of a model with these features. Returns `None` if it does not fit.
    pub fn read(space: FeatureSpace, labels: usize, tensors: &TensorReader<'_>) -> Option<Self> {
        let shape = [space.len() + 1, count_margins(labels)];
        let state = Self {
            rate: *tensors.floats("rate", &[1]).ok()?.first()?,
            z: tensors.floats("z", &shape).ok()?,
            n: tensors.floats("n", &shape).ok()?,
            centres: tensors.floats("centres", &[space.len()]).ok()?,
            ..Self::new(space, labels)
        };
        let is_sound = (f32::MIN_POSITIVE..=1.0).contains(&state.rate)
            && state.z.iter().all(|z| z.abs() <= STORED_MAX)
            && state.n.iter().all(|n| (0.0..=STORED_MAX).contains(n))
            && state.centres.iter().all(|centre| centre.abs() <= 2.0);
        is_sound.then_some(state)
    }

    /// Writes what [`Self::read`] needs.
    pub fn write(&self, tensors: &mut TensorWriter) {
        let shape = vec![self.speeds.len(), self.margins()];
        tensors.floats("rate", vec![1], &[self.rate]);
        tensors.floats("z", shape.clone(), &self.z);
        tensors.floats("n", shape, &self.n);
        tensors.floats("centres", vec![self.centres.len()], &self.centres);
    }

    /// Changes the learning rate, and `z` with it so that the weights stay.
    pub fn set_rate(&mut self, rate: f32) {
        let rate = rate.max(1e-9);
        if rate == self.rate {
            return;
        }
        let weights: Vec<f32> = (0..self.z.len()).map(|at| self.weight(at)).collect();
        self.rate = rate;
        for (at, weight) in weights.into_iter().enumerate().filter(|(_, weight)| *weight != 0.0) {
            self.z[at] = -weight * self.resistance(at) - L1.copysign(weight);
        }
    }

    /// Adds features for the values of rows that have none yet. Their weights are zero.
    pub fn grow(&mut self, rows: &[ModelRow]) -> Result<(), NeuralError> {
        let (space, moves) = growth::grow(&self.space, rows, self.labels);
        let (margins, bias) = (self.margins(), space.len());
        if space.len().saturating_mul(self.labels) > WEIGHTS_MAX {
            return Err(NeuralError::training(format!(
                "a linear model of these columns and labels exceeds {WEIGHTS_MAX} weights: choose \
                 another method"
            )));
        }
        let mut grown = Self { rate: self.rate, ..Self::new(space, self.labels) };
        for (from, to) in moves.into_iter().chain([bias]).enumerate() {
            let (old, new) =
                (from * margins..(from + 1) * margins, to * margins..(to + 1) * margins);
            grown.z[new.clone()].copy_from_slice(&self.z[old.clone()]);
            grown.n[new].copy_from_slice(&self.n[old]);
            if to != bias {
                grown.centres[to] = self.centres[from];
            }
        }
        *self = grown;
        Ok(())
    }

    /// Centres the features of numbers that are still untrained at their means in some rows.
    pub fn centre<'a>(&mut self, rows: impl Iterator<Item = &'a ModelRow>) {
        let (mut sums, mut count) = (vec![0.0; self.space.len()], 0.0);
        for row in rows {
            let encoded = self.space.encode(row, false);
            for (feature, value) in encoded.features.iter().zip(encoded.weights) {
                sums[*feature as usize] += f64::from(value);
            }
            count += 1.0;
        }
        let margins = self.margins();
        for &feature in &self.numbers {
            if self.n[feature * margins..][..margins].iter().all(|n| *n == 0.0) {
                self.centres[feature] = (sums[feature] / f64::max(count, 1.0)) as f32;
            }
        }
    }

    /// Learns a row, and returns its logits from before the update.
    pub fn learn(&mut self, row: &ModelRow, label: u32, row_weight: f32) -> Vec<f32> {
        let (features, margins) = (self.encode(row), self.margins());
        let mut weights = Vec::with_capacity(features.len() * margins);
        let mut sums = vec![0.0; margins];
        for (feature, value) in &features {
            for (sum, at) in sums.iter_mut().zip(feature * margins..) {
                let weight = self.weight(at);
                *sum += weight * value;
                weights.push(weight);
            }
        }
        let logits = to_logits(sums);
        let mut errors = logits.clone();
        softmax(&mut errors, 1.0);
        errors[label as usize] -= 1.0;
        // A single margin is the log-odds of the second label.
        let errors = &errors[self.labels - margins..];
        for ((feature, value), weights) in features.iter().zip(weights.chunks_exact(margins)) {
            let rate = self.rate * self.speeds[*feature];
            for ((error, weight), at) in errors.iter().zip(weights).zip(feature * margins..) {
                let gradient = row_weight * error * value;
                let n = DECAY * self.n[at] + gradient * gradient;
                let sigma = (n.sqrt() - self.n[at].sqrt()) / rate;
                self.z[at] += gradient - sigma * weight;
                self.n[at] = n;
            }
        }
        logits
    }

    /// Returns the model as a bag network whose only member is silent.
    pub fn network(&self) -> NetworkWeights {
        let (features, labels, margins) = (self.space.len(), self.labels, self.margins());
        let row = |feature: usize| {
            let weights = (feature * margins..(feature + 1) * margins).map(|at| self.weight(at));
            [0.0].into_iter().chain(to_logits(weights.collect()))
        };
        let mut table: Vec<f32> = (0..features).flat_map(row).collect();
        round_to_half(&mut table);
        let mut bias: Vec<f32> = row(features).collect();
        for (weights, centre) in table.chunks_exact(labels + 1).zip(&self.centres) {
            verdict_engines::kernel::add_scaled(&mut bias, -centre, weights);
        }
        let shape =
            NetworkShape { features, members: 1, hidden: 1, depth: 1, linear: true, labels };
        let silent = LayerWeights { weight: vec![0.0; labels], bias: vec![0.0; labels] };
        NetworkWeights { shape, table, bias, layers: vec![silent] }
    }

    /// Returns the features of a row with their centred values, and the bias.
    fn encode(&self, row: &ModelRow) -> Vec<(usize, f32)> {
        let encoded = self.space.encode(row, false);
        let own = encoded.features.iter().map(|feature| *feature as usize).zip(encoded.weights);
        let mut features: Vec<_> =
            self.numbers.iter().map(|at| (*at, -self.centres[*at])).collect();
        for (feature, value) in own {
            match self.numbers.binary_search(&feature) {
                Ok(position) => features[position].1 += value,
                Err(_) => features.push((feature, value)),
            }
        }
        features.retain(|(_, value)| *value != 0.0);
        features.push((self.space.len(), 1.0));
        features
    }

    const fn margins(&self) -> usize {
        count_margins(self.labels)
    }

    /// Returns the inverse of a weight's step size.
    fn resistance(&self, at: usize) -> f32 {
        (BETA + self.n[at].sqrt()) / (self.rate * self.speeds[at / self.margins()]) + L2
    }

    fn weight(&self, at: usize) -> f32 {
        let z = self.z[at];
        if z.abs() <= L1 { 0.0 } else { (L1.copysign(z) - z) / self.resistance(at) }
    }
}

const fn count_margins(labels: usize) -> usize {
    if labels == 2 { 1 } else { labels }
}

/// Divides a single margin between both labels, so that certainty of either has a low energy.
fn to_logits(margins: Vec<f32>) -> Vec<f32> {
    match margins[..] {
        [margin] => vec![-margin / 2.0, margin / 2.0],
        _ => margins,
    }
}
