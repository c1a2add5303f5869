//! Inputs of a head's members, all from one pass of the encoder.

use verdict_config::model::ModelRow;

use super::embedder::Embedder;
use crate::features::{EncodedRow, FeatureSpace};

/// Maximum number of text columns. Each costs one pass of the encoder.
pub const TEXTS_MAX: usize = 4;
/// Maximum number of the network's inputs for numbers and categories. Further features share them.
const COLUMN_INPUTS_MAX: usize = 1_024;
/// Factor of these inputs, so that a few of them count beside many standardised ones.
const COLUMN_GAIN: f32 = 4.0;

/// A row as the members read it.
#[derive(Debug, Clone)]
pub struct Sample {
    /// The pools of all texts, then the features of numbers and categories.
    pub dense: Vec<f32>,
    /// The pools of the last layer, together of length 1.
    pub embedding: Vec<f32>,
    /// N-grams, numbers and categories.
    pub sparse: EncodedRow,
}

impl Sample {
    /// Returns the direction from a centre to the pools, with length 1.
    pub fn direction(&self, centre: &[f32]) -> Vec<f32> {
        let offsets = self.dense.iter().zip(centre).map(|(value, centre)| value - centre);
        let length = offsets.clone().map(|offset| offset * offset).sum::<f32>().sqrt().max(1e-6);
        offsets.map(|offset| offset / length).collect()
    }
}

/// Conversion of rows to samples.
#[derive(Debug)]
pub struct SampleSpace {
    pub features: FeatureSpace,
    /// The features of each text column.
    texts: Vec<std::ops::Range<usize>>,
    width: usize,
    layers: usize,
}

impl SampleSpace {
    pub fn new(features: FeatureSpace, encoder: &Embedder) -> Self {
        let texts = features.text_ranges();
        Self { features, texts, width: encoder.width(), layers: encoder.layers() }
    }

    pub fn embedding_width(&self) -> usize {
        self.texts.len() * self.width
    }

    pub fn pools_width(&self) -> usize {
        self.embedding_width() * self.layers
    }

    pub fn dense_width(&self) -> usize {
        let ngrams: usize = self.texts.iter().map(ExactSizeIterator::len).sum();
        self.pools_width() + (self.features.len() - ngrams).min(COLUMN_INPUTS_MAX)
    }

    /// Returns the features of a checked row. A number has the two edges of its bin as features.
    pub fn encode(&self, row: &ModelRow) -> EncodedRow {
        self.features.encode(row, true)
    }

    /// Joins the features of a row with the pools of its texts, `[texts, layers, width]`.
    pub fn join(&self, mut sparse: EncodedRow, pools: &[f32]) -> Sample {
        let texts = self.texts.len() as f32;
        let mut embedding = Vec::with_capacity(self.embedding_width());
        for last in pools.chunks_exact(self.width).skip(self.layers - 1).step_by(self.layers) {
            let length = (last.iter().map(|value| value * value).sum::<f32>() * texts).sqrt();
            embedding.extend(last.iter().map(|value| value / length.max(1e-12)));
        }
        let mut dense = pools.to_vec();
        dense.resize(self.dense_width(), 0.0);
        // All n-grams together get length 1, and so do all other columns.
        let others = (self.features.columns().len() as f32 - texts).max(1.0);
        for (feature, weight) in sparse.features.iter().zip(&mut sparse.weights) {
            let feature = *feature as usize;
            if self.texts.iter().any(|range| range.contains(&feature)) {
                *weight /= (2.0 * texts).sqrt();
                continue;
            }
            let before = self.texts.iter().filter(|range| range.end <= feature);
            let slot = feature - before.map(ExactSizeIterator::len).sum::<usize>();
            if let Some(input) = dense.get_mut(self.pools_width() + slot % COLUMN_INPUTS_MAX) {
                *input += COLUMN_GAIN * *weight;
            }
            *weight /= others.sqrt();
        }
        Sample { dense, embedding, sparse }
    }
}
