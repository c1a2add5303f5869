//! The start of a run, and the conditions that the put of a rollout must already meet.

use std::collections::BTreeSet;

use verdict_config::catalogue::are_equivalent;
use verdict_config::definition::{
    ExperimentDefinition, ExperimentState, LabelDefinition, Measure, RolloutAction,
    RolloutDefinition, RolloutState, Transition,
};
use verdict_config::kinds::Kind;
use verdict_config::time::DurationMs;
use verdict_config::{Fault, FromText, ObjectKind, TimestampMs};

use super::bases::{base_id, hash_of_base};
use super::challenger::{edits_of, identity, named_models};
use super::edits::Edits;
use super::{
    Rollout, find, invalid, read_all, read_automation, require_rollout, revision_of, state_fault,
};
use crate::catalogue::Catalogue;
use crate::command::Change;
use crate::digest::PartsHasher;

/// The most live rollouts. Each node compiles a second serving state for each.
const LIVE_MAX: usize = 32;
/// The most models that a state watches.
const MODELS_MAX: usize = 16;

/// Returns the first state of a rollout that waits. If the rollout cannot start, the state is `failed`
/// with the reason, so that the controller tries only once.
///
/// # Errors
/// The rollout does not wait.
pub fn begin(catalogue: &Catalogue, key: &str, now: TimestampMs) -> Result<RolloutState, Fault> {
    let rollout = require_rollout(catalogue, key)?;
    if !rollout.is_waiting() {
        return Err(state_fault(format!("{key} has not started: use `start` first")));
    }
    let definition = &rollout.definition;
    let started = start(catalogue, &rollout, now);
    let started = started.and_then(|it| check_not_withdrawn(catalogue, definition).map(|()| it));
    started.or_else(|fault| {
        let reason: String = fault.message.chars().take(512).collect();
        let failure = Transition::automatic(RolloutAction::Fail, reason, now);
        first_state(catalogue, &rollout, now).after(definition, failure)
    })
}

fn first_state(catalogue: &Catalogue, rollout: &Rollout, now: TimestampMs) -> RolloutState {
    let definition = &rollout.definition;
    let mut hasher = PartsHasher::new("verdict rollout run 1");
    hasher.part(definition.rollout.as_bytes()).number(rollout.state_revision);
    hasher.part(&now.0.to_le_bytes());
    let bits = hasher.finish().0.iter().take(8).fold(0, |bits, byte| bits << 8 | u64::from(*byte));
    let known = rollout.state.as_ref().map(|state| state.author.clone());
    let author = known.filter(|it| !it.is_empty()).or_else(|| find_author(catalogue, definition));
    // Every reader of JSON keeps 53 bits.
    RolloutState::begin(definition, bits >> 11, &author.unwrap_or_default(), now)
}

/// Returns the first state of a run, or the reason why the rollout cannot start.
pub(super) fn start(
    catalogue: &Catalogue,
    rollout: &Rollout,
    now: TimestampMs,
) -> Result<RolloutState, Fault> {
    let (objects, definition) = (&catalogue.objects, &rollout.definition);
    // An older program may have stored the value unchecked.
    definition.validate(&definition.rollout).into_iter().next().map_or(Ok(()), Err)?;
    check_start(catalogue, definition, |other| other.live_state().is_some())?;
    let mut state = first_state(catalogue, rollout, now);
    state.is_paced = definition.flow.is_some() && definition.experiment.is_none();
    if state.author.is_empty() && definition.steps.iter().any(|step| step.approval.is_some()) {
        let message = "approvals need the author, whom the history no longer names: delete the \
                       rollout, and put it again";
        return Err(state_fault(message));
    }
    let (champion, challenger) = (Edits::new(objects), edits_of(objects, definition)?);
    let models = &named_models(&champion, definition) ^ &named_models(&challenger, definition);
    let models = models.iter().take(MODELS_MAX).map(|name| (ObjectKind::Model, name.as_str()));
    for (kind, name) in definition.targets().into_iter().chain(models) {
        let id = base_id(definition, &state, kind, name);
        state.bases.insert(id.clone(), hash_of_base(objects, &id));
    }
    state.challenger_hash = identity(&challenger, definition);
    Ok(with_facts(state, &champion, &challenger, definition))
}

/// Checks the parts of a rollout that do not depend on its challenger's value.
///
/// # Errors
/// A step expires before its labels are mature, or the promotion reaches a flow that is not listed.
pub fn check_plan(catalogue: &Catalogue, rollout: &RolloutDefinition) -> Result<(), Fault> {
    let champion = Edits::new(&catalogue.objects);
    check_flows(catalogue, rollout)?;
    check_labels(&champion, &champion, rollout)
}

/// Checks that the whole values in `changes` would undo nothing that somebody has published since.
pub(super) fn check_current(catalogue: &Catalogue, key: &str) -> Result<(), Fault> {
    let objects = &catalogue.objects;
    let rollout = require_rollout(catalogue, key)?;
    let written = revision_of(objects, ObjectKind::Rollout, key);
    for change in &rollout.definition.changes {
        let id = format!("{}/{}", change.kind, change.name);
        let is_changed = match rollout.state.as_ref().and_then(|state| state.bases.get(&id)) {
            Some(base) => hash_of_base(objects, &id) != *base,
            None => revision_of(objects, change.kind, &change.name) > written,
        };
        if is_changed {
            return Err(state_fault(format!(
                "{id} has changed since this rollout was written, and it would undo that: make a \
                 new rollout from the present value"
            )));
        }
    }
    Ok(())
}

/// Returns who gave a rollout its meaning. An edit of a note does not change the author.
fn find_author(catalogue: &Catalogue, definition: &RolloutDefinition) -> Option<String> {
    let object = find(&catalogue.objects, ObjectKind::Rollout, &definition.rollout)?;
    let hash = definition.hash();
    let entries: Vec<_> = catalogue.history.of_object_after(&object.id, 0).collect();
    for entry in entries.into_iter().rev() {
        let before = match &entry.before {
            Some(it) => RolloutDefinition::from_text(it.body.as_deref()?).ok(),
            None => None,
        };
        if before.is_none_or(|before| before.hash() != hash) {
            return Some(entry.head.author.name.clone());
        }
    }
    None
}

fn label_of(champion: &Edits<'_>, rollout: &RolloutDefinition) -> Option<LabelDefinition> {
    let flow = champion.get(ObjectKind::Flow, rollout.flow.as_ref()?);
    serde_json::from_value(champion.get(ObjectKind::Label, flow["label"].as_str()?)).ok()
}

/// Returns the time after a decision of the rollout's flow at which its label is mature.
#[must_use]
pub fn label_delay(catalogue: &Catalogue, rollout: &RolloutDefinition) -> DurationMs {
    let label = label_of(&Edits::new(&catalogue.objects), rollout);
    label.map(|label| label.mature_after).unwrap_or_default()
}

/// Adds the facts on which the default guardrails depend.
fn with_facts(
    state: RolloutState,
    champion: &Edits<'_>,
    challenger: &Edits<'_>,
    rollout: &RolloutDefinition,
) -> RolloutState {
    let [old, new] = [champion, challenger].map(|side| named_models(side, rollout));

    // A flow in shadow mode stops no fraud, so going live cannot miss more, and waits for no label.
    let is_shadow = |side: &Edits<'_>| {
        rollout
            .flow
            .as_ref()
            .is_some_and(|flow| side.get(ObjectKind::Flow, flow)["mode"] == "shadow")
    };
    let goes_live = is_shadow(champion) && !is_shadow(challenger);

    RolloutState {
        has_label: label_of(champion, rollout).is_some() && !goes_live,
        swaps_model: !old.is_subset(&new) && !new.is_subset(&old),
        adds_guardrails: true,
        ..state
    }
}

/// Checks that guardrails can get their labels before the first step that waits for them expires.
fn check_labels(
    champion: &Edits<'_>,
    challenger: &Edits<'_>,
    rollout: &RolloutDefinition,
) -> Result<(), Fault> {
    let labelled =
        [Measure::Brier, Measure::Misclassification, Measure::MissedRate, Measure::FalseAlarmRate];
    let guardrails =
        rollout.guardrails(&with_facts(RolloutState::default(), champion, challenger, rollout));
    let Some(position) = guardrails.iter().position(|it| labelled.contains(&it.measure)) else {
        return Ok(());
    };
    let Some(label) = label_of(champion, rollout) else {
        let message = "this measure needs labels: name a `label` in the flow first";
        return Err(invalid(&format!("guardrails[{position}].measure"), message));
    };
    let steps = rollout.steps();
    let waiting = steps.iter().find(|step| !step.shadow).or(steps.last());
    if let Some(step) = waiting.filter(|step| step.expiry(label.mature_after) <= label.mature_after)
    {
        let message = format!(
            "a step expires after {}, but its labels take {}: raise `duration_max`, or name \
             the measures that need labels in `without_guardrails`",
            step.duration_max, label.mature_after
        );
        return Err(invalid("steps", message));
    }
    Ok(())
}

pub(super) fn check_not_withdrawn(
    catalogue: &Catalogue,
    rollout: &RolloutDefinition,
) -> Result<(), Fault> {
    let hash = identity(&edits_of(&catalogue.objects, rollout)?, rollout);
    if read_automation(catalogue).account.withdrawn.contains(&hash) {
        let message = "this challenger was withdrawn before: to try it again, put the rollout with \
                       `draft: true` and use `start`";
        return Err(state_fault(message));
    }
    Ok(())
}

/// Checks that a rollout can start beside those that `is_rival` selects.
pub(super) fn check_start(
    catalogue: &Catalogue,
    rollout: &RolloutDefinition,
    is_rival: fn(&Rollout) -> bool,
) -> Result<(), Fault> {
    let champion = Edits::new(&catalogue.objects);
    let challenger = edits_of(&catalogue.objects, rollout)?;
    for change in &challenger.changes {
        crate::lists::check_challenger(catalogue, change)?;
    }
    if let Some(flow) = &rollout.flow {
        champion.require(ObjectKind::Flow, flow, "flow")?;
        challenger.require(ObjectKind::Flow, flow, "flow")?;
    }
    let is_same = |change: &Change| {
        let [old, new] = [&champion, &challenger].map(|side| side.get(change.kind, &change.name));
        change.object().is_ok_and(|id| are_equivalent(&id, &old, &new))
    };
    if let Some(key) = &rollout.experiment {
        check_ramp(&champion, rollout, key)?;
    } else if challenger.changes.iter().all(is_same) {
        return Err(invalid("", "the challenger equals the champion: change at least one object"));
    } else {
        check_flows(catalogue, rollout)?;
    }
    check_labels(&champion, &challenger, rollout)?;
    check_leads_away(&champion, &challenger, rollout)?;
    let mut way_back = champion;
    way_back.fall_back(rollout)?;
    for (name, variant) in &rollout.rollback.flags {
        way_back.turn_flag(name, variant, &format!("rollback.flags.{name}"))?;
    }
    for key in &rollout.rollback.stop_experiments {
        way_back.require(ObjectKind::Experiment, key, "rollback.stop_experiments")?;
    }
    check_rivals(catalogue, rollout, is_rival)
}

/// Checks that the rollback, which passes no test and no approval, does not ship the challenger.
fn check_leads_away(
    champion: &Edits<'_>,
    challenger: &Edits<'_>,
    rollout: &RolloutDefinition,
) -> Result<(), Fault> {
    let message = "a rollback would bring the challenger to all units: name something else";
    if let Some(fallback) = &rollout.rollback.fallback {
        let content = |side: &Edits<'_>, name: &str| {
            side.get(ObjectKind::Model, name)["content_hash"].clone()
        };
        let fallback = content(champion, fallback);
        let serves = |side: &Edits<'_>| {
            let own = rollout.changes.iter().filter(|change| change.kind == ObjectKind::Model);
            let names = named_models(side, rollout);
            names.iter().chain(own.map(|it| &it.name)).any(|name| content(side, name) == fallback)
        };
        if !fallback.is_null() && serves(challenger) && !serves(champion) {
            return Err(invalid("rollback.fallback", message));
        }
    }
    for (name, variant) in &rollout.rollback.flags {
        let serves =
            |side: &Edits<'_>| side.get(ObjectKind::Flag, name)["defaultVariant"] == **variant;
        if serves(challenger) && !serves(champion) {
            return Err(invalid(&format!("rollback.flags.{name}"), message));
        }
    }
    Ok(())
}

fn check_ramp(champion: &Edits<'_>, rollout: &RolloutDefinition, key: &str) -> Result<(), Fault> {
    let value = champion.require(ObjectKind::Experiment, key, "experiment")?.into();
    let (experiment, _) = ExperimentDefinition::from_stored(key, &value);
    let problem = if experiment.state != ExperimentState::Running {
        "is not running: start it first"
    } else if experiment.automatic.is_some() {
        "raises its allocation by itself: remove its `automatic`"
    } else if rollout.steps().iter().any(|step| step.share < experiment.allocation) {
        "has a higher allocation than the first step: lower it, or raise the step"
    } else {
        return Ok(());
    };
    Err(invalid("experiment", format!("experiment/{key} {problem}")))
}

/// Checks that the promotion reaches no flow by surprise.
fn check_flows(catalogue: &Catalogue, rollout: &RolloutDefinition) -> Result<(), Fault> {
    let targets = rollout.targets().into_iter();
    let mut waiting: Vec<_> = targets
        .filter_map(|(kind, name)| Some(&find(&catalogue.objects, kind, name)?.id))
        .collect();
    let mut seen = BTreeSet::new();
    while let Some(id) = waiting.pop() {
        if id.kind != ObjectKind::Flow {
            waiting.extend(catalogue.referrers_of(id).filter(|user| seen.insert(*user)));
        } else if !flows(rollout).any(|flow| flow == id.name.as_str()) {
            let message = format!(
                "the promotion also changes {id}, which no guardrail watches: list that flow here \
                 to confirm it"
            );
            return Err(invalid("other_flows", message));
        }
    }
    Ok(())
}

fn flows(rollout: &RolloutDefinition) -> impl Iterator<Item = &str> {
    rollout.flow.iter().chain(&rollout.other_flows).map(String::as_str)
}

fn claims(rollout: &RolloutDefinition) -> BTreeSet<(ObjectKind, &str)> {
    flows(rollout).map(|flow| (ObjectKind::Flow, flow)).chain(rollout.targets()).collect()
}

pub(super) fn check_rivals(
    catalogue: &Catalogue,
    rollout: &RolloutDefinition,
    is_rival: fn(&Rollout) -> bool,
) -> Result<(), Fault> {
    let others = read_all(catalogue).filter(|other| other.definition.rollout != rollout.rollout);
    let yields = |other: &Rollout| other.state.as_ref().is_some_and(RolloutState::yields);
    let rivals: Vec<_> = others.filter(|other| is_rival(other) && !yields(other)).collect();
    let own = claims(rollout);
    for rival in &rivals {
        if let Some((kind, name)) = claims(&rival.definition).intersection(&own).next() {
            let key = &rival.definition.rollout;
            return Err(state_fault(format!(
                "the rollout {key} is live for {kind}/{name}: wait for its end, or end it with \
                 `abort` or `force`"
            )));
        }
    }
    if rivals.len() >= LIVE_MAX {
        return Err(state_fault(format!("{LIVE_MAX} rollouts are live: wait until one has ended")));
    }
    Ok(())
}
