//! Checks of the models that a flow names: each must exist and fit its use.

use std::sync::Arc;

use verdict_config::definition::{
    ClassifyDefinition, ModelChoice, ModelFailurePolicy, RiskModelDefinition,
};
use verdict_config::{Code, EvaluationVersion};

use super::Compiler;
use crate::flow::ensembles::EnsembleScope;
use crate::flow::{
    Choice, ClassifyStage, Fallback, FlowModel, Hierarchy, Incompatibility, RiskStage, Selection,
    class_incompatibility, crosswalk, risk_incompatibility,
};

fn default_reason(key: &str) -> String {
    let key = key.to_ascii_uppercase();
    let plain = key.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' });
    format!("MODEL_{}", plain.collect::<String>())
}

/// Reason why a model cannot be used.
pub(super) struct Problem {
    code: Code,
    path: String,
    message: String,
}

pub(super) fn classes_problem(
    model: &FlowModel,
    hierarchy: &Hierarchy,
    path: &str,
) -> Option<Problem> {
    let message = class_incompatibility(model).or_else(|| hierarchy.misfit(model))?;
    Some(Problem { code: Code::InvalidValue, path: path.to_owned(), message })
}

pub(super) fn risk_problem(
    model: &FlowModel,
    stage: &RiskModelDefinition,
    path: &str,
) -> Option<Problem> {
    let message = risk_incompatibility(model, stage.label.as_deref(), stage.points_per_logit)?;
    Some(Problem { code: Code::InvalidValue, path: path.to_owned(), message })
}

impl Compiler<'_> {
    pub(super) fn models(&mut self) {
        // Earlier versions of evaluation give a model only fields.
        let is_earlier = self.dependencies.limits.evaluation < EvaluationVersion::V3;
        let known = if is_earlier { self.schema.fields().len() } else { self.columns.len() };
        for (name, interface) in self.dependencies.models {
            let sources = self.learnt_columns(interface, &self.columns[..known]);
            match FlowModel::resolve(interface, &sources, &self.features) {
                Ok(model) => {
                    self.models.insert(name.clone(), Arc::new(model));
                }
                Err(misfits) => {
                    self.incompatibilities.insert(name.clone(), Incompatibility::new(misfits));
                }
            }
        }
    }

    /// Checks a model in the definition. It must exist. If its output affects the decision, it must
    /// also fit. A shadow or fallback model that does not fit is a finding, and its calls fail.
    fn check_model(
        &mut self,
        name: &str,
        counts: bool,
        path: &str,
        problem: impl Fn(&FlowModel) -> Option<Problem>,
    ) {
        let problems: Vec<Problem> = match (self.models.get(name), self.incompatibilities.get(name))
        {
            (Some(model), _) => problem(model).into_iter().collect(),
            (None, Some(misfit)) => {
                let problem = |message: &String| Problem {
                    code: Code::ModelInput,
                    path: path.to_owned(),
                    message: message.clone(),
                };
                misfit.messages.iter().map(problem).collect()
            }
            (None, None) => {
                let message = format!("there is no model {name}");
                return self.fault(Code::UnknownReference, path, message);
            }
        };
        // Earlier versions reject a flow with such a shadow or fallback model.
        let must_fit = counts || self.dependencies.limits.evaluation < EvaluationVersion::V2;
        for Problem { code, path, message } in problems {
            if must_fit {
                self.fault(code, path, message);
            } else {
                self.finding(path, message);
            }
        }
    }

    /// Checks the models of a selection that is written in the flow.
    pub(super) fn check_selection(
        &mut self,
        selection: &Selection,
        path: &str,
        problem: impl Fn(&FlowModel) -> Option<Problem>,
    ) {
        for member in &selection.members {
            self.check_model(&member.model, true, path, &problem);
        }
        for shadow in &selection.shadow {
            self.check_model(shadow, false, path, &problem);
        }
        if let Some(ensemble) = &selection.ensemble {
            for message in self.ensemble_scope().check(ensemble) {
                self.fault(Code::InvalidValue, path, message);
            }
        }
    }

    fn ensemble_scope(&self) -> EnsembleScope<'_> {
        EnsembleScope { schema: &self.schema, sets: &self.sets, models: &self.models }
    }

    fn choice(&mut self, written: &ModelChoice, path: &str) -> Option<Choice> {
        let flags = &self.flags;
        let position = |key: &str| flags.binary_search_by(|known| known.as_ref().cmp(key)).ok();
        match Choice::read(written, position) {
            Ok(choice) => Some(choice),
            Err(messages) => {
                for message in messages {
                    self.fault(Code::InvalidValue, path, message);
                }
                None
            }
        }
    }

    pub(super) fn classify(&mut self) -> Option<ClassifyStage> {
        let definition: &ClassifyDefinition = self.definition.classify.as_ref()?;
        let hierarchy = Hierarchy::read(definition, self.dependencies.tables, &self.models);
        let hierarchy = hierarchy.map_err(|faults| self.faults.extend(faults)).unwrap_or_default();
        let choice =
            definition.model.as_ref().and_then(|written| self.choice(written, "classify.model"));
        if let Some(Choice::Fixed(selection)) = &choice {
            self.check_selection(selection, "classify.model", |model| {
                classes_problem(model, &hierarchy, "classify.model")
            });
        }
        if definition.model.is_none() && definition.rules.is_empty() {
            self.fault(Code::MissingKey, "classify", "classify needs rules, a model or both");
        }
        let codes = definition.codes.as_ref().and_then(|codes| {
            let Some(table) = self.dependencies.tables.get(&codes.table) else {
                let message = format!("there is no table {}", codes.table);
                self.fault(Code::UnknownReference, "classify.codes.table", message);
                return None;
            };
            crosswalk::read(codes, table).map_err(|faults| self.faults.extend(faults)).ok()
        });
        Some(ClassifyStage {
            scheme: definition.scheme.as_str().into(),
            choice,
            accept_from: definition.accept_from,
            delta: definition.delta,
            min_confidence: definition.min_confidence,
            alternatives: usize::from(definition.alternatives),
            codes,
            hierarchy,
        })
    }

    pub(super) fn risks(&mut self) -> Vec<RiskStage> {
        let mut stages = Vec::new();
        for (key, definition) in &self.risk_definitions.clone() {
            let path = format!("models.{key}.model");
            let choice = self.choice(&definition.model, &path);
            if let Some(Choice::Fixed(selection)) = &choice {
                let label_path = format!("models.{key}.label");
                let label = definition.label.as_deref();
                self.check_selection(selection, &path, |model| {
                    risk_problem(model, definition, &label_path)
                });
                if let Some(ensemble) = &selection.ensemble
                    && let Some(message) = self.ensemble_scope().check_risk(ensemble, label)
                {
                    self.fault(Code::InvalidValue, path.as_str(), message);
                }
            }
            let Some(choice) = choice else { continue };
            let reason = definition.reason.clone();
            stages.push(RiskStage {
                fact: format!("scores.{key}").into(),
                choice,
                label: definition.label.clone(),
                points_per_logit: definition.points_per_logit,
                offset: definition.offset,
                points_max: definition.points_max,
                reason: reason.unwrap_or_else(|| default_reason(key)).into(),
            });
        }
        stages
    }

    pub(super) fn fallback(&mut self) -> Option<Fallback> {
        let policies = &self.definition.on_failure;
        match (&policies.fallback_model, policies.model) {
            (None, ModelFailurePolicy::FallbackModel) => {
                let message = "the policy fallback_model needs the name of one";
                self.fault(Code::MissingKey, "on_failure.fallback_model", message);
                None
            }
            (Some(name), ModelFailurePolicy::FallbackModel) => Some(self.fallback_model(name)),
            (Some(_), _) => {
                let message = "a fallback model is named, but the policy is not fallback_model";
                self.finding("on_failure.fallback_model", message);
                None
            }
            (None, _) => None,
        }
    }

    fn fallback_model(&mut self, name: &str) -> Fallback {
        let (definition, path) = (self.definition, "on_failure.fallback_model");
        let mut found = Vec::new();
        if let Some(model) = self.models.get(name) {
            let of_risk = |risk: &RiskModelDefinition| risk_problem(model, risk, path);
            let classify = definition.classify.as_ref().filter(|stage| stage.model.is_some());
            let problems = classify
                .and_then(|_| classes_problem(model, &Hierarchy::default(), path))
                .into_iter();
            found.extend(problems.chain(definition.models.values().filter_map(of_risk)));
        }
        self.check_model(name, false, path, |_| None);
        for problem in found {
            self.finding(path, problem.message);
        }
        Fallback { name: name.into(), model: self.models.get(name).cloned() }
    }
}
