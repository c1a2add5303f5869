//! The objects of a folder that behave differently than under cluster version 13.
//!
//! Each note says what changes, and what to write to keep the old behaviour. An object that states
//! its choice gets no note.

mod flows;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use serde_json::Value as Json;
use verdict_compiler::{ObjectFinding, ServingState};
use verdict_config::catalogue::CatalogueText;
use verdict_config::definition::ListDefinition;
use verdict_config::{ObjectId, ObjectKind, ObjectName};

/// The notes about a folder.
struct Notes<'a> {
    text: &'a CatalogueText,
    found: Vec<ObjectFinding>,
}

/// Lists what changes for each object. Without a compiled state, the list lacks some notes.
pub(super) fn list_changes(
    text: &CatalogueText,
    state: Option<&ServingState>,
) -> Vec<ObjectFinding> {
    let mut notes = Notes { text, found: Vec::new() };
    for (id, object) in &text.objects {
        match id.kind {
            ObjectKind::Flow => notes.add_flow(id, &object.body),
            ObjectKind::RuleSet => notes.add_flags_of_rules(id, &object.body),
            ObjectKind::Guard => notes.add_guard(id, &object.body),
            ObjectKind::Experiment => notes.add_experiment(id, &object.body, state),
            ObjectKind::Rollout => notes.add_guardrails(id, "guardrails", &object.body),
            ObjectKind::Learning => {
                notes.add_guardrails(id, "rollout.guardrails", &object.body["rollout"]);
            }
            _ => {}
        }
    }

    let flows = || state.into_iter().flat_map(|state| state.flows.values());
    for served in flows() {
        notes.add_compiled_flow(&served.flow);
    }
    let screens = flows().flat_map(|served| served.flow.screens());
    notes.add_lists(&screens.map(|screen| screen.list.to_string()).collect());

    notes.found.sort_by(|one, other| one.object.cmp(&other.object));
    notes.found
}

fn items(array: &Json) -> impl Iterator<Item = &Json> {
    array.as_array().into_iter().flatten()
}

impl<'a> Notes<'a> {
    fn add(&mut self, id: &ObjectId, path: &str, message: &str) {
        let message = format!("{id}: {message}");
        self.found.push(ObjectFinding::new(id.clone(), "upgrade", path.to_owned(), message));
    }

    fn find(&self, kind: ObjectKind, name: &str) -> Option<(&'a ObjectId, &'a Json)> {
        let id = ObjectId { kind, name: ObjectName::new(kind, name).ok()? };
        self.text.objects.get(&id).map(|object| (&object.id, &object.body))
    }

    fn add_rule(&mut self, rule_set: &str, rule: &str, message: &str) {
        let Some((id, written)) = self.find(ObjectKind::RuleSet, rule_set) else { return };
        let position = items(&written["rules"]).position(|other| other["id"] == rule);
        self.add(id, &format!("rules[{}]", position.unwrap_or_default()), message);
    }

    fn add_flags_of_rules(&mut self, id: &ObjectId, rule_set: &Json) {
        for (position, rule) in items(&rule_set["rules"]).enumerate() {
            let Some(key) = rule["flag"].as_str() else { continue };
            let name = rule["id"].as_str().unwrap_or_default();
            let removal = |cause: &str| {
                format!(
                    "the rule {name} ran for everybody, because its flag {key} is {cause}. Such a \
                     rule is now off. The upgrade removes its `flag:` in the cluster: remove that \
                     line here too"
                )
            };

            let message = match self.find(ObjectKind::Flag, key) {
                None => removal("missing"),
                Some((_, flag)) if flag["state"] == "DISABLED" => removal("disabled"),
                Some((_, flag)) if flag["defaultVariant"].is_null() => format!(
                    "the rule {name} is now off wherever its flag {key} selects no variant. To keep \
                     it on there, give the flag a `defaultVariant`"
                ),
                Some(_) => continue,
            };
            self.add(id, &format!("rules[{position}].flag"), &message);
        }
    }

    fn add_guard(&mut self, id: &ObjectId, guard: &Json) {
        let patterns = items(&guard["objects"]).filter_map(Json::as_str);
        let mut kinds = patterns.filter_map(|pattern| pattern.split('/').next());
        if kinds.any(|kind| matches!(kind, "rule_set" | "flow")) {
            let message = "whatever weakens a guarded rule now needs the same approval: an edit of \
                           its lists, its flag, and shadow mode. Use a draft, or --emergency";
            self.add(id, "objects", message);
        }
    }

    fn add_experiment(&mut self, id: &ObjectId, experiment: &Json, state: Option<&ServingState>) {
        if matches!(experiment["state"].as_str(), Some("shipped" | "archived")) {
            return;
        }

        let is_test_of_flow = state.is_some_and(|state| {
            let design = state.experiments.designs.get(id.name.as_str());
            design.is_some_and(|design| state.is_test_of_flow(&design.experiment))
        });
        let has_defaults = is_test_of_flow || experiment["flow"].is_string();
        if has_defaults && experiment["without_guardrails"].is_null() {
            let message = "the rates of declines and reviews are now guardrails too, so the advice \
                           can change. Name one in `without_guardrails` to switch it off";
            self.add(id, "flow", message);
        }
        if items(&experiment["arms"]).any(|arm| arm["rules"].is_object()) {
            let message = "an arm's rule set now counts as a difference from its original. Rules \
                           that you publish reach every arm, and shipping deletes the copy";
            self.add(id, "arms", message);
        }
        if experiment["analysis"]["units"].is_u64() {
            let message = "after a stop before the planned units, the result keeps the wider \
                           interval that is valid at any time";
            self.add(id, "analysis.units", message);
        }
    }

    fn add_guardrails(&mut self, id: &ObjectId, path: &str, rollout: &Json) {
        let has_own = items(&rollout["guardrails"]).next().is_some();
        if has_own && rollout["experiment"].is_null() && rollout["without_guardrails"].is_null() {
            let message = "from its next run, the default guardrails apply beside the listed ones. \
                           Name one in `without_guardrails` to switch it off";
            self.add(id, path, message);
        }
    }

    fn add_lists(&mut self, screened: &BTreeSet<String>) {
        let lists = self.text.objects.iter().filter(|(id, _)| id.kind == ObjectKind::List);
        for (id, object) in lists {
            let list = &object.body;
            let is_screened = screened.contains(id.name.as_str());
            if !list["max_age"].is_null() || (!is_screened && list["published"].is_null()) {
                continue;
            }

            let list = ListDefinition::read(&list.to_string().into_bytes().into());
            if list.is_ok_and(|list| list.age_limit(is_screened).is_some()) {
                let message = "this sanctions list is now stale after 30 days, which raises the \
                               alert list_stale. Import it regularly, or write its `max_age`";
                self.add(id, "", message);
            }
        }
    }
}
