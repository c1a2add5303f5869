//! The command line: argument parsing and dispatch of commands.
//!
//! Exit codes: 0 success; 1 failure; 2 wrong usage; 3 completed with faults found (`check`, `test`,
//! `check-config`, rows that `decide` could not decide).

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory, Parser, Subcommand};
use clap_complete::env::{CompleteEnv, Shells};
use verdict_cli::connect::OverHttp;
use verdict_cli::output::{Colour, Output};
use verdict_cli::{
    CommandResult, EXIT_FAILED, EXIT_FAULTS, EXIT_OK, Failure, admin, cases, check, drafts, drift,
    explanation, export_decisions, import, login, model, objects, recovery, screening, stats,
    train,
};
use verdict_config::Fault;

mod cluster;
mod decide;
mod demo_data;
mod doctor;
mod groups;
mod node;
mod quickstart;

/// Environment variable that a shell sets to request completions.
const COMPLETE: &str = "COMPLETE";

const VERSION: &str = concat!(
    env!("CARGO_PKG_VERSION"),
    " (",
    env!("BUILD_COMMIT"),
    ", ",
    env!("BUILD_PROFILE"),
    ")"
);

const HELP_WIDTH_MAX: usize = 100;

const EXIT_CODES: &str =
    "Exit codes: 0 done; 1 failed; 2 wrong usage; 3 done, and problems were found.";

/// Decides merchants, payments and messages with rules, models and flags, and explains the result.
#[derive(Debug, Parser)]
#[command(name = "verdict", version = VERSION, after_help = EXIT_CODES, max_term_width = HELP_WIDTH_MAX)]
pub struct Cli {
    /// Print results as JSON.
    #[arg(long, global = true)]
    json: bool,
    /// Use of colours in the output.
    #[arg(long, global = true, value_enum, default_value_t, value_name = "WHEN")]
    color: Colour,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a node on this machine with everything embedded.
    #[command(after_help = "Example: verdict dev --catalogue ./catalogue")]
    Dev(node::DevArgs),
    /// Go from past payments, or from labelled texts, to a trained flow on a node.
    #[command(after_help = quickstart::HELP)]
    Quickstart(Box<quickstart::QuickstartArgs>),
    /// Start a node from a settings file.
    #[command(after_help = node::SETTINGS_HELP)]
    Node(node::NodeArgs),
    /// Check a settings file and print the effective settings.
    #[command(after_help = "Example: verdict check-config --config node.toml")]
    CheckConfig(node::NodeArgs),
    /// Check a node, or its settings and its machine, and suggest a fix for each problem.
    #[command(after_help = doctor::HELP)]
    Doctor(doctor::DoctorArgs),
    /// Check a catalogue folder, and report every error with file, line and column.
    #[command(after_help = "Example: verdict check ./catalogue")]
    Check(check::CheckArgs),
    /// Run the tests in the rule files, and show the rules that no test matches.
    #[command(after_help = "Example: verdict test ./catalogue")]
    Test(check::TestArgs),
    /// Train a model from a table.
    #[command(after_help = train::TRAIN_HELP)]
    Train(Box<train::TrainArgs>),
    /// Measure a model on labelled rows.
    #[command(
        after_help = "Example: verdict eval --model ./model --data held-out.csv --label label --json"
    )]
    Eval(train::EvalArgs),
    /// Score rows: adds the columns `predicted` and `score`.
    #[command(
        after_help = "Example: verdict predict --model ./model --data rows.csv --out scored.csv"
    )]
    Predict(train::PredictArgs),
    /// Write a first catalogue for a file of past decisions: fields, label, windows, features, a rule.
    #[command(after_help = verdict_cli::init::INIT_HELP)]
    Init(verdict_cli::init::InitArgs),
    /// Compute point-in-time training data: the windows, features and label of each past row.
    #[command(after_help = verdict_cli::features::FEATURES_HELP)]
    Features(verdict_cli::features::FeaturesArgs),
    /// Replay past requests with a changed catalogue, and compare the results with a baseline.
    #[command(after_help = verdict_cli::backtest::BACKTEST_HELP)]
    Backtest(Box<verdict_cli::backtest::BacktestArgs>),
    /// Decide a file of records, offline with a catalogue or on a node.
    #[command(after_help = decide::DECIDE_HELP)]
    Decide(decide::DecideArgs),
    /// Import, inspect and upload models.
    #[command(subcommand)]
    Model(model::ModelCommand),
    /// Plan and analyse experiments without a node.
    #[command(subcommand)]
    Stats(stats::StatsCommand),
    /// Find drift and problems of data quality, and set the reference of a model.
    #[command(subcommand)]
    Drift(drift::DriftCommand),
    /// Apply a catalogue folder to a node in one change set, or promote another cluster's catalogue.
    #[command(after_help = objects::APPLY_HELP)]
    Apply(objects::ApplyArgs),
    /// Write a node's catalogue to a folder.
    #[command(after_help = "Example: verdict export ./catalogue")]
    Export(objects::ExportArgs),
    /// Find and count decisions, show the data of a customer or card (unit), and place holds.
    #[command(after_help = verdict_cli::decisions::HELP, mut_args = share_target)]
    Decisions(Box<OverHttp<verdict_cli::decisions::DecisionsArgs>>),
    /// Report whether a flow in shadow mode can go live, and what is missing.
    #[command(after_help = verdict_cli::readiness::HELP)]
    Readiness(Box<OverHttp<verdict_cli::readiness::ReadinessArgs>>),
    /// Review cases: take the next one, resolve it, and see how a queue does.
    #[command(after_help = "Example: verdict cases next payments", mut_args = share_target)]
    Cases(Box<OverHttp<cases::CasesArgs>>),
    /// Screen a name: show the similar entries of a sanctions list.
    #[command(
        after_help = "Example: verdict screen \"Viktor Morozenko\" --list sanctioned_names --born 1971"
    )]
    Screen(Box<OverHttp<screening::ScreenArgs>>),
    /// Manage ongoing sanctions screening: read reports, undo dismissals, and stop monitoring.
    #[command(after_help = "Example: verdict screening report onboarding", mut_args = share_target)]
    Screening(Box<OverHttp<screening::ScreeningArgs>>),
    /// Read resolutions, decisions or outcomes from a cursor, one line of JSON each.
    #[command(after_help = "Example: verdict stream resolutions --cursor-file resolutions.cursor")]
    Stream(OverHttp<cases::StreamArgs>),
    /// Read, backtest, approve and publish drafts.
    #[command(after_help = "Example: verdict drafts show stricter", mut_args = share_target)]
    Drafts(Box<OverHttp<drafts::DraftsArgs>>),
    /// Log in with single sign-on (SSO). Later commands for that node use the session.
    #[command(after_help = "Example: verdict login --url https://verdict.example.com")]
    Login(OverHttp<login::LoginArgs>),
    /// End the session of `verdict login`.
    #[command(after_help = "Example: verdict logout")]
    Logout(verdict_cli::connect::Target),
    /// Write decisions with their input and outcomes, one line of JSON each.
    #[command(after_help = export_decisions::HELP)]
    ExportDecisions(Box<OverHttp<export_decisions::ExportDecisionsArgs>>),
    /// Import files of other systems into a catalogue folder or a node.
    #[command(subcommand)]
    Import(import::ImportCommand),
    /// Explain a decision: the values read, the matching rules, and why others did not match.
    #[command(after_help = "Example: verdict explain 01K0V3Z6J8Q2M5X4T7B9C1D3E5")]
    Explain(OverHttp<explanation::ExplainArgs>),
    /// Run a cluster on this machine.
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Back up the cluster to its store or to a file, or verify a backup.
    #[command(after_help = recovery::BACKUP_HELP)]
    Backup(OverHttp<recovery::BackupArgs>),
    /// Create a new cluster from a backup. The node in the settings must have no state.
    #[command(after_help = recovery::RESTORE_HELP)]
    Restore(recovery::RestoreArgs),
    /// Create a new cluster from one node's state after the majority is permanently lost.
    #[command(after_help = recovery::RECOVER_HELP)]
    Recover(recovery::RecoverArgs),
    /// Operate the cluster: status, audit, flags, rules, models, rollback, keys, members.
    #[command(after_help = "Example: verdict admin status")]
    Admin(Box<admin::AdminArgs>),
    /// Show the nodes, what they serve, and their state. Same as `verdict admin status`.
    #[command(after_help = "Example: verdict status --json")]
    Status(verdict_cli::admin_target::AdminTarget),
    /// Write the generated training data of the demo's models, and print the training commands.
    #[command(after_help = "Example: verdict demo-data ./demo-data")]
    DemoData(demo_data::DemoDataArgs),
    /// Print a shell's completions for commands and for names of the cluster's objects.
    #[command(after_help = "Example: verdict completions bash > /etc/bash_completion.d/verdict")]
    Completions {
        /// The shell.
        shell: clap_complete::Shell,
    },
    /// Print the manual page, or write one page per command.
    #[command(after_help = "Example: verdict man --out ./man")]
    Man {
        /// Folder for one page per command.
        #[arg(long, value_name = "DIR")]
        out: Option<PathBuf>,
    },
    /// Print the description of the HTTP API.
    #[command(after_help = "Example: verdict openapi --for applications > openapi.json")]
    Openapi {
        /// Who needs the description.
        #[arg(long = "for", value_enum, default_value = "all")]
        audience: Audience,
    },
    /// Run one learning job for the node that started this process.
    #[command(hide = true, after_help = "Example: verdict learning-worker")]
    LearningWorker,
}

/// The readers of an OpenAPI document.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum Audience {
    /// Every route, with exact schemas.
    All,
    /// Decisions, outcomes, resolutions and webhooks, with schemas that generators of clients handle.
    Applications,
}

/// Lets the options that name the node also follow a subcommand.
fn share_target(argument: clap::Arg) -> clap::Arg {
    let is_target = matches!(argument.get_id().as_str(), "url" | "key" | "api_key" | "ca");
    argument.global(is_target)
}

/// Runs the program with its arguments. The first one is the program's name.
#[must_use]
pub fn run(arguments: impl IntoIterator<Item = OsString>) -> ExitCode {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    // A shell requests completions by running the program with the typed words after `--`.
    let completing = CompleteEnv::with_factory(Cli::command).var(COMPLETE);
    let here = std::env::current_dir().ok();
    match completing.try_complete(arguments.clone(), here.as_deref()) {
        Ok(false) => {}
        Ok(true) => return ExitCode::SUCCESS,
        Err(error) => {
            let _ = error.print();
            return ExitCode::from(EXIT_FAILED);
        }
    }
    let wants_json = arguments.iter().any(|argument| argument == "--json");
    let cli = match parse(&arguments) {
        Ok(cli) => cli,
        Err(error) => {
            // Help and version are regular results; only wrong usage returns 2.
            let code = u8::try_from(error.exit_code()).unwrap_or(2);
            let text = error.render().to_string();
            let plain = plain_misuse(&text);
            if code != EXIT_OK && wants_json {
                Output::new(true, Colour::Never).json_error(&json_error(plain.trim_end(), &[]));
            }
            if code == EXIT_OK || plain == text {
                drop(error.print());
            } else {
                drop(std::io::Write::write_all(&mut std::io::stderr(), plain.as_bytes()));
            }
            return ExitCode::from(code);
        }
    };
    if matches!(cli.command, Command::LearningWorker) {
        // No thread may exist yet, and nothing else may write to standard output.
        return verdict_jobs::run_worker();
    }
    let output = Output::new(cli.json, cli.color);
    match dispatch(cli.command, &output) {
        Ok(code) => ExitCode::from(code),
        Err(Failure::Failed(text)) => {
            report(&output, &text, &[]);
            ExitCode::from(EXIT_FAILED)
        }
        Err(Failure::Faults(faults)) => {
            let text = match faults.len() {
                1 => "one problem".to_owned(),
                count => format!("{count} problems"),
            };
            report(&output, &text, &faults);
            ExitCode::from(EXIT_FAULTS)
        }
    }
}

/// Parses the arguments. Only a request for help pays for the lists of commands by task.
fn parse(arguments: &[OsString]) -> Result<Cli, clap::Error> {
    Cli::try_parse_from(arguments).map_err(|error| match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            groups::with_headings(Cli::command())
                .try_get_matches_from(arguments)
                .err()
                .unwrap_or(error)
        }
        _ => error,
    })
}

/// Replaces the standard library's messages about invalid numbers by plain ones.
fn plain_misuse(text: &str) -> String {
    const WORDS: [(&str, &str); 5] = [
        ("invalid digit found in string", "expected a whole number"),
        ("cannot parse integer from empty string", "expected a whole number"),
        ("cannot parse float from empty string", "expected a number like 0.5"),
        ("number too large to fit in target type", "the number is too large"),
        ("invalid float literal", "expected a number like 0.5"),
    ];
    WORDS.iter().fold(text.to_owned(), |text, (words, plain)| text.replace(words, plain))
}

fn report(output: &Output, text: &str, faults: &[Fault]) {
    output.json_error(&json_error(text, faults));
    output.faults(faults);
    output.error(text);
}

/// Returns the JSON output of a failed command.
fn json_error(text: &str, faults: &[Fault]) -> serde_json::Value {
    serde_json::json!({ "error": text, "faults": faults })
}

fn dispatch(command: Command, output: &Output) -> CommandResult {
    match command {
        Command::Dev(arguments) => node::dev(&arguments, None, output),
        Command::Quickstart(arguments) => quickstart::quickstart(*arguments, output),
        Command::Node(arguments) => node::node(&arguments, output),
        Command::CheckConfig(arguments) => node::check_config(&arguments, output),
        Command::Doctor(arguments) => doctor::doctor(&arguments, output),
        Command::Check(arguments) => check::check(&arguments, output),
        Command::Test(arguments) => check::test(&arguments, output),
        Command::Train(arguments) => train::train(&arguments, output),
        Command::Eval(arguments) => train::eval(&arguments, output),
        Command::Predict(arguments) => train::predict(&arguments, output),
        Command::Init(arguments) => verdict_cli::init::init(&arguments, output),
        Command::Features(arguments) => verdict_cli::features::features(&arguments, output),
        Command::Backtest(arguments) => verdict_cli::backtest::backtest(&arguments, output),
        Command::Decide(arguments) => decide::decide(&arguments, output),
        Command::Model(command) => model::run(&command, output),
        Command::Drift(command) => drift::run(&command, output),
        Command::Stats(command) => stats::run(&command, output),
        Command::Apply(arguments) => objects::apply(&arguments, output),
        Command::Export(arguments) => objects::export(&arguments, output),
        Command::Decisions(over) => {
            verdict_cli::decisions::run(&over.arguments, &mut over.target.connect()?, output)
        }
        Command::Readiness(over) => {
            verdict_cli::readiness::run(&over.arguments, &mut over.target.connect()?, output)
        }
        Command::Cases(over) => cases::run(&over.arguments, &mut over.target.connect()?, output),
        Command::Screen(over) => {
            screening::screen(&over.arguments, &mut over.target.connect()?, output)
        }
        Command::Screening(over) => {
            screening::run(&over.arguments, &mut over.target.connect()?, output)
        }
        Command::Stream(over) => {
            cases::stream(&over.arguments, &mut over.target.connect()?, output)
        }
        Command::Drafts(over) => {
            drafts::run_over_http(&over.arguments, || over.target.connect(), output)
        }
        Command::Login(over) => login::login(&over.arguments, &over.target, output),
        Command::Logout(target) => login::logout(&target, output),
        Command::ExportDecisions(over) => {
            export_decisions::export(&over.arguments, &mut over.target.connect()?, output)
        }
        Command::Explain(OverHttp { arguments, target }) => {
            explanation::explain(&arguments, &mut target.connect()?, output)
        }
        Command::Backup(over) => {
            recovery::backup(&over.arguments, || Ok(Box::new(over.target.connect()?)), output)
        }
        Command::Restore(arguments) => recovery::restore(&arguments, output),
        Command::Import(command) => import::run(&command, output),
        Command::Recover(arguments) => recovery::recover(&arguments, output),
        Command::Cluster(command) => cluster::run(&command, output),
        Command::Admin(arguments) => admin::run(&arguments, output),
        Command::Status(target) => admin::status(&target, output),
        Command::DemoData(arguments) => demo_data::run(&arguments, output),
        Command::Completions { shell } => {
            let script = completions(&shell.to_string())?;
            if output.is_json() {
                let shell = shell.to_string();
                output.json(&serde_json::json!({ "shell": shell, "script": script }));
            } else {
                output.raw(script.trim_end());
            }
            Ok(EXIT_OK)
        }
        Command::Man { out } => man(out, output),
        Command::LearningWorker => Err(Failure::new("only a node starts this command")),
        Command::Openapi { audience } => {
            output.raw(match audience {
                Audience::All => verdict_server::http::openapi_document(),
                Audience::Applications => verdict_server::http::openapi_for_applications(),
            });
            Ok(EXIT_OK)
        }
    }
}

/// Returns the script that makes a shell run `verdict` for completions.
fn completions(shell: &str) -> Result<String, Failure> {
    let shells = Shells::builtins();
    let found = shells.completer(shell);
    let found =
        found.ok_or_else(|| Failure::new(format!("there are no completions for {shell}")))?;
    let mut bytes = Vec::new();
    let written = found.write_registration(COMPLETE, "verdict", "verdict", "verdict", &mut bytes);
    written.map_err(anyhow::Error::from)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn man(out: Option<PathBuf>, output: &Output) -> CommandResult {
    let failed = |error: std::io::Error| {
        let reason = verdict_cli::error_text::io(&error);
        Failure::new(format!("the manual pages cannot be written: {reason}"))
    };
    match out {
        Some(folder) => {
            std::fs::create_dir_all(&folder).map_err(failed)?;
            clap_mangen::generate_to(Cli::command(), &folder).map_err(failed)?;
            if output.is_json() {
                output.json(&serde_json::json!({ "dir": folder }));
            }
            output.print(format!("Wrote the manual pages to {}.", folder.display()));
        }
        None => {
            let mut bytes = Vec::new();
            clap_mangen::Man::new(Cli::command()).render(&mut bytes).map_err(failed)?;
            let page = String::from_utf8_lossy(&bytes);
            if output.is_json() {
                output.json(&serde_json::json!({ "page": page }));
            } else {
                output.raw(page.trim_end());
            }
        }
    }
    Ok(EXIT_OK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_are_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn the_version_names_the_commit_and_the_profile() {
        let text = Cli::try_parse_from(["verdict", "--version"]).unwrap_err().to_string();
        let (commit, profile) = text.split_once('(').unwrap().1.split_once(", ").unwrap();
        assert!(commit == "unknown" || u64::from_str_radix(commit, 16).is_ok(), "{text}");
        assert_eq!(profile == "dev)\n", cfg!(debug_assertions), "{text}");
    }

    #[test]
    fn invalid_numbers_are_rejected_with_a_plain_message() {
        let error =
            Cli::try_parse_from(["verdict", "admin", "rollback", "--to", "abc"]).unwrap_err();
        let text = plain_misuse(&error.render().to_string());
        assert!(
            text.contains("'abc' for '--to") && text.contains("expected a whole number"),
            "{text}"
        );
    }

    #[test]
    fn every_command_shows_an_example() {
        fn visit(command: &clap::Command) {
            let mut own = command.get_subcommands().peekable();
            if own.peek().is_none() && command.get_name() != "help" {
                let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
                assert!(help.contains("Example"), "{} has no example", command.get_name());
            }
            own.for_each(visit);
        }
        Cli::command().get_subcommands().for_each(visit);
    }
}
