//! The part of the catalogue that a key may read.
//!
//! Only operators read keys. A key for some flows reads the objects of those flows, and whatever these
//! refer to. So two brands can share a cluster and a sanctions list, and keep their rules apart.

use std::collections::BTreeSet;

use serde::Deserialize;
use verdict_config::definition::{ChangeDraft, RuleSetDefinition, SNOOZE_LIST_PREFIX, SourceValue};
use verdict_config::kinds::{FlowScope, Reference};
use verdict_config::settings::Role;
use verdict_config::{Code, FromText, ObjectId, ObjectKind, ObjectName};
use verdict_consensus::{Catalogue, Change, Denied, HistoryEntry, Object};

use super::Caller;

/// A caller's view of one revision.
pub struct Reader<'a> {
    catalogue: &'a Catalogue,
    reads_keys: bool,
    /// The caller's flows; `None` for all.
    flows: Option<&'a [String]>,
    /// The objects that these flows use.
    used: BTreeSet<ObjectId>,
}

impl Caller {
    /// Returns whether the caller may read keys, groups and sessions.
    #[must_use]
    pub fn reads_keys(&self) -> bool {
        self.role == Role::Operator && self.scope().is_everything()
    }

    /// Checks that the caller may ask for objects of a kind.
    ///
    /// # Errors
    /// [`Code::Forbidden`] or [`Code::OutOfScope`] for keys.
    pub fn require_kind(&self, kind: ObjectKind) -> Result<(), Denied> {
        if kind == ObjectKind::Key {
            self.require(Role::Operator)?;
            self.require_whole_scope()?;
        }
        Ok(())
    }

    /// Returns what the caller may read of a catalogue and of its history.
    #[must_use]
    pub fn reader<'a>(&'a self, catalogue: &'a Catalogue) -> Reader<'a> {
        let flows = self.scope().flows;
        let used = flows.map(|flows| used_by(catalogue, &|flow| has(flows, flow)));
        Reader { catalogue, reads_keys: self.reads_keys(), flows, used: used.unwrap_or_default() }
    }
}

impl Reader<'_> {
    /// Returns whether the caller may read a present or an earlier value of an object.
    #[must_use]
    pub fn reads(&self, object: &Object) -> bool {
        self.reads_value(&object.id, &object.body)
    }

    /// Returns whether the caller may read a change.
    #[must_use]
    pub fn reads_entry(&self, entry: &HistoryEntry) -> bool {
        let versions = entry.before.iter().chain(&entry.after);
        let mut bodies = versions.filter_map(|version| version.body.as_deref()).peekable();
        if bodies.peek().is_none() {
            return self.reads_name(&entry.object);
        }
        bodies.all(|body| self.reads_value(&entry.object, body))
    }

    /// Returns whether the caller may read an object of which only the name is known.
    #[must_use]
    pub fn reads_name(&self, id: &ObjectId) -> bool {
        self.reads_value(id, self.catalogue.get(id).map_or(&[][..], |object| &object.body[..]))
    }

    /// Returns whether an object exists, and the caller may not read it.
    #[must_use]
    pub fn hides(&self, kind: ObjectKind, name: &str) -> bool {
        self.catalogue.find(kind, name).is_some_and(|object| !self.reads(object))
    }

    fn reads_value(&self, id: &ObjectId, body: &[u8]) -> bool {
        let name = id.name.as_str();
        match id.kind {
            ObjectKind::Key => return self.reads_keys,
            ObjectKind::ChangeDraft if !self.reads_keys && drafts_keys(body) => return false,
            _ => {}
        }

        let Some(flows) = self.flows else { return true };
        let subject = match id.kind {
            ObjectKind::Source => SourceValue::described(name),
            ObjectKind::RolloutState | ObjectKind::RolloutUndo => id_of(ObjectKind::Rollout, name),
            _ => None,
        };
        match (subject, flow_of(id, body)) {
            (Some(subject), _) => self.used.contains(&subject),
            (None, Some(flow)) => has(flows, &flow),
            (None, None) => self.used.contains(id),
        }
    }

    /// Checks changes that the caller only tries. Their results would reveal the objects that they touch.
    ///
    /// # Errors
    /// [`Code::OutOfScope`] with the first object that the caller may not read.
    pub fn require_trial(&self, changes: &[Change]) -> Result<(), Denied> {
        match changes.iter().find(|change| self.hides(change.kind, &change.name)) {
            Some(change) => Err(outside(&format!("{}/{}", change.kind, change.name))),
            None => self.require_references(changes),
        }
    }

    /// Checks that changes use nothing that only other flows use. The caller could read it afterwards.
    pub(super) fn require_references(&self, changes: &[Change]) -> Result<(), Denied> {
        let Some(flows) = self.flows else { return Ok(()) };
        let of_others = used_by(self.catalogue, &|flow| !has(flows, flow));

        for change in changes {
            let (Ok(id), Some(body)) = (change.object(), &change.body) else { continue };
            let references = id.object_type().references_in_text(body, &|_, _| BTreeSet::new());
            let mut targets = targets_of(&id, body, &references).into_iter();
            let is_foreign = |id: &ObjectId| of_others.contains(id) && !self.used.contains(id);
            if let Some(target) = targets.find(is_foreign) {
                return Err(outside(&target.to_string()));
            }
        }
        Ok(())
    }
}

fn outside(object: &str) -> Denied {
    let detail =
        format!("{object} is outside the scope of the key: ask somebody whose key has no limits.");
    Denied::new(Code::OutOfScope, detail)
}

fn has(flows: &[String], flow: &str) -> bool {
    flows.iter().any(|own| own == flow)
}

fn id_of(kind: ObjectKind, name: &str) -> Option<ObjectId> {
    Some(ObjectId { kind, name: ObjectName::new(kind, name).ok()? })
}

fn drafts_keys(body: &[u8]) -> bool {
    ChangeDraft::from_text(body)
        .is_ok_and(|draft| draft.changes.iter().any(|change| change.kind == ObjectKind::Key))
}

/// Returns the flow that an object belongs to.
fn flow_of(id: &ObjectId, body: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct Named {
        flow: Option<String>,
    }

    let name = id.name.as_str();
    let named = || serde_json::from_slice::<Named>(body).ok()?.flow;
    match (id.object_type().properties().flow, id.kind) {
        (FlowScope::Name, _) => Some(name.to_owned()),
        (FlowScope::Key, _) | (_, ObjectKind::Learning) => named(),
        (_, ObjectKind::List) => name.strip_prefix(SNOOZE_LIST_PREFIX).map(str::to_owned),
        _ => None,
    }
}

/// Returns the objects that a value uses. The flag of a rule is no reference.
fn targets_of(id: &ObjectId, body: &[u8], references: &[Reference]) -> Vec<ObjectId> {
    let mut targets: Vec<ObjectId> = references.iter().flat_map(Reference::targets).collect();
    if id.kind == ObjectKind::RuleSet
        && let Ok(set) = RuleSetDefinition::from_text(body)
    {
        let flags = set.rules.iter().filter_map(|rule| rule.flag.as_deref());
        targets.extend(flags.filter_map(|flag| id_of(ObjectKind::Flag, flag)));
    }
    targets
}

/// Returns the objects of some flows, and all objects without a flow that they reach.
fn used_by(catalogue: &Catalogue, is_chosen: &dyn Fn(&str) -> bool) -> BTreeSet<ObjectId> {
    let mut waiting: Vec<&Object> = Vec::new();
    for object in catalogue.objects() {
        if flow_of(&object.id, &object.body).is_some_and(|flow| is_chosen(&flow)) {
            waiting.push(object);
        }
    }

    let mut used: BTreeSet<ObjectId> = waiting.iter().map(|object| object.id.clone()).collect();
    while let Some(object) = waiting.pop() {
        for id in targets_of(&object.id, &object.body, object.references()) {
            let Some(target) = catalogue.get(&id) else { continue };
            if !used.contains(&id) && flow_of(&id, &target.body).is_none() {
                used.insert(id);
                waiting.push(target);
            }
        }
    }
    used
}
