//! The requests of `import history`.

use std::collections::HashSet;

use verdict_api::{
    HistoryImportRequest, IMPORT_EVENTS, IMPORT_HISTORY, ImportParameters, ImportRequest,
    ReportedOutcome,
};
use verdict_config::definition::LabelDefinition;
use verdict_config::{Code, Fault, TimestampMs};
use verdict_history_files::FileOutcome;

use super::FAILURE_OUTCOME;
use super::corrections::Corrections;
use super::report::Report;
use super::rows::Batch;
use crate::client::{HttpClient, call_with_retries};
use crate::history::{FolderFlow, HistoryFileArgs};
use crate::import::events::FAULTS_LISTED_MAX;
use crate::import::outcomes::rows::content_id;
use crate::import::outcomes::{self, BATCH_OUTCOMES_MAX};
use crate::output::Output;
use crate::tables::Meter;
use crate::{Failure, tables};

/// The start of the names of outcomes that only a node's cases write. An export has them.
const OWN_OUTCOME_PREFIX: &str = "verdict:";

/// An import in progress.
pub struct Sender {
    pub report: Report,
    parameters: ImportParameters,
    /// The last request. Only its decisions change.
    request: HistoryImportRequest,
    /// The most rows of a request. It halves with each timeout, such as that of a slow model.
    rows_max: usize,
    file: String,
    outcomes: outcomes::Import,
    /// The ids of the rows that the node has left out. Their outcomes must label no other row.
    left_out: HashSet<String>,
    label: Option<LabelDefinition>,
    corrections: Corrections,
}

impl Sender {
    pub fn new(
        client: HttpClient,
        served: &FolderFlow,
        files: &HistoryFileArgs,
        request: HistoryImportRequest,
        corrections: Corrections,
    ) -> Self {
        let flow: &str = served.flow.name();
        let file = files.data.as_deref().map(tables::name_of).unwrap_or_default();
        let of_outcomes = files.more.outcomes.as_deref().map_or(file.clone(), tables::name_of);

        Self {
            report: Report { flow: flow.to_owned(), ..Report::default() },
            parameters: ImportParameters { key: flow.to_owned() },
            request,
            rows_max: usize::MAX,
            file,
            outcomes: outcomes::Import { client, file: of_outcomes, report: Default::default() },
            left_out: HashSet::new(),
            label: served.label.clone(),
            corrections,
        }
    }

    /// Sends decisions, and then their labels.
    pub fn send(&mut self, batch: Batch) -> Result<(), Failure> {
        let Batch { mut decisions, mut lines, labels, good_ids, .. } = batch;
        good_ids.iter().for_each(|id| self.corrections.add_good(id));

        while !decisions.is_empty() {
            let count = decisions.len().min(self.rows_max);
            self.request.decisions = decisions.drain(..count).collect();

            match self.send_request(&lines) {
                Ok(()) => lines = lines.split_off(count),
                Err(Failure::Failed(text))
                    if count > 1 && text.starts_with(Code::DeadlineExceeded.as_str()) =>
                {
                    self.rows_max = count / 2;
                    decisions.splice(..0, self.request.decisions.drain(..));
                }
                Err(failure) => return Err(failure),
            }
        }

        self.send_outcomes(labels)
    }

    fn send_request(&mut self, lines: &[u32]) -> Result<(), Failure> {
        let call = IMPORT_HISTORY.call(&self.parameters).body(&self.request);
        let response = call_with_retries(&self.outcomes.client, &call)?.read()?;
        self.report.add(&response);

        let rejected = response.rejected.iter().map(|rejected| rejected.position);
        let positions = rejected.chain(response.erased).chain(response.expired);
        let decisions = positions.filter_map(|position| self.request.decisions.get(position));
        self.left_out.extend(decisions.map(|decision| decision.request_id.clone()));

        for rejected in response.rejected {
            let line = lines.get(rejected.position).copied().unwrap_or(1);
            for fault in rejected.faults {
                let code = Code::from_text(&fault.code).unwrap_or(Code::Internal);
                let fault = Fault::new(code, fault.path, fault.message);
                self.report.faults.push(fault.at(self.file.clone(), line, 1));
            }
        }
        self.report.faults.truncate(FAULTS_LISTED_MAX);

        self.send_failures(&response.failed_later, lines)
    }

    /// Reports that live decisions have failed, by their positions in the last request.
    fn send_failures(&mut self, positions: &[usize], lines: &[u32]) -> Result<(), Failure> {
        let mut stops = self.label.iter().flat_map(|label| &label.stops);
        if !stops.any(|stop| stop.outcome == FAILURE_OUTCOME) {
            self.report.unreported_failures += positions.len() as u64;
            return Ok(());
        }

        let failure = |position: &usize| {
            let decision = self.request.decisions.get(*position)?;
            Some(self.to_reported(FileOutcome {
                line: *lines.get(*position)?,
                id: decision.request_id.clone(),
                metric: FAILURE_OUTCOME.to_owned(),
                value: true.into(),
                at: None,
            }))
        };
        let batch = positions.iter().filter_map(failure).collect();
        self.send_outcomes(batch)
    }

    fn to_reported(&self, outcome: FileOutcome) -> (u32, ReportedOutcome) {
        let FileOutcome { line, id, metric, value, at } = outcome;
        let outcome = ReportedOutcome {
            id: String::new(),
            decision_id: None,
            request_id: Some(id),
            flow: Some(self.report.flow.clone()),
            unit: None,
            metric,
            value,
            at,
            source: None,
        };
        (line, ReportedOutcome { id: content_id(&outcome, None), ..outcome })
    }

    /// Sends outcomes under the ids that `import outcomes` gives them, so that each counts once.
    pub fn send_file_outcomes(
        &mut self,
        all: Vec<FileOutcome>,
        output: &Output,
    ) -> Result<(), Failure> {
        if let Some(label) = &self.label {
            self.corrections.add_outcomes(&all, label);
        }

        let mut meter = Meter::new(output, "importing outcomes");
        let count = all.len() as u64;
        let mut batch = outcomes::Batch::new();

        for (done, outcome) in (1..).zip(all) {
            if outcome.metric.starts_with(OWN_OUTCOME_PREFIX) {
                self.report.case_outcomes += 1;
                continue;
            }

            batch.push(self.to_reported(outcome));
            if batch.len() == BATCH_OUTCOMES_MAX {
                self.send_outcomes(std::mem::take(&mut batch))?;
                meter.update(done, count, "");
            }
        }

        self.send_outcomes(batch)
    }

    fn send_outcomes(&mut self, mut batch: outcomes::Batch) -> Result<(), Failure> {
        let is_left_out = |id: &String| self.left_out.contains(id);
        batch.retain(|(_, outcome)| !outcome.request_id.as_ref().is_some_and(is_left_out));

        self.outcomes.report.rows += batch.len() as u64;
        self.outcomes.send(batch)
    }

    /// States that the windows lack nothing from a time on, unless a row was rejected.
    pub fn state_complete(&mut self, from: TimestampMs, output: &Output) -> Result<(), Failure> {
        if self.report.rejected > 0 {
            output.warn(
                "--complete-from had no effect, because rows were rejected: correct them, and \
                 import the file again",
            );
            return Ok(());
        }
        if self.report.expired > 0 {
            output.warn(
                "--complete-from had no effect, because rows of an expired time are left out",
            );
            return Ok(());
        }

        let request = ImportRequest { complete_from: Some(from), ..ImportRequest::default() };
        let call = IMPORT_EVENTS.call(&self.parameters).body(&request);
        call_with_retries(&self.outcomes.client, &call)?;

        self.report.complete_from = Some(from);
        Ok(())
    }

    pub fn finish(mut self, output: &Output) -> Report {
        let still_frauds =
            self.corrections.without_effect(&mut self.outcomes.client, &self.report.flow, output);
        Report { outcomes: self.outcomes.report, still_frauds, ..self.report }
    }
}
