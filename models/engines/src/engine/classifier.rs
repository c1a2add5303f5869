//! Classifier: features, network, calibration and distance from the training data.

mod folder;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verdict_config::model::{
    Contribution, ModelManifest, ModelOutput, ModelRow, ModelScores, ModelValue,
};
use verdict_stats::calibration::softmax;

use super::{Engine, EngineEntry, RowCost};
use crate::features::ngrams::is_word_character;
use crate::features::{ColumnFeatures, EncodedRow, FeatureSpace};
use crate::kernel::{self, KernelScratch};
use crate::network::NetworkWeights;
use crate::{ModelFiles, NeuralError};

/// Name of a network that has only the linear path.
pub const LINEAR: &str = "linear";
/// Name of the file from which online learning continues a linear network. Scores ignore it.
pub const ONLINE_STATE: &str = "online.safetensors";

pub const ENTRY: EngineEntry = EngineEntry {
    networks: &["ngram_mlp", "tabular_mlp", "joined_mlp", LINEAR],
    read: |manifest, files| Ok(Arc::new(folder::read(manifest, files)?)),
};

/// Name of the kernel in outputs and records. A change of its arithmetic needs a new name.
pub const KERNEL: &str = "bag_f32";

/// Number of features that cost as much as one plain row. Only long texts have more.
const FEATURES_PER_UNIT: usize = 1_024;

/// Maximum number of words of a text in an explanation. Later words are ignored.
const EXPLAINED_WORDS_MAX: usize = 300;

/// Distance of a row from the training data. It has two components: the share of the row that is
/// not in the training data, and the free energy of its logits (Liu, Wang, Owens and Li 2020). Each
/// is scaled by its values on validation rows, so that 1 is about the 99th percentile.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Distance {
    /// The 99th percentile of the unseen share, at least 0.02.
    pub unseen_scale: f32,
    /// The median of the energy.
    pub energy_middle: f32,
    /// The 99th percentile of the energy minus its median, at least 0.5 nats. Without this minimum,
    /// few or very easy validation rows would make the scale too small.
    pub energy_scale: f32,
}

/// The median and the 99th percentile of some numbers; 0 without numbers.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Spread {
    /// The median.
    pub middle: f32,
    /// The 99th percentile.
    pub high: f32,
}

impl Spread {
    /// Sorts the numbers and returns their spread.
    pub fn from_values(numbers: &mut [f32]) -> Self {
        numbers.sort_by(f32::total_cmp);
        let last = numbers.len().saturating_sub(1);
        let percentile = |percent: usize| {
            numbers.get((last * percent).div_ceil(100)).copied().unwrap_or_default()
        };
        Self { middle: percentile(50), high: percentile(99) }
    }
}

impl Distance {
    /// Fits the scales to the unseen shares and energies of validation rows.
    pub fn fit(unseen: &mut [f32], energies: &mut [f32]) -> Self {
        let energy = Spread::from_values(energies);
        Self {
            unseen_scale: Spread::from_values(unseen).high.max(0.02),
            energy_middle: energy.middle,
            energy_scale: (energy.high - energy.middle).max(0.5),
        }
    }

    /// Returns the distance of a row, 0 or more.
    pub fn row_distance(&self, unseen: f32, energy: f32) -> f32 {
        let energy = (energy - self.energy_middle) / self.energy_scale;
        (unseen / self.unseen_scale).max(energy).max(0.0)
    }

    /// Returns a distance, at least 1, that at most one in a hundred of some rows exceeds.
    pub fn threshold(&self, unseen: &[f32], energies: &[f32]) -> f32 {
        let mut distances: Vec<f32> =
            unseen.iter().zip(energies).map(|(u, e)| self.row_distance(*u, *e)).collect();
        distances.sort_by(f32::total_cmp);
        let high = distances.get(distances.len().saturating_sub(1) * 99 / 100);
        high.map_or(1.0, |high| (high * 1.0001).max(1.0))
    }

    /// Adapts the scales to a network that was trained again on more rows. The arguments are the
    /// energies of training rows under the old and the new network. The logits of another run have
    /// another position and spread. Only one quantity is transferable: the distance by which
    /// validation rows exceed training rows.
    #[must_use]
    pub fn adapt_to_refit(self, trained_before: Spread, trained_now: Spread) -> Self {
        let reach = self.energy_middle + self.energy_scale;
        let beyond = (reach - trained_before.high).max(0.0);
        Self {
            energy_middle: trained_now.middle,
            energy_scale: (trained_now.high - trained_now.middle + beyond).max(0.5),
            ..self
        }
    }

    pub(crate) fn is_sound(&self) -> bool {
        self.unseen_scale > 0.0
            && self.energy_scale > 0.0
            && self.unseen_scale.is_finite()
            && self.energy_middle.is_finite()
            && self.energy_scale.is_finite()
    }
}

/// Returns the free energy of logits, `-ln sum exp`. It is high if no label is likely.
pub fn energy(logits: &[f32]) -> f32 {
    let highest = logits.iter().copied().fold(f32::NEG_INFINITY, f32::max);
    let sum: f32 = logits.iter().map(|logit| (logit - highest).exp()).sum();
    -(highest + sum.ln())
}

/// A network with its features.
#[derive(Debug, Clone)]
pub struct Classifier {
    pub space: FeatureSpace,
    /// The file [`ONLINE_STATE`], if the folder has it. The job that reads it checks it.
    pub online_state: ModelFiles,
    /// The weights, with the table accumulated for serving.
    weights: NetworkWeights,
    /// The rows of number columns as trained.
    trained_numbers: Vec<Vec<f32>>,
    distance: Distance,
}

impl Classifier {
    /// Creates a classifier from weights as trained.
    pub fn new(space: FeatureSpace, mut weights: NetworkWeights, distance: Distance) -> Self {
        let width = weights.shape.width();
        let trained_numbers = space
            .number_ranges()
            .into_iter()
            .map(|range| weights.table[range.start * width..range.end * width].to_vec())
            .collect();
        space.accumulate(&mut weights.table, width);
        Self { space, online_state: ModelFiles::new(), weights, trained_numbers, distance }
    }

    /// Returns the scale of its distances from the training data.
    pub const fn distance(&self) -> Distance {
        self.distance
    }

    /// Returns the weights as trained.
    pub fn trained_weights(&self) -> NetworkWeights {
        let mut weights = self.weights.clone();
        let width = weights.shape.width();
        for (range, rows) in self.space.number_ranges().into_iter().zip(&self.trained_numbers) {
            weights.table[range.start * width..range.end * width].copy_from_slice(rows);
        }
        weights
    }

    fn logits(&self, encoded: &EncodedRow, scratch: &mut KernelScratch) -> Vec<f32> {
        let mut logits = Vec::with_capacity(self.weights.shape.labels);
        kernel::forward(&self.weights, &self.weights.table, encoded, scratch, &mut logits);
        logits
    }

    /// Returns dense feature rows for the burn module.
    pub fn dense(
        &self,
        manifest: &ModelManifest,
        rows: &[ModelRow],
    ) -> Result<Vec<f32>, NeuralError> {
        let mut dense = vec![0.0; rows.len() * self.space.len()];
        for (index, row) in rows.iter().enumerate() {
            let checked = self.space.check(&manifest.columns, row);
            checked.map_err(|error| error.moved_by(index))?;
            let encoded = self.space.encode(row, false);
            let start = index * self.space.len();
            for (feature, weight) in encoded.features.iter().zip(&encoded.weights) {
                dense[start + *feature as usize] += *weight;
            }
        }
        Ok(dense)
    }
}

impl Engine for Classifier {
    type Input = EncodedRow;

    fn name(&self) -> &'static str {
        KERNEL
    }

    fn knows(&self, _: &ModelManifest, column: usize, category: &str) -> Option<bool> {
        self.space.knows(column, category)
    }

    fn prepare(&self, manifest: &ModelManifest, row: &ModelRow) -> Result<EncodedRow, NeuralError> {
        self.space.check(&manifest.columns, row)?;
        Ok(self.space.encode(row, true))
    }

    fn cost(&self, input: &EncodedRow) -> RowCost {
        let units = 1 + (input.features.len() / FEATURES_PER_UNIT) as u32;
        RowCost { units, ..RowCost::ROW }
    }

    /// Computes calibrated probabilities and distances.
    fn run(
        &self,
        manifest: &ModelManifest,
        inputs: &[&EncodedRow],
    ) -> Result<Vec<ModelOutput>, NeuralError> {
        let mut scratch = KernelScratch::default();
        let mut outputs = Vec::with_capacity(inputs.len());
        for (index, encoded) in inputs.iter().enumerate() {
            let mut scores = self.logits(encoded, &mut scratch);
            if scores.iter().any(|score| !score.is_finite()) {
                let detail = NeuralError::NOT_FINITE.to_owned();
                return Err(NeuralError::Input { row: index, detail });
            }
            let distance = self.distance.row_distance(encoded.unseen, energy(&scores));
            softmax(&mut scores, manifest.temperature);
            let (ood_distance, kernel) = (Some(distance), KERNEL.to_owned());
            outputs.push(ModelOutput::Scores(ModelScores { scores, ood_distance, kernel }));
        }
        Ok(outputs)
    }

    /// Leaves out each word, number and category in turn, and compares the label's log-odds.
    fn explain(
        &self,
        manifest: &ModelManifest,
        row: &ModelRow,
        label: usize,
    ) -> Result<Vec<Contribution>, NeuralError> {
        self.space.check(&manifest.columns, row)?;
        if label >= self.weights.shape.labels {
            let detail = format!("the model has no label {label}");
            return Err(NeuralError::Input { row: 0, detail });
        }
        let mut scratch = KernelScratch::default();
        let mut odds = |row: &ModelRow| {
            let logits = self.logits(&self.space.encode(row, true), &mut scratch);
            log_odds(&logits, label, manifest.temperature)
        };
        let whole = odds(row);
        let mut contributions = Vec::new();
        let mut other = row.clone();
        for (index, (column, name)) in
            self.space.columns().iter().zip(&manifest.columns).enumerate()
        {
            let spans = match (column, &row[index]) {
                (ColumnFeatures::Text(_), ModelValue::Text(text)) => first_spans(text),
                _ => BTreeMap::new(),
            };
            for (feature, cell) in alternatives(column, &row[index]) {
                other[index] = cell;
                let value = whole - odds(&other);
                contributions.push(Contribution {
                    column: name.name.clone(),
                    span: spans.get(&feature).copied(),
                    feature,
                    value,
                });
            }
            other[index] = row[index].clone();
        }
        Ok(contributions)
    }

    fn bytes(&self) -> usize {
        let numbers: usize = self.trained_numbers.iter().map(Vec::len).sum();
        let state: usize = self.online_state.values().map(Vec::len).sum();
        (self.weights.shape.weights() + numbers) * 4 + self.space.bytes() + state
    }

    fn files(&self) -> ModelFiles {
        folder::write(self)
    }
}

/// Returns `ln (p / (1 - p))` of a label's calibrated probability `p`.
pub(super) fn log_odds(logits: &[f32], label: usize, temperature: f64) -> f32 {
    let scaled = |logit: f32| f64::from(logit) / temperature;
    let others = logits.iter().enumerate().filter(|(index, _)| *index != label);
    let highest = others.clone().map(|(_, logit)| scaled(*logit)).fold(f64::MIN, f64::max);
    let sum: f64 = others.map(|(_, logit)| (scaled(*logit) - highest).exp()).sum();
    (scaled(logits[label]) - highest - sum.ln()) as f32
}

/// Returns the explained parts of a cell, each with the cell as it is without that part.
fn alternatives(column: &ColumnFeatures, cell: &ModelValue) -> Vec<(String, ModelValue)> {
    match (column, cell) {
        (ColumnFeatures::Text(_), ModelValue::Text(text)) => without_words(text),
        (ColumnFeatures::Text(_), _) => Vec::new(),
        (ColumnFeatures::Number(bins), cell) => {
            let cell_text = match cell {
                ModelValue::Number(number) => number.to_string(),
                ModelValue::Missing | ModelValue::Text(_) => "missing".to_owned(),
            };
            vec![(cell_text, ModelValue::Number(f64::from(bins.typical)))]
        }
        (ColumnFeatures::Category(values), cell) => {
            let cell_text = match cell {
                ModelValue::Text(text) => text.clone(),
                ModelValue::Missing | ModelValue::Number(_) => "missing".to_owned(),
            };
            let typical = values.typical.clone().map_or(ModelValue::Missing, ModelValue::Text);
            vec![(cell_text, typical)]
        }
    }
}

/// Returns the span of each word's first occurrence in Unicode characters, by the word in lower case.
fn first_spans(text: &str) -> BTreeMap<String, [u32; 2]> {
    let mut spans = BTreeMap::new();
    let mut start = 0;
    for word in text.split(|character| !is_word_character(character)) {
        let end = start + word.chars().count() as u32;
        spans.entry(word.to_lowercase()).or_insert([start, end]);
        start = end + 1;
    }
    spans
}

/// Returns every distinct word of a text, with the text without that word.
fn without_words(text: &str) -> Vec<(String, ModelValue)> {
    let mut pieces: Vec<(&str, bool)> = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let is_word = is_word_character(first);
        let end = rest.find(|c| is_word_character(c) != is_word).unwrap_or(rest.len());
        let (piece, tail) = rest.split_at(end);
        pieces.push((piece, is_word));
        rest = tail;
    }
    let mut words: Vec<String> = Vec::new();
    for (piece, is_word) in &pieces {
        let word = piece.to_lowercase();
        if *is_word && !words.contains(&word) && words.len() < EXPLAINED_WORDS_MAX {
            words.push(word);
        }
    }
    let without =
        |word: &String| {
            let others = pieces.iter().map(|(piece, is_word)| {
                if *is_word && piece.to_lowercase() == *word { " " } else { *piece }
            });
            (word.clone(), ModelValue::Text(others.collect()))
        };
    words.iter().map(without).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_left_out_one_at_a_time() {
        let left: Vec<(String, ModelValue)> = without_words("Win cash, win!");
        let texts: Vec<(&str, &str)> = left
            .iter()
            .map(|(word, cell)| match cell {
                ModelValue::Text(text) => (word.as_str(), text.as_str()),
                ModelValue::Missing | ModelValue::Number(_) => ("", ""),
            })
            .collect();
        assert_eq!(texts, [("win", "  cash,  !"), ("cash", "Win  , win!")]);
        assert!(without_words("").is_empty());
        assert_eq!(without_words(&"a b c ".repeat(5_000)).len(), 3);
    }

    #[test]
    fn log_odds_are_those_of_the_softmax() {
        let odds = log_odds(&[1.0, 3.0, 2.0], 1, 2.0);
        let mut probabilities = [1.0, 3.0, 2.0];
        softmax(&mut probabilities, 2.0);
        let expected = (probabilities[1] / (1.0 - probabilities[1])).ln();
        assert!((odds - expected).abs() < 1e-5);
    }

    #[test]
    fn distances_are_scaled_by_validation_rows() {
        let mut unseen: Vec<f32> = (0..101).map(|i| i as f32 / 200.0).collect();
        let mut energies: Vec<f32> = (0..101).map(|i| -(i as f32)).collect();
        let distance = Distance::fit(&mut unseen, &mut energies);
        assert!((distance.row_distance(0.495, -50.0) - 1.0).abs() < 1e-5);
        assert!((distance.row_distance(0.0, -1.0) - 1.0).abs() < 1e-5);
        assert_eq!(distance.row_distance(0.0, -100.0), 0.0);
        assert!(Distance::fit(&mut [], &mut []).is_sound());
    }
}
