//! The commands `verdict admin losses` and `verdict admin safe-to-stop`.

use clap::Subcommand;
use verdict_api::{
    ACCEPT_LOSSES, LOSSES, LossAcceptance, LossList, LossReport, SAFE_TO_STOP, StopParameters,
};

use crate::client::{Client, call_route};
use crate::output::{BAD, FAINT, GOOD, Output, WARN};
use crate::{CommandResult, EXIT_FAULTS, EXIT_OK};

/// Commands for lost records.
#[derive(Debug, Subcommand)]
pub enum LossesCommand {
    /// Accept losses: searches and alerts no longer name them, and their backups may be deleted.
    #[command(
        after_help = "Example: verdict admin losses accept 3fa85f6457b2 --why \"incident 7\""
    )]
    Accept {
        /// Ids of losses; default: all that are open.
        #[arg(value_name = "ID")]
        ids: Vec<String>,
        /// Reason for the audit.
        #[arg(long)]
        why: Option<String>,
        /// Only show the losses that would be accepted.
        #[arg(long)]
        dry_run: bool,
    },
}

/// Lists the losses, or accepts some.
pub fn run(
    command: Option<&LossesCommand>,
    client: &mut dyn Client,
    output: &Output,
) -> CommandResult {
    let listed = call_route(client, LOSSES.call(&()))?;
    let Some(LossesCommand::Accept { ids, why, dry_run }) = command else {
        return listed.show(output, |list| show(&list, output));
    };
    let mut chosen = listed.read()?;
    chosen.losses.retain(|it| it.accepted_by.is_none() && (ids.is_empty() || ids.contains(&it.id)));
    let open = chosen.losses.iter().map(|loss| loss.id.clone());
    let ids: Vec<String> = if ids.is_empty() { open.collect() } else { ids.clone() };
    if *dry_run || ids.is_empty() {
        if output.is_json() {
            output.json(&chosen);
        } else {
            output.print(format!("{} losses are open. Nothing has changed.", chosen.losses.len()));
            chosen.losses.iter().for_each(|loss| show_loss(loss, output));
        }
        return Ok(EXIT_OK);
    }
    let acceptance = LossAcceptance { ids, why: why.clone() };
    let accepted = call_route(client, ACCEPT_LOSSES.call(&()).body(&acceptance))?;
    accepted.show(output, |list| show(&list, output))
}

fn show(list: &LossList, output: &Output) {
    if list.losses.is_empty() {
        output.print("No loss of records is known.");
    }
    list.losses.iter().for_each(|loss| show_loss(loss, output));
}

fn show_loss(loss: &LossReport, output: &Output) {
    let state = match &loss.accepted_by {
        Some(operator) => output.styled(FAINT, &format!("accepted by {operator}")),
        None if loss.certain => output.styled(BAD, "lost"),
        None => output.styled(WARN, "possibly lost"),
    };
    let journal = loss.journal.as_ref().map(|id| format!(", journal {id}")).unwrap_or_default();
    let since = loss.since.map(|at| format!(", from {at}")).unwrap_or_default();
    let until = loss.until.map(|at| format!(", until {at}")).unwrap_or_default();
    output.print(format!("{}  {state}: {} of node {}{journal}", loss.id, loss.part, loss.node_id));

    // The times belong to the cause, and not to the advice that may follow it.
    let (cause, advice) = loss.cause.split_once(". ").unwrap_or((&loss.cause, ""));
    output.print(format!("  because {cause}{since}{until}"));
    if !advice.is_empty() {
        output.print(format!("  {advice}"));
    }
}

/// Shows whether a member can stop. The exit status is 3 if something depends on it alone.
pub fn safe_to_stop(node: &str, client: &mut dyn Client, output: &Output) -> CommandResult {
    let parameters = StopParameters { node: Some(node.to_owned()) };
    let safety = call_route(client, SAFE_TO_STOP.call(&parameters))?.read()?;
    if output.is_json() {
        output.json(&safety);
    } else {
        let (style, text) = if safety.safe { (GOOD, "can stop") } else { (BAD, "must not stop") };
        output.print(format!("Node {} {}.", safety.node_id, output.styled(style, text)));
        safety.reasons.iter().for_each(|reason| output.print(format!("  {reason}")));
        safety.warnings.iter().for_each(|warning| output.warn(warning));
    }
    Ok(if safety.safe { EXIT_OK } else { EXIT_FAULTS })
}
