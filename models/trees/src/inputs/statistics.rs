//! CatBoost's statistics of categories, which it calls CTRs (Prokhorenkova and others 2018).
//!
//! A key combines categories and the results of tests. A table holds counts of the training rows for
//! the hash of each key. A feature is a smoothed ratio of these counts, computed in 32 bits.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::error::{TreeError, ensure};
use crate::forest::Test;

/// Factor with which CatBoost combines the parts of a key.
const HASH_FACTOR: u64 = 0x4906_ba49_4954_cb65;

/// Widens the hash of a category as a signed number, as CatBoost does.
fn widen(hash: u32) -> u64 {
    i64::from(hash.cast_signed()).cast_unsigned()
}

const fn combine(hash: u64, part: u64) -> u64 {
    hash.wrapping_add(part.wrapping_mul(HASH_FACTOR)).wrapping_mul(HASH_FACTOR)
}

/// Returns the hash of a key whose only part is a category.
pub(super) fn key_of_category(hash: u32) -> u64 {
    combine(0, widen(hash))
}

/// Part of a key.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum KeyPart {
    Category { column: usize },
    Above { column: usize, threshold: f64, missing_left: bool },
    Equal { column: usize, hash: u32 },
}

impl KeyPart {
    pub(crate) fn column(self) -> usize {
        let (Self::Category { column } | Self::Above { column, .. } | Self::Equal { column, .. }) =
            self;
        column
    }

    fn value(self, row: &[f64]) -> u64 {
        let cell = row[self.column()];
        match self {
            Self::Category { .. } => widen(cell as u32),
            Self::Above { threshold, missing_left, .. } => {
                u64::from(!Test::AtMost(threshold).goes_left(cell, missing_left))
            }
            Self::Equal { hash, .. } => u64::from(cell as u32 == hash),
        }
    }
}

/// The feature `((part + part_prior) / (whole + whole_prior) + shift) * scale`, where `part` and
/// `whole` are sums over some counts of a key.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Ratio {
    pub part: Range<usize>,
    pub whole: Range<usize>,
    pub part_prior: f32,
    pub whole_prior: f32,
    pub shift: f32,
    pub scale: f32,
}

/// Counts of training rows by key, and the features that come from them.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Statistics {
    pub(crate) key: Vec<KeyPart>,
    /// Hashes of the known keys, rising.
    pub(crate) hashes: Vec<u64>,
    /// `[hashes, width]`.
    pub(crate) counts: Vec<f32>,
    pub(crate) width: usize,
    pub(crate) features: Vec<Ratio>,
}

impl Statistics {
    pub(super) fn check(&self, columns: usize) -> Result<(), TreeError> {
        let fits = |range: &Range<usize>| range.start <= range.end && range.end <= self.width;
        ensure!(
            !self.key.is_empty()
                && self.key.iter().all(|part| part.column() < columns)
                && self.width <= usize::from(u16::MAX)
                && self.counts.len() == self.hashes.len() * self.width
                && self.hashes.is_sorted()
                && self.features.iter().all(|ratio| fits(&ratio.part) && fits(&ratio.whole)),
            "the statistics of a category are corrupted"
        );
        Ok(())
    }

    pub(super) fn append(&self, row: &mut Vec<f64>) {
        let hash = self.key.iter().map(|part| part.value(row)).fold(0, combine);
        let counts = self.hashes.binary_search(&hash).map(|key| &self.counts[key * self.width..]);
        let sum = |range: &Range<usize>| -> f32 {
            counts.map_or(0.0, |counts| counts[range.clone()].iter().sum())
        };
        row.extend(self.features.iter().map(|ratio| {
            let part = sum(&ratio.part) + ratio.part_prior;
            let whole = sum(&ratio.whole) + ratio.whole_prior;
            f64::from((part / whole + ratio.shift) * ratio.scale)
        }));
    }
}
