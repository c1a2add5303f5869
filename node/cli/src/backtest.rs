//! The command `backtest`, which decides a history under a draft catalogue and compares it with a base.

mod learning;
pub(crate) mod records;
mod tables;

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use serde_json::json;
use verdict_decisions::TestScorer;
use verdict_history::backtest::{Backtest, BacktestCosts, BacktestOptions, BacktestReport};
use verdict_history_files::{FileBacktest, parts};

pub(crate) use tables::{print as show_report, print_table};

use crate::history::{FolderFlow, HistoryFileArgs, report_problems};
use crate::output::Output;
use crate::tables::{Meter, OutArgs, OutFile, added_names, columns};
use crate::{CommandResult, EXIT_OK, Failure, data};

/// The text below the options of `backtest`.
pub const BACKTEST_HELP: &str = "Examples:
  verdict backtest --catalogue ./draft --base ./catalogue --flow payment --data payments.csv \\
    --time time --id tx_id --outcomes chargebacks.csv --cost-false-alarm 5 --html report.html
  verdict backtest --catalogue ./draft --flow payment    # on the cluster's records
  verdict backtest --catalogue ./shop --flow payment --data payments.csv \\
      --outcomes chargebacks.csv --learning --since 2026-03-01    # with retraining";

const HEADING: &str = "Measures";

/// Arguments of `backtest`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("columns").args(["time", "label", "outcomes_id", "outcomes_time"]).multiple(true).requires("data"))]
pub struct BacktestArgs {
    /// Catalogue folder with the candidate.
    #[arg(long, value_name = "DIR", required_unless_present_any = ["blame", "recall"])]
    catalogue: Option<PathBuf>,
    /// Name of the flow.
    #[arg(long, value_name = "NAME", required_unless_present_any = ["blame", "recall"])]
    flow: Option<String>,
    /// Catalogue folder to compare with; default for a file: its outcomes, else approve.
    #[arg(long, value_name = "DIR")]
    base: Option<PathBuf>,
    /// Replay the learning loop from --since on, and compare it with the frozen model.
    #[arg(long, requires = "data", conflicts_with_all = ["base", "part", "blame", "recall"])]
    learning: bool,
    /// With --learning: declined rows get their labels too.
    #[arg(long, requires = "learning")]
    label_declines: bool,
    /// File for one row a decision, with both outcomes and the candidate's scores.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    #[command(flatten)]
    format: OutArgs,
    /// File for the report as one HTML page with plots.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Field or feature with the money; default: amount, or the flow's money.
    #[arg(long, value_name = "COLUMN", help_heading = HEADING)]
    money: Option<String>,
    /// Columns to segment by; default: the money, and the fields with few values.
    #[arg(long, value_name = "COLUMN", value_delimiter = ',', help_heading = HEADING)]
    segment: Vec<String>,
    /// Fixed cost of an approved positive, such as the fee of a chargeback.
    #[arg(long, value_name = "SUM", help_heading = HEADING)]
    cost_missed: Option<f64>,
    /// Share of its amount that an approved positive costs; default: 1, or 0 with --cost-missed.
    #[arg(long, value_name = "SHARE", help_heading = HEADING)]
    cost_missed_share: Option<f64>,
    /// Cost of a negative that is not approved.
    #[arg(long, value_name = "SUM", help_heading = HEADING)]
    cost_false_alarm: Option<f64>,
    /// Cost of a review.
    #[arg(long, value_name = "SUM", help_heading = HEADING)]
    cost_review: Option<f64>,
    #[command(flatten)]
    history: HistoryFileArgs,
    #[command(flatten)]
    records: records::RecordsArgs,
}

impl BacktestArgs {
    fn options(&self) -> BacktestOptions {
        let costs = BacktestCosts {
            missed: self.cost_missed,
            missed_share: self.cost_missed_share,
            false_alarm: self.cost_false_alarm,
            review: self.cost_review,
        };
        BacktestOptions { money: self.money.clone(), segments: self.segment.clone(), costs }
    }

    /// Returns whether the standard output is taken by a file.
    fn writes_to_stdout(&self) -> bool {
        self.out.iter().chain(&self.html).any(|path| data::is_stdout(path))
    }
}

/// Runs a backtest on a file, or on the cluster's records.
pub fn backtest(arguments: &BacktestArgs, output: &Output) -> CommandResult {
    for path in arguments.out.iter().chain(&arguments.html) {
        data::check_out_file(path, output.is_json())?;
        let adds_columns = !arguments.learning && arguments.out.as_ref() == Some(path);
        arguments.history.check_not_overwritten(path, adds_columns)?;
    }
    if arguments.out.is_some() && arguments.out == arguments.html {
        return Err(Failure::new("--out and --html name the same file: name two"));
    }
    match (&arguments.history.data, &arguments.catalogue, &arguments.flow) {
        (None, ..) => records::run(arguments, output),
        (Some(_), Some(catalogue), Some(flow)) if arguments.learning => {
            learning::run(arguments, catalogue, flow, output)
        }
        (Some(_), Some(catalogue), Some(flow)) => run_on_file(arguments, catalogue, flow, output),
        (Some(_), ..) => Err(Failure::new("a backtest of --data needs --catalogue and --flow")),
    }
}

fn run_on_file(
    arguments: &BacktestArgs,
    catalogue: &Path,
    flow: &str,
    output: &Output,
) -> CommandResult {
    let draft = FolderFlow::open(catalogue, flow)?;
    let base =
        arguments.base.as_deref().map(|folder| FolderFlow::open(folder, flow)).transpose()?;
    // The notes on the file's columns are about the fields of both sides.
    let mut both = draft.flow.definition().clone();
    for (name, field) in base.iter().flat_map(|base| &base.flow.definition().fields) {
        both.fields.entry(name.clone()).or_insert_with(|| field.clone());
    }
    let base_label = base.as_ref().and_then(|base| base.label.as_ref());
    let label = draft.label.as_ref().or(base_label);
    let files = arguments.history.described(Some(catalogue), flow, output)?;
    let history = files.open(&both, &draft.flow.key_fields(), label, output)?;
    for side in std::iter::once(&draft).chain(&base) {
        side.check_lists_of_export(&history)?;
    }

    let base_timeline = base.as_ref().map(|base| base.timeline(&history, output));
    let backtest =
        Backtest::new(draft.timeline(&history, output), base_timeline, arguments.options());
    let mut run = FileBacktest::new(history, backtest.map_err(|fault| vec![fault])?);
    let base_models = &base.as_ref().unwrap_or(&draft).models;
    let part = arguments.history.more.part.as_deref();
    if let (Some(step), Some(part)) = (arguments.history.step, part) {
        let summary = parts::run_backtest(run, [&draft.models, base_models], step, part);
        output.json(&summary.map_err(|fault| vec![fault])?);
        return Ok(EXIT_OK);
    }

    let create = |path: &Path| create_file(&run, None, &arguments.format, path, output);
    let mut file = arguments.out.as_deref().map(create).transpose()?;
    let mut meter = Meter::new(output, "deciding");
    let mut progress = |done, all| meter.update(done, all, "");
    let report = match part {
        Some(part) => parts::merge_backtests(&mut run, part),
        None => {
            let mut models: [&dyn TestScorer; 2] = [&draft.models, base_models];
            run.run(&mut models, file.as_mut().map(OutFile::writer), &mut progress)
        }
    };
    drop(meter);
    let mut report = report.map_err(|fault| vec![fault])?;
    file.map(OutFile::finish).transpose()?;

    if base_label.is_some() && base_label != label {
        report
            .notes
            .push("The base defines its label differently. Both sides use the candidate's.".into());
    }
    // The caller of the parts has the examples of their problems, and reports them.
    let status = part.map_or_else(|| report_problems(&run.history.problems, output), |_| EXIT_OK);
    if output.is_json() {
        let mut document = json!(report);
        document["problems"] = json!(run.history.problems);
        write_page(&report, arguments)?;
        output.json(&document);
    } else {
        present(&report, arguments, output)?;
    }
    Ok(status)
}

fn create_file(
    run: &FileBacktest,
    last_column: Option<&str>,
    format: &OutArgs,
    path: &Path,
    output: &Output,
) -> Result<OutFile, Failure> {
    let mut names = columns(run.history.table().header());
    let mut wanted = run.added_columns();
    wanted.extend(last_column.map(str::to_owned));
    let mut added = wanted.clone();
    added_names(&names, &mut added)?;
    for (wanted, added) in wanted.iter().zip(&added).filter(|(wanted, added)| wanted != added) {
        output.note(format!("The column `{wanted}` exists, so the new one is `{added}`."));
    }
    names.extend(added);
    format.create(path, names)
}

fn write_page(report: &BacktestReport, arguments: &BacktestArgs) -> Result<(), Failure> {
    arguments.html.iter().try_for_each(|path| data::write_bytes(path, report.html().as_bytes()))
}

/// Writes the page, and prints a report as tables or as JSON.
fn present(
    report: &BacktestReport,
    arguments: &BacktestArgs,
    output: &Output,
) -> Result<(), Failure> {
    write_page(report, arguments)?;
    if output.is_json() {
        output.json(report);
    } else if arguments.writes_to_stdout() {
        output.note(format!("{}\n{}", report.proof_text(), report.summary_text()));
        report.notes.iter().for_each(|note| output.note(note));
    } else {
        tables::print(report, output);
        for path in arguments.out.iter().chain(&arguments.html) {
            output.print(format!("Wrote {}.", path.display()));
        }
    }
    Ok(())
}
