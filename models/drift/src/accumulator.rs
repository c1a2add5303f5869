//! The counts of live rows in one window. Counts merge exactly, and sketches within their error.

mod series;

use serde::{Deserialize, Serialize};
use verdict_config::model::{ModelScores, ModelValue};

use crate::cells::{Cell, text};
use crate::error::{COUNT_MAX, total};
use crate::signals::{Dependence, EmbeddingSums, PairCounts, RowSample, row_hash};
use crate::{DriftError, FeatureKind, Profile, Reference};
pub(crate) use series::SeriesCounts;

/// The fewest rows of a frozen window.
const FROZEN_ROWS_MIN: u64 = 100;

/// Counts of rows against one [`Reference`], in bounded memory.
///
/// A deserialised accumulator is untrusted: merge, compare or freeze it, which checks it first.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Accumulator {
    reference: u64,
    rows: u64,
    /// Rows with a value outside the reference's ranges or categories.
    pub(crate) outside: u64,
    pub(crate) series: Vec<SeriesCounts>,
    pub(crate) pairs: PairCounts,
    pub(crate) embedding: EmbeddingSums,
    pub(crate) sample: RowSample,
}

impl Accumulator {
    /// Creates empty counts. Every later call takes the same reference.
    #[must_use]
    pub fn new(reference: &Reference) -> Self {
        Self {
            reference: reference.id(),
            rows: 0,
            outside: 0,
            series: reference.series.iter().map(SeriesCounts::new).collect(),
            pairs: PairCounts::new(&reference.dependence.splits),
            embedding: EmbeddingSums::default(),
            sample: RowSample::default(),
        }
    }

    /// Returns a bound on the memory of an accumulator, for any number of rows.
    #[must_use]
    pub fn bytes_max(reference: &Reference) -> usize {
        let shared = PairCounts::BYTES_MAX + EmbeddingSums::BYTES_MAX + RowSample::BYTES_MAX;
        size_of::<Self>() + shared + reference.series.len() * SeriesCounts::BYTES_MAX
    }

    /// Returns the number of rows.
    #[must_use]
    pub const fn rows(&self) -> u64 {
        self.rows
    }

    /// Counts a row in the order of the model's columns, with the model's output if there is one.
    pub fn observe(
        &mut self,
        reference: &Reference,
        row: &[ModelValue],
        output: Option<&ModelScores>,
    ) {
        let mut all = self.series.iter_mut().zip(&reference.series);
        let mut is_outside = false;
        for (at, (counts, series)) in reference.inputs.iter().zip(&mut all) {
            is_outside |= counts.observe(series, Cell::read(series.kind, row.get(*at)))
                && !reference.temporal.contains(&series.name);
            if let (Some(words), Some(text)) = (&series.profile.words, row.get(*at).and_then(text))
            {
                words.observe(&mut counts.words, text);
            }
        }
        let outputs = output.into_iter().flat_map(|output| reference.reader.cells(output));
        for (cell, (counts, series)) in outputs.zip(all) {
            counts.observe(series, cell);
        }
        self.rows += 1;
        self.outside += u64::from(is_outside);
        self.pairs.observe(&reference.dependence.splits, row);
        self.sample.add(row_hash(row), 1);
    }

    /// Counts a true label, given by its position in the model's labels.
    pub fn observe_label(&mut self, reference: &Reference, label: usize) {
        if let Some((counts, series)) = self.series.last_mut().zip(reference.series.last()) {
            let name = reference.reader.labels.get(label);
            counts.observe(series, name.map_or(Cell::WrongType, |name| Cell::Category(name)));
        }
    }

    /// Counts an embedding.
    pub fn observe_embedding(&mut self, vector: &[f32]) {
        self.embedding.observe(vector);
    }

    /// Adds the counts of another node or window.
    ///
    /// # Errors
    /// [`DriftError::OtherReference`] or [`DriftError::Corrupted`]. Nothing changes then.
    pub fn merge(&mut self, other: &Self) -> Result<(), DriftError> {
        other.check(self)?;
        self.check(other)?;
        self.rows += other.rows;
        self.outside += other.outside;
        self.series.iter_mut().zip(&other.series).for_each(|(own, other)| own.merge(other));
        self.pairs.merge(&other.pairs);
        self.embedding.merge(&other.embedding);
        self.sample.merge(&other.sample);
        Ok(())
    }

    /// Checks that the counts are within their limits and have the shape of others.
    pub(crate) fn check(&self, shape: &Self) -> Result<(), DriftError> {
        if self.reference != shape.reference {
            return Err(DriftError::OtherReference);
        }
        let fits = (self.outside..=COUNT_MAX).contains(&self.rows)
            && self.series.len() == shape.series.len()
            && self.series.iter().zip(&shape.series).all(|(own, shape)| own.fits(shape))
            && self.pairs.fits(&shape.pairs)
            && self.embedding.is_valid();
        if fits { Ok(()) } else { Err(DriftError::Corrupted) }
    }

    /// Returns a profile of the counted rows, without a baseline. It keeps the vocabularies and
    /// importances of the old reference.
    ///
    /// # Errors
    /// [`DriftError::TooFewRows`] below 100 rows, and those of [`Self::merge`].
    pub fn freeze(&self, reference: &Reference) -> Result<Profile, DriftError> {
        self.check(&Self::new(reference))?;
        if self.rows < FROZEN_ROWS_MIN {
            return Err(DriftError::TooFewRows(self.rows, FROZEN_ROWS_MIN));
        }
        let splits = reference.dependence.splits.clone();
        let mut profile = Profile {
            rows: self.rows,
            embedding: (self.embedding.rows > 0).then(|| self.embedding.clone()),
            dependence: (splits.len() > 1)
                .then(|| Dependence { splits, counts: self.pairs.clone() }),
            duplicate_share: Some(self.sample.duplicate_share(self.rows)),
            ..Profile::default()
        };
        for (counts, series) in self.series.iter().zip(&reference.series) {
            let (name, frozen) =
                (series.name.clone(), counts.freeze(series, reference.inputs.len()));
            let has_rows = total(&counts.bins) >= FROZEN_ROWS_MIN;
            if series.role.is_input() {
                profile.columns.insert(name, frozen);
            } else if has_rows && series.role == FeatureKind::Output {
                profile.outputs.insert(name, frozen);
            } else if has_rows {
                let labels = counts.categories(series).into_iter();
                profile.labels = labels.map(|(name, rows)| (name.to_owned(), rows)).collect();
                // Labels have no bin for all others, so an incomplete list would be wrong.
                if total(profile.labels.values()) != total(&counts.bins) {
                    profile.labels.clear();
                }
            }
        }
        Ok(profile)
    }
}
