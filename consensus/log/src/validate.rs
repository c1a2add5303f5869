//! The validation of values before they enter the catalogue.
//!
//! Checks are pure and equal on every node. The proposer does deeper checks, such as compiling
//! rules and flows. Their assumptions are part of the change set as its requirements.

pub mod holds;
mod learning_steps;
mod lists;
mod regions;
mod rollout_steps;

use std::collections::BTreeSet;

use verdict_config::definition::{
    Category, RuleSetDefinition, SNOOZE_SALTS_MAX, SNOOZES_MAX, SnoozeDefinition,
};
use verdict_config::error_messages::parse_typed;
use verdict_config::kinds::Kind;
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind, ObjectName, ObjectType};

use crate::catalogue::{Catalogue, Object};
use crate::experiments::{self, Replaced};

/// Checks values, and the catalogue that a change set would make.
pub trait Validator: Send + Sync {
    /// Returns the faults of one value, with paths into it.
    fn check_body(&self, object: &ObjectId, body: &[u8]) -> Faults;

    /// Returns the faults of an object's value.
    fn check_object(&self, object: &Object) -> Faults {
        self.check_body(&object.id, &object.body)
    }

    /// Returns whether references must have a target.
    fn checks_references(&self) -> bool;

    /// Returns whether [`check_catalogue`](Self::check_catalogue) compiles everything that a change
    /// may break.
    fn compiles(&self) -> bool {
        false
    }

    /// Returns faults of the steps from old values to new ones, with paths `changes[N]...`. Called
    /// only if values and references are valid.
    fn check_steps(&self, next: &Catalogue, replaced: Replaced<'_>) -> Faults {
        let _ = (next, replaced);
        Faults::new()
    }

    /// Returns the faults of the resulting catalogue, with paths `changes[N]...`. Called only if
    /// values and references are valid.
    fn check_catalogue(&self, next: &Catalogue, touched: &[ObjectId]) -> Faults {
        let _ = (next, touched);
        Faults::new()
    }

    /// Returns the faults of [`Self::check_catalogue`], or else those that older programs accepted, in
    /// the objects that a change set puts. Not called for a rollback, which restores accepted values.
    fn check_strictly(&self, next: &Catalogue, touched: &[ObjectId]) -> Faults {
        self.check_catalogue(next, touched)
    }

    /// Returns faults that depend on the time of the change set, with paths `changes[N]...`. Called
    /// last, and not for a rollback, whose values were valid at their time.
    fn check_times(&self, next: &Catalogue, touched: &[ObjectId]) -> Faults {
        let _ = (next, touched);
        Faults::new()
    }
}

/// A validator that accepts everything, for commands that were validated before they were appended.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoValidation;

impl Validator for NoValidation {
    fn check_body(&self, _: &ObjectId, _: &[u8]) -> Faults {
        Faults::new()
    }

    fn checks_references(&self) -> bool {
        false
    }
}

/// A validator that checks values against their definitions, and references.
#[derive(Debug, Clone, Copy, Default)]
pub struct DefinitionValidator;

impl Validator for DefinitionValidator {
    fn check_body(&self, object: &ObjectId, body: &[u8]) -> Faults {
        object.object_type().validate_text(object.name.as_str(), body)
    }

    fn check_object(&self, object: &Object) -> Faults {
        if object.id.kind != ObjectKind::List {
            return self.check_body(&object.id, &object.body);
        }
        object.list().map_or_else(|faults| faults, |list| list.validate(object.id.name.as_str()))
    }

    fn checks_references(&self) -> bool {
        true
    }

    fn check_steps(&self, next: &Catalogue, replaced: Replaced<'_>) -> Faults {
        let faults = experiments::check_rules(next, replaced);
        let faults = if faults.is_empty() { regions::check(next, replaced) } else { faults };
        let faults = if faults.is_empty() { rollout_steps::check(next, replaced) } else { faults };
        let faults = if faults.is_empty() { holds::check(next, replaced) } else { faults };
        let faults = if faults.is_empty() { lists::check(next, replaced) } else { faults };
        if faults.is_empty() { learning_steps::check(next, replaced) } else { faults }
    }

    fn check_catalogue(&self, next: &Catalogue, touched: &[ObjectId]) -> Faults {
        let mut faults = Faults::new();
        for (position, snooze) in snoozes_of(next, touched) {
            let path = format!("changes[{position}].body");
            let found = check_snooze(next, &snooze).into_iter();
            faults.extend(found.chain(check_salts(next, &snooze)).map(|fault| fault.under(&path)));
        }
        let is_put = |id: &ObjectId| is_snooze(id) && next.get(id).is_some();
        if let Some(position) = touched.iter().position(is_put)
            && snooze_objects(next).count() > SNOOZES_MAX
        {
            let message = format!("there are at most {SNOOZES_MAX} snoozes: remove expired ones");
            let path = format!("changes[{position}]");
            faults.push(Fault::new(Code::LimitExceeded, path, message));
        }
        faults
    }

    fn check_times(&self, next: &Catalogue, touched: &[ObjectId]) -> Faults {
        let over = snoozes_of(next, touched).filter(|(_, snooze)| snooze.until <= next.at());
        over.map(|(position, snooze)| {
            let message = format!("{} is not in the future: it is {}", snooze.until, next.at());
            Fault::new(Code::InvalidValue, format!("changes[{position}].body.until"), message)
        })
        .collect()
    }
}

fn is_snooze(id: &ObjectId) -> bool {
    id.object_type() == ObjectType::Snooze
}

fn snooze_objects(catalogue: &Catalogue) -> impl Iterator<Item = &Object> {
    let settings = catalogue.of_kind(ObjectKind::Setting).map(|object| &**object);
    settings.filter(|object| is_snooze(&object.id))
}

/// Returns the snoozes that a change set puts, with their positions in it.
fn snoozes_of<'a>(
    next: &'a Catalogue,
    touched: &'a [ObjectId],
) -> impl Iterator<Item = (usize, SnoozeDefinition)> + 'a {
    let put = touched.iter().enumerate().filter(|(_, id)| is_snooze(id));
    put.filter_map(|(position, id)| Some((position, parse_typed(&next.get(id)?.body).ok()?)))
}

/// Checks that the rule of a new snooze exists and may be snoozed. If the rule set loses the rule
/// later, the snooze has no effect.
fn check_snooze(next: &Catalogue, snooze: &SnoozeDefinition) -> Option<Fault> {
    let SnoozeDefinition { flow, rule_set, rule, .. } = snooze;
    let unknown = |path: &str, message: String| Fault::new(Code::UnknownReference, path, message);
    let id = ObjectName::new(ObjectKind::RuleSet, rule_set.as_str()).ok();
    let id = id.map(|name| ObjectId { kind: ObjectKind::RuleSet, name });
    let Some(object) = id.and_then(|id| next.get(&id)) else {
        return Some(unknown("rule_set", format!("there is no rule_set named {rule_set:?}")));
    };
    let set: RuleSetDefinition = match parse_typed(&object.body) {
        Ok(set) => set,
        Err(fault) => return Some(fault.under("rule_set")),
    };
    if set.flow != *flow {
        let message = format!("rule_set {rule_set} is written for flow {}, not {flow}", set.flow);
        return Some(Fault::new(Code::InvalidValue, "flow", message));
    }
    let Some(found) = set.rules.iter().find(|known| known.id == *rule) else {
        return Some(unknown("rule", format!("rule_set {rule_set} has no rule {rule:?}")));
    };
    (found.category == Some(Category::Sanctions)).then(|| {
        let message = format!("rule {rule} is of category sanctions: it cannot be snoozed");
        Fault::new(Code::InvalidValue, "rule", message)
    })
}

fn check_salts(next: &Catalogue, snooze: &SnoozeDefinition) -> Option<Fault> {
    let snoozes = snooze_objects(next).filter_map(|object| parse_typed(&object.body).ok());
    let of_flow = snoozes.filter(|other: &SnoozeDefinition| other.flow == snooze.flow);
    let salts: BTreeSet<String> = of_flow.map(|other| other.salt).collect();
    (salts.len() > SNOOZE_SALTS_MAX).then(|| {
        let message = format!(
            "the snoozes of a flow use at most {SNOOZE_SALTS_MAX} salts: take that of another one"
        );
        Fault::new(Code::LimitExceeded, "salt", message)
    })
}
