//! Files of the folder of a network of layers. `network.txt` is its network file.

use serde::{Deserialize, Serialize};
use verdict_config::Fault;
use verdict_config::model::{ModelManifest, ModelTask};

use super::LayerModel;
use crate::engine::Distance;
use crate::features::stored::{self, ColumnFile};
use crate::folder::tensors::{TensorReader, TensorWriter};
use crate::folder::{
    FEATURES, FORMAT, WEIGHTS, check_features, native_files, read_file, read_json,
};
use crate::layers::description::NetworkFile;
use crate::layers::inputs::{InputSpace, count_texts, without_texts};
use crate::layers::kernel::LayerKernel;
use crate::layers::plan::{PartKind, PartWeights, Plan};
use crate::layers::vocabulary::{TokenVocabulary, VocabularyFile};
use crate::{ModelFiles, NeuralError};

const NETWORK: &str = "network.txt";

/// `features.json`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct FeaturesFile {
    format: u32,
    tokens_max: usize,
    distance: Distance,
    /// The columns that are not text.
    columns: Vec<ColumnFile>,
    vocabulary: Option<VocabularyFile>,
}

/// Writes the files beside the manifest.
pub fn write(model: &LayerModel) -> ModelFiles {
    let mut tensors = TensorWriter::default();
    for (part, weights) in model.kernel.plan.parts.iter().zip(model.kernel.weights()) {
        let name = &part.name;
        tensors.floats(&format!("{name}.weight"), vec![part.inputs, part.outputs], &weights.weight);
        if part.kind != PartKind::Table {
            tensors.floats(&format!("{name}.bias"), vec![part.outputs], &weights.bias);
        }
    }
    let features = FeaturesFile {
        format: FORMAT,
        tokens_max: model.space.tokens_max,
        distance: model.distance,
        columns: stored::write_space(&model.space.features, &mut tensors),
        vocabulary: model.space.vocabulary.as_ref().map(|known| known.file.clone()),
    };
    let mut files = native_files(&features, &tensors);
    files.insert(NETWORK.to_owned(), model.file.text.clone().into_bytes());
    files
}

/// Reads the model of a folder.
pub fn read(manifest: &ModelManifest, files: &ModelFiles) -> Result<LayerModel, NeuralError> {
    let features: FeaturesFile = read_json(files, FEATURES)?;
    let distance = features.distance;
    let tensors = &TensorReader::open(files)?;
    let space = read_space(manifest, features, tensors)?;
    let file = NetworkFile::parse(NETWORK, read_file(files, NETWORK)?)
        .map_err(|faults| refuse_network(&faults))?;
    let plan = Plan::new(&file, space.sizes(manifest.labels.len()))
        .map_err(|fault| refuse_network(&[fault]))?;
    let weights = read_weights(&plan, tensors)?;
    let kernel = LayerKernel::new(plan, weights)
        .map_err(|error| NeuralError::folder(WEIGHTS, error.to_string()))?;
    Ok(LayerModel { file, space, kernel, distance })
}

fn refuse_network(faults: &[Fault]) -> NeuralError {
    let describe = |fault: &Fault| format!("line {}: {}", fault.line.unwrap_or(1), fault.message);
    NeuralError::folder(NETWORK, faults.first().map(describe).unwrap_or_default())
}

fn read_space(
    manifest: &ModelManifest,
    file: FeaturesFile,
    tensors: &TensorReader<'_>,
) -> Result<InputSpace, NeuralError> {
    let refuse = |detail: &str| NeuralError::folder(FEATURES, detail);
    let texts = count_texts(&manifest.columns);
    check_features(file.format, file.columns.len() + texts, manifest)?;
    if manifest.task != ModelTask::Classification {
        return Err(refuse("the columns are those of a classifier, which `task` is not"));
    }
    if !file.distance.is_sound() {
        return Err(refuse("`distance` is not finite"));
    }
    if file.vocabulary.is_some() != (texts > 0) || file.tokens_max < texts {
        return Err(refuse("`vocabulary` or `tokens_max` does not fit the text columns"));
    }
    let vocabulary = file.vocabulary.map(TokenVocabulary::new).transpose();
    let vocabulary =
        vocabulary.map_err(|error| refuse(&format!("`vocabulary` is corrupted: {error}")))?;
    let others = without_texts(&manifest.columns, &manifest.columns);
    let others = ModelManifest::new(manifest.task, &manifest.network, others);
    let features = stored::read_space(file.columns, &others, tensors)?;
    Ok(InputSpace::new(&manifest.columns, vocabulary, file.tokens_max, features))
}

fn read_weights(plan: &Plan, tensors: &TensorReader<'_>) -> Result<Vec<PartWeights>, NeuralError> {
    let mut unused = tensors.names();
    let mut take = |name: String, shape: &[usize]| {
        unused.retain(|other| *other != name);
        tensors.floats(&name, shape)
    };
    let mut weights = Vec::with_capacity(plan.parts.len());
    for part in &plan.parts {
        let weight = take(format!("{}.weight", part.name), &[part.inputs, part.outputs])?;
        let bias = match part.kind {
            PartKind::Table => Vec::new(),
            PartKind::Linear | PartKind::Norm => {
                take(format!("{}.bias", part.name), &[part.outputs])?
            }
        };
        weights.push(PartWeights { weight, bias });
    }
    match unused.iter().min() {
        None => Ok(weights),
        Some(name) => {
            Err(NeuralError::folder(WEIGHTS, format!("no layer of {NETWORK} uses `{name}`")))
        }
    }
}
