//! Files of a tree model: `trees.bin`, `features.json`, and `weights.safetensors` if it reads text.

use serde::{Deserialize, Serialize};
use verdict_config::model::{ModelManifest, ModelTask, sha256_hex};
use verdict_trees::Forest;
use verdict_trees::inputs::Inputs;

use super::{TextScorer, TreeModel, column_kind};
use crate::features::stored::{ColumnFile, read_space, write_space};
use crate::folder::tensors::{TensorReader, TensorWriter};
use crate::folder::{
    FEATURES, FORMAT, WEIGHTS, check_features, native_files, read_file, read_large_json,
};
use crate::{ModelFiles, NeuralError};

const TREES: &str = "trees.bin";
/// Maximum size of `features.json` in bytes. CatBoost's statistics of categories can be large.
const FEATURES_BYTES_MAX: usize = 128 << 20;

/// `features.json`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct FeaturesFile {
    format: u32,
    /// Nearly any changed byte gives other valid trees, so only a hash detects it.
    trees_sha256: String,
    inputs: Inputs,
    texts: Vec<ColumnFile>,
}

pub fn write(model: &TreeModel) -> ModelFiles {
    let mut tensors = TensorWriter::default();
    let texts = model.text.as_ref().map_or_else(Vec::new, |text| {
        let outputs = model.forest.parts().base.len();
        tensors.floats("weights", vec![text.space.len(), outputs], &text.weights);
        tensors.floats("bias", vec![text.columns.len(), outputs], &text.bias);
        write_space(&text.space, &mut tensors)
    });
    let (trees, inputs) = (model.forest.parts().to_bytes(), model.inputs.clone());
    let features = FeaturesFile { format: FORMAT, trees_sha256: sha256_hex(&trees), inputs, texts };
    let mut files = native_files(&features, &tensors);
    files.insert(TREES.to_owned(), trees);
    if model.text.is_none() {
        files.remove(WEIGHTS);
    }
    files
}

pub fn read(manifest: &ModelManifest, files: &ModelFiles) -> Result<TreeModel, NeuralError> {
    let is_regression = manifest.task == ModelTask::Regression;
    if !(is_regression || manifest.task == ModelTask::Classification) || manifest.temperature != 1.0
    {
        let detail = "trees have the `task` classification or regression, and the `temperature` 1";
        return Err(NeuralError::folder("model.json", detail));
    }
    let FeaturesFile { format, trees_sha256, inputs, texts } =
        read_large_json(files, FEATURES, FEATURES_BYTES_MAX)?;
    check_features(format, inputs.columns.len(), manifest)?;
    inputs.check().map_err(|error| NeuralError::folder(FEATURES, error.to_string()))?;
    let (columns, text_columns) = TextScorer::find_columns(&manifest.columns);
    let kinds = manifest.columns.iter().map(|column| column.kind);
    if kinds.ne(inputs.columns.iter().map(column_kind)) || texts.len() != columns.len() {
        return Err(NeuralError::folder(FEATURES, "its kinds of columns differ from model.json"));
    }
    let refuse = |detail: &str| NeuralError::folder(TREES, detail);
    let bytes = read_file(files, TREES)?;
    if sha256_hex(bytes) != trees_sha256 {
        return Err(refuse("corrupted: its SHA-256 differs from the one in features.json"));
    }
    let forest = Forest::from_bytes(bytes).map_err(|error| refuse(&error.to_string()))?;
    let outputs = forest.parts().base.len();
    if forest.labels() != manifest.labels.len()
        || forest.parts().features != inputs.features() + columns.len() * outputs
    {
        return Err(refuse("the trees do not fit the labels and columns of model.json"));
    }
    if columns.is_empty() {
        return Ok(TreeModel { forest, inputs, text: None });
    }
    let tensors = TensorReader::open(files)?;
    let space = read_space(texts, &ModelManifest::new(manifest.task, "", text_columns), &tensors)?;
    let weights = tensors.floats("weights", &[space.len(), outputs])?;
    let bias = tensors.floats("bias", &[columns.len(), outputs])?;
    Ok(TreeModel { forest, inputs, text: Some(TextScorer { columns, space, weights, bias }) })
}
