//! Training data by columns, and its division into bins.

use crate::error::{TreeError, ensure};

/// Maximum number of categories in a column.
const CATEGORIES_MAX: usize = 8_192;

/// Direction in which a probability may move when a number rises.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trend {
    /// The probability never falls.
    Rising,
    /// The probability never rises.
    Falling,
}

impl Trend {
    /// Returns the trend of the other label.
    #[must_use]
    pub const fn reversed(self) -> Self {
        match self {
            Self::Rising => Self::Falling,
            Self::Falling => Self::Rising,
        }
    }

    /// Returns whether the trend allows these outputs for a lower and a higher number.
    pub(crate) fn allows(self, lower: f64, higher: f64) -> bool {
        match self {
            Self::Rising => lower <= higher,
            Self::Falling => lower >= higher,
        }
    }
}

/// Values of one feature.
#[derive(Debug, Clone, PartialEq)]
pub struct Column {
    /// A finite number or a category code for each row; NaN if it is missing.
    pub values: Vec<f64>,
    /// Names of the codes from 0, at most 8,192; `None` for numbers.
    pub categories: Option<Vec<String>>,
    /// Constraint on the probability of label 1, for numbers and two labels.
    pub trend: Option<Trend>,
}

impl Column {
    /// Creates a column of numbers without a constraint.
    #[must_use]
    pub const fn numbers(values: Vec<f64>) -> Self {
        Self { values, categories: None, trend: None }
    }

    /// Divides the numbers of `rows` into at most `bins_max` bins of about equal size. Returns the
    /// gaps between them: the highest value of a bin and the lowest of the next. A frequent value,
    /// such as 0, gets a bin of its own.
    pub(crate) fn gaps(&self, rows: &[usize], bins_max: usize) -> Vec<(f64, f64)> {
        let values = rows.iter().map(|row| self.values[*row]);
        let mut values: Vec<f64> = values.filter(|value| !value.is_nan()).collect();
        values.sort_unstable_by(f64::total_cmp);
        let runs: Vec<&[f64]> = values.chunk_by(|left, right| left == right).collect();
        let is_frequent = |run: &[f64]| run.len() * bins_max >= values.len();
        let frequent = runs.iter().filter(|run| is_frequent(run)).count();
        let others: usize = runs.iter().filter(|run| !is_frequent(run)).map(|run| run.len()).sum();
        let size = others.div_ceil(bins_max.saturating_sub(2 * frequent).max(1));
        let (mut gaps, mut filled) = (Vec::new(), 0);
        for pair in runs.windows(2) {
            filled += pair[0].len();
            if runs.len() <= bins_max || filled >= size || pair.iter().any(|run| is_frequent(run)) {
                gaps.push((pair[0][0], pair[1][0]));
                filled = 0;
            }
        }
        let stride = (gaps.len() + 1).div_ceil(bins_max);
        gaps.into_iter().skip(stride - 1).step_by(stride).collect()
    }
}

/// Labelled rows.
#[derive(Debug, Clone, PartialEq)]
pub struct Table {
    /// The features.
    pub columns: Vec<Column>,
    /// The label of each row, as a position in `label_weights`.
    pub labels: Vec<u32>,
    /// Weight of a row of each label, above 0. There are two or more labels.
    pub label_weights: Vec<f64>,
}

impl Table {
    /// Checks what the fields promise, and that `rows` are rows of the table.
    pub(crate) fn check(&self, rows: &[usize]) -> Result<(), TreeError> {
        let (count, labels) = (self.labels.len(), self.label_weights.len());
        ensure!(rows.iter().all(|row| *row < count), "a row is not in the table");
        ensure!(
            labels >= 2 && self.labels.iter().all(|label| (*label as usize) < labels),
            "the table needs two or more labels, each with a weight"
        );
        ensure!(
            self.label_weights.iter().all(|weight| weight.is_finite() && *weight > 0.0),
            "the weights of labels must be above 0"
        );
        for (index, column) in self.columns.iter().enumerate() {
            let codes = column.categories.as_ref().map(Vec::len);
            let fits = |value: &f64| match codes {
                Some(codes) => value.is_nan() || (0.0..codes as f64).contains(value),
                None => !value.is_infinite(),
            };
            ensure!(
                column.values.len() == count && column.values.iter().all(fits),
                "column {index} has not a finite number or a known code for each row"
            );
            ensure!(codes.unwrap_or(0) <= CATEGORIES_MAX, "column {index} has too many categories");
            ensure!(
                column.trend.is_none() || (labels == 2 && codes.is_none()),
                "a monotone constraint needs two labels and a column of numbers"
            );
        }
        Ok(())
    }

    pub(crate) fn weight(&self, row: usize) -> f64 {
        self.label_weights[self.labels[row] as usize]
    }
}
