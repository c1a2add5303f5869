//! Linear layers with packed weights, and the product of two plain matrices.

use crate::error::{KernelError, require};
use crate::float::{FloatProduct, MatrixView, pack, to_blocks};
use crate::integer::{IntegerProduct, IntegerWeights, Levels};
use crate::quantize::{QuantizedWeights, check_shape};
use crate::simd::{FloatBlock, InstructionSet, LANES};
use crate::tiles::Target;

/// A layer `output = weights . input + bias`, in f32 or int8.
#[derive(Clone)]
pub struct Linear {
    inputs: usize,
    outputs: usize,
    weights: Packed,
    bias: Vec<FloatBlock>,
}

#[derive(Clone)]
enum Packed {
    Float(Vec<FloatBlock>),
    Integer(IntegerWeights),
}

impl Linear {
    /// Packs `weights` `[outputs, inputs]` and `bias` `[outputs]`.
    ///
    /// # Errors
    /// If the sizes do not fit together, or one is 0.
    pub fn new(weights: &[f32], bias: &[f32], inputs: usize) -> Result<Self, KernelError> {
        let outputs = bias.len();
        check_shape(weights.len(), outputs, inputs)?;
        let mut packed = Vec::new();
        pack(MatrixView::new(weights, outputs, inputs).transposed(), &mut packed);
        Ok(Self { inputs, outputs, weights: Packed::Float(packed), bias: to_blocks(bias) })
    }

    /// Packs weights in int8.
    ///
    /// # Errors
    /// If the sizes do not fit together, a number is not finite, or the values break their bound.
    pub fn quantized(weights: &QuantizedWeights) -> Result<Self, KernelError> {
        weights.check()?;
        Ok(Self {
            inputs: weights.centres.len(),
            outputs: weights.bias.len(),
            weights: Packed::Integer(IntegerWeights::pack(weights)),
            bias: to_blocks(&weights.bias),
        })
    }

    /// Returns the number of inputs.
    #[must_use]
    pub const fn inputs(&self) -> usize {
        self.inputs
    }

    /// Returns the number of outputs.
    #[must_use]
    pub const fn outputs(&self) -> usize {
        self.outputs
    }

    /// Returns whether the weights are int8.
    #[must_use]
    pub const fn is_quantized(&self) -> bool {
        matches!(self.weights, Packed::Integer(_))
    }

    /// Returns the memory size in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let weights = match &self.weights {
            Packed::Float(blocks) => size_of_val(blocks.as_slice()),
            Packed::Integer(weights) => weights.bytes(),
        };
        weights + size_of_val(self.bias.as_slice())
    }

    /// Returns the weights `[outputs, inputs]` as they were given, so that callers keep no copy. Those
    /// of an int8 layer are whole numbers, without their scales.
    #[must_use]
    pub fn weights(&self) -> Vec<f32> {
        let mut weights = Vec::with_capacity(self.outputs * self.inputs);
        for output in 0..self.outputs {
            weights.extend((0..self.inputs).map(|input| match &self.weights {
                Packed::Float(all) => all[output / LANES * self.inputs + input].0[output % LANES],
                Packed::Integer(all) => f32::from(all.value(output, input)),
            }));
        }
        weights
    }

    /// Returns the bias `[outputs]`.
    #[must_use]
    pub fn bias(&self) -> Vec<f32> {
        self.bias.iter().flat_map(|block| block.0).take(self.outputs).collect()
    }

    /// Replaces `out` by the outputs `[rows, outputs]` of `input` `[rows, inputs]`.
    ///
    /// # Errors
    /// If `input` does not consist of whole rows.
    pub fn apply(&self, input: &[f32], out: &mut Vec<f32>) -> Result<(), KernelError> {
        self.apply_with(InstructionSet::best(), input, out)
    }

    /// Does what [`Self::apply`] does, with the given instructions.
    ///
    /// # Errors
    /// If `input` does not consist of whole rows.
    pub fn apply_with(
        &self,
        set: InstructionSet,
        input: &[f32],
        out: &mut Vec<f32>,
    ) -> Result<(), KernelError> {
        require(input.len().is_multiple_of(self.inputs), "the input has a partial row")?;
        out.resize(input.len() / self.inputs * self.outputs, 0.0);
        self.compute(set, input, out, &mut Levels::default());
        Ok(())
    }

    pub(crate) fn compute(
        &self,
        set: InstructionSet,
        input: &[f32],
        out: &mut [f32],
        levels: &mut Levels,
    ) {
        let (bias, target) = (self.bias.as_slice(), Target::dense(out, self.outputs));
        match &self.weights {
            Packed::Float(weights) => {
                let input = MatrixView::new(input, input.len() / self.inputs, self.inputs);
                set.run(FloatProduct { input, weights, bias, target });
            }
            Packed::Integer(weights) => {
                set.run(IntegerProduct { input, weights, bias, levels, target });
            }
        }
    }
}

impl std::fmt::Debug for Linear {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let kind = if self.is_quantized() { "int8" } else { "f32" };
        write!(formatter, "Linear({} to {}, {kind})", self.inputs, self.outputs)
    }
}

/// Overwrites `out` `[rows of a, columns of b]` with `a * b`. It packs `b` at each call, so it suits
/// matrices that change, as in training.
///
/// # Errors
/// If the sizes do not fit together.
pub fn multiply(out: &mut [f32], a: MatrixView<'_>, b: MatrixView<'_>) -> Result<(), KernelError> {
    /// Number of columns that are packed at once. They stay in the cache until they are used.
    const COLUMNS_AT_ONCE: usize = 4 * LANES;
    let is_whole = |m: MatrixView<'_>| m.rows.checked_mul(m.columns) == Some(m.values.len());
    let fits = a.columns == b.rows && a.rows.checked_mul(b.columns) == Some(out.len());
    require(fits && is_whole(a) && is_whole(b), "the sizes of the matrices do not fit together")?;
    if out.is_empty() || a.columns == 0 {
        out.fill(0.0);
        return Ok(());
    }
    let mut copy = Vec::new();
    let mut input = a;
    if a.is_transposed {
        for row in 0..a.rows {
            copy.extend(a.values[row..].iter().step_by(a.stride));
        }
        input = MatrixView::new(&copy, a.rows, a.columns);
    }
    let mut weights = Vec::new();
    for first in (0..b.columns).step_by(COLUMNS_AT_ONCE) {
        let columns = COLUMNS_AT_ONCE.min(b.columns - first);
        let values = &b.values[if b.is_transposed { first * b.stride } else { first }..];
        pack(MatrixView { values, columns, ..b }, &mut weights);
        let target = Target { values: &mut out[first..], stride: b.columns, columns };
        InstructionSet::best().run(FloatProduct { input, weights: &weights, bias: &[], target });
    }
    Ok(())
}
