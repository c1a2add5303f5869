//! The patches that list a unit's values and remove them again. Pure.

use std::collections::BTreeSet;

use verdict_api::Termination;
use verdict_config::definition::{ListEntry, ListPatch, ListRows};

/// Returns the patch that adds hashed values as entries of one unit.
pub(super) fn listing(
    values: &BTreeSet<String>,
    flow: &str,
    unit_hash: &str,
    termination: &Termination,
) -> ListPatch {
    let to_entry = |value: &String| {
        let mut entry = ListEntry {
            value: value.clone(),
            expires: Some(termination.until),
            // The prefix keeps a reason from passing for the comment of somebody's case.
            comment: Some(format!("terminated: {}", termination.reason)),
            qualifiers: Default::default(),
        };
        entry.set_listed_unit(flow, unit_hash);
        entry.set_reviewer(&termination.by, termination.case);
        entry
    };
    ListPatch { add: values.iter().map(to_entry).collect(), ..ListPatch::default() }
}

/// Returns the patch that removes the rows of one unit.
pub(super) fn lifting(rows: &ListRows, flow: &str, unit_hash: &str) -> ListPatch {
    let present = rows.iter().filter(|row| row.removed.is_none() && !row.qualifiers.is_empty());
    let own = present.filter(|row| row.to_entry().listed_unit() == Some((flow, unit_hash)));
    ListPatch { remove_rows: own.map(|row| row.id).collect(), ..ListPatch::default() }
}

#[cfg(test)]
mod tests {
    use verdict_config::definition::{ListDefinition, RowChange};

    use super::*;

    fn apply(rows: &ListRows, patch: &ListPatch) -> ListRows {
        let change = RowChange { author: "service:cases".to_owned(), ..RowChange::default() };
        rows.patched(&ListDefinition::default(), patch, change).unwrap().0
    }

    #[test]
    fn a_reinstatement_leaves_the_entry_of_another_unit_as_it_was() {
        let patch_of = |unit, by: &str| {
            let termination =
                Termination { by: by.to_owned(), case: Some(7), ..Termination::default() };
            listing(&["shared".to_owned()].into(), "f", unit, &termination)
        };
        let first = apply(&ListRows::default(), &patch_of("a", "ann"));
        let both = apply(&first, &patch_of("b", "bo"));

        let left = apply(&both, &lifting(&both, "f", "a"));
        let entries = left.with_value("shared").map(|row| row.to_signed_entry());
        assert_eq!(Vec::from_iter(entries), patch_of("b", "bo").add);
    }
}
