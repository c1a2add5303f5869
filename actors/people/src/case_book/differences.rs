//! The cases of decisions whose class a rollout's challenger changes. Pure.

use verdict_actors::reviews::Reviewable;
use verdict_api::Case;
use verdict_config::TimestampMs;
use verdict_config::definition::QueueDefinition;
use verdict_journal::DecisionId;

use super::Book;

impl Book {
    /// Returns whether a reviewer has given a decision its class, or has been asked to.
    pub fn has_asked_for_code(&self, id: DecisionId) -> bool {
        self.case_of(id).is_some_and(|case| {
            let has_code = case.reviews.last().is_some_and(|review| review.code.is_some());
            case.sampled || (case.sequence.is_some() && has_code)
        })
    }

    /// Gives a decision an unresolved case whose review needs a code.
    pub fn open_difference(
        &mut self,
        queue: &QueueDefinition,
        run: u64,
        decision: Reviewable,
        now: TimestampMs,
    ) {
        if self.has_asked_for_code(DecisionId(decision.id)) {
            return;
        }

        // The decision may join a case of a random sample, which must stay in that sample.
        let opened = self.open_again(queue, decision, (None, now)).and_then(|id| self.case(id));
        if let Some(case) = opened.filter(|case| !case.sampled) {
            self.put(&Case { sampled: true, rollout_run: Some(run), ..case });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_gets_one_case_that_is_in_no_random_sample() {
        let queue = QueueDefinition::default();
        let now = TimestampMs(0);
        let decision = |id| Reviewable {
            id,
            flow: "verify".to_owned(),
            unit_hash: Some("shop".to_owned()),
            ..Reviewable::default()
        };

        let mut book = Book::default();
        book.open_difference(&queue, 7, decision(1), now);
        let case = book.case(1).unwrap();
        assert_eq!((case.sampled, case.rollout_run), (true, Some(7)));
        assert_eq!(book.sample("verify").waiting, 0);
        assert_eq!(book.open(&queue, vec![decision(2)], (None, now)).cases, [2]);

        book.put(&Case { sequence: Some(1), ..case });
        book.open_difference(&queue, 7, decision(1), now);
        assert_eq!(book.head.last_id, 2, "an unclear difference opens no second case");
    }
}
