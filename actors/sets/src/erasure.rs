//! The test for rows of erased units.

use verdict_experiments::event::UnitId;
use verdict_journal::Journal;
use verdict_learning::set::SetRow;

pub(crate) fn unit_id(row: &SetRow) -> Option<UnitId> {
    row.unit.map(|unit| UnitId(unit.to_le_bytes()))
}

/// Returns whether an erasure that this node has performed covers a row.
pub(crate) fn is_erased(journal: &Journal, row: &SetRow) -> bool {
    unit_id(row).is_some_and(|unit| journal.is_erased(unit, row.at))
}
