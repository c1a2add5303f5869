//! Conversion from the columns of a table to the features of a forest, and back for explanations.
//!
//! The features are one number for each column, then the derived columns, then CatBoost's statistics
//! of categories.

mod city_hash;
pub(crate) mod statistics;
mod synonyms;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::error::{TreeError, ensure};
use crate::table::{Column, Table};
pub use statistics::Statistics;
pub use synonyms::Synonym;

/// Maximum number of values that the derived columns and statistics of a row read.
const READS_MAX: usize = 1 << 20;

/// Conversion of the cells of one column to numbers.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Encoding {
    /// A number, as it is.
    Number,
    /// The code of each category. Unknown categories count as missing.
    Codes(BTreeMap<String, u32>),
    /// As `Codes`, for categories that are numbers. The keys are their shortest decimal forms.
    NumberCodes(BTreeMap<String, u32>),
    /// CatBoost's 32-bit hash of a category. A missing category is the empty text.
    CatBoostHash,
    /// Free text. Its feature is always missing; the caller appends scores of the text.
    Text,
}

impl Encoding {
    /// Creates the encoding in which the position of a name is its code.
    #[must_use]
    pub fn from_names(names: &[String]) -> Self {
        Self::Codes(names.iter().cloned().zip(0..).collect())
    }

    /// Returns whether the empty text has a code that no other category has.
    #[must_use]
    pub fn has_empty(&self) -> bool {
        let Self::Codes(codes) = self else { return false };
        codes.get("").is_some_and(|own| codes.values().filter(|code| *code == own).count() == 1)
    }

    /// Returns the feature of a cell with text, or of a missing cell.
    #[must_use]
    pub fn encode_text(&self, text: Option<&str>) -> f64 {
        match self {
            Self::Codes(codes) | Self::NumberCodes(codes) => {
                text.and_then(|text| codes.get(text)).map_or(f64::NAN, |code| f64::from(*code))
            }
            Self::CatBoostHash => {
                f64::from(city_hash::hash(text.unwrap_or_default().as_bytes()) as u32)
            }
            Self::Number | Self::Text => f64::NAN,
        }
    }

    /// Returns the feature of a cell with a number.
    #[must_use]
    pub fn encode_number(&self, number: f64) -> f64 {
        match self {
            Self::Number => number,
            // The addition turns -0 into 0.
            _ => self.encode_text(Some(&(number + 0.0).to_string())),
        }
    }
}

/// Arithmetic of a derived column. Summaries skip missing values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Operation {
    /// The first input divided by the second.
    Ratio,
    /// The first input minus the second.
    Difference,
    /// The mean.
    Mean,
    /// The lowest value.
    Min,
    /// The highest value.
    Max,
    /// The population standard deviation.
    Deviation,
}

/// Feature that is computed from earlier features. A result that is not finite is missing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Derived {
    pub(crate) operation: Operation,
    pub(crate) inputs: Vec<usize>,
}

impl Derived {
    fn compute(&self, feature: impl Fn(usize) -> f64) -> f64 {
        let values = || self.inputs.iter().map(|input| feature(*input)).filter(|one| !one.is_nan());
        let mean = || values().sum::<f64>() / values().count() as f64;
        let value = match self.operation {
            Operation::Ratio => feature(self.inputs[0]) / feature(self.inputs[1]),
            Operation::Difference => feature(self.inputs[0]) - feature(self.inputs[1]),
            Operation::Mean => mean(),
            Operation::Min => values().fold(f64::NAN, f64::min),
            Operation::Max => values().fold(f64::NAN, f64::max),
            Operation::Deviation => {
                let mean = mean();
                let squares: f64 = values().map(|value| (value - mean) * (value - mean)).sum();
                (squares / values().count() as f64).sqrt()
            }
        };
        if value.is_finite() { value } else { f64::NAN }
    }

    /// Computes the column for a table with the columns from which it was derived.
    #[must_use]
    pub fn column(&self, table: &Table) -> Column {
        let compute = |row: usize| self.compute(|input| table.columns[input].values[row]);
        Column::numbers((0..table.labels.len()).map(compute).collect())
    }

    /// Returns a formula such as `(bill / limit)`, given the names of the earlier features.
    #[must_use]
    pub fn formula(&self, names: &[String]) -> String {
        let [first, last] = [self.inputs.first(), self.inputs.last()]
            .map(|input| input.and_then(|input| names.get(*input)).map_or("?", String::as_str));
        match self.operation {
            Operation::Ratio => format!("({first} / {last})"),
            Operation::Difference => format!("({first} - {last})"),
            Operation::Mean => format!("mean({first} .. {last})"),
            Operation::Min => format!("min({first} .. {last})"),
            Operation::Max => format!("max({first} .. {last})"),
            Operation::Deviation => format!("deviation({first} .. {last})"),
        }
    }
}

/// All steps from columns to features. Call [`Self::check`] on a value from a file before any use.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Inputs {
    /// Encoding of each column.
    pub columns: Vec<Encoding>,
    /// The derived columns.
    pub derived: Vec<Derived>,
    /// CatBoost's statistics.
    pub statistics: Vec<Statistics>,
    /// Number that means a missing value in every column, as XGBoost's `missing`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<f32>,
    /// Other spellings of CatBoost's categories.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub synonyms: Vec<Synonym>,
    /// Whether a missing category is the empty text, in the columns that have a code for it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub missing_is_empty: bool,
}

impl Inputs {
    /// Checks that every step reads only earlier features, and that a row's work is bounded.
    ///
    /// # Errors
    /// [`TreeError::Invalid`] with the step.
    pub fn check(&self) -> Result<(), TreeError> {
        let mut reads = self.synonyms.len();
        let has_column = |synonym: &Synonym| synonym.column < self.columns.len();
        ensure!(self.synonyms.iter().all(has_column), "a synonym belongs to no column");
        for (index, Derived { operation, inputs }) in self.derived.iter().enumerate() {
            let is_pair = matches!(operation, Operation::Ratio | Operation::Difference);
            ensure!(
                (inputs.len() == 2 || (inputs.len() > 2 && !is_pair))
                    && inputs.iter().all(|input| *input < self.columns.len() + index),
                "derived column {index} has the wrong inputs"
            );
            reads += inputs.len();
        }
        for statistics in &self.statistics {
            statistics.check(self.columns.len())?;
            reads += statistics.key.len() + statistics.features.len() * statistics.width;
        }
        ensure!(reads <= READS_MAX, "the features of a row read more than {READS_MAX} values");
        Ok(())
    }

    /// Returns the number of features.
    #[must_use]
    pub fn features(&self) -> usize {
        let statistics: usize = self.statistics.iter().map(|table| table.features.len()).sum();
        self.columns.len() + self.derived.len() + statistics
    }

    /// Returns the approximate memory size in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let codes = self.columns.iter().map(|encoding| match encoding {
            Encoding::Codes(codes) | Encoding::NumberCodes(codes) => {
                codes.keys().map(|name| name.len() + 64).sum()
            }
            Encoding::Number | Encoding::CatBoostHash | Encoding::Text => 0,
        });
        let tables = self.statistics.iter().map(|table| table.hashes.len() * (8 + 4 * table.width));
        64 * self.features()
            + size_of_val(self.synonyms.as_slice())
            + codes.chain(tables).sum::<usize>()
    }

    /// Appends the other features to a row that has the encoded value of each column.
    pub fn complete(&self, row: &mut Vec<f64>) {
        row.resize(self.columns.len(), f64::NAN);
        if let Some(marker) = self.missing {
            let marked = row.iter_mut().filter(|value| **value as f32 == marker);
            marked.for_each(|value| *value = f64::NAN);
        }
        self.synonyms.iter().for_each(|synonym| synonym.apply(row));
        for derived in &self.derived {
            row.push(derived.compute(|input| row[input]));
        }
        self.statistics.iter().for_each(|statistics| statistics.append(row));
    }

    /// Turns contributions of features into those of columns. A computed feature passes its
    /// contribution to its inputs in equal parts, so the sum stays the same.
    #[must_use]
    pub fn attribute(&self, mut values: Vec<f64>) -> Vec<f64> {
        values.resize(self.features(), 0.0);
        for Statistics { key, features, .. } in self.statistics.iter().rev() {
            let sum: f64 = values.drain(values.len() - features.len()..).sum();
            key.iter().for_each(|part| values[part.column()] += sum / key.len() as f64);
        }
        for Derived { inputs, .. } in self.derived.iter().rev() {
            let value = values.pop().unwrap_or_default();
            inputs.iter().for_each(|input| values[*input] += value / inputs.len() as f64);
        }
        values
    }
}
