//! The protections that outlast a rollback: retention, marks of personal data, monitoring and kill
//! switches. Pure.
//!
//! A person who takes back a bad rule does not mean to delete records or to end an emergency stop, and
//! no second rollback could undo that. So the plan restores everything else of these objects.

mod flows;
mod kills;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde_json::Value as Json;
use verdict_config::{ObjectId, ObjectKind};

use crate::catalogue::Catalogue;
use crate::command::{Change, Op};
use crate::plan_note::PlanNote;
use crate::references::find_loose_targets;

/// The kind of a finding about a protection that a rollback leaves in place.
pub const PROTECTION_KEPT: &str = "protection_kept";

/// The changes of a rollback, over the catalogue before them.
struct Plan<'a> {
    catalogue: &'a Catalogue,
    changes: &'a mut Vec<Change>,
    /// The node's `journal.retention_days`.
    default_days: u32,
}

/// Edits the changes of a rollback, so that they weaken no protection of an object that is not `named`.
pub(crate) fn keep_protections(
    catalogue: &Catalogue,
    changes: &mut Vec<Change>,
    named: &[ObjectId],
    default_days: u32,
) -> Vec<PlanNote> {
    let mut affected = BTreeSet::new();
    for id in changes.iter().flat_map(Change::object).filter(|id| !named.contains(id)) {
        // The retention of a flow follows its label, and its monitoring follows its rules.
        if matches!(id.kind, ObjectKind::Label | ObjectKind::RuleSet) {
            let readers = catalogue.referrers_of(&id);
            affected.extend(readers.filter(|reader| reader.kind == ObjectKind::Flow).cloned());
        }
        affected.insert(id);
    }

    let mut plan = Plan { catalogue, changes, default_days };
    let mut notes = Vec::new();
    for id in affected.into_iter().filter(|id| !named.contains(id)) {
        let kept = plan.protect(&id);
        if !kept.is_empty() {
            let message = format!(
                "{id} keeps {}: to roll that back too, name it with --object {id}",
                kept.join(", ")
            );
            notes.push(PlanNote { object: id, kind: PROTECTION_KEPT, message });
        }
    }

    plan.keep_targets(notes.iter().map(|note| note.object.clone()).collect());
    notes
}

impl Plan<'_> {
    /// Edits the change of one object, and returns the words for what it keeps.
    fn protect(&mut self, id: &ObjectId) -> Vec<String> {
        if !matches!(id.kind, ObjectKind::Flow | ObjectKind::RuleSet | ObjectKind::Flag) {
            return Vec::new();
        }
        let present = self.value_before(id.kind, id.name.as_str());
        let mut restored = self.value_after(id.kind, id.name.as_str());

        if !restored.is_object() {
            let kept = match id.kind {
                ObjectKind::Flow => flows::find_duty(self, &present),
                ObjectKind::Flag => kills::describe_kill(&present),
                _ => None,
            };
            if kept.is_some() {
                self.drop_change(id);
            }
            return kept.into_iter().collect();
        }

        let kept: Vec<String> = match id.kind {
            ObjectKind::Flow => flows::protect(self, id, &mut restored),
            ObjectKind::Flag => kills::keep_kill(id, &present, &mut restored).into_iter().collect(),
            _ => kills::keep_rule_flags(self, &present, &mut restored),
        };
        if !kept.is_empty() {
            self.drop_change(id);
            if restored != present {
                let revision = self.catalogue.get(id).map_or(0, |object| object.revision);
                let put = Change::put(id.kind, id.name.as_str(), restored.to_string());
                self.changes.push(put.expecting(revision));
            }
        }
        kept
    }

    /// Drops the deletions of all that some objects rely on, such as the queue of a monitored flow.
    fn keep_targets(&mut self, mut open: Vec<ObjectId>) {
        while let Some(id) = open.pop() {
            let text = self.text_after(id.kind, id.name.as_str()).unwrap_or_default();
            let references = id.object_type().references_in_text(text, &|_, _| BTreeSet::new());
            let value = match id.kind {
                ObjectKind::Flow | ObjectKind::RuleSet | ObjectKind::Flag => parse(Some(text)),
                _ => Json::Null,
            };
            let loose = find_loose_targets(id.kind, &value);

            let is_target = |target: &ObjectId| {
                loose.contains(&(target.kind, target.name.as_str()))
                    || references.iter().any(|reference| reference.refers_to(target))
            };
            let deletions = self.changes.iter().filter(|change| change.op == Op::Delete);
            let needed: Vec<ObjectId> =
                deletions.flat_map(Change::object).filter(is_target).collect();
            for target in needed {
                self.drop_change(&target);
                open.push(target);
            }
        }
    }

    fn drop_change(&mut self, id: &ObjectId) {
        self.changes.retain(|change| change.kind != id.kind || change.name != id.name.as_str());
    }

    fn text_after(&self, kind: ObjectKind, name: &str) -> Option<&[u8]> {
        match self.changes.iter().find(|change| change.kind == kind && change.name == name) {
            Some(change) => change.body.as_deref(),
            None => self.catalogue.find(kind, name).map(|object| &*object.body),
        }
    }

    /// Returns the value of an object after the rollback, or null.
    fn value_after(&self, kind: ObjectKind, name: &str) -> Json {
        parse(self.text_after(kind, name))
    }

    /// Returns the present value of an object, or null.
    fn value_before(&self, kind: ObjectKind, name: &str) -> Json {
        parse(self.catalogue.find(kind, name).map(|object| &*object.body))
    }
}

fn parse(text: Option<&[u8]>) -> Json {
    text.and_then(|text| serde_json::from_slice(text).ok()).unwrap_or_default()
}

/// Sets a field of a map, or removes it for null. Anything but a map becomes an empty one first.
fn set_field(target: &mut Json, field: &str, value: &Json) {
    if !target.is_object() {
        *target = Json::Object(serde_json::Map::new());
    }
    let Some(fields) = target.as_object_mut() else { return };
    if value.is_null() {
        fields.shift_remove(field);
    } else {
        fields.insert(field.to_owned(), value.clone());
    }
}

/// Like [`set_field`], for a field of the map under `part`.
fn set_inner_field(target: &mut Json, part: &str, field: &str, value: &Json) {
    let mut inner = target[part].clone();
    set_field(&mut inner, field, value);
    set_field(target, part, &inner);
}

/// Takes the present value for each part that does not fit what was kept, so that the rollback passes.
fn repair(id: &ObjectId, present: &Json, restored: &mut Json) {
    let find_faults = |value: &Json| {
        id.object_type().validate_text(id.name.as_str(), value.to_string().as_bytes())
    };
    if !find_faults(present).is_empty() {
        return;
    }

    for fault in find_faults(restored) {
        let part = fault.path.split(['.', '[']).next().unwrap_or_default();
        set_field(restored, part, &present[part]);
    }
    if !find_faults(restored).is_empty() {
        restored.clone_from(present);
    }
}
