//! Files of a classifier's folder.

use safetensors::tensor::Dtype;
use serde::{Deserialize, Serialize};
use verdict_config::model::{ColumnKind, ModelManifest, ModelTask};

use super::{Classifier, Distance};
use crate::features::category::CategoryValues;
use crate::features::number::NumberBins;
use crate::features::vocabulary::Vocabulary;
use crate::features::{ColumnFeatures, FeatureSpace};
use crate::folder::tensors::{TensorReader, TensorWriter};
use crate::folder::{FEATURES, FORMAT, WEIGHTS, check_features, native_files, read_json};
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

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
enum ColumnFile {
    /// A text column. Its n-grams are in the weights file.
    Text {
        ngrams: usize,
    },
    Number(NumberBins),
    Category(CategoryValues),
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
    let columns =
        classifier.space.columns().iter().enumerate().map(|(index, column)| match column {
            ColumnFeatures::Text(vocabulary) => {
                let (names, idf, word) = vocabulary.parts();
                tensors.words(&format!("columns.{index}.names"), names);
                tensors.floats(&format!("columns.{index}.idf"), vec![idf.len()], idf);
                let word = word.iter().map(|word| u8::from(*word)).collect();
                tensors.push(&format!("columns.{index}.word"), Dtype::U8, vec![idf.len()], word);
                ColumnFile::Text { ngrams: vocabulary.len() }
            }
            ColumnFeatures::Number(bins) => ColumnFile::Number(bins.clone()),
            ColumnFeatures::Category(values) => ColumnFile::Category(values.clone()),
        });
    let columns = columns.collect();
    let features = FeaturesFile { format: FORMAT, shape, distance: classifier.distance, columns };
    native_files(&features, &tensors)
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
    let mut columns = Vec::with_capacity(stated_columns.len());
    for (index, (column, stated)) in stated_columns.into_iter().zip(&manifest.columns).enumerate() {
        let read = match (column, stated.kind) {
            (ColumnFile::Text { ngrams }, ColumnKind::Text) => {
                ColumnFeatures::Text(read_vocabulary(index, ngrams, tensors)?)
            }
            (ColumnFile::Number(bins), ColumnKind::Number) if bins.is_sound() => {
                ColumnFeatures::Number(bins)
            }
            (ColumnFile::Category(values), ColumnKind::Category) if values.is_sound() => {
                ColumnFeatures::Category(values)
            }
            (ColumnFile::Text { .. } | ColumnFile::Number(_), _) | (ColumnFile::Category(_), _) => {
                return Err(refuse(&format!("column `{}` is corrupted", stated.name)));
            }
        };
        columns.push(read);
    }
    let space = FeatureSpace::assemble(columns);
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
    Ok(Classifier::new(space, weights, distance))
}

fn read_vocabulary(
    column: usize,
    ngrams: usize,
    tensors: &TensorReader<'_>,
) -> Result<Vocabulary, NeuralError> {
    let names = tensors.words(&format!("columns.{column}.names"), ngrams)?;
    let idf = tensors.floats(&format!("columns.{column}.idf"), &[ngrams])?;
    let word = tensors.take(&format!("columns.{column}.word"), Dtype::U8, &[ngrams])?;
    let word = word.iter().map(|byte| *byte != 0).collect();
    Vocabulary::from_parts(names, idf, word).ok_or_else(|| {
        NeuralError::folder(WEIGHTS, format!("the n-grams of column {column} are corrupted"))
    })
}
