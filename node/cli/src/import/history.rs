//! The command `verdict import history`: sends past decisions and their outcomes to a node.

mod corrections;
mod report;
mod rows;
mod sender;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;

use clap::Args;
use verdict_api::HistoryImportRequest;
use verdict_compiler::{CatalogueObjects, CompileOptions, compile};
use verdict_config::definition::FlowDefinition;
use verdict_config::time::DAY_MS;
use verdict_config::{Faults, ObjectKind, TimestampMs};
use verdict_history_files::{History, ProblemKind, guess};
use verdict_rules::RuleLimits;
use verdict_tables::TableReader;

use crate::check::FolderModels;
use crate::client::HttpClient;
use crate::connect::Target;
use crate::history::{FolderFlow, HistoryFileArgs, report_evictions, report_problems};
use crate::output::Output;
use crate::{CommandResult, EXIT_FAULTS, Failure, objects};
use corrections::Corrections;
use rows::Converter;
use sender::Sender;

/// Help text after the options.
pub const HELP: &str = "\
Each row becomes a record with its own time, and its id is the request_id. The records fill windows, \
searches, charts, backtests and training sets. They open no case and send no webhook. After an \
interruption, run the command again: it adds only what is missing.

Example: verdict import history --flow payment --data payments.csv --outcomes chargebacks.csv";

/// The outcome that says that a live decision has failed, by the status in a history.
pub(crate) const FAILURE_OUTCOME: &str = "payment_failed";
/// A history that ended this many days ago gets a note, because it leaves short windows empty.
const STALE_DAYS_MIN: i64 = 2;

/// Arguments of `import history`.
#[derive(Debug, Args)]
pub struct ImportHistoryArgs {
    /// Flow of the decisions.
    #[arg(long, value_name = "NAME")]
    pub flow: String,
    /// Folder whose history.yaml describes the files; default: one here that names them.
    #[arg(long, value_name = "DIR")]
    pub catalogue: Option<PathBuf>,
    /// State that no decision since this time is missing after the import. It ends windows_partial.
    #[arg(long, value_name = "TIME", value_parser = TimestampMs::parse)]
    pub complete_from: Option<TimestampMs>,
    /// Also import rows of a time whose records have expired. Use it only for rows that Verdict never had.
    #[arg(long)]
    pub include_expired: bool,
    /// The node.
    #[command(flatten)]
    pub target: Target,
    /// The files.
    #[command(flatten)]
    pub files: HistoryFileArgs,
}

/// Imports a history. The exit status says whether rows were rejected.
///
/// # Errors
/// A file cannot be read, or the node refuses a request.
pub fn import(arguments: &ImportHistoryArgs, output: &Output) -> CommandResult {
    let mut client = arguments.target.connect()?;
    let served = read_served_flow(&mut client, &arguments.flow)?;

    let mut files =
        arguments.files.described(arguments.catalogue.as_deref(), &arguments.flow, output)?;
    let mut table = files.open_table(Some(&arguments.flow), output)?;
    guess_status(&mut files, &mut table, served.flow.definition(), output)?;

    let keys = served.flow.key_fields();
    let mut history =
        files.open_from(table, served.flow.definition(), &keys, served.label.as_ref(), output)?;
    let mut converter = Converter::new(&served, &history, output)?;

    let template = HistoryImportRequest {
        decisions: Vec::new(),
        windows: converter.timeline.window_texts(),
        has_outcomes: history.knowledge().labels,
        remember_event_ids: !history.has_ids(),
        include_expired: arguments.include_expired,
    };
    let corrections = if history.knowledge().labels {
        Corrections::read(&mut client, &arguments.flow, output)
    } else {
        Corrections::default()
    };
    let mut sender = Sender::new(client, &served, &files, template, corrections);

    let sent = send_all(&mut history, &mut converter, &mut sender, output);
    if sent.is_err() {
        let count = sender.report.imported;
        output.warn(format!(
            "the import stopped after {count} new rows. A second run adds only what is missing"
        ));
    }
    sent?;

    sender.report.rows = history.rows();
    sender.report.rejected += converter.invalid_rows;
    if let Some(from) = arguments.complete_from {
        sender.state_complete(from, output)?;
    }

    let age_ms = history.span.map_or(0, |[_, last]| verdict_supervision::clock::now().0 - last.0);
    if age_ms >= STALE_DAYS_MIN * DAY_MS {
        output.note(format!(
            "The history ends {} days ago. Windows lack any later payments that Verdict has not \
             seen, and the console may need an earlier period to show these.",
            age_ms / DAY_MS
        ));
    }

    // The node may have these decisions, and the report counts those that it lacks.
    history.problems.0.remove(&ProblemKind::UnknownId);

    report_evictions(&converter.timeline, output);
    let status = report_problems(&history.problems, output);
    let report = sender.finish(output);
    report.print(output);
    Ok(if report.has_errors() { EXIT_FAULTS } else { status })
}

/// Finds the status of a file without a description, because no later import corrects a row's outcome.
fn guess_status(
    files: &mut HistoryFileArgs,
    table: &mut TableReader,
    flow: &FlowDefinition,
    output: &Output,
) -> Result<(), Failure> {
    if !files.saved.flow.is_empty() || files.more.outcome.is_some() || table.has_attachment() {
        return Ok(());
    }

    table.name_columns(&flow.fields);
    let guessed = guess::status(table, files.label.as_deref()).map_err(|fault| vec![fault])?;
    let is_field =
        |column: &str| flow.fields.keys().any(|name| table.column_of(name) == Some(column));
    let Some(column) = guessed.outcome.as_ref().filter(|column| !is_field(column)) else {
        return Ok(());
    };

    output.note(format!(
        "The column {column:?} gives the outcomes: {:?}. `unknown` counts as approved.",
        guessed.outcome_words
    ));
    guessed.apply(table).map_err(|fault| vec![fault])?;
    files.saved.decisions = guessed;
    Ok(())
}

/// Compiles the flow that the node serves, so that the windows of the rows are the node's.
fn read_served_flow(client: &mut HttpClient, name: &str) -> Result<FolderFlow, Failure> {
    let at_ms = verdict_supervision::clock::now().0;
    let mut catalogue = CatalogueObjects { at_ms, ..CatalogueObjects::default() };
    for (id, object) in objects::fetch_kinds(client, objects::shapes_files)? {
        catalogue.put(id, object.body.to_string().into_bytes());
    }

    let options = CompileOptions { limits: RuleLimits::default(), check: false };
    let compiled = compile(&catalogue, None, options);
    let faults = compiled.report.faults.into_iter().map(|found| found.fault);
    let state = compiled.state.ok_or_else(|| faults.collect::<Faults>())?;

    let Some(served) = state.flows.get(name) else {
        return Err(Failure::new(format!(
            "the node has no flow {name:?}: check the name, or publish the flow with `verdict apply`"
        )));
    };
    let wanted = served.flow.definition().label.as_deref();
    let label =
        state.objects_of(ObjectKind::Label).find(|label| Some(label.id.name.as_str()) == wanted);

    Ok(FolderFlow {
        flow: Arc::clone(&served.flow),
        flags: Arc::clone(&state.flags),
        label: label.and_then(|object| object.parse().ok()),
        models: FolderModels::new(Default::default()),
    })
}

fn send_all(
    history: &mut History,
    converter: &mut Converter,
    sender: &mut Sender,
    output: &Output,
) -> Result<(), Failure> {
    // The node stores one batch while this thread reads the next.
    let (queue, batches) = sync_channel(1);
    std::thread::scope(|scope| {
        let sending = scope.spawn(|| batches.into_iter().try_for_each(|batch| sender.send(batch)));
        let read = converter.read_all(history, queue, output);
        let sent = sending.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        sent.and(read)
    })?;

    let outcomes = history.take_outcomes().map_err(|fault| vec![fault])?;
    sender.send_file_outcomes(outcomes, output)
}
