//! The command `admin experiment export`: exposures and outcomes of the whole cluster in one file.

mod parquet_file;

use std::io::{BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use serde::Serialize;
use verdict_api::{
    EXPORT_EXPERIMENT, EXPORT_LINES_MAX, ExportGap, ExportParameters, ExportedEvent, ExportedKind,
    GapReason,
};
use verdict_config::TimestampMs;

use self::parquet_file::ParquetFile;
use crate::client::{Client, call_route};
use crate::data::unwritable;
use crate::export_decisions::parse_time;
use crate::output::Output;
use crate::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure};

pub const HELP: &str = "Each line is an exposure or an outcome. Only a key with the role operator \
sees units; every line has a keyed hash of its unit. The exit status is 3 if records of a node are \
missing.

Example: verdict admin experiment export stricter --out events.parquet";

/// Arguments of `admin experiment export`.
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Key of the experiment.
    #[arg(value_name = "KEY")]
    experiment: String,
    /// Only lines that were recorded then or later. Each export prints the time for the next one.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Option<TimestampMs>,
    /// Only lines that were recorded before then; default: now.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    until: Option<TimestampMs>,
    /// The format; default: parquet for a file with this ending, else jsonl.
    #[arg(long, value_enum, requires_if("parquet", "out"))]
    format: Option<Format>,
    /// File to write, readable by its owner only; default: standard output.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    /// One JSON object a line.
    Jsonl,
    /// Apache Parquet.
    Parquet,
}

/// The result of an export.
#[derive(Default, Serialize)]
struct Summary {
    exposures: u64,
    outcomes: u64,
    gaps: Vec<ExportGap>,
    /// `--since` of the next export; `None` if this one must be repeated.
    next_since: Option<TimestampMs>,
}

/// Writes the export. Returns [`EXIT_FAULTS`] if it has gaps.
pub fn run(arguments: &ExportArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    let summary = match &arguments.out {
        Some(path) => {
            let summary = write_file(arguments, path, client, output)?;
            if output.is_json() {
                output.json(&summary);
            }
            let (exposures, outcomes, path) = (summary.exposures, summary.outcomes, path.display());
            output.print(format!("Wrote {exposures} exposures and {outcomes} outcomes to {path}."));
            summary
        }
        None => fetch(arguments, client, output, |lines| {
            write_lines(crate::output::json_lines(), &lines)
        })?,
    };
    for gap in &summary.gaps {
        output.warn(format!("records of node {} are missing: {}", gap.node_id, gap.detail));
    }
    match summary.next_since {
        Some(time) => output.note(format!("The next export continues with --since {time}")),
        None if summary.gaps.is_empty() => {}
        None => output.note("Repeat this export when all nodes respond."),
    }
    Ok(if summary.gaps.is_empty() { EXIT_OK } else { EXIT_FAULTS })
}

fn write_file(
    arguments: &ExportArgs,
    path: &Path,
    client: &mut dyn Client,
    output: &Output,
) -> Result<Summary, Failure> {
    let failed = |error: std::io::Error| Failure::new(unwritable(path, &error));
    // The file gets its name only after the last page.
    let folder = path.parent().unwrap_or(Path::new("."));
    let file = tempfile::NamedTempFile::new_in(folder).map_err(failed)?;
    let has_ending = path.extension().is_some_and(|ending| ending == "parquet");
    let summary = if arguments.format.map_or(has_ending, |format| format == Format::Parquet) {
        let mut table = ParquetFile::new(file.as_file()).map_err(failed)?;
        let summary = fetch(arguments, client, output, |lines| table.append(lines))?;
        table.finish().map_err(failed)?;
        summary
    } else {
        fetch(arguments, client, output, |lines| write_lines(file.as_file(), &lines))?
    };
    file.as_file().sync_all().map_err(failed)?;
    file.persist(path).map_err(|error| failed(error.error))?;
    Ok(summary)
}

/// Fetches all pages, and passes their lines to `write`.
fn fetch(
    arguments: &ExportArgs,
    client: &mut dyn Client,
    output: &Output,
    mut write: impl FnMut(Vec<ExportedEvent>) -> std::io::Result<()>,
) -> Result<Summary, Failure> {
    let mut parameters = ExportParameters {
        key: arguments.experiment.clone(),
        since: arguments.since,
        until: arguments.until,
        cursor: None,
        limit: Some(EXPORT_LINES_MAX),
    };
    let (mut summary, bar) = (Summary::default(), output.progress(0, "exporting"));
    // The first page fixes the end, so new records do not prolong the export.
    loop {
        let page = call_route(client, EXPORT_EXPERIMENT.call(&parameters))?.read()?;
        for line in &page.lines {
            match line.kind {
                ExportedKind::Exposure => summary.exposures += 1,
                ExportedKind::Outcome => summary.outcomes += 1,
            }
        }
        summary.gaps.extend(page.gaps);
        match write(page.lines) {
            // The reader of a pipe, such as `head`, needs no more.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => break,
            written => written.map_err(anyhow::Error::from)?,
        }
        bar.set_position(summary.exposures + summary.outcomes);
        parameters.cursor = page.next;
        if parameters.cursor.is_none() {
            let is_final = summary.gaps.iter().all(|gap| gap.reason != GapReason::Unavailable);
            summary.next_since = is_final.then_some(page.until);
            break;
        }
    }
    bar.finish_and_clear();
    Ok(summary)
}

fn write_lines(target: impl Write, lines: &[ExportedEvent]) -> std::io::Result<()> {
    let mut target = BufWriter::new(target);
    for line in lines {
        writeln!(target, "{}", serde_json::to_string(line)?)?;
    }
    target.flush()
}
