//! The rows of a history in the order of time, each with its label.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use serde_json::{Map, Value as Json};
use verdict_config::cell::parse_label;
use verdict_config::csv::quote_excerpt;
use verdict_config::definition::{LabelDefinition, LabelValue, Outcome};
use verdict_config::{Code, Fault, TimestampMs};
use verdict_decisions::CompiledFlow;
use verdict_experiments::label::{Label, LabelState};
use verdict_history::{Knowledge, PastDecision};
use verdict_labels::fate::{Facts, Reports};
use verdict_tables::{Fields, Progress, Row, TableReader};

use crate::column::Column;
use crate::exchange::{GivenWindows, ROW_COLUMN, RowWindows, read_extent};
use crate::export::{ExportOrder, RECORD_MEMBER, Record, RecordedWindow};
use crate::extent::Extent;
use crate::labelled::Labelled;
use crate::outcomes::{FileOutcome, Outcomes, compare_times};
use crate::sorter::{self, Sorted, Sorter};
use crate::{Chronicle, ProblemKind, Problems, disk_fault, report};

/// Only an edit of a call on a list makes a new set, so an export has few.
const LIST_ID_SETS_MAX: usize = 1_024;

/// The meaning of a history's columns, and its period.
#[derive(Debug, Clone, Default)]
pub struct HistoryOptions {
    /// The column with the time.
    pub time: String,
    /// The column with the id.
    pub id: Option<String>,
    /// The column of the outcomes with that id, if it has another name.
    pub outcomes_id: Option<String>,
    /// The column of the outcomes with their time, if it has another name.
    pub outcomes_time: Option<String>,
    /// Whether the first row of an id counts, and not the last.
    pub has_line_items: bool,
    /// The column with the label, in place of a file of outcomes.
    pub label: Option<String>,
    /// The column with the label's arrival. A label without one arrives when it is mature.
    pub label_time: Option<String>,
    /// The column with the outcome that the decision had.
    pub outcome: Option<String>,
    /// Earlier rows only count in windows.
    pub since: Option<TimestampMs>,
    /// Rows from this time on are not used.
    pub until: Option<TimestampMs>,
    /// The folder with what other processes have computed, if the file is a part of a history.
    pub part: Option<PathBuf>,
    /// Whether the rows of a part may come in the order of the file.
    pub keeps_order: bool,
}

impl HistoryOptions {
    /// Returns the columns of the outcomes with the id and the time.
    #[must_use]
    pub fn outcome_columns(&self) -> [&str; 2] {
        let id = self.outcomes_id.as_deref().or(self.id.as_deref());
        [id.unwrap_or_default(), self.outcomes_time.as_deref().unwrap_or(&self.time)]
    }
}

/// A row of a history.
#[derive(Debug, Clone)]
pub struct HistoryRow {
    /// Its position in the file, from 0.
    pub number: u64,
    /// Its cells.
    pub row: Row,
    /// Whether it is in the period. Other rows only count in windows.
    pub is_selected: bool,
    /// The label at the newest time of the history.
    pub label: LabelState,
    /// What determines its fate at that time.
    pub facts: Facts,
    /// What had been reported after each of its outcomes, in the order of time.
    pub reported: Vec<(TimestampMs, Reports)>,
    /// The request; `None` if the row is invalid or replaced, which the history has counted.
    pub past: Option<PastDecision>,
    /// Whether a later row with its id replaces it.
    pub is_replaced: bool,
    /// Its windows, in a part of a history.
    pub windows: Option<RowWindows>,
    /// Its outcomes and windows, in an export.
    pub(crate) record: Option<Json>,
}

/// A history that is read once, in the order of time.
pub struct History {
    table: TableReader,
    fields: Fields,
    chronicle: Chronicle,
    id: Option<Column>,
    label: Option<Column>,
    label_time: Option<Column>,
    outcome: Option<Column>,
    /// In a part of an archive, the column with what an export has as its attachment.
    record: Option<Column>,
    pub(crate) options: HistoryOptions,
    pub(crate) extent: Extent,
    /// In a part, the column with the numbers of the rows, and their windows.
    given: Option<(Column, GivenWindows)>,
    pub(crate) definition: Label,
    /// Whether the labels come from the outcomes of an export.
    reads_observed: bool,
    /// The windows that all records of an export have.
    window_ids: Vec<String>,
    /// The different sets of calls on lists that the records of an export answer.
    list_ids: BTreeSet<BTreeSet<String>>,
    pub(crate) outcomes: Option<Outcomes>,
    /// The rows, if the file is in another order.
    sorted: Option<Sorted>,
    export_order: ExportOrder,
    read: u64,
    /// The oldest and the newest time of a decision, without wild ones.
    pub span: Option<[TimestampMs; 2]>,
    /// The time at which labels are taken: the newest in both files.
    pub newest: TimestampMs,
    /// The rows so far that are not used as they are.
    pub problems: Problems,
}

fn parse_record(column: Option<&Column>, row: &Row) -> Option<Json> {
    serde_json::from_str(column?.text(row)?).ok()
}

impl History {
    /// Reads the outcomes, and the times and ids of the decisions, and sorts these if it must.
    ///
    /// # Errors
    /// A column is absent, no row has a time, or a file cannot be read or written.
    pub fn open(
        (mut table, fields): (TableReader, Fields),
        outcomes: Option<TableReader>,
        definition: Option<&LabelDefinition>,
        options: &HistoryOptions,
        progress: Progress<'_>,
    ) -> Result<Self, Fault> {
        let column = |name: &Option<String>, content| {
            name.as_deref().map(|name| Column::require(&table, name, content)).transpose()
        };
        let id = column(&options.id, "the ids")?;
        let label = column(&options.label, "the labels")?;
        let label_time = column(&options.label_time, "the times of the labels")?;
        let outcome = column(&options.outcome, "the outcomes of the decisions")?;

        let outcomes = outcomes.map(|file| match (&id, definition) {
            (Some(id), Some(label)) => {
                Outcomes::read(file, options.outcome_columns(), label, &mut table, id)
            }
            (None, _) => Err(Fault::new(Code::MissingKey, "", "outcomes name their decisions by an id: name its column with --id")),
            (_, None) => Err(Fault::new(Code::UnknownReference, "", "the flow has no label that says what outcomes mean: write labels/NAME.yaml, and `label: NAME` in the flow")),
        });
        let mut outcomes = outcomes.transpose()?;
        let mut times = outcomes.as_ref().map(|it| it.spread.clone()).unwrap_or_default();
        let record = Column::find(&table, RECORD_MEMBER);
        let has_records = table.has_attachment() || record.is_some();
        let reads_observed =
            has_records && definition.is_some() && outcomes.is_none() && label.is_none();
        let mut window_ids: Option<Vec<String>> = None;
        let mut list_ids = BTreeSet::new();
        let orders_records = table.has_attachment() && !options.keeps_order;
        let mut export_order = ExportOrder::default();
        let mut each = |row: &Row, at| {
            times.add(at);
            if orders_records {
                export_order.add(row, at);
            }
            let in_cell = parse_record(record.as_ref(), row);
            if let Some(record) = Record::of(row).or(in_cell.as_ref().map(Record)) {
                let observed = record.outcomes(row.line, "").into_iter().filter(|_| reads_observed);
                observed.filter_map(|outcome| outcome.at).for_each(|at| times.add(at));

                let ids = window_ids
                    .get_or_insert_with(|| record.window_ids().map(str::to_owned).collect());
                ids.retain(|id| record.window_ids().any(|own| own == id));
                if list_ids.len() < LIST_ID_SETS_MAX {
                    list_ids.insert(record.list_ids());
                }
            }
            label_time.iter().flat_map(|it| it.time(row)).for_each(|at| times.add(at));
            if let Some((outcomes, id)) =
                outcomes.as_mut().zip(id.as_ref().and_then(|id| id.id(row)))
            {
                outcomes.note_decision(id, at);
            }
        };
        let mut chronicle =
            Chronicle::read(&mut table, &options.time, options.id.as_deref(), progress, &mut each)?;
        if options.has_line_items {
            chronicle.keep_first_rows();
        }
        let decisions = std::mem::take(&mut chronicle.spread);
        let mut extent = Extent { decisions, all: times, ..Extent::default() };
        let mut given = None;
        if let Some(folder) = &options.part {
            chronicle.keep_first_hours();
            extent = read_extent(folder)?.unwrap_or(extent);
            let numbers = Column::require(&table, ROW_COLUMN, "the numbers of the rows")?;
            given = Some((numbers, GivenWindows::read(folder)?));
        }
        let span = extent.decisions.span();
        if let (None, Some(fault)) = (span, chronicle.unreadable.take()) {
            return Err(fault);
        }
        let newest = extent.newest();
        let mut problems = std::mem::take(&mut chronicle.problems);
        if options.keeps_order {
            problems.0.remove(&ProblemKind::OutOfOrder);
        }
        if let Some(outcomes) = &mut outcomes {
            outcomes.finish(chronicle.has_ids, newest, &mut problems)?;
        }
        let mut history = Self {
            table,
            fields,
            chronicle,
            id,
            label,
            label_time,
            outcome,
            record,
            options: options.clone(),
            extent,
            given,
            definition: definition.map_or_else(Label::of_resolutions, Label::new),
            reads_observed,
            window_ids: window_ids.unwrap_or_default(),
            list_ids,
            outcomes,
            sorted: None,
            export_order,
            read: 0,
            span,
            newest,
            problems,
        };
        if !history.is_in_order() {
            history.sort(progress)?;
        }
        Ok(history)
    }

    /// Sorts by time. Equal times go by id, short ones first, so that no order of the file matters.
    /// In an export, they go by the order in which the nodes decided.
    fn sort(&mut self, progress: Progress<'_>) -> Result<(), Fault> {
        let mut sorter = Sorter::default();
        for number in 0_u64.. {
            let Some(row) = self.table.read().transpose()? else { break };
            report(progress, number, self.rows());
            let at = self.chronicle.time_of(&row).map_or(i64::MIN, |at| at.0);
            let id =
                self.id.as_ref().and_then(|id| id.recorded_text(&row).or_else(|| id.text(&row)));
            let rank = self.export_order.rank(&row, number);
            let (id, position) = rank.unwrap_or((id.unwrap_or_default(), number));
            let (at, length) = ((at ^ i64::MIN).to_be_bytes(), (id.len() as u32).to_be_bytes());
            let key = [&at[..], &length, id.as_bytes(), &position.to_be_bytes()].concat();
            sorter::encode(key, &row, &number)
                .and_then(|it| sorter.push(it))
                .map_err(disk_fault)?;
        }
        self.sorted = Some(sorter.finish().map_err(disk_fault)?);
        Ok(())
    }

    /// Returns the table of the decisions, for its columns and their spellings.
    #[must_use]
    pub const fn table(&self) -> &TableReader {
        &self.table
    }

    /// Returns the number of rows, those outside the period included.
    #[must_use]
    pub const fn rows(&self) -> u64 {
        self.table.rows()
    }

    /// Returns the start of the period, if the options name one.
    #[must_use]
    pub const fn since(&self) -> Option<TimestampMs> {
        self.options.since
    }

    /// Returns whether the file is in the order of time.
    #[must_use]
    pub fn is_in_order(&self) -> bool {
        !self.problems.0.contains_key(&ProblemKind::OutOfOrder) && !self.export_order.is_reversed()
    }

    /// Returns whether the file is a part of a history, whose rows come with their windows.
    #[must_use]
    pub const fn is_part(&self) -> bool {
        self.given.is_some()
    }

    /// Returns whether rows have the outcomes of their decisions.
    #[must_use]
    pub const fn has_outcome_column(&self) -> bool {
        self.outcome.is_some()
    }

    /// Returns what windows can know from these files.
    #[must_use]
    pub const fn knowledge(&self) -> Knowledge {
        let labels = self.outcomes.is_some() || self.label.is_some() || self.reads_observed;
        Knowledge { labels, other_flows: false }
    }

    /// Returns whether the files say when labels arrived.
    #[must_use]
    pub const fn has_arrivals(&self) -> bool {
        self.label.is_none() || self.label_time.is_some()
    }

    /// Returns whether a column has the id of each decision.
    #[must_use]
    pub fn has_ids(&self) -> bool {
        self.id.is_some() && !self.problems.0.contains_key(&ProblemKind::SharedId)
    }

    /// Returns whether the labels are in a column of the decisions.
    #[must_use]
    pub const fn has_label_column(&self) -> bool {
        self.label.is_some()
    }

    /// Returns whether the rows are records that a node has exported.
    #[must_use]
    pub const fn is_export(&self) -> bool {
        self.table.has_attachment()
    }

    /// Returns the positions of a flow's windows whose values every row has from its record.
    #[must_use]
    pub fn recorded_windows(&self, flow: &CompiledFlow) -> Vec<usize> {
        let windows = RecordedWindow::all_of(flow).into_iter();
        windows
            .filter(|window| self.window_ids.contains(&window.id))
            .map(|window| window.position)
            .collect()
    }

    /// Returns a call on a list that needs people's entries, which some records of an export lack.
    #[must_use]
    pub fn find_unrecorded_call<'f>(&self, flow: &'f CompiledFlow) -> Option<&'f str> {
        self.list_ids.iter().find_map(|ids| flow.find_unrecorded_call(ids))
    }

    /// Returns the outcomes of their file, or of an export. Call it after the last row.
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn take_outcomes(&mut self) -> Result<Vec<FileOutcome>, Fault> {
        if let Some(outcomes) = &mut self.outcomes {
            return outcomes.list();
        }

        let mut listed = Vec::new();
        if self.is_export() {
            self.table.rewind()?;
            while let Some(row) = self.table.read().transpose()? {
                if let Some(record) = Record::of(&row) {
                    listed.extend(record.outcomes(row.line, &self.id_of(&row)));
                }
            }
        }
        Ok(listed)
    }

    fn id_of(&self, row: &Row) -> Arc<str> {
        // In an export, only some decisions may have a request id.
        let of_record = || row.typed.as_ref()?.get("decision_id")?.as_str();
        let id = self.id.as_ref().and_then(|id| id.recorded_text(row).or_else(|| id.value(row)));
        id.or_else(of_record).map_or_else(|| format!("line {}", row.line).into(), Into::into)
    }

    /// Leaves the input of each request empty, for a caller that reads the fields itself.
    pub(crate) fn read_no_fields(&mut self) {
        self.fields = Fields::new(std::iter::empty(), &[], &self.table);
    }

    /// Counts a row with a problem that its reader has found.
    pub fn add_problem(&mut self, kind: ProblemKind, row: &Row, fault: impl FnOnce() -> Fault) {
        self.problems.add(kind, || fault().at(self.table.name(), row.line, 1));
    }

    /// Returns the next row before `until`, and reports the progress.
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn read(&mut self, progress: Progress<'_>) -> Result<Option<HistoryRow>, Fault> {
        loop {
            let next = match &mut self.sorted {
                Some(sorted) => {
                    let record = sorted.next().map_err(disk_fault)?;
                    record.map(|it| sorter::decode(&it)).transpose().map_err(disk_fault)?
                }
                None => self.table.read().transpose()?.map(|row| (row, self.read)),
            };
            let Some((mut row, number)) = next else { return Ok(None) };
            report(progress, self.read, self.rows());
            self.read += 1;
            let at = self.chronicle.time_of(&row);
            let HistoryOptions { since, until, .. } = self.options;
            if at.as_ref().is_ok_and(|at| until.is_some_and(|until| *at >= until)) {
                continue;
            }
            let is_selected = at.as_ref().map_or(true, |at| Some(*at) >= since);
            let is_replaced = self.chronicle.is_replaced(row.line);
            let windows = self.given.as_mut().map(|(numbers, all)| all.take(numbers.text(&row)));
            let windows = windows.transpose()?;

            let record = row.typed.as_mut().and_then(|typed| typed.remove(RECORD_MEMBER));
            let record = record.or_else(|| parse_record(self.record.as_ref(), &row));
            let mut read = HistoryRow {
                number,
                row,
                is_selected,
                label: LabelState::Unknown,
                facts: Labelled::default().facts(&self.definition, None, true),
                reported: Vec::new(),
                past: None,
                is_replaced,
                windows,
                record,
            };

            let at = at.map_err(|reason| {
                Fault::new(Code::InvalidValue, &self.chronicle.time.name, reason)
            });
            if !is_replaced && let Err(fault) = at.and_then(|at| self.read_decision(&mut read, at))
            {
                self.add_problem(ProblemKind::InvalidRow, &read.row, || fault);
            }
            return Ok(Some(read));
        }
    }

    /// Gives a row its request, its label and its facts.
    fn read_decision(&mut self, read: &mut HistoryRow, as_of: TimestampMs) -> Result<(), Fault> {
        let row = &read.row;
        if let Some([first, last]) = self.span.filter(|span| as_of < span[0] || span[1] < as_of) {
            let message = format!("it is {as_of}, and the others are from {first} to {last}");
            let fault = self.chronicle.time.fault(&self.table, row, Code::InvalidValue, message);
            self.problems.add(ProblemKind::WildTime, || fault);
        }
        let input: Map<String, Json> = self.fields.input_of(row)?;
        let outcome = self.outcome.as_ref().and_then(|column| {
            let text = column.value(row)?;
            let found = Outcome::ALL.iter().find(|it| it.as_str().eq_ignore_ascii_case(text));
            Some(found.copied().ok_or_else(|| {
                let message = format!(
                    "{} is no outcome: write approve, challenge, review, decline or block, or give its \
                     meaning under `outcome_words` in history.yaml",
                    quote_excerpt(text)
                );
                Fault::new(Code::InvalidValue, &column.name, message)
            }))
        });
        let outcome = outcome.transpose()?;

        let mature_at = TimestampMs(as_of.0.saturating_add(self.definition.mature_after_ms()));
        let id = self.id.as_ref().and_then(|id| id.id(row));
        let record = read.record.as_ref().map(Record);
        let mut labelled = match (&self.outcomes, record) {
            (Some(outcomes), _) => outcomes.label_of(id, as_of, self.newest),
            (None, Some(record)) if self.reads_observed => {
                record.labelled(&self.definition, as_of, self.newest)
            }
            (None, _) => self.read_label(row, as_of, mature_at),
        };
        labelled.waiver = record.and_then(Record::waiver);

        let is_mature = mature_at <= self.newest;
        read.facts = labelled.facts(&self.definition, outcome, is_mature);
        read.label = labelled.state(&self.definition, outcome, is_mature);
        read.reported = labelled.reported;
        read.past = Some(PastDecision {
            id: self.id_of(row),
            as_of,
            unit: None,
            region: None,
            input,
            outcome: record.and_then(Record::shadow_outcome).or(outcome),
            labels: labelled.arrivals,
            list_results: record.map(Record::list_results).unwrap_or_default(),
            ..PastDecision::default()
        });
        Ok(())
    }

    fn read_label(&mut self, row: &Row, as_of: TimestampMs, mature_at: TimestampMs) -> Labelled {
        let Some(column) = &self.label else { return Labelled::default() };
        let Some(text) = column.value(row) else {
            if mature_at <= self.newest && self.table.evidence(&column.name).labels[0] > 0 {
                let fault = || {
                    column.fault(&self.table, row, Code::OutcomeInvalid, "it is empty".to_owned())
                };
                self.problems.add(ProblemKind::EmptyLabel, fault);
            }
            return Labelled::silent();
        };
        let mut report = |kind, column: &Column, message| {
            self.problems
                .add(kind, || column.fault(&self.table, row, Code::OutcomeInvalid, message));
            Labelled::default()
        };
        let Some(is_positive) = parse_label(text) else {
            let message = format!(
                "{} is no label: write 1 or 0, true or false, or positive or negative, or give its \
                 meaning under `label_words` in history.yaml",
                quote_excerpt(text)
            );
            return report(ProblemKind::InvalidOutcome, column, message);
        };
        let value = if is_positive { LabelValue::Positive } else { LabelValue::Negative };
        let timed = self.label_time.as_ref().filter(|it| it.value(row).is_some());
        let Some(time) = timed else { return Labelled::of_column(value, mature_at, self.newest) };
        let at = match time.time(row) {
            Ok(at) => at,
            Err(reason) => return report(ProblemKind::InvalidOutcome, time, reason),
        };
        if let Some((kind, message)) = compare_times(at, as_of, self.newest) {
            report(kind, time, message);
        }
        if at < as_of { Labelled::default() } else { Labelled::of_column(value, at, self.newest) }
    }
}
