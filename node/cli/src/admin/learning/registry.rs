//! The commands for a model as a whole: `status`, `pause`, `resume` and `rollback`.

use clap::Args;
use serde_json::json;
use verdict_admin::RolloutRequest;
use verdict_api::{
    GET_MODEL_STATUS, JobGates, ModelStatus, ModelStatusParameters, RegisteredVersion,
    RolloutVerbRequest,
};
use verdict_config::definition::RolloutAction;
use verdict_config::{ObjectKind, TimestampMs};

use super::display::{show_report, styled_phase};
use crate::admin::changes::{self, Edit, WriteArgs};
use crate::admin::rollouts;
use crate::client::{Client, call_route};
use crate::output::{HEAD, Output, as_text};
use crate::{CommandResult, Failure, completion};

/// Arguments of `pause`, `resume` and `rollback`.
#[derive(Debug, Args)]
pub struct LearnerArgs {
    /// Name of the model or alias that learns.
    #[arg(add = completion::object_names(ObjectKind::Learning))]
    model: String,
    #[command(flatten)]
    write: WriteArgs,
}

/// Shows the versions, the jobs and the next step of a model.
pub fn status(model: &str, client: &mut dyn Client, output: &Output) -> CommandResult {
    let parameters = ModelStatusParameters { key: model.to_owned() };
    let response = call_route(client, GET_MODEL_STATUS.call(&parameters))?;
    response.show(output, |status| show_status(&status, output))
}

/// Begins or ends the pause of a model's learning.
pub fn set_paused(
    LearnerArgs { model, write }: &LearnerArgs,
    is_paused: bool,
    client: &mut dyn Client,
    output: &Output,
) -> CommandResult {
    let object = changes::read(client, ObjectKind::Learning, model)?;
    let mut edited = object.body.clone();
    changes::patch(&mut edited, &json!({ "paused": is_paused.then_some(true) }))?;

    let verb = if is_paused { "pause" } else { "resume" };
    let edit = Edit { write, why: format!("verdict admin learning {verb} {model}") };
    changes::replace(client, &object, edited, &edit, output)
}

/// Aborts the rollout that has promoted the serving version.
pub fn roll_back(
    LearnerArgs { model, write }: &LearnerArgs,
    client: &mut dyn Client,
    output: &Output,
) -> CommandResult {
    let parameters = ModelStatusParameters { key: model.clone() };
    let status = call_route(client, GET_MODEL_STATUS.call(&parameters))?.read()?;
    if status.model != *model {
        return Err(Failure::new(format!(
            "{model} is one version of {0}: name {0} to roll back {1}, which serves",
            status.model, status.serving
        )));
    }
    let Some(key) = status.rollback else {
        return Err(Failure::new(format!(
            "no rollout of a job has promoted {}: withdraw a challenger with `verdict admin \
             rollout abort`, or restore a revision with `verdict admin rollback`",
            status.serving
        )));
    };

    let default_why = || format!("verdict admin learning rollback {model}");
    let body = RolloutVerbRequest {
        request_id: changes::request_id(),
        why: write.why.clone().unwrap_or_else(default_why),
        dry_run: write.dry_run,
        ..RolloutVerbRequest::default()
    };
    let sent =
        rollouts::send(RolloutRequest { key, verb: RolloutAction::Abort, body }, client, output);

    if sent.is_ok() && !write.dry_run && !output.is_json() {
        show_serving(&parameters, client, output);
    }
    sent
}

/// The rollback has succeeded, also if the status cannot be read.
fn show_serving(parameters: &ModelStatusParameters, client: &mut dyn Client, output: &Output) {
    let Ok(response) = call_route(client, GET_MODEL_STATUS.call(parameters)) else { return };
    let Ok(status) = response.read() else { return };

    output.print(format!("{} serves now.", status.serving));
    status.notes.iter().for_each(|note| output.print(note));
}

fn show_status(status: &ModelStatus, output: &Output) {
    let serving = output.styled(HEAD, &status.serving);
    let source = status.flow.as_ref().map(|flow| format!(", and learns from the flow {flow}"));
    output.print(format!("{serving} serves as {}{}.", status.model, source.unwrap_or_default()));

    let date = status.next.at.map(|at| format!(", at {at}")).unwrap_or_default();
    output.print(format!("Next step{date}: {}", status.next.step));
    for obstacle in &status.next.obstacles {
        output.print(format!("  Waiting: {obstacle}"));
    }
    status.notes.iter().for_each(|note| output.print(note));

    output.print("\nVersions:");
    output.table(
        &["version", "state", "made", "AUC", "avg. precision", "Brier", "medium / high / critical"],
        status.versions.iter().map(version_row).collect(),
    );

    let gains: Vec<_> = status.versions.iter().filter_map(gain_row).collect();
    if !gains.is_empty() {
        output.print("\nGains over the previous version, in each job's backtest:");
        output.table(&["version", "promoted", "gain"], gains);
    }

    if !status.jobs.is_empty() {
        output.print("\nJobs:");
        let rows = status.jobs.iter().map(|job| job_row(job, output));
        output.table(&["job", "phase", "start", "gates", "reason"], rows.collect());
    }
    let newest = status.jobs.iter().find_map(|job| Some((&job.summary.id, job.report.as_ref()?)));
    if let Some((id, report)) = newest {
        output.print(format!("\nGates of {id} (`verdict admin learning show JOB` has others):"));
        show_report(report, output);
    }
}

fn version_row(version: &RegisteredVersion) -> Vec<String> {
    let measure =
        |name: &str| or_dash(version.measures.get(name).map(|value| format!("{value:.4}")));
    let thresholds = version
        .thresholds
        .map(|[medium, high, critical]| format!("{medium} / {high} / {critical}"));
    vec![
        format!("{}@{}", version.name, version.version),
        as_text(&version.state),
        day(version.created_at),
        measure("auc"),
        measure("average_precision"),
        measure("brier"),
        or_dash(thresholds),
    ]
}

fn gain_row(version: &RegisteredVersion) -> Option<Vec<String>> {
    let label = format!("{}@{}", version.name, version.version);
    Some(vec![label, day(version.promoted_at), version.gain.clone()?])
}

fn job_row(JobGates { summary, report }: &JobGates, output: &Output) -> Vec<String> {
    let gates = report.as_ref().map(|report| {
        let all = report.checks.iter().chain(&report.gates);
        format!("{} of {} passed", all.clone().filter(|gate| gate.passed).count(), all.count())
    });
    vec![
        summary.id.clone(),
        styled_phase(summary.phase, output),
        day(Some(summary.started_at)),
        or_dash(gates),
        summary.reason.clone(),
    ]
}

fn day(at: Option<TimestampMs>) -> String {
    or_dash(at.and_then(|at| Some(at.to_string().split_once('T')?.0.to_owned())))
}

fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| "-".to_owned())
}
