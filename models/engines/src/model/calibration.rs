//! Calibration of any engine's probabilities, and its file in a model folder.
//!
//! A folder with a calibration has format 2 or 5. Programs that do not know the file would ignore it and
//! give other scores, but they reject these formats.

use verdict_config::model::{ModelManifest, ModelOutput, ModelTask};
use verdict_stats::calibration::Calibration;

use super::Model;
use crate::NeuralError;
use crate::folder::{self, FORMAT, FORMAT_CALIBRATED, FORMAT_EXTENDED_HEAD, ModelFiles};

/// Name of the calibration's file in a model folder.
pub const CALIBRATION_FILE: &str = "calibration.json";

impl Model {
    /// Returns the map that follows the engine.
    #[must_use]
    pub const fn calibration(&self) -> &Calibration {
        &self.calibration
    }

    /// Replaces the map that follows the engine. Fit it on the probabilities of the model with
    /// [`Calibration::Identity`]. Models other than classifiers stay unchanged.
    #[must_use]
    pub fn with_calibration(mut self, calibration: Calibration) -> Self {
        if self.manifest.task == ModelTask::Classification {
            let is_plain = calibration == Calibration::Identity;
            if self.manifest.format != FORMAT_EXTENDED_HEAD {
                self.manifest.format = if is_plain { FORMAT } else { FORMAT_CALIBRATED };
            }
            self.calibration = calibration;
        }
        self
    }

    pub(super) fn calibrate(&self, mut outputs: Vec<ModelOutput>) -> Vec<ModelOutput> {
        for output in &mut outputs {
            if let ModelOutput::Scores(output) = output {
                self.calibration.apply(&mut output.scores);
            }
        }
        outputs
    }
}

const fn has_file(manifest: &ModelManifest) -> bool {
    matches!(manifest.format, FORMAT_CALIBRATED | FORMAT_EXTENDED_HEAD)
}

pub(super) fn read(
    manifest: &ModelManifest,
    files: &ModelFiles,
) -> Result<Calibration, NeuralError> {
    let refuse = |detail: &str| Err(NeuralError::folder(CALIBRATION_FILE, detail));
    if !has_file(manifest) {
        if files.contains_key(CALIBRATION_FILE) {
            return refuse("a folder of this format has no such file: remove it, or train again");
        }
        return Ok(Calibration::Identity);
    }
    let calibration: Calibration = folder::read_json(files, CALIBRATION_FILE)?;
    if manifest.task != ModelTask::Classification {
        return refuse("only a classification model has a calibration");
    }
    if !calibration.is_sound() {
        return refuse("a number is out of range, or the map does not rise: train again");
    }
    Ok(calibration)
}

pub(super) fn write(model: &Model, files: &mut ModelFiles) {
    if has_file(&model.manifest) {
        let json = serde_json::to_vec(&model.calibration).unwrap_or_default();
        files.insert(CALIBRATION_FILE.to_owned(), json);
    }
}
