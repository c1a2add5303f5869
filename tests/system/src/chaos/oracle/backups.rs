//! Invariant 23: every backup that reported success restores, with all that it claimed.

use std::collections::{HashMap, HashSet};

use serde_json::Value as Json;

use super::{CheckResult, Losses, calls, cases, erasures, visits};
use crate::chaos::backups::{Backup, Verified};
use crate::chaos::cases::key_of;
use crate::chaos::history::{Kind, Record};
use crate::chaos::records::{Kept, Sequel};

const BACKUPS: u8 = 23;
/// The smallest jump of a clock, which no node treats as an error.
const AHEAD_MS_MAX: i64 = 2_000;

pub fn check(records: &[Record], checks: &mut CheckResult) {
    for record in records {
        match record {
            Record::Verified(verified) => check_verified(verified, checks),
            Record::RestoredFromStore { backup, kept: Ok(kept) } => {
                check_restored(records, backup, kept, checks);
            }
            Record::RestoredFromStore { backup, kept: Err(error) } => {
                checks.add(BACKUPS, format!("backup {} does not restore: {error}", backup.id));
            }
            Record::DamagedInStore { object, is_reported } => {
                checks.count("damaged objects of the store", 1);
                if !is_reported {
                    checks.add(
                        BACKUPS,
                        format!("a backup passes its check with the damaged {object}"),
                    );
                }
            }
            _ => {}
        }
    }
}

fn check_verified(verified: &Verified, checks: &mut CheckResult) {
    let Verified { id, age_ms, fault } = verified;
    checks.count("verified backups", 1);
    if let Some(fault) = fault {
        checks.add(BACKUPS, format!("backup {id} reported success, and fails its check: {fault}"));
    }
    if *age_ms < -AHEAD_MS_MAX {
        checks.add(BACKUPS, format!("backup {id} is dated {} ms ahead", -age_ms));
    }
}

/// Checks that a restored cluster has all that was acknowledged before its backup began, the cases of
/// its decisions, and no unit that was erased, even later.
pub fn check_restored(records: &[Record], backup: &Backup, kept: &Kept, checks: &mut CheckResult) {
    let (losses, id) = (Losses::of(records), &backup.id);
    let is_claimed = |node, at_us| at_us < backup.begin_us && losses.must_survive(node, at_us);
    let listed: HashSet<&str> = kept.listed.iter().map(String::as_str).collect();
    for call in calls(records) {
        let decision = call.body().and_then(|body| body["decision_id"].as_str());
        let Some(decision) = decision.filter(|_| call.kind == Kind::Decision) else { continue };
        if is_claimed(call.node, call.end_us) {
            checks.count("restored decisions", 1);
            if !listed.contains(decision) {
                checks.add(BACKUPS, format!("backup {id} lacks decision {decision}"));
            }
        }
    }
    let exported: HashMap<String, &Json> =
        kept.exported.iter().map(|record| (key_of("decisions", record), record)).collect();
    for visit in visits(records).filter(|visit| visit.sequel == Sequel::Outcome) {
        let is_reported = visit.acknowledged_us.is_some_and(|at_us| at_us < backup.begin_us);
        let is_whole = |record: &&Json| {
            let mut observed = record["observed"].as_array().into_iter().flatten();
            let has_outcome = observed.any(|outcome| outcome["id"] == visit.id());
            record["input"] == visit.input && (has_outcome || !is_reported)
        };
        let found = exported.get(visit.id());
        if is_claimed(visit.node, visit.end_us) && !found.is_some_and(is_whole) {
            checks.add(BACKUPS, format!("backup {id} has decision {} as {found:?}", visit.id()));
        }
    }
    let mut restored = CheckResult::default();
    cases::check_opened(kept, &mut restored);
    erasures::check(records, kept, &mut restored);
    for violation in restored.violations {
        checks.add(violation.invariant, format!("after a restore, {}", violation.what));
    }
}
