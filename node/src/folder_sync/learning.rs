//! The merge of saved files with the promotions that they do not have.
//!
//! A writable folder gets each promotion as files. A read-only one does not, and a checkout can bring
//! back older files.

use verdict_cli::catalogue_dir::{PresentObject, keep_learnt, keep_versions, shapes_learning};
use verdict_config::catalogue::CatalogueText;
use verdict_consensus::{Catalogue, Change};

/// Takes out of the changes what would undo a promotion, and logs it.
pub(super) fn keep_promotions(
    folder: &CatalogueText,
    catalogue: &Catalogue,
    changes: &mut Vec<Change>,
) {
    if !changes.iter().any(|change| shapes_learning(change.kind)) {
        return;
    }
    let objects = catalogue.objects().filter(|object| shapes_learning(object.id.kind));
    let present = objects.filter_map(|object| {
        let body = object.json().ok()?;
        Some((object.id.clone(), PresentObject { revision: object.revision, body }))
    });
    let present = present.collect();

    let mut notes = keep_learnt(folder, &present, changes, false);
    // In a folder that is up to date, a person has deleted an old version on purpose.
    if !notes.is_empty() {
        notes.extend(keep_versions(folder, &present, changes));
    }
    for detail in notes.into_iter().map(|note| note.text) {
        tracing::warn!(detail, "the catalogue folder differs from what the cluster has learnt");
    }
}
