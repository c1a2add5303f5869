//! A first catalogue for a table of texts with their classes.
//!
//! The model is trained before any other file is written. So a failed training leaves no flow without
//! its model, and the suite gets its limit from the model's result.

mod classes;
mod columns;
mod examples;
mod files;

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::{Value as Json, json};
use verdict_actors::suites::ModelScorer;
use verdict_config::Code;
use verdict_config::catalogue::FOLDER_FILE;
use verdict_config::definition::{SuiteDefinition, TableDefinition};
use verdict_engines::dataset::ROWS_MAX;
use verdict_suites::{Champion, Tables};

use super::{DEFAULT_FLOW, InitArgs, folder};
use crate::history::HistoryArgs;
use crate::merge::FolderSettings;
use crate::output::Output;
use crate::tables::Purpose;
use crate::{Failure, data, train};
use columns::Columns;
use examples::Examples;

/// The rows for `train`. The file exists until the catalogue is complete.
const TRAINING_FILE: &str = ".init/training.csv";
/// The file with the name of the flow. It shows that the folder has no history to import.
const FLOW_FILE: &str = ".init/classifier";
/// A flow's name leaves room for endings such as `_training`.
const NAME_CHARS_MAX: usize = 48;
/// The accuracy that a later version may lose in the suite, however many rows it has.
const LOSS_MIN: f64 = 0.02;

/// The options of `quickstart` for a table of texts.
#[derive(Debug, Clone, Default, PartialEq, Args)]
#[command(next_help_heading = "Texts")]
pub struct TextArgs {
    /// Column with a text to classify; can be repeated; default: the columns with free text.
    #[arg(long, value_name = "COLUMN", requires = "label", conflicts_with = "time")]
    text: Vec<String>,
    /// Pretrained encoder such as BERT: a folder, or OWNER/NAME of the Hugging Face hub; default: a
    /// small network that needs no download.
    #[arg(long, value_name = "NAME", requires = "label", conflicts_with = "time")]
    encoder: Option<String>,
}

/// A table of texts that has been read, and the catalogue that it will get.
pub struct Classifier {
    dir: PathBuf,
    /// The name of the flow, and of its model, label, queue and rule set.
    name: String,
    encoder: Option<String>,
    columns: Columns,
    examples: Examples,
}

/// Returns the name of the flow, if the folder was written for a table of texts.
#[must_use]
pub fn read_flow_name(dir: &Path) -> Option<String> {
    Some(std::fs::read_to_string(dir.join(FLOW_FILE)).ok()?.trim().to_owned())
}

impl Classifier {
    /// Reads the table. Returns `None` if it is a history of decisions.
    ///
    /// # Errors
    /// The faults of the table, or the folder has files.
    pub fn read(
        arguments: &InitArgs,
        texts: &TextArgs,
        output: &Output,
    ) -> Result<Option<Self>, Failure> {
        let history = &arguments.history;
        let (Some(path), Some(label)) = (&history.data, &history.label) else { return Ok(None) };

        let is_requested = *texts != TextArgs::default();
        if arguments.update || !(is_requested || has_texts(arguments, path, label)) {
            return Ok(None);
        }

        let dir = arguments.dir.clone();
        data::check_out_dir(&dir)?;
        if !dir.join(TRAINING_FILE).exists() {
            folder::check_unused(&dir)?;
        }

        let table = history.table.open(path, Purpose::Summary, output)?.read_all(ROWS_MAX)?;
        let unit = arguments.unit.as_ref().or(history.more.id.as_ref());
        let columns = Columns::choose(&table, label, &texts.text, unit.map(String::as_str))?;
        let name = choose_name(&arguments.flow, &columns.label.field)?;
        let examples = Examples::split(&table, &columns)?;

        output.print(columns.describe());
        if examples.skipped > 0 {
            output.warn(format!(
                "Rows without a text or a class are left out: {}.",
                examples.skipped
            ));
        }
        if !examples.placeholders.is_empty() {
            let words: Vec<&str> = examples.placeholders.iter().map(String::as_str).collect();
            output.note(format!("These cells count as no class: `{}`.", words.join("`, `")));
        }
        Ok(Some(Self { dir, name, encoder: texts.encoder.clone(), columns, examples }))
    }

    /// Writes the training rows, and returns the words after `verdict` that train the model.
    ///
    /// # Errors
    /// The folder cannot be written.
    pub fn prepare_training(&self) -> Result<Vec<String>, Failure> {
        let file = self.dir.join(TRAINING_FILE);
        let rows = files::to_csv(&self.columns.header(), &self.examples.training)?;
        data::write_bytes(&file, &rows)?;

        let mut words = vec![
            "train".to_owned(),
            format!("--data={}", file.display()),
            format!("--label={}", self.columns.label.field),
            format!("--out={}", self.model_folder().display()),
            format!("--checkpoint-dir={}", self.dir.join(".init").display()),
        ];
        words.extend(self.columns.texts.iter().map(|text| format!("--text={}", text.field)));
        words.extend(self.encoder.iter().map(|encoder| format!("--encoder={encoder}")));
        Ok(words)
    }

    /// Measures the trained model, and writes the rest of the catalogue. Returns an input for its flow.
    ///
    /// # Errors
    /// The model cannot be read, or the folder cannot be written.
    pub fn write(&self, output: &Output) -> Result<Json, Failure> {
        let Self { dir, name, columns, examples, .. } = self;
        let Accuracy { value, low, high } = self.measure()?;
        let accuracy_min = (100.0 * low.min(value - LOSS_MIN).max(0.0)).floor() / 100.0;

        let changes = folder::write(dir, &files::write(self, accuracy_min)?, output)?;
        if !changes.withheld.is_empty() {
            return Err(Failure::new(
                "no flow was written: correct the table, or name another --flow",
            ));
        }
        crate::objects::write_schemas(dir)?;
        let settings = FolderSettings::text(name) + &FolderSettings::version_text();
        data::write_bytes(&dir.join(FOLDER_FILE), settings.as_bytes())?;
        data::write_bytes(&dir.join(FLOW_FILE), name.as_bytes())?;

        let file = dir.join(TRAINING_FILE);
        std::fs::remove_file(&file)
            .map_err(|error| Failure::new(data::unwritable(&file, &error)))?;

        output.print(format!(
            "On {} held-out rows the accuracy is {value:.3} ({low:.3} to {high:.3}). The suite requires \
             {accuracy_min} of every later version.",
            examples.test.len()
        ));
        output.print(format!(
            "Wrote {}: the flow {name} with rules, flags, a queue, a label, a suite and a learning object.",
            dir.display()
        ));
        let erasure = match columns.header().contains(&columns.unit_field) {
            true => {
                "An erasure removes a unit's rows from the cluster's tables, but not from these files"
            }
            false => "They have no ids, so no erasure finds a row: --unit names a column of ids",
        };
        output.note(format!(
            "The files in {} have texts of your table, and every viewer can read them. {erasure}.",
            dir.join("tables").display()
        ));

        let cells = columns.texts.iter().zip(examples.test.first().into_iter().flatten());
        let mut input: Json =
            cells.map(|(column, text)| (column.field.clone(), json!(text))).collect();
        input[&columns.unit_field] = json!("example");
        Ok(input)
    }

    fn model_folder(&self) -> PathBuf {
        self.dir.join("models").join(&self.name)
    }

    /// Runs the suite's own code, so that the model passes the limit that follows from the result.
    fn measure(&self) -> Result<Accuracy, Failure> {
        let model = train::open(&self.model_folder())?;
        let scorer = ModelScorer { model: &model, bytes: 0, proceed: &|_| Ok(()) };

        let table = TableDefinition {
            columns: self.columns.header(),
            rows: self.examples.test.clone(),
            ..TableDefinition::default()
        };
        let suite = json!({
            "data": "test", "label": self.columns.label.field,
            "quality": { "rows_min": 1, "accuracy_min": 0.0 },
        });
        let suite: SuiteDefinition = serde_json::from_value(suite).map_err(anyhow::Error::from)?;
        let tables = Tables::from([("test".to_owned(), table)]);

        let checks = verdict_suites::run(&suite, &tables, &scorer, Champion::Absent);
        let accuracy = checks.iter().find(|check| check.name == "quality.accuracy");
        let accuracy = accuracy.and_then(|check| check.value.zip(check.interval));
        accuracy.map(|(value, [low, high])| Accuracy { value, low, high }).ok_or_else(|| {
            let details: Vec<&str> = checks.iter().map(|check| check.detail.as_str()).collect();
            Failure::new(format!("the held-out rows cannot be scored: {}", details.join("; ")))
        })
    }
}

/// The share of right answers, with its 95 % interval.
struct Accuracy {
    value: f64,
    low: f64,
    high: f64,
}

/// Returns whether a file has texts with classes. `init` reports a file that cannot be read.
fn has_texts(arguments: &InitArgs, path: &Path, label: &str) -> bool {
    let history = &arguments.history;
    let options = HistoryArgs { id: None, ..history.more.clone() };
    // A pipe can be read only once.
    if history.time.is_some() || options != HistoryArgs::default() || !path.is_file() {
        return false;
    }

    let table = history.table.open(path, Purpose::Summary, &Output::silent());
    table.is_ok_and(|mut table| columns::has_texts(&mut table, label).unwrap_or(false))
}

fn choose_name(flow: &str, label: &str) -> Result<String, Failure> {
    if flow == DEFAULT_FLOW {
        return Ok(train::plain_name(label).chars().take(NAME_CHARS_MAX).collect());
    }
    if flow.len() > NAME_CHARS_MAX || train::plain_name(flow) != flow {
        return Err(Failure::new(format!(
            "{} --flow {flow:?}: write at most {NAME_CHARS_MAX} small letters, digits, `_` and `-`",
            Code::InvalidName
        )));
    }
    Ok(flow.to_owned())
}
