//! CPU kernel of a network of layers. It computes the function of the burn module for one row, on
//! the caller's thread and without padding. The bits of a row thus cannot depend on its batch.

use verdict_kernels::{KernelError, Linear, MatrixView, multiply};
use verdict_stats::calibration::softmax;

use super::description::{Activation, Cell, Layer, Pooling};
use super::inputs::LayerInput;
use super::plan::{NORM_EPSILON, Part, PartKind, PartWeights, Plan};
use crate::kernel::add_scaled;

/// A row-major matrix with one vector for each token, or one vector after pooling.
type Computed = Result<Vec<f32>, KernelError>;

#[derive(Debug)]
struct PackedPart {
    weights: PartWeights,
    /// The packed form of a linear part.
    packed: Option<Linear>,
}

impl PackedPart {
    fn new(part: &Part, weights: PartWeights) -> Result<Self, KernelError> {
        if part.kind != PartKind::Linear {
            return Ok(Self { weights, packed: None });
        }
        let column = |output| weights.weight.iter().skip(output).step_by(part.outputs).copied();
        let transposed: Vec<f32> = (0..part.outputs).flat_map(column).collect();
        let packed = Linear::new(&transposed, &weights.bias, part.inputs)?;
        Ok(Self { weights, packed: Some(packed) })
    }

    /// Applies a linear part or a norm to each vector.
    fn apply(&self, input: &[f32]) -> Computed {
        let mut output = Vec::new();
        if let Some(packed) = &self.packed {
            packed.apply(input, &mut output)?;
            return Ok(output);
        }
        let PartWeights { weight, bias } = &self.weights;
        for vector in input.chunks_exact(weight.len()) {
            let mean = vector.iter().sum::<f32>() / vector.len() as f32;
            let squares: f32 = vector.iter().map(|value| (value - mean) * (value - mean)).sum();
            let factor = (squares / vector.len() as f32 + NORM_EPSILON).sqrt().recip();
            let terms = vector.iter().zip(weight).zip(bias);
            output.extend(
                terms.map(|((value, scale), shift)| (value - mean) * factor * scale + shift),
            );
        }
        Ok(output)
    }
}

/// A plan with its weights, ready to serve.
#[derive(Debug)]
pub struct LayerKernel {
    pub plan: Plan,
    parts: Vec<PackedPart>,
}

impl LayerKernel {
    /// Packs weights that have the sizes of the plan's parts.
    pub fn new(plan: Plan, weights: Vec<PartWeights>) -> Result<Self, KernelError> {
        let parts = plan.parts.iter().zip(weights).map(|(part, own)| PackedPart::new(part, own));
        Ok(Self { parts: parts.collect::<Result<_, _>>()?, plan })
    }

    /// Returns the weights in the order of the plan's parts.
    pub fn weights(&self) -> impl Iterator<Item = &PartWeights> {
        self.parts.iter().map(|part| &part.weights)
    }

    /// Returns the memory size in bytes.
    pub fn bytes(&self) -> usize {
        let packed = self.parts.iter().filter_map(|part| part.packed.as_ref());
        self.plan.weights() * 4 + packed.map(Linear::bytes).sum::<usize>()
    }

    /// Returns the logits of a row.
    pub fn logits(&self, input: &LayerInput) -> Computed {
        let mut width = self.plan.sizes.features;
        let columns = input.dense(width);
        let mut state = columns.clone();
        for step in &self.plan.steps {
            let parts = &self.parts[step.parts.clone()];
            state = match step.layer {
                Layer::Embedding { width, .. } => embed(parts, &input.tokens, width),
                Layer::Convolution { filters, ref windows, activation } => {
                    let run = |(part, window): (_, &usize)| convolve(part, &state, width, *window);
                    activate(join(parts.iter().zip(windows).map(run), filters)?, activation)
                }
                Layer::Recurrent { cell, width, .. } => {
                    let run = |(parts, reverse)| recur(parts, &state, cell, width, reverse);
                    join(parts.chunks(2).zip([false, true]).map(run), width)?
                }
                Layer::Attention { heads, .. } => attend(parts, state, width, heads)?,
                Layer::Dense { activation, .. } => activate(parts[0].apply(&state)?, activation),
                Layer::Norm => parts[0].apply(&state)?,
                Layer::Dropout { .. } => state,
                Layer::Pooling(kind) => [&pool(parts, &state, width, kind)?[..], &columns].concat(),
            };
            width = step.width;
        }
        Ok(state)
    }
}

fn sigmoid(value: f32) -> f32 {
    1.0 / (1.0 + (-value).exp())
}

fn tanh(value: f32) -> f32 {
    2.0 * sigmoid(2.0 * value) - 1.0
}

fn activate(mut values: Vec<f32>, function: Activation) -> Vec<f32> {
    match function {
        Activation::Relu => values.iter_mut().for_each(|value| *value = value.max(0.0)),
        Activation::Tanh => values.iter_mut().for_each(|value| *value = tanh(*value)),
        Activation::None => {}
    }
    values
}

/// Puts matrices of `width` columns side by side.
fn join(matrices: impl Iterator<Item = Computed>, width: usize) -> Computed {
    let matrices: Vec<Vec<f32>> = matrices.collect::<Result<_, _>>()?;
    let values = matrices.first().map_or(0, Vec::len);
    let mut joined = Vec::with_capacity(values * matrices.len());
    for start in (0..values).step_by(width) {
        matrices.iter().for_each(|matrix| joined.extend_from_slice(&matrix[start..start + width]));
    }
    Ok(joined)
}

fn embed(parts: &[PackedPart], tokens: &[u32], width: usize) -> Vec<f32> {
    let mut state = Vec::with_capacity(tokens.len() * width);
    for token in tokens {
        state.extend_from_slice(&parts[0].weights.weight[*token as usize * width..][..width]);
    }
    if let Some(positions) = parts.get(1) {
        add_scaled(&mut state, 1.0, &positions.weights.weight);
    }
    state
}

fn convolve(part: &PackedPart, state: &[f32], width: usize, window: usize) -> Computed {
    let mut padded = vec![0.0; state.len() + (window - 1) * width];
    padded[(window - 1) / 2 * width..][..state.len()].copy_from_slice(state);
    let windows: Vec<&[f32]> = padded.windows(window * width).step_by(width).collect();
    part.apply(&windows.concat())
}

fn recur(parts: &[PackedPart], input: &[f32], cell: Cell, width: usize, reverse: bool) -> Computed {
    let (projected, gates) = (parts[0].apply(input)?, parts[0].weights.bias.len());
    let tokens = projected.len() / gates;
    let (mut state, mut memory) = (vec![0.0; width], vec![0.0; width]);
    let mut output = vec![0.0; tokens * width];
    for time in 0..tokens {
        let position = if reverse { tokens - 1 - time } else { time };
        let (new, old) = (&projected[position * gates..], parts[1].apply(&state)?);
        for (unit, (state, memory)) in state.iter_mut().zip(&mut memory).enumerate() {
            let sum = |gate: usize| new[gate * width + unit] + old[gate * width + unit];
            *state = match cell {
                Cell::Lstm => {
                    *memory = sigmoid(sum(1)) * *memory + sigmoid(sum(0)) * tanh(sum(2));
                    sigmoid(sum(3)) * tanh(*memory)
                }
                Cell::Gru => {
                    let third = 2 * width + unit;
                    let candidate = tanh(new[third] + sigmoid(sum(0)) * old[third]);
                    sigmoid(sum(1)) * (*state - candidate) + candidate
                }
            };
        }
        output[position * width..][..width].copy_from_slice(&state);
    }
    Ok(output)
}

/// Computes a whole transformer block.
fn attend(parts: &[PackedPart], mut state: Vec<f32>, width: usize, heads: usize) -> Computed {
    let (tokens, size) = (state.len() / width, width / heads);
    let normal = parts[0].apply(&state)?;
    let projected = [parts[1].apply(&normal)?, parts[2].apply(&normal)?, parts[3].apply(&normal)?];
    let mixed = (0..heads).map(|head| {
        let [query, key, value] = projected.each_ref().map(|matrix| {
            matrix.chunks_exact(size).skip(head).step_by(heads).collect::<Vec<_>>().concat()
        });
        let [query, key, value] =
            [&query, &key, &value].map(|matrix| MatrixView::new(matrix, tokens, size));
        let mut scores = vec![0.0; tokens * tokens];
        multiply(&mut scores, query, key.transposed())?;
        scores.chunks_exact_mut(tokens).for_each(|row| softmax(row, (size as f64).sqrt()));
        let mut mixed = vec![0.0; tokens * size];
        multiply(&mut mixed, MatrixView::new(&scores, tokens, tokens), value)?;
        Ok(mixed)
    });
    add_scaled(&mut state, 1.0, &parts[4].apply(&join(mixed, size)?)?);
    if let [norm, expand, reduce] = &parts[5..] {
        let inner = activate(expand.apply(&norm.apply(&state)?)?, Activation::Relu);
        add_scaled(&mut state, 1.0, &reduce.apply(&inner)?);
    }
    Ok(state)
}

fn pool(parts: &[PackedPart], state: &[f32], width: usize, kind: Pooling) -> Computed {
    let mut shares = match kind {
        Pooling::Mean => vec![0.0; state.len() / width],
        Pooling::Attention => {
            parts[1].apply(&activate(parts[0].apply(state)?, Activation::Tanh))?
        }
        Pooling::Max => {
            let mut highest = vec![f32::NEG_INFINITY; width];
            for vector in state.chunks_exact(width) {
                highest.iter_mut().zip(vector).for_each(|(high, value)| *high = high.max(*value));
            }
            return Ok(highest);
        }
    };
    softmax(&mut shares, 1.0);
    let mut pooled = vec![0.0; width];
    for (share, vector) in shares.iter().zip(state.chunks_exact(width)) {
        add_scaled(&mut pooled, *share, vector);
    }
    Ok(pooled)
}
