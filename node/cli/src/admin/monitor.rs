//! The command `verdict admin monitor`.

use std::path::PathBuf;

use clap::Args;
use verdict_api::{
    self as api, FlowMonitoringParameters, LiveProfile, ModelMonitoringParameters,
    MonitoringParameters,
};
use verdict_config::ObjectKind;
use verdict_config::time::DurationMs;
use verdict_monitoring::tables::Page;

use super::changes::{self, WriteArgs};
use crate::client::{Client, call_route};
use crate::output::{BAD, HEAD, Output, WARN};
use crate::{CommandResult, EXIT_OK, data};

/// Examples for `--help`.
pub const HELP: &str = "Example: verdict admin monitor fraud --last 6h --out fraud.html
Example: verdict admin monitor --flow payment
Example: verdict admin monitor fraud --freeze-reference --last 24h --why \"a normal day\"";

/// Arguments of `monitor`.
#[derive(Debug, Args)]
pub struct MonitorArgs {
    /// A model or an alias; default: all models and flows.
    #[arg(value_name = "MODEL")]
    model: Option<String>,
    /// Show this flow with its rules. With a model, count only the decisions of this flow.
    #[arg(long, value_name = "FLOW")]
    flow: Option<String>,
    /// Show the evaluations of flags.
    #[arg(long, conflicts_with_all = ["model", "flow"])]
    flags: bool,
    /// Use only the windows that overlap this last span of time, such as 6h.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    last: Option<DurationMs>,
    /// Write a report that opens without a network to this HTML file.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Make these windows the model's reference for drift.
    #[arg(long, requires = "model", conflicts_with = "out")]
    freeze_reference: bool,
    /// Reason for the history.
    #[arg(long, value_name = "TEXT", requires = "freeze_reference")]
    why: Option<String>,
    /// Only show the diff.
    #[arg(long, requires = "freeze_reference")]
    dry_run: bool,
}

/// Parses a duration such as `6h`.
pub fn parse_duration(text: &str) -> Result<DurationMs, String> {
    DurationMs::try_from(text.to_owned())
}

/// Shows a report, or freezes a reference.
pub fn run(arguments: &MonitorArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    if let Some(path) = &arguments.out {
        data::check_out_file(path, output.is_json())?;
    }
    let last = arguments.last;
    let (page, drift, response) = match (arguments.model.clone(), arguments.flow.clone()) {
        (Some(name), flow) => {
            let parameters = ModelMonitoringParameters { name, flow, last };
            if arguments.freeze_reference {
                return freeze(arguments, &parameters, client, output);
            }
            let response = call_route(client, api::MODEL_MONITORING.call(&parameters))?;
            let report = response.read()?;
            (Page::of_model(&report), report.drift, response.untyped())
        }
        (None, Some(name)) => {
            let response = call_route(
                client,
                api::FLOW_MONITORING.call(&FlowMonitoringParameters { name, last }),
            )?;
            (Page::of_flow(&response.read()?), None, response.untyped())
        }
        (None, None) => {
            let response = call_route(
                client,
                api::MONITORING.call(&MonitoringParameters { last, unused_after: None }),
            )?;
            let describe = if arguments.flags { Page::of_flags } else { Page::of_overview };
            (describe(&response.read()?), None, response.untyped())
        }
    };
    if let Some(path) = &arguments.out {
        data::write_bytes(path, page.html(drift.as_ref()).as_bytes())?;
        output.note(format!("wrote {}", path.display()));
    }
    if output.is_json() {
        output.json(&response.json);
    } else if !arguments.out.as_deref().is_some_and(data::is_stdout) {
        show(page, output);
    }
    Ok(EXIT_OK)
}

fn freeze(
    arguments: &MonitorArgs,
    parameters: &ModelMonitoringParameters,
    client: &mut dyn Client,
    output: &Output,
) -> CommandResult {
    let LiveProfile { name, body } =
        call_route(client, api::LIVE_PROFILE.call(parameters))?.read()?;
    let change = changes::put(ObjectKind::Profile, &name, None, changes::to_value(&body)?);
    let write = WriteArgs {
        why: arguments.why.clone(),
        dry_run: arguments.dry_run,
        ..WriteArgs::default()
    };
    let why = format!("freeze the live window of {} as its reference", body.model);
    changes::propose(client, vec![change], &write, &why, output)
}

fn show(page: Page, output: &Output) {
    output.print(format!("{}: {}", output.styled(HEAD, &page.title), page.subtitle));
    for mut table in page.tables {
        for cell in table.rows.iter_mut().filter_map(|row| row.last_mut()) {
            match cell.as_str() {
                "drift" | "broken" => *cell = output.styled(BAD, cell),
                "warning" => *cell = output.styled(WARN, cell),
                _ => {}
            }
        }
        output.print("");
        output.print(output.styled(HEAD, table.title));
        output.table(&table.head, table.rows);
    }
    if !page.notes.is_empty() {
        output.print("");
    }
    page.notes.iter().for_each(|note| output.print(output.styled(WARN, note)));
}
