//! The plan of a person's verb.

use verdict_config::definition::{
    JobAction, JobEntry, JobPhase, LEARNING_AUTHOR, LearningJob, ValidationEntry,
};
use verdict_config::{Code, Fault, FromText, ObjectKind, TimestampMs};

use super::results::first_validation;
use super::start::{start, start_rebuild};
use super::{find, put, put_job, read_job, read_lineage, resolve_version, state_fault};
use crate::catalogue::Catalogue;
use crate::command::{Change, ChangeSet};
use crate::error::ChangeRejected;

/// A request of a person.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verb {
    /// Starts a job for a model or an alias.
    Start(String),
    /// Starts a job that builds a version again.
    Rebuild(String),
    /// Ends a job.
    Cancel(String),
    /// Accepts the challenger of a job.
    Approve(String),
    /// Accepts the suspect labels of a job.
    Release(String),
    /// Records a validation.
    Validate {
        /// The version, as `NAME`, `NAME@VERSION` or its content hash.
        version: String,
        /// The time from which the validation is overdue.
        until: TimestampMs,
        /// The findings.
        findings: Vec<String>,
    },
}

/// A verb with its author.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LearningChange {
    /// Identifies retries.
    pub request_id: String,
    /// The reason, for the audit.
    pub why: String,
    /// The name of the key.
    pub by: String,
    /// The verb.
    pub verb: Verb,
}

/// The verb that a plan has written into its first change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrittenVerb {
    /// The verb. It names versions by their content hash.
    pub verb: Verb,
    /// Its author.
    pub by: String,
    /// Its time.
    pub at: TimestampMs,
}

/// Returns the verb whose plan the changes claim to be.
#[must_use]
pub fn written_verb(changes: &[Change]) -> Option<WrittenVerb> {
    let change = changes.first()?;
    let (name, text) = (change.name.clone(), change.body.as_deref()?);
    if change.kind == ObjectKind::Validation {
        let ValidationEntry { by, at, until, findings } = FromText::from_text(text).ok()?;
        return Some(WrittenVerb {
            verb: Verb::Validate { version: name, until, findings },
            by,
            at,
        });
    }
    let text = (change.kind == ObjectKind::LearningJob).then_some(text)?;
    let job: LearningJob = FromText::from_text(text).ok()?;
    let verb = match job.last.action {
        JobAction::Start => job.rebuild.map_or(Verb::Start(job.definition.learning), Verb::Rebuild),
        JobAction::Cancel => Verb::Cancel(name),
        JobAction::Approve => Verb::Approve(name),
        JobAction::Release => Verb::Release(name),
        JobAction::Step => return None,
    };
    Some(WrittenVerb { verb, by: job.last.by, at: job.last.at })
}

/// Returns whether the changes release a job, which needs an operator.
#[must_use]
pub fn is_release(changes: &[Change]) -> bool {
    written_verb(changes).is_some_and(|it| matches!(it.verb, Verb::Release(_)))
}

impl LearningChange {
    /// Returns the change set of the request. A retry gets the recorded one.
    pub(crate) fn plan(
        &self,
        catalogue: &Catalogue,
        at: TimestampMs,
    ) -> Result<ChangeSet, ChangeRejected> {
        let request_id = self.request_id.clone();
        let set = |changes| ChangeSet::new(&self.request_id, &self.why, changes);
        let Some(revision) = catalogue.revision_of_request(&request_id) else {
            let changes = self.changes(catalogue, at);
            return changes.map(set).map_err(|fault| ChangeRejected::Invalid(vec![fault]));
        };
        let base = catalogue.at_revision(catalogue.revision_before(revision))?;
        let done = catalogue.changes_of_request(&request_id);
        let first = written_verb(&done).and_then(|it| self.changes(&base, it.at).ok());
        let is_same = first.is_some_and(|it| written_verb(&it) == written_verb(&done));
        let done = Some(set(done)).filter(|done| is_same && catalogue.is_repeat(done));
        done.ok_or(ChangeRejected::RequestIdConflict { request_id, revision })
    }

    pub(super) fn changes(
        &self,
        catalogue: &Catalogue,
        at: TimestampMs,
    ) -> Result<Vec<Change>, Fault> {
        let entry = |action| JobEntry { action, reason: self.why.clone(), by: self.by.clone(), at };
        let job = match &self.verb {
            Verb::Start(model) => start(catalogue, model, entry(JobAction::Start))?,
            Verb::Rebuild(version) => start_rebuild(catalogue, version, entry(JobAction::Start))?,
            Verb::Cancel(id) => cancel(require_job(catalogue, id)?, entry(JobAction::Cancel))?,
            Verb::Release(id) => {
                release(catalogue, require_job(catalogue, id)?, entry(JobAction::Release))?
            }
            Verb::Approve(id) => {
                return approve(catalogue, require_job(catalogue, id)?, entry(JobAction::Approve));
            }
            Verb::Validate { version, until, findings } => {
                let (by, until, findings) = (self.by.clone(), *until, findings.clone());
                let entry = ValidationEntry { by, at, until, findings };
                let hash = resolve_version(catalogue, version)?;
                return Ok(vec![put(catalogue, ObjectKind::Validation, &hash, &entry)]);
            }
        };
        Ok(vec![put_job(catalogue, &job)])
    }
}

fn require_job(catalogue: &Catalogue, id: &str) -> Result<LearningJob, Fault> {
    read_job(catalogue, id).ok_or_else(|| {
        let message = format!("there is no job {id:?}: `verdict admin learning list` has the ids");
        Fault::new(Code::ObjectNotFound, "", message)
    })
}

fn require_phase(job: &LearningJob, phase: JobPhase, verb: &str) -> Result<(), Fault> {
    if job.phase == phase {
        return Ok(());
    }
    let (id, present) = (job.id(), job.phase);
    Err(state_fault(format!(
        "{id} is in the phase {present}, and `{verb}` needs the phase {phase}"
    )))
}

fn cancel(job: LearningJob, last: JobEntry) -> Result<LearningJob, Fault> {
    let (id, phase) = (job.id(), job.phase);
    if phase == JobPhase::RollingOut {
        let message =
            format!("the rollout has the challenger: use `verdict admin rollout abort {id}`");
        return Err(state_fault(message));
    }
    if phase.is_terminal() {
        return Err(state_fault(format!("{id} has ended already, as {phase}")));
    }
    Ok(LearningJob { phase: JobPhase::Cancelled, last, ..job })
}

/// Queues a held job again. After a new quarantine the release accepts no suspect labels: the quarantine
/// may have missed them, and the operator has not seen those that remain.
fn release(catalogue: &Catalogue, job: LearningJob, last: JobEntry) -> Result<LearningJob, Fault> {
    require_phase(&job, JobPhase::Held, "release")?;
    let held_at = find(catalogue, ObjectKind::LearningJob, &job.id()).map(|object| object.revision);
    let checks_again =
        catalogue.of_kind(ObjectKind::Quarantine).any(|object| Some(object.revision) > held_at);
    let released_by = (!checks_again).then(|| last.by.clone());
    Ok(LearningJob { phase: JobPhase::Queued, released_by, result: None, last, ..job })
}

fn approve(catalogue: &Catalogue, job: LearningJob, last: JobEntry) -> Result<Vec<Change>, Fault> {
    require_phase(&job, JobPhase::AwaitingApproval, "approve")?;
    if !job.definition.approvers.contains(&last.by) || last.by == LEARNING_AUTHOR {
        let approvers = job.definition.approvers.join(", ");
        return Err(state_fault(format!("{} is no approver: ask one of {approvers}", last.by)));
    }
    let hash = job.result.as_ref().and_then(|it| it.content_hash.clone()).unwrap_or_default();
    let mut lineage = read_lineage(catalogue, &hash)
        .ok_or_else(|| state_fault("the challenger is gone: cancel the job"))?;
    lineage.approver = Some(last.by.clone());
    let validation = first_validation(&lineage, &last.by, last.at);
    let job =
        LearningJob { phase: JobPhase::Passed, approved_by: Some(last.by.clone()), last, ..job };
    Ok(vec![
        put_job(catalogue, &job),
        put(catalogue, ObjectKind::Lineage, &hash, &lineage),
        put(catalogue, ObjectKind::Validation, &hash, &validation),
    ])
}
