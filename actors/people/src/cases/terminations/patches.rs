//! The patches that list a unit's values and remove them again. Pure.

use std::collections::BTreeSet;

use verdict_api::Termination;
use verdict_config::definition::{ListEntries, ListEntry, ListPatch};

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

/// Returns the patch that removes the entries of one unit. A patch removes by value, so it adds the
/// entries of others with these values again.
pub(super) fn lifting(entries: &ListEntries, flow: &str, unit_hash: &str) -> ListPatch {
    let is_own = |entry: &ListEntry| entry.listed_unit() == Some((flow, unit_hash));
    let of_units = entries.select("of a unit", |entry| entry.listed_unit().is_some());
    let own: BTreeSet<String> =
        of_units.filter(|(_, entry)| is_own(entry)).map(|(_, entry)| entry.value).collect();

    let equal = entries.with_values(&own.iter().map(String::as_str).collect());
    let mut add: Vec<ListEntry> = equal.into_iter().map(|(_, entry)| entry).collect();
    add.retain(|entry| !is_own(entry));
    // An entry without a unit would merge into an earlier one with its value.
    add.sort_by_key(|entry| entry.listed_unit().is_some());

    ListPatch { remove: own.into_iter().collect(), add, ..ListPatch::default() }
}

#[cfg(test)]
mod tests {
    use verdict_config::definition::{ListDefinition, Maintainer, Signature};

    use super::*;

    fn apply(list: &ListDefinition, patch: &ListPatch) -> ListDefinition {
        let mut delta = list.delta_of(patch).unwrap();
        list.sign(&mut delta, Signature { author: "service:cases", why: "w" });
        list.patched(&delta).0
    }

    #[test]
    fn a_reinstatement_leaves_the_entry_of_another_unit_as_it_was() {
        let patch_of = |unit, by: &str| {
            let termination =
                Termination { by: by.to_owned(), case: Some(7), ..Termination::default() };
            listing(&["shared".to_owned()].into(), "f", unit, &termination)
        };
        for managed_by in [None, Some(Maintainer::Reviewers)] {
            let empty = ListDefinition { managed_by, ..ListDefinition::default() };
            let first = apply(&empty, &patch_of("a", "ann"));
            let both = apply(&first, &patch_of("b", "bo"));
            assert_eq!(first.with_cases_of(&both).entries.len(), 2, "a rollback keeps both");

            let left = apply(&both, &lifting(&both.entries, "f", "a"));
            assert_eq!(Vec::from_iter(left.entries.iter()), patch_of("b", "bo").add);
        }
    }
}
