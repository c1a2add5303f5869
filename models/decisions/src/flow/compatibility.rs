//! Check that the models of a flow fit its stages, with the reason if they do not.
//!
//! The compiler of the flow checks the models that the flow names itself. This module checks the
//! models that a flag can select. It is separate, because a flag changes often and its flow does
//! not.

use std::sync::Arc;

use verdict_config::definition::EnsembleDefinition;
use verdict_config::flags::{FlagSet, VariantReach};
use verdict_config::name_suggestions::suggest_name;

use super::{Choice, CompiledFlow, FlowModel, Selection};
use crate::stage::Stage;

/// A model whose columns do not fit the flow's fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Incompatibility {
    /// One message per column, with advice.
    pub messages: Vec<String>,
    /// All messages as one text for the response.
    pub detail: Arc<str>,
}

/// Maximum number of columns in the response.
const COLUMNS_SHOWN: usize = 8;
/// The end of the message about a column that the flow lacks.
pub(super) const NO_SUCH_COLUMN: &str = "of that name";
const COLUMN_ADVICE: &str = ": add that field, or import the model with --columns and a file that \
    names your fields, such as {\"columns\": [\"description\"]}";

impl Incompatibility {
    pub(crate) fn new(mut messages: Vec<String>) -> Self {
        let mut detail =
            messages.iter().take(COLUMNS_SHOWN).cloned().collect::<Vec<_>>().join("; ");
        if let Some(more @ 1..) = messages.len().checked_sub(COLUMNS_SHOWN) {
            detail.push_str(&format!("; and {more} columns more"));
        }

        // The detail gets no advice, because a replay compares it with the recorded one.
        for message in messages.iter_mut().filter(|message| message.ends_with(NO_SUCH_COLUMN)) {
            message.push_str(COLUMN_ADVICE);
        }
        Self { messages, detail: detail.into() }
    }
}

/// An unsuitable model, or an invalid value, that a stage's flag selects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IncompatibleModel {
    /// Path of the model choice in the flow.
    pub path: String,
    /// The flag that selects the model.
    pub flag: Arc<str>,
    /// The flag's variant.
    pub variant: String,
    /// Name of the model in the variant; `None` if the value names no model.
    pub model: Option<Arc<str>>,
    /// Description of the problem, with flag, variant, model and column.
    pub message: String,
    /// Whether the flag can return the variant and the model's output would affect the decision.
    pub counts: bool,
}

impl CompiledFlow {
    /// Returns whether the flag selects the model of a stage.
    #[must_use]
    pub fn selects_model_by(&self, flag: &str) -> bool {
        self.model_flags().any(|(_, key)| &**key == flag)
    }

    /// Returns the stages whose model a flag selects, with the flag's key.
    fn model_flags(&self) -> impl Iterator<Item = (Stage, &Arc<str>)> {
        let classify = self.classify.as_ref().and_then(|stage| stage.choice.as_ref());
        let risks = self.risks.iter().map(|risk| Some(&risk.choice));
        let choices = self.stages().zip(std::iter::once(classify).chain(risks));
        choices.filter_map(|(stage, choice)| match choice? {
            Choice::Flag(position) => Some((stage, self.flags.get(*position)?)),
            Choice::Fixed(_) => None,
        })
    }

    /// Returns the unsuitable models in the variants of all flags that select models.
    #[must_use]
    pub fn incompatible_models(&self, flags: &FlagSet) -> Vec<IncompatibleModel> {
        let mut misfits = Vec::new();
        for (stage, flag) in self.model_flags() {
            for variant in flags.variant_reach(flag) {
                self.add_incompatible_models(stage, flag, &variant, &mut misfits);
            }
        }
        misfits
    }

    fn add_incompatible_models(
        &self,
        stage: Stage,
        flag: &Arc<str>,
        variant: &VariantReach<'_>,
        misfits: &mut Vec<IncompatibleModel>,
    ) {
        let path = self.choice_path(stage);
        let (reachable, name) = (variant.reachable, variant.name);
        let mut add = |model: Option<&Arc<str>>, what: &str, counts: bool| {
            let use_of = if reachable { "" } else { " (which nothing can choose)" };
            misfits.push(IncompatibleModel {
                path: path.clone(),
                flag: Arc::clone(flag),
                variant: name.to_owned(),
                model: model.cloned(),
                message: format!("flag {flag}, variant {name:?}{use_of}: {what}"),
                counts,
            });
        };
        let selection = match Selection::from_flag_value(variant.value) {
            Ok(selection) => selection,
            Err(messages) => {
                return messages.iter().for_each(|message| add(None, message, reachable));
            }
        };
        for message in selection.ensemble.iter().flat_map(|found| self.check_ensemble(found, stage))
        {
            add(None, &message, reachable);
        }
        let members = selection.members.iter().map(|member| (&member.model, true));
        let shadows = selection.shadow.iter().map(|model| (model, false));
        for (model, counts) in members.chain(shadows) {
            let role = if counts { "" } else { " (in shadow)" };
            for problem in self.incompatibilities(model, stage) {
                add(Some(model), &format!("{problem}{role}"), counts && reachable);
            }
        }
    }

    /// Returns the faults of an ensemble that a flag selects.
    fn check_ensemble(&self, ensemble: &EnsembleDefinition, stage: Stage) -> Vec<String> {
        let scope = self.ensemble_scope();
        let mut faults = scope.check(ensemble);
        if let Stage::Risk(risk) = stage {
            faults.extend(scope.check_risk(ensemble, self.risk_label(risk)));
        }
        let sets = ensemble.members.iter().filter_map(|member| member.rules.as_deref());
        faults.extend(sets.filter(|name| scope.find_set(name).is_none()).map(|name| {
            format!("the flow has no rule set {name}: name it under `rules` or `classify.rules`")
        }));
        faults
    }

    /// Returns the reasons why a model cannot be used in a stage, by own name or alias.
    fn incompatibilities(&self, name: &str, stage: Stage) -> Vec<String> {
        match (self.models.get(name), self.incompatibilities.get(name)) {
            (Some(model), _) => self.incompatibility(model, stage).into_iter().collect(),
            (None, Some(misfit)) => misfit.messages.clone(),
            (None, None) => vec![self.describe_absent_model(name)],
        }
    }

    fn describe_absent_model(&self, name: &str) -> String {
        let known = self.models.keys().chain(self.incompatibilities.keys());
        match suggest_name(name, known.map(String::as_str)) {
            Some(near) => format!("there is no model {name}; did you mean {near}?"),
            None => format!(
                "there is no model {name}: correct the variant, or add the model with `verdict model push`"
            ),
        }
    }

    /// Returns the reason why a model with suitable columns cannot be used in a stage.
    pub(crate) fn incompatibility(&self, model: &FlowModel, stage: Stage) -> Option<String> {
        match stage {
            Stage::Classify => class_incompatibility(model)
                .or_else(|| self.classify.as_ref()?.hierarchy.misfit(model)),
            Stage::Risk(risk) => {
                let points = self.risks.get(risk).map_or(0.0, |stage| stage.points_per_logit);
                risk_incompatibility(model, self.risk_label(risk), points)
            }
        }
    }

    /// Returns whether a model fits a stage: it has labels, or the label whose probability is the
    /// risk.
    pub(crate) fn is_compatible(&self, model: &FlowModel, stage: Stage) -> bool {
        self.incompatibility(model, stage).is_none()
    }

    /// Returns the path of a stage's model choice in the definition.
    fn choice_path(&self, stage: Stage) -> String {
        match stage {
            Stage::Classify => "classify.model".to_owned(),
            Stage::Risk(risk) => {
                let key = self.definition.models.get_index(risk).map_or("", |(key, _)| key);
                format!("models.{key}.model")
            }
        }
    }
}

/// Returns the reason why a model cannot classify.
pub(crate) fn class_incompatibility(model: &FlowModel) -> Option<String> {
    let name = &model.interface.name;
    let purpose = if model.is_regression() { "predicts a number" } else { "finds anomalies" };
    (!model.classifies()).then(|| format!("model {name} {purpose}; it has no labels"))
}

/// Returns the reason why a model cannot score: it has no label whose probability is the risk.
pub(crate) fn risk_incompatibility(
    model: &FlowModel,
    label: Option<&str>,
    points_per_logit: f64,
) -> Option<String> {
    let name = &model.interface.name;
    if model.is_regression() && points_per_logit != 0.0 {
        return Some(format!(
            "model {name} predicts a number, which has no logit: leave out `points_per_logit`, and \
             read the score in a rule"
        ));
    }
    match (model.risk_position(label), label) {
        (Some(_), _) => None,
        (None, Some(label)) => Some(format!("model {name} has no label {label:?}")),
        (None, None) => Some(format!("model {name} has no positive label: name one")),
    }
}
