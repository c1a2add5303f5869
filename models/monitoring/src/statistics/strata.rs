//! The class labels of a classifier by stratum and origin, from which its accuracy follows.
//!
//! The counts lie in bins of their own beside those of the classes, so stored windows keep their format.

use verdict_config::definition::Outcome;
use verdict_labels::accuracy::{LabelCounts, Strata, StratumCounts};
use verdict_labels::origin::{LabelOrigin, Stratum};

use super::{AMOUNT_BINS, Scale, Statistics};
use crate::sums::{shift, total};

/// The first of the bins. Each group of each stratum has two: its weights, and its rows.
const STRATA_BINS: u16 = AMOUNT_BINS + 16;

/// What a pair of bins counts. The numbers are stored.
#[derive(Clone, Copy)]
enum Group {
    Sample = 0,
    Chosen = 1,
    Silent = 2,
    Mature = 3,
}

/// A change of the counts from which a classifier's accuracy follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClassCount {
    /// The decision's stratum.
    pub stratum: Stratum,
    /// Why the label exists. `None` counts a decision that has become mature, with or without a label.
    pub origin: Option<LabelOrigin>,
    /// Whether the model was right, if the label names a class.
    pub is_right: Option<bool>,
    /// The decisions that it represents. A negative weight takes an earlier label back.
    pub weight: i64,
}

const fn first_bin(stratum: Stratum, group: Group) -> u16 {
    STRATA_BINS + 8 * stratum as u16 + 2 * group as u16
}

impl Statistics {
    /// Counts a class label or a mature decision.
    pub fn count_class(&mut self, count: ClassCount) {
        let ClassCount { stratum, origin, is_right, weight } = count;
        let (group, is_right) = match origin {
            Some(LabelOrigin::Random | LabelOrigin::Review) => (Group::Sample, is_right),
            Some(LabelOrigin::Correction) => (Group::Chosen, is_right),
            Some(LabelOrigin::Silence) => (Group::Silent, Some(true)),
            None => (Group::Mature, Some(true)),
        };

        let bin = first_bin(stratum, group);
        let [all, wrong, unnamed] = self.labels.classes.at(bin);
        shift(all, weight, 1);
        shift(wrong, weight, (is_right == Some(false)).into());
        shift(unnamed, weight, is_right.is_none().into());
        shift(&mut self.labels.classes.at(bin + 1)[0], weight.signum(), 1);
    }

    /// Returns whether these are the sums of a classifier whose labels have origins.
    pub(crate) fn classifies(&self) -> bool {
        let has_counts = self.labels.classes.iter().any(|(bin, _)| *bin >= STRATA_BINS);
        has_counts || (self.scale == Scale::Confidence && self.labels.weights.sum == 0)
    }

    pub(crate) fn strata(&self) -> Strata {
        Strata(Stratum::ALL.map(|stratum| self.stratum(stratum)))
    }

    fn stratum(&self, stratum: Stratum) -> StratumCounts {
        let groups = [Group::Sample, Group::Chosen, Group::Silent, Group::Mature];
        let [sample, chosen, silent, mature] = groups.map(|group| self.group(stratum, group));

        let by_outcome = Outcome::ALL.iter().copied().zip(self.counts.outcomes);
        let own = by_outcome.filter(|(outcome, _)| Stratum::of(*outcome) == stratum);
        // A decision whose window has expired matures in the open one.
        let decisions = total(own.map(|(_, count)| count)).max(mature.weight);

        // A reviewer's code does not wait for maturity, so it is compared with all decisions.
        let are_labels_mature = mature.weight >= chosen.weight.saturating_add(silent.weight);
        let immature = if are_labels_mature { decisions - mature.weight } else { 0 };
        StratumCounts { decisions, immature, sample, chosen, silent }
    }

    fn group(&self, stratum: Stratum, group: Group) -> LabelCounts {
        let bin = first_bin(stratum, group);
        let [weight, wrong, unnamed] = self.labels.bin(bin);
        let [rows, ..] = self.labels.bin(bin + 1);
        LabelCounts { rows, weight, wrong, unnamed }
    }
}
