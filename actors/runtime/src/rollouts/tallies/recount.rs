//! The recount of a past position. It reads each sample once, and uses no checkpoint.

use serde::{Deserialize, Serialize};
use verdict_journal::{Journal, JournalError, Place};
use verdict_rollouts::evidence::{Sum, Tally};

use super::plan::{Cursor, Measurer, Plan};
use super::store;
use crate::labels::OutcomeReader;

/// One page of a recount. The sums of all pages are the result.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recount<T = [Sum; 2]> {
    /// The counts of this page.
    pub sums: T,
    /// The samples that this page found whole, with their outcomes.
    pub samples: u64,
    /// The samples that all pages must find.
    pub samples_expected: u64,
    /// The start of the next page.
    pub next: Option<Place>,
}

/// Counts the samples from a place on, until `is_over`. Returns `None` for a position that this
/// journal did not give for the run, or that it has lost.
pub(super) fn recount(
    journal: &Journal,
    (run, position): (u64, &str),
    from: Place,
    is_over: &mut dyn FnMut() -> bool,
) -> Result<Option<Recount<Tally>>, JournalError> {
    let Some((id, cursor)) = Cursor::parse(position) else { return Ok(None) };
    let is_written = cursor.counted.max(cursor.applying) <= journal.places().end;
    let plan = store::read::<Plan>(journal, &store::plan_name(id));
    let Some(plan) = plan.filter(|plan| plan.run == run && is_written) else { return Ok(None) };
    let mut next = from.max(plan.start(journal));
    let (measurer, mut reader) = (Measurer::new(plan), OutcomeReader::new(journal));
    let (mut sums, mut samples) = (Tally::default(), 0);
    'pages: while next < cursor.counted {
        let page = journal.samples_in(run, &(next..cursor.counted))?;
        for (place, ()) in page.rows {
            let unreadable = reader.unreadable;
            if let Some(joined) = measurer.read(&mut reader, place, &cursor)? {
                for sample in measurer.measure(&joined, &cursor).iter().flatten() {
                    sums.add(&measurer.plan.guardrails, sample);
                }
                samples += u64::from(joined.outcomes.is_some() && reader.unreadable == unreadable);
            }
            next = place.after();
            if is_over() {
                break 'pages;
            }
        }
        next = page.next;
        if is_over() {
            break;
        }
    }
    let next = (next < cursor.counted).then_some(next);
    Ok(Some(Recount { sums, samples, samples_expected: cursor.samples, next }))
}
