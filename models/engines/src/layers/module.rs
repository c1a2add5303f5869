//! Network of layers as a burn module, over padded batches.
//!
//! The state is a matrix: `[rows * length, width]` before pooling, `[rows, width]` after it. Padded
//! positions hold arbitrary values. Each layer that mixes positions excludes them.

use burn::module::{Module, Param};
use burn::tensor::{Device, Int, Tensor, TensorData, activation};

use super::description::{Activation, Cell, Layer, Pooling};
use super::inputs::LayerInput;
use super::plan::{NORM_EPSILON, PartWeights, Plan};
use super::vocabulary::{START, UNKNOWN};
use crate::dropout::Dropout;
use crate::network::tensor_values;

/// Value that excludes a padded position from a softmax or a maximum.
const EXCLUDED: f32 = -1e30;

#[derive(Module, Debug)]
struct PartModule {
    /// `[inputs, outputs]`.
    weight: Param<Tensor<2>>,
    /// `[1, outputs]`.
    bias: Option<Param<Tensor<2>>>,
}

impl PartModule {
    fn shift(&self, values: Tensor<2>) -> Tensor<2> {
        self.bias.iter().fold(values, |values, bias| values + bias.val())
    }

    fn linear(&self, input: Tensor<2>) -> Tensor<2> {
        self.shift(input.matmul(self.weight.val()))
    }

    fn normalise(&self, input: Tensor<2>) -> Tensor<2> {
        let centred = input.clone() - input.mean_dim(1);
        let variance = (centred.clone() * centred.clone()).mean_dim(1);
        self.shift(centred * variance.add_scalar(NORM_EPSILON).sqrt().recip() * self.weight.val())
    }
}

/// The weights of a [`Plan`] on a device.
#[derive(Module, Debug)]
pub struct LayerNetwork {
    parts: Vec<PartModule>,
}

impl LayerNetwork {
    pub fn new(plan: &Plan, weights: Vec<PartWeights>, device: &Device) -> Self {
        let parts = plan.parts.iter().zip(weights).map(|(part, PartWeights { weight, bias })| {
            let matrix = |values: Vec<f32>, rows: usize| {
                Param::from_data(TensorData::new(values, [rows, part.outputs]), device)
            };
            let bias = (!bias.is_empty()).then(|| matrix(bias, 1));
            PartModule { weight: matrix(weight, part.inputs), bias }
        });
        Self { parts: parts.collect() }
    }

    /// Copies the weights to plain memory.
    pub fn weights(&self) -> Vec<PartWeights> {
        let copy = |part: &PartModule| PartWeights {
            weight: tensor_values(part.weight.val()),
            bias: part.bias.iter().flat_map(|bias| tensor_values(bias.val())).collect(),
        };
        self.parts.iter().map(copy).collect()
    }

    /// Returns the logits `[rows, labels]` of at least one row.
    pub fn forward(
        &self,
        plan: &Plan,
        rows: &[&LayerInput],
        dropout: &mut Dropout,
        device: &Device,
    ) -> Tensor<2> {
        let length = rows.iter().map(|row| row.tokens.len()).max().unwrap_or(0);
        let batch = Batch { rows, length, device };
        let features = plan.sizes.features;
        // An embedding replaces this state. Backends differ on empty tensors, so it has a column.
        let columns = batch.columns(features.max(1));
        let mut state = columns.clone();
        for step in &plan.steps {
            let parts = &self.parts[step.parts.clone()];
            state = match step.layer {
                Layer::Embedding { dropout: rate, .. } => batch.embed(parts, dropout, rate),
                Layer::Convolution { ref windows, activation, .. } => {
                    activate(batch.convolve(parts, state, windows), activation)
                }
                Layer::Recurrent { cell, .. } => {
                    let directions = parts.chunks(2).zip([false, true]);
                    let run = |(parts, reverse)| batch.recur(parts, state.clone(), cell, reverse);
                    Tensor::cat(directions.map(run).collect(), 1)
                }
                Layer::Attention { heads, dropout: rate, .. } => {
                    let state =
                        dropout.apply(batch.attend(parts, state.clone(), heads), rate) + state;
                    if let [norm, expand, reduce] = &parts[5..] {
                        let inner = activation::relu(expand.linear(norm.normalise(state.clone())));
                        dropout.apply(reduce.linear(inner), rate) + state
                    } else {
                        state
                    }
                }
                Layer::Dense { activation, .. } => activate(parts[0].linear(state), activation),
                Layer::Norm => parts[0].normalise(state),
                Layer::Dropout { rate } => dropout.apply(state, rate),
                Layer::Pooling(kind) if features == 0 => batch.pool(parts, state, kind),
                Layer::Pooling(kind) => {
                    Tensor::cat(vec![batch.pool(parts, state, kind), columns.clone()], 1)
                }
            };
        }
        state
    }
}

fn activate(values: Tensor<2>, function: Activation) -> Tensor<2> {
    match function {
        Activation::Relu => activation::relu(values),
        Activation::Tanh => tanh(values),
        Activation::None => values,
    }
}

/// Returns `tanh x` as `2 sigmoid(2 x) - 1`, whose derivative burn takes from the output.
fn tanh(values: Tensor<2>) -> Tensor<2> {
    activation::sigmoid(values.mul_scalar(2.0)).mul_scalar(2.0).sub_scalar(1.0)
}

/// Divides a matrix into blocks of `rows` rows, by halves. The gradient of a slice is as large as
/// its source, so slices of the whole matrix would cost the square of the length.
fn split_steps(matrix: Tensor<2>, rows: usize, steps: &mut Vec<Tensor<2>>) {
    let [total, _] = matrix.dims();
    if total <= rows {
        steps.push(matrix);
        return;
    }
    let half = total / rows / 2 * rows;
    split_steps(matrix.clone().narrow(0, 0, half), rows, steps);
    split_steps(matrix.narrow(0, half, total - half), rows, steps);
}

struct Batch<'a> {
    rows: &'a [&'a LayerInput],
    /// Number of tokens of the longest row.
    length: usize,
    device: &'a Device,
}

impl Batch<'_> {
    /// Returns row and position for each row of the state.
    fn places(&self) -> impl Iterator<Item = (usize, usize)> {
        (0..self.rows.len()).flat_map(|row| (0..self.length).map(move |position| (row, position)))
    }

    fn tokens(&self, row: usize) -> usize {
        self.rows[row].tokens.len()
    }

    fn select(&self, matrix: Tensor<2>, rows: impl Iterator<Item = usize>) -> Tensor<2> {
        let rows: Vec<i32> = rows.map(|row| row as i32).collect();
        matrix.select(0, Tensor::<1, Int>::from_data(rows.as_slice(), self.device))
    }

    /// Returns `[rows, 1, length]`: 0 for tokens and [`EXCLUDED`] for padding.
    fn padding(&self) -> Tensor<3> {
        let value = |(row, position)| if position < self.tokens(row) { 0.0 } else { EXCLUDED };
        let values: Vec<f32> = self.places().map(value).collect();
        Tensor::from_data(TensorData::new(values, [self.rows.len(), 1, self.length]), self.device)
    }

    fn columns(&self, width: usize) -> Tensor<2> {
        let values: Vec<f32> = self.rows.iter().flat_map(|row| row.dense(width)).collect();
        Tensor::from_data(TensorData::new(values, [self.rows.len(), width]), self.device)
    }

    fn embed(&self, parts: &[PartModule], dropout: &mut Dropout, rate: f32) -> Tensor<2> {
        let ids = self.places().map(|(row, position)| {
            let id = self.rows[row].tokens.get(position).copied();
            id.filter(|id| *id == START || !dropout.drops(rate)).unwrap_or(UNKNOWN) as usize
        });
        let tokens = self.select(parts[0].weight.val(), ids);
        let Some(positions) = parts.get(1) else { return tokens };
        tokens + self.select(positions.weight.val(), self.places().map(|(_, position)| position))
    }

    /// Computes each convolution as one product with the vectors of a window side by side.
    fn convolve(&self, parts: &[PartModule], state: Tensor<2>, windows: &[usize]) -> Tensor<2> {
        let [places, width] = state.dims();
        let with_zeros = Tensor::cat(vec![state, Tensor::zeros([1, width], self.device)], 0);
        let outputs = parts.iter().zip(windows).map(|(part, &window)| {
            let sources = self.places().flat_map(|(row, position)| {
                (position..position + window).map(move |shifted| {
                    let source = shifted.checked_sub((window - 1) / 2);
                    let source = source.filter(|source| *source < self.tokens(row));
                    source.map_or(places, |source| row * self.length + source)
                })
            });
            part.linear(self.select(with_zeros.clone(), sources).reshape([places, window * width]))
        });
        Tensor::cat(outputs.collect(), 1)
    }

    /// Runs one direction. Each row is reversed within its own length, so the padding comes last in
    /// both directions and reaches no token.
    fn recur(
        &self,
        parts: &[PartModule],
        input: Tensor<2>,
        cell: Cell,
        reverse: bool,
    ) -> Tensor<2> {
        let (rows, [width, _]) = (self.rows.len(), parts[1].weight.dims());
        let mirror = |row: usize, index: usize| {
            self.tokens(row).checked_sub(index + 1).filter(|_| reverse).unwrap_or(index)
        };
        let by_time = (0..self.length)
            .flat_map(|time| (0..rows).map(move |row| row * self.length + mirror(row, time)));
        let mut steps = Vec::with_capacity(self.length);
        split_steps(self.select(input, by_time), rows, &mut steps);
        let mut state = Tensor::<2>::zeros([rows, width], self.device);
        let mut memory = state.clone();
        let gate = |gates: &Tensor<2>, index: usize| gates.clone().narrow(1, index * width, width);
        for step in &mut steps {
            let (new, old) = (parts[0].linear(step.clone()), parts[1].linear(state.clone()));
            let sum = new.clone() + old.clone();
            let opening = |index| activation::sigmoid(gate(&sum, index));
            state = match cell {
                Cell::Lstm => {
                    memory = opening(1) * memory + opening(0) * tanh(gate(&sum, 2));
                    opening(3) * tanh(memory.clone())
                }
                Cell::Gru => {
                    let candidate = tanh(gate(&new, 2) + opening(0) * gate(&old, 2));
                    opening(1) * (state - candidate.clone()) + candidate
                }
            };
            *step = state.clone();
        }
        let by_row = self.places().map(|(row, position)| mirror(row, position) * rows + row);
        self.select(Tensor::cat(steps, 0), by_row)
    }

    /// Returns the self-attention of the normalised state (Vaswani and others 2017).
    fn attend(&self, parts: &[PartModule], state: Tensor<2>, heads: usize) -> Tensor<2> {
        let [places, width] = state.dims();
        let (rows, size) = (self.rows.len(), width / heads);
        let normal = parts[0].normalise(state);
        let [query, key, value] = [1, 2, 3].map(|part| {
            let projected = parts[part].linear(normal.clone());
            projected.reshape([rows, self.length, heads, size]).swap_dims(1, 2)
        });
        let scores = query.matmul(key.swap_dims(2, 3)).mul_scalar((size as f32).sqrt().recip());
        let scores = scores + self.padding().reshape([rows, 1, 1, self.length]);
        let mixed = activation::softmax(scores, 3).matmul(value);
        parts[4].linear(mixed.swap_dims(1, 2).reshape([places, width]))
    }

    fn pool(&self, parts: &[PartModule], state: Tensor<2>, kind: Pooling) -> Tensor<2> {
        let (rows, [_, width]) = (self.rows.len(), state.dims());
        let tokens = state.clone().reshape([rows, self.length, width]);
        let pooled = match kind {
            Pooling::Max => (tokens + self.padding().reshape([rows, self.length, 1])).max_dim(1),
            Pooling::Mean => activation::softmax(self.padding(), 2).matmul(tokens),
            Pooling::Attention => {
                let scores = parts[1].linear(tanh(parts[0].linear(state)));
                let scores = scores.reshape([rows, 1, self.length]) + self.padding();
                activation::softmax(scores, 2).matmul(tokens)
            }
        };
        pooled.reshape([rows, width])
    }
}
