//! The command `init`, which writes a first catalogue for a file of past decisions.

mod files;
mod report;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use verdict_compiler::{CatalogueObjects, check_catalogue};
use verdict_config::catalogue::read_files;
use verdict_config::time::DurationMs;
use verdict_config::{Code, Faults, TimestampMs};
use verdict_history_files::design::Design;
use verdict_history_files::{History, HistoryOptions, Metrics, Survey, read_metrics};
use verdict_rules::RuleLimits;
use verdict_tables::Fields;

use crate::admin::monitor::parse_duration;
use crate::history::{HistoryArgs, HistoryFileArgs, report_problems};
use crate::output::{GOOD, Output};
use crate::tables::Meter;
use crate::{CommandResult, EXIT_OK, Failure, data};

/// The text below the options of `init`.
pub const INIT_HELP: &str = "Example:
  verdict init ./catalogue --data payments.csv --time time --id tx_id --outcomes chargebacks.csv";

/// Arguments of `init`.
#[derive(Debug, Args)]
pub struct InitArgs {
    /// New or empty folder for the catalogue.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Name of the flow.
    #[arg(long, value_name = "NAME", default_value = "payment")]
    flow: String,
    /// Column of whom a decision is about; default: the first key, such as the card.
    #[arg(long, value_name = "COLUMN")]
    unit: Option<String>,
    /// Time after which a decision without an outcome counts as good; default: as the outcomes
    /// show, or 7d, and less in a short file.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    mature_after: Option<DurationMs>,
    #[command(flatten)]
    history: HistoryFileArgs,
}

/// Writes a flow with windows and features, its label and a first rule.
pub fn init(arguments: &InitArgs, output: &Output) -> CommandResult {
    let InitArgs { dir, flow, .. } = arguments;
    if !verdict_config::name::is_plain_name(flow) {
        return Err(Failure::new(format!("{flow:?} is no name. {}", Code::InvalidName.advice())));
    }
    data::check_out_dir(dir)?;
    let mut entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    if entries.any(|entry| entry.file_name() != ".git") {
        return Err(Failure::new(format!(
            "{} has files: name a new or empty folder",
            dir.display()
        )));
    }
    let (design, metrics, options) = design(arguments, output)?;
    report::warn(&design, output);
    let files = files::write(flow, &design, &metrics);
    check(&files)?;
    let placed = files.iter().map(|(path, bytes)| (dir.join(path), bytes.as_slice()));
    data::write_together(&placed.collect::<Vec<_>>())?;
    crate::objects::write_schemas(dir)?;

    let next = next_commands(arguments, &options, design.test_from());
    let mut written = report::to_json(&design);
    if output.is_json() {
        written["catalogue"] = json!(dir);
        written["flow"] = json!(flow);
        written["files"] = json!(files.keys().collect::<Vec<_>>());
        written["next"] = json!(next);
        output.json(&written);
        return Ok(EXIT_OK);
    }
    report::print(&design, output);
    let (windows, features) = (&written["windows"], &written["features"]);
    output.print(format!(
        "{} {}: the flow {flow} with {windows} windows and {features} features, a label that is \
         mature after {}, and a rule.\nRead {}, then:\n  {}",
        output.styled(GOOD, "Wrote"),
        dir.display(),
        design.mature_after,
        dir.join(format!("flows/{flow}.yaml")).display(),
        next.join("\n  "),
    ));
    Ok(EXIT_OK)
}

fn design(
    arguments: &InitArgs,
    output: &Output,
) -> Result<(Design, Metrics, HistoryOptions), Failure> {
    let InitArgs { history: files, unit, mature_after, .. } = arguments;
    if files.data.is_none() && files.more == HistoryArgs::default() {
        output.note("Without --data the flow has the fields of an example.");
        let design = Design::example(unit.as_deref().unwrap_or("card"), *mature_after);
        return Ok((design, Metrics::new(), HistoryOptions::default()));
    }
    let table = files.open_table(output)?;
    let options = files.options(&table, |name| unit.as_deref() == Some(name))?;
    let mut outcomes = files.open_outcomes(&table, &options, output)?;
    let metrics = outcomes.as_mut().map(|table| read_metrics(table, &options)).transpose();
    let metrics = metrics.map_err(|fault| vec![fault])?.unwrap_or_default();
    if metrics.len() > 1 || metrics.values().flatten().any(|value| value != "false") {
        output.warn(
            "The outcomes have several metrics or values: check in the label what each means.",
        );
    }
    let label =
        json!({ "label": "fraud", "mature_after": "0s", "outcomes": files::meanings(&metrics) });
    let label = serde_json::from_value(label).map_err(anyhow::Error::from)?;
    let fields = Fields::new(std::iter::empty(), &[], &table);
    let mut meter = Meter::new(output, "ordering");
    let history =
        History::open((table, fields), outcomes, Some(&label), &options, &mut |done, all| {
            meter.update(done, all, "")
        });
    let mut history = history.map_err(|fault| vec![fault])?;
    meter.begin("surveying");
    let survey = Survey::read(&mut history, &options, &mut |done, all| meter.update(done, all, ""));
    let survey = survey.map_err(|fault| vec![fault])?;
    drop(meter);
    report_problems(&history.problems, output);
    drop(history);
    if survey.skipped > 0 {
        output.note(format!("The oldest {} rows have no part in the choice.", survey.skipped));
    }
    let mut meter = Meter::new(output, "choosing");
    let design = Design::new(survey, unit.as_deref(), *mature_after, &mut |done, all| {
        meter.update(done, all, "")
    });
    Ok((design.map_err(|fault| vec![fault])?, metrics, options))
}

/// Compiles the files before they are written, because they hold names from the user's data.
fn check(files: &BTreeMap<String, Vec<u8>>) -> Result<(), Faults> {
    let text = read_files(files)?;
    let report = check_catalogue(&CatalogueObjects::from(&text), None, RuleLimits::default());
    let faults: Faults =
        report.blocking().into_iter().map(|it| text.locate(&it.object, it.fault)).collect();
    if faults.is_empty() { Ok(()) } else { Err(faults) }
}

fn next_commands(
    arguments: &InitArgs,
    options: &HistoryOptions,
    test_from: Option<TimestampMs>,
) -> Vec<String> {
    let word = |text: &str| {
        let is_plain = text.chars().all(|it| it.is_alphanumeric() || "_-./:+".contains(it));
        if is_plain { text.to_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
    };
    let path = |path: &Path| path.display().to_string();
    let (dir, history) = (word(&path(&arguments.dir)), &arguments.history);
    let given = [
        ("--data", history.data.as_deref().map(path)),
        ("--time", Some(options.time.clone())),
        ("--id", options.id.clone()),
        ("--outcomes", history.more.outcomes.as_deref().map(path)),
        ("--label", options.label.clone()),
        ("--label-time", options.label_time.clone()),
        ("--outcome", options.outcome.clone()),
    ];
    let given =
        given.into_iter().filter_map(|(name, value)| Some(format!(" {name} {}", word(&value?))));
    let given: String =
        given.chain(history.table.to_options().iter().map(|it| format!(" {}", word(it)))).collect();
    let common = format!("--catalogue {dir} --flow {}{given}", arguments.flow);
    let model = word(&path(&arguments.dir.join("models/risk")));
    let option = |name: &str, time: Option<TimestampMs>| {
        time.map(|at| format!(" {name} {at}")).unwrap_or_default()
    };
    // A period that ends before the file does leaves the rest for the backtest.
    let test_from = options.until.or(test_from);
    let earlier = option("--since", options.since) + &option("--until", test_from);
    let later = option("--since", test_from.or(options.since));
    let mut next = vec![format!("verdict test {dir}")];
    if history.more.outcomes.is_some() || options.label.is_some() {
        let history = if options.label.is_some() { " --history" } else { "" };
        next.push(format!("verdict train {common}{earlier}{history} --out {model}"));
    }
    next.extend(history.data.is_some().then(|| format!("verdict backtest {common}{later}")));
    next.push(format!("verdict dev --catalogue {dir}"));
    next
}
