//! The requests that a fold has put into buckets, until the nodes have told each other of them.
//!
//! The newest few stay for a day, so that a late retry is marked.

use serde::{Deserialize, Serialize};
use verdict_config::time::DAY_MS;

use super::Source;

/// The time within which entries with one request id are attempts of one request. The journal takes a
/// later double out by itself.
pub(super) const ATTEMPTS_MS: u64 = 60_000;
const KEPT_MS: i64 = 1_000;
const KEPT_MAX: usize = 2_048;
/// The requests that stay for a day. Few cards have more in that time.
const NEWEST_KEPT: usize = 16;

#[derive(Debug, Serialize, Deserialize)]
struct Attempt {
    request: u64,
    id: u64,
    /// A time by which its node had recorded it.
    recorded_ms: i64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Attempts {
    /// In the order of the requests.
    kept: Vec<Attempt>,
    /// The buckets have further requests, which were recorded by this time.
    pub forgotten_ms: Option<i64>,
}

impl Attempts {
    /// Returns the id of another attempt of the same request.
    pub fn other(&self, source: &Source) -> Option<u64> {
        let index = self.kept.binary_search_by_key(&source.request?, |it| it.request).ok()?;
        let Attempt { id, recorded_ms, .. } = self.kept[index];
        (id != source.id && recorded_ms.abs_diff(source.received_ms) <= ATTEMPTS_MS).then_some(id)
    }

    /// Notes an entry that has reached the buckets.
    pub fn add(&mut self, source: &Source, now_ms: i64) {
        if source.takes_out {
            return self.kept.retain(|it| it.id != source.id);
        }
        let Some(request) = source.request else { return };
        let recorded_ms = now_ms.min(source.received_ms.saturating_add_unsigned(ATTEMPTS_MS));
        let index = self.kept.partition_point(|it| it.request < request);
        self.kept.insert(index, Attempt { request, id: source.id, recorded_ms });
    }

    /// Returns whether the buckets have this request, from any time.
    pub fn has(&self, request: u64) -> bool {
        self.kept.binary_search_by_key(&request, |it| it.request).is_ok()
    }

    /// Keeps only the newest.
    pub fn forget(&mut self, now_ms: i64) {
        let mut times: Vec<i64> = self.kept.iter().map(|it| it.recorded_ms).collect();
        times.sort_unstable();

        let older_than = |age_ms: i64| times.partition_point(|at_ms| *at_ms <= now_ms - age_ms);
        let old = older_than(KEPT_MS).min(times.len().saturating_sub(NEWEST_KEPT));
        let surplus = times.len().saturating_sub(KEPT_MAX);
        let until_ms = times[..old.max(older_than(DAY_MS)).max(surplus)].last().copied();

        self.kept.retain(|it| Some(it.recorded_ms) > until_ms);
        self.forgotten_ms = self.forgotten_ms.max(until_ms);
    }
}
