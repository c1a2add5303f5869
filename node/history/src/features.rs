//! The windows and features of each row, as a node would have had them.

use serde::Serialize;
use serde_json::Value as Json;
use verdict_config::definition::LabelValue;
use verdict_config::{Code, Fault, TimestampMs};
use verdict_decisions::{Session, TestScorer};
use verdict_experiments::label::LabelState;
use verdict_history::Timeline;
use verdict_tables::{Progress, TableWriter};

use crate::{History, HistoryRow, ProblemKind, ResultFile};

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
    /// The windows.
    pub timeline: Timeline,
    /// The counts.
    pub summary: FeatureSummary,
    /// The models, if the flow must decide because its windows count outcomes that no column has.
    models: Option<&'m dyn TestScorer>,
}

impl<'m> FeatureRows<'m> {
    /// Starts before the first row.
    pub fn new(history: History, timeline: Timeline, models: &'m dyn TestScorer) -> Self {
        let flow = timeline.flow();
        let decides = flow.windows().iter().any(|read| flow.counts_outcomes(read));
        let models = (decides && !history.has_outcome_column()).then_some(models);
        Self { history, timeline, summary: FeatureSummary::default(), models }
    }

    /// Returns whether the flow decides each row, for the windows that count outcomes.
    #[must_use]
    pub const fn decides(&self) -> bool {
        self.models.is_some()
    }

    /// Returns the next row of the period, in the order of time.
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn read(&mut self, progress: Progress<'_>) -> Result<Option<FeatureRow>, Fault> {
        while let Some(mut row) = self.history.read(progress)? {
            let session = self.count(&row);
            if !row.is_selected {
                continue;
            }
            let summary = &mut self.summary;
            summary.warm_from = summary.warm_from.or_else(|| self.timeline.warm_from());
            let is_warm = session.as_ref().is_some_and(|it| Some(it.as_of()) >= summary.warm_from);
            row.label = if session.is_some() { row.label } else { LabelState::Unknown };
            summary.rows += 1;
            summary.not_warm += u64::from(session.is_some() && !is_warm);
            *match row.label {
                LabelState::Known(LabelValue::Positive) => &mut summary.positives,
                LabelState::Known(LabelValue::Negative) => &mut summary.negatives,
                LabelState::Immature => &mut summary.immature,
                LabelState::Unknown => &mut summary.unlabelled,
            } += 1;
            return Ok(Some(FeatureRow { row, session, is_warm }));
        }
        Ok(None)
    }

    fn count(&mut self, HistoryRow { row, past, .. }: &HistoryRow) -> Option<Session> {
        let past = past.as_ref()?;
        let begun = self.timeline.begin(past).map_err(|rejected| {
            let first = rejected.faults.into_iter().next();
            let fault = || {
                first.unwrap_or_else(|| Fault::new(rejected.code, "", "the flow rejects the row"))
            };
            self.history.add_problem(ProblemKind::InvalidRow, row, fault);
        });
        let (mut session, mut outcome) = (begun.ok()?, past.outcome);
        if let Some(models) = self.models {
            let decided = self.timeline.decide(&mut session, models);
            outcome = Some(decided.outcome);
            if let Some(failure) = decided.model_failure {
                let fault = || Fault::new(Code::ModelInput, "", failure);
                self.history.add_problem(ProblemKind::ModelFailed, row, fault);
            }
        }
        self.timeline.count(&session, past, outcome);
        Some(session)
    }

    /// Writes each row with its named windows, its features and its label.
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub fn write(&mut self, writer: &mut TableWriter, progress: Progress<'_>) -> Result<(), Fault> {
        let mut file = ResultFile::new(writer, &self.history);
        while let Some(FeatureRow { row, session, .. }) = self.read(progress)? {
            let columns = self.timeline.flow().computed_columns().iter();
            let cells =
                columns.map(|column| file.cell(session.as_ref().and_then(|it| it.value(column))));
            let label = match row.label {
                LabelState::Known(value) => u8::from(value == LabelValue::Positive).into(),
                LabelState::Immature | LabelState::Unknown => Json::Null,
            };
            let added = cells.chain([label]).collect();
            file.write(row, added)?;
        }
        file.finish()
    }
}
