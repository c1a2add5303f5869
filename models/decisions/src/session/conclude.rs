//! End of a session: the decision, its record, and the events for the windows.

use std::sync::Arc;

use smallvec::SmallVec;
use verdict_config::EvaluationVersion;
use verdict_config::definition::Outcome;
use verdict_config::model::{CUT_KERNEL_PREFIX, FALLBACK_KERNEL_SUFFIX};
use verdict_rules::Scratch;
use verdict_rules::list_edits::ListView;

use super::assess::StageOutputs;
use super::enforcement::Origin;
use super::outputs::{class_of, risk_of};
use super::{
    Assessment, CompletedDecision, FlagValue, ModelRole, PendingReasons, Session, WindowEvent,
};
use crate::decision::{
    Alternative, Classification, ControlGroup, Decision, ModelReport, Risk, RiskSource,
    RulesReport, ShadowReport, WindowsReport, first_experiment, shown_probability,
};
use crate::flow::FlowModel;
use crate::flow::columns::is_sensitive_window;
use crate::listed_reasons;
use crate::record::{
    DecisionRecord, OpenRecord, SensitiveRecord, StoredCall, StoredFlag, StoredScores, StoredValue,
    unsealed_response,
};
use crate::stage::Stage;

impl Session {
    /// Ends the session. Missing windows, rules and model outputs count as failed, and the decision
    /// reports them.
    #[must_use]
    pub fn conclude(self, scratch: &mut Scratch) -> CompletedDecision {
        let (mut decision, mut pending_reasons, assessment) = self.decide_and_assess(scratch);
        if let Some(pending) = pending_reasons.take_if(|pending| !pending.needs_explanations()) {
            pending.complete(Some(&[]), &mut decision);
        }
        let inputs = &self.inputs;
        for set in inputs.flow.sets.iter().filter(|set| inputs.uses_set(set)) {
            set.compiled.look_up_all_lists(&inputs.facts, inputs.as_of, scratch);
        }
        let record = self.record(&decision);
        CompletedDecision {
            window_events: self.window_events(Some(record.open.counted_outcome()), scratch),
            unit: self.inputs.unit.clone(),
            decision,
            record,
            pending_reasons,
            rules: assessment.map(|found| self.into_rule_results(found)).unwrap_or_default(),
        }
    }

    /// Returns the decision with only rules among its principal reasons.
    pub(crate) fn decide(&self, scratch: &mut Scratch) -> Decision {
        self.decide_with_pending(scratch).0
    }

    pub(crate) fn decide_with_pending(
        &self,
        scratch: &mut Scratch,
    ) -> (Decision, Option<PendingReasons>) {
        let (decision, pending, _) = self.decide_and_assess(scratch);
        (decision, pending)
    }

    fn decide_and_assess(
        &self,
        scratch: &mut Scratch,
    ) -> (Decision, Option<PendingReasons>, Option<Assessment>) {
        if !self.inputs.stages.flow {
            return (self.switched_off_decision(), None, None);
        }
        let outputs = self.stage_outputs();
        let assessment = self.assess(&outputs, None, scratch);
        let mut decision = self.empty_decision(assessment.outcome);
        decision.classification = self.classification(&assessment);
        decision.risk = Some(self.risk(&assessment));
        decision.abstained = assessment.abstained.to_vec();
        decision.missing = self.missing().map(Arc::clone).collect();
        decision.models = self.model_reports(&outputs, &assessment);
        decision.shadow = self.shadow_reports(&outputs, scratch);
        decision.degraded = self.degraded();
        decision.windows = self.windows_report();
        decision.cost_units = assessment.cost_units;
        decision.control_group = assessment.control_percent.map(|percent| ControlGroup { percent });
        self.report_rules(&outputs, &assessment, &mut decision);
        let pending = self.rank_reasons(&outputs, &assessment, &mut decision);
        (decision, pending, Some(assessment))
    }

    /// Returns a decision without any results.
    fn empty_decision(&self, outcome: Outcome) -> Decision {
        let inputs = &self.inputs;
        let flags = inputs.flow.flags.iter().zip(&inputs.flags).filter(|(_, flag)| flag.found);
        let imposed = self.imposed_outcome();
        Decision {
            decision_id: Arc::clone(&inputs.id),
            flow: Arc::clone(&inputs.flow.name),
            outcome: imposed.unwrap_or(outcome),
            classification: None,
            risk: None,
            reasons: Vec::new(),
            principal_reasons: Vec::new(),
            abstained: Vec::new(),
            experiment: first_experiment(&inputs.exposures),
            exposures: Arc::clone(&inputs.exposures),
            flags: flags.map(|(key, flag)| (Arc::clone(key), flag.variant.clone())).collect(),
            rules: RulesReport::default(),
            models: Vec::new(),
            shadow: Vec::new(),
            missing: Vec::new(),
            as_of: inputs.as_of,
            test: inputs.test,
            request_id: inputs.request.as_ref().map(|mark| Arc::clone(&mark.request_id)),
            revision: inputs.revision,
            stale: false,
            degraded: Vec::new(),
            cost_units: 0,
            took_us: 0,
            windows: None,
            control_group: None,
            ignored_fields: inputs.ignored_fields.clone(),
            repaired_fields: inputs.repaired_fields.clone(),
            imported: (self.origin != Origin::Request).then_some(true),
            enforced: imposed.map(|_| false),
            shadow_outcome: imposed.map(|_| outcome),
        }
    }

    fn switched_off_decision(&self) -> Decision {
        let mut decision = self.empty_decision(self.inputs.flow.definition.abstain.outcome);
        decision.degraded.push("flow_off".into());
        decision
    }

    fn classification(&self, assessment: &Assessment) -> Option<Classification> {
        let stage = self.inputs.flow.classify.as_ref()?;
        let class = assessment.class.as_ref()?;
        let others = class.others.iter().take(stage.alternatives);
        let alternatives = others
            .map(|(label, confidence)| Alternative {
                label: Arc::clone(label),
                confidence: shown_probability(*confidence),
            })
            .collect();
        let codes = stage.codes.as_ref().and_then(|codes| codes.get(class.best.label.as_ref()));
        Some(Classification {
            label: Arc::clone(&class.best.label),
            scheme: Arc::clone(&stage.scheme),
            confidence: shown_probability(class.best.confidence),
            source: Arc::clone(&class.best.source),
            alternatives,
            codes: self.with_model_codes(codes.cloned()),
            level: class.path.last().map(|code| Arc::clone(&code.level)),
            levels: class.level.map(|_| class.path.clone()),
            accuracy: assessment.accuracy.clone(),
        })
    }

    fn risk(&self, assessment: &Assessment) -> Risk {
        let mut categories: Vec<_> = self
            .hits(&assessment.late)
            .filter(|hit| !hit.is_allow() && !hit.hit.as_unknown)
            .filter_map(|hit| hit.info.category)
            .collect();
        categories.sort_unstable();
        categories.dedup();
        let models_gave = assessment.model_points.iter().any(Option::is_some);
        Risk {
            score: assessment.score,
            level: assessment.level,
            categories,
            source: match (assessment.rules_scored, models_gave) {
                (false, false) => RiskSource::Base,
                (true, false) => RiskSource::Rules,
                (false, true) => RiskSource::Models,
                (true, true) => RiskSource::Fusion,
            },
        }
    }

    fn model_reports(&self, outputs: &StageOutputs, assessment: &Assessment) -> Vec<ModelReport> {
        let flow = &self.inputs.flow;
        let counting = self.uses.iter().filter(|used| used.role != ModelRole::Shadow);
        counting
            .map(|used| {
                let output = self.output(used);
                let risk = match used.stage {
                    Stage::Classify => None,
                    Stage::Risk(risk) => Some(risk),
                };
                let (score, label) = match &output {
                    Ok((model, output)) => self.shown_output(used.stage, model, output),
                    Err(_) => (None, None),
                };
                // Points belong to the stage. They are not divided among the members of an
                // ensemble.
                let points = risk
                    .filter(|_| used.role != ModelRole::Ensemble && output.is_ok())
                    .filter(|risk| outputs.risks.get(*risk).is_some_and(Option::is_some))
                    .and_then(|risk| assessment.model_points.get(risk).copied().flatten());
                ModelReport {
                    stage: flow.stage_name(used.stage),
                    model: self.model_label(used),
                    role: used.role,
                    score,
                    label,
                    points,
                    failure: output.err(),
                    detail: used.detail.clone(),
                }
            })
            .collect()
    }

    fn shadow_reports(&self, outputs: &StageOutputs, scratch: &mut Scratch) -> Vec<ShadowReport> {
        let shadows = self.uses.iter().filter(|used| used.role == ModelRole::Shadow);
        shadows
            .map(|used| {
                let mut report = ShadowReport {
                    model: self.model_label(used),
                    stage: self.inputs.flow.stage_name(used.stage),
                    score: None,
                    label: None,
                    outcome: None,
                    failure: None,
                    detail: used.detail.clone(),
                };
                match self.output(used) {
                    Err(failure) => report.failure = Some(failure),
                    Ok((model, output)) => {
                        (report.score, report.label) = self.shown_output(used.stage, model, output);
                        let mut with = outputs.clone();
                        match used.stage {
                            Stage::Classify => with.class = Some(class_of(model, output)),
                            Stage::Risk(risk) => {
                                let label = self.inputs.flow.risk_label(risk);
                                if let Some(stage_output) = with.risks.get_mut(risk) {
                                    *stage_output = risk_of(model, output, label);
                                }
                            }
                        }

                        // A threshold belongs to the model that decided, and a shadow has none.
                        if used.stage != Stage::Classify || !self.abstains_by_threshold() {
                            report.outcome =
                                Some(self.assess(&with, Some(used.stage), scratch).outcome);
                        }
                    }
                }
                report
            })
            .collect()
    }

    /// Returns the rounded score of a model, and its label.
    fn shown_output(
        &self,
        stage: Stage,
        model: &FlowModel,
        output: &verdict_config::model::ModelScores,
    ) -> (Option<f64>, Option<Arc<str>>) {
        match stage {
            Stage::Classify => {
                let stage_output = class_of(model, output);
                let best = stage_output.distribution.best();
                best.map_or((None, None), |(label, share)| {
                    (Some(shown_probability(share)), Some(Arc::clone(label)))
                })
            }
            Stage::Risk(risk) => {
                let label = self.inputs.flow.risk_label(risk);
                let stage_output = risk_of(model, output, label);
                (stage_output.map(|stage_output| shown_probability(stage_output.probability)), None)
            }
        }
    }

    fn model_label(&self, used: &super::ModelUse) -> Arc<str> {
        match used.call.ok().and_then(|call| self.calls.get(call)) {
            Some(call) => Arc::clone(&call.model.label),
            None => Arc::clone(&used.name),
        }
    }

    /// Returns the parts of the flow that did not run as defined, in the order of the stages.
    fn degraded(&self) -> Vec<Arc<str>> {
        let stages = &self.inputs.stages;
        let flow = &self.inputs.flow;
        let mut degraded: SmallVec<[Arc<str>; 4]> = self.inputs.outside_marks().collect();
        let has_class = flow.classify.is_some();
        let switched_off = [
            (stages.rules, !flow.definition.rules.is_empty(), "rules_off"),
            (stages.classify_rules, has_class, "classify_rules_off"),
            (stages.classify_model, has_class, "classify_model_off"),
            (stages.models, !flow.risks.is_empty(), "models_off"),
            (stages.score, true, "score_off"),
            (stages.abstain, true, "abstain_off"),
        ];
        for (on, exists, name) in switched_off {
            if exists && !on {
                degraded.push(name.into());
            }
        }
        if !self.windows.read {
            degraded.push("windows_unavailable".into());
        }
        if self.windows.partial {
            degraded.push("windows_partial".into());
        }
        if self.windows.read && self.windows.has_failed {
            degraded.push(crate::decision::WINDOWS_EVICTED.into());
        }
        match &self.rules {
            Some(Ok(_)) => {}
            Some(Err(failure)) => degraded.push(failure.degraded().into()),
            None => degraded.push("rules_failed".into()),
        }
        for used in self.uses.iter().filter(|used| used.role != ModelRole::Shadow) {
            if let Err(failure) = self.output(used) {
                let model = self.model_label(used);
                degraded.push(format!("model_{}:{model}", failure.as_str()).into());
            } else if used.role == ModelRole::Fallback {
                degraded.push(format!("fallback_model:{}", self.model_label(used)).into());
            }
            let Ok((model, output)) = self.output(used) else { continue };
            if output.kernel.starts_with(CUT_KERNEL_PREFIX) {
                degraded.push(format!("text_cut:{}", model.interface.name).into());
            }
            if output.kernel.ends_with(FALLBACK_KERNEL_SUFFIX) {
                degraded.push(format!("device_lost:{}", model.interface.name).into());
            }
        }
        for stage in self.failed_stages() {
            let name = flow.stage_name(stage);
            degraded.push(format!("without_model:{name}").into());
        }
        degraded.extend(self.input_marks());
        let mut unique: Vec<Arc<str>> = Vec::with_capacity(degraded.len());
        for entry in degraded {
            if !unique.contains(&entry) {
                unique.push(entry);
            }
        }
        unique
    }

    /// Decisions of the first evaluation version have no report on windows.
    fn windows_report(&self) -> Option<WindowsReport> {
        let flow = &self.inputs.flow;
        let is_reported = flow.evaluation >= EvaluationVersion::V2 && !flow.windows.is_empty();
        is_reported
            .then_some(WindowsReport { lag_ms: self.windows.lag_ms, partial: self.windows.partial })
    }

    /// Returns the events that this request adds to its flow's windows with an outcome.
    #[must_use]
    pub fn window_events(
        &self,
        outcome: Option<Outcome>,
        scratch: &mut Scratch,
    ) -> Vec<WindowEvent> {
        self.inputs.window_events(outcome, scratch)
    }

    fn record(&self, decision: &Decision) -> DecisionRecord {
        let inputs = &self.inputs;
        let flow = &inputs.flow;
        let of_windows = flow.windows.iter().map(|read| is_sensitive_window(read, &flow.schema));
        let of_features = flow.computed_columns().iter().skip(flow.counters.len());
        let are_sensitive = of_windows.chain(of_features.map(|column| column.is_sensitive));
        let shown = (0..self.windows.values.len()).map(|position| self.windows.shown(position));
        let values = shown.chain(self.windows.features(inputs).iter().map(Option::as_ref));
        let mut windows: Vec<Option<StoredValue>> =
            values.map(|value| value.map(Into::into)).collect();
        let mut hidden_windows = Vec::new();
        for ((position, value), is_sensitive) in (0u32..).zip(&mut windows).zip(are_sensitive) {
            if is_sensitive {
                hidden_windows.extend(value.take().map(|value| (position, value)));
            }
        }
        let hidden_unit = inputs.unit.clone().filter(|_| inputs.unit_sensitive);
        let mut sensitive = SensitiveRecord {
            unit: hidden_unit,
            input: inputs.input_sensitive.clone(),
            windows: hidden_windows,
            lists: Vec::new(),
        };
        // A result of a look-up says something about its text, which may be sensitive.
        let mut lists = ListView::record(&inputs.facts);
        if sensitive != SensitiveRecord::default() {
            sensitive.lists = std::mem::take(&mut lists);
        }
        let sensitive = (sensitive != SensitiveRecord::default()).then_some(sensitive);
        let mut reasons: Vec<Arc<str>> =
            decision.reasons.iter().map(|reason| Arc::clone(&reason.code)).collect();
        reasons.sort_unstable();
        reasons.dedup();
        let first = decision
            .reasons
            .iter()
            .min_by_key(|it| listed_reasons::rank(decision.live_outcome(), it.outcome, it.points));
        if let Some(position) = first.and_then(|first| reasons.binary_search(&first.code).ok()) {
            reasons[..=position].rotate_right(1);
        }
        let snoozed = (0u32..).zip(&inputs.snoozed);
        let open = OpenRecord {
            decision_id: Arc::clone(&inputs.id),
            flow: Arc::clone(&flow.name),
            flow_hash: *flow.content_hash(),
            evaluation: flow.evaluation().number(),
            revision: inputs.revision,
            as_of: inputs.as_of,
            received_at: inputs.received_at,
            test: inputs.test,
            request: inputs.request.clone(),
            unit: inputs.unit.clone().filter(|_| !inputs.unit_sensitive),
            has_sensitive: sensitive.is_some(),
            input: inputs.input_open.clone(),
            windows,
            windows_read: self.windows.read,
            window_lag_ms: self.windows.lag_ms,
            windows_partial: self.windows.partial || self.windows.is_record_partial,
            flags: flow
                .flags
                .iter()
                .zip(&inputs.flags)
                .map(|(key, flag)| stored(key, flag))
                .collect(),
            experiment: first_experiment(&inputs.exposures).map(|found| (found.key, found.arm)),
            exposures: Arc::clone(&inputs.exposures),
            snoozed: snoozed
                .flat_map(|(set, mask)| mask.iter().map(move |rule| (set, rule)))
                .collect(),
            rules_failure: match &self.rules {
                Some(Ok(_)) => None,
                Some(Err(failure)) => Some(*failure),
                None if inputs.stages.flow => Some(super::RulesFailure::Failed),
                None => None,
            },
            calls: self.stored_calls(),
            outcome: decision.outcome,
            reasons,
            cost_units: decision.cost_units,
            answer: unsealed_response(decision),
            lists,
        };
        DecisionRecord { open, sensitive }
    }

    fn stored_calls(&self) -> Vec<StoredCall> {
        self.calls
            .iter()
            .map(|call| StoredCall {
                model: Arc::clone(&call.model.label),
                content_hash: Arc::clone(&call.model.interface.content_hash),
                result: match &call.result {
                    Some(Ok(output)) => Ok(StoredScores::from(output)),
                    Some(Err(failure)) => Err(*failure),
                    None => Err(super::ModelFailure::Failed),
                },
            })
            .collect()
    }
}

fn stored(key: &Arc<str>, flag: &super::ResolvedFlag) -> StoredFlag {
    StoredFlag {
        key: Arc::clone(key),
        found: flag.found,
        variant: flag.variant.clone(),
        value: match &flag.value {
            FlagValue::None => None,
            FlagValue::Bool(true) => Some("true".into()),
            FlagValue::Bool(false) => Some("false".into()),
            FlagValue::Other(value) => Some(value.to_string().into()),
        },
    }
}
