//! The commands `verdict admin alerts ...`.

use clap::{Args, Subcommand};
use verdict_api::{ALERTS, AlertList, AlertReport, TEST_ALERTS};
use verdict_config::definition::SilenceDefinition;
use verdict_config::model::sha256_hex;
use verdict_config::settings::AlertSeverity;
use verdict_config::time::DurationMs;
use verdict_config::{ObjectKind, TimestampMs};

use super::changes::{self, WriteArgs};
use crate::client::{Client, call_route};
use crate::output::{BAD, FAINT, GOOD, Output, WARN, as_text};
use crate::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure, completion};

/// Commands for alerts.
#[derive(Debug, Subcommand)]
pub enum AlertsCommand {
    /// List the alerts, the silences, and the progress of each webhook.
    #[command(after_help = "Example: verdict admin alerts list")]
    List,
    /// Send no webhook for some alerts for a time. Repeating the command sets a new end.
    #[command(
        after_help = "Example: verdict admin alerts silence --subject rollout/fraud-v2 --for 2h --comment drill"
    )]
    Silence(SilenceArgs),
    /// End a silence now.
    #[command(after_help = "Example: verdict admin alerts unsilence 3fa85f6457b2")]
    Unsilence {
        /// Name of the silence, as shown by `list`.
        #[arg(add = completion::object_names(ObjectKind::Silence))]
        name: String,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// Send a test alert and its resolution from the responding node to each of its targets.
    #[command(after_help = "Example: verdict admin --node 127.0.0.1:7722 alerts test")]
    Test,
}

/// Arguments of `alerts silence`.
#[derive(Debug, Args)]
#[group(id = "which", required = true, args = ["alert", "subject", "all"])]
pub struct SilenceArgs {
    /// Only alerts of this name.
    #[arg(long, value_name = "NAME")]
    alert: Option<String>,
    /// Only alerts about this object.
    #[arg(long, value_name = "KIND/NAME")]
    subject: Option<String>,
    /// All alerts.
    #[arg(long, conflicts_with_all = ["alert", "subject"])]
    all: bool,
    /// Duration, like 90m, 1h30m, 7d or 2w.
    #[arg(long = "for", value_name = "TIME", value_parser = |text: &str| DurationMs::try_from(text.to_owned()))]
    duration: DurationMs,
    /// Reason for the silence.
    #[arg(long)]
    comment: String,
    #[command(flatten)]
    write: WriteArgs,
}

/// Runs a command for alerts.
pub fn run(command: &AlertsCommand, client: &mut dyn Client, output: &Output) -> CommandResult {
    match command {
        AlertsCommand::List => {
            call_route(client, ALERTS.call(&()))?.show(output, |list| show(list, output))
        }
        AlertsCommand::Silence(arguments) => silence(arguments, client, output),
        AlertsCommand::Unsilence { name, write } => {
            let change = changes::delete(ObjectKind::Silence, name, None);
            changes::propose(client, vec![change], write, "verdict admin alerts unsilence", output)
        }
        AlertsCommand::Test => test(client, output),
    }
}

fn silence(arguments: &SilenceArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    let SilenceArgs { alert, subject, duration, comment, write, .. } = arguments;
    let mut name = sha256_hex(serde_json::json!([alert, subject]).to_string().as_bytes());
    name.truncate(12);
    let silence = SilenceDefinition {
        alert: alert.clone(),
        subject: subject.clone(),
        until: TimestampMs(verdict_supervision::clock::now().0.saturating_add(duration.0)),
        comment: comment.clone(),
    };
    // A mistyped name would silence nothing. It is no error, because an alert may begin later.
    let list = call_route(client, ALERTS.call(&())).and_then(|reply| reply.read()).ok();
    let now = verdict_supervision::clock::now();
    let is_covered = |alert: &AlertReport| silence.covers(&alert.name, &alert.subject, now);
    if list.is_some_and(|list| !list.alerts.iter().any(is_covered)) {
        output.warn("no alert that fires now matches: `verdict admin alerts list` has the names");
    }
    let change = changes::put(ObjectKind::Silence, &name, None, changes::to_value(&silence)?);
    changes::propose(client, vec![change], write, comment, output)
}

fn test(client: &mut dyn Client, output: &Output) -> CommandResult {
    let test = call_route(client, TEST_ALERTS.call(&()))?.read()?;
    if test.targets.is_empty() {
        let message = format!("node {} has no target: set alerts.targets", test.node_id);
        return Err(Failure::new(message));
    }
    if output.is_json() {
        output.json(&test);
    }
    let rows = test.targets.iter().map(|target| {
        vec![target.name.clone(), describe_delivery(target.error.as_deref(), output)]
    });
    output.table(&["target", "delivery"], rows.collect());
    Ok(if test.targets.iter().all(|target| target.error.is_none()) { EXIT_OK } else { EXIT_FAULTS })
}

fn show(list: AlertList, output: &Output) {
    if list.alerts.is_empty() {
        output.print("No alert fires.");
    }
    for alert in list.alerts.iter().chain(list.resolved.iter().take(5)) {
        let AlertReport { name, subject, severity, summary, since, .. } = alert;
        let (style, state) = match severity {
            _ if alert.resolved_at.is_some() => (GOOD, "resolved".to_owned()),
            _ if alert.silenced_by.is_some() => (FAINT, "silenced".to_owned()),
            AlertSeverity::Critical => (BAD, as_text(severity)),
            _ => (WARN, as_text(severity)),
        };
        let state = output.styled(style, &format!("{state:<8}"));
        output.print(format!("{state}  {name} of {subject}, began {since}"));
        output.print(format!("          {summary}"));
        if let (Some(action), None) = (&alert.action, alert.resolved_at) {
            output.print(format!("          {} {action}", output.styled(BAD, "page:")));
        }
    }
    if !list.silences.is_empty() {
        let or_all = |text: Option<String>| text.unwrap_or_else(|| "all".to_owned());
        let rows = list.silences.into_iter().map(|it| {
            vec![it.name, or_all(it.alert), or_all(it.subject), it.until.to_string(), it.comment]
        });
        output.table(&["silence", "alert", "subject", "until", "comment"], rows.collect());
    }
    if !list.targets.is_empty() {
        let rows = list.targets.into_iter().map(|it| {
            let delivery = describe_delivery(it.error.as_deref(), output);
            vec![it.name, it.pending.to_string(), it.dropped.to_string(), delivery]
        });
        output.table(&["target", "pending", "dropped", "delivery"], rows.collect());
    }
}

fn describe_delivery(error: Option<&str>, output: &Output) -> String {
    error.map_or_else(|| output.styled(GOOD, "ok"), |error| output.styled(BAD, error))
}
