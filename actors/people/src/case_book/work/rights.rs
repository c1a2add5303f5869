//! The rule that says who may work on a case. Pure.
//!
//! The queue's next case, a case by its number and a review all ask here, so they cannot disagree.

use verdict_api::{Case, CaseFilter, CaseState};
use verdict_config::TimestampMs;
use verdict_consensus::guards::is_same_person;

/// A reviewer at one moment.
#[derive(Clone, Copy)]
pub(crate) struct Reviewer<'a> {
    pub name: &'a str,
    pub now: TimestampMs,
}

/// All of a case that can keep a reviewer from it. The indexes hold it, so a search parses no case.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Claim {
    is_resolved: bool,
    /// The reviewer with the newest lease, and its end.
    holder: Option<(String, TimestampMs)>,
    /// The assignee, and the time from which the case is due.
    assignee: Option<(String, TimestampMs)>,
    reviewers: Vec<String>,
    escalators: Vec<String>,
}

impl Claim {
    pub fn of(case: &Case) -> Self {
        Self {
            is_resolved: case.state == CaseState::Resolved,
            holder: case.lease.as_ref().map(|lease| (lease.reviewer.clone(), lease.until)),
            assignee: case.assignee.clone().map(|name| (name, case.due_at)),
            reviewers: case.reviews.iter().map(|review| review.lease.reviewer.clone()).collect(),
            escalators: case.escalated_before.iter().chain(&case.escalated_by).cloned().collect(),
        }
    }

    /// Returns the lease that has not ended: its reviewer and its end.
    pub fn holder(&self, now: TimestampMs) -> Option<(&str, TimestampMs)> {
        let (name, until) = self.holder.as_ref()?;
        (now < *until).then_some((name.as_str(), *until))
    }

    /// Returns whether the queue may give the case to a reviewer. An absent assignee holds it up only until it is due.
    pub fn is_free_for(&self, reviewer: Reviewer<'_>) -> bool {
        let may_pass = |(name, due): &(String, TimestampMs)| {
            is_same_person(name, reviewer.name) || *due <= reviewer.now
        };
        self.holder(reviewer.now).is_none()
            && self.check(reviewer).is_ok()
            && self.assignee.as_ref().is_none_or(may_pass)
    }

    /// Returns whether a case passes a filter. For `Overdue`, `rank` is its due time.
    pub fn passes(
        &self,
        filter: CaseFilter,
        rank: i64,
        Reviewer { name, now }: Reviewer<'_>,
    ) -> bool {
        let holder = self.holder(now).map(|it| it.0);
        let mut people = self.assignee.iter().map(|it| it.0.as_str()).chain(holder);
        match filter {
            CaseFilter::Mine => people.any(|person| is_same_person(person, name)),
            CaseFilter::Free => people.next().is_none(),
            CaseFilter::Overdue => rank <= now.0,
            CaseFilter::Escalated => !self.escalators.is_empty() || !self.reviewers.is_empty(),
        }
    }

    /// Checks that a reviewer may take the case, and judge it.
    ///
    /// # Errors
    /// The reason, as the end of a sentence about the case.
    pub fn check(&self, Reviewer { name, now }: Reviewer<'_>) -> Result<(), String> {
        let includes = |people: &[String]| people.iter().any(|person| is_same_person(person, name));
        if self.is_resolved {
            return Err("is resolved".to_owned());
        }
        if let Some((holder, until)) = self.holder(now).filter(|(holder, _)| *holder != name) {
            return Err(format!("belongs to {holder} until {until}"));
        }
        if includes(&self.reviewers) {
            return Err("has your review, and needs that of another person".to_owned());
        }
        if includes(&self.escalators) {
            return Err("was escalated by you, and needs the review of another person".to_owned());
        }
        Ok(())
    }
}
