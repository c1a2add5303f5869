//! The commands `cases` and `stream`.

mod accuracy;
mod closing;
mod opening;
mod tables;

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use verdict_api::{self as api, Listing, ResolveRequest};
use verdict_config::time::DurationMs;
use verdict_config::{ObjectKind, TimestampMs};

use crate::admin::changes::request_id;
use crate::client::{HttpClient, call_route};
use crate::output::Output;
use crate::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure, completion, data};

/// Arguments of `cases`.
#[derive(Debug, Args)]
pub struct CasesArgs {
    #[command(subcommand)]
    command: CaseCommand,
}

#[derive(Debug, Args)]
struct QueueName {
    /// The queue.
    #[arg(add = completion::object_names(ObjectKind::Queue))]
    queue: String,
}

#[derive(Debug, Args)]
struct CaseNumber {
    /// Number of the case.
    case: u64,
}

impl CaseNumber {
    const fn parameters(&self) -> api::CaseParameters {
        api::CaseParameters { key: self.case }
    }
}

#[derive(Debug, Subcommand)]
enum CaseCommand {
    /// Show the queues with their backlogs.
    #[command(after_help = "Example: verdict cases queues")]
    Queues,
    /// Show a queue's backlog and times, how often each reviewer agrees with others and with outcomes, and the share that each classifier answers at its target accuracy.
    #[command(after_help = "Example: verdict cases report payments --since 2026-12-01")]
    Report {
        #[command(flatten)]
        name: QueueName,
        /// Count resolutions from this time on.
        #[arg(long, value_name = "TIME", value_parser = TimestampMs::parse)]
        since: Option<TimestampMs>,
        /// Count resolutions before this time.
        #[arg(long, value_name = "TIME", value_parser = TimestampMs::parse)]
        until: Option<TimestampMs>,
    },
    /// List the waiting cases of a queue in their order.
    #[command(after_help = "Example: verdict cases list payments --resolved")]
    List {
        #[command(flatten)]
        name: QueueName,
        /// List the newest resolved cases.
        #[arg(long)]
        resolved: bool,
        /// The most cases, up to 1000.
        #[arg(long, value_name = "COUNT", default_value_t = 50)]
        limit: u64,
        /// Continue after an earlier list.
        #[arg(long, value_name = "CURSOR")]
        cursor: Option<String>,
    },
    /// Take the next case with a lease, and show it.
    #[command(after_help = "Example: verdict cases next payments")]
    Next(QueueName),
    /// Show a case with its decision, the unit's history, notes and similar cases.
    #[command(after_help = "Example: verdict cases show 17")]
    Show(CaseNumber),
    /// Take one case, or extend your lease.
    #[command(after_help = "Example: verdict cases take 17")]
    Take(CaseNumber),
    /// Add a note to a case.
    #[command(after_help = "Example: verdict cases note 17 \"the customer confirmed by phone\"")]
    Note {
        #[command(flatten)]
        number: CaseNumber,
        /// The note.
        text: String,
    },
    /// Resolve a case that you have taken.
    #[command(
        after_help = "Example: verdict cases resolve 17 fraud --list blocked_accounts --for 30d"
    )]
    Resolve {
        #[command(flatten)]
        number: CaseNumber,
        /// One of the queue's reasons.
        reason: String,
        /// Add the customer or card (the flow's `unit`) to this list. It needs --for.
        #[arg(long, value_name = "LIST", requires = "duration")]
        list: Option<String>,
        /// The time for which the unit stays in the list.
        #[arg(long = "for", value_name = "TIME", requires = "list", value_parser = duration)]
        duration: Option<DurationMs>,
        /// List the values of these fields instead of the unit.
        #[arg(long, value_name = "FIELD", requires = "list", value_delimiter = ',')]
        fields: Vec<String>,
        /// Dismiss a false hit, as `cases show` names it. Repeat it for each: an open hit cannot be accepted.
        #[arg(long, value_name = "[FIELD/LIST/]PARTY:ENTRY", value_parser = hit_choice)]
        dismiss: Vec<api::HitChoice>,
        /// The right class, such as an industry's code.
        #[arg(long)]
        code: Option<String>,
    },
    /// Take a resolution back with its label and its list entries, and open a new case with its decisions.
    #[command(after_help = "Example: verdict cases reopen 17 \"resolved by mistake\"")]
    Reopen {
        #[command(flatten)]
        number: CaseNumber,
        /// Why the resolution is wrong. Leave personal data out.
        reason: String,
    },
    /// Pass a case that you have taken to the next queue, or to another reviewer.
    #[command(after_help = "Example: verdict cases escalate 17")]
    Escalate(CaseNumber),
    /// Return a case that you have taken to its queue.
    #[command(after_help = "Example: verdict cases release 17")]
    Release(CaseNumber),
    /// Open cases for the decisions of a search or of a recall, or for those that were skipped.
    #[command(after_help = opening::HELP)]
    Open(Box<opening::OpenArgs>),
    /// Close many cases by a filter or their age, without a label.
    #[command(after_help = closing::HELP)]
    Close(Box<closing::CloseArgs>),
}

fn hit_choice(text: &str) -> Result<api::HitChoice, &'static str> {
    let advice = "write the party's position and the entry's id, such as 1:QDi.014";
    let (place, entry_id) = text.split_once(':').ok_or(advice)?;
    let mut parts = place.rsplitn(3, '/').map(str::to_owned);
    let party = parts.next().and_then(|it| it.parse().ok()).ok_or(advice)?;
    Ok(api::HitChoice {
        party,
        entry_id: entry_id.to_owned(),
        list: parts.next(),
        field: parts.next(),
    })
}

pub(crate) fn duration(text: &str) -> Result<DurationMs, String> {
    serde_json::from_value(text.into()).map_err(|error| error.to_string())
}

/// Runs a command for cases.
pub fn run(arguments: &CasesArgs, client: &mut HttpClient, output: &Output) -> CommandResult {
    use CaseCommand as C;

    let step = match &arguments.command {
        C::Open(arguments) => return opening::run(arguments, client, output),
        C::Close(arguments) => return closing::run(arguments, client, output),
        C::Queues => {
            let response = call_route(client, api::LIST_QUEUES.call(&()))?;
            return response.show(output, |list| tables::backlogs(&list.queues, output));
        }
        C::Report { name, since, until } => {
            let parameters =
                api::ReportParameters { key: name.queue.clone(), since: *since, until: *until };
            let call = api::GET_QUEUE.call(&parameters);
            return call_route(client, call)?.show(output, |report| tables::report(report, output));
        }
        C::List { name, resolved, limit, cursor } => {
            let state = resolved.then_some(api::ListedState::Resolved);
            let queue = Some(name.queue.clone());
            let call = api::LIST_CASES.call(&api::CaseListParameters {
                queue,
                state,
                limit: Some(*limit),
                cursor: cursor.clone(),
                ..Default::default()
            });
            return call_route(client, call)?.show(output, |list| {
                tables::cases(&list.cases, output);
                if let Some(next) = &list.next {
                    output.note(format!("There are more: add --cursor {next}"));
                }
            });
        }
        C::Next(name) => {
            let request = api::NextRequest {
                queue: Some(name.queue.clone()),
                request_id: Some(request_id()),
                resume: false,
            };
            let taken = call_route(client, api::NEXT_CASE.call(&()).body(&request))?;
            return match taken.read()?.case {
                Some(case) => show(client, case.id, output),
                None => taken.show(output, |_| output.print("No case waits for you.")),
            };
        }
        C::Show(number) => return show(client, number.case, output),
        C::Note { number, text } => {
            let note = api::TextRequest { text: text.clone() };
            let noted = call_route(client, api::ADD_NOTE.call(&number.parameters()).body(&note))?;
            return noted.show(output, |note| output.print(format!("Noted as {}.", note.by)));
        }
        C::Reopen { number, reason } => {
            let request = api::ReopenRequest { reason: reason.clone() };
            let call = api::REOPEN_CASE.call(&number.parameters()).body(&request);
            return call_route(client, call)?.show(output, |reopened| {
                output
                    .print(format!("Case {} continues as case {}.", number.case, reopened.case.id));
                for effect in &reopened.not_undone {
                    output.warn(effect);
                }
            });
        }
        C::Resolve { number, reason, list, duration, fields, dismiss, code } => {
            let list = list.clone().zip(*duration).map(|(name, duration)| Listing {
                name,
                duration,
                fields: fields.clone(),
            });
            if let Some(listing) = &list {
                warn_of_idle_listing(client, number, listing, output);
            }

            let request = ResolveRequest {
                reason: reason.clone(),
                list,
                dismiss: dismiss.clone(),
                code: code.clone(),
                ..ResolveRequest::default()
            };
            api::RESOLVE_CASE.call(&number.parameters()).body(&request)
        }
        C::Take(number) => api::TAKE_CASE.call(&number.parameters()).body(&Default::default()),
        C::Escalate(number) => {
            api::ESCALATE_CASE.call(&number.parameters()).body(&Default::default())
        }
        C::Release(number) => {
            api::RELEASE_CASE.call(&number.parameters()).body(&Default::default())
        }
    };
    call_route(client, step)?.show(output, |case| tables::cases(&[case], output))
}

/// Warns if a listing would not stop the customer's next request.
///
/// A case that cannot be read from this node can still be resolved, so a failure is no error.
fn warn_of_idle_listing(
    client: &mut HttpClient,
    number: &CaseNumber,
    listing: &Listing,
    output: &Output,
) {
    let response = call_route(client, api::CASE_CONTEXT.call(&number.parameters()));
    let Ok(context) = response.and_then(|response| response.read()) else { return };

    for rule in &context.allowed_by {
        output.warn(format!(
            "the allow rule {rule} hit this case, and overrides a list rule that only declines: \
             remove the customer from its list, or give the list rule `outcome: block`"
        ));
    }

    // No refusal, because two fields can have the same values, such as two email addresses.
    let list = &listing.name;
    let Some(looked_up) = context.lookups.get(list) else { return };
    for field in listing.fields.iter().filter(|field| !looked_up.contains(field)) {
        output.warn(format!(
            "the flow looks up {} in {list}, so a listed {field} may stop nothing: use a list in \
             which it looks up {field}",
            looked_up.join(" and ")
        ));
    }
}

fn show(client: &mut HttpClient, case: u64, output: &Output) -> CommandResult {
    let response = call_route(client, api::CASE_CONTEXT.call(&api::CaseParameters { key: case }))?;
    response.show(output, |context| tables::context(&context, output))
}

/// Arguments of `stream`.
#[derive(Debug, Args)]
pub struct StreamArgs {
    /// The items to read.
    #[arg(value_enum)]
    items: Items,
    /// File with the cursor. The command begins there, and stores it after each page.
    #[arg(long, value_name = "FILE")]
    cursor_file: Option<PathBuf>,
    /// Read only the items of this flow.
    #[arg(long, value_name = "FLOW")]
    flow: Option<String>,
    /// Among the resolutions, also print each reopening.
    #[arg(long)]
    reopenings: bool,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Items {
    Resolutions,
    Decisions,
    Outcomes,
}

/// Prints the items of a stream up to its present end, one line of JSON each.
pub fn stream(arguments: &StreamArgs, client: &mut HttpClient, output: &Output) -> CommandResult {
    let StreamArgs { items, cursor_file, flow, reopenings } = arguments;
    let route =
        [&api::STREAM_RESOLUTIONS, &api::STREAM_DECISIONS, &api::STREAM_OUTCOMES][*items as usize];
    let stored =
        cursor_file.as_deref().filter(|file| file.exists()).map(data::read_bytes).transpose()?;
    let mut cursor = stored.map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned());
    let mut status = EXIT_OK;
    loop {
        let call = route.call(&api::StreamParameters {
            cursor,
            flow: flow.clone(),
            limit: Some(1_000),
            reopenings: reopenings.then_some(true),
        });
        let page = call_route(client, call)?.read()?;
        let mut lines = crate::output::json_lines();
        let written = page.items.iter().try_for_each(|item| writeln!(lines, "{item}"));
        written
            .and_then(|()| lines.flush())
            .map_err(|error| Failure::new(crate::error_text::io(&error)))?;
        cursor_file.iter().try_for_each(|file| data::write_bytes(file, page.cursor.as_bytes()))?;
        if page.has_gap {
            output.warn("items after the cursor have expired or are lost, and may be missing");
            status = EXIT_FAULTS;
        }
        if !page.more {
            page.flows_left_out
                .iter()
                .for_each(|(flow, why)| output.warn(format!("{flow} is left out: {why}")));
            page.silent
                .iter()
                .for_each(|node| output.warn(format!("the items of node {node} come later")));
            return Ok(if page.silent.is_empty() { status } else { EXIT_FAULTS });
        }
        cursor = Some(page.cursor);
    }
}
