//! The end of cases that nobody reviews in an implicit queue. Pure.
//!
//! Nobody has asked for such a queue, so its cases must not pile up. A sanctions hit waits for a person.

use verdict_api::{Case, CaseState};
use verdict_config::TimestampMs;
use verdict_journal::DecisionId;

use super::{Book, Index};

/// The reviewer and the reason of a lapsed case. No person's name has a colon.
const REVIEWER: &str = "service:cases";
const REASON: &str = "expired";

impl Book {
    /// Returns whether a case would show its sanctions hit in `sanctions_hit`.
    fn is_marked(&self, id: u64) -> bool {
        self.head.unmarked_until.is_none_or(|last| id > last)
    }

    fn may_lapse(&self, case: &Case, before: TimestampMs) -> bool {
        let decisions = case.decisions.iter().flat_map(|id| id.parse::<DecisionId>());
        let mut times = decisions.map(|id| id.at()).chain([case.opened_at]);

        case.state == CaseState::Open && times.all(|at| at <= before) && !self.has_hit(case)
    }

    /// Iterates over the cases of a flow's implicit queue that may lapse, because they have got no
    /// decision after `before`.
    pub fn lapsed<'b>(&'b self, lane: &'b str, before: TimestampMs) -> impl Iterator<Item = u64> {
        let waiting = self.ascending((Index::Due, lane), i64::MIN);
        let marked = waiting.filter(|(_, id, _)| self.is_marked(*id));
        let cases = marked.filter_map(|(_, id, _)| self.case(id));
        // The queue has one `due`, so this is the order of their opening.
        let old = cases.take_while(move |case| case.opened_at <= before);
        old.filter(move |case| self.may_lapse(case, before)).map(|case| case.id)
    }

    /// Resolves a lapsed case without a label, unless a reviewer holds it or it has changed.
    pub fn close_lapsed(&mut self, id: u64, before: TimestampMs, now: TimestampMs) {
        let Some(case) = self.case(id) else { return };
        let is_held = case.lease.as_ref().is_some_and(|lease| now < lease.until);
        if is_held || !self.is_marked(id) || !self.may_lapse(&case, before) {
            return;
        }

        self.close(case, REVIEWER, REASON, now);
    }
}

#[cfg(test)]
mod tests {
    use verdict_actors::reviews::Reviewable;
    use verdict_config::definition::{QueueDefinition, ReviewLabel};

    use super::*;

    #[test]
    fn an_old_case_closes_without_a_label_unless_it_has_a_sanctions_hit() {
        let queue = QueueDefinition { queue: "pay".to_owned(), ..QueueDefinition::default() };
        let mut book = Book::default();
        let mut open = |at_ms: i64, unit: &str, has_sanctions_hit: bool| {
            let decision = Reviewable {
                id: DecisionId::new(TimestampMs(at_ms), 1, 0).0,
                flow: "pay".to_owned(),
                unit_hash: Some(unit.to_owned()),
                has_sanctions_hit,
                ..Reviewable::default()
            };
            book.open(&queue, vec![decision], (None, TimestampMs(at_ms))).cases
        };
        open(1, "old", false);
        open(2, "listed", true);
        open(3, "returning", false);
        assert_eq!(open(20, "returning", false), [3]);
        assert_eq!(open(21, "listed", false), [4], "a later decision must not hide the hit");

        let before = TimestampMs(10);
        assert_eq!(Vec::from_iter(book.lapsed("pay/pay", before)), [1]);

        book.close_lapsed(1, before, TimestampMs(30));
        let closed = book.case(1).unwrap();
        assert_eq!(closed.state, CaseState::Resolved);
        assert_eq!(closed.reviews[0].label, ReviewLabel::Unknown);
        assert_eq!(book.resolved_after(0).count(), 1);
        assert_eq!(book.lapsed("pay/pay", before).count(), 0);
    }
}
