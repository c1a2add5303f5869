//! The command `cases close`.

use clap::{ArgGroup, Args};
use verdict_api::{
    CLOSE_CASES, CaseParameters, CloseCases, ClosedCases, GET_CASE, LIST_QUEUES, QueueParameters,
};
use verdict_config::time::DurationMs;
use verdict_config::{ObjectKind, TimestampMs};

use super::{QueueName, duration};
use crate::client::{HttpClient, call_route};
use crate::output::Output;
use crate::{CommandResult, EXIT_OK, Failure, completion};

pub(super) const HELP: &str =
    "A closed case has the reason `closed` and no label. Webhooks and the stream report it as resolved.
Cases with a sanctions hit, cases in review and cases of a random sample stay open.
It needs an operator, or an editor with the scope `cases`. If it is interrupted, run it again.

Examples:
  verdict cases close payments --like 4711 --expected-loss-max 5 --dry-run
  verdict cases close payments --older-than 14d --why \"the orders are cancelled\"
  verdict cases close deleted_queue --all --why \"card testing\"";

const FILTERS: [&str; 6] = ["older_than", "since", "until", "flow", "like", "expected_loss_max"];

/// Arguments of `cases close`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("choice").args(FILTERS).arg("all").required(true).multiple(true)))]
pub(super) struct CloseArgs {
    #[command(flatten)]
    name: QueueName,
    /// Only cases that opened and got their last decision at least so long ago, such as 14d.
    #[arg(long, value_name = "AGE", value_parser = duration)]
    older_than: Option<DurationMs>,
    /// Only cases whose decisions were all made at this time or later.
    #[arg(long, value_name = "TIME", value_parser = TimestampMs::parse)]
    since: Option<TimestampMs>,
    /// Only cases whose decisions were all made before this time.
    #[arg(long, value_name = "TIME", value_parser = TimestampMs::parse)]
    until: Option<TimestampMs>,
    /// Only cases of this flow.
    #[arg(long, value_name = "FLOW", add = completion::object_names(ObjectKind::Flow))]
    flow: Option<String>,
    /// Only cases whose decisions have the same reason codes as those of this case.
    #[arg(long, value_name = "CASE")]
    like: Option<u64>,
    /// Only cases whose expected loss is at most this amount. A case has it rounded: 1,049 as 1,000.
    #[arg(long, value_name = "AMOUNT")]
    expected_loss_max: Option<u64>,
    /// In place of a filter: all cases of the queue.
    #[arg(long, conflicts_with_all = FILTERS)]
    all: bool,
    /// The reason, for the audit. Leave personal data out.
    #[arg(long, value_name = "TEXT", required_unless_present = "dry_run")]
    why: Option<String>,
    /// Count the cases, and close none.
    #[arg(long)]
    dry_run: bool,
}

fn to_request(arguments: &CloseArgs, client: &mut HttpClient) -> Result<CloseCases, Failure> {
    let pattern = match arguments.like {
        Some(key) => {
            Some(call_route(client, GET_CASE.call(&CaseParameters { key }))?.read()?.pattern)
        }
        None => None,
    };
    Ok(CloseCases {
        older_than: arguments.older_than,
        since: arguments.since,
        until: arguments.until,
        flow: arguments.flow.clone(),
        pattern,
        expected_loss_max: arguments.expected_loss_max,
        why: arguments.why.clone().unwrap_or_default(),
        dry_run: arguments.dry_run,
        cursor: None,
    })
}

pub(super) fn run(
    arguments: &CloseArgs,
    client: &mut HttpClient,
    output: &Output,
) -> CommandResult {
    let mut request = to_request(arguments, client)?;
    let parameters = QueueParameters { key: arguments.name.queue.clone() };
    let queues = call_route(client, LIST_QUEUES.call(&()))?.read()?.queues;
    let backlog = queues.iter().find(|backlog| backlog.definition.queue == parameters.key);
    let open = backlog.map_or(0, |backlog| backlog.open);

    let bar = output.progress(open, if request.dry_run { "counting" } else { "closing" });
    let mut all = ClosedCases::default();
    loop {
        let page = call_route(client, CLOSE_CASES.call(&parameters).body(&request))?.read()?;
        all.closed += page.closed;
        all.kept_with_hit += page.kept_with_hit;
        all.kept_in_review += page.kept_in_review;
        all.kept_sampled += page.kept_sampled;
        bar.set_position(all.closed);

        request.cursor = page.next;
        if request.cursor.is_none() {
            break;
        }
    }
    bar.finish_and_clear();

    if output.is_json() {
        output.json(&all);
    } else {
        print_result(&all, request.dry_run, output);
    }
    Ok(EXIT_OK)
}

fn print_result(all: &ClosedCases, is_dry_run: bool, output: &Output) {
    let verb = if is_dry_run { "Would close" } else { "Closed" };
    output.print(format!("{verb} {} case(s) without a label.", all.closed));

    for (count, cause) in [
        (all.kept_with_hit, "with a sanctions hit, or a link to a terminated merchant"),
        (all.kept_in_review, "that are in review"),
        (all.kept_sampled, "of a random sample"),
    ] {
        if count > 0 {
            output.print(format!("Still open: {count} case(s) {cause}."));
        }
    }
}
