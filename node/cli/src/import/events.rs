//! The command `verdict import events`: sends past events of a flow to a node, in batches.

pub(super) mod rows;

use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::Args;
use serde::Serialize;
use verdict_api::{IMPORT_EVENTS, ImportParameters, ImportRequest, ImportedEvent};
use verdict_config::definition::FlowDefinition;
use verdict_config::time::DAY_MS;
use verdict_config::{Code, Fault, ObjectKind, TimestampMs};
use verdict_supervision::clock;

use crate::admin::changes;
use crate::client::{HttpClient, call_with_retries};
use crate::connect::Target;
use crate::history::saved;
use crate::output::Output;
use crate::tables::Purpose;
use crate::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure};
use rows::{Converter, RowReader};

/// Help text after the options.
pub const HELP: &str = "\
Columns with the name of a field of the flow are the input. Windows that a later change adds count \
the imported events too. A second import of a file adds nothing, also at another node. Import only \
requests that Verdict has not decided, or name the column with their request_id by --id.

Example: verdict import events payments.csv --flow payment --time paid_at --outcome result
         verdict import events payments.csv --flow payment --complete-from 2026-01-01";

/// Limits of one request, well below those of a node.
const BATCH_EVENTS_MAX: usize = 500;
const BATCH_BYTES_MAX: usize = 256 << 10;
/// Maximum faults that the report lists. It counts all rejected rows.
pub(super) const FAULTS_LISTED_MAX: usize = 100;

/// Arguments of `import events`.
#[derive(Debug, Args)]
pub struct EventsArgs {
    /// Table of events.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Flow of the events; default: the column `flow`.
    #[arg(long, value_name = "NAME")]
    flow: Option<String>,
    /// Column with the time of the event; default: as_of, at, time or timestamp.
    #[arg(long, value_name = "COLUMN")]
    time: Option<String>,
    /// Column with a unique id; default: request_id or id, else the content of the row.
    #[arg(long, value_name = "COLUMN")]
    id: Option<String>,
    /// Column with the outcome, such as approve or decline; default: outcome.
    #[arg(long, value_name = "COLUMN")]
    outcome: Option<String>,
    /// Column with the label that came later, such as 1 or 0; default: label.
    #[arg(long, value_name = "COLUMN")]
    label: Option<String>,
    /// Column with the time of the label; default: labelled_at, else the time of the event.
    #[arg(long, value_name = "COLUMN")]
    label_time: Option<String>,
    /// State that no event since this time is missing after the import. It ends windows_partial.
    #[arg(long, value_name = "TIME", value_parser = TimestampMs::parse)]
    complete_from: Option<TimestampMs>,
    /// Catalogue folder whose history.yaml describes the file; default: one in this folder that names it.
    #[arg(long, value_name = "DIR")]
    catalogue: Option<PathBuf>,
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    table: crate::tables::TableArgs,
}

/// The result of an import.
#[derive(Default, Serialize)]
struct Report {
    flow: String,
    rows: u64,
    imported: u64,
    uncounted: u64,
    repeated: u64,
    elsewhere: u64,
    /// Rows that have replaced an imported event, and rows that a later row of the file replaces.
    replaced: u64,
    outdated: u64,
    overlapping: u64,
    /// Rows of the last day, which a sender may still send as requests.
    recent: u64,
    rejected: u64,
    ignored_columns: BTreeSet<String>,
    /// The time from which the node took the history as complete.
    complete_from: Option<TimestampMs>,
    #[serde(serialize_with = "serialize_faults")]
    faults: Vec<Fault>,
}

pub(super) fn serialize_faults<S: serde::Serializer>(
    faults: &[Fault],
    to: S,
) -> Result<S::Ok, S::Error> {
    to.collect_seq(faults.iter().map(verdict_api::Fault::from))
}

/// An import in progress.
struct Import {
    client: HttpClient,
    file: String,
    report: Report,
    has_ids: bool,
    /// The next request, with the line of each event and its size in bytes.
    events: Vec<ImportedEvent>,
    lines: Vec<u32>,
    bytes: usize,
}

impl Import {
    fn reject(&mut self, line: u32, faults: impl IntoIterator<Item = Fault>) {
        self.report.rejected += 1;
        let room = FAULTS_LISTED_MAX.saturating_sub(self.report.faults.len());
        let placed = faults.into_iter().take(room).map(|fault| match fault.line {
            Some(_) => fault,
            None => fault.at(self.file.clone(), line, 1),
        });
        self.report.faults.extend(placed);
    }

    fn add(&mut self, line: u32, event: ImportedEvent) -> Result<(), Failure> {
        let bytes = serde_json::to_vec(&event).map_or(0, |bytes| bytes.len());
        if bytes > BATCH_BYTES_MAX {
            let message = format!("the row has more than {BATCH_BYTES_MAX} bytes");
            self.reject(line, [Fault::new(Code::LimitExceeded, "", message)]);
            return Ok(());
        }
        if self.events.len() == BATCH_EVENTS_MAX || self.bytes + bytes > BATCH_BYTES_MAX {
            self.send(None)?;
        }
        self.report.recent += u64::from(clock::now().0.saturating_sub(event.at.0) < DAY_MS);
        self.events.push(event);
        self.lines.push(line);
        self.bytes += bytes;
        Ok(())
    }

    fn send(&mut self, complete_from: Option<TimestampMs>) -> Result<(), Failure> {
        let (events, lines) = (std::mem::take(&mut self.events), std::mem::take(&mut self.lines));
        self.bytes = 0;
        let call = IMPORT_EVENTS.call(&ImportParameters { key: self.report.flow.clone() });
        let call = call.body(&ImportRequest { events, complete_from, replace: self.has_ids });
        let response = call_with_retries(&self.client, &call)?.read()?;
        self.report.imported += response.imported;
        self.report.uncounted += response.uncounted;
        self.report.repeated += response.repeated;
        self.report.elsewhere += response.elsewhere;
        self.report.replaced += response.replaced;
        self.report.overlapping += response.overlapping;
        self.report.complete_from = complete_from;
        for rejected in response.rejected {
            let faults = rejected.faults.into_iter().map(|fault| {
                let code = Code::from_text(&fault.code).unwrap_or(Code::Internal);
                Fault::new(code, fault.path, fault.message)
            });
            self.reject(lines.get(rejected.position).copied().unwrap_or(1), faults);
        }
        Ok(())
    }
}

/// Imports a file. The exit status says whether rows were rejected.
pub fn import(arguments: &EventsArgs, output: &Output) -> CommandResult {
    let file = Some(arguments.file.as_path());
    let description =
        saved::find(arguments.catalogue.as_deref(), arguments.flow.as_deref(), file, output)?;
    let spelling = saved::spelling(&description, &arguments.table, file)?;
    let mut table = spelling.open(&arguments.file, Purpose::Import, output)?;

    saved::note_absent(&description.decisions, &table, output);
    let mut named = saved::columns_of(&description.decisions, file, &table);
    named.set_time(arguments.time.as_ref(), &table);
    named.id = arguments.id.clone().or(named.id);
    named.set_label(arguments.label.as_ref());
    named.label_time = arguments.label_time.clone().or(named.label_time);
    named.outcome = arguments.outcome.clone().or(named.outcome);
    named.apply(&mut table).map_err(|fault| vec![fault])?;

    let mut reader = RowReader::new(table)?;
    let flow = arguments.flow.clone().or_else(|| reader.first_text("flow"));
    let flow = flow.ok_or_else(|| {
        Failure::new(
            "the flow of the events is unknown: name it with --flow, or in a column `flow`",
        )
    })?;
    let mut client = arguments.target.connect()?;
    let definition: FlowDefinition =
        changes::value(&changes::read(&mut client, ObjectKind::Flow, &flow)?)?;
    let keys = crate::tables::read_keys(&mut client, &definition)?;
    let mut converter = Converter::new(&named, &flow, definition, &keys, &mut reader, output)?;
    let mut import = Import {
        client,
        has_ids: converter.chronicle.as_ref().is_some_and(|it| it.has_ids),
        file: arguments.file.display().to_string(),
        report: Report { flow, ..Report::default() },
        events: Vec::new(),
        lines: Vec::new(),
        bytes: 0,
    };
    let sent = send_rows(&mut reader, &mut converter, &mut import, arguments.complete_from, output);
    if sent.is_err() && import.report.imported > 0 {
        output.warn(format!(
            "the import stopped after {} events: run it again, they count once",
            import.report.imported
        ));
    }
    sent?;
    if import.report.elsewhere > 0 && import.has_ids {
        output.warn(format!(
            "another node has {} of these ids, and keeps its events: import corrections at that node",
            import.report.elsewhere
        ));
    }
    if import.report.repeated > 0 && converter.has_labels && !import.has_ids {
        output.warn(
            "rows that were imported before keep the label that they had: send later labels with \
             `verdict import outcomes`",
        );
    }
    let mut report = Report { ignored_columns: converter.ignored, ..import.report };
    report.faults.sort_by_key(|fault| fault.line);
    print_report(&report, arguments, output);
    Ok(if report.rejected == 0 { EXIT_OK } else { EXIT_FAULTS })
}

fn send_rows(
    reader: &mut RowReader,
    converter: &mut Converter,
    import: &mut Import,
    complete_from: Option<TimestampMs>,
    output: &Output,
) -> Result<(), Failure> {
    let mut meter = crate::tables::Meter::new(output, "importing");
    while let Some((line, row)) = reader.read() {
        if import.events.len() == BATCH_EVENTS_MAX {
            meter.update(import.report.rows, reader.table.rows(), "");
        }
        import.report.rows += 1;
        if converter.chronicle.as_ref().is_some_and(|it| it.is_replaced(line)) {
            import.report.outdated += 1;
            continue;
        }
        match row.and_then(|row| converter.convert(line, &row)) {
            Ok(event) => import.add(line, event)?,
            Err(fault) => import.reject(line, [fault]),
        }
    }
    import.send(None)?;
    // A rejected row is a missing event.
    if complete_from.is_some() && import.report.rejected == 0 {
        import.send(complete_from)?;
    }
    Ok(())
}

fn print_report(report: &Report, arguments: &EventsArgs, output: &Output) {
    if output.is_json() {
        output.json(report);
        return;
    }
    let Report { flow, rows, imported, uncounted, repeated, rejected, .. } = report;
    output.faults(&report.faults);
    output.print(format!(
        "Rows: {rows}. Imported into {flow}: {imported}, imported before: {repeated}, rejected: {rejected}."
    ));
    if report.replaced > 0 {
        output
            .print(format!("Rows that have replaced an event with their id: {}.", report.replaced));
        output.note("Windows of min, max, distinct, last and times may keep a replaced value until it is too old.");
    }
    if !report.ignored_columns.is_empty() {
        let names: Vec<&str> = report.ignored_columns.iter().map(String::as_str).collect();
        output
            .warn(format!("ignored columns, which are no fields of {flow}: {}", names.join(", ")));
    }
    if *uncounted > 0 {
        output.note(format!(
            "Events that no window counts at present: {uncounted}. A later window may count them."
        ));
    }
    if report.overlapping > 0 {
        output.warn(format!(
            "events from a time in which Verdict decided {flow} itself: {}. Those that it decided \
             too now count twice",
            report.overlapping
        ));
    }
    if report.recent > 0 && *imported > 0 {
        output.warn(format!(
            "rows of the last day: {}. Do not also send or replay them as decisions: they would \
             count twice, even with the same id",
            report.recent
        ));
    }
    match (arguments.complete_from, report.complete_from) {
        (_, Some(from)) => output.print(format!("The history is complete from {from}.")),
        (Some(_), None) => output.warn(
            "--complete-from had no effect, because rows were rejected: correct them, and import \
             the file again",
        ),
        (None, None) => {}
    }
}
