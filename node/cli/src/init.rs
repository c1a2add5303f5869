//! The command `init`, which writes a first catalogue for a file of past decisions.

mod files;
mod windows;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use verdict_compiler::{CatalogueObjects, check_catalogue};
use verdict_config::catalogue::read_files;
use verdict_config::time::{DAY_MS, DurationMs};
use verdict_config::{Code, Faults, FieldType};
use verdict_history_files::{ColumnSurvey, HistoryOptions, Survey};
use verdict_rules::RuleLimits;

use crate::admin::monitor::parse_duration;
use crate::history::{HistoryArgs, HistoryFileArgs};
use crate::output::{GOOD, Output};
use crate::tables::{self, Meter, Purpose};
use crate::{CommandResult, EXIT_OK, Failure, data};
use windows::Definitions;

/// The text below the options of `init`.
pub const INIT_HELP: &str = "Example:
  verdict init ./catalogue --data payments.csv --time time --id tx_id --outcomes chargebacks.csv";

/// Names that mean something else in rules or in the conditions of windows.
const RESERVED: &str =
    "as_of scores classification windows features label outcome exact true false null in";
/// Names of columns that give the label away.
const LABEL_NAMES: &str = "fraud isfraud txfraud fraudulent chargeback ischargeback target class";
/// Maximum keys with windows. Each then still has four.
const KEYS_MAX: usize = 16;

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
    /// show, or 7d.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    mature_after: Option<DurationMs>,
    #[command(flatten)]
    history: HistoryFileArgs,
}

/// The choices from which the files are written.
struct Outline {
    flow: String,
    fields: Vec<(String, FieldType)>,
    /// The fields that get windows. The first is the unit.
    keys: Vec<String>,
    amount: Option<String>,
    mature_after: DurationMs,
    /// The longest time that a window may reach back.
    reach_ms: i64,
}

/// Writes a flow with windows and features, its label and a first rule.
pub fn init(arguments: &InitArgs, output: &Output) -> CommandResult {
    let InitArgs { dir, flow, history, .. } = arguments;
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
    let (survey, options) = read_history(history, output)?;
    let outline = outline(arguments, &survey, &options, output)?;
    let definitions = Definitions::new(&outline);
    let files = files::write(&outline, &definitions, &survey.metrics);
    check(&files)?;
    let placed = files.iter().map(|(path, bytes)| (dir.join(path), bytes.as_slice()));
    data::write_together(&placed.collect::<Vec<_>>())?;
    crate::objects::write_schemas(dir)?;

    let next = next_commands(arguments, &options);
    let (windows, features) = (definitions.windows.len(), definitions.features.len());
    if output.is_json() {
        let fields = outline.fields.iter().map(|(name, of)| (name.clone(), json!(of.as_str())));
        output.json(&json!({
            "catalogue": dir, "flow": flow, "files": files.keys().collect::<Vec<_>>(),
            "fields": fields.collect::<serde_json::Map<_, _>>(), "unit": outline.keys.first(),
            "keys": outline.keys, "mature_after": outline.mature_after, "windows": windows,
            "features": features, "next": next,
        }));
        return Ok(EXIT_OK);
    }
    let row = |(name, of): &(String, FieldType)| {
        let role = match outline.keys.iter().position(|key| key == name) {
            Some(0) => "unit, key of windows",
            Some(_) => "key of windows",
            None if outline.amount.as_ref() == Some(name) => "value of windows",
            None => "",
        };
        vec![name.clone(), of.as_str().to_owned(), role.to_owned()]
    };
    output.table(&["field", "type", "role"], outline.fields.iter().map(row).collect());
    output.print(format!(
        "{} {}: the flow {flow} with {windows} windows and {features} features, a label that is \
         mature after {}, and a rule.\nRead {}, then:\n  {}",
        output.styled(GOOD, "Wrote"),
        dir.display(),
        outline.mature_after,
        dir.join(format!("flows/{flow}.yaml")).display(),
        next.join("\n  "),
    ));
    Ok(EXIT_OK)
}

fn read_history(
    history: &HistoryFileArgs,
    output: &Output,
) -> Result<(Survey, HistoryOptions), Failure> {
    if history.data.is_none() && history.more == HistoryArgs::default() {
        output.note("Without --data the flow has the fields of an example.");
        return Ok(Default::default());
    }
    let table = history.open_table(output)?;
    let options = history.options(&table, |_| false)?;
    tables::note_zone(&table, &options.time, output);
    let outcomes = history.more.outcomes.as_ref();
    let outcomes =
        outcomes.map(|path| history.table.open(path, Purpose::Summary, output)).transpose()?;
    let mut meter = Meter::new(output, "surveying");
    let survey =
        Survey::read(table, outcomes, &options, &mut |done, all| meter.update(done, all, ""));
    let survey = survey.map_err(|fault| vec![fault])?;
    drop(meter);
    if history.more.outcomes.is_some() && survey.delay_ms.is_none() {
        output.warn("No outcome follows a decision with its id: check --id and --time.");
    }
    if survey.metrics.len() > 1 || survey.metrics.values().any(|values| !values.is_empty()) {
        output.warn(
            "The outcomes have several metrics or values: check in the label what each means.",
        );
    }
    Ok((survey, options))
}

/// Describes why a column cannot be a field.
fn misfit(column: &ColumnSurvey) -> Option<&'static str> {
    let name = column.name.as_str();
    let letters: String = name.chars().filter(|it| *it != '_').collect::<String>().to_lowercase();
    let is_label = name == "label" || LABEL_NAMES.split(' ').any(|it| it == letters);
    if is_label && column.distinct() <= 2 {
        Some("it looks like the label, which no request has. --label names that")
    } else if RESERVED.split(' ').any(|word| word == name) {
        Some("its name means something else in rules. Rename it")
    } else if !verdict_config::definition::is_field_name(name) {
        Some("a field's name has at most 64 letters, digits and _, and no digit first. Rename it")
    } else {
        None
    }
}

fn outline(
    arguments: &InitArgs,
    survey: &Survey,
    options: &HistoryOptions,
    output: &Output,
) -> Result<Outline, Failure> {
    let mut columns = Vec::new();
    for column in &survey.columns {
        match misfit(column) {
            Some(cause) => {
                output.warn(format!("The column {:?} is left out: {cause}.", column.name))
            }
            None => columns.push(column),
        }
    }
    let name = |column: &&ColumnSurvey| column.name.clone();
    let mut fields: Vec<_> = columns.iter().map(|it| (name(it), it.field_type())).collect();
    let mut keys: Vec<String> = columns.iter().filter(|it| it.is_key()).map(name).collect();
    let numbers = columns
        .iter()
        .filter(|it| matches!(it.field_type(), FieldType::Decimal | FieldType::Float));
    let mut amount =
        numbers.filter(|it| it.money_rank().is_some()).min_by_key(|it| it.money_rank()).map(name);
    if survey.span.is_none() {
        keys = vec![
            arguments.unit.clone().unwrap_or_else(|| "card".to_owned()),
            "merchant".to_owned(),
        ];
        keys.dedup();
        amount = Some("amount".to_owned());
        fields.extend(keys.iter().map(|key| (key.clone(), FieldType::Symbol)));
        fields.push(("amount".to_owned(), FieldType::Decimal));
    }
    if fields.is_empty() {
        return Err(Failure::new(
            "no column of the file can be a field: a flow needs at least one",
        ));
    }
    if let Some(unit) = &arguments.unit {
        let Some((_, field_type)) = fields.iter_mut().find(|(name, _)| name == unit) else {
            let names: Vec<String> = columns.iter().map(name).collect();
            return Err(Failure::new(format!(
                "--unit: {unit:?} is no field: name one of {}",
                names.join(", ")
            )));
        };
        *field_type = FieldType::Symbol;
        amount.take_if(|amount| amount == unit);
        keys.retain(|key| key != unit);
        keys.insert(0, unit.clone());
    }
    if keys.is_empty() {
        output.warn(
            "No column has many values that repeat, so the flow has no windows: --unit names one.",
        );
    } else if keys.len() > KEYS_MAX {
        output.warn(format!("These keys get no windows: {}.", keys.split_off(KEYS_MAX).join(", ")));
    }
    let days =
        survey.delay_ms.map_or(7, |ms| (ms.saturating_add(DAY_MS - 1) / DAY_MS).clamp(1, 365));
    let mature_after = arguments.mature_after.unwrap_or(DurationMs(days * DAY_MS));
    let reach_ms = windows::longest_reach(survey, options.since, mature_after.0);
    Ok(Outline { flow: arguments.flow.clone(), fields, keys, amount, mature_after, reach_ms })
}

/// Compiles the files before they are written, because they hold names from the user's data.
fn check(files: &BTreeMap<String, Vec<u8>>) -> Result<(), Faults> {
    let text = read_files(files)?;
    let report = check_catalogue(&CatalogueObjects::from(&text), None, RuleLimits::default());
    let faults: Faults =
        report.blocking().into_iter().map(|it| text.locate(&it.object, it.fault)).collect();
    if faults.is_empty() { Ok(()) } else { Err(faults) }
}

fn next_commands(arguments: &InitArgs, options: &HistoryOptions) -> Vec<String> {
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
        ("--since", history.more.since.clone()),
        ("--until", history.more.until.clone()),
    ];
    let given =
        given.into_iter().filter_map(|(name, value)| Some(format!(" {name} {}", word(&value?))));
    let given: String =
        given.chain(history.table.to_options().iter().map(|it| format!(" {}", word(it)))).collect();
    let common = format!("--catalogue {dir} --flow {}{given}", arguments.flow);
    let model = word(&path(&arguments.dir.join("models/risk")));
    let mut next = vec![format!("verdict test {dir}")];
    if history.more.outcomes.is_some() || options.label.is_some() {
        let history = if options.label.is_some() { " --history" } else { "" };
        next.push(format!("verdict train {common}{history} --out {model}"));
    }
    next.extend(history.data.is_some().then(|| format!("verdict backtest {common}")));
    next.push(format!("verdict dev --catalogue {dir}"));
    next
}
