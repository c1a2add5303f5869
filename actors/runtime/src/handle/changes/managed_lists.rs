//! The warnings about entries of publishers and reviewers that a change leaves without effect.

use verdict_compiler::{ObjectFinding, ServingState};
use verdict_config::definition::{ListPatch, Maintainer};
use verdict_config::{ObjectId, ObjectKind};
use verdict_consensus::lists::note_withdrawn;
use verdict_consensus::{Catalogue, Change, ChangeSet, Op};

/// Returns a finding for each such list that is deleted or loses its last reader, for each removal from
/// an edition, and for each withdrawn edition that returns.
pub(super) fn find(
    catalogue: &Catalogue,
    set: &ChangeSet,
    state: &ServingState,
    before: &ServingState,
) -> Vec<ObjectFinding> {
    let changes = &set.changes;
    let mut findings: Vec<_> =
        changes.iter().filter_map(|change| find_deleted(change, catalogue, before)).collect();

    for note in note_withdrawn(catalogue, set) {
        findings.push(ObjectFinding::new(note.object, note.kind, String::new(), note.message));
    }

    for object in state.objects_of(ObjectKind::List) {
        let Ok(list) = object.list() else { continue };
        let id = &object.id;
        let name = id.name.as_str();

        let has_rows = || catalogue.rows_of(name).active(catalogue.at()).next().is_some();
        if is_read(before, id) && !is_read(state, id) && (list.has_facts() || has_rows()) {
            let message = format!(
                "no rule reads the list {name} any more, so its entries stop nobody: let a rule read \
                 it, or add them to the list that replaces it"
            );
            findings.push(ObjectFinding::new(id.clone(), "list_unread", String::new(), message));
        }

        let removes = |change: &Change| {
            let patch = change.body.as_deref().and_then(|body| ListPatch::read(body).ok());
            patch.is_some_and(|patch| !patch.remove.is_empty())
        };
        let mut patches =
            changes.iter().filter(|change| change.op == Op::Patch && change.name == name);
        if list.managed_by == Some(Maintainer::Publisher) && patches.any(removes) {
            let message = format!(
                "the next edition of the list {name} brings back its removed entries: dismiss false \
                 hits in their cases"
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

/// Returns a finding if a change deletes a list with entries from people. It is a harm if a rule
/// has read the list, as in a rename.
fn find_deleted(
    change: &Change,
    catalogue: &Catalogue,
    before: &ServingState,
) -> Option<ObjectFinding> {
    let id = change.object().ok().filter(|_| change.op == Op::Delete)?;
    let count = catalogue.list_rows().get(&id)?.active(catalogue.at()).count();
    if count > 0 && is_read(before, &id) {
        let message = format!(
            "this deletes the list {name}, so {count} of the entries from people stop nobody, and no \
             other list gets them: keep the list, or first add the entries of `verdict admin list \
             show {name}` to the list that replaces it",
            name = id.name
        );
        return Some(ObjectFinding::new(id, "list_unread", String::new(), message));
    }

    let message = format!(
        "this deletes the list {}, so {count} of the entries from people stop nobody: they come back \
         with the list",
        id.name
    );
    (count > 0).then(|| ObjectFinding::new(id, "undone_patches", "entries".into(), message))
}

fn is_read(state: &ServingState, list: &ObjectId) -> bool {
    state.flows.values().any(|served| served.sources.iter().any(|source| source.id == *list))
}
