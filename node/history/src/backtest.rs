//! A backtest on the rows of a file.

use serde_json::Value as Json;
use verdict_config::{Code, Fault};
use verdict_decisions::{CompiledFlow, RequestRejected, TestScorer};
use verdict_history::backtest::{Backtest, BacktestReport, Case, Compared};
use verdict_history::{PastDecision, Timeline};
use verdict_tables::{Fields, Progress, Row, TableWriter};

use crate::export::{Record, RecordedWindow};
use crate::{History, HistoryRow, ProblemKind, ResultFile};

/// The source of a backtest's decisions: fixed models, or a replay of the learning loop.
pub trait RowDecider {
    /// Decides a row for the draft and the base, and adds it to the backtest.
    ///
    /// # Errors
    /// The backtest cannot go on.
    fn decide(
        &mut self,
        backtest: &mut Backtest,
        row: &HistoryRow,
        case: Case<'_>,
        requests: [Result<&PastDecision, RequestRejected>; 2],
    ) -> Result<Compared, Fault>;

    /// Returns the cells that follow [`FileBacktest::added_columns`] in the row that was read last.
    fn take_cells(&mut self) -> Vec<Json> {
        Vec::new()
    }
}

/// The models of the draft and of the base.
impl RowDecider for [&dyn TestScorer; 2] {
    fn decide(
        &mut self,
        backtest: &mut Backtest,
        _: &HistoryRow,
        case: Case<'_>,
        requests: [Result<&PastDecision, RequestRejected>; 2],
    ) -> Result<Compared, Fault> {
        Ok(backtest.add_each(case, requests, *self))
    }
}

/// A history on its way through a draft and a base.
pub struct FileBacktest {
    /// The history, with its problems.
    pub history: History,
    pub(crate) backtest: Backtest,
    pub(crate) draft_fields: Fields,
    /// The base's fields, if their names or types differ from the draft's.
    pub(crate) base_fields: Option<Fields>,
    /// For the draft and the base, the windows that may take the values of an export.
    recorded: Vec<Vec<RecordedWindow>>,
}

impl FileBacktest {
    /// Starts before the first row.
    #[must_use]
    pub fn new(mut history: History, backtest: Backtest) -> Self {
        let types = |timeline: &Timeline| -> Vec<_> {
            let fields = timeline.flow().schema().fields();
            fields.map(|(name, field)| (name.to_owned(), field.field_type)).collect()
        };
        let draft = types(backtest.draft());
        let base = backtest.base().map(types).filter(|base| *base != draft);
        let sides = std::iter::once(backtest.draft()).chain(backtest.base());
        let recorded = sides.clone().map(|side| recorded_windows(side.flow())).collect();
        let keys: Vec<String> = sides.flat_map(|side| side.flow().key_fields()).collect();
        let reader = |types: Vec<_>| {
            Fields::new(
                types.iter().map(|(name, field_type)| (name, *field_type)),
                &keys,
                history.table(),
            )
        };
        let (draft_fields, base_fields) = (reader(draft), base.map(reader));
        // A cell that one side cannot read may be valid for the other.
        history.read_no_fields();
        Self { history, backtest, draft_fields, base_fields, recorded }
    }

    /// Returns the names of the columns that follow the input's in the file of results.
    #[must_use]
    pub fn added_columns(&self) -> Vec<String> {
        let stages = self.backtest.draft().flow().definition().models.keys();
        let first = ["outcome", "base_outcome", "risk_score"].map(str::to_owned);
        first.into_iter().chain(stages.map(|key| format!("scores.{key}"))).collect()
    }

    /// Decides all rows, and writes those of the period.
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub fn run(
        &mut self,
        decider: &mut dyn RowDecider,
        writer: Option<&mut TableWriter>,
        progress: Progress<'_>,
    ) -> Result<BacktestReport, Fault> {
        let mut file = writer.map(|writer| ResultFile::new(writer, &self.history));
        let mut write = |row, added| file.as_mut().map_or(Ok(()), |file| file.write(row, added));
        let unread = self.decide_all(decider, &mut write, progress)?;
        file.map(ResultFile::finish).transpose()?;
        Ok(self.report(unread))
    }

    /// Passes each row of the period to `write`. Returns the number of those that count nowhere.
    pub(crate) fn decide_all(
        &mut self,
        decider: &mut dyn RowDecider,
        write: &mut dyn FnMut(HistoryRow, Vec<Json>) -> Result<(), Fault>,
        progress: Progress<'_>,
    ) -> Result<u64, Fault> {
        let (width, mut unread) = (self.added_columns().len(), 0_u64);
        while let Some(mut row) = self.history.read(progress)? {
            let compared = self.decide(&mut row, decider)?;
            unread += u64::from(row.is_selected && !row.is_replaced && compared.is_none());
            if row.is_selected {
                let mut added = compared.as_ref().map(cells).unwrap_or_default();
                added.resize(width, Json::Null);
                added.extend(decider.take_cells());
                write(row, added)?;
            }
        }
        Ok(unread)
    }

    pub(crate) fn report(&self, unread: u64) -> BacktestReport {
        let mut report = self.backtest.finish();
        if unread > 0 {
            report.notes.push(format!(
                "Rows without a valid time or outcome, which count nowhere: {unread}."
            ));
        }
        // The page must show them too, and has no standard error.
        let of_labels = |kind: &ProblemKind| {
            !matches!(
                kind,
                ProblemKind::InvalidRow | ProblemKind::OutOfOrder | ProblemKind::ModelFailed
            )
        };
        let problems = self.history.problems.0.iter().filter(|(kind, _)| of_labels(kind));
        report
            .notes
            .extend(problems.map(|(kind, it)| format!("{}: {}.", kind.describe(), it.count)));
        report
    }

    fn decide(
        &mut self,
        row: &mut HistoryRow,
        decider: &mut dyn RowDecider,
    ) -> Result<Option<Compared>, Fault> {
        let Some(past) = row.past.take() else { return Ok(None) };
        let request = |fields: &Fields| match fields.input_of(&row.row) {
            Ok(input) => Ok(PastDecision { input, ..past.clone() }),
            Err(fault) => Err(RequestRejected::new(Code::InputInvalid, vec![fault])),
        };
        let (draft, base) = (request(&self.draft_fields), self.base_fields.as_ref().map(request));
        let requests =
            [&draft, base.as_ref().unwrap_or(&draft)].map(|it| it.as_ref().map_err(Clone::clone));
        let draft_flow = std::sync::Arc::as_ptr(self.backtest.draft().flow());
        let recorded = &|flow: &CompiledFlow, window| {
            let side = usize::from(!std::ptr::eq(flow, draft_flow));
            RecordedWindow::value(self.recorded.get(side)?, window, row.record.as_ref())
                .or_else(|| Some(row.windows.as_ref()?.value(side, window)))
        };
        let control_weight = row.record.as_ref().map(Record).and_then(Record::control_weight);
        let case = Case {
            is_selected: row.is_selected,
            control_weight,
            recorded,
            ..Case::new(&past, row.facts)
        };
        let compared = decider.decide(&mut self.backtest, row, case, requests)?;
        self.add_problems(&row.row, &compared);
        Ok(Some(compared))
    }

    /// Counts a row that a side rejects, and one for which a model failed.
    fn add_problems(&mut self, row: &Row, compared: &Compared) {
        let sides = [("candidate", &compared.draft), ("base", &compared.base)];
        let results = sides.into_iter().filter_map(|(side, result)| Some((side, result.as_ref()?)));
        let rejection = results.clone().find_map(|(side, it)| Some((side, it.as_ref().err()?)));
        if let Some((side, rejected)) = rejection {
            self.history.add_problem(ProblemKind::InvalidRow, row, || {
                let first = rejected.faults.first().cloned();
                let mut fault =
                    first.unwrap_or_else(|| Fault::new(rejected.code, "", "invalid input"));
                fault.message = format!("the {side} rejects the row: {}", fault.message);
                fault
            });
        }
        let mut decisions = results.filter_map(|(side, it)| Some((side, it.as_ref().ok()?)));
        if let Some((side, failure)) =
            decisions.find_map(|(side, it)| Some((side, it.model_failure.as_ref()?)))
        {
            let fault = || Fault::new(Code::ModelInput, "", format!("in the {side}, {failure}"));
            self.history.add_problem(ProblemKind::ModelFailed, row, fault);
        }
    }
}

/// A side counts its own outcomes, so the recorded ones do not hold for it.
fn recorded_windows(flow: &CompiledFlow) -> Vec<RecordedWindow> {
    let mut windows = RecordedWindow::all_of(flow);
    windows.retain(|window| !flow.counts_outcomes(&flow.windows()[window.position]));
    windows
}

/// Returns the added cells of a row, up to the last one that has a value.
fn cells(compared: &Compared) -> Vec<Json> {
    let draft = compared.draft.as_ref().and_then(|decided| decided.as_ref().ok());
    let outcomes = [draft.map(|it| it.outcome), compared.base_outcome];
    let outcomes = outcomes.map(|outcome| Json::from(outcome.map_or("rejected", |it| it.as_str())));
    let scores = draft.into_iter().flat_map(|it| &it.scores).map(|score| Json::from(*score));
    let risk_score = Json::from(draft.and_then(|it| it.risk_score));
    outcomes.into_iter().chain([risk_score]).chain(scores).collect()
}
