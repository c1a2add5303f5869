//! Invariants 13 to 16: windows, their lag, homes and regions that were cut off. Also 27, for retries.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;

use super::CheckResult;
use super::retries::UNSEEN;
use crate::chaos::history::Record;
use crate::chaos::regions::{Card, Ending, PARTIAL_AFTER_MS, Payment, Reading, is_permanent};

/// Windows have each payment once.
const WINDOWS: u8 = 13;
/// The reported lag is never below the true lag.
const LAG: u8 = 14;
/// Homes of windows and units lose nothing.
const HOMES: u8 = 15;
/// A region that is cut off decides on, and merges afterwards.
const MERGE: u8 = 16;
/// Digits of a sum in base 4.
const DIGITS: u8 = 32;

/// The requests of one card.
#[derive(Default)]
struct CardHistory<'a> {
    /// The attempts of each payment, in the order of sending.
    attempts: BTreeMap<u8, Vec<&'a Payment>>,
    /// First attempts and test decisions with their responses. A retry may get an old response.
    reads: Vec<(&'a Payment, &'a Reading)>,
}

impl CardHistory<'_> {
    fn attempts_of(&self, position: u8) -> &[&Payment] {
        self.attempts.get(&position).map_or(&[], Vec::as_slice)
    }

    /// Returns the time of a payment's first successful response.
    fn acknowledged_us(&self, position: u8) -> Option<u64> {
        let acknowledged = self.attempts_of(position).iter().filter(|it| it.reply.is_ok());
        acknowledged.map(|attempt| attempt.end_us).min()
    }
}

fn payments(records: &[Record]) -> impl Iterator<Item = &Payment> {
    records.iter().filter_map(|record| match record {
        Record::Payment(payment) => Some(payment),
        _ => None,
    })
}

fn cards(records: &[Record]) -> BTreeMap<Card, CardHistory<'_>> {
    let mut payments: Vec<&Payment> = payments(records).collect();
    payments.sort_by_key(|payment| payment.begin_us);
    let mut cards = BTreeMap::<Card, CardHistory<'_>>::new();
    for payment in payments {
        let card = cards.entry(payment.card).or_default();
        let is_first = payment.position.is_none_or(|position| {
            let attempts = card.attempts.entry(position).or_default();
            attempts.push(payment);
            attempts.len() == 1
        });
        card.reads.extend(payment.reply.as_ref().ok().filter(|_| is_first).map(|it| (payment, it)));
    }
    cards
}

fn describe(payment: &Payment, reading: &Reading) -> String {
    let Payment { card, node, begin_us, .. } = payment;
    format!("decision {} of node {node} at {begin_us} us for {card:?}", reading.decision_id)
}

/// Returns the periods in which a member joined and was removed.
fn churns(records: &[Record]) -> Vec<Range<u64>> {
    let (mut periods, mut begun_us) = (Vec::new(), None);
    for record in records {
        match record {
            Record::Fault { at_us, .. } => begun_us = Some(*at_us),
            Record::Healed { name, at_us } if name == "churn" => {
                periods.push(begun_us.unwrap_or(*at_us)..*at_us);
            }
            _ => {}
        }
    }
    periods
}

pub fn check(records: &[Record], checks: &mut CheckResult) {
    let churns = churns(records);
    for card in cards(records).values() {
        for (payment, reading) in &card.reads {
            check_read(card, payment, reading, &churns, checks);
        }
        check_exact(card, checks);
        check_retries(card, checks);
    }
    check_cuts(records, checks);
    for record in records {
        if let Record::Ending(ending) = record {
            check_ending(records, ending, checks);
        }
    }
}

/// Checks that a response has every payment from before its lag, and none that was not sent.
fn check_read(
    card: &CardHistory<'_>,
    read: &Payment,
    reading: &Reading,
    churns: &[Range<u64>],
    checks: &mut CheckResult,
) {
    checks.count("lags", 1);
    // The lag is in whole milliseconds.
    let complete_us = read.begin_us.saturating_sub(reading.lag_ms.saturating_mul(1_000) + 1_000);
    for position in 0..DIGITS {
        let times = reading.times(position);
        let sent = card.attempts_of(position).iter().filter(|it| it.begin_us < read.end_us);
        // Until the nodes have exchanged their requests, each attempt can count.
        let most = if read.position == Some(position) { 0 } else { sent.count() as u64 };
        if times > most {
            let what =
                format!("has payment {position} {times} times, and may have it {most} times");
            checks.add(WINDOWS, format!("{} {what}", describe(read, reading)));
        }
        let due = card.acknowledged_us(position).filter(|at_us| *at_us < complete_us);
        // The lag covers members. The counts of a removed one have a mark until its heir has them.
        let is_removed = |it: &&Payment| {
            let is_between =
                |churn: &Range<u64>| it.end_us <= churn.end && churn.start < read.begin_us;
            !is_permanent(it.node) && churns.iter().any(is_between)
        };
        let is_named = reading.is_partial && card.attempts_of(position).iter().any(is_removed);
        if let Some(at_us) = due.filter(|_| times == 0 && !is_named) {
            let (lag, age) = (reading.lag_ms, (read.begin_us - at_us) / 1_000);
            let what = format!(
                "reports a lag of {lag} ms, and lacks payment {position} of {age} ms before"
            );
            checks.add(LAG, format!("{} {what}", describe(read, reading)));
        }
    }
    if reading.lag_ms > PARTIAL_AFTER_MS && !reading.is_partial {
        let what = format!("has a lag of {} ms, and is not partial", reading.lag_ms);
        checks.add(LAG, format!("{} {what}", describe(read, reading)));
    }
}

/// Checks that the exact payments of a region have one order, wherever the card's home is.
fn check_exact(card: &CardHistory<'_>, checks: &mut CheckResult) {
    let exact = card.reads.iter().filter(|(read, it)| read.card.is_exact && !it.is_inexact);
    // A node may take the event of a retried payment out again.
    let only_attempt = |read: &Payment| read.position.filter(|at| card.attempts_of(*at).len() == 1);
    for (read, reading) in exact.clone() {
        checks.count("exact readings", 1);
        for (other, other_reading) in exact.clone().filter(|(it, _)| it.region == read.region) {
            let Some(position) = only_attempt(other).filter(|at| read.position != Some(*at)) else {
                continue;
            };
            let is_earlier = other.end_us < read.begin_us
                || only_attempt(read).is_some_and(|own| other_reading.times(own) == 0);
            if is_earlier && reading.times(position) == 0 {
                let what = format!("is exact, and lacks payment {position} at node {}", other.node);
                checks.add(HOMES, format!("{} {what}", describe(read, reading)));
            }
        }
    }
}

/// Checks that a second attempt does not see the first, and counts both kinds of retries at other
/// nodes. A node that joins may get the counts of one that has left, without its requests.
fn check_retries(card: &CardHistory<'_>, checks: &mut CheckResult) {
    for (position, attempts) in &card.attempts {
        let [first, second, ..] = attempts[..] else { continue };
        let (Ok(one), Ok(other)) = (&first.reply, &second.reply) else { continue };
        let is_certain = is_permanent(first.node) && is_permanent(second.node) && !one.is_partial;
        if is_certain && other.times(*position) > 0 {
            checks.add(UNSEEN, format!("{} sees its first attempt", describe(second, other)));
        }
        if one.decision_id != other.decision_id {
            checks.count("retries decided twice", 1);
        } else if first.node != second.node {
            checks.count("retries served by another node", 1);
        }
    }
}

/// Checks that all nodes decide while a region is cut off, and that their lag covers the cut.
fn check_cuts(records: &[Record], checks: &mut CheckResult) {
    let mut cut: Option<(&[u64], u64)> = None;
    for record in records {
        match record {
            Record::Fault { isolated, at_us, .. } if !isolated.is_empty() => {
                cut = Some((isolated, *at_us));
            }
            Record::Healed { at_us: healed_us, .. } => {
                let Some((isolated, cut_us)) = cut.take() else { continue };
                let is_during = |it: &Payment| it.begin_us > cut_us && it.end_us < *healed_us;
                for payment in payments(records).filter(|payment| is_during(payment)) {
                    let Payment { node, begin_us, .. } = payment;
                    let cut_ms = (begin_us - cut_us) / 1_000;
                    match &payment.reply {
                        Err(reason) => {
                            let what = format!("node {node} fails at {begin_us} us of a cut");
                            checks.add(MERGE, format!("{what}: {reason}"));
                        }
                        Ok(reading) if payment.position.is_none() && reading.lag_ms < cut_ms => {
                            let what = format!(
                                "has a lag of {} ms after {cut_ms} ms of a cut",
                                reading.lag_ms
                            );
                            checks.add(LAG, format!("{} {what}", describe(payment, reading)));
                        }
                        Ok(_) if isolated.contains(node) => {
                            checks.count("payments in a region that is cut off", 1);
                        }
                        Ok(_) => {}
                    }
                }
            }
            _ => {}
        }
    }
}

/// Checks the state after the last repair. A request without a response may count or not.
pub fn check_ending(records: &[Record], ending: &Ending, checks: &mut CheckResult) {
    let cards = cards(records);
    let mut first: BTreeMap<Card, (u64, u64)> = BTreeMap::new();
    for (node, card, reading) in &ending.windows {
        let Some(history) = cards.get(card) else { continue };
        checks.count("merged windows", 1);
        let mut add = |what: String| checks.add(WINDOWS, format!("at the end, {card:?} {what}"));
        for position in 0..DIGITS {
            let least = u64::from(history.acknowledged_us(position).is_some());
            let most = u64::from(!history.attempts_of(position).is_empty());
            let times = reading.times(position);
            if !(least..=most).contains(&times) {
                add(format!("has payment {position} {times} times at node {node}"));
            }
        }
        if reading.count != (0..DIGITS).map(|position| reading.times(position)).sum::<u64>() {
            add(format!(
                "has the count {} for the sum {} at node {node}",
                reading.count, reading.sum
            ));
        }
        let (other, sum) = *first.entry(*card).or_insert((*node, reading.sum));
        if sum != reading.sum {
            add(format!("has the sum {sum} at node {other}, and {} at node {node}", reading.sum));
        }
    }
    let reports = records.iter().filter_map(|record| match record {
        Record::Report(report) => Some((&report.decision_id, report.is_acknowledged)),
        _ => None,
    });
    let reports: HashMap<&String, bool> = reports.collect();
    for (id, outcomes) in &ending.decisions {
        checks.count("merged outcomes", 1);
        let least = usize::from(reports.get(id) == Some(&true));
        if !outcomes.as_ref().is_ok_and(|count| (least..=1).contains(count)) {
            checks.add(MERGE, format!("decision {id} got one outcome, and has {outcomes:?}"));
        }
    }
    check_results(records, &reports, ending, checks);
}

/// Checks that the homes of units have every exposure and every outcome once.
fn check_results(
    records: &[Record],
    reports: &HashMap<&String, bool>,
    ending: &Ending,
    checks: &mut CheckResult,
) {
    let count_units = |is_counted: fn(&Payment) -> bool| {
        let counted = payments(records).filter(|it| !it.card.is_exact && is_counted(it));
        let units: HashSet<_> =
            counted.filter_map(|it| Some((it.card.number, it.position?))).collect();
        units.len() as u64
    };
    let units = count_units(|payment| payment.reply.is_ok())..=count_units(|_| true);
    let acknowledged = reports.values().filter(|is_acknowledged| **is_acknowledged).count();
    let outcomes = acknowledged as u64..=reports.len() as u64;
    for (node, found_units, found_outcomes) in &ending.results {
        checks.count("results of the experiment", 1);
        if !units.contains(found_units) || !outcomes.contains(found_outcomes) {
            let what = format!(
                "the result at node {node} has {found_units} units and {found_outcomes} outcomes, \
                 not {units:?} and {outcomes:?}"
            );
            checks.add(HOMES, what);
        }
    }
}

#[cfg(test)]
mod tests;
