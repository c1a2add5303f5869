//! The files of lists with an edition of the same day as the cluster's.
//!
//! Only the cluster's history shows whether an import has replaced such a file, so a dry run decides.

use std::collections::BTreeMap;

use verdict_api::DryRun;
use verdict_config::catalogue::{CatalogueText, are_equivalent};
use verdict_config::{ObjectId, ObjectKind};
use verdict_consensus::Change;
use verdict_consensus::lists::ENTRIES_KEPT;

use crate::catalogue_dir::PresentObject;
use crate::client::Client;
use crate::drafts::Drafting;
use crate::output::Output;

/// Takes out the changes that the cluster would reduce to nothing, and says so.
pub(super) fn drop_replaced(
    client: &mut dyn Client,
    folder: &CatalogueText,
    present: &BTreeMap<ObjectId, PresentObject>,
    changes: &mut Vec<Change>,
    output: &Output,
) {
    // As a draft, because an approval policy would refuse the dry run of a change that does nothing.
    let mut drafting = Drafting::new(client, "edition", output);
    let mut find_reason = |change: &Change| {
        let id = change.object().ok().filter(|id| id.kind == ObjectKind::List)?;
        let stored = &present.get(&id)?.body;
        if *stored.get("published")? != folder.objects.get(&id)?.body["published"] {
            return None;
        }

        // After a failure the change stays, and the cluster judges it with the others.
        let response =
            super::propose(&mut drafting, std::slice::from_ref(change), "a dry run", true);
        let effect: DryRun = response.ok()?.read().ok()?;
        let after = effect.differences.first()?.after.as_ref()?;
        let kept = effect.findings.iter().find(|found| found.finding == ENTRIES_KEPT)?;
        are_equivalent(&id, stored, &after.body).then(|| kept.message.clone())
    };

    changes.retain(|change| find_reason(change).inspect(|reason| output.warn(reason)).is_none());
}
