//! The state machine: applies one command to a catalogue and returns the next catalogue or an
//! error.
//!
//! It is pure, so that every node that applies the same commands has the same catalogue. A rejected
//! change set leaves no trace, not even its time or its request id.

use std::sync::Arc;

use serde::Serialize;
use verdict_config::definition::ListRows;
use verdict_config::{Code, Fault, Faults, ObjectId, OrderedMap, TimestampMs};

use crate::catalogue::{
    AppliedRequest, Catalogue, ChangeHead, HistoryEntry, Object, Version, reference_index,
};
use crate::command::{AppliedChange, Author, Change, ChangeSet, Command, Op, Propose};
use crate::error::{ChangeRejected, Conflict, ShortHash, short_hash};
use crate::experiments::Replaced;
use crate::json::compacted;
use crate::migrations::entries::EntryRules;
use crate::references;
use crate::rollouts::is_withdrawal;
use crate::validate::Validator;

mod patches;
mod time;

/// The response to a change set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Applied {
    /// The revision that the change set made.
    pub revision: u64,
    /// The changes, in the order of the change set.
    pub applied: Vec<AppliedChange>,
    /// Whether the change set was applied before and this responds to a retry.
    #[serde(skip)]
    pub repeated: bool,
}

/// The next catalogue, with the response to the author.
#[derive(Debug, Clone)]
pub struct Transition {
    /// The catalogue after the command. For a retry it is unchanged.
    pub catalogue: Catalogue,
    /// The response to the author.
    pub applied: Applied,
}

/// Applies the command at `log_index`.
///
/// # Errors
/// The reason for the rejection. The given catalogue stays unchanged.
pub fn apply(
    catalogue: &Catalogue,
    command: &Command,
    log_index: u64,
    validator: &dyn Validator,
) -> Result<Transition, ChangeRejected> {
    apply_at(catalogue, command, LogPosition { index: log_index, position: 0 }, validator)
}

/// The position of a command in the log. Several commands may share an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct LogPosition {
    /// Index of the entry.
    pub index: u64,
    /// Position in the entry, from 0.
    pub position: u32,
}

/// Applies a command like [`apply`], but for an entry that holds several commands.
///
/// # Errors
/// The reason for the rejection. The given catalogue stays unchanged.
pub fn apply_at(
    catalogue: &Catalogue,
    command: &Command,
    place: LogPosition,
    validator: &dyn Validator,
) -> Result<Transition, ChangeRejected> {
    let mut next = catalogue.clone();
    let applied = apply_in_place(&mut next, command, place, validator)?;
    Ok(Transition { catalogue: next, applied })
}

/// Applies a command like [`apply_at`], but modifies the catalogue in place. A rejected command
/// leaves it unchanged. Successive commands copy far less of a catalogue that has no other owner.
///
/// # Errors
/// The reason for the rejection.
pub(crate) fn apply_in_place(
    next: &mut Catalogue,
    command: &Command,
    place: LogPosition,
    validator: &dyn Validator,
) -> Result<Applied, ChangeRejected> {
    let Command::Propose(propose) = command;
    let set = &propose.change_set;
    // A new leader's clock may be behind its predecessor's. Time in the log never goes back.
    let at = propose.at.max(next.at);
    if let Some(applied) = find_applied(next, set, at)? {
        return Ok(applied);
    }
    let objects = check_form(set)?;
    // Only an operator's time reset sets the time back.
    let reset = time::reset_by(next, set)?;
    let at = if reset.is_some() { propose.at } else { at };
    check_expectations(next, set, &objects)?;
    let patches::Writes { written, rows } = patches::write_all(next, propose, &objects, at)?;
    let before = UndoState::of(next, &objects);
    next.revision = next.next_revision();
    next.at = at;
    next.rows = rows;
    put_objects(next, &written, &objects);
    let replaced = Replaced {
        touched: &objects,
        before: &before.objects,
        is_rollback: set.restores.is_some(),
        set,
        author: &propose.author.name,
    };
    let checked =
        check_result(next, set, replaced, validator).and_then(|()| drop_expired_requests(next));
    if let Err(refused) = checked {
        before.restore(next, &objects);
        return Err(refused);
    }
    if reset.is_some() {
        time::restamp_requests(next, at);
    }
    let command = AppliedCommand { propose, written, place, at, trims: reset.is_none() };
    record_history(before.objects, next, command, &objects);
    Ok(response(next.revision, set, &objects))
}

/// Applies puts and deletes as the next revision. Nothing is checked or trimmed, so a migration
/// cannot fail or lose history.
pub(crate) fn apply_unchecked(next: &mut Catalogue, propose: &Propose, place: LogPosition) {
    let mut propose = propose.clone();
    propose.change_set.changes.retain(|change| change.object().is_ok());
    let changes = &propose.change_set.changes;
    let objects: Vec<_> = changes.iter().filter_map(|change| change.object().ok()).collect();
    let before = objects.iter().map(|id| next.get(id).cloned()).collect();

    next.revision = next.next_revision();
    replace_objects(next, changes);

    let written = objects.iter().map(|id| (next.get(id).cloned(), None)).collect();
    let command = AppliedCommand { propose: &propose, written, place, at: next.at, trims: false };
    record_history(before, next, command, &objects);
}

/// Puts and deletes objects within the present revision, without history.
pub(crate) fn replace_objects(catalogue: &mut Catalogue, changes: &[Change]) {
    let mut objects = Vec::new();
    let mut written = Vec::new();
    for change in changes {
        let Ok(id) = change.object() else { continue };
        let body = change.body.as_deref();
        let object = body.map(|body| Object::copied(id.clone(), body, catalogue.revision));
        written.push((object.map(Arc::new), None));
        objects.push(id);
    }

    put_objects(catalogue, &written, &objects);
}

/// The parts of the catalogue that a rejected command must restore. It holds only what the command
/// changes, because a copy of the whole catalogue would force successive change sets to copy shared
/// parts.
struct UndoState {
    revision: u64,
    at: TimestampMs,
    /// The previous objects, in the order of the change set.
    objects: Vec<Option<Arc<Object>>>,
    rows: OrderedMap<ObjectId, ListRows>,
    /// Set only where the limit of request ids may cause a rejection.
    requests: Option<(OrderedMap<ShortHash, AppliedRequest>, OrderedMap<u64, ShortHash>)>,
}

impl UndoState {
    fn of(catalogue: &Catalogue, objects: &[ObjectId]) -> Self {
        let many = catalogue.requests.len() as u64 >= catalogue.limits.requests_max;
        Self {
            revision: catalogue.revision,
            at: catalogue.at,
            objects: objects.iter().map(|id| catalogue.objects.get(id).cloned()).collect(),
            rows: catalogue.rows.clone(),
            requests: many
                .then(|| (catalogue.requests.clone(), catalogue.requests_by_revision.clone())),
        }
    }

    fn restore(self, catalogue: &mut Catalogue, objects: &[ObjectId]) {
        catalogue.revision = self.revision;
        catalogue.at = self.at;
        catalogue.rows = self.rows;
        for id in objects {
            reference_index::remove_references(catalogue, id);
        }
        for (id, object) in objects.iter().zip(self.objects) {
            match object {
                Some(object) => reference_index::restore_object(catalogue, object),
                None => {
                    catalogue.objects.remove(id);
                }
            }
        }
        if let Some((requests, by_revision)) = self.requests {
            catalogue.requests = requests;
            catalogue.requests_by_revision = by_revision;
        }
    }
}

fn response(revision: u64, set: &ChangeSet, objects: &[ObjectId]) -> Applied {
    let change = |(object, change): (&ObjectId, &Change)| AppliedChange {
        object: object.clone(),
        op: change.op.reported(),
    };
    let applied = objects.iter().zip(&set.changes).map(change).collect();
    Applied { revision, applied, repeated: false }
}

fn find_applied(
    catalogue: &Catalogue,
    set: &ChangeSet,
    at: TimestampMs,
) -> Result<Option<Applied>, ChangeRejected> {
    let Some(request) = catalogue.requests.get(&short_hash(&set.request_id)) else {
        return Ok(None);
    };
    let request_id = set.request_id.clone();
    if at.0.saturating_sub(request.at.0) > catalogue.limits.request_age_ms_max {
        return Err(ChangeRejected::TooOld { request_id });
    }
    let revision = request.revision;
    if request.digest != set.digest() {
        return Err(ChangeRejected::RequestIdConflict { request_id, revision });
    }
    let recorded = catalogue.history.entries.range_from(&(revision, 0));
    let mut applied: Vec<AppliedChange> = recorded
        .take_while(|((at, _), _)| *at == revision)
        .map(|(_, entry)| AppliedChange { object: entry.object.clone(), op: entry.op })
        .collect();
    if applied.is_empty() {
        // The history of this revision is trimmed. The equal digest proves that the changes are the
        // same.
        let objects: Vec<_> = set.changes.iter().filter_map(|c| c.object().ok()).collect();
        applied = response(revision, set, &objects).applied;
    }
    Ok(Some(Applied { revision, applied, repeated: true }))
}

/// Repeats the checks of `ChangeSet::normalised`, because a node does not trust other nodes.
fn check_form(set: &ChangeSet) -> Result<Vec<ObjectId>, ChangeRejected> {
    let mut faults = set.size_faults();
    let mut objects = Vec::with_capacity(set.changes.len());
    for (position, change) in set.changes.iter().enumerate() {
        let path = format!("changes[{position}]");
        match change.object() {
            Ok(object) => objects.push(object),
            Err(fault) => faults.push(fault.under(&path)),
        }
        let fault = match (change.op, &change.body) {
            (Op::Put | Op::Patch, Some(body)) => match compacted(body) {
                Ok(compact) if compact.len() == body.len() => None,
                Ok(_) => Some((Code::InvalidSyntax, "the body is not compact".to_owned())),
                Err(fault) => Some((fault.code, fault.message)),
            },
            (Op::Delete, None) => None,
            (op, None) => Some((Code::MissingKey, format!("a {} needs a body", op.as_str()))),
            (Op::Delete, Some(_)) => Some((Code::InvalidValue, "a delete has no body".to_owned())),
        };
        if let Some((code, message)) = fault {
            faults.push(Fault::new(code, format!("{path}.body"), message));
        }
    }
    if faults.is_empty() { Ok(objects) } else { Err(ChangeRejected::Invalid(faults)) }
}

fn check_expectations(
    catalogue: &Catalogue,
    set: &ChangeSet,
    objects: &[ObjectId],
) -> Result<(), ChangeRejected> {
    let (mut conflicts, mut faults) = (Vec::new(), Faults::new());
    for (position, (change, object)) in set.changes.iter().zip(objects).enumerate() {
        let stored = catalogue.get(object).map(|stored| &**stored);
        let found = stored.map_or(0, |stored| catalogue.last_change_of(stored));
        let is_patch = change.op == Op::Patch;
        let is_stale = |expected: &u64| !catalogue.is_as_expected(stored, is_patch, *expected);
        if let Some(expected) = change.expected_revision.filter(is_stale) {
            catalogue.check_revision_exists(expected)?;
            let message = match (expected, found) {
                (0, _) => format!("{object} exists already, last changed at revision {found}"),
                (_, 0) => format!("{object} no longer exists; revision {expected} was expected"),
                _ => format!("{object} is at revision {found}; {expected} was expected"),
            };
            conflicts.push(Conflict {
                object: object.clone(),
                expected_revision: Some(expected),
                found_revision: found,
                message,
            });
        } else if change.op == Op::Delete && found == 0 {
            let message = format!("{object} does not exist: there is nothing to delete");
            faults.push(Fault::new(
                Code::UnknownReference,
                format!("changes[{position}].name"),
                message,
            ));
        }
    }
    if !conflicts.is_empty() {
        return Err(ChangeRejected::Conflict(conflicts));
    }
    if faults.is_empty() { Ok(()) } else { Err(ChangeRejected::Invalid(faults)) }
}

/// Puts and deletes the objects, then records their references. References may point to objects of
/// the same change set.
fn put_objects(next: &mut Catalogue, written: &[patches::Written], objects: &[ObjectId]) {
    let mut replaced = Vec::new();
    for (id, (object, _)) in objects.iter().zip(written) {
        // A patch of rows writes the very object that is there.
        if object.as_ref().zip(next.get(id)).is_some_and(|(new, old)| Arc::ptr_eq(new, old)) {
            continue;
        }
        replaced.push(id);
        reference_index::remove_references(next, id);
        match object {
            Some(object) => next.objects.insert(id.clone(), Arc::clone(object)),
            None => {
                next.objects.remove(id);
            }
        }
    }
    for id in replaced {
        reference_index::index_references(next, id);
    }
}

fn check_result(
    next: &Catalogue,
    set: &ChangeSet,
    replaced: Replaced<'_>,
    validator: &dyn Validator,
) -> Result<(), ChangeRejected> {
    let objects = replaced.touched;
    let mut conflicts = Vec::new();
    for requirement in &set.requires {
        let found = next.get(&requirement.object);
        if found.map(|object| references::interface_hash(object)) != requirement.interface {
            let message = format!(
                "{} changed while the change was checked: send the change again",
                requirement.object
            );
            conflicts.push(Conflict {
                object: requirement.object.clone(),
                expected_revision: None,
                found_revision: found.map_or(0, |object| object.revision),
                message,
            });
        }
    }
    if !conflicts.is_empty() {
        return Err(ChangeRejected::Conflict(conflicts));
    }
    let mut faults = Faults::new();
    for (position, id) in objects.iter().enumerate() {
        let Some(object) = next.get(id) else { continue };
        let path = format!("changes[{position}].body");
        let body_faults = validator.check_object(object);
        faults.extend(body_faults.into_iter().map(|fault| fault.under(&path)));
    }
    if validator.checks_references() {
        faults.extend(references::check_references(next, objects));
    }
    if faults.is_empty() {
        faults = validator.check_steps(next, replaced);
    }
    let is_return = set.restores.is_some() || is_withdrawal(&set.changes);
    if faults.is_empty() && is_return {
        faults = validator.check_catalogue(next, objects);
    } else if faults.is_empty() {
        faults = validator.check_strictly(next, objects);
    }
    if faults.is_empty() && !is_return {
        faults = validator.check_times(next, objects);
    }
    if faults.is_empty() { Ok(()) } else { Err(ChangeRejected::Invalid(faults)) }
}

struct AppliedCommand<'command> {
    propose: &'command Propose,
    written: Vec<patches::Written>,
    place: LogPosition,
    at: TimestampMs,
    /// Whether history beyond the limits is dropped.
    trims: bool,
}

/// Records the history and the request id, and drops history beyond the limits.
fn record_history(
    before: Vec<Option<Arc<Object>>>,
    next: &mut Catalogue,
    command: AppliedCommand<'_>,
    objects: &[ObjectId],
) {
    let AppliedCommand { propose, written, place, at, trims } = command;
    let set = &propose.change_set;
    let head = Arc::new(ChangeHead {
        revision: next.revision,
        log_index: place.index,
        log_position: place.position,
        request_id: set.request_id.clone(),
        at,
        author: propose.author.clone(),
        why: set.why.clone(),
        restores: set.restores.clone(),
        evidence: set.evidence.clone(),
    });
    let changed = objects.iter().zip(&set.changes).zip(before);
    for (position, ((id, change), before)) in (0u32..).zip(changed) {
        let entry = HistoryEntry {
            head: Arc::clone(&head),
            object: id.clone(),
            op: change.op.reported(),
            patch: written[position as usize].1.clone(),
            before: before.map(|object| Version::from(&*object)),
            after: next.get(id).map(|object| Version::from(&**object)),
        };
        if let Some(chain) = &mut next.audit {
            chain.push_change(position, &entry);
        }
        next.former_fields.add_change(&entry);
        next.history.record(position, entry);
    }
    if trims {
        let limits = next.limits;
        let bound = EntryRules::of(next.version).trims_at_once;
        next.history.trim(&limits, at, bound);
        next.sweep_rows();
    }
    let id = short_hash(&set.request_id);
    next.requests.insert(id, AppliedRequest { revision: next.revision, at, digest: set.digest() });
    next.requests_by_revision.insert(next.revision, id);
}

/// Drops the oldest expired request ids once there are `requests_kept`. The others stay, so that
/// their reuse is rejected as expired. One change drops a bounded number, because a wrong clock
/// must not remove them all at once. Unexpired ids are never dropped; at `requests_max` the change
/// is rejected.
fn drop_expired_requests(next: &mut Catalogue) -> Result<(), ChangeRejected> {
    let limits = next.limits;
    let dropped_max = EntryRules::of(next.version).trims_at_once;
    let mut dropped = 0;
    while next.requests.len() as u64 >= limits.requests_kept && dropped < dropped_max {
        let Some((&revision, &id)) = next.requests_by_revision.first() else { break };
        let at = next.requests.get(&id).map_or(TimestampMs(i64::MIN), |request| request.at);
        if next.at.0.saturating_sub(at.0) <= limits.request_age_ms_max {
            break;
        }
        next.requests.remove(&id);
        next.requests_by_revision.remove(&revision);
        dropped += 1;
    }
    if next.requests.len() as u64 >= limits.requests_max {
        let message = format!("{} change sets within the age of a request_id", limits.requests_max);
        let fault = Fault::new(Code::LimitExceeded, "request_id", message);
        return Err(ChangeRejected::Invalid(vec![fault]));
    }
    Ok(())
}

/// The difference that a change set would make to one object. For a patch, the values have only the
/// entries that change.
#[derive(Debug, Clone, PartialEq)]
pub struct Difference {
    /// The object.
    pub object: ObjectId,
    /// The operation.
    pub op: Op,
    /// The object as it is, or `None` if it does not exist.
    pub before: Option<Version>,
    /// The object as it would be, or `None` if it would be deleted.
    pub after: Option<Version>,
    /// The patch, if the operation is one.
    pub patch: Option<Vec<u8>>,
    /// Whether the value would stay the same.
    pub unchanged: bool,
}

/// The effect that a change set would have.
#[derive(Debug, Clone, PartialEq)]
pub struct DryRun {
    /// The revision that the change set would make if no other change came first.
    pub revision: u64,
    /// The differences, one for each object.
    pub differences: Vec<Difference>,
    /// The revision at which this change set was already applied, if it is a retry.
    pub repeated: Option<u64>,
}

/// Computes the effect of a change set without applying it.
///
/// # Errors
/// The errors of [`apply`], and faults of the change set's form.
pub fn dry_run(
    catalogue: &Catalogue,
    set: ChangeSet,
    author: Author,
    at: TimestampMs,
    validator: &dyn Validator,
) -> Result<DryRun, ChangeRejected> {
    let change_set = set.normalised().map_err(ChangeRejected::Invalid)?;
    let author = author.without_proof();
    let command = Command::Propose(Propose { change_set, author, at });
    let Transition { catalogue: next, applied } = apply(catalogue, &command, 0, validator)?;
    if applied.repeated {
        let repeated = Some(applied.revision);
        return Ok(DryRun { revision: applied.revision, differences: Vec::new(), repeated });
    }
    let Command::Propose(propose) = &command;
    let difference = |(change, sent): (AppliedChange, &Change)| {
        let (before, after) = (catalogue.get(&change.object), next.get(&change.object));
        let unchanged = before.map(|object| object.hash) == after.map(|object| object.hash);
        let mut difference = Difference {
            before: before.map(|object| Version::from(&**object)),
            after: after.map(|object| Version::from(&**object)),
            object: change.object,
            op: change.op,
            patch: None,
            unchanged,
        };
        if let (Op::Patch, Some(patch)) = (sent.op, &sent.body) {
            patches::narrow(&mut difference, catalogue, propose, patch);
        }
        difference
    };
    let differences =
        applied.applied.into_iter().zip(&propose.change_set.changes).map(difference).collect();
    Ok(DryRun { revision: applied.revision, differences, repeated: None })
}
