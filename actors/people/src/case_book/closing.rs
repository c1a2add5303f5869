//! The end of cases without a review, and the cases that must wait for one. Pure.

use verdict_api::{Case, CaseState, CloseCases, Lease, Review};
use verdict_config::TimestampMs;
use verdict_config::definition::ReviewLabel;
use verdict_journal::DecisionId;

use super::{Book, Index};

/// The reason of a case that a person has closed. It is also the id of the lease, which no real
/// lease has.
pub(crate) const CLOSED: &str = "closed";

/// Why a case stays open although it matches the filter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Obstacle {
    Hit,
    InReview,
    /// A sample with gaps would misstate a classifier's accuracy, or stall its rollout.
    Sampled,
}

pub(crate) fn is_closed(case: &Case) -> bool {
    case.reviews.last().is_some_and(|review| review.lease.id == CLOSED)
}

/// Returns whether a case and all its decisions pass a filter.
pub(crate) fn matches(filter: &CloseCases, case: &Case, now: TimestampMs) -> bool {
    let is_old = |at: TimestampMs| filter.older_than.is_none_or(|age| now.0 - at.0 >= age.0);
    let is_in_period = |at: TimestampMs| {
        filter.since.is_none_or(|since| since <= at) && filter.until.is_none_or(|until| at < until)
    };
    let mut decisions = case.decisions.iter().flat_map(|id| id.parse::<DecisionId>());

    filter.flow.as_ref().is_none_or(|flow| *flow == case.flow)
        && filter.pattern.as_ref().is_none_or(|pattern| *pattern == case.pattern)
        && filter.expected_loss_max.is_none_or(|most| case.expected_loss <= most)
        && is_old(case.opened_at)
        && decisions.all(|id| is_old(id.at()) && is_in_period(id.at()))
}

impl Book {
    pub fn find_obstacle(&self, case: &Case, now: TimestampMs) -> Option<Obstacle> {
        let is_in_review = case.state != CaseState::Open
            || case.lease.as_ref().is_some_and(|lease| now < lease.until)
            || case.assignee.is_some()
            || case.escalated_by.is_some()
            || case.reopens.is_some();

        if case.cause.is_some() || self.has_hit(case) {
            Some(Obstacle::Hit)
        } else if is_in_review {
            Some(Obstacle::InReview)
        } else {
            case.sampled.then_some(Obstacle::Sampled)
        }
    }

    /// Resolves a case without a label.
    pub fn close(&mut self, mut case: Case, by: &str, reason: &str, now: TimestampMs) {
        let lease = Lease {
            id: reason.to_owned(),
            reviewer: by.to_owned(),
            since: now,
            until: now,
            decisions: case.decisions.len() as u32,
        };
        case.reviews.push(Review {
            lease,
            reason: reason.to_owned(),
            label: ReviewLabel::Unknown,
            list: None,
            dismissed: None,
            code: None,
            at: now,
        });
        case.lease = None;
        case.assignee = None;
        case.state = CaseState::Resolved;
        case.sequence = Some(self.advance_sequence(now));
        self.put(&case);
    }

    /// Returns whether a person has closed a case, without parsing it.
    pub fn was_closed(&self, id: u64) -> bool {
        let first = self.ascending((Index::Closed, ""), id.cast_signed()).next();
        first.is_some_and(|(_, found, _)| found == id)
    }
}

#[cfg(test)]
mod tests {
    use verdict_config::time::DurationMs;

    use super::*;

    const NOW: TimestampMs = TimestampMs(100);

    #[test]
    fn every_decision_of_a_case_must_pass_the_filter() {
        let decisions = [10, 30].map(|at| DecisionId::new(TimestampMs(at), 1, 0).to_string());
        let case = Case { decisions: decisions.into(), expected_loss: 5, ..Case::default() };
        let any = CloseCases::default;

        for (filter, passes) in [
            (any(), true),
            (CloseCases { older_than: Some(DurationMs(70)), ..any() }, true),
            (CloseCases { older_than: Some(DurationMs(71)), ..any() }, false),
            (CloseCases { since: Some(TimestampMs(10)), ..any() }, true),
            (CloseCases { since: Some(TimestampMs(11)), ..any() }, false),
            (CloseCases { until: Some(TimestampMs(30)), ..any() }, false),
            (CloseCases { expected_loss_max: Some(4), ..any() }, false),
            (CloseCases { flow: Some("other".to_owned()), ..any() }, false),
            (CloseCases { pattern: Some("other".to_owned()), ..any() }, false),
        ] {
            assert_eq!(matches(&filter, &case, NOW), passes, "{filter:?}");
        }
    }

    #[test]
    fn hits_samples_and_the_work_of_reviewers_stay_open() {
        let mut book = Book::default();
        let plain = || Case { id: 1, ..Case::default() };
        let text = || Some("text".to_owned());

        for (case, obstacle) in [
            (plain(), None),
            (Case { sanctions_hit: true, ..plain() }, Some(Obstacle::Hit)),
            (Case { cause: text(), ..plain() }, Some(Obstacle::Hit)),
            (Case { state: CaseState::SecondReview, ..plain() }, Some(Obstacle::InReview)),
            (Case { assignee: text(), ..plain() }, Some(Obstacle::InReview)),
            (Case { escalated_by: text(), ..plain() }, Some(Obstacle::InReview)),
            (Case { sampled: true, ..plain() }, Some(Obstacle::Sampled)),
        ] {
            assert_eq!(book.find_obstacle(&case, NOW), obstacle, "{case:?}");
        }

        book.close(plain(), "ann", CLOSED, NOW);
        assert_eq!([0, 1, 2].map(|id| book.was_closed(id)), [false, true, false]);
    }
}
