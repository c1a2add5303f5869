//! The graph of an encoder in burn. It trains, runs on a GPU, and is the reference of the packed
//! engine.

use burn::module::{Module, Param};
use burn::tensor::{Device, Int, Tensor, TensorData, activation, module};
use verdict_kernels::{Activation, PROJECTIONS};

use super::config::{Config, DISTANCES, distance_bucket};
use super::tokens::TokenRows;
use super::weights::Weights;
use crate::network::tensor_values;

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
#[derive(Module, Debug)]
pub struct Graph {
    /// The tables of embeddings, and then that of distances if the family has one.
    tables: Vec<Param<Tensor<2>>>,
    dense: Vec<Dense>,
    norms: Vec<Norm>,
}

/// Windows that are padded to one shape.
pub struct Batch {
    /// `[windows, length]` for each table.
    rows: [Tensor<2, Int>; 3],
    /// `[windows, length]`: 1 for a token and 0 for padding.
    pub mask: Tensor<2>,
}

impl Batch {
    /// Pads windows to `[count, length]`, which none of them exceeds.
    pub fn new(windows: &[&[TokenRows]], shape: [usize; 2], device: &Device) -> Self {
        let [count, length] = shape;
        let tokens = || (0..count * length).map(|at| windows.get(at / length)?.get(at % length));
        let rows = [0, 1, 2].map(|table| {
            let rows = tokens().map(|token| token.map_or(0, |rows| rows[table].cast_signed()));
            Tensor::from_data(TensorData::new(rows.collect::<Vec<i32>>(), shape), device)
        });
        let mask: Vec<f32> = tokens().map(|token| f32::from(token.is_some())).collect();
        Self { rows, mask: Tensor::from_data(TensorData::new(mask, shape), device) }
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
        let tables = config.tables().map(|(name, _)| name).chain([DISTANCES]);
        let tables = tables.filter_map(|name| load(weights, name, device));
        // The tables are not trained: a word that the training rows lack stays near its synonyms.
        let tables = tables.map(|table| table.set_require_grad(false));
        Self { tables: tables.collect(), dense: dense.collect(), norms: norms.collect() }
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
        let look_up = |at: usize| module::embedding(self.tables[at].val(), batch.rows[at].clone());
        let embeddings = config.tables().count();
        let embedded = (1..embeddings).fold(look_up(0), |sum, at| sum + look_up(at));
        let mut states = normalise(0, embedded.reshape([count * length, width]));
        let mut mask =
            batch.mask.clone().sub_scalar(1.0).mul_scalar(1e30).reshape([count, 1, 1, length]);
        if let Some(table) = self.tables.get(embeddings) {
            let distance = |at: usize| (at % length).cast_signed() - (at / length).cast_signed();
            let buckets = (0..length * length).map(|at| distance_bucket(distance(at)) as i32);
            let buckets = TensorData::new(buckets.collect::<Vec<i32>>(), [length, length]);
            let bias = module::embedding(table.val(), Tensor::from_data(buckets, &mask.device()));
            mask = mask + bias.permute([2, 0, 1]).reshape([1, heads, length, length]);
        }
        let mut outputs = Vec::with_capacity(config.layers);
        for (number, layer) in self.dense.as_chunks::<PROJECTIONS>().0.iter().enumerate() {
            let [query, key, value, output, widen, narrow] = layer;
            let [queries, keys, values] = [query, key, value].map(|dense| {
                let projected = dense.forward(states.clone());
                projected.reshape([count, length, heads, width / heads]).swap_dims(1, 2)
            });
            let scores =
                queries.matmul(keys.transpose()).div_scalar(((width / heads) as f64).sqrt());
            let context = activation::softmax(scores + mask.clone(), 3).matmul(values);
            let context = context.swap_dims(1, 2).reshape([count * length, width]);
            states = normalise(2 * number + 1, states + dropout(output.forward(context)));
            let inner = widen.forward(states.clone());
            let inner = match config.activation {
                Activation::Gelu => activation::gelu(inner),
                Activation::GeluTanh => activation::gelu_approximate(inner),
                Activation::Relu => activation::relu(inner),
            };
            states = normalise(2 * number + 2, states + dropout(narrow.forward(inner)));
            outputs.push(states.clone());
        }
        outputs
    }
}
