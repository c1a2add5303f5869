//! All rows of a CSV text in one string and one list of cells. A row that owns its memory would
//! need about 250 bytes in addition to its text.

use super::record::CsvRecord;

/// The end of a cell in the common text, and its position in the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Cell {
    end: usize,
    line: u32,
    column: u32,
}

/// Rows with the same number of cells.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CsvRows {
    text: String,
    cells: Vec<Cell>,
    quoted: Vec<u64>,
    width: usize,
}

impl CsvRows {
    /// Adds a row. The first row sets the number of cells. A row of another length is ignored.
    pub fn push(&mut self, record: &CsvRecord) {
        if self.cells.is_empty() {
            self.width = record.len();
        }
        if record.len() != self.width {
            return;
        }
        for (index, text) in record.iter().enumerate() {
            if record.is_quoted(index) {
                let (word, bit) = bit_position(self.cells.len());
                self.quoted.resize(word + 1, 0);
                self.quoted[word] |= bit;
            }
            self.text.push_str(text);
            let (line, column) = record.position(index);
            self.cells.push(Cell { end: self.text.len(), line, column });
        }
    }

    /// Returns the number of rows.
    #[must_use]
    pub fn len(&self) -> usize {
        self.cells.len().checked_div(self.width).unwrap_or_default()
    }

    /// Returns whether there are no rows.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.cells.is_empty()
    }

    /// Returns a row by its position.
    #[must_use]
    pub fn get(&self, index: usize) -> Option<CsvRow<'_>> {
        (index < self.len()).then(|| CsvRow { rows: self, first: index * self.width })
    }

    /// Returns the rows in their order.
    pub fn iter(&self) -> impl Iterator<Item = CsvRow<'_>> {
        (0..self.len()).map(|index| CsvRow { rows: self, first: index * self.width })
    }
}

const fn bit_position(cell: usize) -> (usize, u64) {
    (cell / 64, 1 << (cell % 64))
}

/// A row of [`CsvRows`].
#[derive(Debug, Clone, Copy)]
pub struct CsvRow<'r> {
    rows: &'r CsvRows,
    first: usize,
}

impl<'r> CsvRow<'r> {
    /// Returns the text of a cell.
    #[must_use]
    pub fn get(self, index: usize) -> Option<&'r str> {
        let cell = self.cell(index)?;
        let before = (self.first + index).checked_sub(1);
        let start =
            before.and_then(|before| self.rows.cells.get(before)).map_or(0, |cell| cell.end);
        self.rows.text.get(start..cell.end)
    }

    /// Returns the texts of the cells.
    pub fn iter(self) -> impl Iterator<Item = &'r str> {
        (0..self.rows.width).map(move |index| self.get(index).unwrap_or_default())
    }

    /// Returns the line and column (in characters) at which a cell begins, both from 1.
    #[must_use]
    pub fn position(self, index: usize) -> (u32, u32) {
        self.cell(index).map_or((1, 1), |cell| (cell.line, cell.column))
    }

    /// Returns whether a cell is quoted.
    #[must_use]
    pub fn is_quoted(self, index: usize) -> bool {
        let (word, bit) = bit_position(self.first + index);
        self.cell(index).is_some() && self.rows.quoted.get(word).is_some_and(|word| word & bit != 0)
    }

    fn cell(self, index: usize) -> Option<&'r Cell> {
        if index < self.rows.width { self.rows.cells.get(self.first + index) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::csv::{CsvOptions, read_csv};

    #[test]
    fn a_row_takes_little_more_memory_than_its_cells() {
        let text = "a\n".repeat(10_000);
        let rows = read_csv(text.as_bytes(), &CsvOptions::default()).unwrap().rows;
        assert_eq!(rows.len(), 9_999);
        let bytes = rows.text.capacity()
            + rows.cells.capacity() * size_of::<Cell>()
            + rows.quoted.capacity() * size_of::<u64>();
        assert!(bytes < 40 * rows.len(), "{bytes}");
    }
}
