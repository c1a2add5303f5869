//! The joint test for live traffic: changes of the odds ratio between pairs of columns.
//!
//! A domain classifier needs reference rows, and no erasure would reach those in the catalogue.
//! Here each column becomes one bit, and only counts of pairs of bits are stored.

use serde::{Deserialize, Serialize};
use verdict_config::cell::other_spellings;
use verdict_config::model::ModelValue;

use crate::cells::match_rounding;
use crate::error::{COUNT_MAX, add_counts};
use crate::features::EFFECT_FLOOR;
use crate::measures::{chi_square_tail, share};
use crate::{Bin, FeatureDrift, FeatureKind};

/// The most columns in the test.
pub const SPLITS_MAX: usize = 32;

/// The division of a column into two parts of similar size.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Split {
    /// The position of the column in a row.
    pub column: usize,
    /// The bit is set from this number on, or for this category.
    pub at: ModelValue,
}

/// The splits of a profile, with their counts in the reference.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Dependence {
    pub splits: Vec<Split>,
    pub counts: PairCounts,
}

/// The rows in which both bits are set, as a lower triangle with its diagonal.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PairCounts {
    rows: u64,
    both: Vec<u64>,
}

const fn triangle(size: usize) -> usize {
    size * (size + 1) / 2
}

impl PairCounts {
    pub const BYTES_MAX: usize = 8 * triangle(SPLITS_MAX);

    pub fn new(splits: &[Split]) -> Self {
        Self { rows: 0, both: vec![0; triangle(splits.len())] }
    }

    pub fn observe(&mut self, splits: &[Split], row: &[ModelValue]) {
        self.rows += 1;
        let mut bits = [0; SPLITS_MAX];
        for (at, split) in splits.iter().enumerate().take(SPLITS_MAX) {
            let is_set = match (row.get(split.column), &split.at) {
                (Some(ModelValue::Number(number)), ModelValue::Number(edge)) => {
                    match_rounding(&[*edge], *number) >= *edge
                }
                (Some(ModelValue::Text(text)), ModelValue::Text(category)) => {
                    text == category || other_spellings(text).any(|other| other == *category)
                }
                (cell, category) => cell == Some(category),
            };
            if is_set && let Some(counts) = self.both.get_mut(triangle(at)..triangle(at + 1)) {
                bits[at] = 1;
                add_counts(counts, &bits);
            }
        }
    }

    /// Returns whether the counts are within their limits and have the shape of others.
    pub fn fits(&self, other: &Self) -> bool {
        self.rows <= COUNT_MAX
            && self.both.len() == other.both.len()
            && self.both.iter().all(|count| *count <= self.rows)
    }

    pub fn merge(&mut self, other: &Self) {
        self.rows += other.rows;
        add_counts(&mut self.both, &other.both);
    }

    /// Returns the rows with both bits, the first alone, the second alone, and neither.
    fn table(&self, i: usize, j: usize) -> [u64; 4] {
        let [both, first, second] =
            [(i, j), (i, i), (j, j)].map(|(i, j)| self.both[triangle(i) + j]);
        let neither = (self.rows + both).saturating_sub(first + second);
        [both, first.saturating_sub(both), second.saturating_sub(both), neither]
    }
}

/// Returns the squared z of two odds ratios (Woolf 1955), and the change of the correlation.
fn compare_tables(tables: [[u64; 4]; 2]) -> Option<(f64, f64)> {
    let has_margins =
        |[a, b, c, d]: &[u64; 4]| [a + b, c + d, a + c, b + d].iter().all(|sum| *sum >= 10);
    // A combination that hardly occurs in either sample gives no odds ratio.
    let is_defined = (0..4).all(|cell| tables[0][cell] + tables[1][cell] >= 10);
    if !is_defined || !tables.iter().all(has_margins) {
        return None;
    }
    let tables = tables.map(|table| table.map(|count| count as f64 + 0.5));
    let ratios = tables.map(|[a, b, c, d]| (a * d / (b * c)).ln());
    let variance: f64 = tables.as_flattened().iter().map(|count| 1.0 / count).sum();
    let phi =
        tables.map(|[a, b, c, d]| (a * d - b * c) / ((a + b) * (c + d) * (a + c) * (b + d)).sqrt());
    Some(((ratios[0] - ratios[1]).powi(2) / variance, (phi[0] - phi[1]).abs()))
}

impl Dependence {
    pub fn is_valid(&self) -> bool {
        self.splits.len() <= SPLITS_MAX && self.counts.fits(&PairCounts::new(&self.splits))
    }

    /// Tests all pairs with Bonferroni's correction. The bins show how often two bits agree.
    pub fn compare(
        &self,
        current: &PairCounts,
        columns: &[&str],
        skipped: &[String],
    ) -> Option<FeatureDrift> {
        let name = |split: usize| columns.get(self.splits[split].column).unwrap_or(&"?");
        let is_tested = |split: usize| skipped.iter().all(|column| column != name(split));

        let tables = |i, j| [self.counts.table(i, j), current.table(i, j)];
        let pairs = (0..self.splits.len()).flat_map(|i| (0..i).map(move |j| (i, j)));
        let pairs = pairs.filter(|(i, j)| is_tested(*i) && is_tested(*j));
        let mut tests: Vec<_> =
            pairs.filter_map(|(i, j)| Some((compare_tables(tables(i, j))?, i, j))).collect();
        tests.sort_by(|a, b| b.0.0.total_cmp(&a.0.0));
        let (statistic, change) = tests.first()?.0;
        let bins = tests.iter().take(5).map(|&(_, i, j)| {
            let [reference, current] = tables(i, j).map(|[a, b, c, d]| share(a + d, a + b + c + d));
            Bin { label: format!("{} ~ {}", name(j), name(i)), reference, current }
        });
        Some(FeatureDrift {
            name: "dependence".to_owned(),
            kind: FeatureKind::Dependence,
            n_reference: self.counts.rows,
            n_current: current.rows,
            p_value: Some((chi_square_tail(statistic, 1) * tests.len() as f64).min(1.0)),
            effect: change / 2.0 / EFFECT_FLOOR,
            distance: change / 2.0,
            bins: bins.collect(),
            ..FeatureDrift::default()
        })
    }
}
