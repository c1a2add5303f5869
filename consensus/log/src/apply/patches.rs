//! The step from changes to their new objects, and to the new rows of lists.

use std::collections::BTreeSet;
use std::sync::Arc;

use verdict_config::definition::{ListDefinition, ListEntry, ListRows, RowChange, Signature};
use verdict_config::{Faults, ObjectId, ObjectKind, OrderedMap, TimestampMs};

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

/// The result of a change set.
pub(super) struct Writes {
    /// What each change writes.
    pub written: Vec<Written>,
    /// The rows of all lists.
    pub rows: OrderedMap<ObjectId, ListRows>,
}

/// Returns what a change set writes at a time.
pub(super) fn write_all(
    catalogue: &Catalogue,
    propose: &Propose,
    objects: &[ObjectId],
    at: TimestampMs,
) -> Result<Writes, ChangeRejected> {
    let mut writes = Writes { written: Vec::new(), rows: catalogue.rows.clone() };
    let mut faults = Faults::new();
    for (position, (change, id)) in propose.change_set.changes.iter().zip(objects).enumerate() {
        match write(catalogue, propose, change, id, at, &mut writes.rows) {
            Ok(written) => writes.written.push(written),
            Err(found) => {
                let path = format!("changes[{position}].body");
                faults.extend(found.into_iter().map(|fault| fault.under(&path)));
            }
        }
    }
    if faults.is_empty() { Ok(writes) } else { Err(ChangeRejected::Invalid(faults)) }
}

fn describe(catalogue: &Catalogue, propose: &Propose, at: TimestampMs) -> RowChange {
    RowChange::new(catalogue.next_revision(), at, &propose.author.name, &propose.change_set.why)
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

/// Returns the history's record of a long table's put, or of a long table's or list's deletion. Like
/// an import, such a change must not displace the history of rules.
fn record_bulk(
    catalogue: &Catalogue,
    id: &ObjectId,
    after: Option<&Object>,
) -> Option<AppliedPatch> {
    let is_data = matches!(id.kind, ObjectKind::List | ObjectKind::Table);
    let before = catalogue.get(id).filter(|before| before.body.len() > WHOLE_BYTES_MAX)?;
    let is_recorded = is_data && EntryRules::of(catalogue.version).records_tables;
    is_recorded.then(|| AppliedPatch::of_bulk(before, after))
}

fn write(
    catalogue: &Catalogue,
    propose: &Propose,
    change: &Change,
    id: &ObjectId,
    at: TimestampMs,
    rows: &mut OrderedMap<ObjectId, ListRows>,
) -> Result<Written, Faults> {
    let Some(body) = &change.body else {
        return Ok((None, record_bulk(catalogue, id, None).map(Arc::new)));
    };
    let set = &propose.change_set;
    let revision = catalogue.next_revision();
    let before = catalogue.get(id);

    if change.op == Op::Put {
        let object = Object::copied(id.clone(), body, revision);
        let is_list = id.kind == ObjectKind::List;
        let record = if is_list {
            record_put(catalogue, set, &object)
        } else {
            record_bulk(catalogue, id, Some(&object))
        };
        if is_list && set.restores.is_none() {
            let is_edition = record.as_ref().is_some_and(AppliedPatch::is_edition);
            let change = describe(catalogue, propose, at);
            if let Some(ended) = end_removals(catalogue, &object, is_edition, change) {
                rows.insert(id.clone(), ended);
            }
        }
        return Ok((Some(Arc::new(object)), record.map(Arc::new)));
    }

    if EntryRules::of(catalogue.version).patches_rows {
        let (patched, _) = catalogue.patched_rows(id, body, describe(catalogue, propose, at))?;
        rows.insert(id.clone(), patched);
        let record = AppliedPatch { body: body.clone(), undo: None };
        return Ok((before.cloned(), Some(Arc::new(record))));
    }

    let signature = Signature { author: &propose.author.name, why: &set.why };
    let (object, undo) = Object::patched(before, body, revision, signature)?;
    let undo = before.is_some_and(|before| before.is_long()).then_some(undo);
    Ok((Some(Arc::new(object)), Some(Arc::new(AppliedPatch { body: body.clone(), undo }))))
}

/// Returns the rows without the removals that a put overrules. A publisher's edition overrules all, and
/// any other put those of the values that it newly writes.
fn end_removals(
    catalogue: &Catalogue,
    after: &Object,
    is_edition: bool,
    change: RowChange,
) -> Option<ListRows> {
    let rows = catalogue.rows.get(&after.id)?;
    let removals: Vec<_> = rows.iter().filter(|row| row.hides && row.removed.is_none()).collect();
    let values: BTreeSet<&str> = removals.iter().map(|row| row.value.as_str()).collect();
    let find_listed = |object: &Object| {
        let found = object.list().ok()?.entries.with_values(&values);
        Some(found.into_iter().map(|(_, entry)| entry.value).collect::<BTreeSet<_>>())
    };
    let written = &find_listed(after)? - &find_listed(catalogue.get(&after.id)?)?;

    let change = Arc::new(change);
    let mut next = rows.clone();
    for row in removals.iter().filter(|row| is_edition || written.contains(row.value.as_str())) {
        next.end_row(row, &change);
    }
    Some(next)
}

/// Replaces the values in the difference of a patch by the entries that it changes.
pub(super) fn narrow(
    difference: &mut Difference,
    catalogue: &Catalogue,
    propose: &Propose,
    patch: &[u8],
) -> Option<()> {
    let change = describe(catalogue, propose, propose.at.max(catalogue.at()));
    let (_, delta) = catalogue.patched_rows(&difference.object, patch, change).ok()?;
    let text_of = |entries: Vec<ListEntry>| {
        let list = ListDefinition { entries: entries.into(), ..ListDefinition::default() };
        serde_json::to_vec(&list).ok().map(Arc::from)
    };
    difference.op = Op::Patch;
    difference.patch = Some(patch.to_vec());
    difference.unchanged = delta.removed.is_empty() && delta.added.is_empty();
    difference.before.as_mut()?.body = text_of(delta.removed);
    difference.after.as_mut()?.body = text_of(delta.added);
    Some(())
}
