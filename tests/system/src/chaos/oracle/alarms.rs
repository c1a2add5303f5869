//! Invariants 25, 26 and 36: whatever is lost is named until an operator accepts it, a node that
//! cannot be trusted leaves the service, and a repaired cluster is quiet.

use super::CheckResult;
use crate::chaos::history::{Naming, Record};

const LOSSES: u8 = 25;
const SERVICE: u8 = 26;
const QUIET: u8 = 36;

pub fn check(records: &[Record], checks: &mut CheckResult) {
    for record in records {
        match record {
            Record::Lost { fault, count, before, accepted } => {
                checks.count("lost decisions", *count);
                if *count > 0 && *before != Naming::EVERYWHERE {
                    checks.add(LOSSES, format!("{fault} loses {count} decisions, with {before:?}"));
                }
                if *accepted != Naming::default() {
                    checks
                        .add(LOSSES, format!("the loss by {fault} is accepted, with {accepted:?}"));
                }
            }
            Record::Distrusted { fault, node, failure } => {
                checks.count("nodes that had to leave", 1);
                if let Some(failure) = failure {
                    checks.add(
                        SERVICE,
                        format!("node {node} stays in service during {fault}: {failure}"),
                    );
                }
            }
            Record::Quiet { clean_reads: Ok(count), .. } => {
                checks.count("windows of a quiet cluster", *count);
            }
            Record::Quiet { after, clean_reads: Err(left) } => {
                checks.add(QUIET, format!("after {after}, {left}"));
            }
            _ => {}
        }
    }
}
