//! Mergeable summaries of more than one value: words, embeddings, pairs of columns, whole rows.

mod dependence;
mod duplicates;
mod embedding;
mod words;

pub use dependence::{Dependence, PairCounts, SPLITS_MAX, Split};
pub use duplicates::{RowSample, duplicate_share, row_hash};
pub use embedding::EmbeddingSums;
pub use words::{WordCounts, Words};
