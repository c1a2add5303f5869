//! Evaluation of one flag, in a fixed order.

use serde_json::Value as Json;

use super::compiled::{CompiledFlag, Gates, ScheduledResult};
use super::context::EvaluationContext;
use super::logic::coerce::{to_text, truthy};
use super::logic::{Datum, Evaluator, Logic, LogicError, Root, SharedCondition};
use super::resolution::{Assignment, ErrorCode, Reason, Resolution, ResolutionError};
use super::set::FlagSet;
use crate::TimestampMs;

/// Result of the steps, with the step that selected it.
enum Choice<'s> {
    Variant(usize, Reason),
    /// An arm with its variant; `None` is the default.
    Arm(Option<usize>, Assignment<'s>),
    /// The default variant, or no value.
    Default,
    Failed(ResolutionError),
}

impl FlagSet {
    /// Resolves a flag for a context at a time. The function is pure: equal arguments and an equal
    /// content hash give an equal result on every node.
    #[must_use]
    pub fn evaluate<'s>(
        &'s self,
        key: &str,
        context: &EvaluationContext<'_>,
        at: TimestampMs,
    ) -> Resolution<'s> {
        match self.find(key) {
            Some(flag) => self.evaluate_flag(flag, context, at),
            None => {
                Resolution::failed(ErrorCode::FlagNotFound, format!("there is no flag {key:?}"))
            }
        }
    }

    /// Resolves a flag like [`FlagSet::evaluate`] but ignores the kill switch (`off`). Tests use
    /// it, so that an emergency switch does not make them fail.
    #[must_use]
    pub fn evaluate_without_kill_switch<'s>(
        &'s self,
        key: &str,
        context: &EvaluationContext<'_>,
        at: TimestampMs,
    ) -> Resolution<'s> {
        match self.find(key) {
            Some(flag) if flag.enabled => {
                let choice = self.choose_without_kill_switch(flag, context, at);
                resolution_of(flag, choice)
            }
            _ => self.evaluate(key, context, at),
        }
    }

    /// Resolves a flag to one of its variants and ignores its rules. Tests use it.
    #[must_use]
    pub fn resolve_variant(&self, key: &str, variant: &str) -> Resolution<'_> {
        let found = self.find(key).and_then(|flag| {
            let position = flag.variants.iter().position(|known| *known.name == *variant)?;
            Some(resolution_of(flag, Choice::Variant(position, Reason::Static)))
        });
        let missing = || format!("there is no flag {key:?} with a variant {variant:?}");
        found.unwrap_or_else(|| Resolution::failed(ErrorCode::FlagNotFound, missing()))
    }

    pub(super) fn evaluate_flag<'s>(
        &'s self,
        flag: &'s CompiledFlag,
        context: &EvaluationContext<'_>,
        at: TimestampMs,
    ) -> Resolution<'s> {
        if !flag.enabled {
            return Resolution {
                value: None,
                variant: None,
                reason: Reason::Disabled,
                metadata: metadata_of(flag),
                error: None,
                assignment: None,
            };
        }
        resolution_of(flag, self.choose(flag, context, at))
    }

    fn choose<'s>(
        &'s self,
        flag: &'s CompiledFlag,
        context: &EvaluationContext<'_>,
        at: TimestampMs,
    ) -> Choice<'s> {
        match flag.off {
            Some(off) => Choice::Variant(off, Reason::Static),
            None => self.choose_without_kill_switch(flag, context, at),
        }
    }

    /// Selects a variant without regard to the kill switch.
    fn choose_without_kill_switch<'s>(
        &'s self,
        flag: &'s CompiledFlag,
        context: &EvaluationContext<'_>,
        at: TimestampMs,
    ) -> Choice<'s> {
        let Some(gates) = &flag.gates else {
            let Some(targeting) = &flag.targeting else {
                return flag
                    .default
                    .map_or(Choice::Default, |default| Choice::Variant(default, Reason::Static));
            };
            return run(flag, targeting, context, at).unwrap_or(Choice::Default);
        };
        match self.passes_gates(flag, gates, context, at) {
            Ok(true) => {}
            Ok(false) => return Choice::Default,
            Err(error) => return Choice::Failed(logic_error(&error)),
        }
        let window = gates.schedule.iter().find(|window| window.is_active(at));
        let targeting = match window.map(|window| &window.then) {
            Some(ScheduledResult::Variant(variant)) => {
                return Choice::Variant(*variant, Reason::TargetingMatch);
            }
            Some(ScheduledResult::Targeting(targeting)) => targeting.as_ref(),
            None => flag.targeting.as_ref(),
        };
        targeting
            .and_then(|targeting| run(flag, targeting, context, at))
            .or_else(|| experiment(gates, context, at))
            .or_else(|| Some(Choice::Variant(rollout(gates, context)?, Reason::Split)))
            .unwrap_or(Choice::Default)
    }

    /// Returns whether regions, prerequisites and segments admit a context.
    fn passes_gates(
        &self,
        flag: &CompiledFlag,
        gates: &Gates,
        context: &EvaluationContext<'_>,
        at: TimestampMs,
    ) -> Result<bool, LogicError> {
        if !context.is_in_regions(&gates.regions) {
            return Ok(false);
        }
        // The compilation of the set limits their depth and number.
        for prerequisite in &gates.prerequisites {
            let Some(other) = self.find(&prerequisite.flag) else { return Ok(false) };
            let resolved = self.evaluate_flag(other, context, at);
            let fits = |position: &usize| {
                other.variants.get(*position).map(|variant| &*variant.name) == resolved.variant
            };
            if resolved.variant.is_none() || !prerequisite.variants.iter().any(fits) {
                return Ok(false);
            }
        }
        let segments = &gates.segments;
        let holds = |shared: &SharedCondition| condition_holds(flag, shared, context, at);
        for shared in &segments.all {
            if !holds(shared)? {
                return Ok(false);
            }
        }
        for shared in &segments.none {
            if holds(shared)? {
                return Ok(false);
            }
        }
        for shared in &segments.any {
            if holds(shared)? {
                return Ok(true);
            }
        }
        Ok(segments.any.is_empty())
    }
}

fn metadata_of(flag: &CompiledFlag) -> Option<&serde_json::Map<String, Json>> {
    flag.metadata.as_ref().map(|metadata| &metadata.fields)
}

fn resolution_of<'s>(flag: &'s CompiledFlag, choice: Choice<'s>) -> Resolution<'s> {
    let metadata = metadata_of(flag);
    let (chosen, reason, assignment) = match choice {
        Choice::Variant(variant, reason) => (Some(variant), reason, None),
        Choice::Arm(variant, assignment) => {
            (variant.or(flag.default), Reason::Split, Some(assignment))
        }
        Choice::Default => (flag.default, Reason::Default, None),
        Choice::Failed(error) => {
            let mut failed = Resolution::failed(error.code, error.detail);
            failed.metadata = metadata;
            return failed;
        }
    };
    let variant = chosen.and_then(|position| flag.variants.get(position));
    Resolution {
        value: variant.map(|variant| &variant.value),
        variant: variant.map(|variant| &*variant.name),
        reason,
        metadata,
        error: None,
        assignment,
    }
}

fn condition_holds(
    flag: &CompiledFlag,
    shared: &SharedCondition,
    context: &EvaluationContext<'_>,
    at: TimestampMs,
) -> Result<bool, LogicError> {
    let root = Root::Flag { key: &flag.key, context, timestamp: at.seconds() };
    Evaluator::new(root).run(shared.node()).map(|value| truthy(&value))
}

/// Evaluates targeting. Returns `None` if the result is null.
fn run(
    flag: &CompiledFlag,
    targeting: &Logic,
    context: &EvaluationContext<'_>,
    at: TimestampMs,
) -> Option<Choice<'static>> {
    let root = Root::Flag { key: &flag.key, context, timestamp: at.seconds() };
    let result = match Evaluator::new(root).run(targeting.root()) {
        Ok(Datum::Null) => return None,
        Ok(result) => result,
        Err(error) => return Some(Choice::Failed(logic_error(&error))),
    };
    let is_name = !matches!(result, Datum::List(_) | Datum::Object(_));
    let name = to_text(&result);
    let found = flag.variants.iter().position(|variant| *variant.name == *name);
    Some(match found {
        Some(variant) if is_name => Choice::Variant(variant, Reason::TargetingMatch),
        _ => {
            let mut excerpt: String = name.chars().take(80).collect();
            if excerpt.len() < name.len() {
                excerpt.push('…');
            }
            let detail = format!("targeting gave {excerpt:?}, which is no variant");
            Choice::Failed(ResolutionError::new(ErrorCode::General, detail))
        }
    })
}

fn logic_error(error: &LogicError) -> ResolutionError {
    let code = match error {
        LogicError::Unresolved(_) => ErrorCode::ParseError,
        LogicError::TooCostly | LogicError::TooDeep => ErrorCode::General,
    };
    ResolutionError::new(code, error.to_string())
}

fn experiment<'s>(
    gates: &'s Gates,
    context: &EvaluationContext<'_>,
    at: TimestampMs,
) -> Option<Choice<'s>> {
    let experiment = gates.experiment.as_ref()?;
    let (arm, assignment) = experiment.assigner.assign(context, at)?;
    let variant = experiment.variants.get(arm)?.or_else(|| rollout(gates, context));
    Some(Choice::Arm(variant, assignment))
}

/// Returns the variant of the rollout, if it includes the unit.
fn rollout(gates: &Gates, context: &EvaluationContext<'_>) -> Option<usize> {
    let rollout = gates.rollout.as_ref()?;
    if !context.is_in_regions(&rollout.rule.regions) {
        return None;
    }
    let unit = context.unit(rollout.rule.by.as_deref())?;
    (rollout.hasher.position(&unit) < rollout.rule.percent.positions()).then_some(rollout.variant)
}
