//! Counts by what became of each decision, with the money of each currency apart.
//!
//! Nodes send exact sums in the currencies of the requests. The node that reports converts them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_config::definition::Outcome;
use verdict_labels::fate::{Fate, Passage, Truth};

/// Delays are rounded to this part of an interval, which bounds their number.
const DELAY_STEPS: i64 = 12;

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

/// What the decisions of one tally share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FateClass {
    /// The outcome in the response.
    pub outcome: Outcome,
    /// What became of them.
    pub fate: Fate,
    /// Whether they were charged back.
    pub is_charged_back: bool,
    /// The outcome that the flow did not enforce.
    pub shadow_outcome: Option<Outcome>,
    /// Whether they are from an imported history.
    pub is_imported: bool,
}

/// The filters of a search that read a [`FateClass`]. Absent parts match everything.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FateFilter {
    /// Whether the payment went through.
    pub passage: Option<Passage>,
    /// Whether it was fraud.
    pub truth: Option<Truth>,
    /// The outcome that the flow did not enforce.
    pub shadow_outcome: Option<Outcome>,
    /// Whether it is from an imported history.
    pub is_imported: Option<bool>,
}

impl FateFilter {
    /// Returns whether it depends on reported outcomes.
    #[must_use]
    pub const fn reads_outcomes(self) -> bool {
        self.passage.is_some() || self.truth.is_some()
    }

    pub(super) fn keeps(self, class: FateClass) -> bool {
        self.passage.is_none_or(|passage| passage == class.fate.passage)
            && self.truth.is_none_or(|truth| truth == class.fate.truth)
            && self.shadow_outcome.is_none_or(|outcome| Some(outcome) == class.shadow_outcome)
            && self.is_imported.is_none_or(|is_imported| is_imported == class.is_imported)
    }
}

/// A tally for each class that occurs. Few do.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ClassTallies(pub Vec<(FateClass, Tally)>);

impl ClassTallies {
    pub(super) fn add(&mut self, class: FateClass, tally: Tally) {
        match self.0.iter_mut().find(|(known, _)| *known == class) {
            Some((_, sum)) => sum.add(tally),
            None => self.0.push((class, tally)),
        }
    }

    fn add_all(&mut self, other: Self) {
        other.0.into_iter().for_each(|(class, tally)| self.add(class, tally));
    }
}

/// The decisions of one flow in one currency.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct CurrencyCounts {
    /// The flow.
    pub flow: String,
    /// The code in the flow's currency field, or empty.
    pub currency: String,
    /// By the start of their interval.
    pub intervals: BTreeMap<i64, ClassTallies>,
    /// By the rules that matched.
    pub rules: BTreeMap<String, ClassTallies>,
}

/// The counts of some segments by fate.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct FateCounts {
    /// In the order of currency and flow.
    pub parts: Vec<CurrencyCounts>,
    /// The number of losses, by the start of their interval and the delay of their label.
    pub delays: BTreeMap<(i64, i64), u64>,
}

impl FateCounts {
    pub(super) fn part(&mut self, flow: &str, currency: &str) -> &mut CurrencyCounts {
        let found = self.parts.binary_search_by(|part| {
            (part.currency.as_str(), part.flow.as_str()).cmp(&(currency, flow))
        });

        let (Ok(position) | Err(position)) = found;
        if found.is_err() {
            let empty = CurrencyCounts {
                flow: flow.to_owned(),
                currency: currency.to_owned(),
                ..CurrencyCounts::default()
            };
            self.parts.insert(position, empty);
        }
        &mut self.parts[position]
    }

    pub(super) fn add_delay(&mut self, start_ms: i64, delay_ms: i64, interval_ms: i64) {
        let step_ms = (interval_ms / DELAY_STEPS).max(1);
        *self.delays.entry((start_ms, delay_ms - delay_ms % step_ms)).or_default() += 1;
    }

    pub(super) fn add(&mut self, other: Self) {
        for part in other.parts {
            let sums = self.part(&part.flow, &part.currency);
            for (start_ms, tallies) in part.intervals {
                sums.intervals.entry(start_ms).or_default().add_all(tallies);
            }
            for (rule, tallies) in part.rules {
                sums.rules.entry(rule).or_default().add_all(tallies);
            }
        }

        for (key, count) in other.delays {
            *self.delays.entry(key).or_default() += count;
        }
    }

    /// Returns the number of entries in all maps.
    pub(super) fn size(&self) -> usize {
        let entries = self.parts.iter().map(|part| part.intervals.len() + part.rules.len());
        entries.sum::<usize>() + self.delays.len()
    }
}
