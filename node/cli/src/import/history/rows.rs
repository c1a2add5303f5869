//! The conversion of a history's rows to batches of past decisions.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use verdict_api::{ImportedDecision, ReportedOutcome};
use verdict_config::TimestampMs;
use verdict_config::definition::{LabelDefinition, LabelValue, Silence};
use verdict_config::{Code, Fault};
use verdict_history::{PastDecision, Timeline};
use verdict_history_files::{History, ProblemKind};
use verdict_labels::delays::UNDATED_LEAD_MS;

use crate::Failure;
use crate::history::FolderFlow;
use crate::import::events::rows::{ContentIds, read_id};
use crate::import::outcomes::rows::id_with_flow;
use crate::import::outcomes::{self, LABEL_ID_PREFIX};
use crate::output::{Output, as_text};
use crate::tables::Meter;

/// Limits of one request. Its last row may double the bytes, which is still below a node's limit.
const BATCH_ROWS_MAX: usize = 500;
const BATCH_BYTES_MAX: usize = 512 << 10;

/// The rows of one request.
#[derive(Default)]
pub struct Batch {
    pub decisions: Vec<ImportedDecision>,
    /// The line of each decision.
    pub lines: Vec<u32>,
    /// The outcomes that stand for their cells in a column of labels.
    pub labels: outcomes::Batch,
    /// The ids that have a 0 in that column.
    pub good_ids: Vec<String>,
    bytes: usize,
}

/// The converter of rows, which come in the order of time.
pub struct Converter {
    pub timeline: Timeline,
    pub invalid_rows: u64,
    /// The flow's label, if a column has its values.
    label: Option<LabelDefinition>,
    has_ids: bool,
    /// Whether a node has recorded the ids, which then get no clean-up.
    is_recorded: bool,
    /// The time of the last row. Only rows with one time can get equal ids.
    at: TimestampMs,
    event_ids: ContentIds,
    rows_by_amount: HashMap<String, u32>,
}

impl Converter {
    pub fn new(served: &FolderFlow, history: &History, output: &Output) -> Result<Self, Failure> {
        let has_label_column = history.has_label_column();
        if has_label_column && served.label.is_none() {
            return Err(Failure::new(
                "--label needs a flow with a label: write labels/NAME.yaml, and `label: NAME` in the flow",
            ));
        }
        if !history.has_ids() {
            output.warn(
                "The rows have no ids of their own, so their time and amount identify them, and no \
                 later chargeback can name them. If a column has ids, name it with --id.",
            );
        }

        Ok(Self {
            timeline: served.timeline(history, output),
            invalid_rows: 0,
            label: served.label.clone().filter(|_| has_label_column),
            has_ids: history.has_ids(),
            is_recorded: history.table().is_recorded(),
            at: TimestampMs::default(),
            event_ids: ContentIds::default(),
            rows_by_amount: HashMap::new(),
        })
    }

    /// Passes all rows to a queue. It ends early if the receiver does, which then has the error.
    pub fn read_all(
        &mut self,
        history: &mut History,
        queue: SyncSender<Batch>,
        output: &Output,
    ) -> Result<(), Failure> {
        let mut meter = Meter::new(output, "importing");
        let mut progress = |done, all| meter.update(done, all, "");
        let mut batch = Batch::default();

        while let Some(row) = history.read(&mut progress).map_err(|fault| vec![fault])? {
            let Some(mut past) = row.past else {
                self.invalid_rows += u64::from(row.is_selected && !row.is_replaced);
                continue;
            };
            past.outcome = Some(row.facts.outcome);

            if !row.is_selected {
                let flow = Arc::clone(self.timeline.flow().name());
                self.timeline.count_only(&flow, &past);
            } else if let Err(fault) = self.add(past, row.row.line, &mut batch) {
                self.invalid_rows += 1;
                history.add_problem(ProblemKind::InvalidRow, &row.row, || fault);
            }

            let is_full = batch.lines.len() == BATCH_ROWS_MAX || batch.bytes > BATCH_BYTES_MAX;
            if is_full && queue.send(std::mem::take(&mut batch)).is_err() {
                return Ok(());
            }
        }

        drop(queue.send(batch));
        Ok(())
    }

    fn add(&mut self, past: PastDecision, line: u32, batch: &mut Batch) -> Result<(), Fault> {
        let windows = self.timeline.read_and_count(&past).map_err(|rejected| {
            let first = rejected.faults.into_iter().next();
            first.unwrap_or_else(|| Fault::new(rejected.code, "", "the flow rejects the row"))
        })?;

        if std::mem::replace(&mut self.at, past.as_of) != past.as_of {
            self.event_ids = ContentIds::default();
            self.rows_by_amount.clear();
        }
        let flow = self.timeline.flow().definition();
        let event_id = Some(self.event_ids.of_values(flow, past.as_of, &past.input));
        let request_id = self.request_id(&past, line);

        let PastDecision { as_of: at, input, outcome, labels, .. } = past;
        let decision = ImportedDecision { request_id, event_id, at, input, outcome, windows };
        let bytes = serde_json::to_vec(&decision).map_or(0, |json| json.len());
        if bytes > BATCH_BYTES_MAX {
            let message = format!("the row has more than {BATCH_BYTES_MAX} bytes");
            return Err(Fault::new(Code::LimitExceeded, "", message));
        }

        for (value, arrival) in labels {
            if value == LabelValue::Negative && self.label.is_some() {
                batch.good_ids.push(decision.request_id.clone());
            }
            let outcome = self.outcome_of_label(&decision.request_id, value, arrival);
            batch.labels.extend(outcome.map(|outcome| (line, outcome)));
        }
        batch.decisions.push(decision);
        batch.lines.push(line);
        batch.bytes += bytes;
        Ok(())
    }

    /// Returns the row's id, or makes one. Records keep it after an erasure, so it has no personal value.
    fn request_id(&mut self, past: &PastDecision, line: u32) -> String {
        // A history names a row with an empty id by its line, which changes with the next export.
        if self.has_ids && *past.id != format!("line {line}") {
            let id = &*past.id;
            return if self.is_recorded { id.to_owned() } else { read_id(&id.into()) };
        }

        let field = self.timeline.flow().definition().amount_field();
        let amount = field.and_then(|field| as_text(past.input.get(field)?).parse::<f64>().ok());
        let amount = amount.unwrap_or_default().to_string();

        let number = self.rows_by_amount.entry(amount.clone()).or_default();
        *number += 1;
        format!("row-{}-{amount}-{number}", past.as_of.0)
    }

    /// Returns the outcome that gives a decision a label. Returns `None` if silence does so.
    fn outcome_of_label(
        &self,
        request_id: &str,
        value: LabelValue,
        arrival: TimestampMs,
    ) -> Option<ReportedOutcome> {
        let label = self.label.as_ref()?;
        if value == LabelValue::Negative && label.silence == Silence::Negative {
            return None;
        }
        let entry = label.outcomes.iter().find(|entry| entry.means == value)?;

        let timeless = ReportedOutcome {
            id: String::new(),
            decision_id: None,
            request_id: Some(request_id.to_owned()),
            flow: Some(self.timeline.flow().name().to_string()),
            unit: None,
            metric: entry.outcome.clone(),
            value: entry.values.first().cloned().unwrap_or(true.into()),
            at: None,
            source: None,
        };

        // A label without a time arrives at maturity, but the file proves that it is known by now.
        let is_undated = arrival.0.saturating_sub(self.at.0) == label.mature_after.0;
        let arrival = if is_undated { TimestampMs(arrival.0 - UNDATED_LEAD_MS) } else { arrival };
        let at = Some(arrival).filter(|at| *at <= verdict_supervision::clock::now());
        let id = format!("{LABEL_ID_PREFIX}{}", id_with_flow(&timeless));
        Some(ReportedOutcome { id, at, ..timeless })
    }
}
