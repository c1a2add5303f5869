//! The step from a request to its change set, with the check of power at an experiment's start.

use std::collections::BTreeMap;
use std::sync::Arc;

use verdict_compiler::{
    CatalogueObjects, CompileOptions, ObjectFault, check_ways_back, compile, starts_rollout,
};
use verdict_config::definition::ExperimentDefinition;
use verdict_config::{Fault, Faults, FromText, ObjectId, ObjectKind, ObjectName, TimestampMs};
use verdict_consensus::experiments::{Intent, PlanTime, find_experiment};
use verdict_consensus::{
    Author, Catalogue, Change, ChangeRejected, ChangeSet, Command, DefinitionValidator, Propose,
    apply,
};
use verdict_experiments::design::Design;
use verdict_experiments::plan::check_power;
use verdict_rules::RuleLimits;

use super::removals::add_spellings;
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Changes;
use crate::list_secrets::hash_changes;

impl Changes<'_> {
    /// Returns the change set for a request, and the catalogue on which it was planned. The caller
    /// checks the permission for this change set, and then proposes it.
    ///
    /// # Errors
    /// `Change` for a request that has no plan, and if a plan needs a leader and there is none.
    pub async fn plan(self, intent: Intent) -> Result<(ChangeSet, Arc<Catalogue>), RuntimeError> {
        let intent = match intent {
            Intent::Changes(set) => Intent::Changes(self.hash_secrets(set).await?),
            intent => intent,
        };
        let local = self.core.log.catalogue();
        let needs_plan = intent.needs_plan(&local);
        let intent = match intent {
            Intent::Changes(set) if !needs_plan => return Ok((set, local)),
            intent => intent,
        };
        let catalogue = self.core.log.linearizable().await?;
        let planning = self.handle.blocking("plan", move |_| {
            let now = verdict_supervision::clock::now();
            let set = intent.plan(&catalogue, PlanTime::Now(now))?;
            let faults = find_underpowered(&catalogue, &set, now);
            if faults.is_empty() {
                Ok((set, catalogue))
            } else {
                Err(ChangeRejected::Invalid(faults).into())
            }
        });
        planning.await
    }

    /// Returns a change set with hashes in place of the sensitive values of its lists. Its removals
    /// name all spellings of a value. Every plan begins with this step, and a second one changes nothing.
    ///
    /// # Errors
    /// `Change` for an alias that its list cannot take.
    pub async fn hash_secrets(self, mut set: ChangeSet) -> Result<ChangeSet, RuntimeError> {
        if !set.changes.iter().any(|change| change.kind == ObjectKind::List) {
            return Ok(set);
        }

        let hash = move |core: &RuntimeCore| {
            prepare_lists(core.log.unit_key(), &core.log.catalogue(), &mut set)
                .map_err(ChangeRejected::Invalid)?;
            Ok(set)
        };
        self.handle.blocking("plan", hash).await
    }
}

/// Does what [`Changes::hash_secrets`] does on a given catalogue. The leader repeats this step to
/// compare a forwarded change set with its signed request.
///
/// # Errors
/// An alias that its list cannot take.
pub fn prepare_lists(
    unit_key: Option<[u8; 16]>,
    catalogue: &Catalogue,
    set: &mut ChangeSet,
) -> Result<(), Faults> {
    add_spellings(catalogue, set);
    hash_changes(unit_key, catalogue, set)
}

/// Applies changes to a catalogue outside any cluster. It runs the checks of a node except the
/// compilation, the tests and the loading of models, which the caller does on files.
///
/// # Errors
/// The faults for which a node would refuse the changes.
pub fn apply_offline(
    catalogue: &Catalogue,
    changes: Vec<Change>,
    now: TimestampMs,
) -> Result<Catalogue, Faults> {
    let faults_of = |rejected: ChangeRejected| match rejected {
        ChangeRejected::Invalid(faults) => faults,
        other => vec![Fault::new(other.code(), "", other.to_string())],
    };
    let set = ChangeSet::new(format!("check-{}", catalogue.revision()), "a check", changes);
    let set = Intent::Changes(set).plan(catalogue, PlanTime::Now(now)).map_err(faults_of)?;
    let set = set.with_large_values_as_blobs().normalised()?;
    let propose = Propose { change_set: set.clone(), author: Author::named("check"), at: now };
    let applied = apply(catalogue, &Command::Propose(propose), 0, &DefinitionValidator);
    let next = applied.map_err(faults_of)?.catalogue;
    let mut of_objects = crate::learning::checks::check(catalogue, &set);
    let options = CompileOptions { limits: RuleLimits::default(), check: false };
    if set.changes.iter().any(starts_rollout)
        && let Some(state) = compile(&CatalogueObjects::from(catalogue), None, options).state
    {
        of_objects.extend(check_ways_back(catalogue, &Arc::new(state), &set.changes));
    }
    let mut faults = find_underpowered(catalogue, &set, now);
    for ObjectFault { object, fault } in of_objects {
        faults.push(fault.under(&object.to_string()));
    }
    if faults.is_empty() { Ok(next) } else { Err(faults) }
}

/// Checks the power of the experiments that start now. One from an export started earlier, and can
/// have gained metrics since. Like the tests of rules, this check runs on the receiving node.
fn find_underpowered(catalogue: &Catalogue, set: &ChangeSet, now: TimestampMs) -> Faults {
    let next = CatalogueObjects::from(catalogue).changed(&set.changes);
    let read_metric = |name: &str| {
        let kind = ObjectKind::Metric;
        let object =
            next.objects.get(&ObjectId { kind, name: ObjectName::new(kind, name).ok()? })?;
        Some((name.to_owned(), Arc::new(object.parse().ok()?)))
    };
    let check = |(position, change): (usize, &Change)| {
        let text = change.body.as_deref().filter(|_| change.kind == ObjectKind::Experiment)?;
        let experiment: ExperimentDefinition = FromText::from_text(text).ok()?;
        let before = find_experiment(catalogue, &change.name).and_then(|stored| stored.started_at);
        if before.is_some() || experiment.started_at? < now {
            return None;
        }
        let metrics = experiment.metric_names().into_iter().filter_map(read_metric).collect();
        let fault = check_power(&Design::resolve(experiment, &metrics, &BTreeMap::new())).err()?;
        Some(fault.under(&format!("changes[{position}].body")))
    };
    set.changes.iter().enumerate().filter_map(check).collect()
}
