//! `verdict drift`: reports on files, reference profiles, and detectors on a series.

mod detect;
mod profile;
mod report;
mod scoring;

use std::path::Path;

use clap::Subcommand;
use verdict_config::csv::CsvText;
use verdict_config::{Code, Fault};

use super::connect::OverHttp;
use super::{CommandResult, Failure};
use crate::output::Output;
use crate::tables::{Purpose, TableArgs};

pub use profile::{with_file_profile, with_training_profile};

/// The commands below `verdict drift`.
#[derive(Debug, Subcommand)]
pub enum DriftCommand {
    /// Compare two tables: drift of each column and of all together, and data quality.
    #[command(
        after_help = "Example: verdict drift report --reference may.csv --current june.csv --out drift.html"
    )]
    Report(report::ReportArgs),
    /// Set a file as the reference data for a model version's drift checks.
    #[command(
        after_help = "Example: verdict drift profile risk --reference june.csv --model ./risk --label fraud"
    )]
    Profile(OverHttp<profile::ProfileArgs>),
    /// Find the rows at which the values of a column change.
    #[command(
        after_help = "Example: verdict drift detect --data errors.csv --column wrong --method hddm_a"
    )]
    Detect(detect::DetectArgs),
}

/// Runs a command.
pub fn run(command: &DriftCommand, output: &Output) -> CommandResult {
    match command {
        DriftCommand::Report(arguments) => report::run(arguments, output),
        DriftCommand::Profile(OverHttp { arguments, target }) => {
            profile::run(arguments, &mut target.connect()?, output)
        }
        DriftCommand::Detect(arguments) => detect::run(arguments, output),
    }
}

/// Reads a table that has rows and the required columns.
fn read_table(
    path: &Path,
    required: &[&str],
    options: &TableArgs,
    output: &Output,
) -> Result<CsvText, Failure> {
    let file = path.display().to_string();
    let table =
        options.read(path, Purpose::EachRow, output).map_err(|it| it.with_code(Code::DriftData))?;
    if let Some(name) = required.iter().find(|name| !has_column(&table, name)) {
        let known = table.header.iter().take(100).collect::<Vec<_>>().join(", ");
        return Err(refused(format!("{file}: no column `{name}`; the file has {known}")));
    }
    if table.rows.is_empty() {
        return Err(refused(format!("{file}: the file has no rows: add at least one")));
    }
    Ok(table)
}

fn refused(message: impl Into<String>) -> Failure {
    Failure::Faults(vec![Fault::new(Code::DriftData, "", message.into())])
}

fn has_column(table: &CsvText, name: &str) -> bool {
    table.header.iter().any(|column| column == name)
}
