//! The writes of a screening into a unit's file: carried hits, and the case for new ones.

use verdict_actors::reviews::Reviewable;
use verdict_api::{CarriedHit, UnitHit};
use verdict_cluster::ClusterError;
use verdict_consensus::Log;
use verdict_journal::DecisionId;
use verdict_supervision::clock;

use super::assessment::{Assessment, Assessor};
use crate::case_book::Book;
use crate::case_book::hits::counts_from;
use crate::case_book::shares::QueuePart;
use crate::cases::intake::{check_room, check_share};
use crate::cases::upkeep::is_erased;
use crate::cases::{queue_for_hits, queue_of};

/// The decision of a case for new hits.
pub(super) struct Subject {
    pub decision: Reviewable,
    /// Whether monitoring has just made it, so that the intake may have opened its case.
    pub is_fresh: bool,
}

impl Assessor<'_> {
    /// Notes the carried hits of a unit. With a subject, the same write opens the case for the new ones.
    pub async fn file(
        &self,
        unit: &str,
        found: Assessment,
        subject: Option<Subject>,
    ) -> Result<(), ClusterError> {
        let Assessment { current, mut carried, new } = found;
        if carried.is_empty() && subject.is_none() {
            return Ok(());
        }

        let filing = self.cluster.change_book(|book| {
            check_room(book)?;
            let journals = self.runtime.journals().owned();
            let mut holders = current.iter().flat_map(|hit| hit.decision_id.parse::<DecisionId>());
            if holders.any(|id| is_erased(&journals, unit, id.at())) {
                return Ok(());
            }

            if let Some(subject) = subject {
                carried.extend(self.open_case(book, unit, subject, new)?);
            }
            let mut notes = book.notes(unit, self.flow.name());
            book.carry(&mut notes, carried, &current);
            book.set_notes(unit, self.flow.name(), &notes);
            Ok(())
        });
        filing.await
    }

    fn open_case(
        &self,
        book: &mut Book,
        unit: &str,
        subject: Subject,
        hits: Vec<UnitHit>,
    ) -> Result<Vec<CarriedHit>, ClusterError> {
        let queue = queue_for_hits(self.flow.definition());
        let queue = queue_of(&self.cluster.log().catalogue(), queue);
        check_share(book, QueuePart::Hits, &queue.queue)?;

        let id = DecisionId(subject.decision.id);
        let now = clock::now();

        let opened = book.case_of(id).filter(|_| subject.is_fresh).map(|case| case.id);
        let decision = Reviewable { is_new_hit: true, has_sanctions_hit: true, ..subject.decision };
        let case = opened.or_else(|| book.open_again(&queue, decision, (None, now)));
        let case = case.ok_or_else(ClusterError::unexpected_response)?;

        let notes = book.notes(unit, self.flow.name());
        let carry = |hit: UnitHit| CarriedHit {
            // A clock that has gone back must not leave the hit new.
            at: now.max(counts_from(&notes, &hit.id)),
            hit,
            carrier: id.to_string(),
            case: Some(case),
            ..CarriedHit::default()
        };
        Ok(hits.into_iter().map(carry).collect())
    }
}
