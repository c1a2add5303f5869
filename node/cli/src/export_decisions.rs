//! The command `export-decisions`: the records of one node as lines of JSON.

use std::io::{BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use serde::Serialize;
use verdict_admin::{CallMethod, GeneralCall, Request};
use verdict_api::{DecisionFilter, EXPORT_DECISIONS, NodeStatus, RecordPage};
use verdict_config::TimestampMs;

use super::client::Client;
use super::data::unwritable;
use super::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure};
use crate::output::Output;

/// The text below the options of `export-decisions`.
pub const HELP: &str = "Each line has one decision with its input and outcomes, newest first. \
Only a key with the role operator sees sensitive fields. Each node has the records of its own \
decisions, so run the command for every node of a cluster.

Example: verdict export-decisions --since 2026-12-01 --flow payment --out payments.jsonl";

/// Arguments of `export-decisions`.
#[derive(Debug, Args)]
pub struct ExportDecisionsArgs {
    /// Only requests that arrived then or later: a date in UTC, or a time in RFC 3339.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Option<TimestampMs>,
    /// Only requests that arrived before then.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    until: Option<TimestampMs>,
    /// Only this flow.
    #[arg(long, value_name = "NAME")]
    flow: Option<String>,
    /// Include test decisions.
    #[arg(long)]
    test: bool,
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
}

/// Writes the records of a node. Returns [`EXIT_FAULTS`] if the node cannot read one of them.
pub fn export(
    arguments: &ExportDecisionsArgs,
    client: &mut dyn Client,
    output: &Output,
) -> CommandResult {
    let summary = match &arguments.out {
        None => write_records(arguments, client, &mut std::io::stdout().lock(), output)?,
        Some(path) => {
            let failed = |error: std::io::Error| Failure::new(unwritable(path, &error));
            // The file gets its name only when it is complete.
            let folder = path.parent().unwrap_or(Path::new("."));
            let mut file = tempfile::NamedTempFile::new_in(folder).map_err(failed)?;
            let summary = write_records(arguments, client, &mut file, output)?;
            file.as_file().sync_all().map_err(failed)?;
            file.persist(path).map_err(|error| failed(error.error))?;
            if output.is_json() {
                output.json(&summary);
            }
            output.print(format!("Wrote {} decisions to {}.", summary.decisions, path.display()));
            summary
        }
    };
    Ok(if summary.unreadable == 0 { EXIT_OK } else { EXIT_FAULTS })
}

fn write_records(
    arguments: &ExportDecisionsArgs,
    client: &mut dyn Client,
    target: &mut dyn Write,
    output: &Output,
) -> Result<Summary, Failure> {
    let other_nodes = report_gaps(arguments, client, output)?;
    let mut summary = Summary { other_nodes, ..Summary::default() };
    let mut filter = DecisionFilter {
        flow: arguments.flow.clone(),
        since: arguments.since,
        until: arguments.until,
        limit: Some(500),
        test: Some(arguments.test),
        ..DecisionFilter::default()
    };
    let bar = output.progress(0, "exporting decisions");
    // Each cursor is older than the one before, so new decisions do not prolong the export.
    loop {
        let path = EXPORT_DECISIONS.call(&filter).path;
        let call = GeneralCall { method: CallMethod::Get, path, body: None };
        let page: RecordPage = client.call(&Request::Call(call))?.read()?;
        match write_lines(target, &page) {
            // The reader of a pipe, such as `head`, needs no more.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => break,
            written => written.map_err(anyhow::Error::from)?,
        }
        for record in &page.unreadable {
            let (code, id, detail) = (&record.code, &record.decision_id, &record.detail);
            output.warn(format!("{code} decision {id} is not in the export: {detail}"));
        }
        summary.decisions += page.records.len() as u64;
        summary.unreadable += page.unreadable.len() as u64;
        bar.set_position(summary.decisions);
        filter.cursor = page.next;
        if filter.cursor.is_none() {
            break;
        }
    }
    bar.finish_and_clear();
    Ok(summary)
}

fn write_lines(target: &mut dyn Write, page: &RecordPage) -> std::io::Result<()> {
    let mut lines = BufWriter::new(target);
    for record in &page.records {
        writeln!(lines, "{}", serde_json::to_string(record)?)?;
    }
    lines.flush()
}

/// Warns of an unknown flow and of other members, and returns the ids of these members.
fn report_gaps(
    arguments: &ExportDecisionsArgs,
    client: &mut dyn Client,
    output: &Output,
) -> Result<Vec<u64>, Failure> {
    let status: NodeStatus = client.call(&Request::Status {})?.read()?;
    if let Some(flow) = arguments.flow.as_ref().filter(|flow| !status.flows.contains(flow)) {
        output.warn(format!(
            "the node serves no flow {flow:?}; it serves {}",
            status.flows.join(", ")
        ));
    }
    let Some(cluster) = status.cluster else { return Ok(Vec::new()) };
    let members = cluster.peers.iter().map(|status| status.member.node_id);
    let others: Vec<u64> = members.filter(|node_id| *node_id != cluster.node_id).collect();
    for node_id in &others {
        output.warn(format!("node {node_id} has decisions of its own: export them with its --url"));
    }
    Ok(others)
}
