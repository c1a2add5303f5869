//! The command `verdict import outcomes`: sends a file of outcomes to a node, in batches.

pub(super) mod rows;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use clap::Args;
use serde::Serialize;
use verdict_api::{
    OutcomeState, OutcomesParameters, OutcomesRequest, OutcomesResponse, REPORT_OUTCOMES,
    ReportedOutcome,
};
use verdict_config::{Code, Fault};
use verdict_history_files::corrected_lines;

use super::events::rows::RowReader;
use super::events::{FAULTS_LISTED_MAX, serialize_faults};
use crate::client::{HttpClient, call_with_retries};
use crate::connect::Target;
use crate::history::saved;
use crate::output::Output;
use crate::tables::{self, Meter, Purpose, TableArgs};
use crate::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure};
use rows::Converter;

/// Help text after the options.
pub const HELP: &str = "\
Each row names a decision or an imported event, and may have the columns flow, metric and value. \
Without metric, each row is the first positive outcome of the flow's label. A second import of a \
file adds nothing. A row with an unknown id is reported, and does not stop the others.

Example: verdict import outcomes chargebacks.csv --flow payment --id tx_id --time time";

/// Limits of one request, well below those of a node.
pub(super) const BATCH_OUTCOMES_MAX: usize = 500;
const BATCH_BYTES_MAX: usize = 256 << 10;
/// The start of the id of an outcome from a column of labels. Its time may change between imports.
pub(super) const LABEL_ID_PREFIX: &str = "label-";

/// Arguments of `import outcomes`.
#[derive(Debug, Args)]
pub struct OutcomesArgs {
    /// Table of outcomes.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Flow of the decisions; default: the column `flow`, else the flow that has the id.
    #[arg(long, value_name = "NAME")]
    flow: Option<String>,
    /// Column with the request id of the decision; default: request_id, decision_id or id.
    #[arg(long, value_name = "COLUMN")]
    id: Option<String>,
    /// Column with the time of the outcome; default: at, time, timestamp or as_of.
    #[arg(long, value_name = "COLUMN")]
    time: Option<String>,
    /// Catalogue folder whose history.yaml describes the file; default: one in this folder that names it.
    #[arg(long, value_name = "DIR")]
    catalogue: Option<PathBuf>,
    #[command(flatten)]
    target: Target,
    #[command(flatten)]
    table: TableArgs,
}

/// The result of an import.
#[derive(Default, Serialize)]
pub(super) struct Report {
    pub rows: u64,
    pub imported: u64,
    pub repeated: u64,
    /// Outcomes that wait at the node for a member that is away.
    pub pending: u64,
    pub rejected: u64,
    /// Rejected rows whose id names no decision.
    pub unknown: u64,
    /// The values of `metric` that no metric or label reads.
    pub unread: BTreeSet<String>,
    ignored_columns: Vec<String>,
    #[serde(serialize_with = "serialize_faults")]
    pub faults: Vec<Fault>,
}

/// Outcomes, each with its line.
pub(super) type Batch = Vec<(u32, ReportedOutcome)>;

/// An import in progress.
pub(super) struct Import {
    pub client: HttpClient,
    pub file: String,
    pub report: Report,
}

impl Import {
    fn reject(&mut self, line: u32, fault: Fault) {
        self.report.rejected += 1;
        self.report.unknown += u64::from(fault.code == Code::DecisionNotFound);
        if self.report.faults.len() < FAULTS_LISTED_MAX {
            let placed =
                if fault.line.is_some() { fault } else { fault.at(self.file.clone(), line, 1) };
            self.report.faults.push(placed);
        }
    }

    /// Sends a batch. A node refuses a whole request, so the valid outcomes go again.
    pub fn send(&mut self, mut batch: Batch) -> Result<(), Failure> {
        while !batch.is_empty() {
            let outcomes = batch.iter().map(|(_, outcome)| outcome.clone()).collect();
            let call = REPORT_OUTCOMES
                .call(&OutcomesParameters::default())
                .body(&OutcomesRequest { outcomes });
            batch = match call_with_retries(&self.client, &call) {
                Ok(reply) => self.count(batch, reply.read()?),
                Err(Failure::Faults(faults)) => self.remove_refused(batch, faults)?,
                Err(failure) => return Err(failure),
            };
        }
        Ok(())
    }

    /// Counts the results. Returns the outcomes that must go again under another id.
    fn count(&mut self, batch: Batch, response: OutcomesResponse) -> Batch {
        self.report.unread.extend(response.unread);
        let mut again = Batch::new();
        for ((line, mut outcome), result) in batch.into_iter().zip(response.outcomes) {
            match result.state {
                OutcomeState::Recorded => self.report.imported += 1,
                OutcomeState::Repeated => self.report.repeated += 1,
                OutcomeState::Pending => self.report.pending += 1,
                OutcomeState::Conflict if outcome.id.starts_with(LABEL_ID_PREFIX) => {
                    self.report.repeated += 1;
                }
                OutcomeState::Conflict => match rows::id_with_flow(&outcome) {
                    id if id == outcome.id => {
                        let message = "an equal row was imported for another decision with this id";
                        self.reject(line, Fault::new(Code::OutcomeInvalid, "", message));
                    }
                    id => {
                        outcome.id = id;
                        again.push((line, outcome));
                    }
                },
            }
        }
        again
    }

    /// Rejects the outcomes that faults name, and returns the others.
    fn remove_refused(&mut self, batch: Batch, faults: Vec<Fault>) -> Result<Batch, Failure> {
        let of_outcome = |fault: &Fault| {
            let (position, rest) = fault.path.strip_prefix("outcomes[")?.split_once(']')?;
            let position = position.parse::<usize>().ok().filter(|it| *it < batch.len())?;
            let path = rest.trim_start_matches('.').to_owned();
            Some((position, Fault { path, ..fault.clone() }))
        };
        let mut refused: BTreeMap<usize, Fault> =
            faults.iter().rev().filter_map(of_outcome).collect();
        if refused.is_empty() {
            return Err(Failure::Faults(faults));
        }
        let mut valid = Batch::new();
        for (position, (line, outcome)) in batch.into_iter().enumerate() {
            match refused.remove(&position) {
                Some(fault) => self.reject(line, fault),
                None => valid.push((line, outcome)),
            }
        }
        Ok(valid)
    }

    fn send_rows(
        &mut self,
        reader: &mut RowReader,
        converter: &mut Converter,
        output: &Output,
    ) -> Result<(), Failure> {
        let corrected =
            corrected_lines(reader.restart(), converter.named()).map_err(|it| vec![it])?;
        if !corrected.is_empty() {
            output.warn(format!(
                "ignored rows, and rows that a newer one with their id corrects are left out: {}",
                corrected.len()
            ));
        }
        let mut meter = Meter::new(output, "importing");
        let (mut batch, mut batch_bytes) = (Batch::new(), 0);
        while let Some((line, row)) = reader.read() {
            self.report.rows += 1;
            if corrected.contains(&line) {
                continue;
            }
            match row.and_then(|row| converter.convert(&row, &mut self.client)) {
                Ok(outcome) => {
                    batch_bytes += serde_json::to_vec(&outcome).map_or(0, |bytes| bytes.len());
                    batch.push((line, outcome));
                }
                Err(fault) => self.reject(line, fault),
            }
            if batch.len() == BATCH_OUTCOMES_MAX || batch_bytes > BATCH_BYTES_MAX {
                self.send(std::mem::take(&mut batch))?;
                batch_bytes = 0;
                meter.update(self.report.rows, reader.table.rows(), "");
            }
        }
        self.send(batch)
    }
}

/// Imports a file. The exit status says whether rows were rejected.
pub fn import(arguments: &OutcomesArgs, output: &Output) -> CommandResult {
    let file = Some(arguments.file.as_path());
    let description =
        saved::find(arguments.catalogue.as_deref(), arguments.flow.as_deref(), file, output)?;
    let spelling = saved::spelling(&description, &arguments.table, file)?;
    let mut table = spelling.open(&arguments.file, Purpose::Import, output)?;

    saved::note_absent(&description.outcomes, &table, output);
    let mut named = saved::columns_of(&description.outcomes, file, &table);
    named.set_time(arguments.time.as_ref(), &table);
    named.id = arguments.id.clone().or(named.id);
    named.apply_to_outcomes(&mut table).map_err(|fault| vec![fault])?;

    let mut reader = RowReader::new(table)?;
    let mut client = arguments.target.connect()?;
    let mut converter = Converter::new(arguments, &named, &reader, &mut client, output)?;
    let report = Report { ignored_columns: converter.ignored(&reader), ..Report::default() };
    let mut import = Import { client, file: tables::name_of(&arguments.file), report };
    let sent = import.send_rows(&mut reader, &mut converter, output);
    let mut report = import.report;
    if sent.is_err() && report.imported > 0 {
        let count = report.imported;
        output.warn(format!(
            "the import stopped after {count} outcomes: run it again, they count once"
        ));
    }
    sent?;
    report.faults.sort_by_key(|fault| fault.line);
    print_report(&report, output);
    Ok(if report.rejected == 0 { EXIT_OK } else { EXIT_FAULTS })
}

fn print_report(report: &Report, output: &Output) {
    if output.is_json() {
        output.json(report);
        return;
    }
    let Report { rows, imported, repeated, pending, rejected, unknown, .. } = report;
    output.faults(&report.faults);
    output.print(format!(
        "Rows: {rows}. Imported: {imported}, imported before: {repeated}, rejected: {rejected} \
         (unknown ids: {unknown})."
    ));
    if *pending > 0 {
        output.print(format!("Stored until the node of their decision is back: {pending}."));
    }
    if !report.ignored_columns.is_empty() {
        output.warn(format!("ignored columns: {}", report.ignored_columns.join(", ")));
    }
    if !report.unread.is_empty() {
        let names: Vec<&str> = report.unread.iter().map(String::as_str).collect();
        output.warn(format!(
            "no metric or label reads the name or the value of some outcomes: {}",
            names.join(", ")
        ));
    }
}
