//! The graph of an encoder in burn. It trains, runs on a GPU, and is the reference of the packed
//! engine.

use burn::module::{Module, Param};
use burn::tensor::{Device, Tensor, TensorData, activation, module};
use verdict_kernels::{Activation, PROJECTIONS, RotaryAttention};

use super::config::{Config, DISTANCES, Family, distance_bucket};
use super::packed::Packed;
use super::tokens::TokenRows;
use super::weights::Weights;
use crate::network::tensor_values;

/// Score of a key that a query must not see. It is finite, so a query that sees no key gives no NaN.
const HIDDEN: f32 = -1e30;

#[derive(Module, Debug)]
struct Dense {
    /// `[outputs, inputs]`, as in the files.
    weight: Param<Tensor<2>>,
    bias: Param<Tensor<1>>,
}

impl Dense {
    fn forward(&self, input: Tensor<2>) -> Tensor<2> {
        input.matmul(self.weight.val().transpose()) + self.bias.val().unsqueeze()
    }
}

#[derive(Module, Debug)]
struct Norm {
    scale: Param<Tensor<1>>,
    shift: Param<Tensor<1>>,
}

/// The weights of an encoder on one device. Pooling and heads are small, and run on the CPU.
///
/// The embedding tables stay in main memory. A multilingual one has 384 MB, and some drivers bind only
/// 128 MiB. They are not trained either, so a word that the training rows lack stays near its synonyms.
#[derive(Module, Debug)]
pub struct Graph {
    /// The attention bias for each distance between two tokens, if the family has one.
    distances: Option<Param<Tensor<2>>>,
    dense: Vec<Dense>,
    norms: Vec<Norm>,
}

/// Windows that are padded to one shape.
pub struct Batch {
    /// `[windows * length, width]`, with zeros for padding.
    embeddings: Tensor<2>,
    /// `[windows, length]`: 1 for a token and 0 for padding.
    pub mask: Tensor<2>,
}

impl Batch {
    /// Looks the tokens up on the CPU, and pads the windows to `[count, length]`, which none exceeds.
    pub fn new(
        packed: &Packed,
        windows: &[&[TokenRows]],
        shape: [usize; 2],
        device: &Device,
    ) -> Self {
        let [count, length] = shape;
        let width = packed.config.width;

        let mut embeddings = vec![0.0_f32; count * length * width];
        let mut mask = vec![0.0_f32; count * length];
        for (number, window) in windows.iter().enumerate() {
            let start = number * length;
            packed.add_embeddings(window, &mut embeddings[start * width..]);
            mask[start..start + window.len()].fill(1.0);
        }

        let embeddings = TensorData::new(embeddings, [count * length, width]);
        Self {
            embeddings: Tensor::from_data(embeddings, device),
            mask: Tensor::from_data(TensorData::new(mask, shape), device),
        }
    }
}

impl Graph {
    /// Copies checked weights that are not quantized to a device.
    pub fn new(config: &Config, weights: &Weights, device: &Device) -> Self {
        fn load<const D: usize>(
            from: &Weights,
            name: &str,
            to: &Device,
        ) -> Option<Param<Tensor<D>>> {
            let array = from.0.get(name)?;
            Some(Param::from_data(TensorData::new(array.floats(), array.shape.clone()), to))
        }
        let dense = config.projections().filter_map(|(name, _)| {
            let weight = load(weights, &format!("{name}.weight"), device)?;
            Some(Dense { weight, bias: load(weights, &format!("{name}.bias"), device)? })
        });
        let norms = config.norms().filter_map(|name| {
            let scale = load(weights, &format!("{name}.weight"), device)?;
            Some(Norm { scale, shift: load(weights, &format!("{name}.bias"), device)? })
        });
        let distances =
            load::<2>(weights, DISTANCES, device).map(|table| table.set_require_grad(false));

        Self { distances, dense: dense.collect(), norms: norms.collect() }
    }

    /// Copies the weights of the layers back from the device.
    pub fn store(&self, config: &Config, weights: &mut Weights) {
        for ((name, _), Dense { weight, bias }) in config.projections().zip(&self.dense) {
            weights.put(&name, "weight", &weight.dims(), &tensor_values(weight.val()));
            weights.put(&name, "bias", &bias.dims(), &tensor_values(bias.val()));
        }
        for (name, Norm { scale, shift }) in config.norms().zip(&self.norms) {
            weights.put(&name, "weight", &scale.dims(), &tensor_values(scale.val()));
            weights.put(&name, "bias", &shift.dims(), &tensor_values(shift.val()));
        }
    }

    /// Returns the states `[windows * length, width]` after each layer. `dropout` gets the output of
    /// each attention and each feed-forward block.
    pub fn forward(
        &self,
        config: &Config,
        batch: &Batch,
        dropout: &mut dyn FnMut(Tensor<2>) -> Tensor<2>,
    ) -> Vec<Tensor<2>> {
        let [count, length] = batch.mask.dims();
        let Config { width, heads, .. } = *config;
        let normalise = |number: usize, states: Tensor<2>| {
            let Norm { scale, shift } = &self.norms[number];
            module::layer_norm(states, scale.val(), Some(shift.val()), config.epsilon.into())
        };

        let mut states = normalise(0, batch.embeddings.clone());
        let mut mask =
            batch.mask.clone().sub_scalar(1.0).mul_scalar(-HIDDEN).reshape([count, 1, 1, length]);
        if let Some(table) = &self.distances {
            let distance = |at: usize| (at % length).cast_signed() - (at / length).cast_signed();
            let buckets = (0..length * length).map(|at| distance_bucket(distance(at)) as i32);
            let buckets = TensorData::new(buckets.collect::<Vec<i32>>(), [length, length]);
            let bias = module::embedding(table.val(), Tensor::from_data(buckets, &mask.device()));
            mask = mask + bias.permute([2, 0, 1]).reshape([1, heads, length, length]);
        }
        let modern = match config.family {
            Family::ModernBert(modern) => Some(modern),
            _ => None,
        };
        let attentions = modern.iter().flat_map(|modern| modern.attentions);
        let rotations: Vec<Rotation> =
            attentions.map(|attention| Rotation::new(attention, width / heads, &mask)).collect();

        // BERT adds a block's output to the normalised states, and ModernBERT to the sum before that.
        let mut residual = states.clone();
        let mut add_and_normalise = |number: usize, output: Tensor<2>| {
            let sum = residual.clone() + dropout(output);
            let normalised = normalise(number, sum.clone());
            residual = if modern.is_some() { sum } else { normalised.clone() };
            normalised
        };

        let mut outputs = Vec::with_capacity(config.layers);
        for (number, layer) in self.dense.as_chunks::<PROJECTIONS>().0.iter().enumerate() {
            let [query, key, value, output, widen, narrow] = layer;
            let [queries, keys, values] = [query, key, value].map(|dense| {
                let projected = dense.forward(states.clone());
                projected.reshape([count, length, heads, width / heads]).swap_dims(1, 2)
            });
            let rotation = modern.map(|modern| &rotations[modern.attention_index(number)]);
            let (queries, keys, mask) = match rotation {
                Some(rotation) => (rotation.apply(queries), rotation.apply(keys), &rotation.mask),
                None => (queries, keys, &mask),
            };
            let scores =
                queries.matmul(keys.transpose()).div_scalar(((width / heads) as f64).sqrt());
            let context = activation::softmax(scores + mask.clone(), 3).matmul(values);
            let context = context.swap_dims(1, 2).reshape([count * length, width]);
            states = add_and_normalise(2 * number + 1, output.forward(context));

            let inner = activate(config, widen.forward(states));
            states = add_and_normalise(2 * number + 2, narrow.forward(inner));
            outputs.push(states.clone());
        }
        outputs
    }
}

/// Applies the function between the feed-forward layers. In ModernBERT, the second half of a row gates
/// the first.
fn activate(config: &Config, inner: Tensor<2>) -> Tensor<2> {
    let function = |values: Tensor<2>| match config.activation {
        Activation::Gelu => activation::gelu(values),
        Activation::GeluTanh => activation::gelu_approximate(values),
        Activation::Relu => activation::relu(values),
        Activation::Silu => activation::silu(values),
    };
    if !config.family.is_modern() {
        return function(inner);
    }

    let half = config.inner_width;
    function(inner.clone().narrow(1, 0, half)) * inner.narrow(1, half, half)
}

/// The tensors that all layers with one kind of rotary attention share in a batch.
struct Rotation {
    /// `[1, 1, length, head_width / 2]`.
    sines: Tensor<4>,
    cosines: Tensor<4>,
    /// The term of the scores that hides the padding, and the keys beyond a query's reach.
    mask: Tensor<4>,
}

impl Rotation {
    /// `padding` is `[windows, 1, 1, length]`.
    fn new(attention: RotaryAttention, head_width: usize, padding: &Tensor<4>) -> Self {
        let [.., length] = padding.dims();
        let load = |values: Vec<f32>, columns: usize| -> Tensor<4> {
            Tensor::from_data(TensorData::new(values, [1, 1, length, columns]), &padding.device())
        };

        let mut mask = padding.clone();
        if let Some(reach) = attention.reach.filter(|reach| *reach < length) {
            let is_near = |at: usize| (at / length).abs_diff(at % length) <= reach;
            let band = (0..length * length).map(|at| if is_near(at) { 0.0 } else { HIDDEN });
            mask = mask + load(band.collect(), length);
        }

        let (sines, cosines): (Vec<f32>, Vec<f32>) =
            attention.angles(length, head_width).into_iter().unzip();
        Self { sines: load(sines, head_width / 2), cosines: load(cosines, head_width / 2), mask }
    }

    /// Rotates queries or keys `[windows, heads, length, head_width]`.
    fn apply(&self, heads: Tensor<4>) -> Tensor<4> {
        let [.., half] = self.sines.dims();
        let front = heads.clone().narrow(3, 0, half);
        let back = heads.narrow(3, half, half);

        let new_front = front.clone() * self.cosines.clone() - back.clone() * self.sines.clone();
        let new_back = back * self.cosines.clone() + front * self.sines.clone();
        Tensor::cat(vec![new_front, new_back], 3)
    }
}
