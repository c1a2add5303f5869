//! Invariant 22: a window equals the records that it counts, or the decision is marked.
//!
//! A record that was lost with its node counts until the rebuild, and may be absent after it.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;

use serde_json::Value as Json;

use super::{CheckResult, Losses};
use crate::chaos::history::Record;
use crate::chaos::records::Kept;
use crate::chaos::schedule::Fault;
use crate::chaos::windows::{COUNTED_US, Charge, LONG_FLOW, flow_of, input};

const WINDOWS: u8 = 22;
/// The time for which a reserved request may count after it has failed. Readers cannot tell it from a parallel one.
const RESERVATION_US: u64 = 10_000_000;

/// The death of a node whose windows are in Valkey.
pub struct Kill {
    pub node: u64,
    /// From before the signal until the process is gone, in microseconds.
    pub time: Range<u64>,
}

impl Kill {
    fn cuts_off(&self, charge: &Charge) -> bool {
        charge.node == self.node
            && charge.begin_us <= self.time.end
            && self.time.start <= charge.end_us
    }
}

/// Returns whether a read may count the reservation of a payment that got no decision. Without
/// `kills`, any fault may have ended that payment.
fn may_be_reserved(charge: &Charge, read: &Charge, kills: Option<&[Kill]>) -> bool {
    charge.sum.is_none()
        && read.begin_us <= charge.end_us + RESERVATION_US
        && kills.is_none_or(|kills| kills.iter().any(|kill| kill.cuts_off(charge)))
}

/// Returns the periods in which a clock was wrong. A node needs a moment to detect that.
fn wrong_times(records: &[Record]) -> Vec<Range<u64>> {
    let moves_clocks = |name: &str| Fault::named(name).is_some_and(Fault::moves_clocks);
    let (mut periods, mut begun_us) = (Vec::new(), 0);
    for record in records {
        match record {
            Record::Fault { at_us, .. } => begun_us = *at_us,
            Record::Healed { name, at_us } if moves_clocks(name) => periods.push(begun_us..*at_us),
            _ => {}
        }
    }
    periods
}

pub fn check(records: &[Record], kept: &Kept, kills: Option<&[Kill]>, checks: &mut CheckResult) {
    let mut cards: BTreeMap<u64, Vec<&Charge>> = BTreeMap::new();
    for record in records {
        if let Record::Charge(charge) = record {
            cards.entry(charge.card).or_default().push(charge);
        }
    }
    let (losses, wrong_times) = (Losses::of(records), wrong_times(records));
    let recorded: HashSet<&Json> = kept.charged.iter().collect();
    let has_right_time = |charge: &Charge| {
        !wrong_times.iter().any(|it| it.start < charge.end_us && charge.begin_us < it.end)
    };
    for charges in cards.values() {
        let has_record = |charge: &&Charge| recorded.contains(&input(charge.card, charge.position));
        let is_recorded: Vec<bool> = charges.iter().map(has_record).collect();
        for read in charges.iter().filter(|read| has_right_time(read)) {
            let Some(sum) = read.sum.filter(|sum| !sum.is_marked) else { continue };
            let is_long = flow_of(read.card) == LONG_FLOW;
            checks.count("windows against records", 1);
            checks.count("long windows against records", is_long.into());
            // The lag is in whole milliseconds.
            let complete_us = read.begin_us.saturating_sub((sum.lag_ms + 1) * 1_000);
            for (charge, &is_recorded) in charges.iter().zip(&is_recorded) {
                let may_count = is_recorded || losses.has(charge.node);
                let is_lost = !is_recorded && losses.has_before(charge.node, read.end_us);
                let is_due = charge.sum.is_some()
                    && !is_lost
                    && charge.end_us < complete_us
                    && (is_long || read.end_us < charge.begin_us + COUNTED_US)
                    && has_right_time(charge);
                let is_reserved = may_be_reserved(charge, read, kills);
                let most =
                    u64::from((may_count || is_reserved) && charge.position != read.position);
                let least = u64::from(is_due).min(most);
                let times = (sum.value >> (2 * charge.position)) & 3;
                if !(least..=most).contains(&times) {
                    let what = format!("counts {charge:?} {times} times, in place of {most}");
                    checks.add(WINDOWS, format!("{read:?} has no mark, and {what}"));
                }
            }
        }
    }
}
