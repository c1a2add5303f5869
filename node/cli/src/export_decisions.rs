//! The command `export-decisions`: the records of the cluster as lines of JSON.

mod numbers;

use std::io::{BufWriter, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};

use clap::Args;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use verdict_api::{
    EXPORT_DECISIONS, NodeStatus, SearchCoverage, SearchParameters, UnreadableRecord,
};
use verdict_config::TimestampMs;

use super::client::{Client, HttpClient, unreadable};
use super::data::unwritable;
use super::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure};
use crate::decisions::PAGE_MAX;
use crate::decisions::filters::{FilterArgs, add_coverage, report_coverage};
use crate::output::Output;

/// The text below the options of `export-decisions`.
pub const HELP: &str = "Each line has one decision with its input, windows, features and \
outcomes, newest first. A decimal is a number with all its digits, also if it was sent as a text. \
Only a key with the scope sensitive sees sensitive fields. The command ends with \
status 3 if a record cannot be read. If the records of a member or of a flow are missing, it \
ends with status 3 and writes no file. Standard output still gets the other records.

Example: verdict export-decisions --since 2026-12-01 --flow payment --out payments.jsonl";

/// The most bytes of a page.
const PAGE_BYTES_MAX: u64 = 256 << 20;

/// Arguments of `export-decisions`.
#[derive(Debug, Args)]
pub struct ExportDecisionsArgs {
    #[command(flatten)]
    filters: FilterArgs,
    /// Export the records of all nodes. This is the default.
    #[arg(long)]
    cluster: bool,
    /// Export only the records of the node that is asked.
    #[arg(long, conflicts_with = "cluster")]
    local: bool,
    /// Keep each number as it was sent, and decimal windows and features as texts.
    #[arg(long)]
    as_sent: bool,
    /// File to write, readable by its owner only; default: standard output.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

pub(super) fn parse_time(text: &str) -> Result<TimestampMs, &'static str> {
    serde_json::from_value(text.into())
        .map_err(|_| "expected a date like 2026-12-01, or a time like 2026-12-01T08:00:00Z")
}

/// The result of an export.
#[derive(Default, Serialize)]
struct Summary {
    decisions: u64,
    unreadable: u64,
    /// Members whose records are not in the export.
    other_nodes: Vec<u64>,
    #[serde(flatten)]
    coverage: SearchCoverage,
}

impl Summary {
    fn is_whole(&self) -> bool {
        self.other_nodes.is_empty() && self.coverage.flows_left_out.is_empty()
    }
}

/// A page whose records stay as the node sent them.
#[derive(Deserialize)]
struct RawPage {
    records: Vec<Box<RawValue>>,
    unreadable: Vec<UnreadableRecord>,
    next: Option<String>,
    #[serde(flatten)]
    coverage: SearchCoverage,
}

/// Writes records. Returns [`EXIT_FAULTS`] if one cannot be read, or those of a member are missing.
pub fn export(
    arguments: &ExportDecisionsArgs,
    client: &mut HttpClient,
    output: &Output,
) -> CommandResult {
    let summary = match &arguments.out {
        None => write_records(arguments, client, &mut crate::output::json_lines(), output)?,
        Some(path) => {
            let failed = |error: std::io::Error| Failure::new(unwritable(path, &error));
            if path.extension().is_some_and(|it| it.eq_ignore_ascii_case("csv")) {
                output.note(
                    "The file gets JSON lines, whatever its name. The console downloads CSV.",
                );
            }
            // The file gets its name only when it is complete.
            let folder = path.parent().unwrap_or(Path::new("."));
            let mut file = tempfile::NamedTempFile::new_in(folder).map_err(failed)?;
            let summary = write_records(arguments, client, &mut file, output)?;
            let name = path.display();
            if summary.is_whole() {
                file.as_file().sync_all().map_err(failed)?;
                file.persist(path).map_err(|error| failed(error.error))?;
                output.print(format!("Wrote {} decisions to {name}.", summary.decisions));
            } else {
                output.error(format!(
                    "{name} is not written, because records are missing. Leave those out with \
                     --flow or --local, or take the others from standard output"
                ));
            }
            if output.is_json() {
                output.json(&summary);
            }
            summary
        }
    };
    report_coverage(&summary.coverage, output);
    Ok(if summary.is_whole() && summary.unreadable == 0 { EXIT_OK } else { EXIT_FAULTS })
}

fn write_records(
    arguments: &ExportDecisionsArgs,
    client: &mut HttpClient,
    target: &mut dyn Write,
    output: &Output,
) -> Result<Summary, Failure> {
    warn_of_unknown_flow(arguments, client, output)?;

    let mut summary = Summary::default();
    let filter = arguments.filters.to_filter(arguments.cluster || !arguments.local)?;
    let parameters = SearchParameters { filter, limit: Some(PAGE_MAX), ..Default::default() };
    let (bar, client) = (output.progress(0, "exporting decisions"), &*client);
    let written = std::thread::scope(|scope| {
        // The node reads the next page while this thread writes the last.
        let (sender, pages) = sync_channel(1);
        scope.spawn(move || fetch_pages(client, parameters, &sender));
        for page in pages {
            let page = page?;
            match write_lines(target, &page, arguments.as_sent) {
                // The reader of a pipe, such as `head`, needs no more.
                Err(error) if error.kind() == ErrorKind::BrokenPipe => break,
                written => written.map_err(anyhow::Error::from)?,
            }
            for UnreadableRecord { code, decision_id: id, detail } in &page.unreadable {
                output.warn(format!("{code} decision {id} is not in the export: {detail}"));
            }
            summary.decisions += page.records.len() as u64;
            summary.unreadable += page.unreadable.len() as u64;
            add_coverage(&mut summary.coverage, page.coverage);
            bar.set_position(summary.decisions);
        }
        Ok::<(), Failure>(())
    });
    bar.finish_and_clear();
    summary.other_nodes.extend(summary.coverage.missing.iter().flatten());
    written.map(|()| summary)
}

/// Sends each page until the last one, a failure, or the end of the receiver.
fn fetch_pages(
    client: &HttpClient,
    mut parameters: SearchParameters,
    sender: &SyncSender<Result<RawPage, Failure>>,
) {
    let mut bytes = Vec::new();
    // Each cursor is older than the one before, so new decisions do not prolong the export.
    loop {
        bytes.clear();
        let page = client.read_stream(&EXPORT_DECISIONS.call(&parameters)).and_then(|body| {
            body.take(PAGE_BYTES_MAX).read_to_end(&mut bytes).map_err(anyhow::Error::from)?;
            serde_json::from_slice::<RawPage>(&bytes).map_err(|error| unreadable(&error))
        });
        parameters.cursor = page.as_ref().ok().and_then(|page| page.next.clone());
        if sender.send(page).is_err() || parameters.cursor.is_none() {
            return;
        }
    }
}

fn write_lines(target: &mut dyn Write, page: &RawPage, as_sent: bool) -> std::io::Result<()> {
    let mut lines = BufWriter::with_capacity(256 << 10, target);
    for record in &page.records {
        if as_sent {
            writeln!(lines, "{}", record.get())?;
        } else {
            writeln!(lines, "{}", numbers::apply_types(record)?)?;
        }
    }
    lines.flush()
}

fn warn_of_unknown_flow(
    arguments: &ExportDecisionsArgs,
    client: &mut HttpClient,
    output: &Output,
) -> Result<(), Failure> {
    let status: NodeStatus = client.status()?.read()?;
    if let Some(flow) = arguments.filters.flow.as_ref().filter(|flow| !status.flows.contains(flow))
    {
        output.warn(format!(
            "the node serves no flow {flow:?}; it serves {}",
            status.flows.join(", ")
        ));
    }
    Ok(())
}
