//! Features of columns in a model folder.

use safetensors::tensor::Dtype;
use serde::{Deserialize, Serialize};
use verdict_config::model::{ColumnKind, ModelManifest};

use super::category::CategoryValues;
use super::number::NumberBins;
use super::vocabulary::Vocabulary;
use super::{ColumnFeatures, FeatureSpace};
use crate::NeuralError;
use crate::folder::tensors::{TensorReader, TensorWriter};
use crate::folder::{FEATURES, WEIGHTS};

/// A column in `features.json`.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ColumnFile {
    /// A text column. Its n-grams are in the weights file.
    Text {
        ngrams: usize,
    },
    Number(NumberBins),
    Category(CategoryValues),
}

/// Adds the n-grams to the tensors, and returns the columns for `features.json`.
pub fn write_space(space: &FeatureSpace, tensors: &mut TensorWriter) -> Vec<ColumnFile> {
    let columns = space.columns().iter().enumerate().map(|(index, column)| match column {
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
    columns.collect()
}

/// Reads and checks the features of the manifest's columns.
pub fn read_space(
    stated_columns: Vec<ColumnFile>,
    manifest: &ModelManifest,
    tensors: &TensorReader<'_>,
) -> Result<FeatureSpace, NeuralError> {
    let refuse = |detail: &str| NeuralError::folder(FEATURES, detail);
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
    Ok(FeatureSpace::assemble(columns))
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
