//! The command `quickstart`: from files of past decisions, or from a table of texts, to a running node.

mod plan;

use std::path::{Path, PathBuf};

use clap::{Args, Parser};
use verdict_cli::connect::Target;
use verdict_cli::import::history::{self, ImportHistoryArgs};
use verdict_cli::init::classifier::{self, Classifier, TextArgs};
use verdict_cli::init::{self, InitArgs};
use verdict_cli::output::{HEAD, Output};
use verdict_cli::{CommandResult, Failure};
use verdict_config::catalogue::HISTORY_FILE;

use super::node::{self, DevArgs, DevNodeArgs, Introduction};
use super::{Cli, dispatch};
use plan::Plan;

pub const HELP: &str = "\
For past payments it runs init, train --learning, backtest and import history, and then goes on like `verdict dev --catalogue DIR \
--learning`. The flow is in shadow mode, so it approves every request.

For a table of texts with their classes it trains a classifier, and writes a flow with rules, flags, a queue, a label, \
a test suite and a learning object. They have the name of the label's column, unless --flow gives another.

A second run keeps the folder and the state, and does only what is missing.

Examples:
  verdict quickstart shop --data payments.csv --outcomes chargebacks.csv
  verdict quickstart onboarding --data businesses.csv --label sector";

/// Arguments of `quickstart`.
#[derive(Debug, Args)]
pub struct QuickstartArgs {
    #[command(flatten)]
    node: DevNodeArgs,
    #[command(flatten)]
    init: InitArgs,
    #[command(flatten)]
    texts: TextArgs,
}

/// Writes and trains a catalogue unless the folder has one, and serves it with its history.
pub fn quickstart(arguments: QuickstartArgs, output: &Output) -> CommandResult {
    let QuickstartArgs { node, mut init, texts } = arguments;

    // With --json, the only document is that of the ready node.
    let steps = if output.is_json() { Output::silent() } else { output.clone() };

    let mut plan = Plan::open(&node.state_dir, &init.dir)?;
    let has_history = classifier::read_flow_name(&init.dir).is_none();
    if has_history && plan.commands.is_empty() && init::has_lost_model(&init.dir) {
        init.update = true;
    }

    if !plan.needs_init && !init.update {
        steps.print(format!("Keeping the catalogue in {}.", init.dir.display()));
        if texts != TextArgs::default() {
            steps.warn("Its model stays too: --encoder and --text apply only to a new folder.");
        }
    } else if let Some(table) = Classifier::read(&init, &texts, &steps)? {
        write_classifier(&table, &mut plan, &steps)?;
    } else {
        write_catalogue(&init, &mut plan, &steps)?;
    }

    while let Some(words) = plan.commands.pop_front() {
        run_command(&words, &steps);
        plan.save()?;
    }

    let catalogue = init.dir.clone();
    let key_file = node.state_dir.join("api-key");
    let introduction = match classifier::read_flow_name(&catalogue) {
        Some(flow) => Introduction {
            next_steps: describe_classifier_steps(&flow, &catalogue),
            example: plan.request.map(|input| (flow, input)),
            prepare: Box::new(|_| {}),
        },
        None => Introduction {
            example: plan.request.map(|input| (init.flow.clone(), input)),
            next_steps: describe_next_steps(&init.flow, &catalogue),
            prepare: Box::new(move |url| import(init, url, key_file, &steps)),
        },
    };

    let arguments = DevArgs { catalogue: Some(catalogue), live: false, learning: true, node };
    node::dev(&arguments, Some(introduction), output)
}

fn write_catalogue(arguments: &InitArgs, plan: &mut Plan, output: &Output) -> Result<(), Failure> {
    if arguments.history.data.is_none() && !arguments.update {
        return Err(Failure::new("name the table of past decisions with --data"));
    }

    print_heading("init", output);
    plan.save()?;

    // An interrupted run may have left files.
    let mut arguments = arguments.clone();
    arguments.update = arguments.dir.join(HISTORY_FILE).exists();
    let written = init::write_catalogue(&arguments, true, output)?;
    output.print(format!(
        "Wrote {}. Its history.yaml says how the columns were read: check it.",
        arguments.dir.display()
    ));
    if written.train.is_none() {
        output.warn("Without --outcomes or --label, the flow gets no model.");
    }

    plan.needs_init = false;
    let train = written.train.map(|words| [words, vec!["--learning".to_owned()]].concat());
    plan.commands = train.into_iter().chain(written.backtest).collect();
    plan.request = Some(written.request);
    plan.save()
}

fn write_classifier(table: &Classifier, plan: &mut Plan, output: &Output) -> Result<(), Failure> {
    print_heading("train", output);
    dispatch_words(&table.prepare_training()?, output)?;

    output.print("");
    plan.request = Some(table.write(output)?);
    plan.needs_init = false;
    plan.save()
}

fn dispatch_words(words: &[String], output: &Output) -> CommandResult {
    let parsed =
        Cli::try_parse_from(["verdict"].into_iter().chain(words.iter().map(String::as_str)));
    dispatch(parsed.map_err(|error| Failure::new(error.to_string()))?.command, output)
}

/// Runs `train` or `backtest`. A file with too few frauds for them is still worth a look in the console.
fn run_command(words: &[String], output: &Output) {
    let name = words.first().map_or("", String::as_str);
    print_heading(name, output);

    if let Err(failure) = dispatch_words(words, output) {
        print_failure(failure, output);
        output.warn(format!("The node starts without this step. Run `verdict {name}` later."));
    }
}

fn import(init: InitArgs, url: String, key_file: PathBuf, output: &Output) {
    print_heading("import history", output);

    // The period is that of the training. The node's windows need all rows.
    let mut files = init.history;
    files.more.since = None;
    files.more.until = None;

    let arguments = ImportHistoryArgs {
        flow: init.flow,
        catalogue: Some(init.dir),
        complete_from: None,
        include_expired: false,
        target: Target { url: Some(url), key: Some(key_file), api_key: None, ca: None },
        files,
    };
    if let Err(failure) = history::import(&arguments, output) {
        print_failure(failure, output);
        output.warn("The node may lack a part of the history. Run this command again to add it.");
    }
    output.print("");
}

fn describe_next_steps(flow: &str, catalogue: &Path) -> String {
    let file = catalogue.join(format!("flows/{flow}.yaml"));
    format!(
        "  1. Send your real requests. In shadow mode the flow approves all, and returns its own view as shadow_outcome.\n  \
         2. Run `verdict readiness {flow}`, which says whether to go live.\n  \
         3. To go live, write `mode: live` in {} and in history.yaml.",
        file.display()
    )
}

fn describe_classifier_steps(flow: &str, catalogue: &Path) -> String {
    let file = catalogue.join(format!("rules/{flow}.yaml"));
    format!(
        "  1. Send your real requests. An unsure answer has the outcome review, and opens a case.\n  \
         2. Run `verdict cases next {flow}`, and give the right class. The model learns from these reviews.\n  \
         3. Add rules for the texts that leave no doubt to {}.",
        file.display()
    )
}

fn print_heading(command: &str, output: &Output) {
    output.print(format!("\n{}", output.styled(HEAD, &format!("== verdict {command}"))));
}

fn print_failure(failure: Failure, output: &Output) {
    match failure {
        Failure::Failed(text) => output.error(text),
        Failure::Faults(faults) => output.faults(&faults),
    }
}
