//! The shared parts of the commands on a history: options, the flow of a folder, and reports.

mod notes;
pub(crate) mod saved;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use verdict_compiler::{CatalogueObjects, CompileOptions, compile};
use verdict_config::catalogue::read_files;
use verdict_config::definition::{FlowDefinition, LabelDefinition};
use verdict_config::flags::FlagSet;
use verdict_config::{Faults, ObjectKind};
use verdict_decisions::CompiledFlow;
use verdict_history::Timeline;
pub use verdict_history_files::Chronicle;
use verdict_history_files::description::{Description, FileDescription};
use verdict_history_files::parts::Step;
use verdict_history_files::{
    History, HistoryOptions, ID_COLUMNS, ProblemKind, Problems, TIME_COLUMNS,
};
use verdict_rules::RuleLimits;
use verdict_tables::TableReader;

use crate::check::FolderModels;
use crate::output::Output;
use crate::tables::{self, Meter, Purpose, TableArgs};
use crate::{EXIT_FAULTS, EXIT_OK, Failure, catalogue_dir};
pub use notes::find_values;
use notes::{note_columns, note_outcome_columns};

const HEADING: &str = "History";

/// The options of a history beside `--data`, `--time` and `--label`.
#[derive(Debug, Clone, Default, PartialEq, Args)]
pub struct HistoryArgs {
    /// Column with the id of each decision, in both files; default: as in history.yaml, or request_id or id.
    #[arg(long, value_name = "COLUMN", help_heading = HEADING)]
    pub id: Option<String>,
    /// Table of outcomes such as chargebacks: the id, the time of arrival, and perhaps metric and value.
    #[arg(long, value_name = "FILE", conflicts_with = "label", help_heading = HEADING)]
    pub outcomes: Option<PathBuf>,
    /// Column of the outcomes that names the decision, if it differs from --id.
    #[arg(long, value_name = "COLUMN", help_heading = HEADING)]
    pub outcomes_id: Option<String>,
    /// Column of the outcomes with their arrival, if it differs from --time.
    #[arg(long, value_name = "COLUMN", help_heading = HEADING)]
    pub outcomes_time: Option<String>,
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
    /// Column with the time, or DATE,TIME; default: as in history.yaml, or as_of, at, time or timestamp.
    #[arg(long, value_name = "COLUMN", help_heading = HEADING)]
    pub time: Option<String>,
    /// Column with the label, 1 or 0, in place of --outcomes.
    #[arg(long, value_name = "COLUMN", help_heading = HEADING)]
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
    /// What the options leave open.
    #[arg(skip)]
    pub saved: Box<Description>,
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

    fn hashed_lists(&self) -> BTreeSet<&str> {
        let readers = self.flow.list_readers().filter(|reader| reader.needs_secret());
        readers.map(|reader| reader.list).collect()
    }

    /// Refuses an export whose decisions met entries of lists that this flow cannot see offline.
    pub(crate) fn check_lists_of_export(&self, history: &History) -> Result<(), Failure> {
        let hashed = self.hashed_lists().pop_first().filter(|_| history.is_export());
        let cause = match (history.find_unrecorded_call(&self.flow), hashed) {
            (Some(call), _) => format!(
                "{call} needs the entries that people have added, and the export has them only for \
                 the same call on the same list file"
            ),
            (None, Some(list)) => {
                format!("the hashes in the list {list} match only in their cluster")
            }
            (None, None) => return Ok(()),
        };
        Err(Failure::new(format!(
            "{cause}: leave out --data, so that the cluster runs the backtest"
        )))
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

        let recorded = history.recorded_windows(flow);
        let computed =
            flow.windows().iter().enumerate().filter(|(position, _)| !recorded.contains(position));
        let computed: Vec<&str> = computed.map(|(_, read)| read.text.as_str()).collect();
        if history.is_export() && !computed.is_empty() {
            output.warn(format!(
                "Some records lack these windows as the flow defines them: {}. They count only the export's \
                 rows, at today's exchange rates, and differ from a node's if that has older or imported \
                 events.",
                computed.join(", ")
            ));
        }

        for list in self.hashed_lists() {
            output.warn(format!(
                "The hashes in the list {list} match only in their cluster. Use the clear CSV, or the \
                 cluster's records: leave out --data."
            ));
        }

        Timeline::new(Arc::clone(flow), Arc::clone(&self.flags), knowledge)
            .starting_at(history.span.map(|[first, _]| first))
            .with_given_windows(history.is_part())
    }
}

impl HistoryFileArgs {
    /// Refuses an output in the place of an input, unless it only adds columns to all its rows.
    pub(crate) fn check_not_overwritten(
        &self,
        out: &Path,
        adds_columns: bool,
    ) -> Result<(), Failure> {
        let keeps_rows = adds_columns && self.more.since.is_none() && self.more.until.is_none();
        let mut inputs = self.data.iter().filter(|_| !keeps_rows).chain(&self.more.outcomes);
        if out.is_file() && inputs.any(|input| saved::is_same_file(Some(input), Some(out))) {
            let file = out.display();
            return Err(Failure::new(format!(
                "the result would overwrite {file}: name another file"
            )));
        }
        Ok(())
    }

    /// Returns the options together with the saved description of a flow's files.
    ///
    /// # Errors
    /// The faults of the description.
    pub fn described(
        &self,
        catalogue: Option<&Path>,
        flow: &str,
        output: &Output,
    ) -> Result<Self, Failure> {
        self.with_saved(saved::find(catalogue, Some(flow), self.data.as_deref(), output)?, output)
    }

    pub(crate) fn with_saved(
        &self,
        description: Description,
        output: &Output,
    ) -> Result<Self, Failure> {
        let mut files = self.clone();
        files.data = files.data.or_else(|| description.decisions.file.clone());
        files.table = saved::spelling(&description, &self.table, files.data.as_deref())?;
        files.saved = Box::new(description);

        // With the outcomes of another file, every row would count as good.
        if let (Some(path), None, None) =
            (&files.saved.outcomes.file, &self.label, &self.more.outcomes)
        {
            if files.is_saved_file() {
                files.more.outcomes = Some(path.clone());
            } else {
                output.note(format!(
                    "{} is not read, because --data names another file: --outcomes adds it.",
                    path.display()
                ));
            }
        }
        Ok(files)
    }

    fn is_saved_file(&self) -> bool {
        saved::is_same_file(self.saved.decisions.file.as_deref(), self.data.as_deref())
    }

    /// Returns the columns of the decisions that the options name, or else the description.
    pub(crate) fn decision_columns(&self, table: &TableReader) -> FileDescription {
        let mut columns = saved::columns_of(&self.saved.decisions, self.data.as_deref(), table);
        if self.more.outcomes.is_some() {
            columns.label = None;
            columns.label_time = None;
        }

        // The flow's label reads the outcomes of an export.
        let is_observed = |name: &str| table.has_attachment() && name.starts_with("observed.");
        columns.set_label(self.label.as_ref().filter(|name| !is_observed(name)));
        columns.set_time(self.time.as_ref(), table);
        columns.id = self.more.id.clone().or(columns.id);
        columns.label_time = self.more.label_time.clone().or(columns.label_time);
        columns.outcome = self.more.outcome.clone().or(columns.outcome);
        columns
    }

    /// Returns those of the outcomes. A new `--id` or `--time` holds for both files, if both have it.
    pub(crate) fn outcome_columns(&self, table: &TableReader) -> FileDescription {
        let Description { decisions, outcomes, .. } = &*self.saved;
        let mut columns = saved::columns_of(outcomes, self.more.outcomes.as_deref(), table);
        let is_new = |option: &Option<String>, saved: Option<&String>| {
            option
                .as_ref()
                .is_some_and(|name| Some(name) != saved && table.position_of(name).is_some())
        };

        if is_new(&self.more.id, decisions.id.as_ref()) {
            columns.id = None;
        }
        if is_new(&self.time, decisions.time.first()) {
            columns.time.clear();
        }
        columns.id = self.more.outcomes_id.clone().or(columns.id);
        columns.set_time(self.more.outcomes_time.as_ref(), table);
        columns
    }

    /// Opens the table of the decisions.
    ///
    /// # Errors
    /// There is none, or it has faults.
    pub fn open_table(&self, flow: Option<&str>, output: &Output) -> Result<TableReader, Failure> {
        let data = self
            .data
            .as_ref()
            .ok_or_else(|| Failure::new("name the table of past decisions with --data"))?;
        let mut table = self.table.open_for_flow(data, Purpose::History, flow, output)?;

        saved::note_absent(&self.saved.decisions, &table, output);
        self.decision_columns(&table).apply(&mut table).map_err(|fault| vec![fault])?;
        if self.is_saved_file() {
            self.saved.check_columns(&table).map_err(|fault| vec![fault])?;
        }
        Ok(table)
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
        let columns = self.decision_columns(table);
        let time =
            columns.time.first().map(String::as_str).or_else(|| table.find_name(&TIME_COLUMNS));
        let time = time.map(str::to_owned).ok_or_else(|| {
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
        let in_capitals = table.find_name(&ids).filter(|_| self.more.outcomes.is_some());
        Ok(HistoryOptions {
            id: choose(&columns.id, &ids).or_else(|| in_capitals.map(str::to_owned)),
            outcomes_id: None,
            outcomes_time: None,
            has_line_items: columns.line_items,
            label: columns.label,
            label_time: columns.label_time,
            outcome: choose(&columns.outcome, if is_export { &["outcome"] } else { &[] }),
            time,
            since,
            until,
            part: self.more.part.clone(),
            keeps_order: self.step.is_some(),
        })
    }

    pub(crate) fn open_outcomes(&self, output: &Output) -> Result<Option<TableReader>, Failure> {
        self.more
            .outcomes
            .as_ref()
            .map(|path| self.table.open(path, Purpose::Summary, output))
            .transpose()
    }

    /// Names the columns of the outcomes in `options`, and prints what is assumed about them and about
    /// the times of both tables.
    pub(crate) fn prepare_tables(
        &self,
        table: &TableReader,
        outcomes: Option<&mut TableReader>,
        options: &mut HistoryOptions,
        output: &Output,
    ) -> Result<(), Failure> {
        let note_times = |table: &TableReader, column: &str| {
            table
                .time_notes(column)
                .iter()
                .for_each(|note| output.note(format!("{}: {note}.", table.name())));
        };

        if let Some(outcomes) = outcomes {
            saved::note_absent(&self.saved.outcomes, outcomes, output);
            let columns = self.outcome_columns(outcomes);
            columns.apply_to_outcomes(outcomes).map_err(|fault| vec![fault])?;

            let [id, time] = options
                .outcome_columns()
                .map(|name| outcomes.find_name(&[name]).map(str::to_owned));
            options.outcomes_id = columns.id.or(id);
            options.outcomes_time = columns.time.into_iter().next().or(time);
            note_outcome_columns(outcomes, options, output)?;
            note_times(outcomes, options.outcome_columns()[1]);
        }

        note_times(table, &options.time);
        options.label_time.iter().for_each(|column| tables::note_zone(table, column, output));
        Ok(())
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
        self.open_from(self.open_table(Some(&flow.flow), output)?, flow, keys, label, output)
    }

    /// Does what [`Self::open`] does, with the result of [`Self::open_table`].
    ///
    /// # Errors
    /// Those of [`Self::open`].
    pub fn open_from(
        &self,
        mut table: TableReader,
        flow: &FlowDefinition,
        keys: &[String],
        label: Option<&LabelDefinition>,
        output: &Output,
    ) -> Result<History, Failure> {
        // A history also has what the node supplied.
        let flow = &FlowDefinition { fields: flow.all_fields(), ..flow.clone() };
        table.name_columns(&flow.fields);
        let mut options = self.options(&table, |name| flow.fields.contains_key(name))?;
        note_columns(&table, flow, &options, output)?;
        for column in flow.fields.keys().filter_map(|name| table.column_of(name)) {
            if self.saved.later.iter().flatten().any(|later| later == column) {
                output.warn(format!(
                    "history.yaml lists {column:?} under `later`, and the flow still has its field: run \
                     `verdict init --update`, or remove the field."
                ));
            }
        }

        let mut outcomes = self.open_outcomes(output)?;
        self.prepare_tables(&table, outcomes.as_mut(), &mut options, output)?;
        let (fields, mut meter) =
            (tables::field_reader(flow, keys, &table, output), Meter::new(output, "ordering"));
        let mut progress = |done, all| meter.update(done, all, "");
        Ok(History::open((table, fields), outcomes, label, &options, &mut progress)
            .map_err(|it| vec![it])?)
    }
}

/// Reads the times and ids of a table for a command that keeps its order, and prints the problems.
///
/// # Errors
/// A column is absent.
pub fn read_chronicle(
    table: &mut TableReader,
    time: &str,
    id: Option<&str>,
    has_line_items: bool,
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
    if has_line_items {
        chronicle.keep_first_rows();
    }
    chronicle.problems.0.remove(&ProblemKind::OutOfOrder);
    report_problems(&chronicle.problems, output);
    Ok(chronicle)
}

/// Prints the count and the first examples of each problem. Returns the command's exit status.
pub fn report_problems(problems: &Problems, output: &Output) -> u8 {
    for (kind, problem) in &problems.0 {
        let is_harmless = matches!(
            kind,
            ProblemKind::OutOfOrder | ProblemKind::RepeatedHour | ProblemKind::LineItem
        );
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
