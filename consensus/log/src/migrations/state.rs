//! The migration of the replicated state: by its log entry, and in memory until then.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use verdict_config::{ObjectId, ObjectKind};

use super::defaults;
use super::entries::CLUSTER_VERSION;
use super::entries::MIGRATION_AUTHOR;
use super::{arms, key_scopes, list_rows, objects};
use crate::apply::{LogPosition, apply_unchecked, replace_objects};
use crate::catalogue::{Catalogue, FormerFields};
use crate::command::{Author, Change, ChangeSet, EnvelopeError, Propose};
use crate::rollouts;

/// The first version with the key for hashes of units.
const UNIT_KEY_SINCE: u16 = 7;
/// The first version whose snapshots store the former fields of flows.
const FORMER_FIELDS_SINCE: u16 = 12;
/// The first version whose nodes write the time of their run to `raft/clock`.
const CLOCK_FILE_SINCE: u16 = 3;
/// The versions that changed the evaluation of rules.
const EVALUATION_CHANGES: [u16; 5] = [3, 11, 12, 13, 14];
/// The object with which operators held the version of an older cluster.
const VERSION_HOLD_NAME: &str = "version";

/// A part of a migration. It reads the catalogue as the steps before it have left it.
type Step = fn(&Catalogue) -> Vec<Change>;

/// The steps to version 14, in their order.
const STEPS_TO_14: &[Step] = &[
    // Each object gets its one form.
    objects::changes,
    // What runs today goes on running.
    defaults::changes,
    // Arms become differences from the migrated rules.
    arms::changes,
    key_scopes::changes,
];

/// Rejects the version of a newer program, whose state this program would misread.
pub(crate) fn check_known(version: u16) -> Result<(), EnvelopeError> {
    if version > CLUSTER_VERSION {
        return Err(EnvelopeError::Newer { found: version, known: CLUSTER_VERSION });
    }
    Ok(())
}

/// Returns whether a stored catalogue still needs the migration entry.
pub(crate) const fn is_pending(stored: &Catalogue) -> bool {
    stored.version < CLUSTER_VERSION
}

/// Returns whether the program that stored a catalogue wrote no `raft/clock`.
pub(crate) const fn predates_clock_file(stored: &Catalogue) -> bool {
    stored.version < CLOCK_FILE_SINCE
}

/// Returns whether an entry raises the version. Older leaders sent the key of units in a second
/// entry, and only that one counted.
pub(crate) const fn raises(stored: &Catalogue, version: u16, has_unit_key: bool) -> bool {
    version > stored.version && (has_unit_key || version < UNIT_KEY_SINCE)
}

/// Returns whether only an older version had an object. The history still names it, but no rollback
/// brings it back.
pub(crate) fn is_obsolete(id: &ObjectId) -> bool {
    id.kind == ObjectKind::Member && id.name.as_str() == VERSION_HOLD_NAME
}

/// Applies a migration entry. It makes a revision if objects or the evaluation of rules change, so
/// that nodes at one revision decide alike.
pub(crate) fn raise(stored: &mut Catalogue, version: u16, log_index: u64) {
    let from = stored.version;
    let revision = stored.next_revision();
    let changes = begin(stored, version, revision);

    if !changes.is_empty() {
        let why = format!("migration to cluster version {version}");
        let change_set = ChangeSet::new(format!("verdict-migration-{version}"), why, changes);
        let author = Author::named(MIGRATION_AUTHOR);
        let propose = Propose { change_set, author, at: stored.at() };
        apply_unchecked(stored, &propose, LogPosition { index: log_index, position: 0 });
    } else if EVALUATION_CHANGES.iter().any(|change| from < *change && *change <= version) {
        stored.revision = stored.next_revision();
    }
}

/// Returns the catalogue that a node serves. Before the migration entry, that is a migrated copy.
///
/// The copy keeps the revision and the history, because the nodes that still run the older program
/// may give the next revision to another change.
pub(crate) fn in_memory(stored: &Arc<Catalogue>) -> Arc<Catalogue> {
    if !is_pending(stored) {
        return Arc::clone(stored);
    }

    let mut served = Catalogue::clone(stored);
    let changes = begin(&mut served, CLUSTER_VERSION, stored.revision);
    replace_objects(&mut served, &changes);
    Arc::new(served)
}

/// Sets the version, and returns the changes of objects that the new version needs at a revision.
fn begin(catalogue: &mut Catalogue, version: u16, revision: u64) -> Vec<Change> {
    let from = std::mem::replace(&mut catalogue.version, version);
    let reaches = |step: u16| from < step && step <= version;

    if reaches(FORMER_FIELDS_SINCE) {
        catalogue.former_fields = FormerFields::of_history(catalogue);
    }
    if reaches(14) { changes_for_14(catalogue, revision) } else { Vec::new() }
}

fn changes_for_14(catalogue: &mut Catalogue, revision: u64) -> Vec<Change> {
    let mut changes = list_rows::move_entries(catalogue, revision);
    let mut migrated = catalogue.clone();
    replace_objects(&mut migrated, &changes);
    for step in STEPS_TO_14 {
        let made = step(&migrated);
        replace_objects(&mut migrated, &made);

        // A change set names each object once.
        let replaced: BTreeSet<_> = made.iter().map(|new| (new.kind, new.name.as_str())).collect();
        changes.retain(|old| !replaced.contains(&(old.kind, old.name.as_str())));
        changes.extend(made);
    }
    changes.extend(rollouts::follow_migration(catalogue, &migrated));

    if catalogue.find(ObjectKind::Member, VERSION_HOLD_NAME).is_some() {
        changes.push(Change::delete(ObjectKind::Member, VERSION_HOLD_NAME));
    }
    changes
}
