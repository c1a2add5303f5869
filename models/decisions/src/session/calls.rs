//! Stage 4: the models to call, within the cost budget.

use std::sync::Arc;

use smallvec::SmallVec;
use verdict_config::EvaluationVersion;
use verdict_config::definition::{EnsembleDefinition, ModelFailurePolicy};
use verdict_config::model::{ModelScores, ModelTask};

use super::{FlagValue, MODEL_CALL_COST_UNITS, ModelCall, ModelFailure, ModelRole, Session};
use crate::flow::{Choice, FlowModel, Selection};
use crate::stage::Stage;

/// Progress of the planning of calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Planned {
    Nothing,
    Selections,
    Fallbacks,
}

/// One call of a model. Several uses may share it.
#[derive(Debug, Clone)]
pub(crate) struct CallState {
    pub model: Arc<FlowModel>,
    pub role: ModelRole,
    pub stage: Stage,
    pub handed_out: bool,
    pub result: Option<Result<ModelScores, ModelFailure>>,
}

/// Use of a model by a stage.
#[derive(Debug, Clone)]
pub(crate) struct ModelUse {
    pub stage: Stage,
    pub role: ModelRole,
    /// Name of the model in the selection.
    pub name: Arc<str>,
    /// The ensemble, with the position of the model among its members.
    pub member_of: Option<(Arc<EnsembleDefinition>, usize)>,
    /// The call, or the reason why there is none.
    pub call: Result<usize, ModelFailure>,
    /// If the model does not fit, the reason.
    pub detail: Option<Arc<str>>,
}

/// Selection of a stage, or the reason why there is none.
enum StageSelection<'a> {
    Off,
    Fixed(&'a Selection),
    FromFlag(Selection),
    InvalidFlag(Arc<str>),
}

impl Session {
    /// Returns the next model calls. Call it after the rules, supply every output, and call it
    /// again: it then returns the fallbacks for failed models. An empty list means that no calls
    /// are left.
    pub fn model_calls(&mut self) -> Vec<ModelCall> {
        let mut may_fall_back = self.planned == Planned::Selections;
        if self.planned == Planned::Nothing {
            self.plan();
            self.planned = Planned::Selections;
            // If no model could be called, there is no output to wait for.
            may_fall_back = self.inputs.flow.evaluation >= EvaluationVersion::V2;
        }
        if may_fall_back && self.calls.iter().all(|call| call.result.is_some()) {
            self.plan_fallbacks();
            self.planned = Planned::Fallbacks;
        }
        self.hand_out()
    }

    fn hand_out(&mut self) -> Vec<ModelCall> {
        let flow = Arc::clone(&self.inputs.flow);
        let (inputs, windows) = (&self.inputs, &self.windows);
        let pending = (0u32..).zip(&mut self.calls).filter(|(_, call)| !call.handed_out);
        pending
            .map(|(number, call)| {
                call.handed_out = true;
                ModelCall {
                    call: number,
                    model: call.model.interface.name.as_str().into(),
                    content_hash: Arc::clone(&call.model.interface.content_hash),
                    row: call.model.row(|column| windows.value(inputs, column)),
                    role: call.role,
                    stage: flow.stage_name(call.stage),
                }
            })
            .collect()
    }

    fn plan(&mut self) {
        let inputs = Arc::clone(&self.inputs);
        if !inputs.stages.flow {
            return;
        }
        let settled = self.is_settled();
        let needed = |session: &Self, stage: Stage| {
            stage != Stage::Classify || !session.is_accepted(&session.rule_candidates())
        };
        let selections: SmallVec<[StageSelection<'_>; 4]> =
            inputs.flow.stages().map(|stage| inputs.selected(stage)).collect();
        // Models that affect the decision come first. Shadow models get the rest of the budget.
        for (stage, selected) in inputs.flow.stages().zip(&selections) {
            if settled || !needed(self, stage) {
                continue;
            }
            match selected {
                StageSelection::Off => {}
                StageSelection::InvalidFlag(flag) => {
                    let name = Arc::clone(flag);
                    self.uses.push(ModelUse {
                        stage,
                        role: ModelRole::Primary,
                        name,
                        member_of: None,
                        call: Err(ModelFailure::Absent),
                        detail: None,
                    });
                }
                StageSelection::Fixed(_) | StageSelection::FromFlag(_) => {
                    self.plan_members(stage, selected)
                }
            }
        }
        if inputs.stages.shadow {
            for (stage, selected) in inputs.flow.stages().zip(&selections) {
                self.plan_shadows(stage, selected, settled);
            }
        }
    }

    fn plan_members(&mut self, stage: Stage, selected: &StageSelection<'_>) {
        let Some(selection) = selected.selection() else { return };
        let role = match selection.ensemble {
            Some(_) => ModelRole::Ensemble,
            None => ModelRole::Primary,
        };
        for member in &selection.members {
            let ensemble = selection.ensemble.as_ref();
            if ensemble.is_some_and(|ensemble| !self.is_in_segment(ensemble, member.position)) {
                continue;
            }
            self.add_use(ModelUse {
                stage,
                role,
                name: Arc::clone(&member.model),
                member_of: ensemble.map(|ensemble| (Arc::clone(ensemble), member.position)),
                call: Err(ModelFailure::Absent),
                detail: None,
            });
        }
    }

    /// Plans the models that do not affect the decision. These are the shadow models. If a rule
    /// settled the decision, the selected models run in shadow too, so that training on labels is
    /// not biased.
    fn plan_shadows(&mut self, stage: Stage, selected: &StageSelection<'_>, settled: bool) {
        let Some(selection) = selected.selection() else { return };
        let members = selection.members.iter().map(|member| &member.model);
        let names = members.filter(|_| settled).chain(&selection.shadow);
        for name in names {
            let known = |used: &ModelUse| {
                used.stage == stage && used.role == ModelRole::Shadow && used.name == *name
            };
            if !self.uses.iter().any(known) {
                self.add_use(ModelUse {
                    stage,
                    role: ModelRole::Shadow,
                    name: Arc::clone(name),
                    member_of: None,
                    call: Err(ModelFailure::Absent),
                    detail: None,
                });
            }
        }
    }

    fn plan_fallbacks(&mut self) {
        let inputs = Arc::clone(&self.inputs);
        if inputs.flow.definition.on_failure.model != ModelFailurePolicy::FallbackModel {
            return;
        }
        let Some(fallback) = &inputs.flow.fallback else { return };
        let name = match &fallback.model {
            Some(model) => model.interface.name.as_str().into(),
            None => Arc::clone(&fallback.name),
        };
        for stage in inputs.flow.stages() {
            let uses =
                || self.uses.iter().filter(|used| used.stage == stage && used.affects_decision());
            let was_called = uses().next().is_some();
            // A stage that was skipped to save cost gets no fallback.
            let skipped = uses().all(|used| used.call == Err(ModelFailure::Skipped));
            if !was_called || skipped || uses().any(|used| self.output(used).is_ok()) {
                continue;
            }
            // Rules read an anomaly score on its own scale, so a probability cannot replace it.
            let is_anomaly = |name: &str| {
                let model = inputs.flow.models.get(name);
                model.is_some_and(|model| model.interface.task == ModelTask::Anomaly)
            };
            let needs_anomaly =
                stage != Stage::Classify && uses().all(|used| is_anomaly(&used.name));
            if needs_anomaly && !is_anomaly(&fallback.name) && !self.replays_older_program {
                continue;
            }
            // The value of a regression has a unit of its own.
            let is_regression =
                |name: &str| inputs.flow.models.get(name).is_some_and(|it| it.is_regression());
            if is_regression(&fallback.name) || uses().any(|used| is_regression(&used.name)) {
                continue;
            }
            self.add_use(ModelUse {
                stage,
                role: ModelRole::Fallback,
                name: Arc::clone(&name),
                member_of: None,
                call: Err(ModelFailure::Absent),
                detail: None,
            });
        }
    }

    fn add_use(&mut self, mut used: ModelUse) {
        let flow = Arc::clone(&self.inputs.flow);
        let found = match used.role {
            ModelRole::Fallback => flow.fallback.as_ref().and_then(|found| found.model.as_ref()),
            ModelRole::Primary | ModelRole::Ensemble | ModelRole::Shadow => {
                flow.models.get(used.name.as_ref())
            }
        };
        used.call = match found {
            Some(model) if !flow.is_compatible(model, used.stage) => {
                // The first evaluation version reports that a model is unfit, but not the reason.
                let reports_reason = flow.evaluation >= EvaluationVersion::V2;
                let detail =
                    reports_reason.then(|| flow.incompatibility(model, used.stage)).flatten();
                used.detail = detail.map(Arc::from);
                Err(ModelFailure::Unfit)
            }
            Some(model) => self.call(model, used.role, used.stage),
            None => {
                let reports_reason = flow.evaluation >= EvaluationVersion::V2;
                let misfit =
                    flow.incompatibilities.get(used.name.as_ref()).filter(|_| reports_reason);
                used.detail = misfit.map(|misfit| Arc::clone(&misfit.detail));
                Err(misfit.map_or(ModelFailure::Absent, |_| ModelFailure::Unfit))
            }
        };
        self.uses.push(used);
    }

    /// Returns the call of a model: an existing one, or a new one if the budget allows it.
    fn call(
        &mut self,
        model: &Arc<FlowModel>,
        role: ModelRole,
        stage: Stage,
    ) -> Result<usize, ModelFailure> {
        let hash = &model.interface.content_hash;
        let same = |call: &CallState| call.model.interface.content_hash == *hash;
        if let Some(position) = self.calls.iter().position(same) {
            let call = &mut self.calls[position];
            call.role = call.role.min(role);
            return Ok(position);
        }
        let rules = self.early_result().map_or(0, |early| early.cost_units);
        let calls = MODEL_CALL_COST_UNITS.saturating_mul(self.calls.len() as u64 + 1);
        let limit = self.inputs.flow.definition.cost_units_max.unwrap_or(u64::MAX);
        if rules.saturating_add(calls) > limit {
            self.budget_spent |= role != ModelRole::Shadow;
            return Err(ModelFailure::Skipped);
        }
        let model = Arc::clone(model);
        self.calls.push(CallState { model, role, stage, handed_out: false, result: None });
        Ok(self.calls.len() - 1)
    }
}

impl ModelUse {
    /// Returns whether the use affects the decision.
    pub fn affects_decision(&self) -> bool {
        self.role != ModelRole::Shadow
    }
}

impl StageSelection<'_> {
    const fn selection(&self) -> Option<&Selection> {
        match self {
            Self::Off | Self::InvalidFlag(_) => None,
            Self::Fixed(selection) => Some(selection),
            Self::FromFlag(selection) => Some(selection),
        }
    }
}

impl super::DecisionInputs {
    /// Returns the positions of the windows that the selected models read, and their fallback.
    pub(super) fn windows_of_models(&self) -> SmallVec<[usize; 16]> {
        let (flow, mut windows) = (&self.flow, SmallVec::new());
        if flow.models.values().all(|model| model.windows.is_empty()) {
            return windows;
        }
        for selected in flow.stages().map(|stage| self.selected(stage)) {
            let Some(selection) = selected.selection() else { continue };
            let shadows = selection.shadow.iter().filter(|_| self.stages.shadow);
            let names = selection.members.iter().map(|member| &member.model).chain(shadows);
            let names = names.chain(flow.fallback.iter().map(|fallback| &fallback.name));
            let models = names.filter_map(|name| flow.models.get(&**name));
            windows.extend(models.flat_map(|model| model.windows.iter().copied()));
        }
        windows
    }

    /// Returns the selection of a stage, after switches, arms and flags.
    fn selected(&self, stage: Stage) -> StageSelection<'_> {
        let is_on = match stage {
            Stage::Classify => self.stages.classify_model,
            Stage::Risk(_) => self.stages.models,
        };
        match self.flow.choice_of(stage, &self.replacements).filter(|_| is_on) {
            None => StageSelection::Off,
            Some(Choice::Fixed(selection)) => StageSelection::Fixed(selection),
            Some(Choice::Flag(position)) => {
                let selection = self.flags.get(*position).and_then(|flag| match &flag.value {
                    FlagValue::Other(value) => Selection::from_flag_value(value).ok(),
                    FlagValue::None | FlagValue::Bool(_) => None,
                });
                let key = self.flow.flags.get(*position).cloned();
                selection.map_or_else(
                    || {
                        StageSelection::InvalidFlag(
                            format!("flag:{}", key.unwrap_or_default()).into(),
                        )
                    },
                    StageSelection::FromFlag,
                )
            }
        }
    }
}
