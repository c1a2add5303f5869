//! Features that grow with the stream: new categories, new n-grams, and bins beyond a number's range.
//!
//! Frozen features could not learn the very values that a drift brings. An old feature keeps its
//! meaning, so its weight stays valid.

use std::collections::{BTreeMap, BTreeSet};

use verdict_config::model::{ColumnKind, ModelColumn, ModelManifest, ModelRow, ModelValue};
use verdict_engines::features::category::{CATEGORIES_MAX, CategoryValues};
use verdict_engines::features::number::NumberBins;
use verdict_engines::features::vocabulary::Vocabulary;
use verdict_engines::features::{ColumnFeatures, FeatureSpace, number, text};

/// Minimum number of rows with a new category or n-gram. That of a single row may identify a person.
const ROWS_MIN: u32 = 2;
/// Number of bins of equal size with which a number begins.
const FIRST_BINS: usize = 16;
/// Further first edges, in percent. They keep extreme values from stretching the outer bins.
const TAIL_PERCENTS: [usize; 4] = [1, 3, 97, 99];
/// Number of bins that a number gains if all new values are beyond its range.
const ADDED_BINS: usize = 4;
/// A range grows if at least one in so many values is beyond it.
const OUTSIDE_ONE_IN: usize = 50;
/// Number of edges from which a number gains no more bins.
const EDGES_MAX: usize = 128;
/// Maximum number of n-grams of a column.
const NGRAMS_MAX: usize = 1 << 17;
/// Maximum of a column's n-grams times labels.
const NGRAM_WEIGHTS_MAX: usize = 1 << 21;

/// Returns the features of columns before any row.
pub fn empty_space(columns: &[ModelColumn]) -> FeatureSpace {
    let empty = |column: &ModelColumn| match column.kind {
        ColumnKind::Text => ColumnFeatures::Text(Vocabulary::fit(std::iter::empty(), 1, 0)),
        ColumnKind::Number => ColumnFeatures::Number(NumberBins::fit(&[], 1)),
        ColumnKind::Category => {
            ColumnFeatures::Category(CategoryValues::fit(std::iter::empty(), 1))
        }
    };
    FeatureSpace::assemble(columns.iter().map(empty).collect())
}

/// Returns the features with those of new rows, and the new position of each old feature.
pub fn grow(space: &FeatureSpace, rows: &[ModelRow], labels: usize) -> (FeatureSpace, Vec<usize>) {
    let grow_column = |(at, column): (usize, &ColumnFeatures)| {
        let cells = rows.iter().map(|row| &row[at]);
        match column {
            ColumnFeatures::Text(old) => grow_text(old, cells, ngrams_max(labels)),
            ColumnFeatures::Number(old) => grow_number(old, cells),
            ColumnFeatures::Category(old) => grow_category(old, cells),
        }
    };
    let (columns, moves): (_, Vec<Vec<usize>>) =
        space.columns().iter().enumerate().map(grow_column).unzip();
    let grown = FeatureSpace::assemble(columns);
    let moves = moves.into_iter().enumerate().flat_map(|(at, moves)| {
        let start = grown.range(at).start;
        moves.into_iter().map(move |position| start + position)
    });
    let moves = moves.collect();
    (grown, moves)
}

/// Returns the names of the columns that cannot grow any more.
pub fn full_columns<'a>(space: &FeatureSpace, manifest: &'a ModelManifest) -> Vec<&'a str> {
    let is_full = |features: &ColumnFeatures| match features {
        ColumnFeatures::Text(known) => known.len() >= ngrams_max(manifest.labels.len()),
        ColumnFeatures::Number(bins) => bins.edges.len() >= EDGES_MAX,
        ColumnFeatures::Category(known) => known.values.len() >= CATEGORIES_MAX,
    };
    let columns = space.columns().iter().zip(&manifest.columns);
    columns.filter(|(features, _)| is_full(features)).map(|(_, column)| &*column.name).collect()
}

fn ngrams_max(labels: usize) -> usize {
    NGRAMS_MAX.min(NGRAM_WEIGHTS_MAX / labels.max(1))
}

fn grow_text<'a>(
    old: &Vocabulary,
    cells: impl Iterator<Item = &'a ModelValue>,
    ngrams_max: usize,
) -> (ColumnFeatures, Vec<usize>) {
    let entries = |vocabulary: &Vocabulary| -> Vec<(u64, (f32, bool))> {
        let (names, idf, word) = vocabulary.parts();
        (0..names.len()).map(|at| (names[at], (idf[at], word[at]))).collect()
    };
    let mut merged = BTreeMap::from_iter(entries(old));
    let mut new = entries(&Vocabulary::fit(cells.filter_map(text), ROWS_MIN, ngrams_max));
    new.retain(|(name, _)| !merged.contains_key(name));
    // The most frequent n-grams have the lowest inverse document frequency.
    new.sort_by(|(_, left), (_, right)| left.0.total_cmp(&right.0));
    merged.extend(new.into_iter().take(ngrams_max.saturating_sub(old.len())));
    let (names, (idf, word)) = merged.into_iter().unzip();
    let grown = Vocabulary::from_parts(names, idf, word).unwrap_or_else(|| old.clone());
    let position = |name: &u64| grown.parts().0.partition_point(|other| other < name);
    let moves = old.parts().0.iter().map(position).collect();
    (ColumnFeatures::Text(grown), moves)
}

fn grow_category<'a>(
    old: &CategoryValues,
    cells: impl Iterator<Item = &'a ModelValue>,
) -> (ColumnFeatures, Vec<usize>) {
    let seen = CategoryValues::fit(cells.map(text), ROWS_MIN as usize);
    let typical = seen.typical.filter(|typical| seen.values.contains(typical));
    let mut values = BTreeSet::from_iter(old.values.iter().cloned());
    let new = seen.values.into_iter().filter(|value| old.is_unknown(Some(value)));
    values.extend(new.take(CATEGORIES_MAX.saturating_sub(old.values.len())));
    let typical = typical.or_else(|| old.typical.clone());
    let grown = CategoryValues { values: values.into_iter().collect(), typical };
    let known = old.values.iter().map(|value| grown.feature(Some(value)));
    let moves = known.chain([grown.len() - 2, grown.len() - 1]).collect();
    (ColumnFeatures::Category(grown), moves)
}

fn grow_number<'a>(
    old: &NumberBins,
    cells: impl Iterator<Item = &'a ModelValue>,
) -> (ColumnFeatures, Vec<usize>) {
    let mut values: Vec<f64> = cells.filter_map(number).collect();
    values.sort_by(f64::total_cmp);
    let mut grown = old.clone();
    if !values.is_empty() {
        let fitted = NumberBins::fit(&values, FIRST_BINS);
        grown.typical = fitted.typical;
        grown.edges.extend(match (old.edges.first(), old.edges.last()) {
            _ if old.edges.len() >= EDGES_MAX => Vec::new(),
            (Some(low), Some(high)) => outer_edges(&values, *low, *high),
            // A column without edges was constant at its typical value, which is 0 before any row.
            _ if fitted.edges.is_empty() && old.typical == 0.0 => Vec::new(),
            _ if fitted.edges.is_empty() => vec![old.typical, fitted.typical],
            _ => {
                let tails = TAIL_PERCENTS.map(|percent| values[(values.len() - 1) * percent / 100]);
                [fitted.edges, NumberBins::fit(&tails, tails.len()).edges].concat()
            }
        });
        grown.edges.sort_by(f32::total_cmp);
        grown.edges.dedup();
        if grown.edges.len() < 2 {
            grown.edges.clear();
        }
    }
    // The features are "present", the bins and "missing".
    let below = old.edges.first().map_or(0, |low| grown.edges.partition_point(|edge| edge < low));
    let bins = (1..old.len() - 1).map(|feature| feature + below);
    let moves = [0].into_iter().chain(bins).chain([grown.len() - 1]).collect();
    (ColumnFeatures::Number(grown), moves)
}

/// Returns the edges for sorted values below `low` and above `high`.
fn outer_edges(values: &[f64], low: f32, high: f32) -> Vec<f32> {
    let below = &values[..values.partition_point(|value| *value < f64::from(low))];
    let above = &values[values.partition_point(|value| *value <= f64::from(high))..];
    let mut edges = Vec::new();
    for (outside, end) in [(below, low), (above, high)] {
        if outside.len() * OUTSIDE_ONE_IN >= values.len() {
            let bins = (outside.len() * ADDED_BINS).div_ceil(values.len());
            edges.extend(NumberBins::fit(&[outside, &[f64::from(end)]].concat(), bins).edges);
        }
    }
    edges
}
