//! The share of rows that repeat an earlier row.

use std::collections::BTreeMap;
use std::hash::Hasher;

use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;
use verdict_config::model::ModelValue;

use crate::error::{COUNT_MAX, total};
use crate::measures::share;

const HASHES_MAX: usize = 256;

/// Returns a hash of cells that is equal on all nodes.
pub fn row_hash<'a>(row: impl IntoIterator<Item = &'a ModelValue>) -> u64 {
    let mut hasher = SipHasher13::new();
    for cell in row {
        match cell {
            ModelValue::Missing => {}
            ModelValue::Text(text) => hasher.write(text.as_bytes()),
            ModelValue::Number(number) => hasher.write(&number.to_le_bytes()),
        }
        hasher.write_u8(0xff);
    }
    hasher.finish()
}

/// Returns the exact share, from the hash of each row.
pub fn duplicate_share(mut hashes: Vec<u64>) -> f64 {
    let rows = hashes.len() as u64;
    hashes.sort_unstable();
    hashes.dedup();
    share(rows - hashes.len() as u64, rows)
}

/// The smallest row hashes with their counts: a mergeable, uniform sample of the distinct rows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<(u64, u64)>", into = "Vec<(u64, u64)>")]
pub struct RowSample(BTreeMap<u64, u64>);

impl From<Vec<(u64, u64)>> for RowSample {
    fn from(pairs: Vec<(u64, u64)>) -> Self {
        let mut sample = Self::default();
        pairs.into_iter().for_each(|(hash, count)| sample.add(hash, count));
        sample
    }
}

impl From<RowSample> for Vec<(u64, u64)> {
    fn from(sample: RowSample) -> Self {
        sample.0.into_iter().collect()
    }
}

impl RowSample {
    pub const BYTES_MAX: usize = 48 * HASHES_MAX;

    pub fn add(&mut self, hash: u64, count: u64) {
        if self.0.len() == HASHES_MAX && self.0.last_key_value().is_some_and(|last| hash > *last.0)
        {
            return;
        }
        let sum = self.0.entry(hash).or_default();
        *sum = sum.saturating_add(count).clamp(1, COUNT_MAX);
        if self.0.len() > HASHES_MAX {
            self.0.pop_last();
        }
    }

    pub fn merge(&mut self, other: &Self) {
        other.0.iter().for_each(|(hash, count)| self.add(*hash, *count));
    }

    /// Estimates the share among `rows` rows. It is exact below 256 distinct rows.
    pub fn duplicate_share(&self, rows: u64) -> f64 {
        let sampled = total(self.0.values());
        let in_sample = share(sampled - self.0.len() as u64, sampled);
        let Some(largest) = self.0.keys().nth(HASHES_MAX - 1) else { return in_sample };
        // One very frequent row misleads the sample. The number of distinct rows (Bar-Yossef and
        // others 2002, with a standard error of 6 percent) limits that error on both sides.
        let distinct = HASHES_MAX as f64 / share(*largest, u64::MAX) / rows.max(1) as f64;
        in_sample.min(1.0 - 0.95 * distinct).max(1.0 - 1.25 * distinct).max(0.0)
    }
}
