//! The steps of a history that an engine such as Spark splits into parts.
//!
//! ```text
//! rows and outcomes by id ─ Events ─> work by key and time ─ Windows ─> values by id ─ Rows ─> results
//! ```
//!
//! The engine only moves and sorts lines, and every value comes from the code of one run. A step
//! reads the files `extents`, `work`, `values` and `counts` in its folder. It writes CSV to `out`
//! there, and returns a summary. An empty file `session_zone` says that the time zone is the engine's.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use verdict_config::{Code, Fault, FieldType, TimestampMs};
use verdict_decisions::TestScorer;
use verdict_history::backtest::{BacktestCounts, BacktestReport};
use verdict_history::{KeyWork, Timeline};
use verdict_tables::Fields;

pub use crate::exchange::{ROW_COLUMN, RowWindows};
use crate::exchange::{SideValues, decode, encode, invalid, read_lines, split_line};
use crate::export::RECORD_MEMBER;
use crate::features::label_cell;
use crate::field_needs::field_needs;
use crate::results::typed_cell;
use crate::{FeatureRow, FeatureRows, FileBacktest, History, HistoryRow, ProblemKind, disk_fault};

/// A step of a split history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Returns the columns that are read and added, and the merged `extents`.
    Plan,
    /// Writes a line `position in the file, key, time, payload` for each key of a row.
    Events,
    /// Reads `key, time, part, row, payload` by key and time, and writes `part, row, payload`.
    Windows,
    /// Reads `row, payload`, and writes the position and the added cells of each row of the period.
    Rows,
}

/// The counts of a backtest in one part.
#[derive(Serialize, Deserialize)]
struct Counts {
    backtest: BacktestCounts,
    unread: u64,
    problems: BTreeMap<ProblemKind, u64>,
}

fn with_out(
    folder: &Path,
    run: impl FnOnce(&mut BufWriter<File>) -> Result<Json, Fault>,
) -> Result<Json, Fault> {
    let mut out = BufWriter::new(File::create(folder.join("out")).map_err(disk_fault)?);
    let summary = run(&mut out)?;
    out.flush().map_err(disk_fault)?;
    Ok(summary)
}

/// Runs a step of `features`.
///
/// # Errors
/// A file cannot be read or written, or parts cannot give the result of one run.
pub fn run_features(mut rows: FeatureRows<'_>, step: Step, folder: &Path) -> Result<Json, Fault> {
    let flow = std::sync::Arc::clone(rows.counter.timeline.flow());
    let columns = flow.computed_columns();
    with_out(folder, |out| match step {
        Step::Plan => {
            let added = columns.iter().map(|it| (it.name.to_string(), it.field_type));
            let added = added.chain([("label".to_owned(), FieldType::Int)]);
            plan(&rows.history, &[&mut rows.counter.timeline], &added.collect::<Vec<_>>())
        }
        Step::Events => {
            write_work(&mut rows.history, &mut [&mut rows.counter.timeline], [None; 2], out)
        }
        Step::Windows => write_values(&mut [&mut rows.counter.timeline], folder, out),
        Step::Rows => {
            while let Some(FeatureRow { row, session, .. }) = rows.read(&mut |_, _| {})? {
                let values = columns.iter().map(|column| session.as_ref()?.value(column));
                let cells = values.map(|value| value.map(typed_cell).unwrap_or_default());
                write_cells(out, &row, cells.chain([label_cell(&row)]).collect())?;
            }
            Ok(json!({ "counts": rows.counter.summary, "problems": rows.history.problems }))
        }
    })
}

/// Runs a step of `backtest`.
///
/// # Errors
/// Those of [`run_features`].
pub fn run_backtest(
    mut run: FileBacktest,
    models: [&dyn TestScorer; 2],
    step: Step,
    folder: &Path,
) -> Result<Json, Fault> {
    with_out(folder, |out| match step {
        Step::Plan => {
            let first = [FieldType::Symbol, FieldType::Symbol, FieldType::Int];
            let types = first.into_iter().chain(std::iter::repeat(FieldType::Float));
            let added: Vec<_> = run.added_columns().into_iter().zip(types).collect();
            plan(&run.history, &run.backtest.timelines(), &added)
        }
        Step::Events => {
            let base_fields = run.base_fields.as_ref().unwrap_or(&run.draft_fields);
            let fields = [Some(&run.draft_fields), Some(base_fields)];
            write_work(&mut run.history, &mut run.backtest.timelines(), fields, out)
        }
        Step::Windows => write_values(&mut run.backtest.timelines(), folder, out),
        Step::Rows => {
            let mut write = |row, cells| write_cells(out, &row, cells);
            let unread = run.decide_all(&mut { models }, &mut write, &mut |_, _| {})?;
            let problems = run.history.problems.0.iter().map(|(kind, it)| (*kind, it.count));
            let counts = Counts {
                backtest: run.backtest.into_counts(),
                unread,
                problems: problems.collect(),
            };
            let counts = serde_json::to_string(&counts).map_err(invalid)?;
            Ok(json!({ "counts": counts, "problems": run.history.problems }))
        }
    })
}

/// Returns the report on the `counts` of all parts.
///
/// # Errors
/// The file cannot be read.
pub fn merge_backtests(run: &mut FileBacktest, folder: &Path) -> Result<BacktestReport, Fault> {
    let mut unread = 0;
    read_lines(&folder.join("counts"), &mut |line| {
        let counts: Counts = serde_json::from_str(line).map_err(invalid)?;
        run.backtest.merge(counts.backtest);
        unread += counts.unread;
        for (kind, count) in counts.problems {
            run.history.problems.0.entry(kind).or_default().count += count;
        }
        Ok(())
    })?;
    Ok(run.report(unread))
}

fn plan(
    history: &History,
    sides: &[&mut Timeline],
    added: &[(String, FieldType)],
) -> Result<Json, Fault> {
    let options = &history.options;
    let named = [&options.id, &options.label, &options.label_time, &options.outcome];
    let mut read: BTreeSet<&str> = named.into_iter().filter_map(Option::as_deref).collect();
    read.extend([options.time.as_str(), "decision_id", ROW_COLUMN, RECORD_MEMBER]);
    read.extend(history.table().header().iter().filter(|name| history.table().is_in_reading(name)));
    for flow in sides.iter().map(|side| side.flow()) {
        read.extend(flow.schema().fields().filter_map(|(name, _)| history.table().column_of(name)));
        let mut own = flow.windows().iter().filter(|it| history.knowledge().covers(flow, it));
        if let Some(window) = own.find(|window| flow.counts_outcomes(window))
            && !history.has_outcome_column()
        {
            let message = format!(
                "{} counts outcomes, which depend on all keys, so a split history needs the \
                 recorded ones: name their column with --outcome",
                window.text
            );
            return Err(Fault::new(Code::MissingKey, "", message));
        }
    }
    let value = history.outcomes.as_ref().and_then(|it| it.value.as_ref()).map(|it| &it.name);
    let described = history.outcomes.iter().flat_map(|outcomes| {
        outcomes.table.header().iter().filter(|name| outcomes.table.is_in_reading(name))
    });
    let outcome_columns: Vec<&str> =
        options.outcome_columns().into_iter().chain(described).collect();
    let fields: Vec<Json> = sides.iter().map(|side| field_needs(side.flow())).collect();
    let spelling = history.table().spelling(&options.time);
    Ok(json!({
        "outcome_columns": outcome_columns,
        "fields": fields,
        "needs_zone": spelling.zone.is_none() && spelling.steps.is_none(),
        "period": { "since": options.since, "until": options.until },
        "read": read, "added": added, "time": options.time, "id": options.id, "value": value,
        "extent": history.extent,
    }))
}

/// Refuses rows whose reading depends on the rows of other parts.
fn check_independence(history: &History) -> Result<(), Fault> {
    let causes = [
        (ProblemKind::SharedId, "many rows share an id: name a column with one for each decision"),
        (ProblemKind::RepeatedHour, "a local time occurs twice: give times with their zone"),
    ];

    // Spark takes the first of two equal hours, and so does a part.
    let folder = history.options.part.as_ref();
    let follows_engine = folder.is_some_and(|folder| folder.join("session_zone").exists());
    let found = causes.iter().find(|(kind, _)| {
        history.problems.0.contains_key(kind)
            && !(follows_engine && *kind == ProblemKind::RepeatedHour)
    });
    let Some((_, cause)) = found else { return Ok(()) };
    Err(Fault::new(Code::InvalidValue, "", format!("the history cannot be split, because {cause}")))
}

/// Returns the extent of the part. A side without `fields` takes the input that the history has read.
fn write_work(
    history: &mut History,
    sides: &mut [&mut Timeline],
    fields: [Option<&Fields>; 2],
    out: &mut impl Write,
) -> Result<Json, Fault> {
    check_independence(history)?;
    while let Some(row) = history.read(&mut |_, _| {})? {
        let Some(mut past) = row.past else { continue };
        for (side, (timeline, fields)) in sides.iter_mut().zip(fields).enumerate() {
            if let Some(fields) = fields {
                // The step `Rows` reports the fault.
                let Ok(input) = fields.input_of(&row.row) else { continue };
                past.input = input;
            }
            for (key, work) in timeline.split(&past, row.is_selected) {
                let payload = encode(&(side, work))?;
                writeln!(out, "{},{},{},{payload}", row.number, key as i64, past.as_of.0)
                    .map_err(disk_fault)?;
            }
        }
    }
    let mut extent = history.extent.clone();
    let table = history.table();
    for flow in sides.iter().map(|side| side.flow()).filter(|_| table.rows() > 0) {
        extent.note_column(table, &history.options.time, FieldType::Time, false);
        let keys = flow.key_fields();
        for (name, field) in flow.schema().fields() {
            let Some(column) = table.column_of(name) else { continue };
            // A recorded key has only one reading.
            let is_key = !table.is_recorded() && keys.iter().any(|key| key == name);
            extent.note_column(table, column, field.field_type, is_key);
        }
    }
    Ok(json!(extent))
}

fn write_values(
    sides: &mut [&mut Timeline],
    folder: &Path,
    out: &mut impl Write,
) -> Result<Json, Fault> {
    let mut before = [i64::MIN; 2];
    read_lines(&folder.join("work"), &mut |line| {
        let ([key, time, part, row], payload) = split_line(line)?;
        if [key, time] < before {
            return Err(invalid("the work is not sorted by key and time"));
        }
        if key != before[0] {
            sides.iter_mut().for_each(|side| side.finish_key());
        }
        before = [key, time];
        let (side, work): (usize, KeyWork) = decode(payload)?;
        let timeline = sides.get_mut(side).ok_or_else(|| invalid("there is no base"))?;
        let values: SideValues = (side, timeline.apply(&work, TimestampMs(time)));
        if values.1.is_empty() {
            return Ok(());
        }
        writeln!(out, "{part},{row},{}", encode(&values)?).map_err(disk_fault)
    })?;
    Ok(Json::Null)
}

/// Quotes every text, so that an empty one differs from no value.
fn write_cells(out: &mut impl Write, row: &HistoryRow, cells: Vec<Json>) -> Result<(), Fault> {
    write!(out, "{}", row.number).map_err(disk_fault)?;
    for cell in cells {
        let written = match cell {
            Json::Null => write!(out, ","),
            Json::Bool(_) | Json::Number(_) => write!(out, ",{cell}"),
            Json::String(text) => write!(out, ",\"{}\"", text.replace('"', "\"\"")),
            nested => write!(out, ",\"{}\"", nested.to_string().replace('"', "\"\"")),
        };
        written.map_err(disk_fault)?;
    }
    writeln!(out).map_err(disk_fault)
}
