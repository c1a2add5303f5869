//! Elastic weight consolidation of a bag network. Its table is outside of burn's autodiff.

use burn::tensor::{Device, Tensor, TensorData, activation};
use verdict_engines::features::EncodedRow;
use verdict_engines::network::{Head, NetworkWeights, tensor_values};
use verdict_engines::{NeuralError, kernel};

use crate::trainers::TrainHost;
use crate::trainers::burn_loop::Consolidation;
use crate::trainers::head::advance;
use crate::trainers::table::TablePull;

/// Earlier weights of a bag network, with the stiffness of each.
pub struct BagConsolidation<'a> {
    pub(super) head: Consolidation,
    table: &'a [f32],
    table_stiffness: Vec<f32>,
}

impl<'a> BagConsolidation<'a> {
    /// Anchors weights, with the Fisher information of labelled rows. The rows are encoded for the
    /// table as trained.
    pub fn new(
        weights: &'a NetworkWeights,
        rows: &[(EncodedRow, u32)],
        strength: f32,
        host: &mut dyn TrainHost,
    ) -> Result<Self, NeuralError> {
        let (device, shape) = (Device::flex().autodiff(), weights.shape);
        let (network, width) = (Head::from_weights(weights, &device), shape.width());
        let mut head = Consolidation::new(&network);
        let mut table_stiffness = vec![0.0; weights.table.len()];
        // The loss of training is a mean over the members, so the penalty is one too.
        let factor = strength / (rows.len() * shape.members) as f32;
        for (done, (row, label)) in rows.iter().enumerate() {
            advance(host, done, rows.len())?;
            let (mut bag, label) = (Vec::new(), *label as usize);
            kernel::bag(&weights.table, width, row, &mut bag);
            let bag =
                Tensor::<2>::from_data(TensorData::new(bag, [1, width]), &device).require_grad();
            let likelihoods = activation::log_softmax(network.forward(bag.clone(), &[]), 2);
            let mut gradients =
                likelihoods.slice([0..shape.members, 0..1, label..label + 1]).sum().backward();
            let mut squares =
                bag.grad_remove(&mut gradients).map(tensor_values).unwrap_or_default();
            squares.iter_mut().for_each(|gradient| *gradient *= *gradient);
            for (feature, value) in row.features.iter().zip(&row.weights) {
                let sums = &mut table_stiffness[*feature as usize * width..][..width];
                kernel::add_scaled(sums, factor * value * value, &squares);
            }
            head.add_row(&network, gradients, factor);
        }
        Ok(Self { head, table: &weights.table, table_stiffness })
    }

    pub(super) fn table_pull(&self) -> TablePull<'_> {
        TablePull { anchor: self.table, stiffness: &self.table_stiffness }
    }
}
