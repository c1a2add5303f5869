//! The holds of the catalogue, as retention and erasures read them.

use std::collections::BTreeSet;

use verdict_config::ObjectKind;
use verdict_config::definition::HoldDefinition;
use verdict_consensus::Log;
use verdict_experiments::event::UnitId;

/// Returns whether a hold applies. A clock that is in doubt ends none.
#[must_use]
pub fn is_active(log: &dyn Log, hold: &HoldDefinition) -> bool {
    verdict_supervision::clock::now() < hold.until || !log.trusts_clock()
}

/// Returns the units with an active hold.
pub(crate) fn held_units(log: &dyn Log) -> BTreeSet<UnitId> {
    let catalogue = log.catalogue();
    let active = catalogue.of_kind(ObjectKind::Hold).filter(|object| {
        object.parse::<HoldDefinition>().map_or(true, |hold| is_active(log, &hold))
    });
    let hashes = active.filter_map(|object| hex::decode(object.id.name.as_str()).ok());
    hashes.filter_map(|bytes| bytes.try_into().ok().map(UnitId)).collect()
}
