//! Invariants 27 and 28: a retry does not see its first attempt, and its request counts once.

use super::CheckResult;
use crate::chaos::history::Record;
use crate::chaos::records::Kept;
use crate::chaos::retries::{Retried, certain};

/// A retry does not see its first attempt.
pub const UNSEEN: u8 = 27;
/// A request that was decided twice counts once.
const ONCE: u8 = 28;

pub fn check_windows(records: &[Record], checks: &mut CheckResult) {
    for retried in certain(records) {
        let Retried { first, second, .. } = retried;
        checks.count("retries", 1);
        checks.count("retries decided twice", usize::from(first.decision_id != second.decision_id));
        if second.count > 0 {
            checks.add(UNSEEN, format!("a retry sees its first attempt: {retried:?}"));
        }
    }
}

pub fn check_counts(kept: &Kept, checks: &mut CheckResult) {
    for (request_id, count) in &kept.doubles {
        checks.count("counts of requests with two decisions", 1);
        if *count != 1 {
            checks.add(ONCE, format!("the request {request_id} counts {count} times"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chaos::retries::Attempt;

    /// Returns the violations if a retry at 100 s reads a count. Faults end at the given seconds.
    fn violations(count: u64, faults: &[(&str, u64)]) -> usize {
        let attempt = |node: u64, count| Attempt {
            node,
            begin_us: 100_000_000,
            end_us: 100_001_000,
            decision_id: node.to_string(),
            count,
            is_partial: false,
        };
        let (first, second) = (attempt(1, 0), attempt(2, count));
        let mut records = vec![Record::Retried(Retried { request_id: "r".into(), first, second })];
        for (name, second) in faults {
            records.push(Record::Healed { name: (*name).to_owned(), at_us: second * 1_000_000 });
        }
        let mut checks = CheckResult::default();
        check_windows(&records, &mut checks);
        checks.violations.len()
    }

    #[test]
    fn a_retry_that_sees_itself_is_found_unless_a_fault_excuses_it() {
        assert_eq!(violations(0, &[("kill-leader", 110)]), 0);
        assert_eq!(violations(1, &[("kill-leader", 110), ("replace", 120)]), 1);
        assert_eq!(violations(1, &[("replace", 80), ("delay", 90), ("loss", 110)]), 1);
        assert_eq!(violations(1, &[("delay", 90), ("replace", 110)]), 0);
        assert_eq!(violations(1, &[("replace", 90), ("delay", 110)]), 0);
        assert_eq!(violations(1, &[("clock-leader", 80), ("delay", 90), ("loss", 110)]), 0);
    }

    #[test]
    fn a_request_that_counts_twice_or_never_is_found() {
        for (count, expected) in [(0, 1), (1, 0), (2, 1)] {
            let kept = Kept { doubles: [("r".to_owned(), count)].into(), ..Kept::default() };
            let mut checks = CheckResult::default();
            check_counts(&kept, &mut checks);
            assert_eq!(checks.violations.len(), expected, "{count}");
        }
    }
}
