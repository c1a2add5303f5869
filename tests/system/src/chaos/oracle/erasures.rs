//! Invariant 24: an erased unit is found by no search and in no case.

use std::collections::HashSet;

use super::{CheckResult, visits};
use crate::chaos::cases::{decisions_of, key_of};
use crate::chaos::history::Record;
use crate::chaos::records::{Kept, Sought, Visit};

const ERASURES: u8 = 24;

pub fn check(records: &[Record], kept: &Kept, checks: &mut CheckResult) {
    let erased: HashSet<&str> =
        visits(records).filter(|it| it.is_erased()).map(Visit::id).collect();
    for case in &kept.cases {
        for id in decisions_of(case).filter(|id| erased.contains(id)) {
            checks
                .add(ERASURES, format!("case {} has decision {id} of an erased unit", case["id"]));
        }
    }
    for record in kept.exported.iter().filter(|record| record["input"]["card"].is_string()) {
        if erased.contains(key_of("decisions", record).as_str()) {
            checks.add(ERASURES, format!("an export has the erased {}", record["input"]["card"]));
        }
    }
    kept.sought.iter().for_each(|sought| check_sought(sought, checks));
}

pub fn check_sought(sought: &Sought, checks: &mut CheckResult) {
    let Sought { node, filter, found } = sought;
    checks.count("searches for erased units", 1);
    if *found > 0 {
        checks.add(ERASURES, format!("node {node} finds {found} decisions by the erased {filter}"));
    }
}
