//! The champion's confident classes, and bounded samples of those that the challenger changes.
//!
//! A sample has the first difference of each group of units. So it needs no draw, every node and
//! every leader finds the same one, and a busy unit is in it once.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::sample::Sample;
use super::tally::{GROUPS, Groups, Sum};

/// The size of the sample of one class, and of the sample of new declines.
pub(crate) const SMALL_SAMPLE: usize = 12;

/// What the challenger makes of the champion's class.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Comparison {
    /// It keeps a confident class.
    Kept,
    /// It gives another class, or none, in place of a confident class.
    Changed(Difference),
    /// The champion abstains, and only the challenger declines, with another class.
    Declined(Difference),
}

/// A decision for which the two sides give different classes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    /// The id of the decision. Ids rise with the time.
    pub decision: u128,
    /// Whether the challenger's class is one that the champion lacks.
    pub is_new_class: bool,
    /// The side that a label shows to be right.
    pub right: Option<RightSide>,
    /// Whether a reviewer or a random sample gave that label, so that nobody chose it by its result.
    pub is_unbiased: bool,
}

/// The side whose class equals the label.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RightSide {
    /// The champion.
    Champion,
    /// The challenger.
    Challenger,
    /// The label names a third class.
    Neither,
}

/// The first difference of each group.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
struct Firsts(BTreeMap<u8, Difference>);

impl Firsts {
    /// Adds a difference, and keeps those of the `size` oldest groups. The last call for a decision
    /// gives its label.
    fn add(&mut self, group: u8, difference: Difference, size: usize) {
        let first = self.0.entry(group).or_insert(difference);
        if difference.decision <= first.decision {
            *first = difference;
        }

        if self.0.len() > size {
            let newest = self.0.values().map(|first| first.decision).max();
            self.0.retain(|_, first| Some(first.decision) != newest);
        }
    }

    fn merge(&mut self, other: &Self, size: usize) {
        for (group, difference) in &other.0 {
            self.add(*group, *difference, size);
        }
    }

    fn oldest_first(&self) -> Vec<Difference> {
        let mut sample: Vec<Difference> = self.0.values().copied().collect();
        sample.sort_by_key(|difference| difference.decision);
        sample
    }
}

/// A number of differences, with a small sample of them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Changes {
    pub count: i64,
    firsts: Firsts,
}

impl Changes {
    fn add(&mut self, group: u8, difference: Difference, count: i64) {
        self.count = self.count.saturating_add(count);
        if count > 0 {
            self.firsts.add(group, difference, SMALL_SAMPLE);
        }
    }

    fn merge(&mut self, other: &Self) {
        self.count = self.count.saturating_add(other.count);
        self.firsts.merge(&other.firsts, SMALL_SAMPLE);
    }

    /// Returns the sample, oldest first.
    pub(crate) fn sample(&self) -> Vec<Difference> {
        self.firsts.oldest_first()
    }
}

/// The counts of one class.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct ClassCounts {
    /// The decisions of canary and control with this class, confident or not.
    given: [i64; 2],
    /// The champion's confident answers that the challenger keeps, and those that it changes.
    pub kept: i64,
    pub changed: Changes,
}

/// The comparisons of one or more epochs.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct ClassChanges {
    /// The champion's confident classes. The sum is the number of the changed ones.
    pub confident: Groups,
    firsts: Firsts,
    /// By name. The models and rules of the two sides bound the number of classes.
    pub by_class: BTreeMap<String, ClassCounts>,
    /// The decisions of [`Comparison::Declined`].
    pub declined: Changes,
}

impl ClassChanges {
    /// Counts a sample, or takes it back. A difference stays in the samples of differences.
    pub(super) fn add(&mut self, sample: &Sample, count: i64) {
        let Some(name) = &sample.class else { return };
        let class = self.by_class.entry(name.clone()).or_default();
        let given = &mut class.given[sample.arm as usize];
        *given = given.saturating_add(count);

        let group = sample.group;
        match sample.comparison {
            None => {}
            Some(Comparison::Kept) => {
                self.confident.add(group, Sum { count, sum: 0 });
                class.kept = class.kept.saturating_add(count);
            }
            Some(Comparison::Changed(difference)) => {
                self.confident.add(group, Sum { count, sum: count });
                class.changed.add(group, difference, count);
                if count > 0 {
                    self.firsts.add(group, difference, GROUPS);
                }
            }
            Some(Comparison::Declined(difference)) => self.declined.add(group, difference, count),
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.confident.merge(&other.confident);
        self.firsts.merge(&other.firsts, GROUPS);
        self.declined.merge(&other.declined);

        for (name, added) in &other.by_class {
            let class = self.by_class.entry(name.clone()).or_default();
            class.given = [0, 1].map(|arm| class.given[arm].saturating_add(added.given[arm]));
            class.kept = class.kept.saturating_add(added.kept);
            class.changed.merge(&added.changed);
        }
    }

    /// Returns the sample of all changed classes, oldest first.
    pub(crate) fn sample(&self) -> Vec<Difference> {
        self.firsts.oldest_first()
    }

    /// Returns the canary's decisions in classes that the control never gives.
    pub(crate) fn count_added(&self) -> i64 {
        let added = self.by_class.values().filter(|class| class.given[1] == 0);
        added.map(|class| class.given[0]).fold(0, i64::saturating_add)
    }
}
