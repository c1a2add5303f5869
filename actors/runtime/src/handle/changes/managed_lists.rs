//! The warnings about entries of publishers and reviewers that a change leaves without effect.

use verdict_compiler::{ObjectFinding, ServingState};
use verdict_config::definition::{ListEntry, Maintainer};
use verdict_config::{ObjectId, ObjectKind};
use verdict_consensus::lists::note_withdrawn;
use verdict_consensus::{Catalogue, Change, ChangeSet, Op};

/// Returns a finding for each such list that is deleted or loses its last reader, for each patch of an
/// edition, and for each withdrawn edition that returns.
pub(super) fn find(
    catalogue: &Catalogue,
    set: &ChangeSet,
    state: &ServingState,
    before: &ServingState,
) -> Vec<ObjectFinding> {
    let changes = &set.changes;
    let mut findings: Vec<_> =
        changes.iter().filter_map(|change| find_deleted(change, before)).collect();

    for note in note_withdrawn(catalogue, set) {
        findings.push(ObjectFinding::new(note.object, note.kind, String::new(), note.message));
    }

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

/// Returns a finding if a change deletes a list with entries that no file can bring back.
fn find_deleted(change: &Change, before: &ServingState) -> Option<ObjectFinding> {
    let id = change.object().ok().filter(|_| change.op == Op::Delete)?;
    let list = before.objects_of(ObjectKind::List).find(|object| object.id == id)?.list().ok()?;

    let is_reviewed =
        |entry: &ListEntry| entry.is_signed() || ListEntry::hash_key(&entry.value).is_some();
    let lost = list.entries.iter().filter(is_reviewed).count();
    let message = format!(
        "this deletes the list {} with {lost} of the entries from resolved cases and reviewers: a \
         rollback brings them back, and `managed_by: reviewers` protects them",
        id.name
    );
    (lost > 0).then(|| ObjectFinding::new(id, "undone_patches", "entries".into(), message))
}

fn is_read(state: &ServingState, list: &ObjectId) -> bool {
    state.flows.values().any(|served| served.sources.iter().any(|source| source.id == *list))
}
