//! The plan of a request: the change set that does what a person asked for.
//!
//! A plan depends on the request, the catalogue and the time only. So the leader can repeat it to
//! check a signed request, and any node can repeat it to recognise a retry.

use std::sync::Arc;

use serde_json::Value as Json;
use verdict_config::definition::{ExperimentDefinition, ExperimentState, Holdout};
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind, TimestampMs};

use super::rules::check_successor;
use super::{
    find, find_experiment, inline, read_flag, read_policy, rule_sets, ship, state_fault,
    under_change,
};
use crate::catalogue::{Catalogue, Object, reference_index};
use crate::command::{Change, ChangeSet};
use crate::error::ChangeRejected;
use crate::learning::{self, LearningChange};
use crate::lists;
use crate::regions::regions_of_experiment;
use crate::rollouts::{RolloutChange, plan_deletions, written_state};

/// A request to change the catalogue, as a person sent it.
#[derive(Debug, Clone)]
pub enum Intent {
    /// Puts and deletes.
    Changes(ChangeSet),
    /// A verb of an experiment.
    State(StateChange),
    /// A verb of a rollout.
    Rollout(Box<RolloutChange>),
    /// A verb of a learning job, or a validation.
    Learning(Box<LearningChange>),
}

/// A request to bring an experiment into another state.
#[derive(Debug, Clone)]
pub struct StateChange {
    /// Identifies retries.
    pub request_id: String,
    /// The reason, for the audit.
    pub why: String,
    /// The experiment.
    pub key: String,
    /// The next state.
    pub state: ExperimentState,
    /// The arm to ship.
    pub arm: Option<String>,
    /// Whether the shipped arm may reach units outside the experiment's targeting and regions.
    pub everyone: bool,
}

/// The source of the times that a plan writes.
#[derive(Debug, Clone, Copy)]
pub enum PlanTime<'a> {
    /// The clock, for a new plan.
    Now(TimestampMs),
    /// The changes of an earlier plan, in order to repeat it.
    Of(&'a [Change]),
}

impl Intent {
    /// Returns whether the plan can be anything else than the request itself. If so, it must be made
    /// on the committed catalogue.
    #[must_use]
    pub fn needs_plan(&self, catalogue: &Catalogue) -> bool {
        let Self::Changes(set) = self else { return true };
        set.changes.iter().any(|change| {
            let text = change.body.as_deref().unwrap_or_default();
            change.kind == ObjectKind::Experiment
                || (change.kind == ObjectKind::Rollout && text.is_empty())
                || (change.kind == ObjectKind::Flag && !read_flag(text)["experiment"].is_null())
                || learning::versions::needs_number(change)
                || lists::needs_plan(catalogue, set, change)
        })
    }

    /// Returns the change set of the request. Changes keep their positions, and further ones follow.
    /// Each value that comes from a stored object expects that object's revision.
    ///
    /// # Errors
    /// [`ChangeRejected::Invalid`]; [`ChangeRejected::RequestIdConflict`] if another request had the
    /// id; [`ChangeRejected::NotRetained`] for a retry that is older than the history.
    pub fn plan(
        &self,
        catalogue: &Catalogue,
        time: PlanTime<'_>,
    ) -> Result<ChangeSet, ChangeRejected> {
        let request_id = match self {
            Self::Changes(set) => {
                let set = set.clone().with_large_values_as_blobs().normalised();
                let set = set.map_err(ChangeRejected::Invalid)?;
                if !self.needs_plan(catalogue) || catalogue.is_repeat(&set) {
                    return Ok(without_blobs(set));
                }
                set.request_id
            }
            Self::State(change) => change.request_id.clone(),
            Self::Rollout(change) => {
                let at = match time {
                    PlanTime::Now(now) => Some(now.max(catalogue.at())),
                    PlanTime::Of(changes) => written_state(changes).map(|(_, it)| it.last.at),
                };
                return change.plan(catalogue, at.unwrap_or_default());
            }
            Self::Learning(change) => {
                let at = match time {
                    PlanTime::Now(now) => Some(now.max(catalogue.at())),
                    PlanTime::Of(changes) => learning::written_verb(changes).map(|it| it.at),
                };
                return change.plan(catalogue, at.unwrap_or_default());
            }
        };
        let Some(revision) = catalogue.revision_of_request(&request_id) else {
            return self.plan_on(catalogue, catalogue, time).map_err(ChangeRejected::Invalid);
        };
        // A retry gets the first plan again. A new plan would start from that plan's result.
        let base = catalogue.at_revision(catalogue.revision_before(revision))?;
        let done = catalogue.changes_of_request(&request_id);
        let repeated = self.plan_on(&base, catalogue, PlanTime::Of(&done)).ok();
        let repeated = repeated.filter(|set| catalogue.is_repeat(set));
        repeated.ok_or(ChangeRejected::RequestIdConflict { request_id, revision })
    }

    fn plan_on(
        &self,
        base: &Catalogue,
        latest: &Catalogue,
        time: PlanTime<'_>,
    ) -> Result<ChangeSet, Faults> {
        let (set, everyone) = match self {
            Self::Changes(set) => (set.clone(), false),
            Self::State(change) => (change.to_put(base).map_err(|it| vec![it])?, change.everyone),
            // `plan` has returned for these. The empty set is an error below.
            Self::Rollout(_) | Self::Learning(_) => (ChangeSet::default(), false),
        };
        let mut set = without_blobs(set.with_large_values_as_blobs().normalised()?);
        for change in &mut set.changes {
            learning::versions::assign_numbers(base, latest, change);
        }
        lists::keep_facts(base, latest, &mut set);
        set.changes.extend(plan_deletions(base, &set.changes));
        let mut planner =
            Planner { base, latest, next: base.clone(), set, time, faults: Faults::new() };
        for change in &planner.set.changes {
            apply_unchecked(&mut planner.next, change);
        }
        for position in 0..planner.set.changes.len() {
            let faults = planner.complete_put(position, everyone).err().into_iter().flatten();
            planner.faults.extend(faults.map(|fault| under_change(position, fault)));
        }
        inline::convert_all(&mut planner);
        if planner.faults.is_empty() { Ok(planner.set) } else { Err(planner.faults) }
    }
}

/// Removes the marks of large values, because a plan can change these values.
fn without_blobs(mut set: ChangeSet) -> ChangeSet {
    set.changes.iter_mut().for_each(|change| change.blob = None);
    set
}

impl StateChange {
    /// Returns the put that means the same.
    fn to_put(&self, catalogue: &Catalogue) -> Result<ChangeSet, Fault> {
        let (key, state, arm) = (self.key.as_str(), self.state, self.arm.as_deref());
        let mut experiment = find_experiment(catalogue, key).ok_or_else(|| {
            Fault::new(Code::ObjectNotFound, "key", format!("there is no experiment {key:?}"))
        })?;
        check_successor(&experiment, state)?;
        if state == ExperimentState::Shipped {
            let Some(arm) = arm.and_then(|arm| experiment.arm(arm)) else {
                let names: Vec<_> = experiment.arms.iter().map(|arm| arm.name.as_str()).collect();
                let message = format!("name the arm to ship: one of {}", names.join(", "));
                return Err(Fault::new(Code::ExperimentInvalid, "arm", message));
            };
            experiment.shipped_arm = Some(arm.name.clone());
        } else if arm.is_some() || self.everyone {
            let message = "only `ship` takes `arm` and `everyone`: remove them";
            return Err(Fault::new(Code::UnknownKey, "arm", message));
        }
        experiment.state = state;
        let put = Change::put(ObjectKind::Experiment, key, experiment.to_json().to_string());
        Ok(ChangeSet::new(&self.request_id, &self.why, vec![put]))
    }
}

/// A plan in the making.
pub(super) struct Planner<'a> {
    /// The catalogue before the request.
    pub base: &'a Catalogue,
    /// The catalogue with the history, which `base` lacks in a retry.
    latest: &'a Catalogue,
    /// The objects after the changes that are planned so far.
    pub next: Catalogue,
    pub set: ChangeSet,
    pub faults: Faults,
    time: PlanTime<'a>,
}

impl Planner<'_> {
    /// Returns the time for a member of an experiment.
    pub fn time(&self, key: &str, member: &str) -> TimestampMs {
        let changes = match self.time {
            PlanTime::Now(now) => return now.max(self.base.at()),
            PlanTime::Of(changes) => changes,
        };
        let put = changes.iter().find(|it| it.kind == ObjectKind::Experiment && it.name == key);
        let value = put.and_then(|put| serde_json::from_slice::<Json>(put.body.as_deref()?).ok());
        value.and_then(|value| TimestampMs::parse(value[member].as_str()?).ok()).unwrap_or_default()
    }

    /// Returns whether a run that starts now gets homes of its own.
    pub fn is_regional(&self, experiment: &ExperimentDefinition) -> bool {
        !regions_of_experiment(&self.next, experiment).is_empty()
    }

    /// Returns the position of an object in the change set.
    pub fn position(&self, kind: ObjectKind, name: &str) -> Option<usize> {
        self.set.changes.iter().position(|change| change.kind == kind && change.name == name)
    }

    /// Adds a put, or replaces the value of the request's own put.
    pub fn put(&mut self, kind: ObjectKind, name: &str, value: &Json) {
        let revision = find(self.base, kind, name).map_or(0, |object| object.revision);
        let put = Change::put(kind, name, value.to_string()).expecting(revision);
        apply_unchecked(&mut self.next, &put);
        match self.position(kind, name).and_then(|position| self.set.changes.get_mut(position)) {
            Some(own) => *own = put.expecting(own.expected_revision.unwrap_or(revision)),
            None => self.set.changes.push(put),
        }
    }

    /// Adds the deletion of a stored object, in place of the request's own change of it.
    fn delete(&mut self, id: &ObjectId) {
        let Some(stored) = self.base.get(id) else { return };
        let delete = Change::delete(id.kind, id.name.as_str()).expecting(stored.revision);
        apply_unchecked(&mut self.next, &delete);
        let position = self.position(id.kind, id.name.as_str());
        match position.and_then(|position| self.set.changes.get_mut(position)) {
            Some(own) => *own = delete.expecting(own.expected_revision.unwrap_or(stored.revision)),
            None => self.set.changes.push(delete),
        }
    }

    /// Fills in what the cluster writes, if a change puts an experiment.
    fn complete_put(&mut self, position: usize, everyone: bool) -> Result<(), Faults> {
        let change = self.set.changes.get(position).filter(|it| it.kind == ObjectKind::Experiment);
        let Some(Change { name: key, body: Some(text), .. }) = change.cloned() else {
            return Ok(());
        };
        let faults = ObjectKind::Experiment.object_type().validate_text(&key, &text);
        if !faults.is_empty() {
            return Err(faults);
        }
        let stored = find_experiment(self.base, &key);
        let json = serde_json::from_slice(&text).unwrap_or_default();
        let mut put = ExperimentDefinition::from_put(&key, &json, stored.as_ref())?;
        if stored.as_ref().is_none_or(|stored| stored.started_at.is_none()) {
            let before = rule_sets::Stored { base: self.base, latest: self.latest };
            rule_sets::write_bases(before, &self.next, &mut put);
        }
        if put.state == ExperimentState::Draft {
            if !put.rule_bases.is_empty() {
                self.put(ObjectKind::Experiment, &key, &put.to_json());
            }
            return Ok(());
        }
        if let Some(stored) = stored.as_ref().filter(|stored| stored.state != put.state) {
            check_successor(stored, put.state).map_err(|fault| vec![fault])?;
        }
        let started_at = stored.as_ref().and_then(|stored| stored.started_at);
        if started_at.is_some() && started_at != put.started_at {
            return Err(vec![state_fault("started_at", "the cluster writes this time: remove it")]);
        }
        if put.started_at.is_none() {
            self.start(&mut put).map_err(|fault| vec![fault])?;
        }
        if put.state.is_active() {
            put.open_allocation();
        } else if put.stopped_at.is_none() {
            put.stopped_at = Some(self.time(&key, "stopped_at")).max(put.started_at);
        }
        let is_new_state = stored.is_some_and(|stored| stored.state != put.state);
        if is_new_state && put.state == ExperimentState::Shipped {
            let edits =
                ship::plan_edits(self.base, &self.next, &put).map_err(|fault| vec![fault])?;
            if !edits.is_empty() && !everyone {
                ship::require_all_eligible(&put).map_err(|fault| vec![fault])?;
            }
            for (id, value) in edits {
                self.put(id.kind, id.name.as_str(), &value);
            }
        }
        if is_new_state && matches!(put.state, ExperimentState::Shipped | ExperimentState::Archived)
        {
            for id in rule_sets::spent_copies(&self.next, &put) {
                self.delete(&id);
            }
        }
        self.put(ObjectKind::Experiment, &key, &put.to_json());
        Ok(())
    }

    fn start(&self, experiment: &mut ExperimentDefinition) -> Result<(), Fault> {
        check_successor(&ExperimentDefinition::draft(&experiment.experiment), experiment.state)?;
        experiment.started_at = Some(self.time(&experiment.experiment, "started_at"));
        experiment.own_homes = self.is_regional(experiment);
        for global in read_policy(&self.next).holdouts {
            match experiment.holdouts.iter().find(|own| own.name == global.name) {
                None => experiment.holdouts.push(Holdout { global: true, ..global }),
                Some(own) if own.share >= global.share => {}
                Some(_) => {
                    let message =
                        format!("the global holdout {} is larger: remove it here", global.name);
                    return Err(Fault::new(Code::ExperimentInvalid, "holdouts", message));
                }
            }
        }
        Ok(())
    }
}

fn apply_unchecked(catalogue: &mut Catalogue, change: &Change) {
    let Ok(id) = change.object() else { return };
    reference_index::remove_references(catalogue, &id);
    catalogue.objects.remove(&id);
    if let Some(text) = change.body.as_deref() {
        catalogue.objects.insert(id.clone(), Arc::new(Object::new(id.clone(), text.into(), 0)));
        reference_index::index_references(catalogue, &id);
    }
}
