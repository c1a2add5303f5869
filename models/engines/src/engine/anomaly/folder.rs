//! Files of an isolation forest's folder.

use serde::{Deserialize, Serialize};
use verdict_config::model::{ModelManifest, ModelTask};
use verdict_stats::forest::{ForestParts, IsolationForest};

use super::{AnomalyColumn, AnomalyModel};
use crate::folder::tensors::{TensorReader, TensorWriter};
use crate::folder::{FEATURES, FORMAT, WEIGHTS, check_features, native_files, read_json};
use crate::{ModelFiles, NeuralError};

/// `features.json`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct FeaturesFile {
    format: u32,
    columns: Vec<ColumnFile>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum ColumnFile {
    Anomaly(AnomalyColumn),
}

/// Writes the files beside the manifest.
pub fn write(anomaly: &AnomalyModel) -> ModelFiles {
    let mut tensors = TensorWriter::default();
    let parts = anomaly.forest.parts();
    tensors.integers("forest.sizes", &[parts.features, parts.sample]);
    tensors.integers("forest.roots", &parts.roots);
    tensors.integers("forest.split_features", &parts.split_features);
    tensors.floats("forest.thresholds", vec![parts.thresholds.len()], &parts.thresholds);
    tensors.integers("forest.left", &parts.left);
    tensors.integers("forest.rows", &parts.rows);
    let columns = anomaly.columns.iter().cloned().map(ColumnFile::Anomaly).collect();
    native_files(&FeaturesFile { format: FORMAT, columns }, &tensors)
}

/// Reads the model of a folder.
pub fn read(manifest: &ModelManifest, files: &ModelFiles) -> Result<AnomalyModel, NeuralError> {
    if manifest.task != ModelTask::Anomaly {
        let detail = "the columns are those of an isolation forest, which `task` is not";
        return Err(NeuralError::folder(FEATURES, detail));
    }
    let FeaturesFile { format, columns } = read_json(files, FEATURES)?;
    check_features(format, columns.len(), manifest)?;
    let columns = columns.into_iter().map(|ColumnFile::Anomaly(column)| column).collect();
    let tensors = TensorReader::open(files)?;
    let sizes = tensors.integers("forest.sizes")?;
    let [features, sample] = sizes[..] else {
        return Err(NeuralError::folder(WEIGHTS, "`forest.sizes` is not two numbers"));
    };
    let left = tensors.integers("forest.left")?;
    let parts = ForestParts {
        features,
        sample,
        roots: tensors.integers("forest.roots")?,
        split_features: tensors.integers("forest.split_features")?,
        thresholds: tensors.floats("forest.thresholds", &[left.len()])?,
        left,
        rows: tensors.integers("forest.rows")?,
    };
    let forest = IsolationForest::from_parts(parts)
        .map_err(|error| NeuralError::folder(WEIGHTS, error.to_string()))?;
    AnomalyModel::from_parts(columns, forest)
        .ok_or_else(|| NeuralError::folder(FEATURES, "the columns are not those of the forest"))
}
