//! Priority sampling, which bounds a set in one pass and without bias.
//!
//! A row's priority is a hash of its id times a cost. The sample keeps the lowest priorities, and each
//! row then stands for the inverse of its chance to stay. Positives cost least, and old approvals most.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::definition::{Outcome, SetQuery};
use verdict_config::time::DAY_MS;

use super::{RowKey, SetRow};

/// The cost of a positive. Other rows cost 1 more for each day, so their chance halves in two weeks.
const COST_MIN: u64 = 14;
/// Older rows cost no more, so that an old history keeps its share.
const AGE_DAYS_MAX: i64 = 120;
/// A silent approval costs this many times as much as a review, a decline or a reported negative.
const SILENT_APPROVAL_FACTOR: u64 = 8;
const DRAW_MAX: u64 = 1 << 32;

/// The limits beyond which no further row enters a set. With them, a journal skips most records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cutoffs {
    /// The time of the oldest row of a full set that keeps the newest rows.
    pub full_from: Option<TimestampMs>,
    /// The lowest priority that was dropped, for other rows and for positives.
    priorities: [u64; 2],
}

impl Cutoffs {
    /// Returns the limits of a set that samples nothing.
    #[must_use]
    pub const fn by_time(full_from: Option<TimestampMs>) -> Self {
        Self { full_from, priorities: [u64::MAX; 2] }
    }

    /// Returns whether a decision can be in the sample with any label.
    #[must_use]
    pub fn may_admit(self, decision: u128) -> bool {
        self.priorities.iter().any(|limit| draw(decision) * COST_MIN < *limit)
    }

    /// Returns whether a row can be in the sample. It needs no cells.
    #[must_use]
    pub fn admits(self, query: &SetQuery, row: &SetRow) -> bool {
        let is_class_label = query.classifier.is_some() && row.has_label();
        is_class_label || draw(row.decision) * cost(query, row) < self.limit(query, row)
    }

    /// Returns the number of decisions that a row of the final sample stands for.
    pub(super) fn traffic(self, query: &SetQuery, row: &SetRow) -> f64 {
        ((DRAW_MAX * cost(query, row)) as f64 / self.limit(query, row) as f64).max(1.0)
    }

    fn limit(self, query: &SetQuery, row: &SetRow) -> u64 {
        self.priorities[usize::from(row.is_positive(query))]
    }
}

/// Returns a number from 1 to [`DRAW_MAX`], by the finaliser of SplitMix64. Rebuilds need the same one.
const fn draw(decision: u128) -> u64 {
    let mut bits =
        (decision as u64) ^ ((decision >> 64) as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    (bits >> 32) + 1
}

fn cost(query: &SetQuery, row: &SetRow) -> u64 {
    if row.is_positive(query) {
        return COST_MIN;
    }

    let by_age = COST_MIN + (row.age_ms(query) / DAY_MS).clamp(0, AGE_DAYS_MAX).unsigned_abs();
    let is_approved = row.context.outcome == Outcome::Approve && !row.declined;
    if is_approved && row.is_silent() { by_age * SILENT_APPROVAL_FACTOR } else { by_age }
}

/// The keys of the sampled rows, by priority.
pub(super) struct Sample {
    size: usize,
    positives: BTreeSet<(u64, RowKey)>,
    others: BTreeSet<(u64, RowKey)>,
    pub cutoffs: Cutoffs,
}

impl Sample {
    pub const fn new(size: usize) -> Self {
        let cutoffs = Cutoffs::by_time(None);
        Self { size, positives: BTreeSet::new(), others: BTreeSet::new(), cutoffs }
    }

    /// Adds a row, and returns the one that must leave. That may be the new row.
    pub fn add(&mut self, query: &SetQuery, row: &SetRow) -> Option<RowKey> {
        if !self.cutoffs.admits(query, row) {
            return Some(row.order());
        }

        let class = if row.is_positive(query) { &mut self.positives } else { &mut self.others };
        class.insert((draw(row.decision) * cost(query, row), row.order()));
        if self.positives.len() + self.others.len() <= self.size {
            return None;
        }

        // Frequent positives must not crowd out the negatives.
        let is_crowded = self.positives.len() > self.others.len();
        let drops_positive = is_crowded || self.positives.last() > self.others.last();
        let class = if drops_positive { &mut self.positives } else { &mut self.others };
        let (priority, key) = class.pop_last()?;

        let [of_others, of_positives] = &mut self.cutoffs.priorities;
        *of_positives = priority.min(*of_positives);
        if !is_crowded {
            *of_others = priority.min(*of_others);
        }
        Some(key)
    }
}
