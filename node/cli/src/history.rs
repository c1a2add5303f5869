//! The shared parts of the commands on a history: options, the flow of a folder, and reports.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use verdict_compiler::{CatalogueObjects, CompileOptions, compile};
use verdict_config::catalogue::read_files;
use verdict_config::definition::{FlowDefinition, LabelDefinition};
use verdict_config::flags::FlagSet;
use verdict_config::{Code, Faults, ObjectKind};
use verdict_decisions::CompiledFlow;
use verdict_history::Timeline;
pub use verdict_history_files::Chronicle;
use verdict_history_files::parts::{ROW_COLUMN, Step};
use verdict_history_files::{
    History, HistoryOptions, ID_COLUMNS, ProblemKind, Problems, TIME_COLUMNS, value_column,
};
use verdict_rules::RuleLimits;
use verdict_tables::TableReader;

use crate::check::FolderModels;
use crate::output::Output;
use crate::tables::{self, Meter, Purpose, TableArgs};
use crate::{EXIT_FAULTS, EXIT_OK, Failure, catalogue_dir};

const HEADING: &str = "History";

/// The options of a history beside `--data`, `--time` and `--label`.
#[derive(Debug, Clone, Default, PartialEq, Args)]
pub struct HistoryArgs {
    /// Column with the id of each decision, in both files; default: request_id or id.
    #[arg(long, value_name = "COLUMN", help_heading = HEADING)]
    pub id: Option<String>,
    /// Table of outcomes such as chargebacks: the id, the time of arrival, and perhaps metric and value.
    #[arg(long, value_name = "FILE", conflicts_with = "label", help_heading = HEADING)]
    pub outcomes: Option<PathBuf>,
    /// Column with the time at which the label arrived; default: when it is mature.
    #[arg(long, value_name = "COLUMN", requires = "label", help_heading = HEADING)]
    pub label_time: Option<String>,
    /// Column with the outcome that each decision had, such as approve or decline.
    #[arg(long, value_name = "COLUMN", help_heading = HEADING)]
    pub outcome: Option<String>,
    /// Start of the period. Earlier rows only warm the windows.
    #[arg(long, value_name = "TIME", help_heading = HEADING)]
    pub since: Option<String>,
    /// End of the period, exclusive.
    #[arg(long, value_name = "TIME", help_heading = HEADING)]
    pub until: Option<String>,
    /// For verdict.spark: the folder with the files of one part of a history.
    #[arg(long, hide = true, requires = "data")]
    pub part: Option<PathBuf>,
}

/// All options of a history.
#[derive(Debug, Clone, Default, Args)]
pub struct HistoryFileArgs {
    /// Table of past decisions, in any order.
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    pub data: Option<PathBuf>,
    /// Column with the time, in both files; default: as_of, at, time or timestamp.
    #[arg(long, value_name = "COLUMN", requires = "data", help_heading = HEADING)]
    pub time: Option<String>,
    /// Column with the label, 1 or 0, in place of --outcomes.
    #[arg(long, value_name = "COLUMN", requires = "data", help_heading = HEADING)]
    pub label: Option<String>,
    /// For verdict.spark: the step to run on the part.
    #[arg(long, hide = true, requires = "part", value_parser = |text: &str| serde_json::from_value::<Step>(text.into()))]
    pub step: Option<Step>,
    /// The options that `train` has, too.
    #[command(flatten)]
    pub more: HistoryArgs,
    /// The spelling of both files.
    #[command(flatten)]
    pub table: TableArgs,
}

/// A compiled flow of a catalogue folder, with what it needs to decide.
pub struct FolderFlow {
    /// The flow.
    pub flow: Arc<CompiledFlow>,
    /// The flags of the folder.
    pub flags: Arc<FlagSet>,
    /// The flow's label.
    pub label: Option<LabelDefinition>,
    /// The models of the folder.
    pub models: FolderModels,
}

impl FolderFlow {
    /// Compiles a folder.
    ///
    /// # Errors
    /// Its faults with file and line, or it has no such flow.
    pub fn open(folder: &Path, name: &str) -> Result<Self, Failure> {
        Self::open_with(folder, name, |_| {})
    }

    /// Does what [`Self::open`] does, with objects that the caller has edited.
    ///
    /// # Errors
    /// Those of [`Self::open`].
    pub fn open_with(
        folder: &Path,
        name: &str,
        edit: impl FnOnce(&mut CatalogueObjects),
    ) -> Result<Self, Failure> {
        let files =
            catalogue_dir::read_dir(folder).map_err(|error| Failure::new(error.to_string()))?;
        let text = read_files(&files)?;
        let mut objects = CatalogueObjects::from(&text);
        objects.at_ms = verdict_supervision::clock::now().0;
        edit(&mut objects);
        let compiled =
            compile(&objects, None, CompileOptions { limits: RuleLimits::default(), check: false });
        let faults = compiled.report.faults.into_iter().map(|it| text.locate(&it.object, it.fault));
        let state = compiled.state.ok_or_else(|| faults.collect::<Faults>())?;
        let Some(served) = state.flows.get(name) else {
            let names: Vec<&str> = state.flows.keys().map(String::as_str).collect();
            let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
            return Err(Failure::new(format!(
                "{} has no flow {name:?}; it has {names}",
                folder.display()
            )));
        };
        let wanted = served.flow.definition().label.as_deref();
        let label =
            state.objects_of(ObjectKind::Label).find(|it| Some(it.id.name.as_str()) == wanted);
        Ok(Self {
            flow: Arc::clone(&served.flow),
            flags: Arc::clone(&state.flags),
            label: label.and_then(|object| object.parse().ok()),
            models: FolderModels::new(files),
        })
    }

    /// Returns empty windows for a history, and names those that its files cannot fill.
    pub fn timeline(&self, history: &History, output: &Output) -> Timeline {
        let (flow, knowledge) = (&self.flow, history.knowledge());
        for read in flow.windows().iter().filter(|read| !knowledge.covers(flow, read)) {
            let cause = match read.counted_flow(flow.name()) {
                own if own == &**flow.name() => "labels: add --outcomes or --label".to_owned(),
                other => format!("the flow {other}, whose decisions the file does not have"),
            };
            output
                .warn(format!("{} is unknown in every row, because it counts {cause}.", read.text));
        }
        Timeline::new(Arc::clone(flow), Arc::clone(&self.flags), knowledge)
            .starting_at(history.span.map(|[first, _]| first))
            .with_given_windows(history.is_part())
    }
}

impl HistoryFileArgs {
    /// Opens the table of the decisions.
    ///
    /// # Errors
    /// There is none, or it has faults.
    pub fn open_table(&self, output: &Output) -> Result<TableReader, Failure> {
        let data = self
            .data
            .as_ref()
            .ok_or_else(|| Failure::new("name the table of past decisions with --data"))?;
        self.table.open(data, Purpose::History, output)
    }

    /// Returns the meaning of a table's columns. `is_field` tells the columns that a flow reads.
    ///
    /// # Errors
    /// No column has the time, or the period is invalid.
    pub fn options(
        &self,
        table: &TableReader,
        is_field: impl Fn(&str) -> bool,
    ) -> Result<HistoryOptions, Failure> {
        let choose = |given: &Option<String>, defaults: &[&str]| {
            let found = defaults.iter().find(|name| table.header().find_column(name).is_some());
            given.clone().or_else(|| found.map(|name| (*name).to_owned()))
        };
        let time = choose(&self.time, &TIME_COLUMNS).ok_or_else(|| {
            let names = tables::columns(table.header()).join(", ");
            Failure::new(format!(
                "{} has no column `time`: name one of {names} with --time",
                table.name()
            ))
        })?;
        let read = |option: &str, text: &Option<String>| {
            let read = text.as_deref().map(|text| table.spelling(&time).time(text)).transpose();
            read.map_err(|reason| Failure::new(format!("{option}: {reason}")))
        };
        let (since, until) =
            (read("--since", &self.more.since)?, read("--until", &self.more.until)?);
        if since.is_some() && until.is_some() && since >= until {
            return Err(Failure::new("--since is not before --until, so the period is empty"));
        }
        // An export has both columns. Elsewhere a column `outcome` may mean anything.
        let is_export = table.header().find_column("decision_id").is_some() && !is_field("outcome");
        // A field `id` may name a customer. Only outcomes show that it names a decision.
        let ids: Vec<&str> = ID_COLUMNS
            .into_iter()
            .filter(|name| self.more.outcomes.is_some() || !is_field(name))
            .collect();
        Ok(HistoryOptions {
            id: choose(&self.more.id, &ids),
            label: self.label.clone(),
            label_time: self.more.label_time.clone(),
            outcome: choose(&self.more.outcome, if is_export { &["outcome"] } else { &[] }),
            time,
            since,
            until,
            part: self.more.part.clone(),
            keeps_order: self.step.is_some(),
        })
    }

    /// Opens the outcomes, and prints what is assumed about them and about the times of both tables.
    ///
    /// # Errors
    /// The faults of the file.
    pub fn open_outcomes(
        &self,
        table: &TableReader,
        options: &HistoryOptions,
        output: &Output,
    ) -> Result<Option<TableReader>, Failure> {
        let outcomes =
            self.more.outcomes.as_ref().map(|path| self.table.open(path, Purpose::Summary, output));
        let outcomes = outcomes.transpose()?;
        outcomes.iter().try_for_each(|outcomes| note_outcome_columns(outcomes, options, output))?;
        for table in outcomes.iter().chain([table]) {
            let notes = table.time_notes(&options.time);
            notes.iter().for_each(|note| output.note(format!("{}: {note}.", table.name())));
        }
        options.label_time.iter().for_each(|column| tables::note_zone(table, column, output));
        Ok(outcomes)
    }

    /// Opens the history of a flow, and prints what it assumes and ignores.
    ///
    /// # Errors
    /// The faults of the files, or a column is absent.
    pub fn open(
        &self,
        flow: &FlowDefinition,
        keys: &[String],
        label: Option<&LabelDefinition>,
        output: &Output,
    ) -> Result<History, Failure> {
        self.open_from(self.open_table(output)?, flow, keys, label, output)
    }

    /// Does what [`Self::open`] does, with the result of [`Self::open_table`].
    ///
    /// # Errors
    /// Those of [`Self::open`].
    pub fn open_from(
        &self,
        table: TableReader,
        flow: &FlowDefinition,
        keys: &[String],
        label: Option<&LabelDefinition>,
        output: &Output,
    ) -> Result<History, Failure> {
        // A history also has what the node supplied.
        let flow = &FlowDefinition { fields: flow.all_fields(), ..flow.clone() };
        let options = self.options(&table, |name| flow.fields.contains_key(name))?;
        note_columns(&table, flow, &options, output)?;
        let outcomes = self.open_outcomes(&table, &options, output)?;
        let (fields, mut meter) =
            (tables::field_reader(flow, keys, &table, output), Meter::new(output, "ordering"));
        let mut progress = |done, all| meter.update(done, all, "");
        Ok(History::open((table, fields), outcomes, label, &options, &mut progress)
            .map_err(|it| vec![it])?)
    }
}

/// Names the fields without a column, and the columns without a use.
fn note_columns(
    table: &TableReader,
    flow: &FlowDefinition,
    options: &HistoryOptions,
    output: &Output,
) -> Result<(), Failure> {
    let has = |name: &str| table.column_of(name).is_some();
    if has("input") && !flow.fields.contains_key("input") {
        return Ok(());
    }
    let mut absent: Vec<&str> =
        flow.fields.keys().map(String::as_str).filter(|it| !has(it)).collect();
    if absent.len() == flow.fields.len() && !absent.is_empty() {
        let message = format!(
            "no column is a field of the flow {}: name the columns {}",
            flow.flow,
            absent.join(", ")
        );
        return Err(vec![verdict_config::Fault::new(Code::MissingKey, "", message).at(
            table.name(),
            1,
            1,
        )]
        .into());
    }
    absent.retain(|name| !verdict_config::schema::is_bookkeeping(name));
    if !absent.is_empty() {
        output.warn(format!(
            "These fields have no column and are absent in every row: {}.",
            absent.join(", ")
        ));
    }
    let named = [&options.id, &options.label, &options.label_time, &options.outcome];
    let read: Vec<&str> = flow.fields.keys().filter_map(|name| table.column_of(name)).collect();
    let is_used = |name: &&str| {
        read.contains(name)
            || *name == ROW_COLUMN
            || *name == options.time
            || named.iter().any(|it| it.as_deref() == Some(name))
    };
    let unused: Vec<&str> = table.header().iter().filter(|name| !is_used(name)).collect();
    if !unused.is_empty() {
        output.note(format!("No field reads the columns {}.", unused.join(", ")));
    }
    Ok(())
}

/// Returns the column with the values of outcomes, and says so if it has another name than `value`.
///
/// # Errors
/// Several columns may have the values.
pub fn find_values<'t>(
    table: &'t TableReader,
    named: [&str; 2],
    output: &Output,
) -> Result<&'t str, Failure> {
    let name = value_column(table, named).map_err(|fault| vec![fault])?.unwrap_or("value");
    if name != "value" {
        output.warn(format!(
            "{}: the column `{name}` has labels such as 0 and 1, so it is the outcome's value, and a row with 0 \
             is not positive. If it means something else, remove it.",
            table.name()
        ));
    }
    Ok(name)
}

/// Names the columns of outcomes that have no use. One of them may say that a row is no positive.
fn note_outcome_columns(
    table: &TableReader,
    options: &HistoryOptions,
    output: &Output,
) -> Result<(), Failure> {
    let values =
        find_values(table, [options.id.as_deref().unwrap_or_default(), &options.time], output)?;
    let (file, optional) = (table.name(), ["metric", values]);
    if table.rows() == 0 {
        output.warn(format!("{file} has no outcomes, so no decision is positive."));
    }
    let is_used = |name: &&str| {
        optional.contains(name) || *name == options.time || options.id.as_deref() == Some(name)
    };
    let unused: Vec<&str> = table.header().iter().filter(|name| !is_used(name)).collect();
    let text = format!(
        "{file}: the columns {} are ignored. Only `metric` and `value` say what an outcome means.",
        unused.join(", ")
    );
    if unused.iter().any(|name| optional.contains(&&*name.to_lowercase())) {
        output.warn(text);
    } else if !unused.is_empty() {
        output.note(text);
    }
    Ok(())
}

/// Reads the times and ids of a table for a command that keeps its order, and prints the problems.
///
/// # Errors
/// A column is absent.
pub fn read_chronicle(
    table: &mut TableReader,
    time: &str,
    id: Option<&str>,
    output: &Output,
) -> Result<Chronicle, Failure> {
    let mut meter = Meter::new(output, "ordering");
    let read = Chronicle::read(
        table,
        time,
        id,
        &mut |done, all| meter.update(done, all, ""),
        &mut |_, _| {},
    );
    let mut chronicle = read.map_err(|fault| vec![fault])?;
    drop(meter);
    chronicle.problems.0.remove(&ProblemKind::OutOfOrder);
    report_problems(&chronicle.problems, output);
    Ok(chronicle)
}

/// Prints the count and the first examples of each problem. Returns the command's exit status.
pub fn report_problems(problems: &Problems, output: &Output) -> u8 {
    for (kind, problem) in &problems.0 {
        let is_harmless = matches!(kind, ProblemKind::OutOfOrder | ProblemKind::RepeatedHour);
        let examples = problem.examples.iter().take(if is_harmless { 1 } else { usize::MAX });
        let examples: String = examples.map(|fault| format!("\n  {fault}")).collect();
        let text = format!("{}: {}{examples}", kind.describe(), problem.count);
        if is_harmless { output.note(text) } else { output.warn(text) }
    }
    let has_faults = [ProblemKind::InvalidRow, ProblemKind::ModelFailed]
        .iter()
        .any(|it| problems.0.contains_key(it));
    if has_faults { EXIT_FAULTS } else { EXIT_OK }
}

/// Warns if the windows had more keys than the memory may hold.
pub fn report_evictions(timeline: &Timeline, output: &Output) {
    timeline.eviction_warning().into_iter().for_each(|warning| output.warn(warning));
}
