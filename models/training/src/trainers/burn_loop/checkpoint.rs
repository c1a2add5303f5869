//! State of a training run, and its form as bytes.
//!
//! ```text
//! weights, first moments, second moments, best weights (f32, little-endian) | JSON | SHA-256
//! ```
//!
//! The sizes of the tensors come from the network, never from the bytes.

use burn::tensor::{Tensor, TensorData};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use verdict_engines::network::tensor_values;

use super::optimiser::{FlatTensors, Optimiser};
use crate::trainers::CurvePoint;

/// Position of a run. The order of rows and the dropout masks follow from it and the seed.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Position {
    /// Number of completed steps of the current epoch.
    pub batches: u32,
    /// Sum of the losses of these steps.
    pub loss_sum: f64,
    /// The epoch with the lowest validation loss, from 1, and that loss.
    pub best: Option<(u32, f64)>,
    /// One point for each completed epoch.
    pub curve: Vec<CurvePoint>,
}

/// Everything that changes during a run.
pub struct RunState {
    pub position: Position,
    pub optimiser: Optimiser,
    pub best_weights: FlatTensors,
}

impl RunState {
    pub fn new(optimiser: Optimiser) -> Self {
        Self { position: Position::default(), best_weights: optimiser.weights.clone(), optimiser }
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        let Optimiser { weights, first_moments, second_moments, .. } = &self.optimiser;
        let groups = [weights, first_moments, second_moments, &self.best_weights];
        let mut bytes = Vec::new();
        for tensor in groups.into_iter().flatten() {
            bytes.extend(tensor_bytes(tensor));
        }
        bytes.extend(serde_json::to_vec(&self.position).unwrap_or_default());
        let checksum = Sha256::digest(&bytes);
        bytes.extend_from_slice(&checksum);
        bytes
    }

    /// Replaces the state by a checkpoint. Returns `None` and changes nothing if it is corrupted.
    pub fn restore(&mut self, bytes: &[u8]) -> Option<()> {
        let (content, checksum) = bytes.split_last_chunk::<32>()?;
        if Sha256::digest(content)[..] != checksum[..] {
            return None;
        }
        let count: usize = self.best_weights.iter().map(|tensor| tensor.dims()[0]).sum();
        let Optimiser { weights, first_moments, second_moments, .. } = &mut self.optimiser;
        let groups = [weights, first_moments, second_moments, &mut self.best_weights];
        let (values, position) = content.split_at_checked(groups.len() * count * 4)?;
        self.position = serde_json::from_slice(position).ok()?;
        let mut values = values.as_chunks::<4>().0.iter().map(|bytes| f32::from_le_bytes(*bytes));
        for tensor in groups.into_iter().flatten() {
            let [length] = tensor.dims();
            let data = TensorData::new(values.by_ref().take(length).collect(), [length]);
            *tensor = Tensor::from_data(data, &tensor.device());
        }
        Some(())
    }
}

/// Returns the values of a tensor as little-endian bytes.
pub fn tensor_bytes(tensor: &Tensor<1>) -> Vec<u8> {
    tensor_values(tensor.clone()).iter().flat_map(|value| value.to_le_bytes()).collect()
}
