//! Models that a flow can call.

use std::sync::Arc;

use verdict_config::flags::FlagSet;
use verdict_config::{Code, Fault, Faults};

use super::{Choice, CompiledFlow, FlowModel, Selection};
use crate::stage::Stage;

impl CompiledFlow {
    /// Returns whether a request can call the model with this content hash: as the choice of a
    /// stage or an arm, by the value of a flag, in shadow or as the fallback.
    #[must_use]
    pub fn calls_model(&self, content_hash: &str, flags: &FlagSet) -> bool {
        let is_wanted = |name: &str| {
            let model = self.models.get(name);
            model.is_some_and(|model| *model.interface.content_hash == *content_hash)
        };
        let selects = |selection: &Selection| {
            let members = selection.members.iter().map(|member| &member.model);
            members.chain(&selection.shadow).any(|name| is_wanted(name))
        };
        let mut choices = self.stages().flat_map(|stage| self.choices_of(stage));
        let chosen = choices.any(|choice| self.selections(choice, flags).iter().any(selects));
        chosen || self.fallback.as_ref().is_some_and(|fallback| is_wanted(&fallback.name))
    }

    /// Returns the content hashes of all models that a request can call, stage by stage.
    #[must_use]
    pub fn called_models(&self, flags: &FlagSet) -> Vec<Arc<str>> {
        let fallback = self.fallback.iter().filter_map(|fallback| self.hash_of(&fallback.name));
        self.stages().flat_map(|stage| self.stage_models(stage, flags)).chain(fallback).collect()
    }

    /// Returns the models that the stages can choose, each once, without shadow and fallback models.
    #[must_use]
    pub fn deciding_models(&self, flags: &FlagSet) -> Vec<&FlowModel> {
        let choices = self.stages().flat_map(|stage| self.choices_of(stage));
        let mut models: Vec<&FlowModel> = Vec::new();
        for selection in choices.flat_map(|choice| self.selections(choice, flags)) {
            let members = selection.members.iter();
            models.extend(
                members.filter_map(|member| self.models.get(&*member.model)).map(Arc::as_ref),
            );
        }

        models.sort_by(|left, right| left.label.cmp(&right.label));
        models.dedup_by(|left, right| left.label == right.label);
        models
    }

    /// Returns the content hashes of the models that the score with this key can call.
    #[must_use]
    pub fn score_models(&self, key: &str, flags: &FlagSet) -> Option<Vec<Arc<str>>> {
        Some(self.stage_models(Stage::Risk(self.definition.models.get_index_of(key)?), flags))
    }

    fn stage_models(&self, stage: Stage, flags: &FlagSet) -> Vec<Arc<str>> {
        let mut hashes = Vec::new();
        for selection in self.choices_of(stage).flat_map(|choice| self.selections(choice, flags)) {
            let members = selection.members.iter().map(|member| &member.model);
            hashes.extend(members.chain(&selection.shadow).filter_map(|name| self.hash_of(name)));
        }
        hashes
    }

    fn hash_of(&self, model: &str) -> Option<Arc<str>> {
        self.models.get(model).map(|model| Arc::clone(&model.interface.content_hash))
    }

    /// Returns a fault for each score whose model has another of its labels as the positive one than
    /// in the flow `before`. Such a version would give points to the good requests.
    #[must_use]
    pub fn flipped_risks(&self, before: &Self, flags: &FlagSet) -> Faults {
        let describe_flip = |name: &str| {
            let old = before.models.get(name)?.interface.positive_label.as_deref()?;
            let model = self.models.get(name)?;
            let new = model.interface.positive_label.as_deref()?;
            (model.risk_position(Some(old))? != model.risk_position(None)?).then(|| {
                format!(
                    "the positive label of model {name} changes from {old:?} to {new:?}, which \
                     reverses the risk: write the risk's `label` in the flow first"
                )
            })
        };
        let mut faults = Faults::new();
        let risks = self.definition.models.iter().zip(self.risk_stages());
        for ((key, _), stage) in risks.filter(|((_, risk), _)| risk.label.is_none()) {
            let selections: Vec<Selection> =
                self.choices_of(stage).flat_map(|choice| self.selections(choice, flags)).collect();
            let members = selections.iter().flat_map(|selection| &selection.members);
            let fallback = self.fallback.iter().map(|fallback| &fallback.name);
            let mut names = members.map(|member| &member.model).chain(fallback);
            if let Some(message) = names.find_map(|name| describe_flip(name)) {
                faults.push(Fault::new(Code::InvalidValue, format!("models.{key}.label"), message));
            }
        }
        faults
    }

    /// Returns whether a model, in place of those of the score with this key, would take the label
    /// of good requests as the risk.
    #[must_use]
    pub fn reverses_risk(&self, key: &str, model: &str, flags: &FlagSet) -> bool {
        let risk = self.definition.models.get_index_of(key).and_then(|at| self.risks.get(at));
        let (Some(risk), Some(model)) = (risk, self.models.get(model)) else { return false };
        let own = self.selections(&risk.choice, flags);
        let members = own.iter().flat_map(|selection| &selection.members);
        let mut positions = members.filter_map(|member| {
            let label = self.models.get(&*member.model)?.interface.positive_label.as_deref()?;
            model.risk_position(Some(label))
        });
        risk.label.is_none() && positions.any(|at| Some(at) != model.risk_position(None))
    }

    /// Returns the selections that a choice can result in.
    pub(super) fn selections(&self, choice: &Choice, flags: &FlagSet) -> Vec<Selection> {
        match choice {
            Choice::Fixed(selection) => vec![selection.clone()],
            Choice::Flag(position) => self
                .flags
                .get(*position)
                .into_iter()
                .flat_map(|flag| flags.variant_reach(flag))
                .filter(|variant| variant.reachable)
                .filter_map(|variant| Selection::from_flag_value(variant.value).ok())
                .collect(),
        }
    }
}
