//! Engines, which compute the outputs of models, and the table that selects one.
//!
//! ```text
//! model folder ── `network` of its manifest ──> row of ENGINES ──> engine
//! input row ── prepare, by the caller ──> PreparedRow ── run, in a batch ──> output
//! ```
//!
//! An engine is one module that implements [`Engine`], and one row of `ENGINES`. Preparation is
//! cheap and needs no other row, so the caller's thread does it. It also yields the cost of a row.
//! Queues and batches are limited by cost, because a text of 500 tokens takes an encoder as long as
//! 30 texts of 16.

mod anomaly;
mod classifier;
#[cfg(test)]
mod constant;
pub mod encoder;
pub mod head;
mod layers;
pub mod onnx;
pub mod scorecard;
pub mod trees;

use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;

use verdict_config::model::{Contribution, ModelManifest, ModelOutput, ModelRow};

pub use anomaly::AnomalyModel;
pub use classifier::{Classifier, Distance, LINEAR, ONLINE_STATE, Spread, energy};
pub use layers::LayerModel;
pub use layers::layer_reference_logits;

use crate::encoder::{TextEncoder, Tokens};
use crate::{ModelFiles, NeuralError};

/// Maximum number of rows that [`AnyEngine::predict`] prepares at once. It bounds the memory of a
/// large data set.
const PREDICTED_AT_ONCE: usize = 256;

/// The engines. The first one that reads a model's network serves it.
pub(crate) const ENGINES: &[EngineEntry] = &[
    classifier::ENTRY,
    layers::ENTRY,
    trees::ENTRY,
    scorecard::ENTRY,
    head::ENTRY,
    onnx::ENTRY,
    anomaly::ENTRY,
    encoder::ENTRY,
    #[cfg(test)]
    constant::ENTRY,
];

/// A row of the table of engines.
pub struct EngineEntry {
    /// Values of `network` in `model.json` that the engine reads.
    pub networks: &'static [&'static str],
    /// Reads a folder whose manifest has been checked.
    pub read: ReadEngine,
}

type ReadEngine = fn(&ModelManifest, &ModelFiles) -> Result<Arc<dyn AnyEngine>, NeuralError>;

/// Returns the engine for a model folder.
pub(crate) fn read(
    manifest: &ModelManifest,
    files: &ModelFiles,
) -> Result<Arc<dyn AnyEngine>, NeuralError> {
    let network = manifest.network.as_str();
    match ENGINES.iter().find(|entry| entry.networks.contains(&network)) {
        Some(entry) => (entry.read)(manifest, files),
        None => {
            let known: Vec<&str> =
                ENGINES.iter().flat_map(|entry| entry.networks).copied().collect();
            let detail = format!(
                "this program has no engine for the network {network:?}; it has some for {}",
                known.join(", ")
            );
            Err(NeuralError::folder("model.json", detail))
        }
    }
}

/// Group of models that share compute threads. A slow model delays only the models of its lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Lane {
    /// Models that take microseconds a row.
    Small,
    /// Encoders of text on a CPU, which take milliseconds.
    Encoder,
    /// Models on a GPU.
    Gpu,
}

impl Lane {
    /// All lanes, in the order of their numbers.
    pub const ALL: [Self; 3] = [Self::Small, Self::Encoder, Self::Gpu];

    /// Returns the lane's name in settings, metrics and the supervision tree.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Small => "small",
            Self::Encoder => "encoder",
            Self::Gpu => "gpu",
        }
    }
}

/// Work that a row causes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RowCost {
    /// Cost in the unit of the lane: rows in the lane of small models, else padded tokens. At least
    /// 1.
    pub units: u32,
    /// Padded length, or another number that all rows of a batch must share.
    pub bucket: u32,
}

impl RowCost {
    /// Cost of a plain row of a small model.
    pub const ROW: Self = Self { units: 1, bucket: 0 };
}

/// Program that computes the outputs of one loaded model.
///
/// Engines are pure: an output depends on its row and not on the rest of the batch.
pub trait Engine: Debug + Send + Sync + 'static {
    /// A row in the form that the engine computes with, such as token ids.
    type Input: Send + Sync + 'static;

    /// Returns the engine's name. Outputs and records name it as their kernel, so a change of the
    /// arithmetic needs a new name.
    fn name(&self) -> &'static str;

    /// Converts a row to the engine's input.
    ///
    /// # Errors
    /// [`NeuralError::Input`] if the row does not fit the model.
    fn prepare(&self, manifest: &ModelManifest, row: &ModelRow)
    -> Result<Self::Input, NeuralError>;

    /// Returns whether the model has learnt a category of a column, or `None` if it cannot tell.
    fn knows(&self, _: &ModelManifest, _column: usize, _category: &str) -> Option<bool> {
        None
    }

    /// Returns the cost of an input.
    fn cost(&self, _: &Self::Input) -> RowCost {
        RowCost::ROW
    }

    /// Computes one output per input, in order. All inputs are of one bucket.
    ///
    /// # Errors
    /// [`NeuralError::Input`] for the first input without a valid output.
    fn run(
        &self,
        manifest: &ModelManifest,
        inputs: &[&Self::Input],
    ) -> Result<Vec<ModelOutput>, NeuralError>;

    /// Returns the contribution of each part of a row to a label, in any order.
    ///
    /// # Errors
    /// [`NeuralError::Input`] if the row does not fit, the label is out of range, or the engine
    /// explains nothing.
    fn explain(
        &self,
        _: &ModelManifest,
        _: &ModelRow,
        _: usize,
    ) -> Result<Vec<Contribution>, NeuralError> {
        Err(NeuralError::input("the outputs of this model cannot be explained"))
    }

    /// Returns the memory size in bytes.
    fn bytes(&self) -> usize;

    /// Returns the lane whose threads run the model.
    fn lane(&self) -> Lane {
        Lane::Small
    }

    /// Returns whether any row takes only microseconds, so that a request may compute it itself.
    fn is_instant(&self) -> bool {
        false
    }

    /// Returns the files of the model's folder beside `model.json`. Engines whose models are not
    /// trained here have none to write.
    fn files(&self) -> ModelFiles {
        ModelFiles::new()
    }

    /// Returns the pretrained encoder inside the model, if it has one.
    fn encoder(&self) -> Option<&TextEncoder> {
        None
    }

    /// Returns whether a text of an input was too long, and lost a part.
    fn is_cut(&self, input: &Self::Input) -> bool {
        Engine::tokens(self, input).into_iter().any(Tokens::is_cut)
    }

    /// Returns the tokens that this encoder gets for an input.
    fn tokens<'a>(&self, _: &'a Self::Input) -> Vec<&'a Tokens> {
        Vec::new()
    }
}

/// A row that is ready for a batch.
pub struct PreparedRow {
    cost: RowCost,
    is_cut: bool,
    input: Box<dyn Any + Send + Sync>,
}

impl PreparedRow {
    /// Returns whether a text of the row was too long, and lost a part.
    #[must_use]
    pub const fn is_cut(&self) -> bool {
        self.is_cut
    }

    /// Returns the row's cost.
    #[must_use]
    pub const fn cost(&self) -> RowCost {
        self.cost
    }
}

impl Debug for PreparedRow {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("PreparedRow").field("cost", &self.cost).finish_non_exhaustive()
    }
}

/// An [`Engine`] without its input type, so that one model type serves all engines.
pub trait AnyEngine: Debug + Send + Sync {
    fn name(&self) -> &'static str;
    fn lane(&self) -> Lane;
    fn is_instant(&self) -> bool;
    fn bytes(&self) -> usize;
    fn files(&self) -> ModelFiles;
    fn as_any(&self) -> &dyn Any;
    fn encoder(&self) -> Option<&TextEncoder>;
    fn tokens<'a>(&self, row: &'a PreparedRow) -> Vec<&'a Tokens>;
    fn knows(&self, manifest: &ModelManifest, column: usize, category: &str) -> Option<bool>;

    fn prepare(&self, manifest: &ModelManifest, row: &ModelRow)
    -> Result<PreparedRow, NeuralError>;

    fn run(
        &self,
        manifest: &ModelManifest,
        rows: &[&PreparedRow],
    ) -> Result<Vec<ModelOutput>, NeuralError>;

    /// Prepares and runs rows.
    fn predict(
        &self,
        manifest: &ModelManifest,
        rows: &[ModelRow],
    ) -> Result<Vec<ModelOutput>, NeuralError>;

    fn explain(
        &self,
        manifest: &ModelManifest,
        row: &ModelRow,
        label: usize,
    ) -> Result<Vec<Contribution>, NeuralError>;
}

impl<E: Engine> AnyEngine for E {
    fn name(&self) -> &'static str {
        Engine::name(self)
    }

    fn lane(&self) -> Lane {
        Engine::lane(self)
    }

    fn is_instant(&self) -> bool {
        Engine::is_instant(self)
    }

    fn bytes(&self) -> usize {
        Engine::bytes(self)
    }

    fn files(&self) -> ModelFiles {
        Engine::files(self)
    }

    fn encoder(&self) -> Option<&TextEncoder> {
        Engine::encoder(self)
    }

    fn tokens<'a>(&self, row: &'a PreparedRow) -> Vec<&'a Tokens> {
        row.input.downcast_ref().map_or_else(Vec::new, |input| Engine::tokens(self, input))
    }

    fn knows(&self, manifest: &ModelManifest, column: usize, category: &str) -> Option<bool> {
        Engine::knows(self, manifest, column, category)
    }

    fn as_any(&self) -> &dyn Any {
        self
    }

    fn prepare(
        &self,
        manifest: &ModelManifest,
        row: &ModelRow,
    ) -> Result<PreparedRow, NeuralError> {
        let input = Engine::prepare(self, manifest, row)?;
        let cost = self.cost(&input);
        let cost = RowCost { units: cost.units.max(1), ..cost };
        Ok(PreparedRow { cost, is_cut: self.is_cut(&input), input: Box::new(input) })
    }

    fn run(
        &self,
        manifest: &ModelManifest,
        rows: &[&PreparedRow],
    ) -> Result<Vec<ModelOutput>, NeuralError> {
        let inputs = rows.iter().map(|row| row.input.downcast_ref::<E::Input>());
        let inputs: Option<Vec<&E::Input>> = inputs.collect();
        let inputs = inputs.ok_or_else(|| {
            NeuralError::input("the row was prepared by the engine of another model")
        })?;
        Engine::run(self, manifest, &inputs)
    }

    fn predict(
        &self,
        manifest: &ModelManifest,
        rows: &[ModelRow],
    ) -> Result<Vec<ModelOutput>, NeuralError> {
        if let [row] = rows {
            return Engine::run(self, manifest, &[&Engine::prepare(self, manifest, row)?]);
        }
        let mut outputs = Vec::with_capacity(rows.len());
        for (number, rows) in rows.chunks(PREDICTED_AT_ONCE).enumerate() {
            let first = number * PREDICTED_AT_ONCE;
            let mut inputs = Vec::with_capacity(rows.len());
            for (index, row) in rows.iter().enumerate() {
                let input = Engine::prepare(self, manifest, row);
                inputs.push(input.map_err(|error| error.moved_by(first + index))?);
            }
            let inputs: Vec<&E::Input> = inputs.iter().collect();
            let computed = Engine::run(self, manifest, &inputs);
            outputs.extend(computed.map_err(|error| error.moved_by(first))?);
        }
        Ok(outputs)
    }

    fn explain(
        &self,
        manifest: &ModelManifest,
        row: &ModelRow,
        label: usize,
    ) -> Result<Vec<Contribution>, NeuralError> {
        Engine::explain(self, manifest, row, label)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_network_has_one_engine() {
        let networks: Vec<&str> =
            ENGINES.iter().flat_map(|entry| entry.networks).copied().collect();
        let distinct: BTreeSet<&str> = networks.iter().copied().collect();
        assert_eq!(distinct.len(), networks.len(), "{networks:?}");
    }
}
