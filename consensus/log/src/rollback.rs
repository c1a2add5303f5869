//! Rollback: a forward change that restores an older state and names it.

use std::collections::BTreeSet;

use verdict_config::kinds::Restoration;
use verdict_config::settings::JournalSettings;
use verdict_config::{Code, Fault, ObjectId, ObjectKind};

use crate::catalogue::Catalogue;
use crate::command::{CHANGES_MAX, Change, ChangeSet, Op, Restores};
use crate::error::ChangeRejected;
use crate::experiments::restored_value;
use crate::lists::{restore_list, restore_rows};
use crate::migrations::objects::migrate_restored;
use crate::migrations::state::is_obsolete;
use crate::plan_note::PlanNote;
use crate::protections::{PROTECTION_KEPT, keep_protections};

/// What a rollback needs to keep the protections of objects.
#[derive(Debug, Clone, Copy)]
pub struct RollbackOptions {
    /// The node's `journal.retention_days`.
    pub default_keep_days: u32,
    /// Whether a program has chosen the objects, so that they too keep their protections.
    pub keeps_protections: bool,
}

impl Default for RollbackOptions {
    fn default() -> Self {
        let default_keep_days = JournalSettings::default().retention_days;
        Self { default_keep_days, keeps_protections: false }
    }
}

/// Plans the change set that restores the given objects, or all of them, to their state at
/// `to_revision`.
///
/// It skips objects that record cluster state: CAs, one-time tokens and the membership audit. It
/// restores keys only by name, because a rollback of everything would accept revoked keys again and
/// delete newer ones. Each change expects the current revision of its object. If two rollbacks, or
/// a rollback and an edit, race, only one takes effect. Lists keep the entries of publishers and
/// people, but a publisher's list that is named returns to its older edition, and a named list that
/// only people have changed loses their changes. An object that is not
/// named keeps its retention, its marks of personal data, its monitoring and its kill switch.
///
/// # Errors
/// [`ChangeRejected::NotRetained`]; [`ChangeRejected::Invalid`] if there is nothing to restore, a
/// given object exists at neither revision, or the change set would exceed its limit.
pub fn plan_rollback(
    catalogue: &Catalogue,
    request_id: impl Into<String>,
    why: impl Into<String>,
    to_revision: u64,
    objects: &[ObjectId],
) -> Result<ChangeSet, ChangeRejected> {
    let options = RollbackOptions::default();
    let planned = plan_rollback_with_notes(
        catalogue,
        request_id.into(),
        why.into(),
        to_revision,
        objects,
        options,
    );
    planned.map(|(set, _)| set)
}

/// Plans a rollback like [`plan_rollback`], and also returns what it leaves in place.
///
/// # Errors
/// Those of [`plan_rollback`].
pub fn plan_rollback_with_notes(
    catalogue: &Catalogue,
    request_id: String,
    why: String,
    to_revision: u64,
    objects: &[ObjectId],
    options: RollbackOptions,
) -> Result<(ChangeSet, Vec<PlanNote>), ChangeRejected> {
    let mut notes = Vec::new();
    let restores = Restores { to_revision, objects: objects.to_vec() };
    // A retry returns the recorded changes. A new plan would start from their result.
    let done = catalogue.changes_of_request(&request_id);
    if !done.is_empty() {
        let set = ChangeSet::new(request_id, why, done);
        return Ok((ChangeSet { restores: Some(restores), ..set }, notes));
    }
    catalogue.check_retained(to_revision)?;
    let mut candidates: BTreeSet<&ObjectId> = objects.iter().collect();
    if objects.is_empty() {
        let later =
            catalogue.history_entries().take_while(|entry| entry.head.revision > to_revision);
        candidates = later.map(|entry| &entry.object).collect();
        candidates.retain(|id| restoration(id) == Restoration::Always && !is_obsolete(id));
    }
    let named: &[ObjectId] = if options.keeps_protections { &[] } else { objects };
    let mut changes = Vec::new();
    let mut faults = Vec::new();
    let mut irreversible = None;
    for id in candidates {
        if let Restoration::Never(reason) = restoration(id) {
            let message = format!("{id} {reason}");
            faults.push(Fault::new(Code::InvalidValue, "objects", message));
            continue;
        }
        if named.contains(id)
            && let Some(patch) = restore_rows(catalogue, id, to_revision)
        {
            changes.push(patch);
            continue;
        }
        let now = catalogue.get(id);
        let then = if id.kind == ObjectKind::List {
            restore_list(catalogue, id, &restores, &mut notes)?
        } else {
            catalogue.object_at(id, to_revision)?
        };
        let (op, body) = match (now, then.as_ref()) {
            (None, None) if objects.is_empty() => continue,
            (None, None) => {
                let message = format!("{id} exists neither now nor at revision {to_revision}");
                faults.push(Fault::new(Code::UnknownReference, "objects", message));
                continue;
            }
            (Some(now), Some(then)) if now.hash == then.hash => continue,
            (_, Some(then)) => match restored_value(catalogue, then, to_revision) {
                Some(value) if now.is_some_and(|now| *now.body == *value) => {
                    irreversible = Some(id);
                    continue;
                }
                value => (Op::Put, Some(value.unwrap_or_else(|| then.body.to_vec()))),
            },
            (Some(_), None) => (Op::Delete, None),
        };
        changes.push(Change {
            kind: id.kind,
            name: id.name.as_str().to_owned(),
            op,
            expected_revision: Some(now.map_or(0, |now| now.revision)),
            body,
            blob: None,
        });
    }
    migrate_restored(catalogue, &mut changes);
    notes.extend(keep_protections(catalogue, &mut changes, named, options.default_keep_days));

    if let Some(id) = irreversible.filter(|_| changes.is_empty()) {
        let message = format!(
            "{id} differs only in what no rollback undoes (a stop, the archive, an open slice): \
             create a new experiment"
        );
        faults.push(Fault::new(Code::ExperimentState, "to_revision", message));
    }
    if faults.is_empty() && changes.is_empty() {
        let message = describe_no_effect(to_revision, &notes);
        faults.push(Fault::new(Code::InvalidValue, "to_revision", message));
    }
    if changes.len() > CHANGES_MAX {
        let message =
            format!("{} objects differ; name at most {CHANGES_MAX} of them", changes.len());
        faults.push(Fault::new(Code::LimitExceeded, "objects", message));
    }
    if !faults.is_empty() {
        return Err(ChangeRejected::Invalid(faults));
    }
    let set = ChangeSet::new(request_id, why, changes);
    Ok((ChangeSet { restores: Some(restores), ..set }, notes))
}

fn describe_no_effect(to_revision: u64, notes: &[PlanNote]) -> String {
    if notes.is_empty() {
        return format!(
            "there is nothing to roll back: no object differs from revision {to_revision} (a key \
             is restored only if you name it)"
        );
    }

    let kept: Vec<&str> = notes.iter().map(|note| note.message.as_str()).collect();
    if notes.iter().all(|note| note.kind == PROTECTION_KEPT) {
        return format!("there is nothing to roll back: {}", kept.join("; "));
    }
    format!(
        "there is nothing to roll back: {}. To restore an older edition, name its list and give a \
         reason. To end a block, remove its entry",
        kept.join("; ")
    )
}

fn restoration(id: &ObjectId) -> Restoration {
    id.object_type().properties().restoration
}
