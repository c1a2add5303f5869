//! Conversion of a row to the input of a network of layers.
//!
//! All text columns form one sequence of tokens, of which each column may take an equal share.
//! Numbers and categories get the features that the bag network uses.

use verdict_config::model::{ColumnKind, ModelColumn, ModelRow, ModelValue};

use super::plan::DataSizes;
use super::vocabulary::TokenVocabulary;
use crate::NeuralError;
use crate::features::{self, ColumnFeatures, EncodedRow, FeatureOptions, FeatureSpace};

/// Input of one row.
#[derive(Debug, Clone, Default)]
pub struct LayerInput {
    /// Ids of the tokens; at least one if the network reads text.
    pub tokens: Vec<u32>,
    /// Features of the other columns.
    pub columns: EncodedRow,
    /// Share of the row that the training data does not contain, 0 to 1; the mean over columns.
    pub unseen: f32,
    /// Whether a text was longer than its share of the tokens.
    pub is_truncated: bool,
}

impl LayerInput {
    /// Returns the features of the other columns as a vector of `width` values.
    pub fn dense(&self, width: usize) -> Vec<f32> {
        let mut dense = vec![0.0; width];
        for (feature, weight) in self.columns.features.iter().zip(&self.columns.weights) {
            dense[*feature as usize] = *weight;
        }
        dense
    }
}

/// Vocabulary and features of a model.
#[derive(Debug, Clone)]
pub struct InputSpace {
    /// `None` for a model without text.
    pub vocabulary: Option<TokenVocabulary>,
    /// Maximum number of tokens of a row, at least one for each text column.
    pub tokens_max: usize,
    /// The columns that are not text.
    other_columns: Vec<ModelColumn>,
    /// Their features.
    pub features: FeatureSpace,
}

/// Returns the items that belong to number and category columns.
pub fn without_texts<T: Clone>(columns: &[ModelColumn], items: &[T]) -> Vec<T> {
    let others = columns.iter().zip(items).filter(|(column, _)| column.kind != ColumnKind::Text);
    others.map(|(_, item)| item.clone()).collect()
}

/// Returns the number of text columns.
pub fn count_texts(columns: &[ModelColumn]) -> usize {
    columns.iter().filter(|column| column.kind == ColumnKind::Text).count()
}

/// Determines the features of the number and category columns from training rows.
pub fn fit_features(columns: &[ModelColumn], rows: &[&ModelRow]) -> FeatureSpace {
    let rows: Vec<ModelRow> = rows.iter().map(|row| without_texts(columns, row)).collect();
    let options = FeatureOptions { documents_min: 1, ngrams_max: 0, bins_max: 16 };
    FeatureSpace::fit(&without_texts(columns, columns), &Vec::from_iter(&rows), options)
}

impl InputSpace {
    pub fn new(
        columns: &[ModelColumn],
        vocabulary: Option<TokenVocabulary>,
        tokens_max: usize,
        features: FeatureSpace,
    ) -> Self {
        Self { vocabulary, tokens_max, other_columns: without_texts(columns, columns), features }
    }

    pub fn sizes(&self, labels: usize) -> DataSizes {
        let vocabulary = self.vocabulary.as_ref().map_or(0, |known| known.file.tokens.len());
        DataSizes { vocabulary, tokens: self.tokens_max, features: self.features.len(), labels }
    }

    /// Returns a row of the training data's medians and most frequent categories, without texts.
    pub fn typical_row(&self, columns: &[ModelColumn]) -> ModelRow {
        let mut others = self.features.columns().iter();
        let typical = |column: &ModelColumn| {
            if column.kind == ColumnKind::Text {
                return None;
            }
            match others.next()? {
                ColumnFeatures::Number(bins) => Some(ModelValue::Number(f64::from(bins.typical))),
                ColumnFeatures::Category(values) => values.typical.clone().map(ModelValue::Text),
                ColumnFeatures::Text(_) => None,
            }
        };
        columns.iter().map(typical).map(|cell| cell.unwrap_or(ModelValue::Missing)).collect()
    }

    /// Checks rows and converts them.
    pub fn encode_all(
        &self,
        columns: &[ModelColumn],
        rows: &[ModelRow],
    ) -> Result<Vec<LayerInput>, NeuralError> {
        let encode =
            |(index, row)| self.encode(columns, row).map_err(|error| error.moved_by(index));
        rows.iter().enumerate().map(encode).collect()
    }

    /// Checks a row and converts it.
    pub fn encode(
        &self,
        columns: &[ModelColumn],
        row: &ModelRow,
    ) -> Result<LayerInput, NeuralError> {
        if row.len() != columns.len() {
            let detail = format!("{} cells, the model reads {}", row.len(), columns.len());
            return Err(NeuralError::input(detail));
        }
        let others = without_texts(columns, row);
        self.features.check(&self.other_columns, &others)?;
        let mut input =
            LayerInput { columns: self.features.encode(&others, false), ..LayerInput::default() };
        let mut unseen = input.columns.unseen * others.len() as f32;
        let limit = self.tokens_max / (row.len() - others.len()).max(1);
        for (column, cell) in columns.iter().zip(row) {
            let (ColumnKind::Text, Some(vocabulary)) = (column.kind, &self.vocabulary) else {
                continue;
            };
            if matches!(cell, ModelValue::Number(_)) {
                let detail = format!("column `{}` is a number, the model reads text", column.name);
                return Err(NeuralError::input(detail));
            }
            let text = vocabulary.encode(features::text(cell).unwrap_or_default(), limit);
            input.tokens.extend(text.ids);
            input.is_truncated |= text.is_truncated;
            unseen += text.unseen;
        }
        input.unseen = unseen / row.len().max(1) as f32;
        Ok(input)
    }
}
