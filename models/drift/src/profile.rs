//! The description of reference rows. It holds counts and quantiles, never a row.
//!
//! The format extends the `reference_profile` of older model folders, so these stay readable.

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use verdict_config::model::{
    ColumnKind, ModelColumn, ModelManifest, ModelRow, ModelScores, ModelValue,
};
use verdict_stats::sketch::{CategoryReference, ReferenceBins};

use crate::cells::{Cell, Census, OUTPUTS, OutputReader, text};
use crate::error::{COUNT_MAX, total};
use crate::measures::share;
use crate::signals::{self, Dependence, EmbeddingSums, PairCounts, SPLITS_MAX, Split, Words};
use crate::{Baseline, Distribution, DriftError};

/// The most categories or bins of a column.
const BINS_MAX: usize = 50;

/// The distributions of reference rows.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Profile {
    /// Number of rows.
    pub rows: u64,
    /// The input columns.
    pub columns: IndexMap<String, ColumnProfile>,
    /// The rows of each label.
    #[serde(default)]
    pub labels: IndexMap<String, u64>,
    /// The model's `score`, `prediction` and `ood_distance`.
    #[serde(default, skip_serializing_if = "IndexMap::is_empty")]
    pub outputs: IndexMap<String, ColumnProfile>,
    /// The performance on rows that the model has not learnt from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub baseline: Option<Baseline>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) embedding: Option<EmbeddingSums>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) dependence: Option<Dependence>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) duplicate_share: Option<f64>,
}

/// The distribution of one column.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ColumnProfile {
    /// The bins of a number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub number: Option<ReferenceBins>,
    /// The bins of a text's length.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text_characters: Option<ReferenceBins>,
    /// The most frequent categories.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub category: Option<CategoryReference>,
    /// The rows without a category. Bins have their own count.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missing: Option<u64>,
    /// The typical number, which explanations of imported models use.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub median: Option<f64>,
    /// The quantiles of a number or a length.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub distribution: Option<Distribution>,
    /// Whether the bins were counted from a sketch.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub sketched: bool,
    /// The column's share of the model's explanations, 0 to 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub importance: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) words: Option<Words>,
}

impl Profile {
    /// Describes the inputs of rows.
    #[must_use]
    pub fn of_rows(columns: &[ModelColumn], rows: &[ModelRow]) -> Self {
        let mut profile = Self { rows: rows.len() as u64, ..Self::default() };
        for (at, column) in columns.iter().enumerate() {
            let census = rows.iter().map(|row| Cell::read(column.kind, row.get(at))).collect();
            let mut described = ColumnProfile::new(column.kind, &census, columns.len());
            let texts = rows.iter().filter_map(|row| text(row.get(at)?));
            described.words = (column.kind == ColumnKind::Text).then(|| Words::of_texts(texts));
            profile.columns.insert(column.name.clone(), described);
        }
        let splits = profile.splits(columns);
        let mut counts = PairCounts::new(&splits);
        rows.iter().for_each(|row| counts.observe(&splits, row));
        profile.dependence = (splits.len() > 1).then_some(Dependence { splits, counts });
        let hashes = rows.iter().map(signals::row_hash).collect();
        Self { duplicate_share: Some(signals::duplicate_share(hashes)), ..profile }
    }

    /// Describes the outputs of a model.
    pub fn set_outputs(&mut self, manifest: &ModelManifest, outputs: &[ModelScores]) {
        let reader = OutputReader::new(manifest);
        for (at, (name, kind)) in OUTPUTS.into_iter().enumerate() {
            let census: Census<'_> =
                outputs.iter().map(|output| reader.cells(output)[at]).collect();
            if census.missing < outputs.len() as u64 {
                self.outputs.insert(name.to_owned(), ColumnProfile::new(kind, &census, 1));
            }
        }
    }

    /// Describes embeddings of equal width.
    pub fn set_embeddings(&mut self, vectors: &[Vec<f32>]) {
        self.embedding = Some(EmbeddingSums::of_vectors(vectors)).filter(|sums| sums.rows > 0);
    }

    /// Sets the importances from weights in any unit. A column without a weight gets 0.
    pub fn set_importances(&mut self, weights: &[(String, f64)]) {
        for (name, column) in &mut self.columns {
            column.importance = importance(weights, name);
        }
    }

    /// Reads and checks an untrusted profile.
    ///
    /// # Errors
    /// [`DriftError::Profile`] with the first invalid part.
    pub fn from_json(json: &Json) -> Result<Self, DriftError> {
        let profile =
            Self::deserialize(json).map_err(|error| DriftError::Profile(error.to_string()))?;
        let columns = profile.columns.iter().chain(&profile.outputs);
        let parts = columns.map(|(name, column)| (name.as_str(), column.is_valid())).chain([
            ("rows", profile.rows <= COUNT_MAX),
            ("labels", total(profile.labels.values()) <= COUNT_MAX),
            ("baseline", profile.baseline.is_none_or(is_valid_baseline)),
            ("embedding", profile.embedding.iter().all(EmbeddingSums::is_valid)),
            ("dependence", profile.dependence.iter().all(Dependence::is_valid)),
            ("duplicate_share", is_share(profile.duplicate_share)),
        ]);
        let invalid = parts.into_iter().find(|part| !part.1);
        match invalid {
            Some((name, _)) => Err(DriftError::Profile(format!("{name:?} has impossible values"))),
            None => Ok(profile),
        }
    }

    /// Returns the form in manifests and in the catalogue.
    #[must_use]
    pub fn to_json(&self) -> Json {
        serde_json::to_value(self).unwrap_or_default()
    }

    /// Returns the splits of the first columns that have two parts of at least a tenth.
    pub(crate) fn splits(&self, columns: &[ModelColumn]) -> Vec<Split> {
        let split = |(column, described): (usize, &ModelColumn)| {
            let profile = self.columns.get(&described.name)?;
            let edges = profile.number.iter().flat_map(|bins| {
                let above = |at: usize| total(bins.counts.iter().skip(at + 1));
                bins.edges
                    .iter()
                    .enumerate()
                    .map(move |(at, edge)| (ModelValue::Number(*edge), above(at)))
            });
            let commonest = profile.category.as_ref().and_then(|it| it.categories.first().cloned());
            let candidates =
                edges.chain(commonest.map(|(name, rows)| (ModelValue::Text(name), rows)));
            let (at, rows) = candidates.min_by_key(|(_, rows)| rows.abs_diff(self.rows / 2))?;
            (0.1..=0.9).contains(&share(rows, self.rows)).then_some(Split { column, at })
        };
        columns.iter().enumerate().filter_map(split).take(SPLITS_MAX).collect()
    }
}

/// Returns a column's share of the weights, or `None` if they have no positive sum.
pub fn importance(weights: &[(String, f64)], column: &str) -> Option<f64> {
    let sum: f64 = weights.iter().map(|weight| weight.1.abs()).sum();
    let own = weights.iter().find(|weight| weight.0 == column).map_or(0.0, |it| it.1.abs());
    sum.is_normal().then(|| own / sum)
}

fn is_share(value: Option<f64>) -> bool {
    value.is_none_or(|share| (0.0..=1.0).contains(&share))
}

pub fn is_valid_baseline(baseline: Baseline) -> bool {
    let Baseline { rows, accuracy, macro_f1, auc, average_precision, brier } = baseline;
    let shares = [accuracy, macro_f1, auc, average_precision, brier.map(|brier| brier / 2.0)];
    (1..=COUNT_MAX).contains(&rows) && shares.into_iter().all(is_share)
}

impl ColumnProfile {
    /// Describes one of `columns` columns. Wide tables get fewer quantiles, to keep manifests small.
    pub(crate) fn new(kind: ColumnKind, census: &Census<'_>, columns: usize) -> Self {
        let missing = census.missing + census.wrong_type;
        if kind == ColumnKind::Category {
            let mut counts: Vec<_> = census.categories.iter().collect();
            counts.sort_by_key(|category| std::cmp::Reverse(category.1));
            let other = total(counts.iter().skip(BINS_MAX).map(|category| category.1));
            let listed = counts.into_iter().take(BINS_MAX);
            let categories = listed.map(|(name, rows)| ((*name).to_owned(), *rows)).collect();
            let category = Some(CategoryReference { categories, other });
            return Self { category, missing: Some(missing), ..Self::default() };
        }
        let numbers = census.numbers.as_ref();
        let empty = || ReferenceBins::from_values(&[], 1);
        let bins =
            Some(ReferenceBins { missing, ..numbers.map_or_else(empty, Distribution::deciles) });
        let groups = (4_096 / columns.max(1) as u64).clamp(8, 64);
        let shared = Self {
            distribution: numbers.map(|numbers| numbers.compressed(groups)),
            sketched: numbers.is_some_and(|numbers| numbers.rank_error() > 0.0),
            ..Self::default()
        };
        if kind == ColumnKind::Text {
            return Self { text_characters: bins, ..shared };
        }
        Self { number: bins, median: numbers.map(|it| it.at_rank(it.count() / 2)), ..shared }
    }

    pub(crate) fn bins(&self) -> Option<&ReferenceBins> {
        self.number.as_ref().or(self.text_characters.as_ref())
    }

    pub(crate) const fn kind(&self) -> Option<ColumnKind> {
        match (&self.number, &self.text_characters, &self.category) {
            (Some(_), None, None) => Some(ColumnKind::Number),
            (None, Some(_), None) => Some(ColumnKind::Text),
            (None, None, Some(_)) => Some(ColumnKind::Category),
            _ => None,
        }
    }

    fn is_valid(&self) -> bool {
        let has_valid_bins = self.bins().is_none_or(|bins| {
            bins.edges.len() < BINS_MAX
                && bins.counts.len() == bins.edges.len() + 1
                && bins.edges.is_sorted_by(|a, b| a < b)
                && total(&bins.counts).max(bins.missing) <= COUNT_MAX
        });
        let has_valid_categories = self.category.iter().all(|it| {
            let rows = total(it.categories.iter().map(|category| &category.1));
            it.categories.len() <= BINS_MAX && rows.max(it.other) <= COUNT_MAX
        });
        self.kind().is_some()
            && has_valid_bins
            && has_valid_categories
            && self.missing <= Some(COUNT_MAX)
            && is_share(self.importance)
            && self.distribution.iter().all(|it| it.steps().count() <= 1_024)
            && self.words.iter().all(Words::is_valid)
    }
}
