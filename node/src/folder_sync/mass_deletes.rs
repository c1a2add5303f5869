//! Protection against a save that deletes most objects of a kind.
//!
//! A folder that is renamed (`mv flags flag`), moved or not mounted looks like a save that deletes
//! all its objects. Such a save is rejected; an operator can still apply it with a command.

use std::collections::BTreeMap;

use verdict_cli::catalogue_dir::has_files;
use verdict_config::catalogue::CatalogueText;
use verdict_config::{Code, Fault, Faults, ObjectKind};
use verdict_consensus::{Catalogue, Change, Op};

/// A save with fewer deletes of a kind than this is always allowed.
const DELETES_CHECKED_MIN: usize = 3;

/// Returns the faults of a save that deletes more than half of the objects of a kind.
pub(super) fn reject_mass_deletes(
    changes: &[Change],
    text: &CatalogueText,
    catalogue: &Catalogue,
) -> Faults {
    let mut deletes: BTreeMap<ObjectKind, Vec<&str>> = BTreeMap::new();
    for change in changes.iter().filter(|change| change.op == Op::Delete) {
        deletes.entry(change.kind).or_default().push(&change.name);
    }
    let mut faults = Faults::new();
    for (kind, names) in deletes {
        let has = catalogue.objects().filter(|object| object.id.kind == kind).count();
        if !has_files(kind) || names.len() < DELETES_CHECKED_MIN || names.len() * 2 <= has {
            continue;
        }
        let examples: Vec<&str> = names.iter().take(5).copied().collect();
        let more = if names.len() > examples.len() { ", ..." } else { "" };
        let message = format!(
            "the folder no longer has {} of the {has} objects of kind {kind} ({}{more}), and they \
             would be deleted: put the files back, or delete the objects on purpose with `verdict \
             apply DIR --no-merge --prune`",
            names.len(),
            examples.join(", "),
        );
        faults.push(Fault::new(Code::ChangeInvalid, "", message));
    }
    if !faults.is_empty() {
        // A renamed folder is the most frequent cause.
        faults.extend(text.remarks.iter().filter(|fault| fault.code == Code::FileUnread).cloned());
    }
    faults
}
