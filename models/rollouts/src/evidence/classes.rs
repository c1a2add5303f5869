//! The champion's confident classes, and a bounded sample of those that the challenger changes.
//!
//! The sample has the first difference of each group of units. So it needs no draw, every node and
//! every leader finds the same one, and a busy unit is in it once.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::tally::{Groups, Sum};

/// What the challenger makes of a class that the champion gives without abstaining.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Comparison {
    /// It gives the same class.
    Kept,
    /// It gives another class, or none.
    Changed(Difference),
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

/// The comparisons of one or more epochs.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct ClassChanges {
    /// The champion's confident classes. The sum is the number of the changed ones.
    pub confident: Groups,
    /// The first difference of each group.
    firsts: BTreeMap<u8, Difference>,
}

impl ClassChanges {
    /// Counts a comparison, or takes it back. A difference stays in the sample, and the last call
    /// that adds it gives its label.
    pub(super) fn add(&mut self, comparison: Comparison, group: u8, count: i64) {
        let sum = if comparison == Comparison::Kept { 0 } else { count };
        self.confident.add(group, Sum { count, sum });

        if let Comparison::Changed(difference) = comparison
            && count > 0
        {
            self.keep_first(group, difference);
        }
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.confident.merge(&other.confident);
        for (group, difference) in &other.firsts {
            self.keep_first(*group, *difference);
        }
    }

    fn keep_first(&mut self, group: u8, difference: Difference) {
        let first = self.firsts.entry(group).or_insert(difference);
        if difference.decision <= first.decision {
            *first = difference;
        }
    }

    /// Returns the sample, oldest first.
    pub(crate) fn sample(&self) -> Vec<Difference> {
        let mut sample: Vec<Difference> = self.firsts.values().copied().collect();
        sample.sort_by_key(|difference| difference.decision);
        sample
    }
}
