//! The command `verdict model test`, which needs no node.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use verdict_actors::suites::ModelScorer;
use verdict_config::catalogue::read_files;
use verdict_config::cell::Spelling;
use verdict_config::definition::{
    SuiteDefinition, TableDefinition, TestCheck, TestResultValue, TestStatus,
};
use verdict_config::model::{ModelFile, content_hash};
use verdict_config::settings::Settings;
use verdict_config::{Code, Fault, Faults};
use verdict_engines::Model;
use verdict_suites::{Champion, Tables, conclude, suite_hash, summary, table_hash};

use crate::output::{BAD, GOOD, Output, WARN, as_text};
use crate::tables::{Purpose, TableArgs, columns, name_of};
use crate::train::{load, read_folder};
use crate::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure, data};

const HELP: &str = "Examples:
  verdict model test ./model
  verdict model test ./model --data holdout.csv --label defaulted --champion ./previous
  verdict model test ./model --suite suites/risk.yaml --champion ./previous

The exit status is 3 if a test fails or cannot run.";

/// Arguments of `model test`.
#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub struct TestArgs {
    /// Model folder.
    #[arg(value_name = "DIR")]
    model: PathBuf,
    /// YAML file of tests. Its tables are CSV files beside it, or in ../tables.
    #[arg(long, value_name = "FILE")]
    suite: Option<PathBuf>,
    /// Folder of the model that this one would replace.
    #[arg(long, value_name = "DIR")]
    champion: Option<PathBuf>,
    /// Table with rows that the model did not train on, in place of the suite's.
    #[arg(long, value_name = "FILE")]
    data: Option<PathBuf>,
    /// Column with the label, in place of the suite's.
    #[arg(long, value_name = "COLUMN")]
    label: Option<String>,
    #[command(flatten)]
    table: TableArgs,
}

/// A loaded model folder.
struct Folder {
    model: Model,
    hash: String,
    bytes: u64,
}

impl Folder {
    fn open(path: &Path) -> Result<Self, Failure> {
        let files = read_folder(path)?;
        let hashed: Vec<ModelFile> =
            files.iter().map(|(path, bytes)| ModelFile::describe(path, bytes)).collect();
        let bytes = hashed.iter().map(|file| file.size).sum();
        Ok(Self { model: load(&files)?, hash: content_hash(&hashed), bytes })
    }

    fn scorer<'a>(&'a self, proceed: &'a dyn Fn(usize) -> Result<(), String>) -> ModelScorer<'a> {
        ModelScorer { model: &self.model, bytes: self.bytes, proceed }
    }
}

/// Tests a model folder.
pub fn test(arguments: &TestArgs, output: &Output) -> CommandResult {
    let (suite, tables) = assemble(arguments, output)?;
    let folder = Folder::open(&arguments.model)?;
    let champion = arguments.champion.as_deref().map(Folder::open).transpose()?;
    let bar = output.progress(0, "scoring");
    let rows = suite.data.as_ref().and_then(|name| tables.get(name)).map(|table| table.rows.len());
    let expected = (rows.unwrap_or(0) * (1 + usize::from(champion.is_some()))) as u64;
    let proceed = |rows: usize| {
        bar.inc(rows as u64);
        bar.set_length(expected.max(bar.position()));
        Ok(())
    };
    let other = champion.as_ref().map(|champion| champion.scorer(&proceed));
    let other = other.as_ref().map_or(Champion::Unknown, |scorer| Champion::Model(scorer));
    let checks = verdict_suites::run(&suite, &tables, &folder.scorer(&proceed), other);
    bar.finish_and_clear();
    if suite.label.is_none() {
        output.note("The quality of the model is not tested: that needs --data and --label.");
    }
    let result = conclude(TestResultValue {
        model: folder.model.manifest().name.clone(),
        model_hash: folder.hash,
        suite: arguments.suite.as_deref().map_or_else(|| "default".to_owned(), stem),
        suite_hash: suite_hash(&suite, |name| tables.get(name).map(table_hash)),
        champion_hash: champion.map(|champion| champion.hash),
        result_hash: String::new(),
        at: verdict_supervision::clock::now(),
        by: "verdict model test".to_owned(),
        passed: false,
        checks,
    });
    Ok(show(&result, output))
}

/// Joins the suite's file with the options.
fn assemble(arguments: &TestArgs, output: &Output) -> Result<(SuiteDefinition, Tables), Failure> {
    let mut suite = match &arguments.suite {
        Some(path) => read_suite(path)?.0,
        None => {
            // A slower model would time out on a node with the default settings.
            let p99_ms_max = Some(Settings::default().inference.timeout_ms as f64);
            SuiteDefinition { p99_ms_max, ..SuiteDefinition::default() }
        }
    };
    let mut tables = Tables::new();
    if let Some(path) = &arguments.data {
        let name = suite.data.get_or_insert_with(|| "data".to_owned());
        suite.pins.remove(name);
        tables.insert(name.clone(), read_table(path, &arguments.table, output)?);
    }
    if let Some(path) = &arguments.suite {
        read_tables(path, &suite, &mut tables, output)?;
    }
    suite.label = arguments.label.clone().or(suite.label);
    if arguments.champion.is_some() {
        suite.champion.get_or_insert_default();
    }
    let needs_labels = suite.label.is_some() || suite.champion.is_some();
    if needs_labels && (suite.data.is_none() || suite.label.is_none()) {
        let advice = "the tests need labelled rows: give --data FILE and --label COLUMN";
        return Err(Failure::new(format!("{} {advice}", Code::SuiteInvalid)));
    }
    Ok((suite, tables))
}

/// Returns the name of a file without its ending.
pub(super) fn stem(path: &Path) -> String {
    path.file_stem().unwrap_or_default().to_string_lossy().into_owned()
}

/// Reads a suite as a catalogue folder does, so that faults have their lines. Also returns its value
/// as written, without defaults.
pub(super) fn read_suite(path: &Path) -> Result<(SuiteDefinition, serde_json::Value), Failure> {
    let files = BTreeMap::from([("suites/suite.yaml".to_owned(), data::read_bytes(path)?)]);
    let locate = |faults: Faults| {
        data::in_file(faults.into_iter().map(|fault| Fault { file: None, ..fault }).collect(), path)
    };
    let value =
        read_files(&files).map_err(locate)?.objects.pop_first().map(|(_, found)| found.body);
    let value = value.unwrap_or_default();
    Ok((serde_json::from_value(value.clone()).map_err(anyhow::Error::from)?, value))
}

/// Adds the missing tables of the suite in the file `path`.
pub(super) fn read_tables(
    path: &Path,
    suite: &SuiteDefinition,
    tables: &mut Tables,
    output: &Output,
) -> Result<(), Failure> {
    for name in suite.tables() {
        if !tables.contains_key(name) {
            let [beside, in_catalogue] =
                ["", "../tables/"].map(|folder| path.with_file_name(format!("{folder}{name}.csv")));
            let file =
                if !beside.exists() && in_catalogue.exists() { in_catalogue } else { beside };
            tables.insert(name.to_owned(), read_table(&file, &TableArgs::default(), output)?);
        }
    }
    Ok(())
}

fn read_table(
    path: &Path,
    options: &TableArgs,
    output: &Output,
) -> Result<TableDefinition, Failure> {
    let table = options.read(path, Purpose::Summary, output)?;
    // A suite reads each cell alone, so a number that needs its column gets the plain form.
    let plain = |(cell, spelling): (&str, &Spelling)| match spelling.plain_number(cell) {
        number if number == Spelling::default().plain_number(cell) => Ok(cell.to_owned()),
        Ok(number) => Ok(number.as_deref().unwrap_or(cell).to_owned()),
        Err(reason) => Err(Failure::new(format!("{}: {reason}", name_of(path)))),
    };
    let rows = table.rows.iter().map(|row| row.iter().zip(&table.spellings).map(plain).collect());
    let rows = rows.collect::<Result<_, _>>()?;
    Ok(TableDefinition { rows, columns: columns(&table.header), ..TableDefinition::default() })
}

/// Shows a result, and returns the exit status.
pub(super) fn show(result: &TestResultValue, output: &Output) -> u8 {
    if output.is_json() {
        output.json(result);
    }
    let rows = result.checks.iter().map(|check| table_row(check, output)).collect();
    output.table(&["check", "status", "rows", "value", "interval", "p", "detail"], rows);
    let TestResultValue { model_hash, suite_hash, result_hash, at, by, .. } = result;
    output.print(format!(
        "Model {model_hash:.12}, suite {suite_hash:.12}, result {result_hash:.12}; {} by {by}.",
        as_text(at)
    ));
    let (style, word, status) =
        if result.passed { (GOOD, "Passed", EXIT_OK) } else { (BAD, "Failed", EXIT_FAULTS) };
    output.print(format!("{}: {}.", output.styled(style, word), summary(result)));
    status
}

fn table_row(check: &TestCheck, output: &Output) -> Vec<String> {
    let number = |value: f64| match value {
        _ if value.fract() == 0.0 => value.to_string(),
        _ if value.abs() < 1e-4 => format!("{value:.1e}"),
        _ => format!("{value:.4}"),
    };
    let status = match check.status {
        TestStatus::Passed => output.styled(GOOD, "passed"),
        TestStatus::Failed => output.styled(BAD, "failed"),
        TestStatus::NotRun => output.styled(WARN, "not run"),
        TestStatus::Info => String::new(),
    };
    vec![
        check.name.clone(),
        status,
        if check.rows == 0 { String::new() } else { check.rows.to_string() },
        check.value.map(number).unwrap_or_default(),
        check.interval.map(|ends| ends.map(number).join(" to ")).unwrap_or_default(),
        check.p_value.map(number).unwrap_or_default(),
        check.detail.clone(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_the_decimal_mark_of_their_column() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "shop;amount\na;1.500\nb;2,5\n").unwrap();
        let table = read_table(file.path(), &TableArgs::default(), &Output::silent()).ok().unwrap();
        assert_eq!(table.rows, [["a", "1500"], ["b", "2,5"]]);
    }
}
