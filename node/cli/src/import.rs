//! The command `verdict import`: converts files of other systems to objects, events and outcomes.

mod events;
pub mod history;
mod outcomes;
mod ranges;
mod sanctions;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use serde::Serialize;
use verdict_api::ChangeResponse;
use verdict_config::catalogue::{FLAG_FILE_ENDING, read_files};
use verdict_config::flags::{RelaxReport, file_text, parse_strict, relax_document};
use verdict_config::{Fault, Faults};

use super::admin::changes;
use super::connect::Target;
use super::{CommandResult, EXIT_OK, Failure, data, objects};
use crate::catalogue_dir;
use crate::output::{Output, WARN};

/// Help text after the options of `import flagd`.
pub const FLAGD_HELP: &str = "\
flagd serves some flags that violate its own schema. The import lists these flags and sets \"strict\": false
on them, so that Verdict serves them as flagd does.

Example: verdict import flagd allFlags.flagd.json --catalogue ./catalogue
         verdict import flagd allFlags.flagd.json --why \"flags of the old server\"";

/// Formats to import.
#[derive(Debug, Subcommand)]
pub enum ImportCommand {
    /// Import a flagd file into a catalogue folder or a node.
    #[command(after_help = FLAGD_HELP)]
    Flagd(FlagdArgs),
    /// Backfill a node with past decisions and their outcomes, at their original times.
    #[command(after_help = history::HELP)]
    History(Box<history::ImportHistoryArgs>),
    /// Backfill the velocity windows of a flow with past events from a table.
    #[command(after_help = events::HELP)]
    Events(events::EventsArgs),
    /// Report outcomes from a table, such as chargebacks, by your own ids.
    #[command(after_help = outcomes::HELP)]
    Outcomes(outcomes::OutcomesArgs),
    /// Make a sanctions list from the files of OFAC, the UN, the EU, the UK, trade.gov or OpenSanctions.
    #[command(after_help = sanctions::HELP)]
    Sanctions(sanctions::SanctionsArgs),
    /// Make a table of IP ranges from a MaxMind DB file, or the CSV of Tor, DB-IP or IP2Location.
    #[command(after_help = ranges::HELP)]
    Ranges(ranges::RangesArgs),
}

/// Arguments of `import flagd`.
#[derive(Debug, Args)]
pub struct FlagdArgs {
    /// flagd file to import.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Write to this catalogue folder instead of a node.
    #[arg(long, value_name = "DIR")]
    catalogue: Option<PathBuf>,
    /// Only show what would change.
    #[arg(long)]
    dry_run: bool,
    /// Reason for the history.
    #[arg(long, value_name = "TEXT", default_value = "verdict import flagd")]
    why: String,
    #[command(flatten)]
    accepted: crate::accept::AcceptArgs,
    #[command(flatten)]
    target: Target,
}

/// Runs an import command.
pub fn run(command: &ImportCommand, output: &Output) -> CommandResult {
    match command {
        ImportCommand::Flagd(arguments) => import_flagd(arguments, output),
        ImportCommand::Sanctions(arguments) => sanctions::import(arguments, output),
        ImportCommand::Ranges(arguments) => ranges::import(arguments, output),
        ImportCommand::History(arguments) => history::import(arguments, output),
        ImportCommand::Events(arguments) => events::import(arguments, output),
        ImportCommand::Outcomes(arguments) => outcomes::import(arguments, output),
    }
}

/// An imported file: its path and text in a catalogue folder, and the findings.
struct Imported {
    path: String,
    text: Vec<u8>,
    flags: usize,
    findings: Faults,
}

/// The result of an import.
#[derive(Serialize)]
struct ImportReport<'a> {
    file: &'a Path,
    flags: usize,
    findings: Vec<verdict_api::Fault>,
    /// The file that was written; only with a catalogue folder.
    #[serde(skip_serializing_if = "Option::is_none")]
    written: Option<PathBuf>,
    /// Number of changes; only with a node.
    #[serde(skip_serializing_if = "Option::is_none")]
    changes: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<u64>,
}

fn import_flagd(arguments: &FlagdArgs, output: &Output) -> CommandResult {
    let imported = read_flagd(&arguments.file)?;
    let mut report = ImportReport {
        file: &arguments.file,
        flags: imported.flags,
        findings: imported.findings.iter().map(verdict_api::Fault::from).collect(),
        written: None,
        changes: None,
        revision: None,
    };
    if !output.is_json() {
        for found in &imported.findings {
            let place = format!("{}: {}", arguments.file.display(), found.path);
            output.print(format!("{} {place}: {}", output.styled(WARN, "finding"), found.message));
        }
    }
    match &arguments.catalogue {
        Some(dir) => {
            let place = dir.join(&imported.path);
            if !arguments.dry_run {
                check_folder(dir, &imported)?;
                data::write_bytes(&place, &imported.text)?;
            }
            report.written = Some(place);
        }
        None => {
            let files = BTreeMap::from([(imported.path.clone(), imported.text.clone())]);
            let text = read_files(&files)?;
            let mut client = arguments.target.connect()?;
            let present = objects::fetch(&mut client)?;
            let changes =
                catalogue_dir::changes(&text, &present, false).map_err(anyhow::Error::from)?;
            report.changes = Some(changes.len());
            if !changes.is_empty() {
                let why = arguments.accepted.add_to(&arguments.why);
                let response = objects::propose(&mut client, &changes, &why, arguments.dry_run)?;
                report.revision = Some(match changes::read_change(&response)? {
                    ChangeResponse::Applied(done) => done.revision,
                    ChangeResponse::DryRun(effect) => effect.revision,
                });
            }
        }
    }
    print_report(&report, arguments.dry_run, output);
    Ok(EXIT_OK)
}

/// Checks that the folder stays valid with the file. Otherwise a node that watches the folder would
/// reject it.
fn check_folder(dir: &Path, imported: &Imported) -> Result<(), Failure> {
    if !dir.is_dir() {
        return Ok(());
    }
    let mut files =
        catalogue_dir::read_dir(dir).map_err(|error| Failure::new(error.to_string()))?;
    files.insert(imported.path.clone(), imported.text.clone());
    read_files(&files)?;
    Ok(())
}

/// Reads a flagd file, marks the flags that violate the schema as not strict, and checks the result.
fn read_flagd(file: &Path) -> Result<Imported, Failure> {
    let source = file.display();
    let bytes = data::read_bytes(file)?;
    let name = file.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let stem = name.strip_suffix(FLAG_FILE_ENDING).or_else(|| name.strip_suffix(".json"));
    let stem = stem.filter(|stem| !stem.is_empty() && !stem.starts_with('.')).ok_or_else(|| {
        Failure::new(format!("{source}: a flagd file is named NAME{FLAG_FILE_ENDING} or NAME.json"))
    })?;
    let path = format!("flags/{stem}{FLAG_FILE_ENDING}");
    let with_source = |faults: Faults| -> Faults {
        let place = |fault: Fault| Fault { file: Some(source.to_string()), ..fault };
        faults.into_iter().map(place).collect()
    };
    let mut document = parse_strict(&bytes).map_err(|fault| with_source(vec![fault.into()]))?;
    let RelaxReport { findings, is_changed } = relax_document(&mut document, &BTreeSet::new());
    let text = if is_changed { file_text(&document).into_bytes() } else { bytes };
    let read = read_files(&BTreeMap::from([(path.clone(), text.clone())])).map_err(with_source)?;
    let flags = read.objects.keys().filter(|id| id.kind == verdict_config::ObjectKind::Flag);
    Ok(Imported { path, flags: flags.count(), text, findings })
}

fn print_report(report: &ImportReport<'_>, dry_run: bool, output: &Output) {
    if output.is_json() {
        output.json(report);
        return;
    }
    let (flags, would) = (report.flags, if dry_run { "would be " } else { "" });
    let what = match (&report.written, report.revision) {
        (Some(place), _) => format!("{would}written to {}", place.display()),
        (None, Some(revision)) => format!("{would}applied at revision {revision}"),
        (None, None) => "unchanged: the node has them already".to_owned(),
    };
    output.print(format!("Flags: {flags}, findings: {}, {what}.", report.findings.len()));
}
