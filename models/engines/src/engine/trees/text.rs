//! Linear scores of the n-grams of text columns, which trees read as numbers.

use verdict_config::model::{ColumnKind, ModelColumn, ModelRow};

use crate::features::{EncodedRow, FeatureSpace};
use crate::kernel::add_scaled;

/// One linear classifier for each text column.
#[derive(Debug, Clone)]
pub struct TextScorer {
    /// Positions of the text columns in a row; at least one.
    pub columns: Vec<usize>,
    /// N-grams of these columns alone.
    pub space: FeatureSpace,
    /// `[n-grams, outputs]`.
    pub weights: Vec<f32>,
    /// `[text columns, outputs]`.
    pub bias: Vec<f32>,
}

impl TextScorer {
    /// Returns the text columns with their positions.
    pub fn find_columns(columns: &[ModelColumn]) -> (Vec<usize>, Vec<ModelColumn>) {
        let columns = columns.iter().cloned().enumerate();
        columns.filter(|(_, column)| column.kind == ColumnKind::Text).unzip()
    }

    /// Returns the n-grams of a checked row.
    pub fn encode(&self, row: &ModelRow) -> EncodedRow {
        self.space.encode(&self.columns.iter().map(|column| row[*column].clone()).collect(), false)
    }

    /// Returns the scores, `[text columns, outputs]`.
    pub fn score(&self, row: &EncodedRow) -> Vec<f32> {
        let outputs = self.bias.len() / self.columns.len();
        let mut scores = self.bias.clone();
        let ngrams = row.features.iter().map(|ngram| *ngram as usize);
        let mut ngrams = ngrams.zip(&row.weights).peekable();
        for (column, scores) in scores.chunks_mut(outputs).enumerate() {
            let end = self.space.range(column).end;
            while let Some((ngram, weight)) = ngrams.next_if(|(ngram, _)| *ngram < end) {
                add_scaled(scores, *weight, &self.weights[ngram * outputs..][..outputs]);
            }
        }
        scores
    }

    pub fn bytes(&self) -> usize {
        self.space.bytes() + 4 * (self.weights.len() + self.bias.len())
    }
}
