//! Invariants of a history, checked with the history and the pure cores only.
//!
//! The numbers are those of the cluster's invariants:
//! - 1: no acknowledged write is lost or applied twice
//! - 2: a node's revision never decreases
//! - 3: decisions equal a pure replay
//! - 4: a node decides by nothing older than it has reported
//! - 5: no request mixes revisions
//! - 6: a blob matches its hash
//! - 7: responses without a majority are marked stale
//! - 8: watchers receive every revision once, in order
//! - 11: equal revision, equal state
//! - 12: nodes converge after a repair
//! - 13: windows have every decision once, on every node
//! - 14: the reported lag of windows is never below the true lag
//! - 15: homes of exact windows and of units move without loss
//! - 16: a region that is cut off decides on, and its decisions and outcomes merge afterwards
//! - 17: no single disk loses a decision or an acknowledged outcome
//! - 18: an erased unit is in no folder, and no copy has its key

mod decisions;
mod observations;
mod rebuild;
mod records;
mod regions;
mod states;
mod watches;
mod writes;

use std::collections::BTreeMap;

use serde::Serialize;

use super::history::{Call, Record};
use super::records::Kept;
use super::regions::Ending;
use rebuild::Rebuilt;
pub use records::Losses;

/// Maximum reported violations per invariant.
const REPORTED_MAX: usize = 20;

/// A violation of an invariant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Violation {
    /// The invariant's number.
    pub invariant: u8,
    /// Description of the violation.
    pub what: String,
}

/// Result of the oracle's checks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct CheckResult {
    /// The violations; empty if all invariants hold.
    pub violations: Vec<Violation>,
    /// Violations by invariant, including unreported ones.
    pub counts: BTreeMap<u8, u64>,
    /// Checked items by kind.
    pub checked: BTreeMap<String, u64>,
}

impl CheckResult {
    /// Adds a violation.
    pub fn add(&mut self, invariant: u8, what: String) {
        let count = self.counts.entry(invariant).or_default();
        *count += 1;
        if *count <= REPORTED_MAX as u64 {
            self.violations.push(Violation { invariant, what });
        }
    }

    pub(crate) fn count(&mut self, what: &str, by: usize) {
        *self.checked.entry(what.to_owned()).or_default() += by as u64;
    }
}

/// Returns the calls of a history, ordered by the time of sending.
fn calls(records: &[Record]) -> Vec<&Call> {
    let calls = records.iter().filter_map(|record| match record {
        Record::Call(call) => Some(call),
        _ => None,
    });
    let mut calls: Vec<&Call> = calls.collect();
    calls.sort_by_key(|call| call.begin_us);
    calls
}

/// Checks a history.
#[must_use]
pub fn check(records: &[Record]) -> CheckResult {
    let mut checks = CheckResult::default();
    let calls = calls(records);
    observations::check(&calls, records, &mut checks);
    let entries = records.iter().find_map(|record| match record {
        Record::Catalogue { entries, .. } => Some(entries),
        _ => None,
    });
    // Without a final read, there is nothing to compare. Invariant 12 reports the missing read.
    let rebuilt = entries.map(|entries| rebuild::rebuild(entries, &calls, &mut checks));
    let rebuilt = rebuilt.unwrap_or_else(Rebuilt::empty);
    if entries.is_some() {
        writes::check(&calls, &rebuilt, &mut checks);
    }
    decisions::check(&calls, records, &rebuilt, &mut checks);
    watches::check(records, &rebuilt, &mut checks);
    states::check(&calls, records, &rebuilt, &mut checks);
    regions::check(records, &mut checks);
    for record in records {
        if let Record::Kept(kept) = record {
            records::check(records, kept, &mut checks);
        }
    }
    checks
}

/// Returns whether a cluster has all records of a history, and nothing of its erased units.
#[must_use]
pub fn is_kept(records: &[Record], kept: &Kept) -> bool {
    let mut checks = CheckResult::default();
    records::check(records, kept, &mut checks);
    checks.violations.is_empty()
}

/// Returns whether all nodes have merged the payments and outcomes of a history.
#[must_use]
pub fn is_merged(records: &[Record], ending: &Ending) -> bool {
    let mut checks = CheckResult::default();
    regions::check_ending(records, ending, &mut checks);
    checks.violations.is_empty()
}

#[cfg(test)]
mod tests;
