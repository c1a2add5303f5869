//! Engine of the networks of layers.

mod folder;

use std::sync::Arc;

use burn::tensor::Device;
use verdict_config::model::{
    Contribution, ModelManifest, ModelOutput, ModelRow, ModelScores, ModelValue,
};
use verdict_stats::calibration::softmax;

use super::classifier::log_odds;
use super::{Distance, Engine, EngineEntry, Lane, RowCost, energy};
use crate::dropout::Dropout;
use crate::layers::description::NetworkFile;
use crate::layers::inputs::{InputSpace, LayerInput};
use crate::layers::kernel::LayerKernel;
use crate::layers::module::LayerNetwork;
use crate::network::tensor_values;
use crate::{ModelFiles, NeuralError, occlusion};

pub const ENTRY: EngineEntry = EngineEntry {
    networks: &["cnn", "lstm", "gru", "transformer", "layers"],
    read: |manifest, files| Ok(Arc::new(folder::read(manifest, files)?)),
};

/// Name of the kernel in outputs and records. A change of its arithmetic, or of the division of
/// texts into words, needs a new name.
const KERNEL: &str = "layers_f32";
/// Number of multiplications up to which a network without text counts as a small model.
const SMALL_WORK_MAX: u64 = 1 << 20;
/// Budget of an explanation in multiplications. The number of forward passes stays in its range.
const EXPLANATION_WORK: u64 = 1 << 32;
const EXPLANATION_PASSES: (u64, u64) = (8, 256);

/// A network of layers with its vocabulary and features.
#[derive(Debug)]
pub struct LayerModel {
    pub file: NetworkFile,
    pub space: InputSpace,
    pub kernel: LayerKernel,
    pub distance: Distance,
}

impl LayerModel {
    /// Returns the logits of a row, which are finite.
    pub fn logits(&self, input: &LayerInput) -> Result<Vec<f32>, NeuralError> {
        match self.kernel.logits(input) {
            Ok(logits) if logits.iter().all(|logit| logit.is_finite()) => Ok(logits),
            Ok(_) => Err(NeuralError::input(NeuralError::NOT_FINITE)),
            Err(error) => Err(NeuralError::input(error.to_string())),
        }
    }
}

impl Engine for LayerModel {
    type Input = LayerInput;

    fn name(&self) -> &'static str {
        KERNEL
    }

    fn knows(&self, manifest: &ModelManifest, column: usize, category: &str) -> Option<bool> {
        let texts = crate::layers::inputs::count_texts(manifest.columns.get(..column)?);
        self.space.features.knows(column - texts, category)
    }

    fn prepare(&self, manifest: &ModelManifest, row: &ModelRow) -> Result<LayerInput, NeuralError> {
        self.space.encode(&manifest.columns, row)
    }

    /// The kernel pads nothing, so rows of all lengths share a bucket.
    fn cost(&self, input: &LayerInput) -> RowCost {
        RowCost { units: input.tokens.len().max(1) as u32, ..RowCost::ROW }
    }

    fn is_cut(&self, input: &LayerInput) -> bool {
        input.is_truncated
    }

    fn lane(&self) -> Lane {
        let is_small =
            self.space.vocabulary.is_none() && self.kernel.plan.work(0) <= SMALL_WORK_MAX;
        if is_small { Lane::Small } else { Lane::Encoder }
    }

    fn run(
        &self,
        manifest: &ModelManifest,
        inputs: &[&LayerInput],
    ) -> Result<Vec<ModelOutput>, NeuralError> {
        let output = |(index, input): (usize, &&LayerInput)| {
            let mut scores = self.logits(input).map_err(|error| error.moved_by(index))?;
            let distance = self.distance.row_distance(input.unseen, energy(&scores));
            softmax(&mut scores, manifest.temperature);
            let (ood_distance, kernel) = (Some(distance.min(f32::MAX)), KERNEL.to_owned());
            Ok(ModelOutput::Scores(ModelScores { scores, ood_distance, kernel }))
        };
        inputs.iter().enumerate().map(output).collect()
    }

    /// Leaves out each word and column in turn, and compares the label's log-odds.
    fn explain(
        &self,
        manifest: &ModelManifest,
        row: &ModelRow,
        label: usize,
    ) -> Result<Vec<Contribution>, NeuralError> {
        let work = self.kernel.plan.work(self.prepare(manifest, row)?.tokens.len());
        if label >= self.kernel.plan.sizes.labels {
            return Err(NeuralError::input(format!("the model has no label {label}")));
        }
        let (fewest, most) = EXPLANATION_PASSES;
        let passes = (EXPLANATION_WORK / work.max(1)).clamp(fewest, most) as usize;
        let typical = self.space.typical_row(&manifest.columns);
        let odds = |changed: &ModelRow| {
            // A typical value replaces one that is left out. The training data may have no missing
            // values, and the weights for them are then random.
            let cells = changed.iter().zip(row).zip(&typical).map(|((cell, own), typical)| {
                if *cell == ModelValue::Missing && cell != own { typical } else { cell }.clone()
            });
            let logits = self.logits(&self.prepare(manifest, &cells.collect())?)?;
            Ok(log_odds(&logits, label, manifest.temperature))
        };
        occlusion::leave_one_out(manifest, row, passes, |rows| rows.iter().map(odds).collect())
    }

    fn bytes(&self) -> usize {
        let vocabulary = self.space.vocabulary.as_ref().map_or(0, |known| known.bytes());
        self.kernel.bytes() + vocabulary + self.space.features.bytes()
    }

    fn files(&self) -> ModelFiles {
        folder::write(self)
    }
}

/// Returns the logits `[rows, labels]` of a folder's network of layers, row-major and without
/// calibration. The burn module computes them on a device in padded batches, as in training. They
/// are the reference for the engine.
///
/// # Errors
/// [`NeuralError::Folder`] if the folder holds no such network; [`NeuralError::Input`] if a row
/// does not fit.
pub fn layer_reference_logits(
    files: &ModelFiles,
    rows: &[ModelRow],
    device: &Device,
) -> Result<Vec<f32>, NeuralError> {
    let manifest = crate::folder::read_manifest(files)?;
    let model = folder::read(&manifest, files)?;
    let plan = &model.kernel.plan;
    let network = LayerNetwork::new(plan, model.kernel.weights().cloned().collect(), device);
    let inputs = model.space.encode_all(&manifest.columns, rows)?;
    let passes = inputs.chunks((plan.pass_tokens_max() / plan.sizes.tokens).max(1));
    let forward = |pass| network.forward(plan, &Vec::from_iter(pass), &mut Dropout::off(), device);
    Ok(passes.map(forward).flat_map(tensor_values).collect())
}
