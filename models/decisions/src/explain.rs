//! Explanations of recorded decisions, stage by stage. They are recomputed and not stored.
//!
//! An explanation lists every rule: hits with the values that they read, misses with the first
//! false clause, and unknown rules with the causes. Values of sensitive fields are redacted unless
//! the reader may see them.

mod explanation;
mod full_detail;
mod stages;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Map, Value as Json};
use verdict_config::definition::Outcome;
use verdict_rules::{FEATURE_PREFIX, Phase, RuleResult, RuleTrace, Scratch};

use crate::decision::{REDACTED, ShownValue};
use crate::flow::{CompiledFlow, FlowSet};
use crate::record::DecisionRecord;
use crate::replay::{ReplayError, restore_session};
use crate::session::evidence::{is_sensitive, shown_evidence};
use crate::session::{Assessment, DecisionInputs, Session, StageOutputs, level_outcome, rules};

pub use full_detail::list_all_unknown;

pub use explanation::{
    CauseExplained, ClauseTrace, Explanation, FlagTrace, NamedValue, OutcomeTrace, PointsPart,
    PointsTrace, RuleExplained, StageStatus, StageTrace,
};

/// Options for the reader of an explanation.
#[derive(Debug, Clone, Copy, Default)]
pub struct ExplainOptions {
    /// Whether the reader's role may see sensitive fields.
    pub may_see_sensitive: bool,
}

/// Explains a recorded decision. `flow` is the flow of the record's revision.
///
/// # Errors
/// [`ReplayError`].
pub fn explain(
    record: &DecisionRecord,
    flow: &Arc<CompiledFlow>,
    options: ExplainOptions,
    scratch: &mut Scratch,
) -> Result<Explanation, ReplayError> {
    let (session, _) =
        restore_session(record, DecisionInputs::from_record(record, flow)?, scratch)?;
    let input = record.input().map_err(|error| ReplayError::Corrupted(error.to_string()))?;
    let outputs = session.stage_outputs();
    let assessment = session.assess(&outputs, None, scratch);
    let reader = Explainer {
        session: &session,
        outputs: &outputs,
        assessment: &assessment,
        options,
        unmarked_secrets: flow.unmarked_secrets(record),
    };
    Ok(reader.explanation(record, input))
}

struct Explainer<'a> {
    session: &'a Session,
    outputs: &'a StageOutputs,
    assessment: &'a Assessment,
    options: ExplainOptions,
    unmarked_secrets: BTreeSet<String>,
}

impl Explainer<'_> {
    /// Returns whether the reader must not see a value. `is_marked` is the mark of the deciding flow.
    fn hides(&self, name: &str, is_marked: bool) -> bool {
        !self.options.may_see_sensitive && (is_marked || self.unmarked_secrets.contains(name))
    }

    fn flow(&self) -> &CompiledFlow {
        &self.session.inputs.flow
    }

    fn explanation(&self, record: &DecisionRecord, input: Map<String, Json>) -> Explanation {
        let inputs = &self.session.inputs;
        let on = inputs.stages.flow;
        let hidden_unit = record.open.unit.is_none() && !self.options.may_see_sensitive;
        let mut explanation = Explanation {
            decision_id: Arc::clone(&inputs.id),
            flow: Arc::clone(&self.flow().name),
            revision: inputs.revision,
            as_of: inputs.as_of,
            received_at: inputs.received_at,
            unit: inputs.unit.clone().map(|unit| if hidden_unit { REDACTED.into() } else { unit }),
            input: self.input(input),
            windows: self.windows(),
            flags: flags(record),
            derived: if on { self.derived() } else { Vec::new() },
            stages: self.stages(),
            hits: Vec::new(),
            misses: Vec::new(),
            unknown: Vec::new(),
            disabled: Vec::new(),
            points: self.points(),
            outcomes: self.outcomes(),
            outcome: if on {
                self.assessment.outcome
            } else {
                self.flow().definition.abstain.outcome
            },
            shadow_outcome: None,
        };
        if let Some(imposed) = self.session.imposed_outcome() {
            explanation.shadow_outcome = Some(explanation.outcome);
            explanation.outcome = imposed;
        }
        if self.session.early_result().is_some() {
            self.rules(&mut explanation);
        }
        explanation
    }

    fn input(&self, mut input: Map<String, Json>) -> Map<String, Json> {
        for (name, value) in &mut input {
            let slot = self.flow().schema.slot(name);
            if self.hides(name, slot.is_some_and(|slot| self.flow().is_sensitive(slot))) {
                *value = REDACTED.into();
            }
        }
        input
    }

    fn windows(&self) -> Vec<NamedValue> {
        let flow = self.flow();
        let values = flow.windows.iter().enumerate();
        values
            .map(|(position, read)| {
                let sensitive = read.value_field.is_some_and(|slot| flow.is_sensitive(slot));
                let hidden = self.hides(&read.text, sensitive);
                NamedValue {
                    name: read.text.as_str().into(),
                    value: ShownValue::of(self.session.windows.shown(position), hidden),
                }
            })
            .collect()
    }

    fn derived(&self) -> Vec<NamedValue> {
        let flow = self.flow();
        let features = flow.computed_columns().iter().skip(flow.counters.len()).map(|it| {
            let name = format!("{FEATURE_PREFIX}{}", it.name);
            let is_hidden = self.hides(&name, it.is_sensitive);
            (name.into(), is_hidden)
        });
        let mut names: Vec<Arc<str>> =
            flow.risks.iter().map(|risk| Arc::clone(&risk.fact)).collect();
        if flow.classify.is_some() {
            names.extend(["classification.label".into(), "classification.confidence".into()]);
        }
        let names = features.chain(names.into_iter().map(|name| (name, false)));
        let show = |((name, is_hidden), value): (_, &Option<_>)| NamedValue {
            name,
            value: ShownValue::of(value.as_ref(), is_hidden),
        };
        names.zip(&self.assessment.derived).map(show).collect()
    }

    fn rules(&self, explanation: &mut Explanation) {
        let inputs = &self.session.inputs;
        let mut ranked: Vec<(u32, RuleResult, RuleExplained)> = Vec::new();
        for (position, set) in inputs.flow.sets.iter().enumerate() {
            if !rules::runs(inputs, set) {
                continue;
            }
            let windows = rules::windows_of(set, &self.session.windows);
            let derived = &self.assessment.derived;
            let input = rules::input(inputs, position, derived, &windows, u64::MAX);
            for traced in set.compiled.explain(&input) {
                let rank = set.rule(traced.rule).map_or(u32::MAX, |rule| rule.rank);
                let verdict = traced.result;
                let place = (position, traced.rule);
                if let Some(mut explained) = self.rule(set, traced) {
                    explained.snoozed_by =
                        if explained.snoozed { self.snoozers(place) } else { Vec::new() };
                    ranked.push((rank, verdict, explained));
                }
            }
        }
        ranked.sort_by_key(|(rank, ..)| *rank);
        for (_, verdict, explained) in ranked {
            match verdict {
                RuleResult::Hit => explanation.hits.push(explained),
                RuleResult::Miss => explanation.misses.push(explained),
                RuleResult::Unknown => explanation.unknown.push(explained),
                RuleResult::Disabled => explanation.disabled.push(explained),
            }
        }
    }

    /// Returns the objects that snooze a rule for the decision's unit.
    fn snoozers(&self, (set, rule): (usize, u32)) -> Vec<Arc<str>> {
        let (inputs, flow) = (&self.session.inputs, self.flow());
        let Some(unit) = &inputs.unit else { return Vec::new() };
        let snoozed = flow.snoozes.active_at(&flow.name, unit, inputs.as_of);
        let of_rule = snoozed.filter(|found| found.set as usize == set && found.rule == rule);
        of_rule.map(|found| Arc::clone(&found.source)).collect()
    }

    fn rule(&self, set: &FlowSet, traced: RuleTrace) -> Option<RuleExplained> {
        let info = set.compiled.rules().get(traced.rule as usize)?;
        let is_hidden = |slot: u32| {
            let name = set.slot_names.get(slot as usize).map_or("", |name| &**name);
            self.hides(name, is_sensitive(set, slot))
        };
        let clause = |clause: verdict_rules::Clause| ClauseTrace {
            text: clause.text,
            column: clause.column,
        };
        Some(RuleExplained {
            id: Arc::clone(&set.rule(traced.rule)?.name),
            set: Arc::clone(&set.label),
            phase: match info.phase {
                Phase::Early => "early".into(),
                Phase::Late => "late".into(),
            },
            category: info.category,
            severity: info.severity,
            snoozed: traced.snoozed,
            snoozed_by: Vec::new(),
            reads: traced
                .reads
                .into_iter()
                .map(|read| {
                    let hidden = is_hidden(read.slot);
                    NamedValue {
                        name: read.name,
                        value: ShownValue::of(read.value.as_ref(), hidden),
                    }
                })
                .collect(),
            failing: traced.failing.map(clause),
            causes: traced
                .causes
                .into_iter()
                .map(|cause| CauseExplained {
                    cause: cause.cause.as_str().into(),
                    text: cause.text,
                    clause: cause.clause.map(clause),
                })
                .collect(),
            evidence: traced
                .evidence
                .iter()
                .map(|evidence| shown_evidence(set, evidence, &is_hidden))
                .collect(),
        })
    }

    fn points(&self) -> PointsTrace {
        let flow = self.flow();
        let assessment = self.assessment;
        let mut parts: Vec<(u32, PointsPart)> = Vec::new();
        for hit in self.session.hits(&assessment.late).filter(|hit| hit.hard) {
            let effect = hit.effect;
            if effect.points.is_some() || effect.floor.is_some() || effect.cap.is_some() {
                let part = PointsPart {
                    source: Arc::clone(&hit.rule.source),
                    points: effect.points,
                    floor: effect.floor,
                    cap: effect.cap,
                };
                parts.push((hit.rule.rank, part));
            }
        }
        for (stage_output, points) in self.outputs.risks.iter().zip(&assessment.model_points) {
            if let (Some(stage_output), Some(points)) = (stage_output, points) {
                let source = Arc::clone(&stage_output.source);
                let part = PointsPart { source, points: Some(*points), floor: None, cap: None };
                parts.push((u32::MAX, part));
            }
        }
        parts.sort_by_key(|(rank, _)| *rank);
        let segment = assessment.segment;
        PointsTrace {
            base: flow.definition.score.base,
            parts: parts.into_iter().map(|(_, part)| part).collect(),
            sum: assessment.tally.points,
            cap: assessment.tally.cap,
            floor: assessment.tally.floor,
            score: assessment.score,
            segment: segment
                .and_then(|segment| flow.definition.score.segments.get(segment))
                .map(|segment| segment.name.clone()),
            thresholds: self.session.inputs.levels(segment),
            level: assessment.level,
        }
    }

    fn outcomes(&self) -> Vec<OutcomeTrace> {
        let flow = self.flow();
        let plain = |source: String, outcome| OutcomeTrace { source, outcome, suppressed: false };
        let abstention = flow.definition.abstain.outcome;
        if !self.session.inputs.stages.flow {
            return vec![plain("flow_off".to_owned(), abstention)];
        }
        let mut hits: Vec<(u32, OutcomeTrace)> = self
            .session
            .hits(&self.assessment.late)
            .filter_map(|hit| {
                let suppressed = hit.is_suppressed(self.assessment.allowed);
                let source = hit.rule.source.as_ref().to_owned();
                Some((
                    hit.rule.rank,
                    OutcomeTrace { source, outcome: hit.requested_outcome()?, suppressed },
                ))
            })
            .collect();
        hits.sort_by_key(|(rank, _)| *rank);
        let mut outcomes: Vec<OutcomeTrace> = hits.into_iter().map(|(_, trace)| trace).collect();
        if let Some(level) = self.assessment.level {
            let suppressed = self.assessment.control_percent.is_some();
            let outcome = level_outcome(&flow.definition, level);
            outcomes.push(OutcomeTrace { source: format!("level:{level}"), outcome, suppressed });
            outcomes.extend(suppressed.then(|| plain("control_group".into(), Outcome::Approve)));
        }
        for why in &self.assessment.abstained {
            outcomes.push(plain(format!("abstain:{}", why.as_str()), abstention));
        }
        if self.session.early_result().is_none() {
            outcomes.push(plain("failure:rules".to_owned(), Outcome::Review));
        }
        if self.session.reviews_failed_windows() {
            outcomes.push(plain("failure:windows".to_owned(), Outcome::Review));
        }
        if self.session.reviews_failed_models() {
            for stage in self.session.failed_stages() {
                let source = format!("failure:{}", flow.stage_name(stage));
                outcomes.push(plain(source, Outcome::Review));
            }
        }
        if self.session.reviews_absent_inputs(None) {
            outcomes.push(plain("failure:absent_input".to_owned(), Outcome::Review));
        }
        outcomes
    }
}

fn flags(record: &DecisionRecord) -> Vec<FlagTrace> {
    let value = |text: &Option<Arc<str>>| {
        text.as_deref().and_then(|text| serde_json::from_str(text).ok()).unwrap_or(Json::Null)
    };
    record
        .open
        .flags
        .iter()
        .map(|flag| FlagTrace {
            key: Arc::clone(&flag.key),
            found: flag.found,
            variant: flag.variant.clone(),
            value: value(&flag.value),
        })
        .collect()
}
