//! Alerts for jobs that need a person, and for overdue validations.

use verdict_alerts::{Alert, AlertSeverity};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::LeaderDuty;
use verdict_config::ObjectKind;
use verdict_config::definition::{JobPhase, LearningJob, ValidationEntry};
use verdict_consensus::learning::model_with_hash;
use verdict_supervision::clock;

use super::nodes::{NO_NODE, NO_NODE_IN_REGIONS};
use super::{ControlJobs, Round};

/// Replaces the alerts of learning. Each model has those of its newest job.
pub(super) async fn update(round: &Round<'_>) -> Result<(), ClusterError> {
    let (catalogue, now) = (round.catalogue(), clock::now());
    let newest = round.view.definitions.iter().filter_map(|definition| {
        let mut jobs = round.view.jobs.iter();
        jobs.find(|job| job.definition.learning == definition.learning && job.rebuild.is_none())
    });
    let mut firing: Vec<Alert> = newest.filter_map(of_job).collect();
    for object in catalogue.of_kind(ObjectKind::Validation) {
        let entry = object.parse::<ValidationEntry>().ok().filter(|entry| entry.until <= now);
        let Some(entry) = entry else { continue };
        let Some((name, _)) = model_with_hash(catalogue, object.id.name.as_str()) else { continue };
        let mut models = catalogue.of_kind(ObjectKind::Model).map(|model| &model.id);
        if models.any(|id| id.name.as_str() == name && catalogue.referrers_of(id).next().is_some())
        {
            let summary = format!("the validation of {name} ended at {}", entry.until);
            firing.push(Alert::new(
                "validation_overdue",
                format!("model/{name}"),
                AlertSeverity::Warning,
                summary,
            ));
        }
    }
    let cluster = &round.leader.cluster;
    if firing.is_empty() && cluster.firing_alerts(ControlJobs::NAME).is_empty() {
        return Ok(());
    }
    cluster.set_alerts(ControlJobs::NAME, firing).await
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
