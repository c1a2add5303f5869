//! A node's evidence from several journals. A watch lasts months, so it must outlast a replaced
//! member and a restore.
//!
//! The position is that of the own journal, then the id and the position of each inherited one.

use verdict_journal::{Journal, JournalError, JournalId, Place};
use verdict_rollouts::evidence::Tally;

use super::NodeTally;
use super::plan::Cursor;
use super::recount::{Recount, recount};

/// The numbers in the position of one journal.
const POSITION_NUMBERS: usize = 7;
/// The bits of a recount's cursor that hold a place. The higher ones count the journals.
const PLACE_BITS: u32 = 56;

impl NodeTally {
    pub(super) fn add_inherited(&mut self, journal: JournalId, other: Self) {
        self.incomplete = self.incomplete.take().or(other.incomplete);

        if samples_at(&other.position) > 0 {
            self.tally.merge(&other.tally);
            self.position = format!("{}.{:x}.{}", self.position, journal.0, other.position);
            self.warnings.extend(other.warnings);
            self.warnings.dedup();
        }
    }
}

fn samples_at(position: &str) -> u64 {
    Cursor::parse(position).map_or(0, |(_, cursor)| cursor.samples)
}

/// Returns the position in each journal, or `None` if the node lacks one of them.
fn split_position<'a>(owned: &'a [Journal], position: &str) -> Option<Vec<(&'a Journal, String)>> {
    let numbers: Vec<&str> = position.split('.').collect();
    let (own, others) = numbers.split_at_checked(POSITION_NUMBERS)?;

    let mut parts = vec![(owned.first()?, own.join("."))];
    for other in others.chunks(1 + POSITION_NUMBERS) {
        let (id, rest) = other.split_first()?;
        let id = JournalId(u64::from_str_radix(id, 16).ok()?);
        parts.push((owned.iter().find(|journal| journal.id() == id)?, rest.join(".")));
    }
    Some(parts)
}

/// Counts a page again. The pages go through the journals in the order of the position.
pub(super) fn recount_owned(
    owned: &[Journal],
    (run, position): (u64, &str),
    from: Place,
    is_over: &mut dyn FnMut() -> bool,
) -> Result<Option<Recount<Tally>>, JournalError> {
    let parts = split_position(owned, position).unwrap_or_default();
    let index = from.0 >> PLACE_BITS;
    let Some((journal, position)) = parts.get(index as usize) else { return Ok(None) };

    let base = index << PLACE_BITS;
    let Some(page) = recount(journal, (run, position), Place(from.0 - base), is_over)? else {
        return Ok(None);
    };

    let next_journal = base.checked_add(1 << PLACE_BITS).filter(|_| index + 1 < parts.len() as u64);
    let next = page.next.map(|place| base | place.0).or(next_journal).map(Place);
    let samples = parts.iter().map(|(_, position)| samples_at(position));
    Ok(Some(Recount { next, samples_expected: samples.fold(0, u64::saturating_add), ..page }))
}
