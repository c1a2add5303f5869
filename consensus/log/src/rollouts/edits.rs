//! A change set in the making. It edits JSON, so other members stay as their authors wrote them.

use serde_json::{Map, Value as Json, json};
use verdict_config::definition::{ExperimentDefinition, RolloutDefinition};
use verdict_config::{Code, Fault, ObjectKind};

use super::{Objects, find, invalid, revision_of};
use crate::command::Change;

/// The members of a flag that can select another variant than the default.
const SELECTORS: [&str; 3] = ["targeting", "rollout", "schedule"];

/// Changes, at most one for each object. Each expects the present revision of its object.
pub(super) struct Edits<'a> {
    objects: &'a Objects,
    pub changes: Vec<Change>,
}

impl<'a> Edits<'a> {
    pub const fn new(objects: &'a Objects) -> Self {
        Self { objects, changes: Vec::new() }
    }

    /// Returns the text of an object after the changes so far.
    pub fn text(&self, kind: ObjectKind, name: &str) -> Option<&[u8]> {
        match self.changes.iter().find(|change| change.kind == kind && change.name == name) {
            Some(change) => change.body.as_deref(),
            None => find(self.objects, kind, name).map(|object| &*object.body),
        }
    }

    /// Returns the value of an object after the changes so far, or null.
    pub fn get(&self, kind: ObjectKind, name: &str) -> Json {
        self.text(kind, name).and_then(|text| serde_json::from_slice(text).ok()).unwrap_or_default()
    }

    /// Returns the members of an object that the rollout names at a path.
    pub fn require(
        &self,
        kind: ObjectKind,
        name: &str,
        path: &str,
    ) -> Result<Map<String, Json>, Fault> {
        let Json::Object(members) = self.get(kind, name) else {
            let message = format!("there is no {kind} named {name:?}: put it, or correct the name");
            return Err(Fault::new(Code::UnknownReference, path, message));
        };
        Ok(members)
    }

    /// Puts a value, or deletes the object for null.
    pub fn set(&mut self, kind: ObjectKind, name: &str, value: &Json) {
        self.changes.retain(|change| change.kind != kind || change.name != name);
        let revision = revision_of(self.objects, kind, name);
        if !value.is_null() {
            self.changes.push(Change::put(kind, name, value.to_string()).expecting(revision));
        } else if find(self.objects, kind, name).is_some() {
            self.changes.push(Change::delete(kind, name).expecting(revision));
        }
    }

    pub fn move_alias(&mut self, name: &str, model: &str, path: &str) -> Result<(), Fault> {
        let mut alias = self.require(ObjectKind::Alias, name, path)?;
        self.require(ObjectKind::Model, model, path)?;
        alias.insert("model".to_owned(), model.into());
        self.set(ObjectKind::Alias, name, &alias.into());
        Ok(())
    }

    /// Replaces the thresholds of a flow. Null returns to the default thresholds.
    pub fn set_levels(&mut self, name: &str, levels: &Json) -> Result<(), Fault> {
        let mut flow = self.require(ObjectKind::Flow, name, "flow")?;
        if let Json::Object(score) = flow.entry("score").or_insert_with(|| json!({})) {
            if levels.is_null() {
                score.shift_remove("levels");
            } else {
                score.insert("levels".to_owned(), levels.clone());
            }
        }
        self.set(ObjectKind::Flow, name, &flow.into());
        Ok(())
    }

    pub fn turn_flag(&mut self, name: &str, variant: &str, path: &str) -> Result<(), Fault> {
        let mut flag = self.require(ObjectKind::Flag, name, path)?;
        if flag.get("variants").and_then(|variants| variants.get(variant)).is_none() {
            let message = format!("flag/{name} has no variant {variant:?}: name one that it has");
            return Err(Fault::new(Code::UnknownReference, path, message));
        }
        flag.insert("defaultVariant".to_owned(), variant.into());
        self.set(ObjectKind::Flag, name, &flag.into());
        Ok(())
    }

    pub fn remove_selectors(&mut self, name: &str) {
        if let Json::Object(mut flag) = self.get(ObjectKind::Flag, name) {
            flag.retain(|key, _| !SELECTORS.contains(&key.as_str()));
            self.set(ObjectKind::Flag, name, &flag.into());
        }
    }

    /// Edits an experiment if it is running or paused.
    pub fn edit_experiment(&mut self, key: &str, edit: impl FnOnce(&mut ExperimentDefinition)) {
        let kind = ObjectKind::Experiment;
        let (mut experiment, _) = ExperimentDefinition::from_stored(key, &self.get(kind, key));
        if experiment.state.is_active() {
            edit(&mut experiment);
            self.set(kind, key, &experiment.to_json());
        }
    }

    /// Puts the fallback in the champion's place: in the rollout's aliases, or else in its flow.
    pub fn fall_back(&mut self, rollout: &RolloutDefinition) -> Result<(), Fault> {
        let path = "rollback.fallback";
        let Some(model) = rollout.rollback.fallback.as_deref() else { return Ok(()) };
        if model != "none" && !rollout.aliases.is_empty() {
            return rollout.aliases.keys().try_for_each(|name| self.move_alias(name, model, path));
        }
        let name = rollout.flow.as_deref().unwrap_or_default();
        let mut flow = self.require(ObjectKind::Flow, name, path)?;
        if model == "none" {
            flow.shift_remove("models");
            if let Some(Json::Object(stage)) = flow.get_mut("classify") {
                stage.shift_remove("model");
            }
        } else {
            self.require(ObjectKind::Model, model, path)?;
            let stages = flow.iter_mut().flat_map(|(key, value)| match (key.as_str(), value) {
                ("classify", stage) => vec![stage],
                ("models", Json::Object(stages)) => stages.values_mut().collect(),
                _ => Vec::new(),
            });
            let mut choices: Vec<_> = stages.filter_map(|stage| stage.get_mut("model")).collect();
            let [choice] = choices.as_mut_slice() else {
                return Err(invalid(path, "the flow has no single model: roll out by `aliases`"));
            };
            **choice = json!(model);
        }
        self.set(ObjectKind::Flow, name, &flow.into());
        Ok(())
    }
}
