//! The cells of a table, and faults at their positions.

use verdict_config::cell::Spelling;
use verdict_config::csv::{CsvFault, CsvOptions, CsvRows, CsvText, read_csv};
use verdict_config::{Code, Fault, Faults};

/// Maximum number of reported faults.
pub const FAULTS_MAX: usize = 100;
/// Maximum number of rows of a data set.
pub const ROWS_MAX: u64 = 5_000_000;

/// A table's header and records.
pub struct Cells<'a> {
    /// The header.
    pub names: Vec<String>,
    /// The rows, all as long as the header.
    pub records: &'a CsvRows,
    /// The spelling of each column.
    pub spellings: Vec<Spelling>,
}

/// Parses CSV in memory.
pub fn parse(bytes: &[u8]) -> Result<CsvText, Faults> {
    let options = CsvOptions { rows_max: ROWS_MAX, skip_blank_rows: true, ..CsvOptions::default() };
    let placed = |fault: CsvFault| Fault { file: None, ..fault.into_fault(Code::TrainingData, "") };
    read_csv(bytes, &options).map_err(|faults| faults.into_iter().map(placed).collect())
}

/// Creates a fault for a cell, with the cell's line and column in the file.
pub fn fault_at(cells: &Cells<'_>, row: usize, column: usize, detail: &str) -> Fault {
    let name = cells.names.get(column).map_or("", String::as_str);
    let mut fault = Fault::new(Code::TrainingData, "", format!("column `{name}`: {detail}"));
    if let Some(record) = cells.records.get(row) {
        let (line, character) = record.position(column);
        fault.line = Some(line);
        fault.column = Some(character);
    }
    fault
}

impl<'a> Cells<'a> {
    /// Takes a table that has rows.
    pub fn new(table: &'a CsvText) -> Result<Self, Faults> {
        if table.rows.is_empty() {
            let message = "the file has a header but no rows: add at least one row";
            return Err(vec![Fault::new(Code::TrainingData, "", message)]);
        }
        Ok(Self {
            names: table.header.iter().map(str::to_owned).collect(),
            records: &table.rows,
            spellings: (0..table.header.len()).map(|column| table.spelling(column)).collect(),
        })
    }

    /// Returns the position of a column, or adds a fault that lists the existing columns.
    pub fn column(&self, name: &str, role: &str, faults: &mut Faults) -> Option<usize> {
        // LightGBM writes the spaces of a name as underscores.
        let mut spaced =
            (0..self.names.len()).filter(|at| self.names[*at].replace(' ', "_") == name);
        let only = || spaced.next().filter(|_| spaced.next().is_none());
        let found = self.names.iter().position(|candidate| candidate == name).or_else(only);
        if found.is_none() {
            let names = || self.names.iter().map(String::as_str);
            let known: Vec<&str> = names().take(100).collect();
            let near = verdict_config::name_suggestions::suggest_name(name, names());
            let near = near.map(|near| format!(" (did you mean `{near}`?)")).unwrap_or_default();
            let detail =
                format!("no {role} column `{name}`{near}; the file has {}", known.join(", "));
            faults.push(Fault::new(Code::TrainingData, role, detail));
        }
        found
    }

    /// Returns the cells of a column with their lines.
    pub fn cells(&self, column: usize) -> impl Iterator<Item = (u32, &str)> {
        self.records
            .iter()
            .map(move |record| (record.position(column).0, record.get(column).unwrap_or_default()))
    }
}

/// Returns the start of a cell in backticks.
pub fn quote_excerpt(text: &str) -> String {
    let plain = |character: char| if character.is_control() { ' ' } else { character };
    let start: String = text.chars().take(40).map(plain).collect();
    format!("`{start}`")
}
