//! Dense and sparse weights of a head. Both are rounded to half precision when they are created, so
//! a model gives the same bits before it is written and after it is read.

use safetensors::tensor::Dtype;
use verdict_kernels::Linear;

use crate::NeuralError;
use crate::features::EncodedRow;
use crate::folder::WEIGHTS;
use crate::folder::tensors::{TensorReader, TensorWriter, round_to_half};

/// Maximum number of outputs of a [`SparseLayer`].
pub const OUTPUTS_MAX: usize = 1 << 16;

/// A linear layer over dense inputs.
#[derive(Debug)]
pub struct DenseLayer {
    packed: Linear,
}

impl DenseLayer {
    /// Creates a layer from weights of the shape `[bias.len(), inputs]`.
    pub fn new(mut weights: Vec<f32>, bias: Vec<f32>) -> Result<Self, NeuralError> {
        round_to_half(&mut weights);
        let packed = Linear::new(&weights, &bias, weights.len() / bias.len().max(1))
            .map_err(|error| NeuralError::folder(WEIGHTS, error.to_string()))?;
        Ok(Self { packed })
    }

    pub fn outputs(&self) -> usize {
        self.packed.outputs()
    }

    /// Returns the weights, `[outputs, inputs]`.
    pub fn weights(&self) -> Vec<f32> {
        self.packed.weights()
    }

    /// Computes `[rows, outputs]` from `[rows, inputs]`.
    pub fn apply(&self, input: &[f32]) -> Result<Vec<f32>, NeuralError> {
        let mut output = Vec::new();
        self.packed.apply(input, &mut output).map_err(|e| NeuralError::input(e.to_string()))?;
        Ok(output)
    }

    pub fn bytes(&self) -> usize {
        self.packed.bytes()
    }

    pub fn count_weights(&self) -> usize {
        (self.packed.inputs() + 1) * self.outputs()
    }

    pub fn write(&self, name: &str, tensors: &mut TensorWriter) {
        let shape = vec![self.outputs(), self.packed.inputs()];
        tensors.half(&format!("{name}.weight"), shape, &self.packed.weights());
        tensors.floats(&format!("{name}.bias"), vec![self.outputs()], &self.packed.bias());
    }

    /// Reads a layer of the shape `[outputs, inputs]`.
    pub fn read(
        name: &str,
        shape: [usize; 2],
        tensors: &TensorReader<'_>,
    ) -> Result<Self, NeuralError> {
        let weights = tensors.floats(&format!("{name}.weight"), &shape)?;
        Self::new(weights, tensors.floats(&format!("{name}.bias"), &shape[..1])?)
    }
}

/// A linear layer over sparse features that stores only the weights that are not 0. A dense table
/// of 100,000 n-grams and 1,000 codes would take 400 MB.
#[derive(Debug)]
pub struct SparseLayer {
    /// Start of each feature's entries, and the end of the last.
    starts: Vec<u32>,
    outputs: Vec<u16>,
    weights: Vec<f32>,
    bias: Vec<f32>,
}

impl SparseLayer {
    /// Creates a layer from the features and weights of each output, at most [`OUTPUTS_MAX`].
    pub fn new(features: usize, entries: &[Vec<(u32, f32)>], bias: Vec<f32>) -> Self {
        let mut starts = vec![0u32; features + 1];
        entries.iter().flatten().for_each(|(feature, _)| starts[*feature as usize + 1] += 1);
        (0..features).for_each(|feature| starts[feature + 1] += starts[feature]);
        let count = starts[features] as usize;
        let (mut outputs, mut weights) = (vec![0; count], vec![0.0; count]);
        let mut next = starts.clone();
        for (output, entries) in (0..=u16::MAX).zip(entries) {
            for (feature, weight) in entries {
                let slot = &mut next[*feature as usize];
                (outputs[*slot as usize], weights[*slot as usize]) = (output, *weight);
                *slot += 1;
            }
        }
        round_to_half(&mut weights);
        Self { starts, outputs, weights, bias }
    }

    /// Computes the outputs for a row of the layer's feature space.
    pub fn apply(&self, row: &EncodedRow) -> Vec<f32> {
        let mut result = self.bias.clone();
        let sums = result.as_mut_slice();
        for (feature, value) in row.features.iter().zip(&row.weights) {
            let feature = *feature as usize;
            let Some(&[start, end]) = self.starts.get(feature..feature + 2) else { continue };
            let range = start as usize..end as usize;
            for (output, weight) in self.outputs[range.clone()].iter().zip(&self.weights[range]) {
                sums[usize::from(*output)] += value * weight;
            }
        }
        result
    }

    pub fn bytes(&self) -> usize {
        self.weights.len() * 6 + (self.starts.len() + self.bias.len()) * 4
    }

    pub fn count_weights(&self) -> usize {
        self.weights.len() + self.bias.len()
    }

    pub fn write(&self, name: &str, tensors: &mut TensorWriter) {
        let shape = vec![self.weights.len()];
        let outputs = self.outputs.iter().flat_map(|output| output.to_le_bytes()).collect();
        tensors.integers(&format!("{name}.starts"), &self.starts);
        tensors.push(&format!("{name}.outputs"), Dtype::U16, shape.clone(), outputs);
        tensors.half(&format!("{name}.weight"), shape, &self.weights);
        tensors.floats(&format!("{name}.bias"), vec![self.bias.len()], &self.bias);
    }

    /// Reads a layer of the shape `[outputs, features]`.
    pub fn read(
        name: &str,
        shape: [usize; 2],
        tensors: &TensorReader<'_>,
    ) -> Result<Self, NeuralError> {
        let starts = tensors.integers(&format!("{name}.starts"))?;
        let count = [starts.last().map_or(0, |end| *end as usize)];
        let pairs = tensors.take(&format!("{name}.outputs"), Dtype::U16, &count)?.as_chunks().0;
        let outputs: Vec<u16> = pairs.iter().map(|pair| u16::from_le_bytes(*pair)).collect();
        let is_sound = starts.len() == shape[1] + 1
            && starts.is_sorted()
            && outputs.iter().all(|output| usize::from(*output) < shape[0]);
        if !is_sound {
            return Err(NeuralError::folder(
                WEIGHTS,
                format!("`{name}` has positions out of range"),
            ));
        }
        let weights = tensors.floats(&format!("{name}.weight"), &count)?;
        let bias = tensors.floats(&format!("{name}.bias"), &shape[..1])?;
        Ok(Self { starts, outputs, weights, bias })
    }
}
