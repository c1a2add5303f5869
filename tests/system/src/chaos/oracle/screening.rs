//! Invariants 29 and 30: a new hit gets its case, and exactly the dismissed hits are cleared.

use super::CheckResult;
use crate::chaos::records::Kept;

const FOUND: u8 = 29;
const DISMISSED: u8 = 30;

pub fn check(kept: &Kept, checks: &mut CheckResult) {
    for merchant in &kept.merchants {
        checks.count("merchants with a new hit", 1);
        checks.count("dismissed hits", usize::from(merchant.is_dismissed));
        if !merchant.has_case {
            checks.add(FOUND, format!("a new hit has no case: {merchant:?}"));
        }
        if merchant.is_dismissed != merchant.is_approved {
            checks.add(DISMISSED, format!("a decision and its dismissals disagree: {merchant:?}"));
        }
    }
}
