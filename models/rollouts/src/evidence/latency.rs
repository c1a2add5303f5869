//! Histograms of latency by group of units.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::tally::{Groups, Sum};

/// The last bucket. It has all times above 12.6 seconds.
const BUCKET_LAST: u8 = 63;

/// Returns the longest time of a bucket: 256 µs for the first, then four buckets for each doubling.
pub(crate) fn bucket_end_us(bucket: u8) -> u64 {
    let bucket = bucket.min(BUCKET_LAST);
    (4 + u64::from(bucket % 4)) << (6 + bucket / 4)
}

/// The decisions of one arm by bucket of latency, then by group.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Latencies(BTreeMap<u8, Groups>);

impl Latencies {
    pub(super) fn add(&mut self, latency_us: u64, group: u8, count: i64) {
        let bucket = (0..BUCKET_LAST).find(|&bucket| latency_us <= bucket_end_us(bucket));
        let bucket = bucket.unwrap_or(BUCKET_LAST);
        let groups = self.0.entry(bucket).or_default();
        groups.add(group, Sum { count, sum: 0 });
        if groups.is_empty() {
            self.0.remove(&bucket);
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        for (bucket, groups) in &other.0 {
            self.0.entry(*bucket).or_default().merge(groups);
        }
    }

    /// Returns the buckets that have decisions, the fastest first.
    pub(crate) fn buckets(&self) -> impl Iterator<Item = (u8, &Groups)> {
        self.0.iter().map(|(bucket, groups)| (*bucket, groups))
    }

    /// Counts all decisions, and sums those whose whole bucket is slower than the limit.
    pub(crate) fn slower_than(&self, limit_us: u64) -> Groups {
        let mut result = Groups::default();
        for (bucket, groups) in self.buckets() {
            let is_slower = bucket > 0 && bucket_end_us(bucket - 1) >= limit_us;
            for (group, Sum { count, .. }) in groups.iter() {
                result.add(group, Sum { count, sum: if is_slower { count } else { 0 } });
            }
        }
        result
    }
}
