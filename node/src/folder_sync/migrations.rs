//! The agreed state of earlier releases, which had bases only for some read-only folders.
//!
//! An unchanged file gets its base in the first turn. A file that was saved during the upgrade needs
//! one before that, or each of its edits would be a conflict.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value as Json;
use verdict_cli::catalogue_dir::has_files;
use verdict_cli::merge::{WATCHED_REASON, base_of};
use verdict_config::ObjectKind;
use verdict_consensus::{Catalogue, Object};

use super::AgreedHashes;

/// The agreed state of one object, as any release has stored it.
#[derive(Deserialize)]
pub(super) struct StoredHashes {
    #[serde(flatten)]
    agreed: AgreedHashes,
    /// The variant that the file of a killed flag had.
    off: Option<String>,
}

/// Returns the agreed state, with a base for each object that is still as the folder has saved it.
pub(super) fn add_bases(
    mut stored: BTreeMap<String, StoredHashes>,
    catalogue: &Catalogue,
) -> BTreeMap<String, AgreedHashes> {
    for object in catalogue.objects().filter(|object| has_files(object.id.kind)) {
        if let Some(StoredHashes { agreed, off }) = stored.get_mut(&object.id.to_string())
            && agreed.base.is_none()
            && agreed.catalogue == object.hash.to_hex()
        {
            agreed.base = base_of_last_save(object, off.is_some(), catalogue);
        }
    }
    stored.into_iter().map(|(name, hashes)| (name, hashes.agreed)).collect()
}

fn base_of_last_save(object: &Object, has_kill: bool, catalogue: &Catalogue) -> Option<Json> {
    // A read-only folder lacks any other change, and must not seem to have removed it.
    let last = catalogue.history_entries().find(|entry| entry.object == object.id)?;
    if last.head.why != WATCHED_REASON {
        return None;
    }

    let mut value = object.json().ok()?;
    if object.id.kind == ObjectKind::Flag && !has_kill {
        value.as_object_mut()?.shift_remove("off");
    }
    Some(base_of(&object.id, &value))
}
