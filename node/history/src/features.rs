//! The windows and features of each row, as a node would have had them.

use serde::Serialize;
use serde_json::Value as Json;
use verdict_config::definition::LabelValue;
use verdict_config::{Code, Fault, TimestampMs, Value};
use verdict_decisions::{Session, TestScorer};
use verdict_experiments::label::LabelState;
use verdict_history::Timeline;
use verdict_tables::{Progress, Row, TableWriter};

use crate::export::RecordedWindow;
use crate::{History, HistoryRow, ProblemKind, ResultFile};

/// Rows that are computed while the next ones are read, and the last ones written.
const BATCH_ROWS: usize = 256;

/// A row of the period with its values.
pub struct FeatureRow {
    /// The row and its label.
    pub row: HistoryRow,
    /// Its columns; `None` if the row is invalid.
    pub session: Option<Session>,
    /// Whether no window reaches back before the history begins.
    pub is_warm: bool,
}

/// The counts of the rows of the period so far.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct FeatureSummary {
    /// All rows.
    pub rows: u64,
    /// Rows with the label 1.
    pub positives: u64,
    /// Rows with the label 0.
    pub negatives: u64,
    /// Rows whose label is not mature.
    pub immature: u64,
    /// Other rows without a label.
    pub unlabelled: u64,
    /// Rows with a window that reaches back before the history begins.
    pub not_warm: u64,
    /// The time from which all windows are warm.
    pub warm_from: Option<TimestampMs>,
}

/// A history on its way through a flow's windows.
pub struct FeatureRows<'m> {
    /// The history, with its problems.
    pub history: History,
    /// The windows, and the counts.
    pub counter: RowCounter<'m>,
}

/// The part of [`FeatureRows`] that reads no file.
pub struct RowCounter<'m> {
    /// The windows.
    pub timeline: Timeline,
    /// The counts.
    pub summary: FeatureSummary,
    /// The models, if the flow must decide because its windows count outcomes that no column has.
    models: Option<&'m dyn TestScorer>,
    /// The problems that the history has not counted yet.
    problems: Vec<(ProblemKind, Row, Fault)>,
    recorded: Vec<RecordedWindow>,
    /// Whether records have all windows, so that none begins with the file.
    is_recorded: bool,
}

impl<'m> FeatureRows<'m> {
    /// Starts before the first row.
    pub fn new(history: History, timeline: Timeline, models: &'m dyn TestScorer) -> Self {
        let flow = timeline.flow();
        let decides = flow.windows().iter().any(|read| flow.counts_outcomes(read));
        let models = (decides && !history.has_outcome_column()).then_some(models);
        let summary = FeatureSummary::default();
        let recorded = RecordedWindow::all_of(flow);
        let is_recorded =
            !recorded.is_empty() && history.recorded_windows(flow).len() == recorded.len();
        let counter =
            RowCounter { timeline, summary, models, problems: Vec::new(), recorded, is_recorded };
        Self { history, counter }
    }

    /// Returns whether the flow decides each row, for the windows that count outcomes.
    #[must_use]
    pub const fn decides(&self) -> bool {
        self.counter.models.is_some()
    }

    /// Returns the next row of the period, in the order of time.
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn read(&mut self, progress: Progress<'_>) -> Result<Option<FeatureRow>, Fault> {
        while let Some(row) = self.history.read(progress)? {
            let computed = self.counter.compute(row);
            self.note_problems();
            if computed.is_some() {
                return Ok(computed);
            }
        }
        Ok(None)
    }

    fn note_problems(&mut self) {
        for (kind, row, fault) in self.counter.problems.drain(..) {
            self.history.add_problem(kind, &row, || fault);
        }
    }

    /// Writes each row with its named windows, its features and its label. A second thread has the files.
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub fn write(&mut self, writer: &mut TableWriter, progress: Progress<'_>) -> Result<(), Fault> {
        let mut file = ResultFile::new(writer, &self.history);
        let (mut read, mut computed, mut done) = (Vec::new(), Vec::new(), 0);
        loop {
            let Self { history, counter } = self;
            let (ready, mut next) = (std::mem::take(&mut computed), Ok(Vec::new()));
            done += read.len() as u64;
            rayon::in_place_scope(|scope| {
                scope.spawn(|_| {
                    let mut rows = ready.into_iter();
                    let written =
                        rows.try_for_each(|(row, values)| write_row(&mut file, row, values));
                    let rows = std::iter::from_fn(|| history.read(&mut |_, _| {}).transpose());
                    next = written.and_then(|()| rows.take(BATCH_ROWS).collect());
                });
                computed.extend(read.into_iter().filter_map(|row| counter.values(row)));
            });
            read = next?;
            self.note_problems();
            progress(done, self.history.rows());
            if read.is_empty() && computed.is_empty() {
                return file.finish();
            }
        }
    }
}

pub(crate) fn label_cell(row: &HistoryRow) -> Json {
    match row.label {
        LabelState::Known(value) => u8::from(value == LabelValue::Positive).into(),
        LabelState::Immature | LabelState::Unknown => Json::Null,
    }
}

fn write_row(
    file: &mut ResultFile<'_>,
    row: HistoryRow,
    values: Vec<Option<Value>>,
) -> Result<(), Fault> {
    let label = label_cell(&row);
    let added = values.into_iter().map(|value| file.cell(value.as_ref())).chain([label]).collect();
    file.write(row, added)
}

impl RowCounter<'_> {
    fn values(&mut self, row: HistoryRow) -> Option<(HistoryRow, Vec<Option<Value>>)> {
        let FeatureRow { row, session, .. } = self.compute(row)?;
        let columns = self.timeline.flow().computed_columns().iter();
        Some((row, columns.map(|column| session.as_ref()?.value(column).cloned()).collect()))
    }

    /// Counts a row, and returns it if it is in the period.
    fn compute(&mut self, mut row: HistoryRow) -> Option<FeatureRow> {
        let session = self.count(&row);
        if !row.is_selected {
            return None;
        }
        let summary = &mut self.summary;
        summary.warm_from = summary.warm_from.or_else(|| self.timeline.warm_from());
        let is_warm = session
            .as_ref()
            .is_some_and(|it| self.is_recorded || Some(it.as_of()) >= summary.warm_from);
        row.label = if session.is_some() { row.label } else { LabelState::Unknown };
        summary.rows += 1;
        summary.not_warm += u64::from(session.is_some() && !is_warm);
        *match row.label {
            LabelState::Known(LabelValue::Positive) => &mut summary.positives,
            LabelState::Known(LabelValue::Negative) => &mut summary.negatives,
            LabelState::Immature => &mut summary.immature,
            LabelState::Unknown => &mut summary.unlabelled,
        } += 1;
        Some(FeatureRow { row, session, is_warm })
    }

    fn count(
        &mut self,
        HistoryRow { row, past, windows, record, .. }: &HistoryRow,
    ) -> Option<Session> {
        let past = past.as_ref()?;
        let given = |window| {
            RecordedWindow::value(&self.recorded, window, record.as_ref())
                .or_else(|| Some(windows.as_ref()?.value(0, window)))
        };
        let begun = self.timeline.begin_with(past, given).map_err(|rejected| {
            let first = rejected.faults.into_iter().next();
            let fault = || {
                first.unwrap_or_else(|| Fault::new(rejected.code, "", "the flow rejects the row"))
            };
            self.problems.push((ProblemKind::InvalidRow, row.clone(), fault()));
        });
        let (mut session, mut outcome) = (begun.ok()?, past.outcome);
        if let Some(models) = self.models {
            let decided = self.timeline.decide(&mut session, models);
            outcome = Some(decided.outcome);
            if let Some(failure) = decided.model_failure {
                let fault = || Fault::new(Code::ModelInput, "", failure);
                self.problems.push((ProblemKind::ModelFailed, row.clone(), fault()));
            }
        }
        self.timeline.count(&session, past, outcome);
        Some(session)
    }
}
