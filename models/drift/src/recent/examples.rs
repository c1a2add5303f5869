//! The decisions that show a problem of a text column.
//!
//! Monitoring stores only their IDs. The texts stay in the records, where permissions and erasure apply.

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::model::ModelValue;

use super::LiveRow;
use crate::reference::Series;
use crate::{FeatureKind, Reference};

const EXAMPLES_MAX: usize = 5;

/// The measures of one row.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RowNote {
    pub at: TimestampMs,
    decision: Option<String>,
    /// The highest score, or 1 without scores.
    confidence: f32,
    /// The text columns, by their position among the reference's series.
    texts: Vec<(usize, TextNote)>,
}

/// The measures of one cell of a text column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TextNote {
    Absent,
    Empty,
    Present {
        characters: usize,
        unknown_tenths: usize,
    },
    /// A sensitive text. No erasure would reach a length beside its decision's ID, so it has none.
    Hidden,
}

impl TextNote {
    fn new(series: &Series, value: Option<&ModelValue>) -> Self {
        let Some(ModelValue::Text(text)) = value else { return Self::Absent };
        if text.is_empty() {
            return Self::Empty;
        }
        if series.is_hidden {
            return Self::Hidden;
        }

        let words = series.profile.words.as_ref();
        let unknown_tenths = words.map_or(0, |words| words.unknown_tenths(text));
        Self::Present { characters: text.chars().count(), unknown_tenths }
    }
}

impl RowNote {
    /// Measures a row, if the model has a text column.
    pub fn new(reference: &Reference, row: &LiveRow<'_>) -> Option<Self> {
        let mut texts = Vec::new();
        for (position, (series, cell)) in reference.series.iter().zip(&reference.inputs).enumerate()
        {
            if series.role == FeatureKind::Text {
                texts.push((position, TextNote::new(series, row.values.get(*cell))));
            }
        }
        if texts.is_empty() {
            return None;
        }

        let scores = row.output.iter().flat_map(|output| &output.scores);
        let confidence = scores.copied().reduce(f32::max).unwrap_or(1.0);
        Some(Self { at: row.at, decision: row.decision.map(str::to_owned), confidence, texts })
    }
}

/// The notes of one text column.
pub struct ColumnNotes<'a>(Vec<(&'a RowNote, TextNote)>);

impl<'a> ColumnNotes<'a> {
    pub fn new(notes: &'a [RowNote], position: usize) -> Self {
        let cell = |note: &'a RowNote| {
            let (_, text) = note.texts.iter().find(|(column, _)| *column == position)?;
            Some((note, *text))
        };
        Self(notes.iter().rev().filter_map(cell).collect())
    }

    pub fn count(&self, wanted: TextNote) -> usize {
        self.0.iter().filter(|(_, text)| *text == wanted).count()
    }

    /// Returns the newest decisions with this kind of cell.
    pub fn equal_to(&self, wanted: TextNote) -> Vec<String> {
        self.highest(|_, text| (text == wanted).then_some(0.0))
    }

    /// Returns the decisions whose texts are nearest to a length, and not longer. Of hidden texts it
    /// returns the newest.
    pub fn not_longer_than(&self, limit: f64) -> Vec<String> {
        self.highest(|_, text| match text {
            TextNote::Present { characters, .. } => {
                Some(characters as f64).filter(|length| *length <= limit)
            }
            TextNote::Hidden => Some(0.0),
            _ => None,
        })
    }

    /// Returns the decisions with the most unknown words and the least confidence.
    pub fn least_familiar(&self) -> Vec<String> {
        self.highest(|note, text| match text {
            TextNote::Present { unknown_tenths, .. } => {
                Some(unknown_tenths as f64 / 10.0 - f64::from(note.confidence))
            }
            TextNote::Hidden => Some(-f64::from(note.confidence)),
            _ => None,
        })
    }

    fn highest(&self, rank: impl Fn(&RowNote, TextNote) -> Option<f64>) -> Vec<String> {
        let mut ranked: Vec<(f64, &String)> = (self.0.iter())
            .filter_map(|(note, text)| rank(note, *text).zip(note.decision.as_ref()))
            .collect();
        ranked.sort_by(|left, right| right.0.total_cmp(&left.0));
        ranked.into_iter().take(EXAMPLES_MAX).map(|(_, decision)| decision.clone()).collect()
    }
}
