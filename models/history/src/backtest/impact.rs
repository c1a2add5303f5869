//! The counts behind a [`ChangeImpact`]: payments by their outcomes, their fate and their currency.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_config::definition::{
    ChangeImpact, ImpactGroup, ImpactSum, Money, Outcome, OutcomeImpact,
};
use verdict_labels::enforcement::unenforced_note;
use verdict_labels::fate::{Facts, Passage, Reports, Truth};

use super::Disposition;
use super::options::Plan;

/// Maximum currencies that are counted apart. The world has fewer than 200.
const COUNTED_MAX: usize = 512;
/// Maximum currencies in a report, which a draft stores in the catalogue.
const REPORTED_MAX: usize = 32;
/// Sums keep eight decimals, which hides most noise of floating-point addition.
const SUM_SCALE: f64 = 1e8;

/// The properties by which payments are counted. Pairs are the base's and the draft's.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
struct Kind {
    outcomes: [Disposition; 2],
    is_loss: [bool; 2],
    truth: Truth,
    was_stopped: bool,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct Cell {
    kind: Kind,
    count: u64,
    amount: f64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct ImpactCounts {
    by_currency: BTreeMap<String, Vec<Cell>>,
    /// The payments without an amount, and those beyond [`COUNTED_MAX`] currencies.
    without_money: Vec<Cell>,
    /// The responses that declined or blocked, and those of them with a chargeback.
    declines: u64,
    unenforced: u64,
}

/// Returns whether a payment's money is lost if a side gives it this outcome.
fn is_loss_with(facts: Facts, outcome: Option<Outcome>) -> bool {
    // For the money, a block is a decline.
    let differs =
        |outcome: &Outcome| Outcome::Decline.min(*outcome) != Outcome::Decline.min(facts.outcome);
    let Some(outcome) = outcome.filter(differs) else { return facts.fate().is_loss() };

    // The label holds under any outcome. The reports on the passage hold only under the real one.
    let reports = Reports { is_charged_back: false, has_failed: false, ..facts.reports };
    Facts { outcome, waiver: None, reports, ..facts }.fate().is_loss()
}

impl ImpactCounts {
    pub fn add(&mut self, facts: Facts, outcomes: [Option<Outcome>; 2], money: Option<Money<'_>>) {
        self.declines += u64::from(facts.outcome >= Outcome::Decline);
        self.unenforced += u64::from(facts.is_unenforced_decline());

        let fate = facts.fate();
        let kind = Kind {
            outcomes: outcomes.map(Disposition::from),
            is_loss: outcomes.map(|outcome| is_loss_with(facts, outcome)),
            truth: fate.truth,
            was_stopped: fate.passage == Passage::Stopped,
        };
        let amount = money.map_or(0.0, |money| money.amount);
        self.add_cell(money.map(|money| money.currency), Cell { kind, count: 1, amount });
    }

    fn add_cell(&mut self, currency: Option<&str>, added: Cell) {
        if let Some(currency) = currency
            && self.by_currency.len() < COUNTED_MAX
            && !self.by_currency.contains_key(currency)
        {
            self.by_currency.insert(currency.to_owned(), Vec::new());
        }

        let cells = currency.and_then(|currency| self.by_currency.get_mut(currency));
        let cells = cells.unwrap_or(&mut self.without_money);
        match cells.iter_mut().find(|cell| cell.kind == added.kind) {
            Some(cell) => {
                cell.count += added.count;
                cell.amount += added.amount;
            }
            None => cells.push(added),
        }
    }

    pub fn merge(&mut self, other: Self) {
        self.declines += other.declines;
        self.unenforced += other.unenforced;

        for (currency, cells) in other.by_currency {
            cells.into_iter().for_each(|cell| self.add_cell(Some(&currency), cell));
        }
        other.without_money.into_iter().for_each(|cell| self.add_cell(None, cell));
    }

    /// Returns whether the plain sums of a report would add different currencies.
    pub fn mixes_currencies(&self, plan: &Plan) -> bool {
        plan.currencies.reporting.is_none() && self.by_currency.len() > 1
    }

    /// Returns the currency of the plain sums, if they have one that is known.
    pub fn currency(&self, plan: &Plan) -> Option<String> {
        let first = plan.currencies.reporting.as_ref().or(self.by_currency.keys().next());
        first.filter(|currency| !currency.is_empty() && !self.mixes_currencies(plan)).cloned()
    }

    pub fn report(&self, plan: &Plan) -> ChangeImpact {
        let empty = |outcome: Disposition| OutcomeImpact {
            outcome: outcome.as_str().to_owned(),
            ..OutcomeImpact::default()
        };
        let outcomes = Disposition::ALL.into_iter().map(empty).collect();
        let mut impact = ChangeImpact { outcomes, ..ChangeImpact::default() };

        let shown = self.frequent_currencies();
        for (currency, cells) in &self.by_currency {
            let currency = Some(currency.as_str()).filter(|currency| shown.contains(currency));
            cells.iter().for_each(|cell| cell.add_to_impact(&mut impact, currency));
        }
        self.without_money.iter().for_each(|cell| cell.add_to_impact(&mut impact, None));
        impact.outcomes.retain(|outcome| outcome.before.all.count + outcome.after.all.count > 0);

        impact.warnings.extend(unenforced_note(self.declines, self.unenforced).map(|note| {
            note + " Declines without a chargeback have no label, so precision looks too high."
        }));
        impact.warnings.extend(self.review_warning());
        impact.warnings.extend(self.unchecked_warning());
        impact.warnings.extend(currency_warning(plan, &shown));
        if self.by_currency.len() > shown.len() {
            impact.warnings.push(format!(
                "Sums by currency show only the {REPORTED_MAX} most frequent currencies."
            ));
        }
        impact
    }

    /// Nobody knows what a reviewer would have done with a payment that had no review.
    fn review_warning(&self) -> Option<String> {
        let count = self
            .count(|kind| kind.is_loss == [true, false] && kind.outcomes[1] == Disposition::Review);

        (count > 0).then(|| {
            format!(
                "The change sends {count} of the lost frauds to review. They count as saved, but \
                 each one that a reviewer passes is still lost."
            )
        })
    }

    /// A payment that failed its challenge has no label, so the losses cannot show what the challenge saves.
    fn unchecked_warning(&self) -> Option<String> {
        let count = self.count(|kind| {
            let is_unchecked = matches!(
                kind.outcomes,
                [Disposition::Challenge | Disposition::Review, Disposition::Approve]
            );
            is_unchecked && kind.was_stopped && kind.truth == Truth::Unknowable
        });

        (count > 0).then(|| {
            format!(
                "The change approves {count} payments that were stopped after a challenge or a \
                 review. They have no label, so their frauds are missing from these losses."
            )
        })
    }

    fn count(&self, counts: fn(Kind) -> bool) -> u64 {
        let cells = self.by_currency.values().flatten().chain(&self.without_money);
        cells.filter(|cell| counts(cell.kind)).map(|cell| cell.count).sum()
    }

    fn frequent_currencies(&self) -> Vec<&str> {
        let mut frequent: Vec<(Reverse<u64>, &str)> = Vec::new();
        for (currency, cells) in &self.by_currency {
            let entry = (Reverse(cells.iter().map(|cell| cell.count).sum()), currency.as_str());
            frequent.insert(frequent.partition_point(|other| *other < entry), entry);
            frequent.truncate(REPORTED_MAX);
        }
        frequent.into_iter().map(|(_, currency)| currency).collect()
    }
}

fn currency_warning(plan: &Plan, currencies: &[&str]) -> Option<String> {
    let money = plan.money.as_ref()?;
    if plan.ignores_currency {
        return Some(format!(
            "The flow's currency is not applied to {money}, so its values are added as they are."
        ));
    }

    let reporting = plan.currencies.reporting.as_deref();
    let others = currencies.iter().copied().filter(|currency| Some(*currency) != reporting);
    let others: Vec<&str> =
        others.map(|currency| if currency.is_empty() { "(none)" } else { currency }).collect();
    let names = others.join(", ");

    match reporting {
        Some(reporting) if !others.is_empty() => Some(format!(
            "The flow has no rate for the currencies {names}. Sums and costs in {reporting} leave \
             their money out: add them to record.rates."
        )),
        None if others.len() > 1 && plan.is_other_money => Some(format!(
            "The payments have the currencies {names}, and the sums of {money} are by the payment's \
             currency. For totals and costs, give {money} `unit: money` and the flow its rates, or \
             name it in record.amount and its currency in record.currency."
        )),
        None if others.len() > 1 => Some(format!(
            "The payments have the currencies {names}. For totals and costs of money, \
             give the flow record.reporting_currency and record.rates."
        )),
        _ => None,
    }
}

impl Cell {
    fn add_to_impact(&self, impact: &mut ChangeImpact, currency: Option<&str>) {
        let Kind { outcomes, is_loss, truth, was_stopped } = self.kind;
        let [before, after] = outcomes;
        self.add_to_group(&mut impact.outcomes[before as usize].before, currency);
        self.add_to_group(&mut impact.outcomes[after as usize].after, currency);

        match outcomes.map(|outcome| outcome >= Disposition::Decline) {
            [false, true] => {
                self.add_to_group(&mut impact.stopped, currency);
                if truth != Truth::Fraud && !was_stopped {
                    self.add_to_sum(&mut impact.undisputed_stopped, currency);
                }
            }
            [true, false] => self.add_to_group(&mut impact.released, currency),
            _ if before == Disposition::Approve && after.is_flagged() => {
                self.add_to_group(&mut impact.delayed, currency);
            }
            _ => {}
        }

        for (side, outcome) in outcomes.into_iter().enumerate() {
            if is_loss[side] {
                self.add_to_sum(&mut impact.lost[side], currency);
            }
            if outcome.is_flagged() && matches!(truth, Truth::Undisputed | Truth::Unknowable) {
                impact.unlabelled_alarms[side] += self.count;
            }
        }
    }

    fn add_to_group(&self, group: &mut ImpactGroup, currency: Option<&str>) {
        let part = match self.kind.truth {
            Truth::Fraud => &mut group.fraud,
            Truth::Good => &mut group.good,
            Truth::Undisputed => &mut group.undisputed,
            Truth::Unknowable => &mut group.unknowable,
        };
        self.add_to_sum(part, currency);
        self.add_to_sum(&mut group.all, currency);
    }

    fn add_to_sum(&self, sum: &mut ImpactSum, currency: Option<&str>) {
        sum.count += self.count;

        if let Some(currency) = currency {
            let amount = sum.money.entry(currency.to_owned()).or_default();
            *amount = ((*amount + self.amount) * SUM_SCALE).round() / SUM_SCALE;
        }
    }
}
