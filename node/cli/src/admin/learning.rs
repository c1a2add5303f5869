//! The commands `verdict admin learning ...`.

mod display;
mod registry;

use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand};
use verdict_admin::LearningRequest;
use verdict_api::{
    ChangeResponse, GET_JOB, JobParameters, JobStartRequest, JobVerb, JobVerbRequest, LIST_JOBS,
};
use verdict_config::definition::{JobPhase, Quarantine};
use verdict_config::model::sha256_hex;
use verdict_config::{ObjectKind, TimestampMs};

use super::changes::{self, WriteArgs};
use crate::client::{Client, call_route};
use crate::output::Output;
use crate::{CommandResult, EXIT_OK, Failure, completion};

pub use display::{describe_set, show_report};

/// Interval between two requests for the progress.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Commands for learning jobs.
#[derive(Debug, Subcommand)]
pub enum LearningCommand {
    /// List the models that learn, their budgets and their jobs.
    #[command(after_help = "Example: verdict admin learning list")]
    List,
    /// Show a model: the serving version, all versions with their gains, the jobs and the next step.
    #[command(after_help = "Example: verdict admin learning status risk")]
    Status {
        /// Name of the model or alias.
        #[arg(add = completion::object_names(ObjectKind::Learning))]
        model: String,
    },
    /// Stop the automatic jobs and the promotions of a model. Guardrails still roll back.
    #[command(after_help = "Example: verdict admin learning pause risk --why \"a sale\"")]
    Pause(registry::LearnerArgs),
    /// End the pause of a model.
    #[command(after_help = "Example: verdict admin learning resume risk")]
    Resume(registry::LearnerArgs),
    /// Withdraw the serving version, and bring back the previous one with its thresholds.
    #[command(after_help = "Example: verdict admin learning rollback risk --dry-run")]
    Rollback(registry::LearnerArgs),
    /// Show a job: its progress, its set, its gates and its log.
    #[command(after_help = "Example: verdict admin learning show risk-v2 --wait")]
    Show {
        /// Id of the job.
        #[arg(add = completion::object_names(ObjectKind::LearningJob))]
        id: String,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Start a job now, without a trigger.
    #[command(after_help = "Example: verdict admin learning start risk --wait")]
    Start(StartArgs),
    /// Retrain a version from its manifest, and check that the result is identical.
    #[command(after_help = "Example: verdict admin learning rebuild risk@2 --wait")]
    Rebuild(StartArgs),
    /// End a job before its rollout.
    #[command(after_help = "Example: verdict admin learning cancel risk-v2")]
    Cancel(VerbArgs),
    /// Accept a challenger, as one of its approvers. Its rollout then begins.
    #[command(after_help = "Example: verdict admin --key bob.key learning approve risk-v2")]
    Approve(VerbArgs),
    /// Let a job go on although its labels are suspect, as an operator. After a new quarantine
    /// the job checks its labels again.
    #[command(after_help = "Example: verdict admin learning release risk-v2 --why \"a backfill\"")]
    Release(VerbArgs),
    /// Exclude labels from training. The same arguments with --lift end the quarantine.
    #[command(
        after_help = "Example: verdict admin learning quarantine --key shop --since 2026-12-01T00:00:00Z"
    )]
    Quarantine(QuarantineArgs),
}

/// Arguments for waiting.
#[derive(Debug, Args)]
pub struct WaitArgs {
    /// Show the progress until the training has ended. The exit status is 1 unless it succeeded.
    #[arg(long)]
    wait: bool,
    /// The longest wait.
    #[arg(long, value_name = "SECONDS", default_value_t = 3_660)]
    wait_s: u32,
}

/// Arguments of `start` and `rebuild`.
#[derive(Debug, Args)]
pub struct StartArgs {
    /// Name of the learning object; for a rebuild NAME or NAME@VERSION.
    #[arg(add = completion::object_names(ObjectKind::Learning))]
    model: String,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    write: WriteArgs,
}

/// Arguments of every verb.
#[derive(Debug, Args)]
pub struct VerbArgs {
    /// Id of the job.
    #[arg(add = completion::object_names(ObjectKind::LearningJob))]
    id: String,
    #[command(flatten)]
    write: WriteArgs,
}

/// Arguments of `quarantine`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("sender").required(true).args(["sender_key", "source"])))]
pub struct QuarantineArgs {
    /// The API key that sent the labels.
    #[arg(long = "key", value_name = "NAME")]
    sender_key: Option<String>,
    /// Key file of the operator, as `--key` before `learning`.
    // The id is that of the global option, which would otherwise claim `--key` here.
    #[arg(id = "key", long = "key-file", value_name = "FILE")]
    _key_file: Option<std::path::PathBuf>,
    /// The source that the labels name.
    #[arg(long, value_name = "NAME")]
    source: Option<String>,
    /// The earliest time of their arrival, in RFC 3339.
    #[arg(long, value_name = "TIME", value_parser = TimestampMs::parse)]
    since: TimestampMs,
    /// The end of that time; default: none.
    #[arg(long, value_name = "TIME", value_parser = TimestampMs::parse)]
    until: Option<TimestampMs>,
    /// End the quarantine.
    #[arg(long)]
    lift: bool,
    #[command(flatten)]
    write: WriteArgs,
}

/// Runs a command for learning jobs.
pub fn run(command: &LearningCommand, client: &mut dyn Client, output: &Output) -> CommandResult {
    use LearningCommand as C;
    let (verb, VerbArgs { id, write }) = match command {
        C::List => {
            let response = call_route(client, LIST_JOBS.call(&()))?;
            return response.show(output, |list| display::show_list(&list, output));
        }
        C::Status { model } => return registry::status(model, client, output),
        C::Pause(arguments) => return registry::set_paused(arguments, true, client, output),
        C::Resume(arguments) => return registry::set_paused(arguments, false, client, output),
        C::Rollback(arguments) => return registry::roll_back(arguments, client, output),
        C::Show { id, wait } => return show(id, wait, client, output),
        C::Start(arguments) => return start(arguments, false, client, output),
        C::Rebuild(arguments) => return start(arguments, true, client, output),
        C::Quarantine(arguments) => return quarantine(arguments, client, output),
        C::Cancel(arguments) => (JobVerb::Cancel, arguments),
        C::Approve(arguments) => (JobVerb::Approve, arguments),
        C::Release(arguments) => (JobVerb::Release, arguments),
    };
    let why = write
        .why
        .clone()
        .unwrap_or_else(|| format!("verdict admin learning {} {id}", verb.as_str()));
    let body = JobVerbRequest { request_id: changes::request_id(), why, dry_run: write.dry_run };
    let request = LearningRequest::Job { id: id.clone(), verb, body }.route();
    changes::show_applied(&client.call(&request)?, output)
}

fn start(
    arguments: &StartArgs,
    rebuild: bool,
    client: &mut dyn Client,
    output: &Output,
) -> CommandResult {
    let StartArgs { model, wait, write } = arguments;
    let verb = if rebuild { "rebuild" } else { "start" };
    let body = JobStartRequest {
        request_id: changes::request_id(),
        why: write.why.clone().unwrap_or_else(|| format!("verdict admin learning {verb} {model}")),
        dry_run: write.dry_run,
        model: model.clone(),
        rebuild,
    };
    let response = client.call(&LearningRequest::Start { body }.route())?;
    match changes::read_change(&response)? {
        ChangeResponse::Applied(done) if wait.wait => {
            let id = done.applied.first().map(|it| it.name.as_str()).unwrap_or_default();
            show(id, wait, client, output)
        }
        _ => changes::show_applied(&response, output),
    }
}

fn show(id: &str, wait: &WaitArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    let job = JobParameters { key: id.to_owned() };
    let is_working = |phase| matches!(phase, JobPhase::Queued | JobPhase::Running);
    let mut response = call_route(client, GET_JOB.call(&job))?;
    if wait.wait {
        let (bar, began) = (output.progress(0, "waiting for a node"), std::time::Instant::now());
        while began.elapsed().as_secs() < u64::from(wait.wait_s) {
            let report = response.read()?;
            if !is_working(report.summary.phase) {
                break;
            }
            if let Some(progress) = report.progress {
                bar.set_length(progress.total);
                bar.set_position(progress.done);
                bar.set_message(crate::output::for_terminal(&progress.stage, false));
            }
            std::thread::sleep(POLL_INTERVAL);
            response = call_route(client, GET_JOB.call(&job))?;
        }
        bar.finish_and_clear();
    }
    response.show(output, |report| display::show_job(&report, output))?;
    let phase = response.read()?.summary.phase;
    if wait.wait && (is_working(phase) || display::is_bad(phase)) {
        return Err(Failure::new(format!("the job {id} is in the phase {phase}")));
    }
    Ok(EXIT_OK)
}

fn quarantine(
    arguments: &QuarantineArgs,
    client: &mut dyn Client,
    output: &Output,
) -> CommandResult {
    let QuarantineArgs { sender_key, source, since, until, lift, write, .. } = arguments;
    let value = Quarantine {
        key: sender_key.clone(),
        source: source.clone(),
        since: *since,
        until: *until,
    };
    let body = changes::to_value(&value)?;
    // The same arguments give the same name, so a repetition adds nothing.
    let (kind, name) =
        (ObjectKind::Quarantine, format!("{:.12}", sha256_hex(body.to_string().as_bytes())));
    if let Some(key) = sender_key
        && super::keys::may_read_keys(client)?
        && changes::read(client, ObjectKind::Key, key).is_err()
    {
        output.warn(format!(
            "The catalogue has no key {key:?}. Check the name, unless it was revoked."
        ));
    }
    if !lift && *since > verdict_supervision::clock::now() {
        output.warn(format!("--since {since} is in the future, so no present label is taken out."));
    }
    let change = if *lift {
        changes::delete(kind, &name, None)
    } else {
        changes::put(kind, &name, None, body)
    };
    changes::propose(client, vec![change], write, "verdict admin learning quarantine", output)
}
