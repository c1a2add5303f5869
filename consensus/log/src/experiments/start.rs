//! The checks of a start: metrics, collisions with other experiments, and limits.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;
use verdict_config::definition::{ExperimentDefinition, ExperimentPolicy, ExperimentState};
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind};

use super::{Replaced, flags_of, read_experiment, read_policy};
use crate::catalogue::Catalogue;

/// The catalogue after a change set, read once for all experiments in it.
pub(super) struct StartCheck<'a> {
    next: &'a Catalogue,
    replaced: Replaced<'a>,
    policy: ExperimentPolicy,
    /// Running and paused experiments. A paused one keeps its units.
    active: Vec<ExperimentDefinition>,
    flows: BTreeMap<&'a str, Json>,
}

impl<'a> StartCheck<'a> {
    pub fn new(next: &'a Catalogue, replaced: Replaced<'a>) -> Self {
        let all = next.of_kind(ObjectKind::Experiment).map(|object| read_experiment(object));
        let active = all.filter(|experiment| experiment.state.is_active()).collect();
        let flows = next.of_kind(ObjectKind::Flow);
        let flows = flows.map(|flow| (flow.id.name.as_str(), flow.json().unwrap_or_default()));
        Self { next, replaced, policy: read_policy(next), active, flows: flows.collect() }
    }

    /// Returns the faults of one put. A pause, a stop and a lower allocation always pass.
    pub fn check(
        &self,
        before: Option<&ExperimentDefinition>,
        after: &ExperimentDefinition,
    ) -> Faults {
        let mut faults = Faults::new();
        let has_same_reach = before.is_some_and(|before| {
            before.state.is_active()
                && (before.started_at, &before.regions) == (after.started_at, &after.regions)
                && (before.from, before.until) == (after.from, after.until)
        });
        if after.state.is_active() && !has_same_reach {
            faults.extend(self.check_collisions(after));
        }
        if self.replaced.is_rollback {
            return faults;
        }
        let was_draft = before.is_some_and(|it| it.started_at.is_none() && !it.arms.is_empty());
        let starts = after.state == ExperimentState::Running
            && before.is_none_or(|it| it.state != after.state);
        if starts && was_draft && after.metrics.is_empty() {
            let message = "the experiment would measure nothing: name its primary metric";
            faults.push(Fault::new(Code::ExperimentInvalid, "metrics", message));
        }
        faults.extend(self.check_sizes(before.filter(|before| before.started_at.is_some()), after));
        if starts {
            faults.extend(self.check_running(after));
        }
        faults
    }

    /// Returns the fault of a flag that begins to name a started experiment. The experiment then
    /// reaches the flows of this flag.
    pub fn check_attached(&self, key: &str) -> Option<Fault> {
        let experiment = self.active.iter().find(|active| active.experiment == key)?;
        let fault = self.check_collisions(experiment).or_else(|| self.check_running(experiment))?;
        Some(Fault::new(fault.code, "experiment", fault.message))
    }

    fn check_collisions(&self, experiment: &ExperimentDefinition) -> Option<Fault> {
        let mut others =
            self.active.iter().filter(|other| other.experiment != experiment.experiment);
        others.find_map(|other| self.find_collision(experiment, other))
    }

    fn check_sizes(
        &self,
        started: Option<&ExperimentDefinition>,
        after: &ExperimentDefinition,
    ) -> Faults {
        let sizes =
            |it: &ExperimentDefinition| [it.arms.len(), it.metric_names().len(), it.segments.len()];
        let ExperimentPolicy { arms_max, metrics_max, segments_max, .. } = self.policy;
        let limits = [("arms", arms_max), ("metrics", metrics_max), ("segments", segments_max)];
        let counts = sizes(after).into_iter().zip(started.map(sizes).unwrap_or_default());
        let exceeded =
            limits.into_iter().zip(counts).filter_map(|((key, most), (count, before))| {
                let setting = format!("{key}_max");
                (count > most.max(before))
                    .then(|| limit_fault(key, &format!("{count} {key}"), &setting, most))
            });
        exceeded.collect()
    }

    fn check_running(&self, experiment: &ExperimentDefinition) -> Option<Fault> {
        let running = || self.active.iter().filter(|it| it.state == ExperimentState::Running);
        let (count, most) = (running().count(), self.policy.running_max);
        if count > most {
            return Some(limit_fault(
                "state",
                &format!("{count} running experiments"),
                "running_max",
                most,
            ));
        }
        let most = self.policy.running_per_flow_max;
        self.flows_of(experiment).into_iter().find_map(|flow| {
            let count = running().filter(|other| self.flows_of(other).contains(flow)).count();
            let what = format!("{count} running experiments in the flow {flow}");
            (count > most).then(|| limit_fault("state", &what, "running_per_flow_max", most))
        })
    }

    /// Returns the experiment's own flow, and those in which one of its flags selects a model or
    /// switches a stage.
    fn flows_of<'b>(&'b self, experiment: &'b ExperimentDefinition) -> BTreeSet<&'b str> {
        let mut flows: BTreeSet<&str> = experiment.flow.as_deref().into_iter().collect();
        for flag in flags_of(self.next, &experiment.experiment) {
            let users = self.next.referrers_of(flag).filter(|id| id.kind == ObjectKind::Flow);
            flows.extend(users.map(|id| id.name.as_str()));
            let switched = self.flows.iter().filter(|(_, flow)| has_switch(flow, flag));
            flows.extend(switched.map(|(name, _)| *name));
        }
        flows
    }

    fn find_collision(
        &self,
        own: &ExperimentDefinition,
        other: &ExperimentDefinition,
    ) -> Option<Fault> {
        let key = &other.experiment;
        let collision =
            |path, message: String| Some(Fault::new(Code::ExperimentCollision, path, message));
        if !can_meet(own, other) {
            return None;
        }
        if let (Some(left), Some(right)) = (&own.layer, &other.layer)
            && left.name == right.name
        {
            if left.from < right.until && right.from < left.until {
                let [from, until] =
                    [right.from, right.until].map(|it| f64::from(it.positions()) / 1e3);
                return collision(
                    "layer",
                    format!("{key} has {from} to {until} of this layer: take a free range"),
                );
            }
            let message = format!("{key} has another `unit`, so the layer cannot separate the two");
            return if self.has_same_unit(own, other) { None } else { collision("unit", message) };
        }
        let treated = self.treated_parts(other);
        let (flow, part) =
            self.treated_parts(own).into_iter().find(|part| treated.contains(part))?;
        let message = format!(
            "{key} also sets {part} of the flow {flow} for the same units: put both into separate \
             ranges of one layer, or stop it"
        );
        collision("arms", message)
    }

    /// Returns whether two experiments hash the same text. Without `unit` that is the unit of the
    /// request, which comes from the flow's field by default.
    fn has_same_unit(&self, left: &ExperimentDefinition, right: &ExperimentDefinition) -> bool {
        let defaults_to = |experiment: &ExperimentDefinition, field: &str| {
            let flow = experiment.flow.as_deref().and_then(|name| self.flows.get(name));
            flow.is_some_and(|flow| flow["unit"] == field)
        };
        match (&left.unit, &right.unit) {
            (Some(field), None) => defaults_to(right, field),
            (None, Some(field)) => defaults_to(left, field),
            (left, right) => left == right,
        }
    }

    /// Returns the flows and their parts that the arms set, directly or through a flag.
    fn treated_parts<'b>(
        &'b self,
        experiment: &'b ExperimentDefinition,
    ) -> BTreeSet<(&'b str, String)> {
        let mut parts = BTreeSet::new();
        for arm in &experiment.arms {
            let Some(flow) = experiment.flow.as_deref() else { break };
            parts.extend(arm.models.keys().map(|key| (flow, format!("the model {key}"))));
            let copies = arm.rules.values().map(String::as_str);
            let rule_sets = arm.rule_sets().map(|edit| edit.rule_set).chain(copies);
            parts.extend(rule_sets.map(|name| (flow, format!("the rule set {name}"))));
            parts.extend(arm.levels.map(|_| (flow, "the levels".to_owned())));
        }
        for flag in flags_of(self.next, &experiment.experiment) {
            for (name, flow) in &self.flows {
                let risks = flow["models"].as_object().into_iter().flatten();
                let risks = risks.map(|(key, stage)| (key.as_str(), stage));
                let stages = risks.chain([("classify", &flow["classify"])]);
                let selected =
                    stages.filter(|(_, stage)| stage["model"]["flag"] == flag.name.as_str());
                parts.extend(selected.map(|(key, _)| (*name, format!("the model {key}"))));
            }
        }
        parts
    }
}

fn has_switch(flow: &Json, flag: &ObjectId) -> bool {
    flow["switches"]
        .as_object()
        .is_some_and(|all| all.values().any(|key| key == flag.name.as_str()))
}

/// Returns whether one request can be in the regions and the periods of both experiments.
fn can_meet(left: &ExperimentDefinition, right: &ExperimentDefinition) -> bool {
    let precedes = |first: &ExperimentDefinition, second: &ExperimentDefinition| {
        first.until.zip(second.from).is_some_and(|(end, start)| end <= start)
    };
    let share_region = left.regions.is_empty()
        || right.regions.is_empty()
        || left.regions.iter().any(|region| right.regions.contains(region));
    share_region && !precedes(left, right) && !precedes(right, left)
}

fn limit_fault(path: &str, what: &str, setting: &str, most: usize) -> Fault {
    let message = format!(
        "there would be {what}, and the limit is {most}: use fewer, or raise `{setting}` in \
         setting/experiments"
    );
    Fault::new(Code::ExperimentLimit, path, message)
}
