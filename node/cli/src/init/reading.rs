//! The way from a team's files to their description and the design of a flow.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::json;
use verdict_config::catalogue::HISTORY_FILE;
use verdict_history_files::description::{Description, FileDescription, UNKNOWN};
use verdict_history_files::design::{Design, FieldDesign};
use verdict_history_files::{History, HistoryOptions, Metrics, Survey, guess, read_metrics};
use verdict_tables::{Fields, TableReader};

use super::{InitArgs, description, files, folder};
use crate::Failure;
use crate::history::{HistoryArgs, HistoryFileArgs, report_problems};
use crate::output::Output;
use crate::tables::{self, Meter};

/// All that the files have shown.
#[derive(Default)]
pub(super) struct Found {
    pub description: Description,
    pub design: Design,
    pub metrics: Metrics,
    pub options: HistoryOptions,
    /// The names of all columns of the decisions.
    pub columns: Vec<String>,
    pub has_labels: bool,
}

pub(super) fn read(
    arguments: &InitArgs,
    known: Description,
    output: &Output,
) -> Result<Found, Failure> {
    let mut files = arguments.history.with_saved(known, output)?;
    let names_columns =
        files.time.is_some() || files.label.is_some() || files.saved.money.is_some();
    if files.data.is_none()
        && files.more == HistoryArgs::default()
        && !names_columns
        && !arguments.update
    {
        output.note("Without --data the flow has the fields of an example.");
        let design = Design::example(
            files.saved.unit.as_deref().unwrap_or("card"),
            files.saved.mature_after,
        );
        return Ok(Found { description: *files.saved, design, ..Found::default() });
    }

    let mut table = files.open_table(None, output)?;
    let mut outcomes = files.open_outcomes(output)?;
    let description = describe(&files, &mut table, outcomes.as_mut(), !arguments.update, output)?;
    check_words(&description, &table, &arguments.dir, output)?;

    // The description has these options now, and may have completed them.
    files.time = None;
    *files.saved = description.clone();
    let mut options = files.options(&table, |name| description.unit.as_deref() == Some(name))?;
    files.prepare_tables(&table, outcomes.as_mut(), &mut options, output)?;

    let metrics = outcomes.as_mut().map(|table| read_metrics(table, &options)).transpose();
    let metrics = metrics.map_err(|fault| vec![fault])?.unwrap_or_default();
    if metrics.len() > 1 || metrics.values().flatten().any(|value| value != "false") {
        output.warn(
            "The outcomes have several metrics or values: check in the label what each means.",
        );
    }

    let columns = tables::columns(table.header());
    let mut found = Found { description, metrics, options, columns, ..Found::default() };
    let survey = found.survey(table, outcomes, output)?;

    let mut meter = Meter::new(output, "choosing");
    let design =
        Design::new(survey, &found.description, &mut |done, all| meter.update(done, all, ""));
    found.design = design.map_err(|fault| vec![fault])?;
    found.save_roles();
    Ok(found)
}

/// Joins the options, the saved description and the guesses, and makes `table` read by the result.
/// An update guesses no column, because the user may have removed it.
fn describe(
    files: &HistoryFileArgs,
    table: &mut TableReader,
    mut outcomes: Option<&mut TableReader>,
    guesses_columns: bool,
    output: &Output,
) -> Result<Description, Failure> {
    let of_outcomes = outcomes.as_deref().map(|table| files.outcome_columns(table));
    let mut description = Description {
        decisions: FileDescription { file: files.data.clone(), ..files.decision_columns(table) },
        outcomes: FileDescription {
            file: files.more.outcomes.clone(),
            ..of_outcomes.unwrap_or_default()
        },
        spelling: files.table.to_saved(),
        ..(*files.saved).clone()
    };

    if guesses_columns {
        let warnings = guess::add_columns(&mut description, table, outcomes.as_deref_mut());
        warnings.map_err(|fault| vec![fault])?.iter().for_each(|warning| output.warn(warning));
    }
    if let Some(outcomes) = outcomes {
        guess::add_words(&mut description.outcomes, outcomes).map_err(|fault| vec![fault])?;
    }
    guess::add_words(&mut description.decisions, table).map_err(|fault| vec![fault])?;

    description.decisions.apply(table).map_err(|fault| vec![fault])?;
    description::summarise(&description).iter().for_each(|line| output.note(line));
    Ok(description)
}

/// Names the words without a meaning. If no row is positive without them, it saves the description
/// for the user to complete, and fails.
fn check_words(
    description: &Description,
    table: &TableReader,
    dir: &Path,
    output: &Output,
) -> Result<(), Failure> {
    let Description { decisions, outcomes, .. } = description;
    let advise = |column: &Option<String>, words: &BTreeMap<String, String>, key: &str| {
        let column = column.as_ref()?;
        let unknown: Vec<&String> = words.keys().filter(|word| words[*word] == UNKNOWN).collect();
        (!unknown.is_empty()).then(|| {
            format!(
                "{column:?} has words without a meaning: {unknown:?}. Give each one under `{key}` in {}, \
                 and run `verdict init` with --update",
                dir.join(HISTORY_FILE).display()
            )
        })
    };

    if let Some(advice) = advise(&decisions.outcome, &decisions.outcome_words, "outcome_words") {
        output.warn(format!("{advice}. Until then, their rows count as approved."));
    }
    if let Some(advice) = advise(&outcomes.label, &outcomes.label_words, "label_words") {
        output.warn(format!("{advice}."));
    }

    let Some(advice) = advise(&decisions.label, &decisions.label_words, "label_words") else {
        return Ok(());
    };
    let [_, positives] = table.evidence(decisions.label.as_deref().unwrap_or_default()).labels;
    if positives > 0 || decisions.label_words.values().any(|label| label == "positive") {
        output.warn(format!("{advice}."));
        return Ok(());
    }

    if !dir.join("flows").exists() {
        let files =
            BTreeMap::from([(HISTORY_FILE.to_owned(), description::write(description, dir)?)]);
        folder::write(dir, &files, output)?;
    }
    Err(Failure::new(format!(
        "no row has a positive label. {advice}. If the words are the classes of texts, run `verdict \
         quickstart` with --text COLUMN in a new folder"
    )))
}

impl Found {
    fn survey(
        &mut self,
        table: TableReader,
        outcomes: Option<TableReader>,
        output: &Output,
    ) -> Result<Survey, Failure> {
        let label = json!({
            "label": "fraud", "mature_after": "0s",
            "outcomes": files::meanings(&self.metrics), "stops": files::stops(&self.metrics),
        });
        let label = serde_json::from_value(label).map_err(anyhow::Error::from)?;
        let fields = Fields::new(std::iter::empty(), &[], &table);

        // The flow must accept the rows after the period too.
        let whole = HistoryOptions { until: None, ..self.options.clone() };
        let mut meter = Meter::new(output, "ordering");
        let history =
            History::open((table, fields), outcomes, Some(&label), &whole, &mut |done, all| {
                meter.update(done, all, "")
            });
        let mut history = history.map_err(|fault| vec![fault])?;
        self.has_labels = history.knowledge().labels;

        meter.begin("surveying");
        let survey =
            Survey::read(&mut history, &self.options, &mut |done, all| meter.update(done, all, ""));
        let survey = survey.map_err(|fault| vec![fault])?;
        drop(meter);

        report_problems(&history.problems, output);
        if survey.skipped > 0 {
            output.note(format!("The oldest {} rows have no part in the choice.", survey.skipped));
        }
        Ok(survey)
    }

    /// Adds the design's guesses to the description.
    fn save_roles(&mut self) {
        let Self { description, design, .. } = self;
        let column = |field: &FieldDesign| field.column().unwrap_or(&field.name).to_owned();

        let roles = [
            (&mut description.unit, design.unit),
            (&mut description.money, design.money),
            (&mut description.currency, design.currency),
        ];
        for (saved, field) in roles {
            *saved = saved.take().or(field.map(|field| column(&design.fields[field])));
        }

        let personal = design.fields.iter().filter(|field| field.is_personal);
        description.personal.get_or_insert_with(|| personal.map(column).collect());
        description.later.get_or_insert_with(|| design.later.clone());

        // A newer file may lack columns of the one that was saved.
        for names in [&mut description.later, &mut description.personal].into_iter().flatten() {
            names.retain(|name| self.columns.contains(name));
        }
    }
}
