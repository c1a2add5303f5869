//! The rows of a training set, and their selection and weights.
//!
//! A node and a replay of the learning loop both turn each decision into an [`Observed`], and pass
//! its row through one [`Selection`].

mod context;
mod left_out;
mod new_classes;
mod observed;
mod sample;
mod selection;
#[cfg(test)]
mod tests;
mod weights;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use verdict_config::TimestampMs;
use verdict_config::kinds::definition::{SetManifest, SetQuery};
use verdict_config::model::ModelRow;

pub use context::{MoneyField, Provenance, RowContext};
pub use left_out::LeftOut;
pub use new_classes::{NEW_CLASS_UNITS_MIN, can_name_class};
pub use observed::{Observed, build};
pub use sample::Cutoffs;
pub use selection::{Candidate, Selection};

/// The order of rows: time, then id.
pub type RowKey = (TimestampMs, u128);

/// One decision.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SetRow {
    /// The id of the decision.
    pub decision: u128,
    /// The keyed hash of the unit, equal on all nodes.
    pub unit: Option<u128>,
    /// The time of the decision.
    pub at: TimestampMs,
    /// One cell for each column of the query.
    pub cells: ModelRow,
    /// The true label, as the model names it. It is empty in [`TrainingSet::unlabelled`].
    pub label: String,
    /// The arrival of the outcome that decided the label, else the maturity or the set's earlier time.
    pub labelled_at: TimestampMs,
    /// The key that sent this outcome.
    pub key: Option<String>,
    /// The source that this outcome names.
    pub source: Option<String>,
    /// The weight in a fit: above 1 in a control group or a sample, and below 1 for a young negative.
    pub weight: f64,
    /// Whether the flow declined, or would have without the control group.
    pub declined: bool,
    /// Whether a window, or a field that the flow got later, was filled in afterwards.
    pub backfilled: bool,
    /// The rest of the decision. Released pages, files and hashes have rows without it, so an
    /// encoder writes it separately.
    #[serde(skip)]
    pub context: RowContext,
}

impl SetRow {
    /// Returns the row's position in a set.
    #[must_use]
    pub const fn order(&self) -> RowKey {
        (self.at, self.decision)
    }

    /// Returns whether the row has a label.
    #[must_use]
    pub const fn has_label(&self) -> bool {
        !self.label.is_empty()
    }

    /// Returns whether no outcome and no reviewer gave a label. It needs the row's context.
    #[must_use]
    pub const fn is_silent(&self) -> bool {
        self.context.reports.label.is_none() && self.context.reports.resolution.is_none()
    }

    /// Returns whether the row is in the control group. Without a context, its weight shows that.
    #[must_use]
    pub fn is_control(&self) -> bool {
        self.context.is_control || self.weight > self.context.traffic
    }

    /// Returns whether the response declined or blocked.
    fn is_refused(&self) -> bool {
        self.declined && !self.is_control()
    }

    fn is_positive(&self, query: &SetQuery) -> bool {
        query.label.as_ref().is_some_and(|label| label.positive.as_ref() == Some(&self.label))
    }

    const fn age_ms(&self, query: &SetQuery) -> i64 {
        query.as_of.0.saturating_sub(self.at.0)
    }

    fn is_young(&self, query: &SetQuery) -> bool {
        // The journals then give only those young rows that have a code.
        let is_final = query.label.as_ref().is_some_and(|label| label.codes_are_final);
        !is_final && query.classifier.is_none() && self.age_ms(query) < query.mature_after_ms()
    }
}

/// A training set in memory.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TrainingSet {
    /// The description.
    pub manifest: SetManifest,
    /// The rows with a label, by time and id.
    pub rows: Vec<SetRow>,
    /// The rest of the traffic in the same order, such as declines. It needs a query with `stage`
    /// or `classifier`.
    pub unlabelled: Vec<SetRow>,
}

impl TrainingSet {
    /// Returns whether a reviewer's code has given a row at once, as for a model from titles.
    #[must_use]
    pub fn has_final_codes(&self) -> bool {
        self.manifest.query.label.as_ref().is_some_and(|label| label.codes_are_final)
    }

    /// Returns whether the set is for the classifier of a flow.
    #[must_use]
    pub const fn is_for_classifier(&self) -> bool {
        self.manifest.query.classifier.is_some()
    }

    /// Returns the rows with a label, and then the others.
    pub fn all_rows(&self) -> impl Iterator<Item = &SetRow> {
        self.rows.iter().chain(&self.unlabelled)
    }

    /// Returns the rows with and without a label, by time and id.
    #[must_use]
    pub fn traffic(&self) -> Vec<&SetRow> {
        let mut rows: Vec<_> = self.all_rows().collect();
        rows.sort_by_key(|row| row.order());
        rows
    }

    /// Appends a decoded row to the list that it belongs to.
    pub fn push(&mut self, row: SetRow) {
        if row.has_label() { self.rows.push(row) } else { self.unlabelled.push(row) }
    }

    /// Returns the SHA-256 of the rows in their order, each in bincode, as 64 hex digits.
    #[must_use]
    pub fn content_hash(&self) -> String {
        let config = bincode::config::standard();
        let mut hasher = Sha256::new();

        // bincode can encode every row.
        for row in self.all_rows() {
            hasher.update(bincode::serde::encode_to_vec(row, config).unwrap_or_default());
            if self.manifest.query.stage.is_some() {
                hasher
                    .update(bincode::serde::encode_to_vec(row.context, config).unwrap_or_default());
            }
            if self.is_for_classifier() {
                let provenance = bincode::serde::encode_to_vec(row.context.provenance, config);
                hasher.update(provenance.unwrap_or_default());
            }
        }
        hex::encode(hasher.finalize())
    }
}
