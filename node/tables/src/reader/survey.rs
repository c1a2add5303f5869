//! The first pass over a table: its columns, their spellings, and the lines that are no rows.

use std::collections::HashMap;
use std::fs::File;
use std::io::Seek;
use std::sync::Arc;

use serde_json::Value as Json;
use verdict_values::cell::{DecimalMark, Spelling, SpellingEvidence};
use verdict_values::csv::{CsvFault, CsvRecord, quote_excerpt};
use verdict_values::fault::FAULTS_MAX;

use super::ReadOptions;
use crate::Progress;
use crate::rows::{Row, Rows, beyond_limit, options};

/// Words with which a row of totals begins.
const TOTALS: [&str; 8] =
    ["total", "totals", "grand total", "sum", "summe", "gesamt", "totaal", "totale"];
/// Maximum number of lines of remarks below a table.
const REMARK_LINES_MAX: u32 = 20;
/// Number of rows between two reports of the progress.
const PROGRESS_ROWS: u64 = 4_096;

#[derive(Default)]
pub struct Survey {
    pub header: CsvRecord,
    pub spellings: Vec<Spelling>,
    pub evidence: Vec<SpellingEvidence>,
    pub rows: u64,
    /// The first line that is not read: totals, remarks, or the padding of a spreadsheet.
    pub end_line: u32,
    pub notes: Vec<String>,
}

/// What the pass collects beside the survey.
#[derive(Default)]
struct Pass {
    names: Vec<String>,
    positions: HashMap<String, usize>,
    /// Number of columns up to the last one with a value.
    used: usize,
    first: Row,
    last: Row,
    blank_rows: u64,
    /// The first line of the blank rows at the end, and their number.
    padding: (u32, u64),
    /// Lines of one cell that stand apart below the last row: the first line, the number of faults
    /// before it, and their number.
    remarks: Option<(u32, usize, u32)>,
}

impl Survey {
    pub fn new(
        file: &Arc<File>,
        is_json: bool,
        given: &ReadOptions,
        notes: Vec<String>,
        progress: Progress<'_>,
    ) -> Result<Self, Vec<CsvFault>> {
        let mut rows = Rows::new(file, is_json).map_err(|fault| vec![fault])?;
        let mut survey = Self { notes, end_line: u32::MAX, ..Self::default() };
        let (mut pass, mut row, mut faults) = (Pass::default(), Row::default(), Vec::new());
        if let Rows::Csv(csv) = &rows {
            survey.evidence.resize(csv.header().len(), SpellingEvidence::default());
        }
        let bytes = file.metadata().map_or(0, |metadata| metadata.len());
        while faults.len() < FAULTS_MAX {
            let read = rows.read(&mut row);
            let is_remark = read.as_ref().is_err_and(|fault| !fault.is_final)
                && row.cells.len() == 1
                && row.line > pass.last.line.saturating_add(1);
            if is_remark && survey.rows > 0 {
                pass.remarks.get_or_insert((row.line, faults.len(), 0)).2 += 1;
            } else if read.is_err() || (read == Ok(true) && !row.is_blank()) {
                pass.remarks = None;
            }
            match read
                .and_then(|more| if more { survey.add(&mut pass, &mut row) } else { Ok(false) })
            {
                Ok(false) => break,
                Ok(true) if survey.rows % PROGRESS_ROWS == 1 => {
                    progress((&**file).stream_position().unwrap_or(0), bytes)
                }
                Ok(true) => {}
                Err(fault) if fault.is_final => {
                    faults.push(fault);
                    break;
                }
                Err(_) if given.passes_faults => pass.padding.1 = 0,
                Err(fault) => faults.push(fault),
            }
        }
        if let Some((line, faults_before, lines)) = pass.remarks
            && faults.len() < FAULTS_MAX
            && lines <= REMARK_LINES_MAX
        {
            faults.truncate(faults_before);
            survey.end_line = line;
            survey.notes.push(format!("the lines from {line} on are remarks, and are ignored"));
        }
        if !faults.is_empty() {
            return Err(faults);
        }
        let Rows::Csv(csv) = &rows else {
            pass.names.iter().for_each(|name| survey.header.push(name, (1, 1)));
            survey.settle_spellings(&given.spelling, None);
            return Ok(survey);
        };
        if csv.layout().has_title {
            let line = csv.header().line();
            survey.notes.push(format!(
                "line {line} is read as the header, and the lines above it as a title"
            ));
        }
        survey.name_columns(csv.header(), &pass).map_err(|fault| vec![fault])?;
        survey.settle_spellings(&given.spelling, Some(csv.layout().separator));
        survey.find_end(&pass, file, given).map_err(|fault| vec![fault])?;
        Ok(survey)
    }

    fn add(&mut self, pass: &mut Pass, row: &mut Row) -> Result<bool, CsvFault> {
        if row.is_blank() {
            pass.blank_rows += 1;
            pass.padding = if pass.padding.1 == 0 {
                (row.line, 1)
            } else {
                (pass.padding.0, pass.padding.1 + 1)
            };
            return Ok(true);
        }
        self.rows += 1;
        pass.padding.1 = 0;
        for (name, value) in row.typed.iter().flatten() {
            if !pass.positions.contains_key(name) {
                if pass.names.len() == options().columns_max {
                    let message =
                        format!("a table has at most {} columns: remove some", pass.names.len());
                    return Err(beyond_limit(row.line, message));
                }
                pass.positions.insert(name.clone(), pass.names.len());
                pass.names.push(name.clone());
                self.evidence.push(SpellingEvidence::default());
            }
            let evidence = &mut self.evidence[pass.positions[name]];
            match value {
                Json::String(text) => evidence.add(text),
                // A number of JSON has a decimal point, whatever the strings beside it have.
                Json::Number(number) if number.as_f64().is_some_and(|it| it.fract() != 0.0) => {
                    evidence.add("0.5")
                }
                Json::Number(_) | Json::Bool(_) => evidence.add(&value.to_string()),
                _ => {}
            }
        }
        for (column, (cell, evidence)) in row.cells.iter().zip(&mut self.evidence).enumerate() {
            evidence.add(cell);
            if column >= pass.used && !cell.trim().is_empty() {
                pass.used = column + 1;
            }
        }
        if self.rows == 1 {
            pass.first = row.clone();
        }
        std::mem::swap(&mut pass.last, row);
        Ok(true)
    }

    /// Names the index of a data frame, and drops the empty columns after a last separator.
    fn name_columns(&mut self, header: &CsvRecord, pass: &Pass) -> Result<(), CsvFault> {
        let names: Vec<&str> = header.iter().collect();
        let named = names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
        for (column, name) in names.iter().enumerate().take(named.max(pass.used)) {
            let (line, character) = header.position(column);
            let free = ["index", "row_index"].into_iter().find(|name| !names.contains(name));
            let name = match (name.is_empty(), free) {
                (false, _) => name,
                (true, Some(free)) if column == 0 => {
                    self.notes
                        .push(format!("the first column has no name, and is read as `{free}`"));
                    free
                }
                (true, _) => {
                    let message =
                        format!("column {} has no name: name it, or remove it", column + 1);
                    return Err(CsvFault {
                        line,
                        column: character,
                        message,
                        is_final: true,
                        is_limit: false,
                    });
                }
            };
            self.header.push(name, (line, character));
        }
        // A data frame without names has 0, 1 and so on.
        let is_number = |text: &str| text.trim().parse::<f64>().is_ok_and(f64::is_finite);
        let mut pairs = names.iter().zip(pass.first.cells.iter());
        let is_counted = names.windows(2).any(|pair| pair == ["0", "1"]);
        if let Some((name, _)) =
            pairs.find(|(name, cell)| !is_counted && is_number(name) && is_number(cell))
        {
            self.notes.push(format!(
                "the header has the name {}: if its line is a row, add a line with the names of the columns",
                quote_excerpt(name)
            ));
        }
        Ok(())
    }

    fn settle_spellings(&mut self, given: &Spelling, separator: Option<u8>) {
        // One program wrote all columns. But between commas, `"1,5"` may as well be a list.
        let marks = self.evidence.iter().filter_map(SpellingEvidence::decimal);
        let has_commas = separator.is_none_or(|separator| separator == b',');
        let decimal = only(marks).filter(|mark| !has_commas || *mark == DecimalMark::Point);
        let date_order = only(self.evidence.iter().filter_map(SpellingEvidence::date_order));
        for (name, evidence) in self.header.iter().zip(&self.evidence) {
            if let [Some(one), Some(other)] = evidence.currencies {
                self.notes.push(format!(
                    "column `{name}` has amounts in {one} and in {other}, which are not converted"
                ));
            }
            // Between commas, a single stray cell can turn `7.500` into thousands.
            if has_commas
                && given.decimal.is_none()
                && evidence.decimal() == Some(DecimalMark::Comma)
            {
                self.notes.push(format!("numbers in column `{name}` are read with a decimal comma: --decimal sets another mark"));
            }
            let is_typed = separator.is_none() && evidence.decimal().is_some();
            let given_decimal = given.decimal.filter(|_| !is_typed);
            self.spellings.push(Spelling {
                decimal: given_decimal
                    .or(evidence.decimal())
                    .or(decimal.filter(|_| !evidence.is_mixed())),
                is_point_doubtful: !has_commas,
                has_durations: evidence.has_durations,
                date_order: given
                    .date_order
                    .or(evidence.date_order())
                    .or(date_order.filter(|_| !evidence.is_mixed())),
                zone: given.zone.clone(),
                steps: given.steps,
                has_compact_times: evidence.has_compact_times(),
            });
        }
    }

    /// Ends the table before a row of totals, or before the blank rows of a spreadsheet.
    fn find_end(
        &mut self,
        pass: &Pass,
        file: &Arc<File>,
        given: &ReadOptions,
    ) -> Result<(), CsvFault> {
        let (line, padding) = pass.padding;
        let ignored =
            if given.keeps_blank_rows { padding * u64::from(padding > 1) } else { pass.blank_rows };
        if ignored > 0 {
            self.notes.push(format!("{ignored} rows without any value are ignored"));
        }
        if padding > 1 {
            self.end_line = self.end_line.min(line);
        }
        let Row { cells, line, .. } = &pass.last;
        let first = cells.iter().map(str::trim).find(|cell| !cell.is_empty()).unwrap_or_default();
        if self.rows < 3 || !TOTALS.contains(&first.trim_end_matches(':').to_lowercase().as_str()) {
            return Ok(());
        }
        if self.has_sum(&pass.last, file)? {
            (self.end_line, self.rows) = (*line, self.rows - 1);
            self.notes.push(format!("line {line} holds totals, and is ignored"));
        } else {
            let first = quote_excerpt(first);
            self.notes.push(format!(
                "line {line} begins with {first} but has no column's sum, and is read as a row"
            ));
        }
        Ok(())
    }

    /// Returns whether a cell of the last row is the sum of the cells above it.
    fn has_sum(&self, last: &Row, file: &Arc<File>) -> Result<bool, CsvFault> {
        let numbers = |row: &Row| -> Vec<f64> {
            let cells = row.cells.iter().zip(&self.spellings);
            cells
                .map(|(cell, spelling)| spelling.number(cell).ok().flatten().unwrap_or(0.0))
                .collect()
        };
        let (totals, mut sums) = (numbers(last), vec![0.0; self.spellings.len()]);
        let (mut rows, mut row) = (Rows::new(file, false)?, Row::default());
        loop {
            match rows.read(&mut row) {
                Ok(true) if row.line < last.line => {
                    sums.iter_mut().zip(numbers(&row)).for_each(|(sum, it)| *sum += it)
                }
                Ok(_) => break,
                Err(_) => {}
            }
        }
        Ok(totals
            .iter()
            .zip(sums)
            .any(|(total, sum)| *total != 0.0 && (total - sum).abs() <= total.abs() * 1e-3))
    }
}

/// Returns the value, if all are the same.
fn only<T: PartialEq>(mut values: impl Iterator<Item = T>) -> Option<T> {
    let first = values.next()?;
    values.all(|other| other == first).then_some(first)
}
