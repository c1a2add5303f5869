//! Data sets: columns, cells and labels, read from a table.

mod kinds;
mod reader;
mod spellings;
#[cfg(test)]
mod tests;
mod times;

use std::collections::BTreeMap;

use sha2::{Digest, Sha256};
use verdict_config::cell::{ColumnRole, Spelling, guess_role, parse_bool};
use verdict_config::csv::{CsvRow, CsvText};
use verdict_config::model::{ColumnKind, ModelColumn, ModelManifest, ModelRow, ModelValue};
use verdict_config::{Code, Fault, Faults};

pub use reader::ROWS_MAX;
use reader::{Cells, fault_at};

/// Columns that a model reads in addition to the text columns.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum FeatureSelection {
    /// Only the text columns. Without any text column this is the same as `All`.
    #[default]
    None,
    /// Every column except the label and the text columns.
    All,
    /// The listed columns.
    Columns(Vec<String>),
}

/// Options for reading a CSV file into a [`Dataset`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DatasetOptions {
    /// The label column; `None` reads rows without labels.
    pub label: Option<String>,
    /// The column that orders the rows in time. It is an input only if `features` lists it.
    pub time: Option<String>,
    /// The text columns.
    pub text: Vec<String>,
    /// Further input columns.
    pub features: FeatureSelection,
    /// Known kinds of columns, for example from the fields of a flow. The other kinds are inferred.
    pub kinds: BTreeMap<String, ColumnKind>,
}

/// Rows with their columns and, if known, labels.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Dataset {
    /// The columns, in the order of a row's cells.
    pub columns: Vec<ModelColumn>,
    /// The rows.
    pub rows: Vec<ModelRow>,
    /// The distinct labels, sorted.
    pub label_names: Vec<String>,
    /// The label of each row as an index into `label_names`; empty if no labels were read.
    pub labels: Vec<u32>,
    /// The line of each row in the source file; empty without a file.
    pub lines: Vec<u32>,
    /// The time of each row, of which only the order matters; empty without a time column.
    pub times: Vec<f64>,
    /// SHA-256 of the source file, hex.
    pub sha256: Option<String>,
    /// Doubtful choices of the reader, as sentences without a full stop.
    pub notes: Vec<String>,
}

/// Maximum number of distinct labels.
pub const LABELS_MAX: usize = 8_192;

impl Dataset {
    /// Does what [`Self::from_table`] does, with CSV in memory.
    ///
    /// # Errors
    /// Those of [`Self::from_table`].
    pub fn from_csv(bytes: &[u8], options: &DatasetOptions) -> Result<Self, Faults> {
        Ok(Self::from_table(&reader::parse(bytes)?, options)?.of_file(bytes))
    }

    fn of_file(self, bytes: &[u8]) -> Self {
        Self { sha256: Some(hex::encode(Sha256::digest(bytes))), ..self }
    }

    /// Reads a table. Unless the options list the columns, ids and times are left out.
    ///
    /// Column kinds that are not in `options` are inferred. Columns named as text are text. A
    /// column is a number if its cells are numbers, empty, or a common word for "no value". Up to 5
    /// % of other cells are allowed; they count as absent and add a note. Digits that are codes (a
    /// leading 0, or a column name such as `mcc`) are a category. Any other column is a category.
    /// The exception is a file without named text columns: there a column is text if its cells look
    /// like sentences (three words on average, mostly distinct).
    ///
    /// # Errors
    /// Every fault (up to 100), each with its line and column.
    pub fn from_table(table: &CsvText, options: &DatasetOptions) -> Result<Self, Faults> {
        let cells = Cells::new(table)?;
        let (mut faults, mut notes) = (Faults::new(), Vec::new());
        let label =
            options.label.as_ref().and_then(|name| cells.column(name, "label", &mut faults));
        let time = options.time.as_ref().and_then(|name| cells.column(name, "time", &mut faults));
        let texts: Vec<usize> = options
            .text
            .iter()
            .filter_map(|name| cells.column(name, "text", &mut faults))
            .collect();
        let others: Vec<usize> = match &options.features {
            FeatureSelection::None if !options.text.is_empty() => Vec::new(),
            FeatureSelection::None | FeatureSelection::All => {
                let mut is_input = |column: &usize| {
                    let name = &cells.names[*column];
                    // In a file of only names and labels, the names are the task.
                    let role = guess_role(name, table.cells(*column))
                        .filter(|role| *role != ColumnRole::Person || cells.names.len() > 3);
                    notes.extend(role.map(|role| {
                        format!(
                            "column `{name}` is {role}, and is left out: --features can name it"
                        )
                    }));
                    role.is_none()
                };
                let is_free = |column: &usize| {
                    ![time, label].contains(&Some(*column)) && !texts.contains(column)
                };
                (0..cells.names.len()).filter(is_free).filter(&mut is_input).collect()
            }
            FeatureSelection::Columns(names) => {
                names.iter().filter_map(|name| cells.column(name, "feature", &mut faults)).collect()
            }
        };
        let mut chosen = texts.clone();
        for column in others {
            if !chosen.contains(&column) && Some(column) != label {
                chosen.push(column);
            }
        }
        if label.is_some_and(|label| chosen.contains(&label)) {
            let detail = "the label column cannot be one of the inputs";
            faults.push(Fault::new(Code::TrainingData, "label", detail));
        }
        if chosen.is_empty() && faults.is_empty() {
            let detail = "no input columns: name texts, features, or both";
            faults.push(Fault::new(Code::TrainingData, "", detail));
        }
        if !faults.is_empty() {
            return Err(faults);
        }
        let mut columns = Vec::with_capacity(chosen.len());
        for column in chosen {
            let name = cells.names[column].clone();
            let kind = match options.kinds.get(&name) {
                _ if texts.contains(&column) => ColumnKind::Text,
                Some(ColumnKind::Number) => {
                    // If too many cells are not numbers, each of them becomes a fault below.
                    if let Ok(note) = kinds::check_numbers(&cells, column) {
                        notes.extend(note);
                    }
                    ColumnKind::Number
                }
                Some(kind) => *kind,
                None => {
                    let inferred = kinds::infer(&cells, column, texts.is_empty());
                    notes.extend(inferred.note);
                    inferred.kind
                }
            };
            columns.push((column, ModelColumn { name, kind }));
        }
        let lenient_columns: Vec<usize> = columns
            .iter()
            .filter(|(_, model_column)| model_column.kind == ColumnKind::Number)
            .filter(|(column, _)| kinds::check_numbers(&cells, *column).is_ok())
            .map(|(column, _)| *column)
            .collect();
        let mut dataset = Self::assemble(&cells, &columns, label, &lenient_columns, true)?;
        notes.extend(spellings::unify(&mut dataset));
        if let Some(label) = label {
            notes.extend(describe_labels(&cells, label, &columns, &dataset.label_names));
        }
        if let Some(time) = time {
            dataset.times = times::read(&cells, time)?;
        }
        dataset.notes = notes;
        Ok(dataset)
    }

    /// Does what [`Self::table_for_model`] does, with CSV in memory.
    ///
    /// # Errors
    /// Those of [`Self::table_for_model`].
    pub fn for_model(
        bytes: &[u8],
        manifest: &ModelManifest,
        label: Option<&str>,
    ) -> Result<Self, Faults> {
        Ok(Self::table_for_model(&reader::parse(bytes)?, manifest, label)?.of_file(bytes))
    }

    /// Reads the columns of a model from a table, with the kinds in the model's manifest. Every
    /// column of the model must exist. Other columns are ignored.
    ///
    /// # Errors
    /// Every fault (up to 100), each with its row and column.
    pub fn table_for_model(
        table: &CsvText,
        manifest: &ModelManifest,
        label: Option<&str>,
    ) -> Result<Self, Faults> {
        let cells = Cells::new(table)?;
        let mut faults = Faults::new();
        let label = label.and_then(|name| cells.column(name, "label", &mut faults));
        let columns: Vec<(usize, ModelColumn)> = manifest
            .columns
            .iter()
            .filter_map(|column| {
                let at = cells.column(&column.name, "input", &mut faults)?;
                Some((at, column.clone()))
            })
            .collect();
        if !faults.is_empty() {
            return Err(faults);
        }
        // Another library may have learnt a category with its spaces.
        let trims = manifest.training_data_sha256.is_some();
        let mut dataset = Self::assemble(&cells, &columns, label, &[], trims)?;
        spellings::match_labels(&mut dataset, &manifest.labels);
        Ok(dataset)
    }

    /// Builds the data set from the given columns. Cells that are not numbers are absent in
    /// `lenient_columns`, and faults in others.
    fn assemble(
        cells: &Cells<'_>,
        columns: &[(usize, ModelColumn)],
        label: Option<usize>,
        lenient_columns: &[usize],
        trims: bool,
    ) -> Result<Self, Faults> {
        let mut faults = Faults::new();
        let mut rows = Vec::with_capacity(cells.records.len());
        for (index, record) in cells.records.iter().enumerate() {
            let mut row = ModelRow::with_capacity(columns.len());
            for (column, model_column) in columns {
                let text = record.get(*column).unwrap_or_default();
                let (spelling, kind) = (&cells.spellings[*column], model_column.kind);
                let is_trimmed = kind == ColumnKind::Category && (trims || text.trim().is_empty());
                let text = if is_trimmed { text.trim() } else { text };
                if lenient_columns.contains(column)
                    && !kinds::is_number(text, spelling)
                    && parse_bool(text).is_none()
                {
                    row.push(ModelValue::Missing);
                    continue;
                }
                match spelling.value(text, kind) {
                    Ok(cell) => row.push(cell),
                    Err(detail) => {
                        // Every cell of a large file may have a fault.
                        if faults.len() < reader::FAULTS_MAX {
                            faults.push(fault_at(cells, index, *column, &detail));
                        }
                        row.push(ModelValue::Missing);
                    }
                }
            }
            rows.push(row);
        }
        let (label_names, labels) = match label {
            Some(column) => labels(cells, column, &mut faults),
            None => (Vec::new(), Vec::new()),
        };
        faults.truncate(reader::FAULTS_MAX);
        if !faults.is_empty() {
            return Err(faults);
        }
        let columns = columns.iter().map(|(_, column)| column.clone()).collect();
        let lines = cells.cells(0).map(|(line, _)| line).collect();
        Ok(Self { columns, rows, label_names, labels, lines, ..Self::default() })
    }

    /// Returns the line of a row in the source file, or the line that it would have below a header.
    pub fn line(&self, row: usize) -> u32 {
        self.lines.get(row).copied().unwrap_or(row as u32 + 2)
    }

    /// Returns the rows for which `keep` is true, with the same columns and label names.
    #[must_use]
    pub fn filter(&self, mut keep: impl FnMut(usize, &ModelRow) -> bool) -> Self {
        let rows = (0..self.rows.len()).filter(|index| keep(*index, &self.rows[*index]));
        self.subset(&rows.collect::<Vec<_>>())
    }

    /// Returns the rows at some positions, with the same columns and label names. Positions out of
    /// range are ignored.
    #[must_use]
    pub fn subset(&self, rows: &[usize]) -> Self {
        let mut part = Self {
            columns: self.columns.clone(),
            label_names: self.label_names.clone(),
            sha256: self.sha256.clone(),
            ..Self::default()
        };
        for &index in rows {
            part.rows.extend(self.rows.get(index).cloned());
            part.labels.extend(self.labels.get(index));
            part.lines.extend(self.lines.get(index));
            part.times.extend(self.times.get(index));
        }
        part
    }
}

/// Reads the text of a cell as a value of a column.
///
/// # Errors
/// A sentence, if the column holds numbers and the text is none.
pub fn read_cell(text: &str, kind: ColumnKind) -> Result<ModelValue, String> {
    let is_blank = kind == ColumnKind::Category && text.trim().is_empty();
    Spelling::default().value(if is_blank { "" } else { text }, kind)
}

fn labels(cells: &Cells<'_>, column: usize, faults: &mut Faults) -> (Vec<String>, Vec<u32>) {
    let mut names = BTreeMap::<&str, u32>::new();
    for (index, record) in cells.records.iter().enumerate() {
        let label = record.get(column).unwrap_or_default().trim();
        if label.is_empty() && faults.len() < reader::FAULTS_MAX {
            let detail = "the label is empty: fill it in, or remove the row";
            faults.push(fault_at(cells, index, column, detail));
        }
        names.entry(label).or_default();
    }
    if names.len() > LABELS_MAX {
        let detail = format!(
            "column `{}` has {} distinct labels, at most {LABELS_MAX} are possible",
            cells.names[column],
            names.len()
        );
        faults.push(Fault::new(Code::TrainingData, "label", detail));
    }
    for (position, index) in names.values_mut().enumerate() {
        *index = position as u32;
    }
    let of_record = |record: CsvRow<'_>| {
        names.get(record.get(column).unwrap_or_default().trim()).copied().unwrap_or_default()
    };
    let labels = cells.records.iter().map(of_record).collect();
    (names.keys().map(|&name| name.to_owned()).collect(), labels)
}

/// Returns notes about labels that differ only in case or spaces, and about inputs that repeat the label.
fn describe_labels(
    cells: &Cells<'_>,
    label: usize,
    inputs: &[(usize, ModelColumn)],
    names: &[String],
) -> Vec<String> {
    let mut notes = Vec::new();
    let mut spellings = BTreeMap::<String, &str>::new();
    for name in names {
        let plain = name.to_lowercase().split_whitespace().collect();
        if let Some(other) = spellings.insert(plain, name.as_str()) {
            notes.push(format!(
                "the labels `{other}` and `{name}` differ only in case or spaces and count as \
                 two: write them alike"
            ));
        }
    }
    if let Some((line, cell)) = cells.cells(label).find(|(_, cell)| cell.trim() != *cell) {
        notes.push(format!(
            "spaces around labels are ignored: {} in line {line} counts as {}",
            reader::quote_excerpt(cell),
            reader::quote_excerpt(cell.trim())
        ));
    }
    let repeats_label = |column: usize| {
        cells.records.iter().all(|record| {
            let text = record.get(column).unwrap_or_default().trim();
            text == record.get(label).unwrap_or_default().trim()
        })
    };
    for (column, input) in inputs {
        if repeats_label(*column) {
            notes.push(format!(
                "column `{}` repeats the label, which new records do not have. Leave it out with \
                 --features",
                input.name
            ));
        }
    }
    notes
}
