//! The life cycle of learning jobs in the catalogue. Pure.
//!
//! ```text
//!  queued ──> running ──> awaiting_approval ──> passed ──> rolling_out ──> promoted
//!    ▲          ├──> rejected, failed, rebuilt                  └──> rolled_back
//!    └─release─ held
//! ```
//!
//! As with rollouts, the log holds ordinary puts and deletes. The leader plans each verb of a person
//! again at the commit, and accepts only the same bytes.

mod agenda;
mod results;
mod rules;
mod schedule;
mod start;
mod steps;
mod validation;
mod verb;
pub(crate) mod versions;

use serde::Serialize;
use verdict_config::definition::{
    AliasDefinition, JobPhase, LearningDefinition, LearningJob, Lineage, ValidationEntry,
};
use verdict_config::model::ModelObject;
use verdict_config::time::DAY_MS;
use verdict_config::{
    Code, Fault, FromText, ObjectId, ObjectKind, ObjectName, ObjectType, TimestampMs,
};

use crate::catalogue::{Catalogue, Object};
use crate::command::Change;

pub use agenda::{Agenda, LearningModel, ValidationEnd, validations_in_use};
pub use results::{manifest_name, plan_result};
pub(crate) use rules::check_commit;
pub use schedule::{NextStart, next_start};
pub use start::{Cause, automatic_start, erased_rows_behind};
pub use steps::{Step, next_step, plan_clean_up};
pub use verb::{LearningChange, Verb, WrittenVerb, is_release, written_verb};

/// Returns whether only jobs and their verbs change such objects.
#[must_use]
pub const fn is_planned(object_type: ObjectType) -> bool {
    matches!(object_type, ObjectType::LearningJob | ObjectType::Lineage | ObjectType::Validation)
}

/// Reads a job.
#[must_use]
pub fn read_job(catalogue: &Catalogue, id: &str) -> Option<LearningJob> {
    find_value(catalogue, ObjectKind::LearningJob, id)
}

/// Reads all jobs, newest first.
#[must_use]
pub fn read_jobs(catalogue: &Catalogue) -> Vec<LearningJob> {
    let objects = catalogue.of_kind(ObjectKind::LearningJob);
    let mut jobs: Vec<LearningJob> = objects.filter_map(|object| object.parse().ok()).collect();
    jobs.sort_by_key(|job| std::cmp::Reverse((job.as_of, job.number)));
    jobs
}

/// Reads all learning objects.
pub fn read_definitions(catalogue: &Catalogue) -> impl Iterator<Item = LearningDefinition> + '_ {
    catalogue.of_kind(ObjectKind::Learning).filter_map(|object| object.parse().ok())
}

/// Returns whether a person has paused the automatic jobs and the promotions of a model.
#[must_use]
pub fn is_paused(catalogue: &Catalogue, model: &str) -> bool {
    find_value::<LearningDefinition>(catalogue, ObjectKind::Learning, model)
        .is_some_and(|definition| definition.paused == Some(true))
}

/// Reads the lineage of the version with a content hash.
#[must_use]
pub fn read_lineage(catalogue: &Catalogue, hash: &str) -> Option<Lineage> {
    find_value(catalogue, ObjectKind::Lineage, hash)
}

/// Reads all lineages, each with its content hash.
pub fn read_lineages(catalogue: &Catalogue) -> impl Iterator<Item = (String, Lineage)> + '_ {
    let objects = catalogue.of_kind(ObjectKind::Lineage);
    objects.filter_map(|object| Some((object.id.name.to_string(), object.parse().ok()?)))
}

/// Reads the validation of the version with a content hash.
#[must_use]
pub fn read_validation(catalogue: &Catalogue, hash: &str) -> Option<ValidationEntry> {
    find_value(catalogue, ObjectKind::Validation, hash)
}

/// Returns the name and the value of the model that serves under the name of an alias or a model.
#[must_use]
pub fn champion(catalogue: &Catalogue, name: &str) -> Option<(String, ModelObject)> {
    let alias = find_value::<AliasDefinition>(catalogue, ObjectKind::Alias, name);
    let name = alias.map_or_else(|| name.to_owned(), |alias| alias.model);
    let model = find_value(catalogue, ObjectKind::Model, &name)?;
    Some((name, model))
}

/// Returns the name and the value of a model with a content hash.
#[must_use]
pub fn model_with_hash(catalogue: &Catalogue, hash: &str) -> Option<(String, ModelObject)> {
    catalogue.of_kind(ObjectKind::Model).find_map(|object| {
        let model = object.parse::<ModelObject>().ok()?;
        (model.content_hash == hash).then(|| (object.id.name.to_string(), model))
    })
}

/// Returns the content hash of a version that is written `NAME`, `NAME@VERSION` or as that hash.
///
/// # Errors
/// [`Code::ObjectNotFound`].
pub fn resolve_version(catalogue: &Catalogue, text: &str) -> Result<String, Fault> {
    let found = match text.split_once('@') {
        None => champion(catalogue, text).map(|(_, model)| model.content_hash).or_else(|| {
            let is_known = read_lineage(catalogue, text).is_some()
                || model_with_hash(catalogue, text).is_some();
            is_known.then(|| text.to_owned())
        }),
        Some((name, version)) => find_version(catalogue, name, version),
    };
    found.ok_or_else(|| {
        let message = format!(
            "there is no model version {text:?}: write NAME or NAME@VERSION, as `verdict admin \
             model list` and `verdict model lineage NAME` show them"
        );
        Fault::new(Code::ObjectNotFound, "", message)
    })
}

/// Looks at the present model, then at the versions that jobs have trained, then at their parents.
fn find_version(catalogue: &Catalogue, name: &str, version: &str) -> Option<String> {
    let matching = |(_, model): (String, ModelObject)| {
        (model.manifest.version == version).then_some(model.content_hash)
    };
    let own = read_lineages(catalogue).filter(|(_, it)| it.definition.learning == name);
    let own: Vec<_> = own.collect();
    let trained = || own.iter().find(|(_, it)| it.number.to_string() == version);
    let parent = |(_, it): &(String, Lineage)| matching(model_with_hash(catalogue, &it.parent)?);
    (champion(catalogue, name).and_then(matching))
        .or_else(|| trained().map(|(hash, _)| hash.clone()))
        .or_else(|| own.iter().find_map(parent))
}

/// Returns the jobs and the promotions of a model in the day of `now`, in UTC.
#[must_use]
pub fn used_today(jobs: &[LearningJob], model: &str, now: TimestampMs) -> (u32, u32) {
    let is_today = |at: TimestampMs| at.0.div_euclid(DAY_MS) == now.0.div_euclid(DAY_MS);
    let own = jobs.iter().filter(|job| job.definition.learning == model);
    own.fold((0, 0), |(started, promoted), job| {
        let is_promoted = job.promoted_at.is_some_and(is_today);
        (started + u32::from(is_today(job.as_of)), promoted + u32::from(is_promoted))
    })
}

/// Returns the put of a value, which expects the present revision of its object.
pub fn put(catalogue: &Catalogue, kind: ObjectKind, name: &str, value: &impl Serialize) -> Change {
    let revision = find(catalogue, kind, name).map_or(0, |object| object.revision);
    Change::put(kind, name, serde_json::to_string(value).unwrap_or_default()).expecting(revision)
}

/// Returns the put of a job.
#[must_use]
pub fn put_job(catalogue: &Catalogue, job: &LearningJob) -> Change {
    put(catalogue, ObjectKind::LearningJob, &job.id(), job)
}

fn find<'a>(catalogue: &'a Catalogue, kind: ObjectKind, name: &str) -> Option<&'a Object> {
    let name = ObjectName::new(kind, name).ok()?;
    catalogue.get(&ObjectId { kind, name }).map(|object| &**object)
}

fn find_value<T: FromText>(catalogue: &Catalogue, kind: ObjectKind, name: &str) -> Option<T> {
    find(catalogue, kind, name)?.parse().ok()
}

fn state_fault(message: impl Into<String>) -> Fault {
    Fault::new(Code::JobState, "", message)
}

/// Returns whether the challenger of a job is trained, and has no rollout yet.
const fn awaits_rollout(phase: JobPhase) -> bool {
    matches!(phase, JobPhase::AwaitingApproval | JobPhase::Passed)
}
