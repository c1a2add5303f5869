//! The positive labels of each day's decisions, beside the number that their scores predicted.
//!
//! Windows count a label only when it is mature, and forget it after two days. This ledger counts a
//! chargeback when it arrives, and covers months. Labels that are late, or that declines never get,
//! only lower its counts. So an excess over the prediction is a loss, whatever is still to come.

mod excess;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::time::{DAY_MS, MINUTE_MS};

use crate::statistics::SCORE_UNIT;
use crate::sums::{Merge, shift};
use crate::windows::{ModelKey, window_start};

/// The upper ends of the bands of low scores. Each band begins at 0.
const BANDS: [f64; 5] = [0.001, 0.003, 0.01, 0.03, 0.1];
/// The cohorts that the ledger keeps.
const COHORTS_MAX: i64 = 128;
/// The windows in a cohort if windows are shorter than a minute, as in a demonstration.
const SHORT_COHORT_WINDOWS: i64 = 8;
/// The most model versions.
const VERSIONS_MAX: usize = 4_096;
/// The most units that are remembered for [`Ledger::is_repeat`].
const RECENT_UNITS_MAX: usize = 1_024;

type ByBand = [u64; BANDS.len()];

/// The decisions of one version in one day.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
struct Cohort {
    rows: u64,
    /// The sum of all scores.
    predicted: u64,
    /// The sums of the low scores.
    predicted_low: ByBand,
    /// The positive labels of low scores, by the day of their arrival.
    positives: BTreeMap<TimestampMs, ByBand>,
}

merge_fields!(Cohort { rows, predicted, predicted_low, positives });

type Cohorts = BTreeMap<TimestampMs, Cohort>;

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
struct Version {
    /// The first decision that was counted.
    first: Option<TimestampMs>,
    last: TimestampMs,
    cohorts: Cohorts,
}

impl Merge for Version {
    fn merge(&mut self, other: &Self) {
        self.first = self.first.into_iter().chain(other.first).min();
        self.last = self.last.max(other.last);
        Merge::merge(&mut self.cohorts, &other.cohorts);
    }
}

/// The probability that a version gave a decision.
#[derive(Debug, Clone, Copy)]
pub struct Scored<'a> {
    /// The version.
    pub model: &'a ModelKey,
    /// The time of the decision.
    pub at: TimestampMs,
    /// The probability of the positive label.
    pub score: f64,
}

/// The predicted and the reported positive labels of model versions.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Ledger {
    versions: BTreeMap<ModelKey, Version>,
    /// Units with the day of their decision. No file and no message has them.
    #[serde(skip)]
    recent_units: VecDeque<(u128, TimestampMs)>,
}

impl Merge for Ledger {
    fn merge(&mut self, other: &Self) {
        Merge::merge(&mut self.versions, &other.versions);
    }
}

impl Ledger {
    /// Adds a decision of the sample.
    pub fn add_decision(&mut self, scored: Scored<'_>, weight: u32, window_ms: i64) {
        let start = window_start(scored.at, cohort_ms(window_ms));
        let known = self.versions.get(scored.model);
        if known.is_none_or(|version| !version.cohorts.contains_key(&start)) {
            self.expire(start, window_ms);
        }
        if self.versions.len() >= VERSIONS_MAX && !self.versions.contains_key(scored.model) {
            return;
        }

        let version = self.versions.entry(scored.model.clone()).or_default();
        version.first = Some(version.first.map_or(scored.at, |first| first.min(scored.at)));
        version.last = version.last.max(scored.at);

        let predicted = (scored.score * SCORE_UNIT).round() as u64;
        let cohort = version.cohorts.entry(start).or_default();
        shift(&mut cohort.rows, weight.into(), 1);
        shift(&mut cohort.predicted, weight.into(), predicted);
        for sum in &mut cohort.predicted_low[first_band(scored.score)..] {
            shift(sum, weight.into(), predicted);
        }
    }

    /// Adds a positive label that arrives now.
    pub fn add_positive(&mut self, scored: Scored<'_>, now: TimestampMs, window_ms: i64) {
        let Some(cohort) = self.cohort_of_low_score(scored, window_ms) else { return };

        let counts = cohort.positives.entry(window_start(now, cohort_ms(window_ms))).or_default();
        counts[first_band(scored.score)..].iter_mut().for_each(|count| shift(count, 1, 1));
    }

    /// Takes a positive label back.
    pub fn remove_positive(&mut self, scored: Scored<'_>, window_ms: i64) {
        let Some(cohort) = self.cohort_of_low_score(scored, window_ms) else { return };

        for band in first_band(scored.score)..BANDS.len() {
            if let Some(counts) = cohort.positives.values_mut().rfind(|counts| counts[band] > 0) {
                counts[band] -= 1;
            }
        }
    }

    /// Notes a unit with a positive label, and returns whether it had one for the same day. Ten
    /// payments with one stolen card are one piece of evidence.
    pub fn is_repeat(&mut self, unit: u128, decided_at: TimestampMs) -> bool {
        let entry = (unit, window_start(decided_at, DAY_MS));
        if self.recent_units.contains(&entry) {
            return true;
        }

        self.recent_units.truncate(RECENT_UNITS_MAX - 1);
        self.recent_units.push_front(entry);
        false
    }

    /// Returns the part with all versions of a model.
    pub(crate) fn of_model(&self, model: &ModelKey) -> Self {
        let mut part = Self::default();
        for (key, version) in &self.versions {
            if base_name(key) == base_name(model) {
                part.versions.insert(key.clone(), version.clone());
            }
        }
        part
    }

    /// A decision from before the ledger began has no prediction, so its label must not count.
    fn cohort_of_low_score(&mut self, scored: Scored<'_>, window_ms: i64) -> Option<&mut Cohort> {
        let version = self.versions.get_mut(scored.model)?;
        if Some(scored.at) < version.first || first_band(scored.score) == BANDS.len() {
            return None;
        }
        version.cohorts.get_mut(&window_start(scored.at, cohort_ms(window_ms)))
    }

    fn expire(&mut self, now: TimestampMs, window_ms: i64) {
        self.versions.retain(|_, version| {
            version.cohorts.retain(|start, _| is_kept(*start, now, window_ms));
            !version.cohorts.is_empty()
        });
    }
}

const fn cohort_ms(window_ms: i64) -> i64 {
    if window_ms < MINUTE_MS { window_ms.saturating_mul(SHORT_COHORT_WINDOWS) } else { DAY_MS }
}

const fn is_kept(start: TimestampMs, now: TimestampMs, window_ms: i64) -> bool {
    start.0.abs_diff(now.0) < cohort_ms(window_ms).saturating_mul(COHORTS_MAX).unsigned_abs()
}

fn first_band(score: f64) -> usize {
    BANDS.partition_point(|end| *end <= score)
}

/// Returns `risk` also for `risk-v7`, which is how a job names a version behind an alias.
fn base_name(model: &ModelKey) -> &str {
    let (name, _) = model.split();
    match name.rsplit_once("-v") {
        Some((base, number)) if number.parse::<u64>().is_ok() => base,
        _ => name,
    }
}
