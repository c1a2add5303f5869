//! The status of a model. Any node computes it from its catalogue, also without a leader.

mod versions;

use std::sync::Arc;

use verdict_actors::Handle;
use verdict_api::{JobGates, JobSummary, LearningStep, ModelStatus};
use verdict_cluster::ClusterError;
use verdict_cluster::keys::Caller;
use verdict_config::definition::{
    AliasDefinition, JobPhase, LearningDefinition, LearningJob, RolloutPhase,
};
use verdict_config::model::ModelTask;
use verdict_config::{Code, ObjectKind};
use verdict_consensus::learning::{
    champion, is_paused, next_start, read_definitions, read_jobs, read_lineage, read_lineages,
};
use verdict_consensus::{Catalogue, rollouts};
use verdict_learning::describe_full_reviews;
use verdict_rollouts::WaitKind;
use verdict_supervision::clock;

use super::jobs::describe as describe_budget;
use crate::Automation;
use crate::rollouts::alerts::late_harm;
use crate::rollouts::compute;

impl Automation {
    /// Returns the versions, the jobs and the next step of a model.
    ///
    /// # Errors
    /// [`Code::ObjectNotFound`].
    pub async fn describe_model(
        &self,
        runtime: &Handle,
        catalogue: Arc<Catalogue>,
        name: String,
        caller: Caller,
    ) -> Result<ModelStatus, ClusterError> {
        let detail = format!("There is no model or alias {name:?}.");
        let reading = Arc::clone(&catalogue);
        let status = compute(move || describe(&reading, &name)).await?;
        let mut status =
            status.ok_or_else(|| ClusterError::new(Code::ObjectNotFound, detail, false))?;

        for key in status.versions.iter().filter_map(|version| version.made_by.as_deref()) {
            status.notes.extend(late_harm(self, key).map(|harm| {
                format!("{key}: {harm}. If a rollback returns to it, its watch withdraws it too.")
            }));
        }

        // What a rollout waits for depends on the evidence of all nodes.
        let rolling = status.jobs.iter().find(|job| job.summary.phase == JobPhase::RollingOut);
        if let Some(key) = rolling.map(|job| job.summary.id.clone())
            && let Some(report) = self.describe_rollout(runtime, catalogue, key, caller).await?
        {
            let waits = report.waits.into_iter();
            let unnamed = waits.filter(|wait| !status.paused || wait.kind != WaitKind::Paused);
            status.next.obstacles.extend(unnamed.map(|wait| wait.detail));
            status.notes.extend(report.warnings);
        }
        Ok(status)
    }
}

fn describe(catalogue: &Catalogue, name: &str) -> Option<ModelStatus> {
    let model = registered_name(catalogue, name).unwrap_or_else(|| name.to_owned());
    let (serving_name, serving) = champion(catalogue, &model)?;
    let definition = read_definitions(catalogue).find(|definition| definition.learning == model);
    let mut jobs = read_jobs(catalogue);
    jobs.retain(|job| job.definition.learning == model);

    let lineage = read_lineage(catalogue, &serving.content_hash);
    let comparison = lineage.as_ref().and_then(|lineage| lineage.report.comparison.as_ref());
    let full_reviews = comparison.and_then(describe_full_reviews);
    let canary = jobs.first().and_then(|job| describe_canary(catalogue, &job.id()));

    let rollout = lineage.map(|lineage| LearningJob::id_of(&model, lineage.number));
    let phase = rollout.as_ref().and_then(|key| rollout_phase(catalogue, key));
    let watch = (phase == Some(RolloutPhase::Champion)).then(|| {
        "A watch judges the labels of the serving version, and can still roll it back.".to_owned()
    });

    let next = match &definition {
        Some(definition) => next_step(catalogue, &jobs, definition),
        None if serving.manifest.task != ModelTask::Classification => {
            undated(format!("Nothing retrains {model}, because only classifiers learn."))
        }
        None => undated(format!(
            "Nothing retrains {model}: `verdict train --learning` writes its learning object."
        )),
    };
    let flow = definition.map(|definition| definition.flow);
    let with_gates = |job: LearningJob| JobGates {
        summary: JobSummary::from(&job),
        report: job.result.map(|result| result.report),
    };
    Some(ModelStatus {
        serving: format!("{serving_name}@{}", serving.manifest.version),
        paused: is_paused(catalogue, &model),
        rollback: rollout.filter(|_| phase.is_some_and(RolloutPhase::is_promoted)),
        next,
        versions: versions::list(catalogue, &model, flow.as_deref(), &jobs),
        jobs: jobs.into_iter().map(with_gates).collect(),
        notes: [canary, watch, full_reviews].into_iter().flatten().collect(),
        flow,
        model,
    })
}

/// Returns the name of the alias or the learning model of which a model is only one version.
fn registered_name(catalogue: &Catalogue, name: &str) -> Option<String> {
    let exists = |kind, name: &str| catalogue.find(kind, name).is_some();
    if exists(ObjectKind::Learning, name) || exists(ObjectKind::Alias, name) {
        return None;
    }

    let hash = champion(catalogue, name)?.1.content_hash;
    let by_job = read_lineages(catalogue).find_map(|(own, lineage)| {
        let model = lineage.definition.learning;
        let is_challenger = own == hash && LearningJob::id_of(&model, lineage.number) == name;
        let is_parent = lineage.parent == hash && exists(ObjectKind::Alias, &model);
        (is_challenger || is_parent).then_some(model)
    });
    by_job.filter(|model| champion(catalogue, model).is_some()).or_else(|| {
        let aliases = catalogue.of_kind(ObjectKind::Alias).filter(|object| {
            object.parse::<AliasDefinition>().is_ok_and(|alias| alias.model == name)
        });
        let names = aliases.map(|object| object.id.name.to_string());
        names.max_by_key(|alias| exists(ObjectKind::Learning, alias))
    })
}

fn describe_canary(catalogue: &Catalogue, key: &str) -> Option<String> {
    let traffic =
        rollouts::read(catalogue, key)?.state?.traffic.filter(|traffic| !traffic.shadow)?;
    Some(format!(
        "The challenger {key} decides {} % of the traffic, also during a pause: `verdict admin \
         rollout abort {key}` withdraws it.",
        serde_json::json!(traffic.share)
    ))
}

fn rollout_phase(catalogue: &Catalogue, key: &str) -> Option<RolloutPhase> {
    Some(rollouts::read(catalogue, key)?.state?.phase)
}

const fn undated(step: String) -> LearningStep {
    LearningStep { step, at: None, obstacles: Vec::new() }
}

fn next_step(
    catalogue: &Catalogue,
    jobs: &[LearningJob],
    definition: &LearningDefinition,
) -> LearningStep {
    let model = &definition.learning;
    let live = jobs.iter().find(|job| !job.phase.is_terminal());
    let start = next_start(catalogue, jobs, definition);
    let is_paused = is_paused(catalogue, model);

    let mut next = undated(match (live, &start) {
        (Some(job), _) => step_of_job(catalogue, job),
        (None, Some(start)) => format!("A job starts ({}).", start.reason),
        (None, None) if is_paused => "No job starts by itself.".to_owned(),
        (None, None) if definition.triggers.as_ref().is_some_and(Vec::is_empty) => {
            "Only a person starts a job: the learning object has no `schedule`.".to_owned()
        }
        (None, None) => "A trigger starts a job: the learning object has no `schedule`.".to_owned(),
    });
    if live.is_none_or(|job| job.phase == JobPhase::Held) {
        next.at = start.map(|start| start.at);
    }

    let waiting = live.filter(|job| !matches!(job.phase, JobPhase::Running | JobPhase::RollingOut));
    next.obstacles.extend(waiting.map(|job| job.last.reason.clone()));
    if is_paused {
        let advice = format!("`verdict admin learning resume {model}` ends the pause");
        next.obstacles.push(format!("Learning is paused: {advice}."));
    }
    if let Some(budget) = describe_budget(catalogue, jobs, definition) {
        let [used, allowed] = budget.jobs_today;
        let is_later = allowed > 0 && next.at.is_some_and(|at| at > clock::now());
        if live.is_none() && used >= allowed && !is_later {
            next.obstacles.push(format!("The budget of {allowed} jobs a day is used up."));
        }
        next.obstacles.extend(budget.notes);
    }
    next
}

fn step_of_job(catalogue: &Catalogue, job: &LearningJob) -> String {
    let id = job.id();
    match job.phase {
        JobPhase::Queued => format!("A node takes the job {id}."),
        JobPhase::Running => format!("The job {id} trains and tests its challenger."),
        JobPhase::Held if job.bad_data().is_some() => {
            format!("The held job {id} checks its data again.")
        }
        JobPhase::Held => format!("An operator checks the labels of {id}, and releases the job."),
        JobPhase::AwaitingApproval => format!("A person approves {id}."),
        _ => match rollout_phase(catalogue, &id) {
            Some(phase) => format!("The rollout {id} completes its phase `{phase}`."),
            None => format!("The rollout of {id} begins."),
        },
    }
}
