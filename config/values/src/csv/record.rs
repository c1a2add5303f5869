//! One record of a CSV text, with the positions of its cells.

/// One cell: its bytes in the record's text and its position in the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Cell {
    pub start: usize,
    pub end: usize,
    pub line: u32,
    pub column: u32,
    pub is_quoted: bool,
}

/// The cells of one row or of the header. A record reuses its memory for the next row.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CsvRecord {
    pub(super) text: String,
    pub(super) cells: Vec<Cell>,
}

impl CsvRecord {
    /// Adds a cell with its line and column.
    pub fn push(&mut self, text: &str, (line, column): (u32, u32)) {
        let start = self.text.len();
        self.text.push_str(text);
        self.cells.push(Cell { start, end: self.text.len(), line, column, is_quoted: false });
    }

    /// Keeps the first cells.
    pub fn truncate(&mut self, cells: usize) {
        self.cells.truncate(cells);
    }

    /// Returns the text of a cell.
    #[must_use]
    pub fn get(&self, index: usize) -> Option<&str> {
        self.cells.get(index).map(|cell| self.text_of(cell))
    }

    /// Returns the texts of the cells.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.cells.iter().map(|cell| self.text_of(cell))
    }

    /// Returns the number of cells.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.cells.len()
    }

    /// Returns whether the record has no cells.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.cells.is_empty()
    }

    /// Returns the line on which the record begins, from 1.
    #[must_use]
    pub fn line(&self) -> u32 {
        self.position(0).0
    }

    /// Returns the line and column (in characters) at which a cell begins, both from 1.
    #[must_use]
    pub fn position(&self, index: usize) -> (u32, u32) {
        self.cells.get(index).map_or((1, 1), |cell| (cell.line, cell.column))
    }

    /// Returns whether a cell is quoted.
    #[must_use]
    pub fn is_quoted(&self, index: usize) -> bool {
        self.cells.get(index).is_some_and(|cell| cell.is_quoted)
    }

    /// Returns whether no cell is quoted and all cells contain only spaces.
    #[must_use]
    pub fn is_blank(&self) -> bool {
        self.cells.iter().all(|cell| !cell.is_quoted)
            && self.iter().all(|cell| cell.trim().is_empty())
    }

    /// Returns the index of the cell with this text; in a header, the column of a name.
    #[must_use]
    pub fn find_column(&self, text: &str) -> Option<usize> {
        self.iter().position(|cell| cell == text)
    }

    /// Trims the spaces around the text of each cell.
    pub(super) fn trim(&mut self) {
        for cell in &mut self.cells {
            let text = self.text.get(cell.start..cell.end).unwrap_or_default();
            let behind = text.trim_start();
            cell.start += text.len() - behind.len();
            cell.end = cell.start + behind.trim_end().len();
        }
    }

    fn text_of(&self, cell: &Cell) -> &str {
        self.text.get(cell.start..cell.end).unwrap_or_default()
    }
}
