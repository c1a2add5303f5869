//! The saved and deleted files of lists that a publisher or reviewers maintain.

use verdict_config::definition::{ListDefinition, Maintainer};
use verdict_config::{FromText, ObjectKind};
use verdict_consensus::lists::is_new_edition;
use verdict_consensus::{Catalogue, Change, Object};

/// Takes out of a folder's changes what would alter such entries.
pub(super) fn keep_facts(catalogue: &Catalogue, changes: &mut Vec<Change>) {
    changes.retain_mut(|change| {
        let stored = catalogue.find(change.kind, &change.name);
        let list = stored.filter(|_| change.kind == ObjectKind::List);
        list.is_none_or(|list| keep_in_change(catalogue, change, list))
    });
}

/// Returns whether the change still has an effect.
fn keep_in_change(catalogue: &Catalogue, change: &mut Change, stored: &Object) -> bool {
    let Ok(present) = stored.list() else { return true };
    let Some(body) = &change.body else {
        if present.has_facts() {
            tracing::warn!(list = %change.name, "a list stays until it has `managed_by: folder`");
        }
        return !present.has_facts();
    };
    let Ok(saved) = ListDefinition::from_text(body) else { return true };

    // `import sanctions --out` into a watched folder is an import into its node.
    let is_edition = saved.managed_by == Some(Maintainer::Publisher)
        && (saved.published > present.published || is_new_edition(catalogue, stored, &saved));
    let Some(kept) = saved.keep_facts(&present).filter(|_| !is_edition) else { return true };

    if kept.entries != saved.entries {
        tracing::warn!(
            list = %change.name,
            keeps = %kept.describe_facts(),
            remedy = kept.describe_maintenance(),
            "the entries in the file of a list are not applied"
        );
    }
    change.body = serde_json::to_vec(&kept).ok();
    kept != *present
}
