//! Trained model, read from a folder and checked.

mod calibration;
mod category_tally;
pub mod ensemble;
mod evaluation;
mod learnt_range;
mod profile;
pub(crate) mod scope;
mod spellings;

use std::borrow::Cow;
use std::sync::Arc;

use verdict_config::model::{
    Contribution, ModelManifest, ModelOutput, ModelRow, ModelScores, ModelTask,
};
use verdict_stats::calibration::Calibration;

pub use calibration::CALIBRATION_FILE;
pub use category_tally::{CategoryTally, is_unknown_share_high};
pub use evaluation::EvaluationReport;
pub use evaluation::highest;
pub use learnt_range::{LearntRange, is_outside_share_high};
pub use profile::reference_profile;

pub use evaluation::{classification, label_positions, rarer_label, risk_ranking};

use crate::encoder::{TextEncoder, Tokens};
use crate::engine::{self, AnyEngine, Classifier, Engine, Lane, PreparedRow};
use crate::folder::{self, ModelFiles};
use crate::network::NetworkWeights;
use crate::{Dataset, NeuralError};

/// A model with its engine. It is immutable and shared between threads.
#[derive(Debug, Clone)]
pub struct Model {
    manifest: ModelManifest,
    engine: Arc<dyn AnyEngine>,
    calibration: Calibration,
}

impl Model {
    /// Creates a model that an engine computes.
    #[must_use]
    pub fn new(manifest: ModelManifest, engine: impl Engine) -> Self {
        let mut model =
            Self { manifest, engine: Arc::new(engine), calibration: Calibration::Identity };
        model.manifest.format =
            if model.has_extended_head() { folder::FORMAT_EXTENDED_HEAD } else { folder::FORMAT };
        model
    }

    /// Reads a model folder: `model.json`, and the files that the engine of its network needs.
    /// Other files are ignored.
    ///
    /// # Errors
    /// [`NeuralError::Folder`] if a file is missing, corrupted, of a newer format, or contains
    /// numbers that are not finite, or if no engine reads the network.
    pub fn from_files(files: &ModelFiles) -> Result<Self, NeuralError> {
        let manifest = folder::read_manifest(files)?;
        // An ensemble consists of whole models, so it is above the table of engines.
        let engine: Arc<dyn AnyEngine> = match manifest.network.as_str() {
            ensemble::NETWORK => Arc::new(ensemble::Ensemble::read(&manifest, files)?),
            _ => engine::read(&manifest, files)?,
        };
        let calibration = calibration::read(&manifest, files)?;
        Ok(Self { manifest, engine, calibration })
    }

    /// Returns the files of the folder. `from_files` reads them back to the same model, bit for
    /// bit.
    #[must_use]
    pub fn to_files(&self) -> ModelFiles {
        let mut files = self.engine.files();
        calibration::write(self, &mut files);
        folder::write_manifest(&self.manifest, &mut files);
        files
    }

    /// Returns the manifest.
    #[must_use]
    pub fn manifest(&self) -> &ModelManifest {
        &self.manifest
    }

    pub fn manifest_mut(&mut self) -> &mut ModelManifest {
        &mut self.manifest
    }

    /// Returns the model with another name and version.
    #[must_use]
    pub fn named(mut self, name: impl Into<String>, version: impl Into<String>) -> Self {
        self.manifest.name = name.into();
        self.manifest.version = version.into();
        self
    }

    /// Returns the model with another reference profile in its manifest.
    #[must_use]
    pub fn with_reference_profile(mut self, profile: serde_json::Value) -> Self {
        self.manifest.reference_profile = Some(profile);
        self
    }

    /// Returns the name of the model's engine.
    #[must_use]
    pub fn engine(&self) -> &'static str {
        self.engine.name()
    }

    /// Returns the pretrained encoder inside the model, if it has one.
    #[must_use]
    pub fn encoder(&self) -> Option<&TextEncoder> {
        self.engine.encoder()
    }

    /// Returns the tokens that the model's encoder gets for a row; none without an encoder.
    #[must_use]
    pub fn tokens<'a>(&self, row: &'a PreparedRow) -> Vec<&'a Tokens> {
        self.engine.tokens(row)
    }

    /// Returns the lane whose threads run the model.
    #[must_use]
    pub fn lane(&self) -> Lane {
        self.engine.lane()
    }

    /// Returns whether any row takes only microseconds.
    #[must_use]
    pub fn is_instant(&self) -> bool {
        self.engine.is_instant()
    }

    /// Prepares a row for a batch.
    ///
    /// # Errors
    /// [`NeuralError::Input`] if the row does not fit.
    pub fn prepare(&self, row: &ModelRow) -> Result<PreparedRow, NeuralError> {
        self.engine.prepare(&self.manifest, &self.respell(row))
    }

    /// Computes the outputs of rows that this model prepared, all of one bucket. The output of a
    /// row does not depend on the other rows.
    ///
    /// # Errors
    /// [`NeuralError::Input`] for the first row without a valid output.
    pub fn run(&self, rows: &[&PreparedRow]) -> Result<Vec<ModelOutput>, NeuralError> {
        Ok(self.calibrate(self.engine.run(&self.manifest, rows)?))
    }

    /// Prepares rows and computes their scores or vectors.
    ///
    /// # Errors
    /// [`NeuralError::Input`] for the first row that does not fit.
    pub fn outputs(&self, rows: &[ModelRow]) -> Result<Vec<ModelOutput>, NeuralError> {
        let mut rows = Cow::from(rows);
        for at in 0..rows.len() {
            if let Cow::Owned(row) = self.respell(&rows[at]) {
                rows.to_mut()[at] = row;
            }
        }
        Ok(self.calibrate(self.engine.predict(&self.manifest, &rows)?))
    }

    /// Computes the scores of rows. The scores of a row do not depend on the other rows.
    ///
    /// # Errors
    /// [`NeuralError::Input`] for the first row that does not fit, or if the model's outputs are
    /// not scores.
    pub fn predict(&self, rows: &[ModelRow]) -> Result<Vec<ModelScores>, NeuralError> {
        let scores = |output| match output {
            ModelOutput::Scores(scores) => Ok(scores),
            ModelOutput::Embedding(_) => {
                Err(NeuralError::input("the model gives vectors and not scores"))
            }
        };
        self.outputs(rows)?.into_iter().map(scores).collect()
    }

    /// Returns the parts of a row that contribute most to a label (positive) or against it
    /// (negative), largest absolute value first, at most `top`. Anomaly models have one label, 0.
    ///
    /// # Errors
    /// [`NeuralError::Input`] if the row does not fit or the label is out of range.
    pub fn explain(
        &self,
        row: &ModelRow,
        label: usize,
        top: usize,
    ) -> Result<Vec<Contribution>, NeuralError> {
        let mut contributions = self.engine.explain(&self.manifest, &self.respell(row), label)?;
        contributions.retain(|contribution| contribution.value != 0.0);
        contributions.sort_by(|left, right| right.value.abs().total_cmp(&left.value.abs()));
        contributions.truncate(top);
        Ok(contributions)
    }

    /// Evaluates the model on a data set that was read by [`Dataset::for_model`]. Rows with labels
    /// that the model does not know count as wrong.
    ///
    /// # Errors
    /// [`NeuralError::Input`] for a row that does not fit; [`NeuralError::Training`] without
    /// labels.
    pub fn evaluate(&self, dataset: &Dataset) -> Result<EvaluationReport, NeuralError> {
        self.measure(dataset, &self.predict(&dataset.rows)?)
    }

    /// Returns the probability of each row's predicted label, and whether that label is right.
    #[must_use]
    pub fn confidences(&self, dataset: &Dataset, outputs: &[ModelScores]) -> (Vec<f64>, Vec<bool>) {
        let judge = |(output, truth): (&ModelScores, u32)| {
            let predicted = highest(&output.scores);
            (
                output.scores.get(predicted).copied().map_or(0.0, f64::from),
                predicted == truth as usize,
            )
        };
        outputs.iter().zip(label_positions(&self.manifest, dataset)).map(judge).unzip()
    }

    /// Like [`Self::evaluate`], with the scores of each row already computed.
    ///
    /// # Errors
    /// [`NeuralError::Training`] without labels, or if the scores do not fit the rows and labels.
    pub fn measure(
        &self,
        dataset: &Dataset,
        outputs: &[ModelScores],
    ) -> Result<EvaluationReport, NeuralError> {
        if dataset.labels.len() != dataset.rows.len() || dataset.rows.is_empty() {
            return Err(NeuralError::training("evaluation needs rows with labels"));
        }
        let fits = |output: &ModelScores| output.scores.len() == self.manifest.labels.len().max(1);
        if outputs.len() != dataset.rows.len() || !outputs.iter().all(fits) {
            return Err(NeuralError::training("evaluation needs a score for each row and label"));
        }
        match self.manifest.task {
            ModelTask::Classification => {
                Ok(evaluation::classification(&self.manifest, outputs, dataset))
            }
            ModelTask::Anomaly => evaluation::anomaly(&self.manifest, outputs, dataset),
            ModelTask::Embedding => Err(NeuralError::training("an embedding model has no labels")),
            ModelTask::Regression => Err(NeuralError::training("a regression model has no labels")),
        }
    }

    /// Returns the memory size in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.engine.bytes()
    }

    /// Returns the weights of the network as trained, for [`crate::network::BagNetwork`], or `None`
    /// for models of another engine.
    #[must_use]
    pub fn network_weights(&self) -> Option<NetworkWeights> {
        self.classifier().map(Classifier::trained_weights)
    }

    /// Returns the dense feature rows for [`crate::network::BagNetwork`], row-major, or `None` for
    /// models of another engine.
    ///
    /// # Errors
    /// [`NeuralError::Input`] for the first row that does not fit.
    pub fn dense_features(&self, rows: &[ModelRow]) -> Result<Option<Vec<f32>>, NeuralError> {
        self.classifier().map(|classifier| classifier.dense(&self.manifest, rows)).transpose()
    }

    fn classifier(&self) -> Option<&Classifier> {
        self.engine_as()
    }

    /// Returns the engine, if it is of this type.
    pub fn engine_as<E: Engine>(&self) -> Option<&E> {
        self.engine.as_any().downcast_ref()
    }
}
