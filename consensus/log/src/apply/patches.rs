//! The step from changes to their new objects, which for a patch depends on the present list.

use std::sync::Arc;

use verdict_config::definition::{ListDefinition, ListEntry, ListPatch, Signature};
use verdict_config::{Faults, ObjectId, ObjectKind};

use super::Difference;
use crate::catalogue::{AppliedPatch, Catalogue, Object};
use crate::command::{Change, ChangeSet, Op, Propose};
use crate::error::ChangeRejected;
use crate::lists::{ListIntent, is_edition_by};
use crate::migrations::entries::EntryRules;

/// The length of a list from which the history keeps every put as a difference, and not only editions.
const WHOLE_BYTES_MAX: usize = 128 << 10;

/// The object after a change, and the history's record of a patch.
pub(super) type Written = (Option<Arc<Object>>, Option<Arc<AppliedPatch>>);

/// Returns what each change writes.
pub(super) fn write_all(
    catalogue: &Catalogue,
    propose: &Propose,
    objects: &[ObjectId],
) -> Result<Vec<Written>, ChangeRejected> {
    let set = &propose.change_set;
    let signature = Signature { author: &propose.author.name, why: &set.why };
    let mut all = Vec::with_capacity(objects.len());
    let mut faults = Faults::new();
    for (position, (change, id)) in set.changes.iter().zip(objects).enumerate() {
        match write(catalogue, change, id, signature) {
            Ok((Some(object), None)) if id.kind == ObjectKind::List => {
                let record = record_put(catalogue, set, &object);
                all.push((Some(object), record.map(Arc::new)));
            }
            Ok(written) => all.push(written),
            Err(found) => {
                let path = format!("changes[{position}].body");
                faults.extend(found.into_iter().map(|fault| fault.under(&path)));
            }
        }
    }
    if faults.is_empty() { Ok(all) } else { Err(ChangeRejected::Invalid(faults)) }
}

/// Returns the history's record of a put that imports a list.
fn record_put(catalogue: &Catalogue, set: &ChangeSet, after: &Object) -> Option<AppliedPatch> {
    let rules = EntryRules::of(catalogue.version);
    if !rules.records_imports {
        return None;
    }

    let intent = if rules.has_unmarked_imports {
        ListIntent::of_stored(&set.request_id, &set.why)
    } else {
        ListIntent::of_request(set)
    };
    let before = catalogue.get(&after.id).map(|object| &**object);
    let is_edition = is_edition_by(intent, set, before, after);
    let is_large = before.is_some_and(|before| before.body.len() > WHOLE_BYTES_MAX);
    (is_edition || is_large).then(|| AppliedPatch::of_import(before, after, is_edition))
}

fn write(
    catalogue: &Catalogue,
    change: &Change,
    id: &ObjectId,
    signature: Signature<'_>,
) -> Result<Written, Faults> {
    let Some(body) = &change.body else { return Ok((None, None)) };
    let revision = catalogue.next_revision();
    if change.op == Op::Put {
        let object = Object::copied(id.clone(), body, revision);
        return Ok((Some(Arc::new(object)), None));
    }
    let before = catalogue.get(id);
    let (object, undo) = Object::patched(before, body, revision, signature)?;
    let undo = before.is_some_and(|before| before.is_long()).then_some(undo);
    Ok((Some(Arc::new(object)), Some(Arc::new(AppliedPatch { body: body.clone(), undo }))))
}

/// Reduces the values in the difference of a patch to the entries that it changes.
pub(super) fn narrow(difference: &mut Difference, before: &Object, patch: &[u8]) -> Option<()> {
    let delta = before.list().ok()?.delta_of(&ListPatch::read(patch).ok()?).ok()?;
    let text_of = |entries: Vec<ListEntry>| {
        let list = ListDefinition { entries: entries.into(), ..ListDefinition::default() };
        serde_json::to_vec(&list).ok().map(Arc::from)
    };
    difference.op = Op::Patch;
    difference.before.as_mut()?.body = text_of(delta.removed.into_values().collect());
    difference.after.as_mut()?.body = text_of(delta.added.into_values().collect());
    Some(())
}
