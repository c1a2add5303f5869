//! Counts of the decisions that a search finds, by time, outcome and label.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use verdict_config::definition::{LabelValue, Outcome};
use verdict_journal::{Distinctions, Match};

use super::labels::{Labels, limit_exceeded};
use super::{LeftOut, Search};
use crate::core::RuntimeCore;
use crate::error::RuntimeError;

/// The most intervals with decisions.
pub const BUCKETS_MAX: usize = 10_000;
/// The most rules with counts.
const RULES_MAX: usize = 20_000;
/// The labels in the order of a [`Bucket`]. `None` is unknown.
pub const LABELS: [Option<LabelValue>; 3] =
    [Some(LabelValue::Positive), Some(LabelValue::Negative), None];
/// A scan pauses after this time, below the timeout of a request between nodes.
const SCAN_TIME: Duration = Duration::from_secs(1);

/// Decisions, and their money in parts of [`verdict_journal::AMOUNT_SCALE`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    /// The decisions.
    pub count: u64,
    /// The money.
    pub amount: i128,
}

impl Tally {
    /// Adds another tally.
    pub const fn add(&mut self, other: Self) {
        self.count = self.count.saturating_add(other.count);
        self.amount = self.amount.saturating_add(other.amount);
    }
}

/// The tallies of one interval, by [`Outcome::ALL`] and then by [`LABELS`].
pub type Bucket = [[Tally; 3]; 5];
const _: () = assert!(Outcome::ALL.len() == 5);

/// The counts of some segments.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Counts {
    /// The intervals with decisions, by their start in milliseconds since the epoch.
    pub buckets: BTreeMap<i64, Bucket>,
    /// The decisions in which each rule matched, by [`LABELS`].
    pub rules: BTreeMap<String, [Tally; 3]>,
    /// What was not searched.
    pub left_out: LeftOut,
    /// The `end` of the next call, if segments are left.
    pub next: Option<u64>,
}

impl Counts {
    /// Adds the counts of other segments.
    ///
    /// # Errors
    /// There are more than [`BUCKETS_MAX`] intervals.
    pub fn add(&mut self, other: Self) -> Result<(), RuntimeError> {
        self.left_out.add(other.left_out);
        other.buckets.iter().for_each(|(start, bucket)| self.add_bucket(*start, bucket));
        for (rule, tallies) in other.rules {
            let sums = self.rules.entry(rule).or_default().iter_mut();
            sums.zip(tallies).for_each(|(sum, tally)| sum.add(tally));
        }
        self.check_size()
    }

    fn add_bucket(&mut self, start: i64, bucket: &Bucket) {
        if self.buckets.len() <= BUCKETS_MAX {
            let sums = self.buckets.entry(start).or_default().iter_mut().flatten();
            sums.zip(bucket.iter().flatten()).for_each(|(sum, tally)| sum.add(*tally));
        }
    }

    fn check_size(&self) -> Result<(), RuntimeError> {
        if self.rules.len() > RULES_MAX {
            return Err(limit_exceeded(format!("more than {RULES_MAX} rules matched: set flow")));
        }
        if self.buckets.len() <= BUCKETS_MAX {
            return Ok(());
        }
        Err(limit_exceeded(format!(
            "more than {BUCKETS_MAX} intervals have decisions: raise interval, or set since"
        )))
    }
}

/// Counts the matches in the segments below `end`. Blocking.
pub(super) fn count(
    core: &RuntimeCore,
    search: &Search,
    interval_ms: i64,
    end: u64,
) -> Result<Counts, RuntimeError> {
    let (interval_ms, deadline) = (interval_ms.max(1), Instant::now() + SCAN_TIME);
    let labels = Labels::gather(core, &search.query)?;
    // Each call reads the outcomes again, so the scan gets some time after them.
    let deadline = deadline.max(Instant::now() + SCAN_TIME / 2);
    // Neighbours share their interval, so most rows need no lookup of it.
    let (mut counts, mut current) = (Counts::default(), None::<(i64, Bucket)>);
    let mut visit = |found: &Match<'_>, count| {
        let label = labels.of(found);
        if search.label.is_some_and(|wanted| wanted != label) {
            return;
        }
        let has_ended = |start: i64| !(0..interval_ms).contains(&found.at_ms.saturating_sub(start));
        if let Some((start, bucket)) = current.take_if(|(start, _)| has_ended(*start)) {
            counts.add_bucket(start, &bucket);
        }
        let (_, bucket) = current.get_or_insert_with(|| {
            (found.at_ms.saturating_sub(found.at_ms.rem_euclid(interval_ms)), Bucket::default())
        });
        let outcome = Outcome::ALL.iter().position(|it| *it == found.outcome).unwrap_or(0);
        let label = LABELS.iter().position(|it| *it == label).unwrap_or(0);
        let tally = Tally { count, amount: found.amount.into() };
        bucket[outcome][label].add(tally);
        for rule in found.rules().take_while(|_| search.by_rule) {
            if let Some(tallies) = counts.rules.get_mut(rule) {
                tallies[label].add(tally);
            } else if counts.rules.len() <= RULES_MAX {
                counts.rules.entry(rule.to_owned()).or_default()[label].add(tally);
            }
        }
    };
    let is_same_time = |flow: &str, [first, last]: [i64; 2]| {
        first.div_euclid(interval_ms) == last.div_euclid(interval_ms)
            && labels.is_mature(flow, first) == labels.is_mature(flow, last)
    };
    let apart = Distinctions {
        units: labels.units(),
        decisions: labels.decisions().collect(),
        reads_rules: search.by_rule,
        is_same_time: &is_same_time,
    };
    let journal = &core.recording.journal;
    let next = journal.scan(&search.query, &apart, (end, deadline), &mut visit)?;
    if let Some((start, bucket)) = current {
        counts.add_bucket(start, &bucket);
    }
    counts.check_size()?;
    counts.next = next;
    Ok(counts)
}
