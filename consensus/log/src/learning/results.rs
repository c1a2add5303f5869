//! The entry for the result of a job's work. It registers a challenger together with its lineage.

use verdict_config::definition::{
    JobPhase, JobResult, LEARNING_AUTHOR, LearningJob, Lineage, VALIDATION_FINDING_BYTES_MAX,
    VALIDATION_FINDINGS_MAX, ValidationEntry,
};
use verdict_config::model::ModelObject;
use verdict_config::{Code, ObjectKind, TimestampMs};

use super::{Step, find, put, read_lineage};
use crate::catalogue::Catalogue;

/// Returns the name in the manifest of a job's challenger: the one under which it would serve.
#[must_use]
pub fn manifest_name(catalogue: &Catalogue, job: &LearningJob) -> String {
    let model = &job.definition.learning;
    if find(catalogue, ObjectKind::Alias, model).is_some() { job.id() } else { model.clone() }
}

/// Returns the step that stores a result. `model` is the challenger, as the leader has verified it.
#[must_use]
pub fn plan_result(
    catalogue: &Catalogue,
    job: &LearningJob,
    result: JobResult,
    model: Option<&ModelObject>,
    now: TimestampMs,
) -> Step {
    let (phase, reason) = match (&job.rebuild, model) {
        (Some(hash), _) => judge_rebuild(catalogue, hash, &result),
        _ if !result.suspicions.is_empty() => (JobPhase::Held, result.suspicions.join("; ")),
        (None, None) => (JobPhase::Rejected, describe_failures(&result)),
        (None, Some(_)) if find(catalogue, ObjectKind::Model, &job.id()).is_some() => {
            (JobPhase::Failed, format!("another model has the name {}: start a new job", job.id()))
        }
        (None, Some(model)) => return register(catalogue, job, result, model, now),
    };
    Step::to(LearningJob { result: Some(result), ..job.moved(phase, reason, now) })
}

fn judge_rebuild(catalogue: &Catalogue, hash: &str, result: &JobResult) -> (JobPhase, String) {
    if result.content_hash.as_deref() == Some(hash) {
        return (JobPhase::Rebuilt, format!("the version {hash:.12} came out again, bit for bit"));
    }
    let program = read_lineage(catalogue, hash).map(|it| it.program).unwrap_or_default();
    let reason = format!(
        "{} the same rows gave another model: use the program {program} and the first kind of processor",
        Code::RebuildRefused
    );
    (JobPhase::Failed, reason)
}

fn describe_failures(result: &JobResult) -> String {
    let failed = result.report.checks.iter().chain(&result.report.gates).filter(|it| !it.passed);
    failed.map(|it| format!("{}: {}", it.name, it.detail)).collect::<Vec<_>>().join("; ")
}

fn register(
    catalogue: &Catalogue,
    job: &LearningJob,
    result: JobResult,
    model: &ModelObject,
    now: TimestampMs,
) -> Step {
    let (approvers, hash) = (&job.definition.approvers, &model.content_hash);
    let lineage = Lineage {
        definition: job.definition.clone(),
        number: job.number,
        name: model.manifest.name.clone(),
        parent: job.parent.clone(),
        method: result.method,
        seed: job.seed,
        program: result.program.clone(),
        manifest: result.manifest.clone(),
        report: result.report.clone(),
        started_by: job.started_by.clone(),
        released_by: job.released_by.clone(),
        approver: job.defined_by.clone().filter(|_| approvers.is_empty()),
        erased_rows: 0,
        erased_at: None,
    };
    let validation = first_validation(&lineage, LEARNING_AUTHOR, now);
    let others = vec![
        put(catalogue, ObjectKind::Model, &job.id(), model),
        put(catalogue, ObjectKind::Lineage, hash, &lineage),
        put(catalogue, ObjectKind::Validation, hash, &validation),
    ];
    let next = if approvers.is_empty() {
        job.moved(JobPhase::Passed, "the challenger has passed its gates", now)
    } else {
        let reason = format!(
            "the challenger has passed its gates: {} must approve it",
            approvers.join(" or ")
        );
        job.moved(JobPhase::AwaitingApproval, reason, now)
    };
    Step { job: LearningJob { result: Some(result), ..next }, others }
}

/// Returns the validation that follows from a job's report.
pub(super) fn first_validation(lineage: &Lineage, by: &str, at: TimestampMs) -> ValidationEntry {
    let cut =
        |note: &String| note[..note.floor_char_boundary(VALIDATION_FINDING_BYTES_MAX)].to_owned();
    let until = TimestampMs(at.0.saturating_add(lineage.definition.valid_for.0));
    ValidationEntry {
        by: by.to_owned(),
        at,
        until: until.min(TimestampMs::FOR_EVER),
        findings: lineage.report.notes.iter().take(VALIDATION_FINDINGS_MAX).map(cut).collect(),
    }
}
