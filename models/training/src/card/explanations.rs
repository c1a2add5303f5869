//! Columns and words that move a model most, from the explanations of a sample of rows.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use verdict_config::model::{ColumnKind, ModelRow, ModelScores, ModelValue};
use verdict_engines::model::highest;
use verdict_engines::{Dataset, Lane, Model};
use verdict_stats::random::SeededRandom;

/// Maximum number of explained rows of a small model.
const ROWS_MAX: usize = 100;
/// The same for other models, which need up to seconds for one explanation.
const SLOW_ROWS_MAX: usize = 20;
/// Tokens above which an encoder's explanation has runs of words, which the card does not list.
const WORDWISE_TOKENS_MAX: u32 = 80;
/// Minimum number of distinct texts that contain a listed word. A rarer word may be a name.
const WORD_TEXTS_MIN: usize = 5;
/// Maximum number of listed columns, and of words.
const LISTED_MAX: usize = 12;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Explanations {
    /// Number of explained rows; 0 if the engine explains nothing.
    pub rows: usize,
    /// Mean absolute contribution of columns, largest first.
    pub columns: Vec<(String, f64)>,
    /// Mean contribution of words, each with the label that it supports.
    pub words: Vec<(String, f64)>,
}

impl Explanations {
    /// Explains the predicted label of each sampled row, or label 0 if `outputs` is empty.
    pub fn new(model: &Model, dataset: &Dataset, outputs: &[ModelScores]) -> Self {
        let mut explanations = Self::complete(model, dataset, outputs);
        explanations.columns.truncate(LISTED_MAX);
        explanations.words.truncate(LISTED_MAX);
        explanations
    }

    /// Like [`Self::new`], with all columns and words that contribute.
    pub fn complete(model: &Model, dataset: &Dataset, outputs: &[ModelScores]) -> Self {
        let rows_max = if model.lane() == Lane::Small { ROWS_MAX } else { SLOW_ROWS_MAX };
        let common = common_words(dataset);
        let is_text = |name: &str| {
            dataset
                .columns
                .iter()
                .any(|column| column.name == name && column.kind == ColumnKind::Text)
        };
        let (mut columns, mut words, mut rows) = (BTreeMap::new(), BTreeMap::new(), 0);
        for index in SeededRandom::new(0, 0).sample(dataset.rows.len(), rows_max) {
            if is_long_text(model, &dataset.rows[index]) {
                continue;
            }

            let label = outputs.get(index).map_or(0, |output| highest(&output.scores));
            let Ok(parts) = model.explain(&dataset.rows[index], label, usize::MAX) else {
                continue;
            };
            rows += 1;
            for part in parts.into_iter().filter(|part| part.value.is_finite()) {
                let word = part.feature.to_lowercase();
                if is_text(&part.column)
                    && common.contains(&word)
                    && let Some(label) = model.manifest().labels.get(label)
                {
                    *words.entry(format!("{word} → {label}")).or_default() += f64::from(part.value);
                }
                *columns.entry(part.column).or_default() += f64::from(part.value.abs());
            }
        }
        Self { rows, columns: largest_means(columns, rows), words: largest_means(words, rows) }
    }
}

/// Returns whether a row is one long text for an encoder. Its explanation takes seconds, and names no
/// other column and no single word.
pub(super) fn is_long_text(model: &Model, row: &ModelRow) -> bool {
    row.len() == 1
        && (model.has_head() || model.encoder().is_some())
        && model.prepare(row).is_ok_and(|row| row.cost().units > WORDWISE_TOKENS_MAX)
}

fn common_words(dataset: &Dataset) -> BTreeSet<String> {
    let cells = dataset.rows.iter().flat_map(|row| row.iter().zip(&dataset.columns));
    let texts = cells.filter_map(|(cell, column)| match (cell, column.kind) {
        (ModelValue::Text(text), ColumnKind::Text) => Some(text.to_lowercase()),
        _ => None,
    });
    let texts: BTreeSet<String> = texts.collect();
    let mut counts = BTreeMap::<&str, usize>::new();
    for text in &texts {
        for word in text.split(|one: char| !one.is_alphanumeric()).collect::<BTreeSet<_>>() {
            *counts.entry(word).or_default() += 1;
        }
    }
    counts.retain(|_, texts| *texts >= WORD_TEXTS_MIN);
    counts.into_keys().map(str::to_owned).collect()
}

fn largest_means(sums: BTreeMap<String, f64>, rows: usize) -> Vec<(String, f64)> {
    let positive = sums.into_iter().filter(|(_, sum)| *sum > 0.0);
    let mut means: Vec<_> = positive.map(|(name, sum)| (name, sum / rows as f64)).collect();
    means.sort_by(|left, right| right.1.total_cmp(&left.1));
    means
}
