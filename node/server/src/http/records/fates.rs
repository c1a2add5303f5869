//! The business figures of a count. The console and the command line only show them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use verdict_actors::Handle;
use verdict_actors::search::{ClassTallies, Counts, CurrencyCounts, FateClass};
use verdict_api::{CountedInterval, Fates, Payments, PaymentsByTruth};
use verdict_config::definition::{Currencies, Money, Outcome};
use verdict_journal::AMOUNT_SCALE;
use verdict_labels::enforcement::unenforced_note;
use verdict_labels::fate::{Decider, Passage, Truth};

/// The most currencies that a note names.
const NAMED_MAX: usize = 10;
pub(super) const INCOMPLETE: &str = "What became of these decisions is unknown: the cluster's \
    upgrade is not finished, or the count has too many currencies and intervals.";

/// Decisions of one class, with their money as reports show it.
pub(super) struct Entry<'a> {
    pub class: FateClass,
    pub count: u64,
    pub money: Money<'a>,
}

/// A count with the currencies of its flows.
pub(in crate::http) struct Report<'a> {
    /// It is empty unless the count is complete.
    parts: Vec<Part<'a>>,
    is_complete: bool,
}

struct Part<'a> {
    counts: &'a CurrencyCounts,
    currencies: Currencies,
}

impl Part<'_> {
    /// The index can still have the codes of a field that the flow no longer names.
    fn code(&self) -> &str {
        if self.currencies.field.is_some() { &self.counts.currency } else { "" }
    }

    fn entries<'a>(&'a self, tallies: &'a ClassTallies) -> impl Iterator<Item = Entry<'a>> {
        tallies.0.iter().map(|(class, tally)| Entry {
            class: *class,
            count: tally.count,
            money: self.currencies.convert(tally.amount as f64 / AMOUNT_SCALE, self.code()),
        })
    }

    fn has_money(&self) -> bool {
        let mut tallies = self.counts.intervals.values().flat_map(|tallies| &tallies.0);
        tallies.any(|(_, tally)| tally.amount != 0)
    }
}

impl<'a> Report<'a> {
    pub fn new(runtime: &Handle, counts: &'a Counts) -> Self {
        let state = runtime.serving();
        let is_complete = counts.has_all_fates();

        let parts = counts.fates.parts.iter().filter(|_| is_complete).map(|counts| {
            let served = state.flows.get(&counts.flow);
            let currencies = served.map(|served| served.flow.definition().currencies());
            Part { counts, currencies: currencies.unwrap_or_default() }
        });
        Self { parts: parts.collect(), is_complete }
    }

    /// Visits all decisions, with the start of their interval.
    pub(super) fn visit(&self, visit: &mut dyn FnMut(i64, &Entry<'_>)) {
        for part in &self.parts {
            for (start_ms, tallies) in &part.counts.intervals {
                part.entries(tallies).for_each(|entry| visit(*start_ms, &entry));
            }
        }
    }

    /// Returns the figures of the whole period, unless some fates are unknown.
    pub fn total(&self) -> Option<Fates> {
        let mut fates = Fates::default();
        self.visit(&mut |_, entry| entry.add_to_fates(&mut fates));

        let all = fates.decided.all.count;
        for outcome in Outcome::ALL.iter().filter(|_| all > 0) {
            *fates.outcome_rates.entry(outcome.as_str().to_owned()).or_default() /= all as f64;
        }
        self.is_complete.then_some(fates)
    }

    pub(super) fn rules(&self) -> Option<BTreeMap<String, PaymentsByTruth>> {
        let mut rules = BTreeMap::<String, PaymentsByTruth>::new();
        for part in &self.parts {
            for (rule, tallies) in &part.counts.rules {
                let hits = rules.entry(rule.clone()).or_default();
                part.entries(tallies).for_each(|entry| entry.add_by_truth(hits));
            }
        }
        self.is_complete.then_some(rules)
    }

    /// Adds the fraud to intervals that are in the order of time.
    pub(super) fn add_fraud(&self, intervals: &mut [CountedInterval]) {
        self.visit(&mut |start_ms, entry| {
            let found = intervals.binary_search_by_key(&start_ms, |interval| interval.at.0);
            let Ok(position) = found else { return };

            let fate = entry.class.fate;
            if fate.is_loss() {
                entry.add_to(intervals[position].lost.get_or_insert_default());
            } else if fate.passage == Passage::Stopped && fate.truth == Truth::Fraud {
                entry.add_to(intervals[position].fraud_stopped.get_or_insert_default());
            }
        });
    }

    /// Returns the currencies of the figures, the most frequent first.
    pub(super) fn currencies(&self) -> Vec<String> {
        let mut counts = BTreeMap::<String, u64>::new();
        self.visit(&mut |_, entry| {
            if entry.money.amount != 0.0 {
                *counts.entry(entry.money.currency.to_owned()).or_default() += entry.count;
            }
        });

        let mut currencies: Vec<String> = counts.keys().cloned().collect();
        currencies.sort_unstable_by_key(|currency| Reverse(counts.get(currency).copied()));
        currencies
    }

    /// `has_all_declines` is false if a filter has chosen the decisions by what became of them.
    pub(super) fn notes(&self, has_all_declines: bool) -> Vec<String> {
        if !self.is_complete {
            return vec![INCOMPLETE.to_owned()];
        }

        // An imported decline was not this flow's.
        let mut declines = 0;
        let mut charged_back = 0;
        self.visit(&mut |_, entry| {
            if entry.class.outcome >= Outcome::Decline && !entry.class.is_imported {
                declines += entry.count;
                charged_back += if entry.class.is_charged_back { entry.count } else { 0 };
            }
        });
        let unenforced = unenforced_note(declines, charged_back).filter(|_| has_all_declines);

        let unrated = self.originals(&|part| part.currencies.convert(0.0, part.code()).lacks_rate);
        let unconverted = (!unrated.is_empty()).then(|| {
            format!(
                "There is no rate for {}, so that money is shown apart. Add it to `record.rates` \
                 of the flow.",
                list(&unrated)
            )
        });
        unenforced.into_iter().chain(unconverted).collect()
    }

    /// Returns whether the amounts are known to have one currency, so that their plain sum means something.
    pub(super) fn has_one_currency(&self) -> bool {
        self.is_complete && self.originals(&|_| true).len() <= 1
    }

    /// Returns the currencies of some parts before their conversion.
    fn originals(&self, keeps: &dyn Fn(&Part<'_>) -> bool) -> BTreeSet<&str> {
        let parts = self.parts.iter().filter(|part| keeps(part) && part.has_money());
        parts.map(|part| part.currencies.original(part.code())).collect()
    }
}

fn list(currencies: &BTreeSet<&str>) -> String {
    let named = currencies.iter().take(NAMED_MAX);
    let names: Vec<&str> =
        named.map(|code| if code.is_empty() { "an unknown currency" } else { *code }).collect();
    let rest = if currencies.len() > NAMED_MAX { " and more" } else { "" };
    format!("{}{rest}", names.join(", "))
}

impl Entry<'_> {
    fn add_to(&self, payments: &mut Payments) {
        payments.count += self.count;

        if self.money.amount != 0.0 {
            let sum = payments.money.entry(self.money.currency.to_owned()).or_default();
            *sum = ((*sum + self.money.amount) * AMOUNT_SCALE).round() / AMOUNT_SCALE;
        }
    }

    fn add_by_truth(&self, payments: &mut PaymentsByTruth) {
        self.add_to(&mut payments.all);
        self.add_to(match self.class.fate.truth {
            Truth::Fraud => &mut payments.fraud,
            Truth::Good => &mut payments.good,
            Truth::Undisputed => &mut payments.undisputed,
            Truth::Unknowable => &mut payments.unknowable,
        });

        let all = payments.all.count;
        let has_labels = payments.fraud.count + payments.good.count > 0;
        let is_known = has_labels && payments.unknowable.count <= all / 2;
        payments.fraud_rate_so_far = is_known.then(|| payments.fraud.count as f64 / all as f64);
    }

    /// It adds a number of decisions to `outcome_rates`, which the caller divides.
    fn add_to_fates(&self, fates: &mut Fates) {
        let FateClass { outcome, fate, is_charged_back, shadow_outcome, is_imported } = self.class;
        self.add_by_truth(&mut fates.decided);
        *fates.outcome_rates.entry(outcome.as_str().to_owned()).or_default() += self.count as f64;

        match fate.passage {
            Passage::WentThrough => self.add_to(&mut fates.went_through),
            Passage::InReview => self.add_to(&mut fates.in_review),
            Passage::Stopped => {
                let by = match fate.by {
                    Decider::Reviewer => "reviewer",
                    Decider::Application => "application",
                    Decider::Flow | Decider::ShadowMode | Decider::ControlGroup => "flow",
                };
                self.add_by_truth(&mut fates.stopped);
                self.add_to(fates.stopped_by.entry(by.to_owned()).or_default());
            }
        }

        if fate.is_loss() {
            self.add_to(&mut fates.lost);
        }
        if is_charged_back {
            self.add_to(&mut fates.charged_back);
        }
        if is_imported {
            self.add_to(&mut fates.imported);
        }
        if let Some(outcome) = shadow_outcome {
            self.add_by_truth(fates.shadow.entry(outcome.as_str().to_owned()).or_default());
        }
    }
}
