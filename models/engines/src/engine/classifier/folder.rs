//! Files of a classifier's folder.

use serde::{Deserialize, Serialize};
use verdict_config::model::{ModelManifest, ModelTask};

use super::{Classifier, Distance, ONLINE_STATE};
use crate::features::stored::{ColumnFile, read_space, write_space};
use crate::folder::tensors::{TensorReader, TensorWriter};
use crate::folder::{FEATURES, FORMAT, check_features, native_files, read_json};
use crate::network::{LayerWeights, NetworkShape, NetworkWeights};
use crate::{ModelFiles, NeuralError};

/// `features.json`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct FeaturesFile {
    format: u32,
    shape: NetworkShape,
    distance: Distance,
    columns: Vec<ColumnFile>,
}

/// Writes the files beside the manifest.
pub fn write(classifier: &Classifier) -> ModelFiles {
    let mut tensors = TensorWriter::default();
    let weights = classifier.trained_weights();
    let shape = weights.shape;
    tensors.half("table", vec![shape.features, shape.width()], &weights.table);
    tensors.floats("bias", vec![shape.width()], &weights.bias);
    for (index, (layer, (inputs, outputs))) in weights.layers.iter().zip(shape.layers()).enumerate()
    {
        let sizes = vec![shape.members, inputs, outputs];
        tensors.floats(&format!("layers.{index}.weight"), sizes, &layer.weight);
        tensors.floats(&format!("layers.{index}.bias"), vec![shape.members, outputs], &layer.bias);
    }
    let columns = write_space(&classifier.space, &mut tensors);
    let features = FeaturesFile { format: FORMAT, shape, distance: classifier.distance, columns };
    let mut files = native_files(&features, &tensors);
    files.extend(classifier.online_state.clone());
    files
}

/// Reads the model of a folder.
pub fn read(manifest: &ModelManifest, files: &ModelFiles) -> Result<Classifier, NeuralError> {
    let refuse = |detail: &str| NeuralError::folder(FEATURES, detail);
    if manifest.task != ModelTask::Classification {
        return Err(refuse("the columns are those of a classifier, which `task` is not"));
    }
    let FeaturesFile { format, shape, distance, columns: stated_columns } =
        read_json(files, FEATURES)?;
    check_features(format, stated_columns.len(), manifest)?;
    let tensors = &TensorReader::open(files)?;
    if !shape.is_sound() || shape.labels != manifest.labels.len() {
        return Err(refuse("`shape` is out of range or not that of the labels"));
    }
    if !distance.is_sound() {
        return Err(refuse("`distance` is not finite"));
    }
    let space = read_space(stated_columns, manifest, tensors)?;
    if space.len() != shape.features {
        return Err(refuse("`shape` is not that of the columns"));
    }
    let mut layers = Vec::with_capacity(shape.depth);
    for (index, (inputs, outputs)) in shape.layers().into_iter().enumerate() {
        let sizes = [shape.members, inputs, outputs];
        let weight = tensors.floats(&format!("layers.{index}.weight"), &sizes)?;
        let bias = tensors.floats(&format!("layers.{index}.bias"), &[shape.members, outputs])?;
        layers.push(LayerWeights { weight, bias });
    }
    let table = tensors.floats("table", &[shape.features, shape.width()])?;
    let bias = tensors.floats("bias", &[shape.width()])?;
    let weights = NetworkWeights { shape, table, bias, layers };
    let state = files.get(ONLINE_STATE).map(|bytes| (ONLINE_STATE.to_owned(), bytes.clone()));
    let online_state = state.into_iter().collect();
    Ok(Classifier { online_state, ..Classifier::new(space, weights, distance) })
}
