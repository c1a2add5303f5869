//! The commands below `verdict model suite`. They use HTTP, because test data exceeds the size of an
//! admin request.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use serde_json::json;
use verdict_api::ChangeResponse;
use verdict_config::definition::{SuiteDefinition, TestResultValue};
use verdict_config::kinds::Ownership;
use verdict_config::{Code, ObjectKind};
use verdict_suites::{Tables, blocks, table_hash};

use super::test::{read_suite, read_tables, show, stem};
use crate::admin::changes::{self, WriteArgs};
use crate::admin::models::ModelFolder;
use crate::client::Client;
use crate::connect::OverHttp;
use crate::output::{BAD, GOOD, Output, as_text};
use crate::{CommandResult, EXIT_OK, Failure};

/// Interval between two requests for a result.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Commands for the test suites of a cluster.
#[derive(Debug, Subcommand)]
pub enum SuiteCommand {
    /// Upload a suite and its tables in one change set.
    #[command(after_help = "Example: verdict model suite push suites/risk.yaml")]
    Push(OverHttp<PushArgs>),
    /// Let the cluster test a model against the present one, and wait for the result.
    #[command(after_help = "Example: verdict model suite run risk risk-v2")]
    Run(OverHttp<RunArgs>),
    /// List the stored results, or show those of one model in full.
    #[command(after_help = "Example: verdict model suite results risk-v2")]
    Results(OverHttp<ResultsArgs>),
}

/// Arguments of `model suite push`.
#[derive(Debug, Args)]
pub struct PushArgs {
    /// YAML file of tests. Its tables are CSV files beside it, or in ../tables.
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// The alias, flag or model that the suite guards; default: the name of the file.
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    #[command(flatten)]
    write: WriteArgs,
}

/// Arguments of `model suite run`.
#[derive(Debug, Args)]
pub struct RunArgs {
    /// Name of the suite.
    suite: String,
    /// Name of the model.
    model: String,
    /// Seconds to wait for the result.
    #[arg(long, value_name = "SECONDS", default_value_t = 660)]
    wait_s: u64,
    #[command(flatten)]
    write: WriteArgs,
}

/// Arguments of `model suite results`.
#[derive(Debug, Args)]
pub struct ResultsArgs {
    /// Name of a model.
    model: Option<String>,
}

/// Runs a command for suites.
pub fn run(command: &SuiteCommand, output: &Output) -> CommandResult {
    match command {
        SuiteCommand::Push(call) => push(&call.arguments, &mut call.target.connect()?, output),
        SuiteCommand::Run(call) => request(&call.arguments, &mut call.target.connect()?, output),
        SuiteCommand::Results(call) => list(&call.arguments, &mut call.target.connect()?, output),
    }
}

fn push(arguments: &PushArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    let (mut suite, mut written) = read_suite(&arguments.file)?;
    let mut tables = Tables::new();
    read_tables(&arguments.file, &suite, &mut tables, output)?;
    let name = arguments.name.clone().unwrap_or_else(|| stem(&arguments.file));
    let suites = changes::list(client, ObjectKind::Suite)?;
    let previous = suites.iter().find(|object| object.name == name);
    let previous: SuiteDefinition =
        previous.map(|object| changes::value(object)).transpose()?.unwrap_or_default();
    let mut puts = Vec::new();
    for (table, rows) in &tables {
        let mut value = changes::to_value(rows)?;
        let present = changes::read(client, ObjectKind::Table, table);
        if let Ok(present) = &present {
            Ownership::keep(&present.body, &mut value);
        }
        let stored = serde_json::from_value(value.clone()).map_err(anyhow::Error::from)?;
        suite.pins.insert(table.clone(), table_hash(&stored));
        // Rules or another suite may read a table of the same name.
        let is_new = !previous.tables().contains(table.as_str());
        match present {
            Ok(present) if present.body == value => {}
            Ok(_) if is_new => {
                return Err(Failure::new(format!(
                    "{} the cluster has another table {table}: rename yours",
                    Code::SuiteInvalid
                )));
            }
            _ => puts.push(changes::put(ObjectKind::Table, table, is_new.then_some(0), value)),
        }
    }
    let kinds = [ObjectKind::Alias, ObjectKind::Model, ObjectKind::Flag];
    if kinds.iter().all(|kind| changes::read(client, *kind, &name).is_err()) {
        output
            .warn(format!("no alias, model or flag is named {name}, so the suite guards nothing"));
    }
    changes::patch(&mut written, &json!({ "pins": suite.pins }))?;
    puts.push(changes::put(ObjectKind::Suite, &name, None, written));
    changes::propose(client, puts, &arguments.write, &format!("push suite {name}"), output)
}

/// Names the model as the suite's candidate. So the audit has the request, and it outlives a leader.
fn request(arguments: &RunArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    let RunArgs { suite, model, wait_s, write } = arguments;
    let hash = content_hash(client, model)?;
    let mut object = changes::read(client, ObjectKind::Suite, suite)?;
    changes::patch(&mut object.body, &json!({ "candidates": [model] }))?;
    let change = changes::put(ObjectKind::Suite, suite, Some(object.revision), object.body);
    let response = changes::send(client, vec![change], write, &format!("test model {model}"))?;
    let ChangeResponse::Applied(applied) = changes::read_change(&response)? else {
        return changes::show_applied(&response, output);
    };
    output.note(format!("Waiting for the leader to test {model}."));
    let started = Instant::now();
    while started.elapsed().as_secs() < *wait_s {
        std::thread::sleep(POLL_INTERVAL);
        let newer = results_after(client, applied.revision)?;
        if let Some(result) = newer.iter().find(|it| it.suite == *suite && it.model_hash == hash) {
            return Ok(show(result, output));
        }
    }
    Err(Failure::new(format!(
        "{} there is no result after {wait_s} s, and the request stays: look for a freeze in \
         `verdict status`, and see `verdict model suite results {model}` later",
        Code::SuiteInvalid
    )))
}

fn content_hash(client: &mut dyn Client, model: &str) -> Result<String, Failure> {
    let object = changes::read(client, ObjectKind::Model, model)?;
    Ok(changes::value::<ModelFolder>(&object)?.content_hash)
}

/// Returns the results that are newer than a revision, oldest first.
fn results_after(client: &mut dyn Client, revision: u64) -> Result<Vec<TestResultValue>, Failure> {
    let mut objects = changes::list(client, ObjectKind::TestResult)?;
    objects.retain(|object| object.revision > revision);
    objects.sort_by_key(|object| object.revision);
    objects.iter().map(|object| changes::value(object)).collect()
}

fn list(arguments: &ResultsArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    let hash = arguments.model.as_ref().map(|model| content_hash(client, model)).transpose()?;
    let mut results = results_after(client, 0)?;
    results.retain(|result| hash.as_ref().is_none_or(|hash| result.model_hash == *hash));
    let row = |result: &TestResultValue| {
        let status = match result.checks.iter().filter(|check| blocks(check)).count() {
            0 => output.styled(GOOD, "passed"),
            count => output.styled(BAD, &format!("{count} not passed")),
        };
        let TestResultValue { model, model_hash, suite, at, by, .. } = result.clone();
        vec![model, format!("{model_hash:.12}"), suite, status, as_text(&at), by]
    };
    if output.is_json() {
        output.json(&json!({ "results": results }));
    } else if results.is_empty() {
        output.print("There are no results: `verdict model suite run` requests one.");
    } else if hash.is_some() {
        for result in &results {
            show(result, output);
        }
    } else {
        let head = ["model", "content", "suite", "checks", "at", "by"];
        output.table(&head, results.iter().map(row).collect());
    }
    Ok(EXIT_OK)
}
