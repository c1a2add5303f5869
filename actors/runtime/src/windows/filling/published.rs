//! The evidence of an earlier owner's backfill into Valkey that needs no witness.
//!
//! Its counts can be in two places. Valkey has them only behind a claim, and the inherited journal has
//! them in frames, which the heir sends.

use std::ops::Range;

use verdict_journal::{Journal, JournalError, PastEvents, Place, SeriesId};
use verdict_supervision::clock;

use super::inherited::WHOLE;
use super::ledger::{Cause, Cursor, Loss, WindowId, oldest_needed_ms};
use super::lost_counts::{LostEvidence, LostFrame};
use super::plan::Counter;
use super::scan::Job;
use super::{Filling, coverage};

/// A range of a journal that this node is about to add to a window.
pub(crate) struct BackfillClaim {
    pub window: WindowId,
    pub journal: u64,
    pub range: Range<Place>,
    /// The time after which the events of the range have left the window.
    pub lifetime_ms: i64,
}

/// Valkey, as a backfill sees it.
pub(crate) trait BackfillClaims {
    fn is_up(&self) -> bool;

    /// Looks for a lost frame in the key of a series; `None` without a response. Blocking.
    fn find_lost(&self, series: SeriesId, lost: LostFrame) -> Option<LostEvidence>;

    /// Returns whether no other node has claimed a part of the range; `None` without a response. Blocking.
    fn claim(&self, claim: &BackfillClaim) -> Option<bool>;
}

/// Returns the cursor after the last step that a journal has of its writer's backfill. Blocking.
fn last_step(journal: &Journal, window: WindowId) -> Result<Cursor, JournalError> {
    let mut last = Cursor::default();
    while let Some((_, bytes)) = journal.find_fill(window, last.filled)? {
        let next: Cursor = coverage::decode(&bytes);
        if next.filled <= last.filled {
            break;
        }
        last = next;
    }
    Ok(last)
}

impl Filling {
    /// Skips the steps that an inherited journal has as frames. Returns whether it had any. Blocking.
    pub(super) fn skip_inherited_steps(&self, job: &Job) -> Result<bool, JournalError> {
        let Some(pass) = &job.pass else { return Ok(false) };
        if pass.journal.window_key() != self.journal.window_key() {
            return Ok(false);
        }

        // A window with an announced range has passed this check.
        let announced = self.announced_windows(job);
        let mut has_skipped = false;
        for counter in job.counters.iter().filter(|counter| !announced.contains(&counter.id)) {
            let last = last_step(&pass.journal, counter.id)?;
            if last.filled > job.range.start {
                self.skip_to(job, counter, last)?;
                has_skipped = true;
            }
        }
        Ok(has_skipped)
    }

    /// Claims the range of a job, and returns whether its step may send counts. Marks a window whose
    /// range an earlier owner has claimed. Blocking.
    pub(super) fn claim_range(
        &self,
        claims: &dyn BackfillClaims,
        job: &Job,
    ) -> Result<bool, JournalError> {
        let now_ms = clock::now().0;
        let announced = self.announced_windows(job);

        for counter in job.counters.iter().filter(|counter| announced.contains(&counter.id)) {
            let claim = BackfillClaim {
                window: counter.id,
                journal: self.journal_of(job),
                range: job.range.clone(),
                lifetime_ms: now_ms.saturating_sub(oldest_needed_ms(job.window_ms, now_ms)),
            };
            let Some(is_granted) = claims.claim(&claim) else { return Ok(false) };

            if !is_granted && job.pass.is_some() {
                let loss = Some(Loss { until_ms: now_ms, cause: Cause::Inherited });
                self.skip_to(job, counter, Cursor { filled: WHOLE, loss })?;
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Writes a step without events.
    fn skip_to(&self, job: &Job, counter: &Counter, mut next: Cursor) -> Result<(), JournalError> {
        let id = job.cursor_id(counter);
        let known = self.cursor_of(id);
        if let Some(loss) = known.loss {
            loss.raise(&mut next.loss);
        }

        let cursor = coverage::encode(&next);
        self.journal.append_fill(&job.flow, id, known.filled, &PastEvents::default(), &cursor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::windows::filling::inherited::cursor_at;
    use crate::windows::filling::restored::tests::open;

    #[test]
    fn an_heir_finds_the_last_step_of_the_writer() {
        let folder = tempfile::tempdir().unwrap();
        let journal = open(&folder, "lost", 1);
        for (from, to) in [(0, 10), (10, 25), (25, 25)] {
            let cursor = coverage::encode(&cursor_at(Place(to)));
            journal.append_fill("pay", 7, Place(from), &PastEvents::default(), &cursor).unwrap();
        }

        assert_eq!(last_step(&journal, 7).unwrap().filled, Place(25));
        assert_eq!(last_step(&journal, 8).unwrap().filled, Place(0));
    }
}
