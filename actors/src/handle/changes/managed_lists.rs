//! The warnings about entries of publishers and reviewers that a change leaves without effect.

use verdict_compiler::{ObjectFinding, ServingState};
use verdict_config::definition::Maintainer;
use verdict_config::{ObjectId, ObjectKind};
use verdict_consensus::{Change, Op};

/// Returns a finding for each such list that loses its last reader, and for each patch of an edition.
pub(super) fn find(
    changes: &[Change],
    state: &ServingState,
    before: &ServingState,
) -> Vec<ObjectFinding> {
    let mut findings = Vec::new();
    for object in state.objects_of(ObjectKind::List) {
        let Ok(list) = object.list() else { continue };
        let id = &object.id;
        let name = id.name.as_str();

        let has_facts = list.has_facts() || list.entries_of_cases().next().is_some();
        if has_facts && is_read(before, id) && !is_read(state, id) {
            let message = format!(
                "no rule reads the list {name} any more, so its entries stop nobody: let a rule read \
                 it, or add them to the list that replaces it"
            );
            findings.push(ObjectFinding::new(id.clone(), "list_unread", String::new(), message));
        }

        let is_patched = changes.iter().any(|change| change.op == Op::Patch && change.name == name);
        if is_patched && list.managed_by == Some(Maintainer::Publisher) {
            let message = format!(
                "the next edition of the list {name} undoes this patch: keep your own entries in \
                 another list, and dismiss false hits in their cases"
            );
            findings.push(ObjectFinding::new(
                id.clone(),
                "edition_patched",
                String::new(),
                message,
            ));
        }
    }
    findings
}

fn is_read(state: &ServingState, list: &ObjectId) -> bool {
    state.flows.values().any(|served| served.sources.iter().any(|source| source.id == *list))
}
