//! The saved description of a team's files: what `init` has guessed, and the user has corrected.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use verdict_config::definition::{FlowMode, Outcome};
use verdict_config::time::DurationMs;
use verdict_config::{Code, Fault};
use verdict_tables::{Reading, TableReader};

use crate::column::Column;

/// The meaning of a word that says nothing, or that nobody has explained yet.
pub const UNKNOWN: &str = "unknown";
/// The meaning of a word whose row of outcomes does not count, such as the notice of a dispute.
pub const IGNORE: &str = "ignore";

/// The content of `history.yaml`. It names columns as their files do.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Description {
    /// The flow whose history the files are.
    pub flow: String,
    /// The mode in which `init` writes the flow.
    pub mode: Option<FlowMode>,
    /// The file of past decisions.
    pub decisions: FileDescription,
    /// The file of their outcomes.
    pub outcomes: FileDescription,
    /// The options for tables, such as `time_zone`.
    pub spelling: BTreeMap<String, String>,
    /// The column of whom a decision is about.
    pub unit: Option<String>,
    /// The column with the money.
    pub money: Option<String>,
    /// The column with its currency, or a code such as EUR.
    pub currency: Option<String>,
    /// The time after which a decision without an outcome counts as good.
    pub mature_after: Option<DurationMs>,
    /// The columns that are known only after the decision; guessed if absent.
    pub later: Option<Vec<String>>,
    /// The columns with personal data; guessed if absent.
    pub personal: Option<Vec<String>>,
}

/// The columns of one file that are no fields.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct FileDescription {
    /// The path.
    pub file: Option<PathBuf>,
    /// The id of the decision.
    pub id: Option<String>,
    /// The time, or its parts: the date, the time of day and the zone.
    pub time: Vec<String>,
    /// Whether further rows with an id are line items of the first, and no corrections.
    pub line_items: bool,
    /// The outcome that the decision had.
    pub outcome: Option<String>,
    /// The outcome that each word of that column means.
    pub outcome_words: BTreeMap<String, String>,
    /// The label.
    pub label: Option<String>,
    /// The label that each word of that column means.
    pub label_words: BTreeMap<String, String>,
    /// The arrival of the label.
    pub label_time: Option<String>,
    /// Columns of outcomes that have yes and no, and are no labels.
    pub ignore: Vec<String>,
}

impl Description {
    /// Returns the first mistake that shows without the files.
    #[must_use]
    pub fn find_fault(&self) -> Option<Fault> {
        let Self { decisions, outcomes, .. } = self;
        let only_decisions = "only `decisions` can have it";
        let mistakes = [
            (self.flow.is_empty(), "flow", "name the flow"),
            (outcomes.outcome.is_some(), "outcomes.outcome", only_decisions),
            (!outcomes.outcome_words.is_empty(), "outcomes.outcome_words", only_decisions),
            (outcomes.label_time.is_some(), "outcomes.label_time", only_decisions),
            (outcomes.line_items, "outcomes.line_items", only_decisions),
            (!decisions.ignore.is_empty(), "decisions.ignore", "list such columns under `later`"),
            (
                outcomes.label.is_none() && !outcomes.label_words.is_empty(),
                "outcomes.label_words",
                "name their column as `label`",
            ),
            (
                decisions.label.is_some() && outcomes.file.is_some(),
                "decisions.label",
                "give a label or a file of outcomes, not both",
            ),
        ];
        if let Some((_, path, message)) = mistakes.into_iter().find(|(is_made, ..)| *is_made) {
            return Some(Fault::new(Code::InvalidValue, path, message));
        }

        let labels = ["positive", "negative"];
        let of_outcomes = ["positive", "negative", IGNORE];
        let names: Vec<&str> = Outcome::ALL.iter().map(|outcome| outcome.as_str()).collect();
        check_words("decisions.outcome_words", &decisions.outcome_words, &names)
            .or_else(|| check_words("decisions.label_words", &decisions.label_words, &labels))
            .or_else(|| check_words("outcomes.label_words", &outcomes.label_words, &of_outcomes))
    }

    /// Refuses later and personal columns that the decisions lack. A typo would leave one in use, or open.
    ///
    /// # Errors
    /// The first such column.
    pub fn check_columns(&self, table: &TableReader) -> Result<(), Fault> {
        for name in self.later.iter().chain(&self.personal).flatten() {
            Column::require(table, name, "the later or personal values that history.yaml names")?;
        }
        Ok(())
    }
}

fn check_words(path: &str, words: &BTreeMap<String, String>, meanings: &[&str]) -> Option<Fault> {
    let is_valid = |meaning: &str| meaning == UNKNOWN || meanings.contains(&meaning);
    let (word, meaning) = words.iter().find(|(_, meaning)| !is_valid(meaning))?;
    let message =
        format!("{meaning:?} has no meaning here: write {} or {UNKNOWN}", meanings.join(", "));
    Some(Fault::new(Code::InvalidValue, format!("{path}.{word}"), message))
}

impl FileDescription {
    /// Forgets the columns that a table lacks, and returns their names.
    pub fn fit_to(&mut self, table: &TableReader) -> Vec<String> {
        let lacks = |name: &str| table.header().find_column(name).is_none();
        let named = [&mut self.id, &mut self.outcome, &mut self.label, &mut self.label_time];
        let mut absent: Vec<String> =
            named.into_iter().filter_map(|column| column.take_if(|name| lacks(name))).collect();

        if let Some(first) = self.time.iter().position(|name| lacks(name)) {
            absent.extend(self.time.drain(first..));
        }
        absent
    }

    /// Applies the option `--time`. The saved date keeps its time of day, and `Date,Time` names both.
    pub fn set_time(&mut self, option: Option<&String>, table: &TableReader) {
        let Some(name) = option.filter(|_| option != self.time.first()) else { return };
        self.time = match table.header().find_column(name) {
            Some(_) => vec![name.clone()],
            None => name.split(',').map(|part| part.trim().to_owned()).collect(),
        };
    }

    /// Applies the option `--label`. The saved words and times belong to the saved column.
    pub fn set_label(&mut self, option: Option<&String>) {
        if option.is_some() && option != self.label.as_ref() {
            self.label = option.cloned();
            self.label_time = None;
            self.label_words.clear();
        }
    }

    /// Makes a table of decisions join its times, and replace its words.
    ///
    /// # Errors
    /// A column is absent.
    pub fn apply(&self, table: &mut TableReader) -> Result<(), Fault> {
        if self.time.len() > 1 {
            set_reading(table, &self.time, Vec::new(), "a part of the time")?;
        }

        if !self.outcome_words.is_empty() {
            let words = self.outcome_words.iter();
            let words =
                words.map(|(word, outcome)| (word.to_lowercase(), outcome.replace(UNKNOWN, "")));
            set_reading(
                table,
                self.outcome.as_slice(),
                words.collect(),
                "the outcomes of the decisions",
            )?;
        }

        if self.label_words.is_empty() { Ok(()) } else { self.apply_label(table) }
    }

    /// An unknown word stays, so that the reader reports it. An empty cell would count as good.
    fn apply_label(&self, table: &mut TableReader) -> Result<(), Fault> {
        let known = self.label_words.iter().filter(|(_, label)| *label != UNKNOWN);
        let words = known.map(|(word, label)| (word.to_lowercase(), label.clone()));
        set_reading(table, self.label.as_slice(), words.collect(), "the labels")
    }

    /// Does what [`Self::apply`] does, for a table of outcomes.
    ///
    /// # Errors
    /// A column is absent.
    pub fn apply_to_outcomes(&self, table: &mut TableReader) -> Result<(), Fault> {
        // Databases write the names in capitals.
        for name in ["metric", "value"] {
            let found = table.header().iter().position(|own| own.eq_ignore_ascii_case(name));
            if let (Some(column), None) = (found, table.header().find_column(name)) {
                table.set_reading(Reading {
                    name: name.to_owned(),
                    columns: vec![column],
                    words: Vec::new(),
                });
            }
        }

        for name in &self.ignore {
            table.set_reading(Reading { name: name.clone(), ..Reading::default() });
        }
        self.apply(table)?;
        self.apply_label(table)
    }
}

fn set_reading(
    table: &mut TableReader,
    names: &[String],
    words: Vec<(String, String)>,
    content: &str,
) -> Result<(), Fault> {
    let Some(first) = names.first() else { return Ok(()) };

    let mut columns = Vec::new();
    for name in names {
        Column::require(table, name, content)?;
        columns.extend(table.header().find_column(name));
    }
    table.set_reading(Reading { name: first.clone(), columns, words });
    Ok(())
}
