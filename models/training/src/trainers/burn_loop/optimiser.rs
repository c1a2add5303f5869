//! AdamW with clipping by the global norm, over the parameters of any module.
//!
//! burn's optimiser of modules stores its state under random parameter ids, and clips each tensor
//! by itself. This module addresses parameters by their position, so that another process can
//! continue from a checkpoint. The update of a tensor is burn's.

use burn::module::{Module, ModuleMapper, ModuleVisitor, Param};
use burn::optim::{AdamWConfig, AdamWState, AdaptiveMomentumState, Optimizer};
use burn::tensor::{Gradients, Tensor};
use verdict_engines::network::tensor_values;

/// One flat tensor without autodiff for each trainable parameter, in the module's order.
pub type FlatTensors = Vec<Tensor<1>>;

/// Reader of the values of parameters, or of their gradients if it has some.
#[derive(Default)]
struct Reader {
    gradients: Option<Gradients>,
    tensors: FlatTensors,
    is_matrix: Vec<bool>,
}

impl ModuleVisitor for Reader {
    fn visit_float<const D: usize>(&mut self, parameter: &Param<Tensor<D>>) {
        let value = parameter.val();
        if !value.is_require_grad() {
            return;
        }
        let sizes = value.dims();
        let tensor = match &mut self.gradients {
            None => value.inner(),
            Some(all) => value.grad_remove(all).unwrap_or_else(|| value.inner().zeros_like()),
        };
        self.tensors.push(tensor.reshape([sizes.iter().product::<usize>()]));
        self.is_matrix.push(sizes.iter().filter(|size| **size > 1).count() > 1);
    }
}

struct Writer(std::vec::IntoIter<Tensor<1>>);

impl ModuleMapper for Writer {
    fn map_float<const D: usize>(&mut self, parameter: Param<Tensor<D>>) -> Param<Tensor<D>> {
        let (id, mut value, mapper) = parameter.consume();
        if value.is_require_grad()
            && let Some(flat) = self.0.next()
        {
            value = Tensor::from_inner(flat.reshape(value.dims())).require_grad();
        }
        Param::from_mapped_value(id, value, mapper)
    }
}

fn read(network: &impl Module, gradients: Option<Gradients>) -> Reader {
    let mut reader = Reader { gradients, ..Reader::default() };
    network.visit(&mut reader);
    reader
}

/// Returns the gradients of a network's trainable parameters.
pub fn flatten_gradients(network: &impl Module, gradients: Gradients) -> FlatTensors {
    read(network, Some(gradients)).tensors
}

/// Returns the values of a network's trainable parameters.
pub fn flatten_weights(network: &impl Module) -> FlatTensors {
    read(network, None).tensors
}

/// Returns a network with other values of its trainable parameters.
pub fn with_weights<M: Module>(network: M, weights: FlatTensors) -> M {
    network.map(&mut Writer(weights.into_iter()))
}

/// Settings of one update.
pub struct Update {
    /// Number of earlier updates.
    pub step: u64,
    pub rate: f64,
    pub weight_decay: f32,
    pub gradient_norm_max: f32,
}

/// Weights with their moments (Loshchilov and Hutter 2019).
pub struct Optimiser {
    pub weights: FlatTensors,
    pub first_moments: FlatTensors,
    pub second_moments: FlatTensors,
    /// Only matrices decay. Biases and the scales of norms do not.
    is_matrix: Vec<bool>,
}

impl Optimiser {
    pub fn new(network: &impl Module) -> Self {
        let Reader { tensors: weights, is_matrix, .. } = read(network, None);
        let zeros = || weights.iter().map(Tensor::zeros_like).collect();
        Self { first_moments: zeros(), second_moments: zeros(), weights, is_matrix }
    }

    /// Updates the weights, and returns the norm of the gradients before clipping.
    pub fn step(&mut self, gradients: FlatTensors, update: &Update) -> f32 {
        let squares = gradients.iter().map(|gradient| (gradient.clone() * gradient.clone()).sum());
        let norm = tensor_values(Tensor::cat(squares.collect(), 0)).iter().sum::<f32>().sqrt();
        let scale = update.gradient_norm_max / norm.max(update.gradient_norm_max);
        let first = std::mem::take(&mut self.first_moments);
        let moments = first.into_iter().zip(std::mem::take(&mut self.second_moments));
        for (index, (gradient, (moment_1, moment_2))) in
            gradients.into_iter().zip(moments).enumerate()
        {
            let decay = if self.is_matrix[index] { update.weight_decay } else { 0.0 };
            let adam = AdamWConfig::new().with_epsilon(1e-8).with_weight_decay(decay).build();
            // burn converts the time to `i32`. The bias correction has ended long before.
            let time = update.step.min(1 << 30) as usize;
            let momentum = AdaptiveMomentumState { time, moment_1, moment_2, max_moment_2: None };
            let (weight, state) = adam.step(
                update.rate,
                self.weights[index].clone(),
                gradient.mul_scalar(scale),
                Some(AdamWState { momentum }),
            );
            self.weights[index] = weight;
            if let Some(AdamWState { momentum }) = state {
                self.first_moments.push(momentum.moment_1);
                self.second_moments.push(momentum.moment_2);
            }
        }
        norm
    }
}
