//! The commands `screening terminate` and `screening reinstate`.

use clap::Args;
use verdict_api::{self as api, LinkedCases, TerminationResult};
use verdict_config::time::DurationMs;

use crate::CommandResult;
use crate::client::{HttpClient, call_route};
use crate::output::Output;

/// The arguments of both commands.
#[derive(Debug, Args)]
pub(super) struct StatusChangeArgs {
    /// The flow.
    flow: String,
    /// The merchant or customer (unit), as requests send it.
    unit: String,
    /// The reason. It outlives an erasure, so name nobody in it.
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
}

/// The arguments of `terminate`.
#[derive(Debug, Args)]
pub(super) struct TerminateArgs {
    #[command(flatten)]
    change: StatusChangeArgs,
    /// How long its values stay listed [default: 1825d].
    #[arg(long = "for", value_name = "DURATION", value_parser = parse_duration)]
    duration: Option<DurationMs>,
    /// One of the lists of the flow's queue [default: the only one, or terminated].
    #[arg(long, value_name = "LIST")]
    list: Option<String>,
    /// The fields to list beside the unit [default: parties, normalised fields, and those that rules look up in the list].
    #[arg(long, value_name = "FIELDS", value_delimiter = ',')]
    fields: Vec<String>,
    /// The case that led to it.
    #[arg(long, value_name = "ID")]
    case: Option<u64>,
}

fn parse_duration(text: &str) -> Result<DurationMs, serde_json::Error> {
    serde_json::from_value(text.into())
}

pub(super) fn terminate(
    arguments: &TerminateArgs,
    client: &mut HttpClient,
    output: &Output,
) -> CommandResult {
    let StatusChangeArgs { flow, unit, reason } = &arguments.change;
    let request = api::TerminateRequest {
        unit: unit.clone(),
        reason: reason.clone(),
        duration: arguments.duration,
        list: arguments.list.clone(),
        fields: arguments.fields.clone(),
        case: arguments.case,
    };

    let call = api::TERMINATE_UNIT.call(&api::ScreenedFlow { key: flow.clone() });
    call_route(client, call.body(&request))?.show(output, |result| {
        output.line(format!("{unit} is terminated."));
        show_effects(&result, output);
    })
}

fn show_effects(result: &TerminationResult, output: &Output) {
    result.warnings.iter().for_each(|warning| output.warn(warning));
    let Some(termination) = &result.termination else { return };
    if let Some(list) = &termination.list {
        let fields = termination.fields.join(", ");
        output.line(format!("The list {list} has its {fields} until {}.", termination.until));
    }

    let Some(LinkedCases { cases, is_complete }) = &termination.linked else {
        return output
            .print("The search for linked units goes on. Their cases will appear in the queue.");
    };
    let numbers: Vec<String> = cases.iter().map(|id| format!("#{id}")).collect();
    let numbers = if numbers.is_empty() { "none".to_owned() } else { numbers.join(", ") };
    output.line(format!("Cases of linked units: {numbers}."));
    if !is_complete {
        output.warn("further units may be linked: a node is away, there are too many, a record is unreadable, or the flow has no queue");
    }
}

pub(super) fn reinstate(
    arguments: &StatusChangeArgs,
    client: &mut HttpClient,
    output: &Output,
) -> CommandResult {
    let StatusChangeArgs { flow, unit, reason } = arguments;
    let request = api::ReinstateRequest { unit: unit.clone(), reason: reason.clone() };

    let call = api::REINSTATE_UNIT.call(&api::ScreenedFlow { key: flow.clone() });
    call_route(client, call.body(&request))?.show(output, |result| {
        output.line(format!("{unit} is reinstated. Removed entries: {}.", result.entries));
        result.warnings.iter().for_each(|warning| output.warn(warning));
    })
}
