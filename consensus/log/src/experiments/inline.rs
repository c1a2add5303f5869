//! The conversion of a flag's inline experiment into an object that the flag names.

use std::collections::BTreeMap;

use verdict_config::definition::{ExperimentDefinition, ExperimentState, inline_experiment};
use verdict_config::flags::{ExperimentRule, validate_flag};
use verdict_config::kinds::Kind;
use verdict_config::name::is_plain_name;
use verdict_config::{Code, Fault, ObjectKind, ObjectName, TimestampMs};

use super::plan::Planner;
use super::{find, find_experiment, flags_of, read_flag, state_fault, under_change};
use crate::catalogue::Catalogue;

/// Inline experiments by their keys, each with its flag.
pub(crate) type InlineRules = BTreeMap<String, Vec<(ObjectName, ExperimentRule)>>;

/// The relation of a stored flag to the inline experiment of a put.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stored {
    /// The flag names the key.
    Named,
    /// The flag is new, or has another experiment or none.
    Other,
}

/// Converts the inline experiments of all flags that a plan puts.
pub(super) fn convert_all(planner: &mut Planner<'_>) {
    let mut rules = None;
    let changes = planner.set.changes.iter().enumerate();
    let flags = changes.filter(|(_, change)| change.kind == ObjectKind::Flag);
    let flags: Vec<_> = flags.map(|(position, change)| (position, change.clone())).collect();
    for (position, change) in flags {
        let mut flag = read_flag(change.body.as_deref().unwrap_or_default());
        // The leader reports the faults of an invalid flag.
        let rule =
            inline_experiment(&flag).filter(|_| validate_flag(&change.name, &flag).is_empty());
        let Some(rule) = rule else { continue };
        let before = find(planner.base, ObjectKind::Flag, &change.name);
        let stored = match before.map(|object| read_flag(&object.body)) {
            // The migration has left it inline. The put can be a kill switch, so it must pass.
            Some(before) if inline_experiment(&before).as_ref() == Some(&rule) => continue,
            Some(before) if before["experiment"] == rule.key => Stored::Named,
            _ => Stored::Other,
        };
        let rules = rules.get_or_insert_with(|| collect_rules(&planner.next));
        match check_key(&rule, rules).and_then(|()| plan_object(planner, &rule, stored)) {
            Ok(object) => {
                if let Some(object) = object {
                    planner.put(ObjectKind::Experiment, &rule.key, &object.to_json());
                }
                flag["experiment"] = rule.key.into();
                planner.put(ObjectKind::Flag, &change.name, &flag);
            }
            Err(fault) => planner.faults.push(under_change(position, fault.under("experiment"))),
        }
    }
}

pub(crate) fn collect_rules(catalogue: &Catalogue) -> InlineRules {
    let mut rules = InlineRules::new();
    for flag in catalogue.of_kind(ObjectKind::Flag) {
        if let Some(rule) = inline_experiment(&read_flag(&flag.body)) {
            rules.entry(rule.key.clone()).or_default().push((flag.id.name.clone(), rule));
        }
    }
    rules
}

/// Checks that the key can name an object, and that all inline experiments of the key agree.
pub(crate) fn check_key(rule: &ExperimentRule, rules: &InlineRules) -> Result<(), Fault> {
    let key = &rule.key;
    if !is_plain_name(key) {
        let message = format!(
            "{key:?} is no name for an experiment. {} With the old key as `salt`, every unit keeps \
             its arm.",
            Code::InvalidName.advice()
        );
        return Err(Fault::new(Code::InvalidName, "key", message));
    }
    let own = convert(rule, None, TimestampMs(0));
    if let Some(fault) = own.validate(key).into_iter().next() {
        return Err(fault);
    }
    let other = rules.get(key).into_iter().flatten().find(|(_, other)| !own.agrees_with(other));
    other.map_or(Ok(()), |(flag, _)| Err(disagreement(flag, key)))
}

fn disagreement(flag: &ObjectName, key: &str) -> Fault {
    let message = format!(
        "the flag {flag} has the experiment {key} with other arms or units: make the two equal, or \
         use another key"
    );
    Fault::new(Code::ExperimentCollision, "", message)
}

/// Returns the object to put for an inline experiment, or `None` if the present one fits.
fn plan_object(
    planner: &Planner<'_>,
    rule: &ExperimentRule,
    stored: Stored,
) -> Result<Option<ExperimentDefinition>, Fault> {
    let key = &rule.key;
    let refuse = |reason: &str| {
        let advice = format!("write `\"experiment\": \"{key}\"` in the flag, or use another key");
        Err(state_fault("", format!("the experiment {key} {reason}: {advice}")))
    };
    let present = find_experiment(&planner.next, key);
    let fits = |present: &ExperimentDefinition| match stored {
        Stored::Named => present.agrees_with(rule),
        Stored::Other => assigns_like(present, rule) && present.state == ExperimentState::Running,
    };
    if present.as_ref().is_some_and(fits) {
        return Ok(None);
    }
    if planner.position(ObjectKind::Experiment, key).is_some() {
        return refuse("is another one in this change set");
    }
    let now = planner.time(key, "started_at");
    let start = |replaced, at| {
        let run = convert(rule, replaced, at);
        let own_homes = stored == Stored::Other && planner.is_regional(&run);
        Ok(Some(ExperimentDefinition { own_homes, ..run }))
    };
    let mut present = match present {
        Some(present) if !present.arms.is_empty() => present,
        unused => return start(unused, now),
    };
    if !present.state.is_active() {
        return refuse(&format!("exists in the state {}", present.state));
    }
    if let Some(flag) = flags_of(&planner.next, key).next() {
        return Err(disagreement(&flag.name, key));
    }
    if present.has_arms_of(rule) {
        present.take_eligibility(rule);
        return Ok(Some(ExperimentDefinition { state: ExperimentState::Running, ..present }));
    }
    if !can_restart(&present) {
        return refuse("is more than an inline one now, so its arms are fixed");
    }
    // The time of the start identifies the run.
    let earliest = TimestampMs(present.started_at.unwrap_or_default().0.saturating_add(1));
    start(Some(present), now.max(earliest))
}

/// Returns the object of an inline experiment, with the notes of the object that it replaces.
pub(crate) fn convert(
    rule: &ExperimentRule,
    replaced: Option<ExperimentDefinition>,
    started_at: TimestampMs,
) -> ExperimentDefinition {
    let ExperimentDefinition { description, owner, purpose, review_by, .. } =
        replaced.unwrap_or_else(|| ExperimentDefinition::draft(&rule.key));
    let (started_at, inline) = (Some(started_at), ExperimentDefinition::from_inline(rule));
    ExperimentDefinition { description, owner, purpose, review_by, started_at, ..inline }
}

/// Returns whether an experiment gives each unit the arm that an inline one gives it.
pub(crate) fn assigns_like(experiment: &ExperimentDefinition, rule: &ExperimentRule) -> bool {
    let weights: Vec<u32> = rule.arms.iter().map(|arm| arm.weight).collect();
    experiment.agrees_with(rule)
        && has_inline_eligibility(experiment)
        && experiment.slices.iter().all(|slice| slice.weights == weights)
}

/// Returns whether a changed inline experiment may replace a run, because no result is lost.
pub(super) fn can_restart(experiment: &ExperimentDefinition) -> bool {
    experiment.state.is_active()
        && has_inline_eligibility(experiment)
        && experiment.metric_names().is_empty()
        && experiment.segments.is_empty()
        && experiment.forced.is_empty()
}

fn has_inline_eligibility(experiment: &ExperimentDefinition) -> bool {
    let ExperimentDefinition { flow, layer, holdouts, targeting, .. } = experiment;
    flow.is_none() && layer.is_none() && holdouts.is_empty() && targeting.is_none()
}
