//! Conversion of weights to int8.
//!
//! A few inputs of a transformer's layers are far larger than the rest, and would take all 256 levels
//! of a row. So each input is centred and scaled first, and the weights take the inverse scale
//! (SmoothQuant, Xiao et al. 2023, with alpha 0.5; the shift is from Wei et al. 2023).

use crate::error::{KernelError, require};
use crate::simd::STEP;

/// Bound of the positive weights of a group together, and of its negative ones. 255 times this fits
/// 16 bits.
const GROUP_SUM_MAX: f32 = 128.0;

/// Maximum number of inputs. Sums of more could exceed 32 bits.
const INPUTS_MAX: usize = 1 << 18;

/// Mean and range of each input of a layer, over calibration rows.
#[derive(Debug, Clone)]
pub struct InputProfile {
    rows: usize,
    inputs: Vec<InputRange>,
}

#[derive(Debug, Clone, Copy)]
struct InputRange {
    sum: f64,
    low: f32,
    high: f32,
}

impl InputProfile {
    /// Creates a profile without rows.
    #[must_use]
    pub fn new(inputs: usize) -> Self {
        let empty = InputRange { sum: 0.0, low: f32::MAX, high: f32::MIN };
        Self { rows: 0, inputs: vec![empty; inputs] }
    }

    /// Adds rows `[rows, inputs]`.
    pub fn add(&mut self, rows: &[f32]) {
        for row in rows.chunks_exact(self.inputs.len().max(1)) {
            self.rows += 1;
            for (input, value) in self.inputs.iter_mut().zip(row) {
                input.sum += f64::from(*value);
                input.low = input.low.min(*value);
                input.high = input.high.max(*value);
            }
        }
    }

    /// Returns the mean of each input, and its largest distance from that mean.
    fn centres_and_reaches(&self) -> (Vec<f32>, Vec<f32>) {
        let describe = |input: &InputRange| {
            if self.rows == 0 {
                return (0.0, 1.0);
            }
            let mean = (input.sum / self.rows as f64) as f32;
            (mean, (input.high - mean).max(mean - input.low))
        };
        self.inputs.iter().map(describe).unzip()
    }
}

/// A linear layer in int8: `output = scale * (values . ((input - centre) * factor)) + bias`.
///
/// The values keep a bound. Of each 16 inputs, the inputs 0, 1, 4, 5, 8, 9, 12, 13 form one *group* and
/// the others a second. The positive values of a group add up to at most 128, and the negative ones to
/// at least -128. Processors without VNNI then add eight products in 16 bits, exactly.
#[derive(Debug, Clone, PartialEq)]
pub struct QuantizedWeights {
    /// `[outputs, inputs]`.
    pub values: Vec<i8>,
    /// `[outputs]`.
    pub scales: Vec<f32>,
    /// `[outputs]`.
    pub bias: Vec<f32>,
    /// `[inputs]`.
    pub centres: Vec<f32>,
    /// `[inputs]`.
    pub factors: Vec<f32>,
}

impl QuantizedWeights {
    /// Quantizes `weights` `[outputs, inputs]` with one scale per output.
    ///
    /// # Errors
    /// If the sizes do not fit the bias and the profile, or a number is not finite.
    pub fn new(weights: &[f32], bias: &[f32], profile: &InputProfile) -> Result<Self, KernelError> {
        let inputs = profile.inputs.len();
        check_shape(weights.len(), bias.len(), inputs)?;
        let (centres, mut reaches) = profile.centres_and_reaches();
        let mut largest = vec![0.0_f32; inputs];
        for row in weights.chunks_exact(inputs) {
            for (largest, weight) in largest.iter_mut().zip(row) {
                *largest = largest.max(weight.abs());
            }
        }
        // An input that the calibration rows never moved may be large for other rows.
        raise_to_median(&mut reaches);
        raise_to_median(&mut largest);
        let factors = largest.iter().zip(&reaches).map(|(weight, reach)| (weight / reach).sqrt());
        let factors: Vec<f32> = factors.collect();
        let (mut values, mut scales, mut shifted) = (Vec::new(), Vec::new(), Vec::new());
        for (row, bias) in weights.chunks_exact(inputs).zip(bias) {
            let at_centre = row.iter().zip(&centres).map(|(a, b)| f64::from(*a) * f64::from(*b));
            shifted.push((f64::from(*bias) + at_centre.sum::<f64>()) as f32);
            let scaled: Vec<f32> = row.iter().zip(&factors).map(|(a, b)| a / b).collect();
            // Rounding adds at most a half to each of the eight weights of a group.
            let scale = (largest_group(&scaled) / (GROUP_SUM_MAX - 4.0)).max(f32::MIN_POSITIVE);
            values.extend(scaled.iter().map(|weight| (weight / scale).round() as i8));
            scales.push(scale);
        }
        let quantized = Self { values, scales, bias: shifted, centres, factors };
        quantized.check().map(|()| quantized)
    }

    pub(crate) fn check(&self) -> Result<(), KernelError> {
        let inputs = self.centres.len();
        check_shape(self.values.len(), self.bias.len(), inputs)?;
        require(inputs <= INPUTS_MAX, "an int8 layer has more than 262,144 inputs")?;
        let fits = self.scales.len() == self.bias.len() && self.factors.len() == inputs;
        require(fits, "the scales of an int8 layer do not fit its weights")?;
        let numbers = [&self.scales, &self.bias, &self.centres, &self.factors];
        let is_finite = numbers.into_iter().flatten().all(|number| number.is_finite());
        require(is_finite, "a number of an int8 layer is not finite")?;
        let mut rows = self.values.chunks_exact(inputs);
        let is_bounded = rows.all(|row| largest_group(row) <= GROUP_SUM_MAX);
        require(is_bounded, "a group of int8 weights adds up to more than 128")
    }
}

/// Checks that a layer has `outputs * inputs` weights, and at least one.
pub fn check_shape(weights: usize, outputs: usize, inputs: usize) -> Result<(), KernelError> {
    let fits = weights > 0 && outputs.checked_mul(inputs) == Some(weights);
    require(fits, "the weights of a layer do not fit its inputs and outputs")
}

fn raise_to_median(values: &mut [f32]) {
    let mut sorted = values.to_vec();
    sorted.sort_by(f32::total_cmp);
    let median = sorted[sorted.len() / 2].max(1e-6);
    for value in values {
        *value = value.max(median);
    }
}

/// Returns the largest absolute sum of the weights of one sign in any group of a row.
fn largest_group<T: Copy + Into<f32>>(row: &[T]) -> f32 {
    let sums = row.chunks(STEP).flat_map(|step| {
        let mut sums = [0.0_f32; 4];
        for (at, weight) in step.iter().enumerate() {
            let weight: f32 = (*weight).into();
            sums[(at & 2) + usize::from(weight < 0.0)] += weight.abs();
        }
        sums
    });
    sums.fold(0.0, f32::max)
}
