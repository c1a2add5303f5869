//! The check of a challenger: it must pass all that its promotion must, before any unit gets it.

use std::collections::BTreeSet;
use std::sync::Arc;

use verdict_config::definition::{RolloutAction, RolloutDefinition, RolloutState};
use verdict_config::flags::SegmentConditions;
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind};
use verdict_consensus::rollouts::{Rollout, challenger, written_state};
use verdict_consensus::{Change, Op};
use verdict_decisions::TestScorer;

use super::masks::Masks;
use crate::compile::ineffective_experiments::variables_of;
use crate::{CompileOptions, ObjectFault, Replacements, ServingState, compile, run_flow_tests};

/// Returns the faults of the rollouts among `objects` that start now. A draft may be incomplete.
pub fn check_rollouts<'a>(
    state: &ServingState,
    objects: impl IntoIterator<Item = &'a ObjectId>,
    models: &dyn TestScorer,
) -> Vec<ObjectFault> {
    let mut all = Vec::new();
    let is_rollout =
        |id: &&ObjectId| matches!(id.kind, ObjectKind::Rollout | ObjectKind::RolloutState);
    for id in objects.into_iter().filter(is_rollout) {
        let Some(rollout) = Rollout::read(&state.objects, id.name.as_str()) else { continue };
        let starts = rollout.is_waiting() || rollout.state.as_ref().is_some_and(is_started_by_hand);
        if !starts || rollout.definition.experiment.is_some() {
            continue;
        }
        let faults = check_challenger(state, &rollout.definition, models).into_iter();
        let id = ObjectId { kind: ObjectKind::Rollout, name: id.name.clone() };
        all.extend(faults.map(|fault| ObjectFault { object: id.clone(), fault }));
    }
    all
}

/// Returns whether a change starts a rollout, so that its challenger needs the check.
pub fn starts_rollout(change: &Change) -> bool {
    let written = written_state(std::slice::from_ref(change));
    (change.kind == ObjectKind::Rollout && change.op == Op::Put)
        || written.is_some_and(|(_, state)| is_started_by_hand(&state))
}

fn is_started_by_hand(state: &RolloutState) -> bool {
    state.last.action == RolloutAction::Start && !state.last.is_automatic()
}

fn check_challenger(
    base: &ServingState,
    definition: &RolloutDefinition,
    models: &dyn TestScorer,
) -> Faults {
    let replacements = match challenger(&base.objects, definition) {
        Ok(changes) => Replacements::new(changes, base.revision),
        Err(fault) => return vec![fault],
    };
    let options = CompileOptions { limits: base.limits, check: true };
    let compilation = compile(&replacements.over(base), Some(base), options);
    let mut report = compilation.report;
    report.refuse(replacements.ids());
    let segments = SegmentConditions::compile(&definition.segments, &base.flags);
    let mut faults = segments.err().unwrap_or_default();
    if let Some(overlay) = &compilation.state {
        let changed = find_changed_flows(base, overlay);
        let mut tested = overlay.clone();
        Arc::make_mut(&mut tested.flows).retain(|name, _| changed.contains(name));
        report.flow_tests = run_flow_tests(&tested, None, models);
        report.faults.extend(overlay.flipped_risks(base));
        faults.extend(check_named_flows(definition, overlay, &changed));
        faults.extend(find_ineffective_parts(definition, base, overlay));
    }
    faults.extend(report.blocking().into_iter().map(|found| locate(definition, found)));
    faults
}

/// Returns the segments, flags and masks with which the rollout would pass without a test.
fn find_ineffective_parts(
    definition: &RolloutDefinition,
    base: &ServingState,
    overlay: &ServingState,
) -> Faults {
    let mut faults = Faults::new();
    let mut refuse = |path, message| faults.push(Fault::new(Code::RolloutInvalid, path, message));
    for flag in definition.flags.keys().filter(|flag| overlay.flags.targeting_always_wins(flag)) {
        let message = format!(
            "the targeting of {flag} decides for every unit, so its default variant has no effect: \
             put the whole flag into `changes`"
        );
        refuse(format!("flags.{flag}"), message);
    }
    let Some(flow) = &definition.flow else { return faults };
    let masks = Masks::find(base, overlay, flow).describe();
    for (mask, _) in masks.into_iter().filter(|(_, is_total)| *is_total) {
        refuse("flow".to_owned(), format!("{mask}, so no decision would test it: end that first"));
    }
    let sides = [base, overlay].map(|state| state.flows.get(flow));
    let is_field = |name: &str| {
        sides.iter().flatten().any(|it| it.flow.definition().fields.contains_key(name))
    };
    for (segment, rule) in &definition.segments {
        for name in variables_of(rule).into_iter().filter(|name| !is_field(name)) {
            let message = format!("the flow {flow} has no field {name:?}: correct the name");
            refuse(format!("segments.{segment}"), message);
        }
    }
    faults
}

fn check_named_flows(
    definition: &RolloutDefinition,
    overlay: &ServingState,
    changed: &BTreeSet<&String>,
) -> Faults {
    let named: BTreeSet<&String> = definition.flow.iter().chain(&definition.other_flows).collect();
    let mut faults = Faults::new();
    let mut refuse = |path, message| faults.push(Fault::new(Code::RolloutInvalid, path, message));
    for flow in changed.difference(&named) {
        let message = format!(
            "the challenger also changes the flow {flow}: list it in `other_flows`, and it gets the \
             challenger with the promotion"
        );
        refuse("other_flows", message);
    }
    let Some(flow) = &definition.flow else { return faults };
    if !overlay.flows.contains_key(flow) {
        refuse("flow", format!("the challenger has no flow {flow}: name one that stays"));
    } else if let Some(other) = changed.first().filter(|_| !changed.contains(flow)) {
        // Both arms would be equal, so the challenger would pass without any evidence.
        refuse("flow", format!("the challenger does not change the flow {flow}: name {other}"));
    }
    faults
}

/// Moves a fault of an overlay's object to its place in the rollout.
fn locate(definition: &RolloutDefinition, ObjectFault { object, fault }: ObjectFault) -> Fault {
    let mut changes = definition.changes.iter();
    match changes.position(|it| it.kind == object.kind && it.name == object.name.as_str()) {
        Some(position) => fault.under(&format!("changes[{position}].body")),
        None => {
            let Fault { code, path, message, .. } = fault;
            Fault::new(code, "", format!("with the challenger, {object} {path}: {message}"))
        }
    }
}

/// Returns the flows that can decide differently in an overlay that was compiled from `base`.
fn find_changed_flows<'a>(
    base: &'a ServingState,
    overlay: &'a ServingState,
) -> BTreeSet<&'a String> {
    let keys = base.flags.keys().chain(overlay.flags.keys());
    let mut pending: Vec<Arc<str>> =
        keys.filter(|key| !overlay.flags.shares_flag(&base.flags, key)).map(Arc::from).collect();
    let mut flags = BTreeSet::new();
    while let Some(key) = pending.pop() {
        if flags.insert(Arc::clone(&key)) {
            pending.extend(overlay.flags.flags_requiring(&key));
        }
    }
    // Every flow is compiled from all models, so only those count that it calls.
    let parts = |state: &ServingState, name: &str| {
        let sources = state.flows.get(name)?.sources.iter();
        let own = sources.filter(|it| !matches!(it.id.kind, ObjectKind::Model | ObjectKind::Alias));
        Some((own.map(|object| object.hash).collect::<Vec<_>>(), state.called_models(name)))
    };
    let changed = base.flows.iter().chain(overlay.flows.iter()).filter(|(name, served)| {
        parts(base, name) != parts(overlay, name)
            || served.flow.flag_keys().iter().any(|key| flags.contains(key))
    });
    changed.map(|(name, _)| name).collect()
}
