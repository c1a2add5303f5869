//! Elastic weight consolidation (Kirkpatrick and others 2017, equation 3).
//!
//! The loss gains `strength / 2 * F * (weight - anchor)^2` for each weight. `F` is the diagonal of the
//! empirical Fisher information: the mean squared gradient of the log-likelihood of single old rows.

use burn::module::{Module, ModuleVisitor, Param};
use burn::tensor::{Gradients, Tensor, activation};
use verdict_engines::NeuralError;
use verdict_engines::dropout::Dropout;

use super::optimiser::{FlatTensors, flatten_gradients, flatten_weights};
use super::{Fitting, Learner};
use crate::trainers::TrainHost;
use crate::trainers::head::advance;

/// Earlier weights of a module, and the strength times the Fisher information of each.
pub(crate) struct Consolidation {
    anchor: FlatTensors,
    stiffness: FlatTensors,
}

impl Consolidation {
    /// Anchors a network at its weights, without any stiffness yet.
    pub fn new(network: &impl Module) -> Self {
        let anchor = flatten_weights(network);
        Self { stiffness: anchor.iter().map(Tensor::zeros_like).collect(), anchor }
    }

    /// Adds `factor` times the squared gradients of one row to the stiffness.
    pub fn add_row(&mut self, network: &impl Module, gradients: Gradients, factor: f32) {
        let gradients = flatten_gradients(network, gradients);
        for (sum, gradient) in self.stiffness.iter_mut().zip(gradients) {
            *sum = sum.clone() + (gradient.clone() * gradient).mul_scalar(factor);
        }
    }

    /// Adds the gradients of the penalty to those of the loss.
    pub(super) fn add_gradients(&self, weights: &FlatTensors, loss: FlatTensors) -> FlatTensors {
        let add = |(at, gradient): (usize, Tensor<1>)| {
            gradient + self.stiffness[at].clone() * (weights[at].clone() - self.anchor[at].clone())
        };
        loss.into_iter().enumerate().map(add).collect()
    }

    /// Returns the penalty as a term of the loss. All parameters of the network must be trainable.
    pub fn penalty(&self, network: &impl Module) -> Tensor<1> {
        let mut penalties = Penalties { consolidation: self, terms: Vec::new() };
        network.visit(&mut penalties);
        Tensor::cat(penalties.terms, 0).sum().mul_scalar(0.5)
    }
}

struct Penalties<'a> {
    consolidation: &'a Consolidation,
    terms: Vec<Tensor<1>>,
}

impl ModuleVisitor for Penalties<'_> {
    fn visit_float<const D: usize>(&mut self, parameter: &Param<Tensor<D>>) {
        let (Consolidation { anchor, stiffness }, at) = (self.consolidation, self.terms.len());
        let shift =
            parameter.val().reshape(anchor[at].dims()) - Tensor::from_inner(anchor[at].clone());
        self.terms.push((shift.clone() * shift * Tensor::from_inner(stiffness[at].clone())).sum());
    }
}

impl<L: Learner> Fitting<'_, L> {
    /// Anchors a network, with the Fisher information of some rows.
    pub fn consolidate(
        &self,
        network: &L::Network,
        rows: &[usize],
        strength: f32,
        host: &mut dyn TrainHost,
    ) -> Result<Consolidation, NeuralError> {
        let mut consolidation = Consolidation::new(network);
        for (done, &row) in rows.iter().enumerate() {
            advance(host, done, rows.len())?;
            let label = self.examples.labels[row] as usize;
            let logits = self.learner.logits(network, &[row], &mut Dropout::off(), self.device);
            let likelihood = activation::log_softmax(logits, 1).slice([0..1, label..label + 1]);
            let gradients = likelihood.sum().backward();
            consolidation.add_row(network, gradients, strength / rows.len() as f32);
        }
        Ok(consolidation)
    }
}
