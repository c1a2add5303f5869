//! The draft or the base: its windows, and the counts that need its rules and models.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verdict_config::definition::Outcome;
use verdict_decisions::{BriefDecision, RequestRejected, Session, TestScorer};

use super::curve::{Negatives, Scores};
use super::report::Observation;
use super::{BacktestSide, BacktestTally, Case, Decided, RuleTally, Served};
use crate::{PastDecision, Timeline};

/// The session and the decision of one side, as far as it has them.
pub(super) type SideResult = (Option<Session>, Option<Decided>);

#[derive(Debug)]
pub(super) struct Side {
    pub timeline: Timeline,
    /// Whether a window counts outcomes, so that cases before the period need a decision too.
    pub counts_outcomes: bool,
    /// Whether a replay of the learning loop decides the cases.
    pub is_served: bool,
    rules: BTreeMap<Arc<str>, RuleTally>,
    pub scores: Scores,
    /// The decisions with a window that reaches back before the history.
    pub not_warm: u64,
    pub model_failures: u64,
    pub first_model_failure: Option<String>,
}

/// The counts of a side in one part of a history.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SideCounts {
    rules: BTreeMap<Arc<str>, RuleTally>,
    scores: Scores,
    not_warm: u64,
    unanswered: u64,
    model_failures: u64,
    first_model_failure: Option<String>,
}

impl Side {
    pub fn new(timeline: Timeline) -> Self {
        let flow = timeline.flow();
        Self {
            counts_outcomes: !timeline.is_split
                && flow.windows().iter().any(|read| flow.counts_outcomes(read)),
            rules: flow.rule_names().map(|name| (name.into(), RuleTally::default())).collect(),
            scores: Scores::new(flow),
            is_served: false,
            not_warm: 0,
            model_failures: 0,
            first_model_failure: None,
            timeline,
        }
    }

    /// Decides a request if its outcome matters, and counts it in the windows.
    pub fn run(
        &mut self,
        case: &Case<'_>,
        request: Result<&PastDecision, RequestRejected>,
        models: &dyn TestScorer,
    ) -> SideResult {
        let decides = case.is_selected || self.counts_outcomes;
        let flow = Arc::clone(self.timeline.flow());
        let recorded = |window| if decides { (case.recorded)(&flow, window) } else { Some(None) };
        let begun = request.and_then(|past| Ok((self.timeline.begin_with(past, recorded)?, past)));
        let (mut session, past) = match begun {
            Ok(begun) => begun,
            Err(rejected) => return (None, Some(Err(self.without_secrets(rejected)))),
        };
        let decided = decides.then(|| self.timeline.decide(&mut session, models));
        // The control group would have lifted this decline again.
        let is_drawn = case.control_weight.and(flow.definition().control_percent()).is_some();
        let outcome = match decided.as_ref().map(|it| it.outcome) {
            Some(Outcome::Decline) if is_drawn => Some(Outcome::Approve),
            outcome => outcome.or(past.outcome),
        };
        self.timeline.count(&session, past, outcome);
        decided.iter().for_each(|decided| self.count_failure(decided));
        (Some(session), decided.map(Ok))
    }

    /// Takes a decision of the caller in place of [`Self::run`].
    pub fn accept(&mut self, served: Served) -> SideResult {
        self.is_served = true;
        match served {
            Ok((session, decided)) => {
                self.count_failure(&decided);
                (Some(session), Some(Ok(decided)))
            }
            Err(rejected) => (None, Some(Err(self.without_secrets(rejected)))),
        }
    }

    fn count_failure(&mut self, decided: &BriefDecision) {
        if let Some(failure) = &decided.model_failure {
            self.model_failures += 1;
            self.first_model_failure.get_or_insert_with(|| failure.clone());
        }
    }

    /// Replaces the messages that may quote the value of a sensitive field.
    fn without_secrets(&self, mut rejected: RequestRejected) -> RequestRejected {
        let columns = self.timeline.flow().columns();
        for fault in &mut rejected.faults {
            let mut parts = fault.path.split(['.', '[']);
            if parts.any(|part| columns.iter().any(|it| it.is_sensitive && *it.name == *part))
                || verdict_config::personal::is_in_text(&fault.message)
            {
                fault.message = "this sensitive value is absent, or does not fit its field".into();
            }
        }
        rejected
    }

    pub fn measure(&mut self, case: &Case<'_>, decided: Option<&Decided>, seen: Observation) {
        let decided = decided.and_then(|decided| decided.as_ref().ok());
        self.scores.add(decided, seen);
        self.not_warm += u64::from(Some(case.past.as_of) < self.timeline.warm_from());
        for name in decided.iter().flat_map(|decided| &decided.hits) {
            let rule = self.rules.entry(Arc::clone(name)).or_default();
            rule.tally.add(seen);
            rule.changed += u64::from(seen.from != seen.to);
        }
    }

    pub fn into_counts(self) -> SideCounts {
        let Self { rules, scores, not_warm, model_failures, first_model_failure, .. } = self;
        let unanswered = self.timeline.unanswered;
        SideCounts { rules, scores, not_warm, unanswered, model_failures, first_model_failure }
    }

    pub fn merge(&mut self, other: SideCounts) {
        for (name, hits) in other.rules {
            let rule = self.rules.entry(name).or_default();
            rule.tally = rule.tally.merged(hits.tally);
            rule.changed += hits.changed;
        }
        self.scores.merge(other.scores);
        self.not_warm += other.not_warm;
        self.timeline.unanswered += other.unanswered;
        self.model_failures += other.model_failures;
        self.first_model_failure = self.first_model_failure.take().or(other.first_model_failure);
    }

    /// Adds the results of rules and models to a report.
    pub fn complete(&self, report: &mut BacktestSide, all: BacktestTally) {
        let complete = |(name, hits): (&Arc<str>, &RuleTally)| RuleTally {
            rule: name.to_string(),
            missed: all.positives.saturating_sub(hits.tally.positives),
            ..hits.clone()
        };
        report.rules = self.rules.iter().map(complete).collect();
        report.rules.sort_by_key(|rule| std::cmp::Reverse(rule.tally.count));
        report.average_precision = self.scores.average_precision(Negatives::Labelled);
        if all.undisputed > 0 {
            report.average_precision_so_far = self.scores.average_precision(Negatives::SoFar);
        }
        report.model_failures = self.model_failures;
    }
}
