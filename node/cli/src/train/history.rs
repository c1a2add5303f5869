//! Training on a history: the flow's own code computes the windows and features of each row.

use std::sync::Arc;

use serde_json::{Value as Json, json};
use verdict_config::TimestampMs;
use verdict_config::csv::CsvText;
use verdict_config::model::{ColumnKind, ModelColumn};
use verdict_decisions::CompiledFlow;
use verdict_decisions::flow::{ColumnSource, FlowColumn};
use verdict_engines::{Dataset, DatasetOptions, FeatureSelection};
use verdict_history_files::{FeatureRows, History, Leak, Problems, TrainingCounts, TrainingRows};
use verdict_training::Network;

use super::serve::{ServingFlow, kind_of};
use super::{Meter, TrainArgs, selection};
use crate::Failure;
use crate::history::{FolderFlow, HistoryArgs, HistoryFileArgs, report_evictions, report_problems};
use crate::output::Output;

/// The label of the rows with a positive outcome, as `features` writes it.
pub(super) const POSITIVE: &str = "1";

/// Refuses options that do not fit together.
pub(super) fn check_arguments(arguments: &TrainArgs) -> Result<(), Failure> {
    let message = if !arguments.is_history() && arguments.past != HistoryArgs::default() {
        "--id, --label-time, --outcome, --since and --until describe a history: add --outcomes FILE \
         or --history, or leave them out"
    } else if !arguments.is_history() && arguments.levels.are_given() {
        "--review-share and --cost-false-decline need a history: add --outcomes FILE or --history"
    } else if arguments.is_history() && arguments.catalogue.is_none() {
        "a history needs the flow that defines its windows and features: add --catalogue and --flow. \
         `verdict init` writes one"
    } else {
        return Ok(());
    };
    Err(Failure::new(message))
}

/// A history that is ready to be read.
pub(super) struct TrainingHistory {
    folder: FolderFlow,
    history: History,
    /// The columns that a model reads unless the options name others.
    defaults: Vec<String>,
    /// The columns that nobody knows at the time of a decision.
    later: Vec<String>,
}

/// What the training did with the rows of a history.
pub(super) struct HistoryReport {
    pub file: String,
    counts: TrainingCounts,
    warm_from: Option<TimestampMs>,
    labels_as_of: TimestampMs,
    problems: Problems,
    /// The money and the unit of each row that is used.
    pub amounts: Vec<f64>,
    pub units: Vec<Option<u64>>,
    pub money: Option<String>,
    /// Whether the rows have several currencies. Each amount is then 1, and `money` is absent.
    pub mixes_currencies: bool,
    /// The number of negatives that each used one stands for.
    pub negative_weight: f64,
    pub status: u8,
}

impl TrainingHistory {
    pub(super) fn open(
        arguments: &TrainArgs,
        serving: &ServingFlow,
        output: &Output,
    ) -> Result<Self, Failure> {
        let folder = serving.compile(&arguments.model_name())?;
        let files = HistoryFileArgs {
            data: arguments.data.clone(),
            time: arguments.time.clone(),
            label: arguments.label.clone(),
            step: None,
            more: arguments.past.clone(),
            table: arguments.table.clone(),
            saved: Box::default(),
        };
        let files = files.described(arguments.catalogue.as_deref(), folder.flow.name(), output)?;
        let definition = folder.flow.definition();
        let mut table = files.open_table(Some(folder.flow.name()), output)?;
        table.name_columns(&definition.fields);

        let options = files.options(&table, |name| definition.fields.contains_key(name))?;
        let later: Vec<String> =
            [options.label, options.label_time, options.outcome].into_iter().flatten().collect();
        let is_nested = table.header().find_column("input").is_some();
        let is_listed = |name: &&str| {
            files.saved.later.iter().flatten().any(|column| table.column_of(name) == Some(column))
        };
        let listed: Vec<&str> =
            definition.fields.keys().map(String::as_str).filter(is_listed).collect();
        let mut defaults = default_columns(&folder.flow, &listed);
        defaults.retain(|name| {
            let is_given = is_nested || table.column_of(name).is_some();
            let column = &table.column_of(name).unwrap_or(name).to_owned();
            let is_described = later.contains(column)
                || options.id.as_ref() == Some(column)
                || *column == options.time;
            !definition.all_fields().contains_key(name) || (is_given && !is_described)
        });
        let history = files.open_from(
            table,
            definition,
            &folder.flow.key_fields(),
            folder.label.as_ref(),
            output,
        )?;
        if !history.knowledge().labels && arguments.network != Some(Network::IsolationForest) {
            return Err(Failure::new(
                "the history has no labels: add --outcomes FILE or --label COLUMN",
            ));
        }
        Ok(Self { folder, history, defaults, later })
    }

    pub(super) fn flow(&self) -> Arc<CompiledFlow> {
        Arc::clone(&self.folder.flow)
    }

    /// Returns the header of the file, and the columns that the arguments choose.
    pub(super) fn choose(&self, arguments: &TrainArgs) -> (CsvText, DatasetOptions) {
        let names = match selection(arguments.features.as_deref()) {
            FeatureSelection::Columns(names) => names,
            FeatureSelection::None if !arguments.text.is_empty() => Vec::new(),
            FeatureSelection::None | FeatureSelection::All => self.defaults.clone(),
        };
        let options = DatasetOptions {
            text: arguments.text.clone(),
            features: FeatureSelection::Columns(names),
            ..DatasetOptions::default()
        };
        (self.history.table().empty_table(), options)
    }

    /// Computes the rows.
    pub(super) fn read(
        self,
        options: &DatasetOptions,
        arguments: &TrainArgs,
        output: &Output,
    ) -> Result<(Dataset, HistoryReport), Failure> {
        let Self { folder, history, later, defaults } = self;
        let mut columns = find_columns(&folder.flow, options, &later)?;
        let timeline = folder.timeline(&history, output);
        let mut rows = FeatureRows::new(history, timeline, &folder.models);
        if rows.decides() {
            output.note(
                "Windows count outcomes, so the flow decides each row: --outcome names a column.",
            );
        }
        let mut meter = Meter::new(output, "computing");
        let sample = arguments.sample.begin(arguments.seed);
        let set = rows
            .collect_training_rows(&columns, sample, &mut |done, all| meter.update(done, all, ""));
        let mut set = set.map_err(|fault| vec![fault])?;
        set.negative_weight *= arguments.sample.negative_weight.unwrap_or(1.0);
        drop(meter);
        report_evictions(&rows.counter.timeline, output);
        let mixes_currencies = set.mixes_currencies();
        if mixes_currencies {
            output.warn(
                "The rows have several currencies, so the levels count frauds and use no money or \
                 --cost-false-decline: give the flow's `record` a `reporting_currency`, and \
                 `rates` for all others.",
            );
        }
        let is_chosen = options.features != FeatureSelection::Columns(defaults);
        drop_leaks(&mut set, &mut columns, &folder.flow, is_chosen, output);
        set.drop_harmful_cold_rows(&columns.iter().map(|(_, kind)| *kind).collect::<Vec<_>>());
        let is_open = |name: &&str| folder.flow.column(name).is_some_and(|it| !it.is_sensitive);
        let money = folder.flow.definition().money().filter(is_open);
        let report = HistoryReport {
            file: rows.history.table().name().to_owned(),
            amounts: set.amounts,
            negative_weight: set.negative_weight,
            units: set.units,
            money: money.filter(|_| !mixes_currencies).map(str::to_owned),
            mixes_currencies,
            counts: set.counts,
            warm_from: rows.counter.summary.warm_from,
            labels_as_of: rows.history.newest,
            status: report_problems(&rows.history.problems, output),
            problems: rows.history.problems,
        };
        report.check(!set.labels.is_empty())?;
        let column = |(column, kind): &(&FlowColumn, ColumnKind)| ModelColumn {
            name: column.name.to_string(),
            kind: *kind,
        };
        let dataset = Dataset {
            columns: columns.iter().map(column).collect(),
            label_names: if set.labels.is_empty() {
                Vec::new()
            } else {
                vec!["0".to_owned(), POSITIVE.to_owned()]
            },
            rows: set.rows,
            labels: set.labels,
            lines: set.lines,
            times: set.times,
            sha256: Some(hex::encode(set.sha256)),
            notes: Vec::new(),
        };
        Ok((dataset, report))
    }
}

/// Leaves out the columns that give the label away, unless the user has asked for them.
fn drop_leaks(
    set: &mut TrainingRows,
    columns: &mut Vec<(&FlowColumn, ColumnKind)>,
    flow: &CompiledFlow,
    is_chosen: bool,
    output: &Output,
) {
    set.find_order_leak().into_iter().for_each(|warning| output.warn(warning));
    for (position, (column, kind)) in columns.clone().into_iter().enumerate().rev() {
        // A window has only what came before.
        let leak = flow.column_windows(column).is_empty().then(|| set.find_leak(position, kind));
        let Some(leak) = leak.flatten() else { continue };
        let name = &*column.name;
        let Leak::Certain(cause) = leak else {
            output.warn(Leak::doubt(name));
            continue;
        };
        let is_wanted = flow.definition().fields.get(name).is_some_and(|it| it.learn == Some(true));
        if is_chosen || is_wanted || columns.len() == 1 {
            output.warn(format!(
                "The figures may be too good, because the model reads `{name}`: {cause}."
            ));
            continue;
        }
        output.warn(format!("The column `{name}` is left out: {cause}. If that is wrong, name it in --features, or give its field `learn: true`."));
        columns.remove(position);
        set.rows.iter_mut().for_each(|row| drop(row.remove(position)));
    }
}

/// Returns the columns that a model can read, without ids, which it would memorise, and without
/// sensitive values that the flow keeps out of training. `later` are fields that no request has.
pub(super) fn default_columns(flow: &CompiledFlow, later: &[&str]) -> Vec<String> {
    let definition = flow.definition();
    let allowed: Vec<&String> = definition.training.iter().flat_map(|it| &it.sensitive).collect();
    let is_hidden = |slot: u32| {
        let field = flow.schema().field(slot);
        field.is_some_and(|(name, field)| {
            field.is_sensitive() && allowed.iter().all(|it| *it != name)
        })
    };
    let is_input = |column: &&FlowColumn| {
        let windows = flow.column_windows(column);
        let mut slots: Vec<u32> =
            windows.iter().filter_map(|at| flow.windows().get(*at)?.value_field).collect();
        match column.source {
            ColumnSource::Field(slot) => {
                // A number stays an input if only an expression in a key reads it.
                let is_number = column.field_type.is_number();
                let mut parts = flow.windows().iter().flat_map(|read| read.grouping.parts());
                let is_in_key = parts.any(|part| {
                    part.field() == Some(slot) || (!is_number && part.fields.contains(&slot))
                });
                let is_key = definition.unit.as_deref() == Some(&*column.name) || is_in_key;
                if !definition.all_fields()[&*column.name].learn.unwrap_or(!is_key) {
                    return false;
                }
                slots.push(slot);
            }
            ColumnSource::Window(at) if definition.windows[at].learn == Some(false) => {
                return false;
            }
            ColumnSource::Window(_) => {}
            ColumnSource::Feature(_) if column.name.ends_with(verdict_decisions::MIXED_SUFFIX) => {
                return false;
            }
            ColumnSource::Feature(at) => {
                slots.extend(
                    flow.features().features.get(at).into_iter().flat_map(|it| &it.reads.fields),
                );
            }
        }

        let keys = windows.iter().filter_map(|at| flow.windows().get(*at));
        slots.extend(keys.clone().flat_map(|read| read.grouping.revealed_fields()));
        let is_read = |slot: u32| {
            slots.contains(&slot) || keys.clone().any(|read| read.key_fields().contains(&slot))
        };
        let is_later = later.iter().filter_map(|name| flow.schema().slot(name)).any(is_read);
        let is_secret = column.is_sensitive && slots.iter().copied().any(is_hidden);
        kind_of(column.field_type).is_some() && !is_later && !is_secret
    };
    flow.columns().iter().filter(is_input).map(|column| column.name.to_string()).collect()
}

fn find_columns<'f>(
    flow: &'f CompiledFlow,
    options: &DatasetOptions,
    later: &[String],
) -> Result<Vec<(&'f FlowColumn, ColumnKind)>, Failure> {
    let named = match &options.features {
        FeatureSelection::Columns(names) => names.as_slice(),
        FeatureSelection::None | FeatureSelection::All => &[],
    };
    let mut found: Vec<(&FlowColumn, ColumnKind)> = Vec::new();
    for name in options.text.iter().chain(named) {
        let refuse =
            |problem: String| Failure::new(format!("no model can read `{name}`: {problem}"));
        let column = flow.column(name).ok_or_else(|| {
            let names = flow.columns().iter().map(|column| &*column.name);
            let near = verdict_config::name_suggestions::suggest_name(name, names);
            let near = near.map(|near| format!(" (did you mean `{near}`?)")).unwrap_or_default();
            refuse(format!("the flow {} has no such field, window or feature{near}", flow.name()))
        })?;
        if later.contains(name) && matches!(column.source, ColumnSource::Field(_)) {
            return Err(refuse("it is known only after the decision".to_owned()));
        }
        let of_type = || refuse(format!("it is a {}", column.field_type.as_str()));
        let kind =
            match (kind_of(column.field_type).ok_or_else(of_type)?, options.text.contains(name)) {
                (ColumnKind::Number, true) => {
                    return Err(refuse("it is a number, and no --text".to_owned()));
                }
                (_, true) => ColumnKind::Text,
                (ColumnKind::Text, false) if !options.text.is_empty() => ColumnKind::Category,
                (kind, false) => kind,
            };
        if found.iter().all(|(known, _)| known.name != column.name) {
            found.push((column, kind));
        }
    }
    if found.is_empty() {
        let message = "the flow has no column for a model: add windows or features, or name columns with --features";
        return Err(Failure::new(message));
    }
    Ok(found)
}

impl HistoryReport {
    /// Refuses rows from which nothing can be learnt, and names each cause with its remedy.
    fn check(&self, has_labels: bool) -> Result<(), Failure> {
        let TrainingCounts { rows, invalid, immature, unlabelled, used, positives, .. } =
            self.counts;
        let problem = match used {
            _ if rows == 0 => "the period has no rows: check --since and --until".to_owned(),
            0 => format!("none of the {rows} rows is left for training"),
            _ if has_labels && (positives == 0 || positives == used) => format!(
                "all {used} rows that are left have the label {}: check the outcomes and the period",
                positives.min(1)
            ),
            _ => return Ok(()),
        };
        let causes = [
            (invalid, "are invalid: correct the file or the flow's fields".to_owned()),
            (
                immature,
                format!(
                    "have a label that is not mature at {}: add newer outcomes, or shorten mature_after",
                    self.labels_as_of
                ),
            ),
            (
                unlabelled,
                "have no known label: check their ids and outcomes, and the label's `silence`"
                    .to_owned(),
            ),
        ];
        let causes = causes.iter().filter(|(count, _)| *count > 0);
        let causes: String =
            causes.map(|(count, cause)| format!("\n  {count} rows {cause}")).collect();
        Err(Failure::new(problem + &causes))
    }

    pub(super) fn to_json(&self) -> Json {
        let mut report = json!(self.counts);
        report["negative_weight"] = json!(self.negative_weight);
        report["warm_from"] = json!(self.warm_from);
        report["labels_as_of"] = json!(self.labels_as_of);
        report["problems"] = json!(self.problems);
        report
    }

    pub(super) fn print(&self, output: &Output) {
        let TrainingCounts {
            rows,
            invalid,
            replaced,
            not_warm,
            immature,
            unlabelled,
            used,
            positives,
            used_cold,
            used_young,
            not_sampled,
        } = self.counts;
        let head = [
            "rows",
            "invalid",
            "replaced",
            "left out as cold",
            "label not mature",
            "no label",
            "used",
            "with label 1",
        ];
        let counts = [rows, invalid, replaced, not_warm, immature, unlabelled, used, positives];
        output.print(format!("History, with the labels as of {}:", self.labels_as_of));
        output.table(&head, vec![counts.map(|count| count.to_string()).into()]);
        if used_young > 0 {
            output.print(format!(
                "{used_young} of the used rows are not mature. Each negative among them was drawn with the \
                 share of the labels that have arrived at its age, or less if it looks like fraud."
            ));
        }
        if not_sampled > 0 {
            output.print(format!("The sample for --rows-max leaves out {not_sampled} negatives."));
        }
        if not_warm > 0 {
            output.print("The rows whose windows are not warm are left out, because a model is clearly better without them.");
        } else if used_cold > 0 {
            output.print(format!("{used_cold} of the used rows have a window that reaches back before the history begins."));
        }
    }
}
