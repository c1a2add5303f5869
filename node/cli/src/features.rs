//! The command `features`, which writes the windows and features that each past decision had.

use std::path::PathBuf;

use clap::Args;
use serde_json::json;
use verdict_history_files::{FeatureRows, parts};

use crate::history::{FolderFlow, HistoryFileArgs, report_evictions, report_problems};
use crate::output::{GOOD, Output};
use crate::tables::{self, Meter, OutArgs};
use crate::{CommandResult, EXIT_OK, data};

/// The text below the options of `features`.
pub const FEATURES_HELP: &str = "Example:
  verdict features --catalogue ./catalogue --flow payment --data payments.csv --time time \\
    --id tx_id --outcomes chargebacks.csv --out rows.parquet";

/// Arguments of `features`.
#[derive(Debug, Args)]
pub struct FeaturesArgs {
    /// Catalogue folder.
    #[arg(long, value_name = "DIR")]
    catalogue: PathBuf,
    /// Name of the flow.
    #[arg(long, value_name = "NAME")]
    flow: String,
    /// File for the rows with their windows, features and label.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    #[command(flatten)]
    format: OutArgs,
    #[command(flatten)]
    history: HistoryFileArgs,
}

/// Writes one row for each row of a history.
pub fn features(arguments: &FeaturesArgs, output: &Output) -> CommandResult {
    data::check_out_file(&arguments.out, output.is_json())?;
    arguments.history.check_not_overwritten(&arguments.out, true)?;
    let folder = FolderFlow::open(&arguments.catalogue, &arguments.flow)?;
    let files = arguments.history.described(Some(&arguments.catalogue), &arguments.flow, output)?;
    let history = files.open(
        folder.flow.definition(),
        &folder.flow.key_fields(),
        folder.label.as_ref(),
        output,
    )?;
    let timeline = folder.timeline(&history, output);
    let mut rows = FeatureRows::new(history, timeline, &folder.models);
    if let (Some(step), Some(part)) = (arguments.history.step, &arguments.history.more.part) {
        output.json(&parts::run_features(rows, step, part).map_err(|fault| vec![fault])?);
        return Ok(EXIT_OK);
    }
    let mut columns = tables::columns(rows.history.table().header());
    let copied = columns.len();
    let computed = folder.flow.computed_columns().iter().map(|column| &*column.name);
    for name in computed.chain(["label"]) {
        let mut added = [name.to_owned()];
        tables::added_names(&columns, &mut added)?;
        if added[0] != name {
            output.note(format!("The column `{name}` exists, so the new one is `{}`.", added[0]));
        }
        columns.extend(added);
    }
    let mut file = arguments.format.create(&arguments.out, columns.clone())?;
    if rows.decides() {
        output.note(
            "Windows count outcomes, so the flow decides each row: --outcome names a column.",
        );
    }
    let mut meter = Meter::new(output, "computing");
    rows.write(file.writer(), &mut |done, all| meter.update(done, all, ""))
        .map_err(|it| vec![it])?;
    drop(meter);
    file.finish()?;

    report_evictions(&rows.counter.timeline, output);
    let (summary, problems) = (&rows.counter.summary, &rows.history.problems);
    let status = report_problems(problems, output);
    if summary.rows == 0 {
        output.warn("The period has no rows.");
    }
    if output.is_json() {
        let mut report = json!(summary);
        (report["columns"], report["out"]) = (json!(columns[copied..]), json!(arguments.out));
        report["problems"] = json!(problems);
        output.json(&report);
    } else if !data::is_stdout(&arguments.out) {
        let counts = [
            summary.rows,
            summary.positives,
            summary.negatives,
            summary.immature,
            summary.unlabelled,
            summary.not_warm,
        ];
        let head = ["rows", "label 1", "label 0", "not mature", "no label", "windows not warm"];
        output.table(&head, vec![counts.map(|count| count.to_string()).into()]);
        let (done, added) = (output.styled(GOOD, "Wrote"), columns.len() - copied);
        output.print(format!("{done} {} with {added} new columns.", arguments.out.display()));
    }
    Ok(status)
}
