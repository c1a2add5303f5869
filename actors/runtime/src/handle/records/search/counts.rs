//! Counts of the decisions that a search finds, by time, outcome, label and fate.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use verdict_config::definition::{LabelValue, Outcome};
use verdict_journal::{Distinctions, Match};

use super::fates::{FateClass, FateCounts, Tally};
use super::labels::{Labels, limit_exceeded};
use super::{LeftOut, Search};
use crate::core::RuntimeCore;
use crate::error::RuntimeError;

/// The most intervals with decisions.
pub const BUCKETS_MAX: usize = 10_000;
/// The most rules with counts.
const RULES_MAX: usize = 20_000;
/// The bounds of the counts by fate. Beyond them a count lacks its fates, and says so.
const FATE_PARTS_MAX: usize = 2_000;
const FATE_ENTRIES_MAX: usize = 500_000;
/// The labels in the order of a [`Bucket`]. `None` is unknown.
pub const LABELS: [Option<LabelValue>; 3] =
    [Some(LabelValue::Positive), Some(LabelValue::Negative), None];
/// A scan pauses after this time, below the timeout of a request between nodes.
const SCAN_TIME: Duration = Duration::from_secs(1);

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
    /// The same decisions by fate.
    pub fates: FateCounts,
}

/// A match as the counts by fate see it.
struct FateRow<'a> {
    start_ms: i64,
    currency: &'a str,
    class: FateClass,
    tally: Tally,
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
        if self.fates.size() <= FATE_ENTRIES_MAX && self.fates.parts.len() <= FATE_PARTS_MAX {
            self.fates.add(other.fates);
        }
        self.check_size()
    }

    /// Returns whether `fates` has every counted decision. Beyond its bounds it lacks some.
    #[must_use]
    pub fn has_all_fates(&self) -> bool {
        let all: u64 = self.buckets.values().flatten().flatten().map(|tally| tally.count).sum();
        let intervals = self.fates.parts.iter().flat_map(|part| part.intervals.values());
        all == intervals.flat_map(|tallies| &tallies.0).map(|(_, tally)| tally.count).sum::<u64>()
    }

    fn add_fate(&mut self, found: &Match<'_>, row: FateRow<'_>, by_rule: bool) {
        if self.buckets.len() > BUCKETS_MAX || self.fates.parts.len() > FATE_PARTS_MAX {
            return;
        }

        let FateRow { start_ms, currency, class, tally } = row;
        let part = self.fates.part(found.flow, currency);
        part.intervals.entry(start_ms).or_default().add(class, tally);

        for rule in found.rules().take_while(|_| by_rule) {
            match part.rules.get_mut(rule) {
                Some(tallies) => tallies.add(class, tally),
                None => part.rules.entry(rule.to_owned()).or_default().add(class, tally),
            }
        }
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
        let traits = found.traits();
        let class = labels.classify(found, traits);
        let label = labels.label(found.flow, class.fate);
        if !search.keeps(class, label) {
            return;
        }
        let has_ended = |start: i64| !(0..interval_ms).contains(&found.at_ms.saturating_sub(start));
        if let Some((start, bucket)) = current.take_if(|(start, _)| has_ended(*start)) {
            counts.add_bucket(start, &bucket);
        }
        let (start_ms, bucket) = current.get_or_insert_with(|| {
            (found.at_ms.saturating_sub(found.at_ms.rem_euclid(interval_ms)), Bucket::default())
        });
        let outcome = Outcome::ALL.iter().position(|it| *it == found.outcome).unwrap_or(0);
        let label = LABELS.iter().position(|it| *it == label).unwrap_or(0);
        let tally = Tally { count, amount: found.amount.into() };
        bucket[outcome][label].add(tally);

        let row = FateRow { start_ms: *start_ms, currency: traits.currency, class, tally };
        counts.add_fate(found, row, search.by_rule);
        if class.fate.is_loss()
            && let Some(delay_ms) = labels.delay_ms(found, class.is_imported)
        {
            counts.fates.add_delay(*start_ms, delay_ms, interval_ms);
        }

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
