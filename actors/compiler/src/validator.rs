//! The leader's final check of a change set: the resulting catalogue must compile.
//!
//! The proposing node has checked the same and more (models load, rule tests pass), but against an
//! older catalogue. The leader runs this validator on exactly the catalogue to which the change set
//! is applied. So two edits that are valid on their own never combine into a catalogue that no node
//! can compile.

use std::sync::Arc;

use verdict_config::flags::check_standalone_flag;
use verdict_config::kinds::CompiledInto;
use verdict_config::{Fault, Faults, ObjectId, ObjectKind};
use verdict_consensus::experiments::Replaced;
use verdict_consensus::{Catalogue, DefinitionValidator, Object, Validator};
use verdict_rules::RuleLimits;

use super::compile::list_entries::check_newest_rows;
use super::{CatalogueObjects, CompileOptions, LastCompiled, ServingState, compile};

/// Validator that checks definitions and references, and compiles the whole catalogue.
pub struct CompilingValidator {
    limits: RuleLimits,
    /// The state from which unchanged parts are reused.
    last: LastCompiled,
}

impl CompilingValidator {
    /// Creates a validator that compiles within `limits`, starting from the last compiled state.
    #[must_use]
    pub const fn new(limits: RuleLimits, last: LastCompiled) -> Self {
        Self { limits, last }
    }
}

/// Returns whether anything is compiled from an object. A change of such an object can break others:
/// two flags can each be valid and name each other as a prerequisite.
pub fn is_compiled(id: &ObjectId) -> bool {
    id.object_type().properties().compiled_into != CompiledInto::Nothing
}

/// Returns the faults of a change set that puts only independent flags: they name nothing, and
/// nothing names them. Returns `None` for any other. Most changes are of this kind, and for them
/// the leader need not compile the whole catalogue.
fn check_independent_flags(next: &Catalogue, touched: &[ObjectId]) -> Option<Faults> {
    let mut faults = Faults::new();
    for (position, id) in touched.iter().enumerate() {
        if !is_compiled(id) {
            continue;
        }
        if id.kind != ObjectKind::Flag || next.referrers_of(id).next().is_some() {
            return None;
        }
        let body = next.get(id)?.json().ok()?;
        let path = format!("changes[{position}].body");
        let found = check_standalone_flag(id.name.as_str(), &body)?;
        faults.extend(found.into_iter().map(|fault| fault.under(&path)));
    }
    Some(faults)
}

impl Validator for CompilingValidator {
    fn check_body(&self, object: &ObjectId, body: &[u8]) -> Faults {
        DefinitionValidator.check_body(object, body)
    }

    fn check_object(&self, object: &Object) -> Faults {
        DefinitionValidator.check_object(object)
    }

    fn checks_references(&self) -> bool {
        true
    }

    fn compiles(&self) -> bool {
        true
    }

    fn check_steps(&self, next: &Catalogue, replaced: Replaced<'_>) -> Faults {
        DefinitionValidator.check_steps(next, replaced)
    }

    fn check_strictly(&self, next: &Catalogue, touched: &[ObjectId]) -> Faults {
        // A dry run may replace the shared state at any time, so this one is not read from there.
        let refusals = match self.compile(next, touched) {
            Ok(state) => state.refusals(),
            Err(faults) => return faults,
        };
        let mut faults = Faults::new();
        for (position, id) in touched.iter().enumerate() {
            let rows = next.list_rows().get(id).filter(|rows| rows.revision() == next.revision());
            let mut found = rows.map(|rows| check_newest_rows(id, rows)).unwrap_or_default();

            // A mistake in a list's file must not hold up a block.
            let is_only_patched = rows.is_some()
                && next.get(id).is_some_and(|object| object.revision < next.revision());
            if !is_only_patched {
                found.extend(refusals.iter().filter_map(|finding| finding.fault_for(id)));
            }

            let path = format!("changes[{position}].body");
            faults.extend(found.into_iter().map(|fault| fault.under(&path)));
        }
        faults
    }

    fn check_times(&self, next: &Catalogue, touched: &[ObjectId]) -> Faults {
        DefinitionValidator.check_times(next, touched)
    }

    fn check_catalogue(&self, next: &Catalogue, touched: &[ObjectId]) -> Faults {
        self.compile(next, touched).err().unwrap_or_default()
    }
}

impl CompilingValidator {
    /// Returns the compiled catalogue, or its faults. There are none if it needs no compilation.
    fn compile(&self, next: &Catalogue, touched: &[ObjectId]) -> Result<Arc<ServingState>, Faults> {
        let faults = DefinitionValidator.check_catalogue(next, touched);
        if !faults.is_empty() || !touched.iter().any(is_compiled) {
            return Err(faults);
        }
        if let Some(faults) = check_independent_flags(next, touched) {
            return Err(faults);
        }
        let previous = self.last.get();
        let options = CompileOptions { limits: self.limits, check: false };
        let compilation = compile(&CatalogueObjects::from(next), previous.as_deref(), options);
        if let Some(state) = compilation.state.map(Arc::new) {
            self.last.put(Arc::clone(&state));
            return Ok(state);
        }
        let placed = compilation.report.faults.into_iter().map(|found| {
            let position = touched.iter().position(|id| *id == found.object);
            match position {
                Some(position) => found.fault.under(&format!("changes[{position}].body")),
                // An object that the change set does not touch but would break.
                None => {
                    let Fault { code, path, message, .. } = found.fault;
                    Fault::new(code, "changes", format!("{} {path}: {message}", found.object))
                }
            }
        });
        Err(placed.collect())
    }
}

#[cfg(test)]
mod tests {
    use verdict_consensus::{
        Author, Change, ChangeRejected, ChangeSet, Command, Limits, Propose, apply,
    };

    use super::*;

    fn change(
        catalogue: &Catalogue,
        kind: ObjectKind,
        name: &str,
        body: &str,
    ) -> Result<Catalogue, ChangeRejected> {
        let validator = CompilingValidator::new(RuleLimits::default(), LastCompiled::default());
        let change_set = ChangeSet::new(
            format!("r{}", catalogue.revision()),
            String::new(),
            vec![Change::put(kind, name, body.to_owned())],
        );
        let at = verdict_config::TimestampMs(1);
        let propose = Propose { change_set, author: Author::named("test"), at };
        apply(catalogue, &Command::Propose(propose), 1, &validator)
            .map(|transition| Catalogue::clone(&transition.catalogue))
    }

    #[test]
    fn flags_that_name_each_other_are_checked_together() {
        let flag = |rest: &str| {
            format!(
                r#"{{"state":"ENABLED","variants":{{"on":1,"off":0}},"defaultVariant":"on"{rest}}}"#
            )
        };
        let needs = |key: &str| {
            flag(&format!(r#","off":"off","prerequisites":[{{"flag":"{key}","variant":"on"}}]"#))
        };
        let empty = Catalogue::new(Limits::default());
        let one = change(&empty, ObjectKind::Flag, "a", &flag("")).unwrap();
        let two = change(&one, ObjectKind::Flag, "b", &needs("a")).unwrap();
        // `a` is valid alone. Only a check together with `b`, which names it, shows these faults.
        change(&two, ObjectKind::Flag, "a", &flag(r#","metadata":{"x":1}"#)).unwrap();
        let circle = change(&two, ObjectKind::Flag, "a", &needs("b")).unwrap_err();
        let without = flag("").replace("\"on\"", "\"yes\"");
        let lost = change(&two, ObjectKind::Flag, "a", &without).unwrap_err();
        let wrong = change(&two, ObjectKind::Flag, "c", &flag(r#","targeting":{"nope":[1]}"#));
        for refused in [circle, lost, wrong.unwrap_err()] {
            assert!(matches!(refused, ChangeRejected::Invalid(_)), "{refused:?}");
        }
    }

    #[test]
    fn an_edit_that_breaks_what_another_added_is_refused() {
        let flow = |kind: &str| {
            format!(
                r#"{{"flow":"pay","fields":{{"amount":{{"type":"{kind}"}}}},"rules":["risk"]}}"#
            )
        };
        let rules = concat!(
            r#"{"rule_set":"risk","flow":"pay","rules":"#,
            r#"[{"id":"large","when":"amount > 5","then":{"points":5}}]}"#,
        );
        let empty = Catalogue::new(Limits::default());
        let alone = change(
            &empty,
            ObjectKind::Flow,
            "pay",
            r#"{"flow":"pay","fields":{"amount":{"type":"int"}}}"#,
        );
        let with_rules = change(&alone.unwrap(), ObjectKind::RuleSet, "risk", rules).unwrap();
        let whole = change(&with_rules, ObjectKind::Flow, "pay", &flow("int")).unwrap();
        // The value is valid and all its references exist, but the rule compares a number.
        let refused = change(&whole, ObjectKind::Flow, "pay", &flow("string")).unwrap_err();
        let ChangeRejected::Invalid(faults) = refused else { panic!("{refused:?}") };
        assert!(faults.iter().any(|fault| fault.message.contains("amount")), "{faults:?}");
        change(&whole, ObjectKind::Flow, "pay", &flow("decimal")).unwrap();
    }
}
