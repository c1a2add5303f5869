//! The random samples of flows with a target accuracy, and their thresholds. Pure.

use std::collections::{BTreeMap, BTreeSet};

use verdict_actors::samples::ACCURACY_PREFIX;
use verdict_decisions::accuracy::FlowAccuracy;
use verdict_journal::DecisionId;

use super::{Book, Index, parse};

/// The most cases of a sample. Older ones leave it, so that the thresholds follow the traffic.
const CASES_MAX: usize = 2_000;
/// The fewest resolved cases for each unresolved one among them.
const RESOLVED_PER_WAITING: usize = 50;

/// The reviewed part of a flow's sample.
pub(crate) struct Sample {
    /// The reviewer's code, by the id of the decision. It is empty if the reviewer could give none.
    pub codes: BTreeMap<u128, String>,
    pub waiting: usize,
}

/// Returns the newest run of resolved cases in which nearly none was skipped. Reviewers take risky or
/// easy cases first, so the resolved cases alone are no random sample. Both lists ascend.
fn find_complete_run<'a>(resolved: &'a [u64], waiting: &[u64]) -> &'a [u64] {
    let waiting_before = |case: u64| waiting.partition_point(|other| *other < case);

    for end in (1..=resolved.len()).rev() {
        let start = end.saturating_sub(CASES_MAX);
        let skipped = waiting_before(resolved[end - 1]) - waiting_before(resolved[start]);
        if skipped * RESOLVED_PER_WAITING <= end - start {
            return &resolved[start..end];
        }
    }
    &[]
}

impl Book {
    pub fn sample(&self, flow: &str) -> Sample {
        let [resolved, waiting] = [Index::SampleResolved, Index::SampleWaiting].map(|index| {
            self.ascending((index, flow), 0).map(|(_, id, _)| id).collect::<Vec<u64>>()
        });
        let newest_first = find_complete_run(&resolved, &waiting).iter().rev();

        let mut codes = BTreeMap::new();
        let mut units = BTreeSet::new();
        for case in newest_first.filter_map(|id| self.case(*id)) {
            let decision = case.decisions.last().and_then(|id| id.parse::<DecisionId>().ok());
            let Some(decision) = decision else { continue };

            // Two cases of one unit are not independent.
            if case.unit_hash.is_none_or(|unit| units.insert(unit)) {
                codes.insert(decision.0, self.find_code(decision).unwrap_or_default());
            }
        }
        Sample { codes, waiting: waiting.len() }
    }

    /// Returns the newest code among the resolved cases of a decision, so a second case corrects a typo.
    fn find_code(&self, decision: DecisionId) -> Option<String> {
        let decision = decision.to_string();
        let mut resolved = self.descending((Index::Decision, &decision), 0);
        resolved.find_map(|(_, id)| {
            self.case(id).filter(|case| case.reopened.is_none())?.reviews.pop()?.code
        })
    }

    pub fn accuracy(&self, flow: &str) -> Option<FlowAccuracy> {
        parse(self.stored.get(&format!("{ACCURACY_PREFIX}{flow}")))
    }

    pub fn set_accuracy(&mut self, accuracy: &FlowAccuracy) {
        self.write(format!("{ACCURACY_PREFIX}{}", accuracy.flow), accuracy);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cases_that_were_picked_from_a_backlog_do_not_count() {
        let (picked, left): (Vec<u64>, Vec<u64>) =
            (1..=300).partition(|case| *case <= 100 || case % 10 == 0);
        assert_eq!(find_complete_run(&picked, &left).len(), 100);

        let all_but_one: Vec<u64> = (1..=3_000).filter(|case| *case != 2_500).collect();
        let run = find_complete_run(&all_but_one, &[2_500]);
        assert_eq!((run.len(), run.last()), (CASES_MAX, Some(&3_000)));
        assert!(find_complete_run(&[], &[1]).is_empty());
    }
}
