//! Division of rows into training and validation, and the weights of labels. All trainers share
//! them, so that their results are comparable.

use verdict_engines::{Dataset, NeuralError};

use super::TrainOptions;
use crate::split::{is_in_part, row_hash};

/// Positions of the rows in the two parts. Both lists rise, and neither is empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Split {
    /// Rows that fit the weights.
    pub train: Vec<usize>,
    /// Rows for early stopping, calibration and metrics.
    pub validation: Vec<usize>,
}

impl Split {
    /// Divides the rows. If they have times, the latest validate, and equal times stay together.
    /// Otherwise a hash of the cells and the seed decides, and copies stay together.
    ///
    /// # Errors
    /// [`NeuralError::Training`] if a part would be empty.
    pub fn new(dataset: &Dataset, options: &TrainOptions) -> Result<Self, NeuralError> {
        let share = options.validation_share;
        let start = validation_start(&dataset.times, share);
        let validates = |row: &usize| match start {
            Some(start) => dataset.times.get(*row).is_some_and(|time| *time >= start),
            None => is_in_part(row_hash(&dataset.rows[*row], options.seed), share),
        };
        let (validation, train): (Vec<_>, Vec<_>) = (0..dataset.rows.len()).partition(validates);
        if !train.is_empty() && !validation.is_empty() {
            return Ok(Self { train, validation });
        }
        Err(NeuralError::training(match start {
            Some(_) => "all rows have the same time: name another column with --time",
            None => {
                "the data has too few distinct rows to keep a part of them for validation: add \
                 rows, or raise --validation-share"
            }
        }))
    }
}

/// Returns the time from which on the share of rows is nearest to `share`.
fn validation_start(times: &[f64], share: f64) -> Option<f64> {
    let mut times = times.to_vec();
    times.sort_by(f64::total_cmp);
    let wanted = (times.len() as f64 * (1.0 - share)).round() as usize;
    let changes = (1..times.len()).filter(|index| times[index - 1] < times[*index]);
    times.get(changes.min_by_key(|index| index.abs_diff(wanted)).unwrap_or(0)).copied()
}

/// Returns the weight of each label for a training on `rows`: 1, or `rows / (labels * rows of the
/// label)` if labels are balanced, times the label's class weight.
#[must_use]
pub fn label_weights(dataset: &Dataset, rows: &[usize], options: &TrainOptions) -> Vec<f32> {
    let labels = dataset.label_names.len();
    let mut counts = vec![0u32; labels];
    for label in rows.iter().filter_map(|row| dataset.labels.get(*row)) {
        if let Some(count) = counts.get_mut(*label as usize) {
            *count += 1;
        }
    }
    let weight = |(name, count): (&String, u32)| {
        let balance = match options.balanced && count > 0 {
            true => rows.len() as f32 / (labels as f32 * count as f32),
            false => 1.0,
        };
        balance * options.class_weights.get(name).copied().unwrap_or(1.0)
    };
    dataset.label_names.iter().zip(counts).map(weight).collect()
}
