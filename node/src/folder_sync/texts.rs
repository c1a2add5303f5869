//! The comments and layout of YAML files, in both directions.
//!
//! The agreed state of a text has the name of its source. It is kept apart from that of the value,
//! because either can change alone.

use std::collections::BTreeMap;

use verdict_cli::catalogue_dir::{source_change, source_deletes};
use verdict_config::ObjectId;
use verdict_config::catalogue::{CatalogueText, FilePlan};
use verdict_config::definition::SourceValue;
use verdict_config::model::sha256_hex;
use verdict_consensus::{Catalogue, Change};

use super::{AgreedHashes, FolderSync};

/// Returns the name of an object's source, and the hashes of its text on both sides.
fn state_of(
    id: &ObjectId,
    folder: &CatalogueText,
    catalogue: &Catalogue,
) -> Option<(String, AgreedHashes)> {
    let source = SourceValue::id_for(id)?;
    let hashes = AgreedHashes {
        folder: sha256_hex(folder.yaml_text(id)?.as_bytes()),
        catalogue: catalogue.get(&source).map(|it| it.hash.to_hex()).unwrap_or_default(),
        base: None,
    };
    Some((source.to_string(), hashes))
}

impl FolderSync {
    /// Returns the changes of the texts that were saved since folder and catalogue last matched.
    pub(super) fn saved_texts(
        &self,
        folder: &CatalogueText,
        catalogue: &Catalogue,
        of_objects: &[Change],
    ) -> Vec<Change> {
        let is_stored = |id: &ObjectId| catalogue.source_of(id).is_some();
        let is_saved = |id: &&ObjectId| {
            state_of(id, folder, catalogue).is_some_and(|(name, now)| {
                self.agreed.get(&name).is_none_or(|agreed| agreed.folder != now.folder)
                    && catalogue.text_of(id).as_deref() != folder.yaml_text(id)
            })
        };
        let saved = folder.objects.keys().filter(is_saved);
        let puts = saved.filter_map(|id| source_change(folder, id, is_stored(id)));
        puts.chain(source_deletes(of_objects, is_stored)).collect()
    }

    /// Lets a plan write the stored text of each object whose value or text has changed.
    pub(super) fn plan_texts(
        &self,
        folder: &CatalogueText,
        catalogue: &Catalogue,
        plan: &mut FilePlan,
    ) {
        let is_newer = |id: &ObjectId| {
            state_of(id, folder, catalogue).is_some_and(|(name, now)| {
                let agreed = self.agreed.get(&name);
                agreed.is_some_and(|it| it.folder == now.folder && it.catalogue != now.catalogue)
            })
        };
        for id in catalogue.objects().map(|object| &object.id) {
            if catalogue.source_of(id).is_some()
                && (plan.rewrites(folder, id) || is_newer(id))
                && let Some(text) = catalogue.text_of(id)
            {
                plan.use_text(folder, id, text);
            }
        }
    }
}

/// Returns the agreed state of all texts, from the folder `before` or `after` the node wrote files.
pub(super) fn agreed_texts(
    catalogue: &Catalogue,
    [before, after]: [&CatalogueText; 2],
    written: &[String],
) -> BTreeMap<String, AgreedHashes> {
    let states = after.objects.iter().filter_map(|(id, object)| {
        state_of(id, if written.contains(&object.file) { after } else { before }, catalogue)
    });
    states.collect()
}
