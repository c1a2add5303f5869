//! The command `init`, which writes a first catalogue for a file of past decisions.

pub mod classifier;
mod description;
mod files;
mod folder;
mod next;
mod reading;
mod report;

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::{Value as Json, json};
use verdict_config::Code;
use verdict_config::catalogue::{FOLDER_FILE, HISTORY_FILE};
use verdict_config::definition::FlowMode;
use verdict_config::time::DurationMs;
use verdict_history_files::description::Description;
use verdict_history_files::design::Design;

use crate::admin::monitor::parse_duration;
use crate::history::{HistoryFileArgs, saved};
use crate::merge::FolderSettings;
use crate::output::{GOOD, Output};
use crate::{CommandResult, EXIT_OK, Failure, data};
pub use folder::has_lost_model;

const DEFAULT_FLOW: &str = "payment";

/// The text below the options of `init`.
pub const INIT_HELP: &str = "Examples:
  verdict init ./catalogue --data payments.csv --outcomes disputes.csv
  verdict init ./catalogue --update    # after you have corrected catalogue/history.yaml";

/// Arguments of `init`.
#[derive(Debug, Clone, Args)]
pub struct InitArgs {
    /// New or empty folder for the catalogue.
    #[arg(value_name = "DIR")]
    pub dir: PathBuf,
    /// Name of the flow.
    #[arg(long, value_name = "NAME", default_value = DEFAULT_FLOW)]
    pub flow: String,
    /// Write the catalogue again from its history.yaml. Files that you have edited stay.
    #[arg(long)]
    pub update: bool,
    /// Column of the customer or card (unit) that is decided on; default: the first grouping key.
    #[arg(long, value_name = "COLUMN")]
    unit: Option<String>,
    /// Column with the money; default: as names and values show.
    #[arg(long, value_name = "COLUMN")]
    money: Option<String>,
    /// Time after which a decision without an outcome counts as good; default: as the outcomes
    /// show, or 7d, and less in a short file.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    mature_after: Option<DurationMs>,
    /// The files.
    #[command(flatten)]
    pub history: HistoryFileArgs,
}

/// A written catalogue. Each command is the list of its words after `verdict`.
pub struct Initialised {
    /// The command that trains on the earlier rows, if the files have labels.
    pub train: Option<Vec<String>>,
    /// The command that backtests the later rows.
    pub backtest: Option<Vec<String>>,
    /// The command that loads the history into a node.
    pub import: Option<Vec<String>>,
    /// The input of a request that works, without personal values.
    pub request: Json,
    /// What `init --json` prints.
    pub report: Json,
}

/// Writes a flow with windows and features, its label, a queue, blocklists and first rules.
pub fn init(arguments: &InitArgs, output: &Output) -> CommandResult {
    let (Initialised { report, .. }, design) = design_and_write(arguments, false, output)?;
    if output.is_json() {
        output.json(&report);
        return Ok(EXIT_OK);
    }

    report::print(&design, output);
    let dir = &arguments.dir;
    let flow = report["flow"].as_str().unwrap_or_default();
    let written = report::texts(&report["files"]);
    if arguments.update {
        let names = if written.is_empty() { "no file".to_owned() } else { written.join(", ") };
        output.print(format!("{} {names} in {}.", output.styled(GOOD, "Updated"), dir.display()));
    } else {
        output.print(format!(
            "{} {}: the flow {flow} with {} windows and {} features, a label that is mature after {}, \
             a queue, and rules.",
            output.styled(GOOD, "Wrote"), dir.display(), report["windows"], report["features"], design.mature_after,
        ));
    }

    if written.contains(&HISTORY_FILE) {
        let update =
            next::line(&["init".to_owned(), dir.display().to_string(), "--update".to_owned()]);
        output.print(format!(
            "Check the guesses in {}. If you correct one, run `{update}`.",
            dir.join(HISTORY_FILE).display()
        ));
    }
    output.print(format!(
        "Read {}, then run these. `verdict dev` keeps running, so give it its own terminal:\n  {}",
        dir.join(format!("flows/{flow}.yaml")).display(),
        report::texts(&report["next"]).join("\n  "),
    ));
    Ok(EXIT_OK)
}

/// Does what [`init`] does, and prints only notes and warnings.
///
/// # Errors
/// The faults of the files, or the folder cannot be written.
pub fn write_catalogue(
    arguments: &InitArgs,
    is_shadow: bool,
    output: &Output,
) -> Result<Initialised, Failure> {
    design_and_write(arguments, is_shadow, output).map(|(written, _)| written)
}

fn design_and_write(
    arguments: &InitArgs,
    is_shadow: bool,
    output: &Output,
) -> Result<(Initialised, Design), Failure> {
    let dir = &arguments.dir;
    data::check_out_dir(dir)?;

    let mut known = known_description(arguments)?;
    known.mode = known.mode.or(is_shadow.then_some(FlowMode::Shadow));
    let found = reading::read(arguments, known, output)?;
    report::warn(&found.design, output);

    let mut files = files::write(&found);
    folder::check(&files)?;
    if found.description.decisions.file.is_some() {
        files.insert(HISTORY_FILE.to_owned(), description::write(&found.description, dir)?);
    }
    let had_catalogue = dir.join("labels").is_dir();
    let changes = folder::write(dir, &files, output)?;
    if had_catalogue && changes.written.iter().any(|path| folder::is_flow(path)) {
        warn_of_new_flow(dir, &found.description, output);
    }
    crate::objects::write_schemas(dir)?;
    if !had_catalogue && !dir.join(FOLDER_FILE).exists() {
        let settings =
            FolderSettings::text(&found.description.flow) + &FolderSettings::version_text();
        data::write_bytes(&dir.join(FOLDER_FILE), settings.as_bytes())?;
    }

    let mut written = next::plan(dir, &found);
    written.report["catalogue"] = json!(dir);
    written.report["flow"] = json!(found.description.flow);
    written.report["files"] = json!(changes.written);
    written.report["not_updated"] = json!(changes.withheld);
    written.report["description"] = json!(found.description);
    Ok((written, found.design))
}

/// Says what a flow that is written again means for a node that serves the earlier one.
fn warn_of_new_flow(dir: &Path, description: &Description, output: &Output) {
    if has_lost_model(dir) {
        output.warn("The new flow has no model until `train` or `quickstart` has run again.");
    }
    if description.mode == Some(FlowMode::Shadow) {
        output.warn(format!(
            "The new flow is in shadow mode, as {HISTORY_FILE} says, and stops nothing. If you have \
             gone live, write `mode: live` in both files."
        ));
    }
    output.note(
        "Rows that a node has imported keep their unit, fields and outcomes. To import them anew in a \
         trial, delete the node's state, such as verdict-dev.",
    );
}

/// Returns what the options say, and for an update what the folder says.
fn known_description(arguments: &InitArgs) -> Result<Description, Failure> {
    let InitArgs { dir, flow, .. } = arguments;
    let mut known = if arguments.update {
        let lacks = || {
            Failure::new(format!(
                "{} has no {HISTORY_FILE}: run `verdict init` with --data in a new folder",
                dir.display()
            ))
        };
        saved::read(dir)?.ok_or_else(lacks)?
    } else {
        folder::check_unused(dir)?;
        Description { flow: flow.clone(), ..Description::default() }
    };

    if *flow != known.flow && flow != DEFAULT_FLOW {
        return Err(Failure::new(format!(
            "{HISTORY_FILE} describes the flow {}: leave out --flow",
            known.flow
        )));
    }
    if !verdict_config::name::is_plain_name(&known.flow) {
        return Err(Failure::new(format!(
            "{:?} is no name. {}",
            known.flow,
            Code::InvalidName.advice()
        )));
    }

    known.unit = arguments.unit.clone().or(known.unit);
    known.money = arguments.money.clone().or(known.money);
    known.mature_after = arguments.mature_after.or(known.mature_after);
    Ok(known)
}
