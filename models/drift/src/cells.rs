//! The reading of cells and model outputs, which references and current rows must share.

use std::collections::BTreeMap;

use verdict_config::model::{ColumnKind, ModelManifest, ModelScores, ModelTask, ModelValue};
use verdict_config::personal;

use crate::Distribution;

/// The series that describe a model's output, in the order of [`OutputReader::cells`].
pub const OUTPUTS: [(&str, ColumnKind); 3] = [
    ("score", ColumnKind::Number),
    ("prediction", ColumnKind::Category),
    ("ood_distance", ColumnKind::Number),
];

/// A cell as a column of some kind reads it. The number of a text is its length in characters.
#[derive(Debug, Clone, Copy)]
pub enum Cell<'a> {
    Missing,
    WrongType,
    Number(f64),
    Category(&'a str),
}

impl<'a> Cell<'a> {
    pub fn read(kind: ColumnKind, value: Option<&'a ModelValue>) -> Self {
        match (kind, value) {
            // A CSV file cannot distinguish an absent text from an empty one.
            (_, None | Some(ModelValue::Missing)) => Self::Missing,
            (_, Some(ModelValue::Text(text))) if text.is_empty() => Self::Missing,
            // Profiles and reports keep categories and the edges of bins in clear.
            (ColumnKind::Category, Some(ModelValue::Text(text))) if personal::is_in_text(text) => {
                Self::Missing
            }
            (_, Some(ModelValue::Number(number))) if personal::is_in_number(*number) => {
                Self::Missing
            }
            (ColumnKind::Number, Some(ModelValue::Number(number))) => Self::number(*number),
            (ColumnKind::Category, Some(ModelValue::Text(text))) => Self::Category(text),
            (ColumnKind::Text, Some(ModelValue::Text(text))) => {
                Self::Number(text.chars().count() as f64)
            }
            _ => Self::WrongType,
        }
    }

    fn number(number: f64) -> Self {
        if number.is_finite() { Self::Number(number) } else { Self::WrongType }
    }
}

/// Returns the known number that differs from a value only by rounding to `f32`, or else the value.
/// `known` ascends. A column that has several numbers so close is more precise, and so are whole
/// numbers, such as dates and ids.
pub fn match_rounding(known: &[f64], value: f64) -> f64 {
    let reach = value.abs() * f64::from(f32::EPSILON);
    let start = known.partition_point(|number| *number < value - reach);
    let end = known.partition_point(|number| *number <= value + reach);
    let is_whole = |number: f64| number.fract() == 0.0;
    let Some(&[near]) = known.get(start..end) else { return value };
    if near.to_bits() == value.to_bits()
        || !value.is_finite()
        || (is_whole(near) && is_whole(value))
    {
        return value;
    }
    if is_rounded(value, near) || is_rounded(near, value) { near } else { value }
}

/// Returns whether all digits of a number are those of an `f32`, or of its neighbour.
fn is_rounded(number: f64, neighbour: f64) -> bool {
    let text = format!("{number:e}");
    let decimals = text.split_once('.').and_then(|(_, rest)| rest.find('e')).unwrap_or(0);
    let single = number as f32;
    text == format!("{single:e}")
        || text == format!("{:e}", f64::from(single))
        || [f64::from(single), neighbour].iter().any(|it| format!("{it:.decimals$e}") == text)
}

/// Returns the distinct finite numbers in ascending order.
pub fn distinct(numbers: impl Iterator<Item = f64>) -> Vec<f64> {
    let mut numbers: Vec<f64> = numbers.filter(|number| number.is_finite()).collect();
    numbers.sort_unstable_by(f64::total_cmp);
    numbers.dedup();
    numbers
}

/// Returns the text of a cell, unless it is empty.
pub fn text(value: &ModelValue) -> Option<&str> {
    match value {
        ModelValue::Text(text) if !text.is_empty() => Some(text),
        _ => None,
    }
}

/// The exact content of a column.
#[derive(Debug, Default)]
pub struct Census<'a> {
    pub missing: u64,
    pub wrong_type: u64,
    pub numbers: Option<Distribution>,
    pub categories: BTreeMap<&'a str, u64>,
}

impl<'a> FromIterator<Cell<'a>> for Census<'a> {
    fn from_iter<T: IntoIterator<Item = Cell<'a>>>(cells: T) -> Self {
        let (mut census, mut numbers) = (Self::default(), Vec::new());
        for cell in cells {
            match cell {
                Cell::Missing => census.missing += 1,
                Cell::WrongType => census.wrong_type += 1,
                Cell::Number(number) => numbers.push(number),
                Cell::Category(name) => *census.categories.entry(name).or_default() += 1,
            }
        }
        Self { numbers: Distribution::of_values(numbers), ..census }
    }
}

/// The conversion of a model's scores to cells.
#[derive(Debug, Clone)]
pub struct OutputReader {
    pub labels: Vec<String>,
    positive: Option<usize>,
}

impl OutputReader {
    pub fn new(manifest: &ModelManifest) -> Self {
        let has_labels = manifest.task == ModelTask::Classification;
        let labels = if has_labels { manifest.labels.clone() } else { Vec::new() };
        let positive = labels.iter().position(|it| Some(it) == manifest.positive_label.as_ref());
        Self { labels, positive }
    }

    /// Returns whether the score is that of the best label, and not a risk.
    pub const fn is_score_confidence(&self) -> bool {
        self.labels.len() > 1 && self.positive.is_none()
    }

    /// Returns the cells of [`OUTPUTS`]. The score is the risk, or else the highest score.
    pub fn cells(&self, output: &ModelScores) -> [Cell<'_>; 3] {
        let scores = output.scores.iter().enumerate().filter(|(_, score)| score.is_finite());
        let highest = scores.rev().max_by(|a, b| a.1.total_cmp(b.1)).map(|(label, _)| label);
        let score = self.positive.or(highest).and_then(|label| output.scores.get(label)).copied();
        let number = |value: Option<f32>| value.map_or(Cell::Missing, |it| Cell::number(it.into()));
        let label = highest.and_then(|label| self.labels.get(label));
        let prediction = label.map_or(Cell::Missing, |label| Cell::Category(label));
        [number(score), prediction, number(output.ood_distance)]
    }
}
