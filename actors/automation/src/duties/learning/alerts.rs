//! Alerts for jobs that need a person, and for overdue validations.

use verdict_alerts::{Alert, AlertSeverity};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::LeaderDuty;
use verdict_config::definition::{JobPhase, LEARNING_AUTHOR, LearningJob, TriggerKind};
use verdict_consensus::learning::ValidationEnd;
use verdict_supervision::clock;

use super::nodes::{NO_NODE, NO_NODE_IN_REGIONS};
use super::{ControlJobs, Round};

/// Replaces the alerts of learning. Each model has those of its newest job.
pub(super) async fn update(
    round: &Round<'_>,
    validations: &[ValidationEnd],
) -> Result<(), ClusterError> {
    let newest = round.agenda.models.iter().filter_map(|model| {
        let mut jobs = round.agenda.jobs.iter();
        jobs.find(|job| {
            job.definition.learning == model.definition.learning && job.rebuild.is_none()
        })
    });
    let mut firing: Vec<Alert> = newest.filter_map(of_job).collect();

    let now = clock::now();
    let overdue = validations.iter().filter(|validation| validation.until <= now);
    firing.extend(overdue.map(of_overdue_validation));

    let cluster = &round.leader.cluster;
    if firing.is_empty() && cluster.firing_alerts(ControlJobs::NAME).is_empty() {
        return Ok(());
    }
    cluster.set_alerts(ControlJobs::NAME, firing).await
}

fn of_overdue_validation(ValidationEnd { model, until }: &ValidationEnd) -> Alert {
    let summary = format!("the validation of {model} ended at {until}");
    Alert::new("validation_overdue", format!("model/{model}"), AlertSeverity::Warning, summary)
}

/// Returns whether a job only tried a classifier's newest labels, without a loss or a new class.
fn is_routine(job: &LearningJob) -> bool {
    let Some(manifest) = job.result.as_ref().map(|result| &result.manifest) else { return false };
    let known = manifest.query.label.as_ref().map_or(&[][..], |label| &label.classes);
    let routines = [TriggerKind::DataVolume, TriggerKind::Schedule, TriggerKind::Age];

    manifest.query.classifier.is_some()
        && job.started_by == LEARNING_AUTHOR
        && routines.iter().any(|trigger| job.cause.starts_with(trigger.as_str()))
        && manifest.labels.keys().all(|class| known.contains(class))
}

fn of_job(job: &LearningJob) -> Option<Alert> {
    use AlertSeverity::{Info, Warning};
    let id = job.id();
    // Reasons can name groups of rows, and alerts leave the cluster.
    let bad_data =
        job.bad_data().map(|check| format!("{} The job waits for healthy data", check.detail));
    let (name, severity, text) = match job.phase {
        JobPhase::Held if bad_data.is_none() => {
            ("learning_held", Warning, "suspect labels have stopped the job")
        }
        JobPhase::AwaitingApproval => {
            ("learning_approval", Info, "the challenger waits for an approver")
        }
        JobPhase::Rejected if is_routine(job) => return None,
        JobPhase::Rejected => {
            ("learning_rejected", Info, "the challenger has not passed its gates")
        }
        JobPhase::Failed => ("learning_failed", Warning, "the job has failed"),
        JobPhase::Queued if [NO_NODE, NO_NODE_IN_REGIONS].contains(&job.last.reason.as_str()) => {
            ("learning_failed", Warning, "no node may learn")
        }
        _ => ("learning_held", Warning, bad_data.as_deref()?),
    };
    let summary = format!("{text}: see `verdict admin learning show {id}`");
    let alert = Alert::new(name, format!("learning_job/{id}"), severity, summary);
    Some(alert.in_flow(Some(job.definition.flow.clone())))
}
