//! The publishers' editions in a folder. The newest one wins, and waits for nothing else.
//!
//! Only the cluster's history shows whether an edition was replaced or withdrawn, so a dry run decides.

use std::collections::BTreeMap;

use verdict_api::{Applied, DryRun};
use verdict_config::catalogue::{CatalogueText, are_equivalent};
use verdict_config::{ObjectId, ObjectKind};
use verdict_consensus::Change;
use verdict_consensus::lists::{ENTRIES_KEPT, WITHDRAWN_EDITION};

use super::bases::Bases;
use super::propose;
use crate::Failure;
use crate::catalogue_dir::{PresentObject, has_foreign_entries};
use crate::client::Client;
use crate::drafts::Drafting;
use crate::merge::take_edition;
use crate::output::Output;

/// Returns a put for each new edition of a folder, without the folder's other edits of the list.
pub(super) fn find_new(
    folder: &CatalogueText,
    bases: &Bases,
    present: &BTreeMap<ObjectId, PresentObject>,
) -> Vec<Change> {
    let mut editions = Vec::new();
    for (id, file) in &folder.objects {
        let base = bases.current().and_then(|base| base.get(&id.to_string()));
        if let Some(stored) = present.get(id)
            && let Some(list) = take_edition(id, base, &file.body, &stored.body)
            && !has_foreign_entries(id, &file.body, &stored.body)
        {
            let put = Change::put(id.kind, id.name.as_str(), list.to_string());
            editions.push(put.expecting(stored.revision));
        }
    }
    editions
}

/// Publishes each edition by itself. Returns whether the cluster has taken any.
pub(super) fn publish(
    client: &mut dyn Client,
    editions: &[Change],
    why: &str,
    output: &Output,
) -> bool {
    let mut has_published = false;
    for edition in editions {
        let name = &edition.name;
        let reason = match publish_one(client, edition, why, output) {
            Ok(None) => continue,
            Ok(Some(revision)) => {
                output.note(format!(
                    "The new edition of the list {name} does not wait: it is published, as \
                     revision {revision}."
                ));
                has_published = true;
                continue;
            }
            Err(Failure::Failed(reason)) => reason,
            Err(Failure::Faults(faults)) => verdict_config::fault::summary(&faults),
        };
        // A policy can name the list itself, and a key may be one for drafts only.
        output.warn(format!("the new edition of the list {name} is not published: {reason}"));
    }
    has_published
}

/// Returns the new revision, or `None` for an edition that was replaced or withdrawn.
fn publish_one(
    client: &mut dyn Client,
    edition: &Change,
    why: &str,
    output: &Output,
) -> Result<Option<u64>, Failure> {
    let findings = try_alone(client, edition, output)?.findings;
    let is_past = |kind: &str| findings.iter().any(|found| found.finding == kind);
    if is_past(ENTRIES_KEPT) || is_past(WITHDRAWN_EDITION) {
        return Ok(None);
    }

    let applied: Applied = propose(client, std::slice::from_ref(edition), why, false)?.read()?;
    Ok(Some(applied.revision))
}

/// Takes out of the changes the editions of the same day that the cluster has replaced, and says so.
pub(super) fn drop_replaced(
    client: &mut dyn Client,
    folder: &CatalogueText,
    present: &BTreeMap<ObjectId, PresentObject>,
    changes: &mut Vec<Change>,
    output: &Output,
) {
    // Returns whether the change has no effect any more.
    let mut keep_newer = |change: &mut Change| {
        let id = change.object().ok().filter(|id| id.kind == ObjectKind::List)?;
        let stored = &present.get(&id)?.body;
        if *stored.get("published")? != folder.objects.get(&id)?.body["published"] {
            return None;
        }

        // After a failure the change stays, and the cluster judges it with the others.
        let effect = try_alone(client, change, output).ok()?;
        let after = effect.differences.first()?.after.as_ref()?;
        let kept = effect.findings.iter().find(|found| found.finding == ENTRIES_KEPT)?;
        output.warn(&kept.message);
        change.body = Some(after.body.to_string().into_bytes());
        Some(are_equivalent(&id, stored, &after.body))
    };

    changes.retain_mut(|change| keep_newer(change) != Some(true));
}

/// Makes a dry run as a draft, because an approval policy would refuse a change that does nothing.
fn try_alone(client: &mut dyn Client, change: &Change, output: &Output) -> Result<DryRun, Failure> {
    let mut drafting = Drafting::new(client, "edition", output);
    propose(&mut drafting, std::slice::from_ref(change), "a dry run", true)?.read()
}
