//! Exact counts and sums of a rollout's decisions.
//!
//! All numbers are integers, so neither the order of samples nor that of merges changes a result.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use verdict_config::definition::{Measure, RolloutGuardrail};
use verdict_labels::accuracy::Strata;
use verdict_labels::origin::{LabelOrigin, Stratum};

use super::classes::ClassChanges;
use super::latency::Latencies;
use super::sample::{Action, Arm, Sample, reads_class_labels};

/// The number of groups into which a hash divides the units.
pub const GROUPS: usize = 256;
/// The most segments that a sample can name.
pub const SEGMENTS_MAX: u8 = 32;
/// The kinds of class labels that have their own sums: in each stratum, sampled and chosen ones.
const LABEL_KINDS: [(Stratum, LabelOrigin); 4] = [
    (Stratum::Confident, LabelOrigin::Random),
    (Stratum::Confident, LabelOrigin::Correction),
    (Stratum::Unsure, LabelOrigin::Review),
    (Stratum::Unsure, LabelOrigin::Correction),
];

/// The decisions that one class label stands for, for canary and control: a random and a chosen label
/// of a confident answer, then a review and a chosen label of an unsure one.
pub type LabelWeights = [[u32; 4]; 2];

/// A number of decisions, and the sum of their values times the measure's [`super::scale`].
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(deny_unknown_fields)]
pub struct Sum {
    /// The decisions.
    pub count: i64,
    /// The sum of their values.
    pub sum: i64,
}

impl Sum {
    /// Adds two sums, and saturates.
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self {
            count: self.count.saturating_add(other.count),
            sum: self.sum.saturating_add(other.sum),
        }
    }
}

/// One [`Sum`] for each group of units: at most 4 KiB.
///
/// It is serialized as one text, `COUNT:SUM,COUNT:SUM,...`, with nothing for an empty group.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Groups(Vec<Sum>);

impl Groups {
    /// Adds to one group.
    pub fn add(&mut self, group: u8, sum: Sum) {
        let group = usize::from(group);
        if self.0.len() <= group {
            self.0.reserve_exact(GROUPS - self.0.len());
            self.0.resize(group + 1, Sum::default());
        }
        self.0[group] = self.0[group].plus(sum);
        // Equal content must have one representation.
        while self.0.last() == Some(&Sum::default()) {
            self.0.pop();
        }
    }

    /// Adds all groups of another value.
    pub fn merge(&mut self, other: &Self) {
        if self.is_empty() {
            return self.clone_from(other);
        }
        other.iter().for_each(|(group, sum)| self.add(group, sum));
    }

    /// Returns the sum of one group.
    #[must_use]
    pub fn get(&self, group: usize) -> Sum {
        self.0.get(group).copied().unwrap_or_default()
    }

    /// Returns the groups that are not empty.
    pub fn iter(&self) -> impl Iterator<Item = (u8, Sum)> {
        (0..=u8::MAX).zip(self.0.iter().copied()).filter(|(_, sum)| *sum != Sum::default())
    }

    /// Returns whether all groups are empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the sum over all groups.
    #[must_use]
    pub fn total(&self) -> Sum {
        self.0.iter().copied().fold(Sum::default(), Sum::plus)
    }
}

impl From<Groups> for String {
    fn from(groups: Groups) -> Self {
        let write = |sum: &Sum| match sum {
            Sum { count: 0, sum: 0 } => Self::new(),
            Sum { count, sum } => format!("{count}:{sum}"),
        };
        groups.0.iter().map(write).collect::<Vec<_>>().join(",")
    }
}

impl TryFrom<String> for Groups {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let parse = |item: &str| {
            let (count, sum) = item.split_once(':')?;
            Some(Sum { count: count.parse().ok()?, sum: sum.parse().ok()? })
        };
        let mut groups = Self::default();
        for (group, item) in text.split(',').enumerate().filter(|(_, item)| !item.is_empty()) {
            let group = u8::try_from(group).map_err(|_| format!("more than {GROUPS} groups"))?;
            groups.add(group, parse(item).ok_or_else(|| format!("group {group} is no COUNT:SUM"))?);
        }
        Ok(groups)
    }
}

/// The sums of one or more epochs. Each pair is canary, then control.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Counts {
    /// All decisions. The sum is the number of those with a score that is not a number.
    pub decisions: [Groups; 2],
    /// The decisions with a shadow run. The sum is the number of those whose outcomes differ.
    pub disagreements: Sum,
    /// The declines.
    pub declines: [i64; 2],
    /// The reviews.
    pub reviews: [i64; 2],
    /// The challenges among them. Older programs neither count nor read these.
    #[serde(default)]
    pub(crate) challenges: [i64; 2],
    /// The samples of both arms with a label that is positive or names a class.
    #[serde(default)]
    pub(crate) positives: i64,
    pub(crate) latencies: [Latencies; 2],
    /// A classifier's decisions and labels, from which the weights of these labels follow.
    #[serde(default)]
    strata: [Strata; 2],
    #[serde(default)]
    pub(crate) classes: ClassChanges,
    /// By `cell_key` and `kind_key`, because the keys of JSON cannot be pairs.
    measures: BTreeMap<u32, [Groups; 2]>,
}

fn cell_key(guardrail: u8, segment: Option<u8>) -> u32 {
    u32::from(guardrail) * 1_000 + segment.map_or(0, |segment| u32::from(segment) + 1)
}

/// Returns the key of the part of a cell that has one of the [`LABEL_KINDS`].
const fn kind_key(cell: u32, kind: usize) -> u32 {
    cell + (kind as u32 + 1) * 1_000_000
}

fn find_kind(sample: &Sample) -> Option<usize> {
    let (stratum, origin) = sample.stratum.zip(sample.origin)?;
    LABEL_KINDS.iter().position(|(own_stratum, own_origin)| {
        *own_stratum == stratum && own_origin.is_representative() == origin.is_representative()
    })
}

impl Counts {
    /// Returns the sums of a guardrail in a segment or in all decisions. Both are positions in the
    /// rollout.
    #[must_use]
    pub fn measure(&self, guardrail: u8, segment: Option<u8>) -> [Groups; 2] {
        self.measures.get(&cell_key(guardrail, segment)).cloned().unwrap_or_default()
    }

    /// Returns whether the decisions are those of a classifier whose labels need weights.
    pub(crate) fn has_strata(&self) -> bool {
        self.strata != <[Strata; 2]>::default()
    }

    /// Returns the weights of a classifier's labels. They are 0 while an arm's accuracy is unknown.
    pub(crate) fn label_weights(&self) -> LabelWeights {
        if self.strata.iter().any(|strata| strata.accuracy().is_none()) {
            return LabelWeights::default();
        }
        self.strata.map(|strata| {
            LABEL_KINDS.map(|(stratum, origin)| strata.weight(stratum, origin) as u32)
        })
    }

    /// Returns the sums of [`Self::measure`], with each class label times its weight.
    pub(crate) fn weighted(
        &self,
        guardrail: u8,
        segment: Option<u8>,
        weights: &LabelWeights,
    ) -> [Groups; 2] {
        let cell = cell_key(guardrail, segment);
        [0, 1].map(|arm| {
            let mut total = Groups::default();
            for (kind, weight) in weights[arm].map(i64::from).into_iter().enumerate() {
                let Some(arms) = self.measures.get(&kind_key(cell, kind)) else { continue };
                for (group, labels) in arms[arm].iter() {
                    let count = labels.count.saturating_mul(weight);
                    total.add(group, Sum { count, sum: labels.sum.saturating_mul(weight) });
                }
            }
            total
        })
    }

    /// Returns a number for each arm as a share of that arm's decisions.
    pub(crate) fn rates(&self, events: [i64; 2]) -> [f64; 2] {
        [0, 1].map(|arm| events[arm] as f64 / self.decisions[arm].total().count.max(1) as f64)
    }

    /// Returns the standard error of the difference of these rates, for rare and independent events.
    pub(crate) fn standard_error(&self, events: [i64; 2]) -> f64 {
        let rates = self.rates(events);
        let variance = |arm: usize| rates[arm] / self.decisions[arm].total().count.max(1) as f64;
        (variance(0) + variance(1)).sqrt()
    }

    /// Adds other counts.
    pub fn merge(&mut self, other: &Self) {
        self.disagreements = self.disagreements.plus(other.disagreements);
        self.positives = self.positives.saturating_add(other.positives);
        self.classes.merge(&other.classes);
        for arm in 0..2 {
            self.strata[arm].merge(&other.strata[arm]);
            self.declines[arm] = self.declines[arm].saturating_add(other.declines[arm]);
            self.reviews[arm] = self.reviews[arm].saturating_add(other.reviews[arm]);
            self.challenges[arm] = self.challenges[arm].saturating_add(other.challenges[arm]);
            self.decisions[arm].merge(&other.decisions[arm]);
            self.latencies[arm].merge(&other.latencies[arm]);
            for (key, arms) in &other.measures {
                self.measures.entry(*key).or_default()[arm].merge(&arms[arm]);
            }
        }
    }

    fn add(&mut self, guardrails: &[RolloutGuardrail], sample: &Sample, count: i64) {
        let (arm, group) = (sample.arm as usize, sample.group);
        self.decisions[arm].add(group, Sum { count, sum: count * i64::from(sample.nan) });
        self.positives = self.positives.saturating_add(count * i64::from(sample.has_positive()));
        match sample.action {
            Action::Approve => {}
            Action::Review => self.reviews[arm] = self.reviews[arm].saturating_add(count),
            Action::Decline => self.declines[arm] = self.declines[arm].saturating_add(count),
        }
        self.challenges[arm] =
            self.challenges[arm].saturating_add(count * i64::from(sample.is_challenge));
        if let (Arm::Canary, Some(disagrees)) = (sample.arm, sample.disagrees) {
            let sum = count * i64::from(disagrees);
            self.disagreements = self.disagreements.plus(Sum { count, sum });
        }
        self.classes.add(sample, count);
        self.add_to_strata(sample, count);

        let guards_latency =
            guardrails.iter().any(|guardrail| guardrail.measure == Measure::Latency);
        if guards_latency && !sample.is_untimed {
            self.latencies[arm].add(sample.latency_us, group, count);
        }
        let segments_end = SEGMENTS_MAX - sample.segments.leading_zeros() as u8;
        for (position, guardrail) in (0..=u8::MAX).zip(guardrails) {
            let Some(value) = sample.value(&guardrail.measure) else { continue };
            let segments = (0..segments_end).filter(|bit| (sample.segments >> bit) & 1 == 1);
            let cells = segments.map(Some).chain([None]).map(|segment| cell_key(position, segment));
            let kind = find_kind(sample).filter(|_| reads_class_labels(&guardrail.measure));
            let with_kind = |cell| kind.map(|kind| kind_key(cell, kind)).into_iter().chain([cell]);
            for key in cells.flat_map(with_kind) {
                let arms = self.measures.entry(key).or_default();
                arms[arm].add(group, Sum { count, sum: value * count });
                if arms.iter().all(Groups::is_empty) {
                    self.measures.remove(&key);
                }
            }
        }
    }

    fn add_to_strata(&mut self, sample: &Sample, count: i64) {
        let Some(stratum) = sample.stratum else { return };
        let strata = &mut self.strata[sample.arm as usize];

        let counts = &mut strata.0[stratum as usize];
        counts.decisions = counts.decisions.saturating_add_signed(count);
        if sample.is_young {
            counts.immature = counts.immature.saturating_add_signed(count);
        } else if let Some(origin) = sample.origin {
            strata.add_label(stratum, origin, sample.label, count);
        }
    }
}

/// The sums of one run by epoch.
///
/// An epoch takes 8 KiB for each guardrail in each segment, and 8 KiB for each of at most 64 buckets
/// of latency. A classifier's labels take five times that. The number of decisions does not matter.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Tally {
    epochs: BTreeMap<u32, Counts>,
}

impl Tally {
    /// Counts a sample. All calls of a run must pass the same guardrails.
    pub fn add(&mut self, guardrails: &[RolloutGuardrail], sample: &Sample) {
        self.epochs.entry(sample.epoch).or_default().add(guardrails, sample, 1);
    }

    /// Takes back a sample that was added. To change a label, remove the sample and add the new one.
    pub fn remove(&mut self, guardrails: &[RolloutGuardrail], sample: &Sample) {
        let Some(counts) = self.epochs.get_mut(&sample.epoch) else { return };
        counts.add(guardrails, sample, -1);
        if counts.decisions.iter().all(Groups::is_empty) {
            self.epochs.remove(&sample.epoch);
        }
    }

    /// Adds another tally of the same run.
    pub fn merge(&mut self, other: &Self) {
        for (epoch, counts) in &other.epochs {
            self.epochs.entry(*epoch).or_default().merge(counts);
        }
    }

    /// Returns whether no count is negative. Such a count would cancel decisions of other nodes.
    #[must_use]
    pub fn is_possible(&self) -> bool {
        self.epochs.values().all(|counts| {
            let buckets = counts.latencies.iter().flat_map(Latencies::buckets).map(|one| one.1);
            let all = counts.measures.values().flatten().chain(&counts.decisions).chain(buckets);
            let all = all.chain([&counts.classes.confident]);
            all.flat_map(Groups::iter).all(|(_, sum)| sum.count >= 0)
        })
    }

    /// Returns the sums over a range of epochs.
    #[must_use]
    pub fn counts(&self, epochs: RangeInclusive<u32>) -> Counts {
        let mut total = Counts::default();
        for (_, counts) in self.epochs.iter().filter(|(epoch, _)| epochs.contains(epoch)) {
            total.merge(counts);
        }
        total
    }

    /// Returns the decisions of canary and control in one epoch.
    #[must_use]
    pub fn decisions(&self, epoch: u32) -> [i64; 2] {
        let count = |counts: &Counts| counts.decisions.each_ref().map(|arm| arm.total().count);
        self.epochs.get(&epoch).map(count).unwrap_or_default()
    }

    /// Returns a tally of at most two epochs that gives the same verdict for a state with these
    /// values of `evidence_from` and `epoch`.
    #[must_use]
    pub fn compacted(&self, evidence_from: u32, epoch: u32) -> Self {
        let mut epochs = BTreeMap::from([(epoch, self.counts(epoch..=epoch))]);
        if evidence_from < epoch {
            epochs.insert(evidence_from, self.counts(evidence_from..=epoch - 1));
        }
        Self { epochs }
    }
}
