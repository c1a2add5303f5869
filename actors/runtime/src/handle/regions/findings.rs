//! The regions of a change: those that it concerns, and findings about those that it names.

use std::collections::BTreeSet;

use verdict_compiler::ObjectFinding;
use verdict_config::definition::{ExperimentDefinition, ExperimentState};
use verdict_config::{ObjectId, ObjectKind, ObjectName};

use crate::placement::{Placement, is_within};
use crate::serving::ServingState;

/// Returns the regions of the flows that a change alters or whose models it activates. The result is
/// empty, which means all regions, if there is no such flow or if no flow calls one of the models.
pub fn concerned_regions(
    next: &ServingState,
    before: &ServingState,
    models: &[String],
) -> Vec<String> {
    let mut regions: BTreeSet<&String> = BTreeSet::new();
    let mut uncalled: Vec<&String> = models.iter().collect();
    for (name, served) in next.flows.iter() {
        let calls = |hash: &String| served.flow.calls_model(hash, &next.flags);
        if models.iter().any(calls) || before.flows.get(name).is_none_or(|it| it.key != served.key)
        {
            let own = &served.flow.definition().regions;
            if own.is_empty() {
                return Vec::new();
            }
            regions.extend(own);
            uncalled.retain(|hash| !calls(hash));
        }
    }
    if uncalled.is_empty() { regions.into_iter().cloned().collect() } else { Vec::new() }
}

/// Returns the findings about the regions of changed flows and experiments.
pub fn region_findings(
    state: &ServingState,
    placement: &Placement,
    changed: &[ObjectId],
) -> Vec<ObjectFinding> {
    let mut findings = Vec::new();
    for id in changed {
        let name = id.name.as_str();
        let design = state.experiments.designs.get(name);
        let messages: Vec<String> = match (id.kind, design) {
            (ObjectKind::Flow, _) => {
                let regions = state.regions_of_flow(name).unwrap_or_default();
                let withheld = withheld_exposures(state, |flow, _| flow == name);
                unknown_regions(regions, placement).chain(withheld).collect()
            }
            (ObjectKind::Experiment, Some(design)) if !design.experiment.state.has_ended() => {
                let withheld = withheld_exposures(state, |_, key| key == name);
                let unknown = unknown_regions(&design.experiment.regions, placement);
                unknown.chain(shared_rows(&design.experiment)).chain(withheld).collect()
            }
            _ => continue,
        };
        let finding =
            |message| ObjectFinding::new(id.clone(), "regions", "regions".into(), message);
        findings.extend(messages.into_iter().map(finding));
    }
    findings
}

fn unknown_regions<'a>(
    regions: &'a [String],
    placement: &'a Placement,
) -> impl Iterator<Item = String> + 'a {
    let known = Vec::from_iter(placement.regions());
    let listed = known.join(", ");
    let unknown =
        regions.iter().filter(move |it| !known.is_empty() && !known.contains(&it.as_str()));
    unknown.map(move |region| {
        format!(
            "no member is in the region {region}, so nothing is served there: correct the name, or \
             add a node (the members are in {listed})"
        )
    })
}

fn shared_rows(experiment: &ExperimentDefinition) -> Option<String> {
    let is_shared = experiment.state != ExperimentState::Draft && !experiment.own_homes;
    (is_shared && !experiment.regions.is_empty()).then(|| {
        "the regions limit who takes part, but all members may hold the rows: only a new experiment \
         keeps them in its regions"
            .to_owned()
    })
}

/// Describes each limited flow that reads a flag whose experiment has homes in other regions.
fn withheld_exposures(state: &ServingState, is_wanted: impl Fn(&str, &str) -> bool) -> Vec<String> {
    let experiment_of = |flag: &str| {
        let kind = ObjectKind::Flag;
        let id = ObjectId { kind, name: ObjectName::new(kind, flag).ok()? };
        let value = state.objects.get(&id)?.json().ok()?;
        Some(&state.experiments.designs.get(value["experiment"].as_str()?)?.experiment)
    };
    let mut messages = Vec::new();
    for (flow, served) in state.flows.iter() {
        let allowed = &served.flow.definition().regions;
        let flags = served.flow.flag_keys().iter().filter(|_| !allowed.is_empty());
        for experiment in flags.filter_map(|flag| experiment_of(flag)) {
            let is_apart = experiment.own_homes || experiment.state == ExperimentState::Draft;
            let stays = is_apart && is_within(&state.regions_of_experiment(experiment), allowed);
            let key = &experiment.experiment;
            if !stays && !experiment.state.has_ended() && is_wanted(flow, key) {
                messages.push(format!(
                    "the experiment {key} does not count decisions of the flow {flow}, whose data \
                     stays in [{}]: start an experiment within these regions",
                    allowed.join(", ")
                ));
            }
        }
    }
    messages
}
