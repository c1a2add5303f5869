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
//! - 20: each `review` decision is in one case, and each resolution has its effects
//! - 21: each stream has every item, or reports a gap
//! - 22: a window equals the records that it counts, or the decision is marked
//! - 23: every backup that reported success restores, with all that it claimed
//! - 24: an erased unit is found by no search and in no case
//! - 25: whatever is lost is named until an operator accepts it
//! - 26: a node that cannot be trusted leaves the service
//! - 27: a retry does not see its first attempt
//! - 28: a request that was decided twice counts once
//! - 29: a new hit gets its case
//! - 30: exactly the dismissed hits are cleared
//! - 34: no change of configuration alters a publisher's or a reviewer's entries
//! - 35: no merge loses an acknowledged edit
//! - 36: soon after the last fault, with no open loss, no mark, alert or refusal is left

pub(super) mod alarms;
mod backups;
mod cases;
mod decisions;
mod erasures;
mod observations;
mod rebuild;
mod records;
mod regions;
mod retries;
mod screening;
mod states;
mod teamwork;
mod watches;
pub(super) mod windows;
mod writes;

use std::collections::BTreeMap;

use serde::Serialize;

use super::backups::Backup;
use super::history::{Call, Record};
use super::records::{Kept, Visit};
use super::regions::Ending;
use rebuild::Rebuilt;
pub use records::Losses;
pub use teamwork::MERGES;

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

/// Returns the customers of a history.
pub fn visits(records: &[Record]) -> impl Iterator<Item = &Visit> {
    records.iter().filter_map(|record| match record {
        Record::Visit(visit) => Some(visit),
        _ => None,
    })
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
        teamwork::check(&calls, records, &rebuilt, &mut checks);
    }
    decisions::check(&calls, records, &rebuilt, &mut checks);
    watches::check(records, &rebuilt, &mut checks);
    states::check(&calls, records, &rebuilt, &mut checks);
    regions::check(records, &mut checks);
    retries::check_windows(records, &mut checks);
    backups::check(records, &mut checks);
    alarms::check(records, &mut checks);
    for record in records {
        match record {
            Record::Kept(kept) => {
                check_kept(records, kept, &mut checks);
                windows::check(records, kept, None, &mut checks);
            }
            Record::Sought(sought) => erasures::check_sought(sought, &mut checks),
            _ => {}
        }
    }
    checks
}

/// Checks what may need a moment to arrive after the last repair.
fn check_kept(records: &[Record], kept: &Kept, checks: &mut CheckResult) {
    records::check(records, kept, checks);
    cases::check(records, kept, checks);
    erasures::check(records, kept, checks);
    retries::check_counts(kept, checks);
    screening::check(kept, checks);
}

/// Returns whether a restored cluster has all that its backup claimed, and nothing that was erased.
#[must_use]
pub fn is_restored(records: &[Record], backup: &Backup, kept: &Kept) -> bool {
    let mut checks = CheckResult::default();
    backups::check_restored(records, backup, kept, &mut checks);
    checks.violations.is_empty()
}

/// Returns whether a cluster has all records of a history, and nothing of its erased units.
#[must_use]
pub fn is_kept(records: &[Record], kept: &Kept) -> bool {
    let mut checks = CheckResult::default();
    check_kept(records, kept, &mut checks);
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
mod promise_tests;
#[cfg(test)]
mod tests;
