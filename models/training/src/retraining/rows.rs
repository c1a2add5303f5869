//! Weighted rows, and their resampling for the steps that cannot weigh a row.

use verdict_config::model::{ModelManifest, ModelRow};
use verdict_engines::engine::trees::check_row;
use verdict_engines::{Dataset, NeuralError};

/// Maximum factor by which [`replicate`] multiplies the number of rows.
const GROWTH_MAX: f64 = 3.0;
/// Maximum weight of a row.
const WEIGHT_MAX: f64 = 1e12;

/// Rows in the columns of a champion. The three lists have the same length.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct LabelledRows {
    /// The cells of each row.
    pub rows: Vec<ModelRow>,
    /// The label of each row, as a position in the champion's labels.
    pub labels: Vec<u32>,
    /// The weight of each row, 0 to 1e12. Only their ratios matter.
    pub weights: Vec<f64>,
}

impl LabelledRows {
    /// Checks what the fields promise, and that some row has a weight.
    pub(super) fn check(&self, part: &str, champion: &ModelManifest) -> Result<(), NeuralError> {
        let count = self.rows.len();
        let fault = if self.labels.len() != count || self.weights.len() != count {
            "need one label and one weight each"
        } else if self.labels.iter().any(|label| *label as usize >= champion.labels.len()) {
            "have a label that the champion lacks"
        } else if self.weights.iter().any(|weight| !(0.0..=WEIGHT_MAX).contains(weight)) {
            "have a weight that is not a number from 0 to 1e12"
        } else if !mean(&self.weights).is_normal() {
            "are missing, or all have the weight 0: wait for more labels"
        } else {
            let mut rows = self.rows.iter().enumerate();
            return rows.try_for_each(|(at, row)| {
                check_row(champion, row).map_err(|error| error.moved_by(at))
            });
        };
        Err(NeuralError::training(format!("the {part} rows {fault}")))
    }

    /// Returns the weights divided by their mean.
    pub(super) fn relative_weights(&self) -> impl Iterator<Item = f64> {
        let mean = mean(&self.weights);
        self.weights.iter().map(move |weight| weight / mean)
    }

    /// Appends the rows at some positions to a data set.
    pub(super) fn append_to(&self, dataset: &mut Dataset, positions: &[usize]) {
        dataset.rows.extend(select(&self.rows, positions));
        dataset.labels.extend(select(&self.labels, positions));
    }
}

/// Returns a data set without rows, with the columns and all labels of a model in their order.
pub(super) fn empty_dataset(manifest: &ModelManifest) -> Dataset {
    let (columns, label_names) = (manifest.columns.clone(), manifest.labels.clone());
    Dataset { columns, label_names, ..Dataset::default() }
}

/// Returns the items at some positions.
pub(super) fn select<T: Clone>(items: &[T], positions: &[usize]) -> Vec<T> {
    positions.iter().map(|at| items[*at].clone()).collect()
}

fn mean(weights: &[f64]) -> f64 {
    weights.iter().sum::<f64>() / weights.len().max(1) as f64
}

/// Returns rising positions in which each row occurs in proportion to its weight. The lightest row
/// occurs once, unless that would more than triple the rows. Equal weights give each position once.
pub(super) fn replicate(weights: &[f64]) -> Vec<usize> {
    let lightest =
        weights.iter().copied().filter(|weight| *weight > 0.0).fold(WEIGHT_MAX, f64::min);
    resample(weights, lightest.max(mean(weights) / GROWTH_MAX))
}

/// Returns as many rising positions as there are rows, at most `count_max`, in proportion to the
/// weights.
pub(super) fn draw(weights: &[f64], count_max: usize) -> Vec<usize> {
    resample(weights, weights.iter().sum::<f64>() / weights.len().min(count_max).max(1) as f64)
}

/// Returns each position as often as its weight says, or in proportion if that exceeds `count_max`.
pub(super) fn draw_many(weights: &[f64], count_max: f64) -> Vec<usize> {
    resample(weights, (weights.iter().sum::<f64>() / count_max).max(1.0))
}

/// Takes one position for each `unit` of weight (systematic resampling, Kitagawa 1996).
fn resample(weights: &[f64], unit: f64) -> Vec<usize> {
    let (mut positions, mut due) = (Vec::new(), 0.5);
    if !unit.is_normal() {
        return positions;
    }
    for (position, weight) in weights.iter().enumerate() {
        due += weight / unit;
        positions.resize(due as usize, position);
    }
    positions
}
