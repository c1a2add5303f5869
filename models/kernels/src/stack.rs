//! The layers of a BERT-like encoder (Devlin et al. 2019): attention and feed-forward, each followed
//! by a normalisation. ModernBERT has the same order of steps, and [`Design`] lists its differences.

use std::sync::Arc;

use crate::attention::Attention;
use crate::error::{KernelError, require};
use crate::integer::Levels;
use crate::linear::Linear;
use crate::rotary::{RotaryAttention, rotate};
use crate::simd::{InstructionSet, LANES};
use crate::vector::{Activate, Activation, Norm, Normalise};

/// Number of linear layers in a [`Layer`].
pub const PROJECTIONS: usize = 6;

/// One layer of an encoder.
#[derive(Debug, Clone)]
pub struct Layer {
    /// Query, key, value, output of the attention, and the two feed-forward layers.
    pub projections: [Arc<Linear>; PROJECTIONS],
    /// The normalisations after the attention and after the feed-forward layers.
    pub norms: [Norm; 2],
}

/// The kind of an encoder's layers.
#[derive(Debug, Clone)]
pub enum Design {
    /// A block adds its output to its normalised input. The embeddings carry the positions.
    Bert,
    /// ModernBERT (Warner et al. 2024), with the attention of each layer.
    ///
    /// All blocks add to one sum that is never normalised, and each reads a normalised copy of it.
    /// The first feed-forward layer has twice the outputs: the second half gates the first.
    ModernBert(Vec<RotaryAttention>),
}

/// The parts of an encoder beside its layers.
#[derive(Debug, Clone)]
pub struct StackOptions {
    /// The kind of the layers.
    pub design: Design,
    /// The normalisation of the embeddings. Its length is the width of the encoder.
    pub first_norm: Norm,
    /// Number of attention heads. It divides the width.
    pub heads: usize,
    /// The function between the feed-forward layers.
    pub activation: Activation,
    /// For each head, what a key's position minus a query's adds to their score, with the distance 0 in
    /// the middle. A greater distance takes the first or last value. Empty if there is no such bias.
    pub distance_bias: Vec<Vec<f32>>,
}

/// A place inside a [`Stack`] whose values an observer sees.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Probe {
    /// The input of a projection, counted over all layers from 0.
    Input(usize),
    /// The output of a layer, from 0.
    Output(usize),
}

/// Layers whose sizes fit together.
#[derive(Debug, Clone)]
pub struct Stack {
    layers: Vec<Layer>,
    options: StackOptions,
    inner_width: usize,
}

impl Stack {
    /// Joins layers.
    ///
    /// # Errors
    /// If a size does not fit the others, or there is no layer.
    pub fn new(layers: Vec<Layer>, options: StackOptions) -> Result<Self, KernelError> {
        let width = options.first_norm.scale.len();
        let inner_width = layers.first().map_or(0, |layer| layer.projections[5].inputs());
        require(width > 0 && inner_width > 0, "the encoder is empty")?;
        require(width.is_multiple_of(options.heads), "the heads do not divide the width")?;
        let bias = &options.distance_bias;
        let has_middle = bias.iter().all(|values| values.len() % 2 == 1);
        require(has_middle && [0, options.heads].contains(&bias.len()), "the bias does not fit")?;
        let mut norms =
            layers.iter().flat_map(|layer| &layer.norms).chain(Some(&options.first_norm));
        let norms_fit = norms.all(|norm| norm.scale.len() == width && norm.shift.len() == width);
        let expected = match &options.design {
            Design::Bert => Self::shapes(width, inner_width),
            Design::ModernBert(attentions) => {
                let has_pairs = (width / options.heads).is_multiple_of(2);
                require(has_pairs, "rotary positions need heads of an even width")?;
                require(attentions.len() == layers.len(), "the attentions do not fit the layers")?;
                Self::gated_shapes(width, inner_width)
            }
        };
        let shapes =
            |layer: &Layer| layer.projections.each_ref().map(|p| [p.outputs(), p.inputs()]);
        let fits = layers.iter().all(|layer| shapes(layer) == expected);
        require(fits && norms_fit, "the widths of the layers do not fit together")?;
        Ok(Self { layers, options, inner_width })
    }

    /// Returns `[outputs, inputs]` of each projection of a layer.
    #[must_use]
    pub const fn shapes(width: usize, inner_width: usize) -> [[usize; 2]; PROJECTIONS] {
        let square = [width, width];
        [square, square, square, square, [inner_width, width], [width, inner_width]]
    }

    /// Returns the same for [`Design::ModernBert`].
    #[must_use]
    pub const fn gated_shapes(width: usize, inner_width: usize) -> [[usize; 2]; PROJECTIONS] {
        let square = [width, width];
        [square, square, square, square, [2 * inner_width, width], [width, inner_width]]
    }

    /// Returns the projections of all layers, in the order of [`Probe::Input`].
    pub fn projections(&self) -> impl Iterator<Item = &Arc<Linear>> {
        self.layers.iter().flat_map(|layer| &layer.projections)
    }

    /// Returns the stack with those projections replaced for whose number `replace` gives another.
    ///
    /// # Errors
    /// If a replacement has another size.
    pub fn with_projections(
        &self,
        replace: impl Fn(usize) -> Option<Arc<Linear>>,
    ) -> Result<Self, KernelError> {
        let mut layers = self.layers.clone();
        for (number, old) in layers.iter_mut().flat_map(|layer| &mut layer.projections).enumerate()
        {
            if let Some(new) = replace(number) {
                *old = new;
            }
        }
        Self::new(layers, self.options.clone())
    }

    /// Replaces the embeddings `[tokens, width]` in `states` by the outputs of the last layer. The
    /// texts follow each other without padding, and `lengths` has their numbers of tokens.
    ///
    /// # Errors
    /// If the lengths do not fit `states`, or one is 0.
    pub fn run(
        &self,
        set: InstructionSet,
        states: &mut [f32],
        lengths: &[usize],
        observe: &mut dyn FnMut(Probe, &[f32]),
    ) -> Result<(), KernelError> {
        let StackOptions { design, first_norm, heads, activation, distance_bias } = &self.options;
        let width = first_norm.scale.len();
        let tokens = lengths.iter().fold(0_usize, |sum, length| sum.saturating_add(*length));
        let fits = tokens.checked_mul(width) == Some(states.len()) && !lengths.contains(&0);
        require(fits, "the lengths of the texts do not fit their embeddings")?;

        let rotary = match design {
            Design::Bert => None,
            Design::ModernBert(attentions) => Some(attentions),
        };
        let is_modern = rotary.is_some();
        let widened = if is_modern { 2 * self.inner_width } else { self.inner_width };
        let head_width = width / heads;
        let longest = lengths.iter().copied().max().unwrap_or(0);

        // The feed-forward layers reuse the memory of the attention, which is still in the cache.
        let mut memory = vec![0.0; tokens * (width + widened.max(2 * width)) + LANES];
        let aligned = memory.as_ptr().align_offset(64).min(LANES);
        let (first, rest) = memory[aligned..].split_at_mut(states.len());
        let mut attention = Attention::new(set, width, *heads, distance_bias);
        let mut levels = Levels::default();

        set.run(Normalise { norm: first_norm, rows: states, added: &[] });
        let mut residual = Residual { set, sum: is_modern.then(|| states.to_vec()) };
        for (number, layer) in self.layers.iter().enumerate() {
            let mut project = |at: usize, input: &[f32], out: &mut [f32]| {
                observe(Probe::Input(number * PROJECTIONS + at), input);
                layer.projections[at].compute(set, input, out, &mut levels);
            };

            let (keys, values) = rest.split_at_mut(states.len());
            project(0, states, first);
            project(1, states, keys);
            project(2, states, values);
            let rotary = rotary.map(|attentions| attentions[number]);
            let angles = rotary.map(|rotary| rotary.angles(longest, head_width));
            let reach = rotary.and_then(|rotary| rotary.reach);
            let mut start = 0;
            for length in lengths {
                let end = start + length * width;
                let (queries, keys) = (&mut first[start..end], &mut keys[start..end]);
                if let Some(angles) = &angles {
                    rotate(queries, width, head_width, angles);
                    rotate(keys, width, head_width, angles);
                }
                attention.attend(queries, keys, &values[start..end], reach);
                start = end;
            }
            project(3, first, keys);
            residual.add(keys, &layer.norms[0], states);

            let inner = &mut rest[..tokens * widened];
            project(4, states, inner);
            if is_modern {
                gate(set, *activation, inner, self.inner_width);
            } else {
                set.run(Activate(*activation, inner));
            }
            project(5, &inner[..tokens * self.inner_width], first);
            residual.add(first, &layer.norms[1], states);
            observe(Probe::Output(number), states);
        }
        Ok(())
    }
}

/// The residual connection around each block.
struct Residual {
    set: InstructionSet,
    /// The embeddings plus the outputs of all blocks so far, if the design keeps that sum.
    sum: Option<Vec<f32>>,
}

impl Residual {
    /// Replaces the input of a block in `states` by that of the next block.
    fn add(&mut self, output: &[f32], norm: &Norm, states: &mut [f32]) {
        let Some(sum) = &mut self.sum else {
            return self.set.run(Normalise { norm, rows: states, added: output });
        };

        for (sum, added) in sum.iter_mut().zip(output) {
            *sum += added;
        }
        states.copy_from_slice(sum);
        self.set.run(Normalise { norm, rows: states, added: &[] });
    }
}

/// Multiplies the activated first half of each row `[2 * width]` by its second half. The results
/// `[rows, width]` move to the start of `rows`.
fn gate(set: InstructionSet, activation: Activation, rows: &mut [f32], width: usize) {
    for row in 0..rows.len() / (2 * width) {
        let start = 2 * width * row;
        let (values, gates) = rows[start..start + 2 * width].split_at_mut(width);
        set.run(Activate(activation, values));
        for (value, gate) in values.iter_mut().zip(gates) {
            *value *= *gate;
        }
        rows.copy_within(start..start + width, width * row);
    }
}
