//! `backtest --learning`, which replays the learning loop on a file beside the frozen model.

use std::cell::RefCell;
use std::path::Path;

use serde_json::json;
use verdict_compiler::CatalogueObjects;
use verdict_config::TimestampMs;
use verdict_history::Timeline;
use verdict_history::backtest::Backtest;
use verdict_history_files::{FileBacktest, History};
use verdict_replay::{Replay, ReplayOptions, ReplayReport};
use verdict_training::{Progress, TrainHost};

use super::{BacktestArgs, create_file, print_table};
use crate::history::{FolderFlow, report_problems};
use crate::output::{HEAD, Output};
use crate::tables::{Meter, OutFile};
use crate::{CommandResult, Failure, data};

/// The progress through the rows, which stands still while a job trains.
struct RowMeter {
    meter: Meter,
    done: u64,
    all: u64,
}

/// The host of the jobs. It shows their steps beside the progress through the rows.
struct JobHost<'a>(&'a RefCell<RowMeter>);

impl TrainHost for JobHost<'_> {
    fn progress(&mut self, progress: Progress) {
        let RowMeter { meter, done, all } = &mut *self.0.borrow_mut();
        meter.update(*done, *all, &format!(", a job trains (step {})", progress.step));
    }

    fn is_checkpoint_due(&self) -> bool {
        false
    }
}

pub(super) fn run(
    arguments: &BacktestArgs,
    catalogue: &Path,
    flow: &str,
    output: &Output,
) -> CommandResult {
    let mut objects = CatalogueObjects::default();
    let folder = FolderFlow::open_with(catalogue, flow, |read| objects.clone_from(read))?;
    let history = open_history(arguments, catalogue, &folder, output)?;
    let [since, until] = find_period(&history)?;

    let meter = RefCell::new(RowMeter { meter: Meter::new(output, "replaying"), done: 0, all: 1 });
    let mut host = JobHost(&meter);
    let models = |name: &str| folder.models.model(name);
    let options = ReplayOptions {
        objects: &objects,
        models: &models,
        flow,
        since,
        until,
        labels_declines: arguments.label_declines,
        host: &mut host,
    };
    let mut replay = Replay::new(options).map_err(|fault| vec![fault])?;

    let frozen = Timeline::new(folder.flow.clone(), folder.flags.clone(), history.knowledge());
    let backtest =
        Backtest::new(folder.timeline(&history, output), Some(frozen), arguments.options());
    let mut run = FileBacktest::new(history, backtest.map_err(|fault| vec![fault])?);
    let create = |path: &Path| {
        create_file(&run, Some(Replay::VERSION_COLUMN), &arguments.format, path, output)
    };
    let mut file = arguments.out.as_deref().map(create).transpose()?;

    let mut progress = |done, all| {
        let mut rows = meter.borrow_mut();
        rows.done = done;
        rows.all = all;
        rows.meter.update(done, all, "");
    };
    let measured = run.run(&mut replay, file.as_mut().map(OutFile::writer), &mut progress);
    let mut report = replay.finish(measured.map_err(|fault| vec![fault])?);
    drop(meter);
    file.map(OutFile::finish).transpose()?;

    if !run.history.has_arrivals() {
        let note =
            "Each label arrives when its row is mature, because --label-time names no column.";
        report.backtest.notes.push(note.to_owned());
    }
    let status = report_problems(&run.history.problems, output);
    present(&report, &run.history, arguments, output)?;
    Ok(status)
}

fn open_history(
    arguments: &BacktestArgs,
    catalogue: &Path,
    folder: &FolderFlow,
    output: &Output,
) -> Result<History, Failure> {
    let flow = &folder.flow;
    let mut files = arguments.history.described(Some(catalogue), flow.name(), output)?;

    let periods = flow.models().filter_map(|(_, model)| model.interface.training_period);
    if files.more.since.is_none()
        && let Some(last) = periods.map(|[_, last]| last).max()
    {
        let since = TimestampMs(last.0.saturating_add(1_000));
        output.note(format!(
            "The loop starts at {since}, after the model's rows: --since moves that."
        ));
        files.more.since = Some(since.to_string());
    }

    let history =
        files.open(flow.definition(), &flow.key_fields(), folder.label.as_ref(), output)?;
    if !history.knowledge().labels {
        return Err(Failure::new("the loop learns from labels: add --outcomes or --label"));
    }
    Ok(history)
}

/// Returns the start of the loop, and the time of the last row.
fn find_period(history: &History) -> Result<[TimestampMs; 2], Failure> {
    let [first, last] = history.span.ok_or_else(|| Failure::new("the history has no rows"))?;
    let since = history.since().unwrap_or(first).max(first);
    if since > last {
        return Err(Failure::new(format!(
            "the loop would start at {since}, and the last row is of {last}: train the model on the \
             earlier rows with `verdict train --until TIME`, and give that time to --since"
        )));
    }
    Ok([since, last])
}

fn present(
    report: &ReplayReport,
    history: &History,
    arguments: &BacktestArgs,
    output: &Output,
) -> Result<(), Failure> {
    if let Some(path) = &arguments.html {
        data::write_bytes(path, report.html().as_bytes())?;
    }
    let learnt = report.backtest.trained_on;
    if learnt > 0 {
        output.warn(format!(
            "The first model was trained on {learnt} of the replayed rows, so it knows their \
             future: use a later --since, or train it with --until."
        ));
    }

    if output.is_json() {
        let mut document = json!(report);
        document["problems"] = json!(history.problems);
        output.json(&document);
        return Ok(());
    }
    if arguments.writes_to_stdout() {
        output.note(report.summary_text());
        report.backtest.notes.iter().for_each(|note| output.note(note));
        return Ok(());
    }

    output.print(output.styled(HEAD, "Timeline, in UTC"));
    report.timeline().into_iter().for_each(|line| output.print(line));
    report.tables().into_iter().for_each(|table| print_table(table, output));
    if !arguments.segment.is_empty() {
        print_table(report.segment_table(), output);
    }

    output.print(format!("\n{}\n\n{}", report.summary_text(), output.styled(HEAD, "Notes")));
    report.backtest.notes.iter().for_each(|note| output.print(format!("- {note}")));
    for path in arguments.out.iter().chain(&arguments.html) {
        output.print(format!("Wrote {}.", path.display()));
    }
    Ok(())
}
