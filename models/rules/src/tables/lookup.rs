//! Look-up tables: a key column, and columns of text that the key selects.

use std::collections::HashMap;

use verdict_config::definition::TableDefinition;
use verdict_config::{Code, EvaluationVersion, Fault, Faults};

use crate::folding::fold_key;

/// A table keyed by one of its columns. Keys and cells are trimmed, and case counts.
#[derive(Debug, Clone, Default)]
pub struct LookupTable {
    columns: HashMap<Box<str>, u32>,
    rows: HashMap<Box<str>, u32>,
    /// The rows whose key changes by [`fold_key`], by the result. `None` if keys must be exact.
    folded_rows: Option<HashMap<Box<str>, u32>>,
    cells: Vec<Box<str>>,
}

impl LookupTable {
    /// Builds a table keyed by its first column.
    ///
    /// # Errors
    /// As for [`Self::build_keyed`], and a table without columns.
    pub fn build(table: &TableDefinition) -> Result<Self, Faults> {
        match table.columns.first() {
            Some(key) => Self::build_keyed(table, key),
            None => Err(vec![Fault::new(
                Code::TableInvalid,
                "columns",
                "the table has no column: write a header line with the key column first",
            )]),
        }
    }

    /// Builds a table keyed by the column `key`.
    ///
    /// # Errors
    /// Every fault: no such column, a duplicate column name, a row of another width, an empty or
    /// duplicate key.
    pub fn build_keyed(table: &TableDefinition, key: &str) -> Result<Self, Faults> {
        let mut faults = Faults::new();
        let mut columns = HashMap::new();
        for (index, name) in (0u32..).zip(&table.columns) {
            if columns.insert(Box::from(name.trim()), index).is_some() {
                let message = format!("the column {name:?} occurs twice: rename one");
                faults.push(Fault::new(Code::TableInvalid, format!("columns[{name}]"), message));
            }
        }
        let Some(key_index) = columns.get(key.trim()).copied() else {
            let known = table.columns.join(", ");
            let message = format!("there is no column {key:?}; the columns are {known}");
            faults.push(Fault::new(Code::TableInvalid, "columns", message));
            return Err(faults);
        };
        let mut rows: HashMap<Box<str>, u32> = HashMap::with_capacity(table.rows.len());
        let mut cells = Vec::with_capacity(table.rows.len() * table.columns.len());
        for (index, row) in (0u32..).zip(&table.rows) {
            if row.len() != table.columns.len() {
                let message = format!("{} cells for {} columns", row.len(), table.columns.len());
                faults.push(Fault::new(Code::TableInvalid, format!("rows[{index}]"), message));
                continue;
            }
            let place = || format!("rows[{index}].columns[{key}]");
            let text = row[key_index as usize].trim();
            if text.is_empty() {
                let message = "the key is empty: write one or remove the row";
                faults.push(Fault::new(Code::TableInvalid, place(), message));
            } else if let Some(first) = rows.get(text) {
                let message = format!(
                    "the key {text:?} occurs in row {} too: remove one of the rows",
                    first + 1
                );
                faults.push(Fault::new(Code::TableInvalid, place(), message));
            } else {
                rows.insert(text.into(), index);
            }
            cells.extend(row.iter().map(|cell| Box::from(cell.trim())));
        }
        if faults.is_empty() {
            Ok(Self { columns, rows, folded_rows: None, cells })
        } else {
            Err(faults)
        }
    }

    /// Returns the table for a version of evaluation. From version 3 on, a key without an exact
    /// match finds a row that differs only in white space, invisible characters or the encoding of
    /// accents. Exact matches go first, so a table with two such spellings stays valid.
    #[must_use]
    pub fn evaluated_by(mut self, version: EvaluationVersion) -> Self {
        self.folded_rows = (version >= EvaluationVersion::V3).then(|| {
            let mut folded_rows = HashMap::<Box<str>, u32>::new();
            for (key, row) in &self.rows {
                let folded = fold_key(key);
                if *folded != **key && !folded.is_empty() {
                    let first = folded_rows.entry(folded.into()).or_insert(*row);
                    *first = (*first).min(*row);
                }
            }
            folded_rows
        });
        self
    }

    fn find_row(&self, key: &str) -> Option<u32> {
        let row = self.rows.get(key.trim()).or_else(|| {
            let folded_rows = self.folded_rows.as_ref()?;
            let folded = fold_key(key);
            self.rows.get(&*folded).or_else(|| folded_rows.get(&*folded))
        });
        row.copied()
    }

    /// Returns the position of a column.
    #[must_use]
    pub fn column(&self, name: &str) -> Option<u32> {
        self.columns.get(name).copied()
    }

    /// Returns the cell in a column of the row with a key, or `None` if there is no such row or
    /// column or the cell is empty.
    #[must_use]
    pub fn get(&self, column: &str, key: &str) -> Option<&str> {
        self.get_at(self.column(column)?, key)
    }

    /// Returns a cell like [`Self::get`], by the column's position.
    #[must_use]
    pub fn get_at(&self, column: u32, key: &str) -> Option<&str> {
        let width = self.columns.len();
        if column as usize >= width {
            return None;
        }
        let row = self.find_row(key)? as usize;
        let cell = self.cells.get(row * width + column as usize)?;
        (!cell.is_empty()).then_some(cell.as_ref())
    }

    /// Returns the number of rows.
    #[must_use]
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    /// Checks whether there are no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(text: &str) -> TableDefinition {
        let mut lines = text.lines().map(|line| line.split('|').map(str::to_owned).collect());
        TableDefinition {
            columns: lines.next().unwrap_or_default(),
            rows: lines.collect(),
            ..TableDefinition::default()
        }
    }

    #[test]
    fn cells_are_read_by_key() {
        let codes =
            LookupTable::build(&table("naics|mcc|sic\n72|5812|5812\n 44 |5311|\n")).unwrap();
        let check = |column: &str, key: &str, expected: Option<&str>| {
            assert_eq!(codes.get(column, key), expected, "{column} of {key}");
        };
        check("mcc", "72", Some("5812"));
        check("mcc", " 44", Some("5311"));
        check("sic", "44", None);
        check("naics", "44", Some("44"));
        check("mcc", "99", None);
        check("mce", "72", None);
        assert_eq!(codes.get_at(7, "72"), None);
        assert_eq!(codes.len(), 2);
        let by_mcc = LookupTable::build_keyed(&table("naics|mcc\n72|5812"), "mcc").unwrap();
        assert_eq!(by_mcc.get("naics", "5812"), Some("72"));
    }

    #[test]
    fn keys_that_look_the_same_match_from_version_3_on() {
        let get = |rows: &str, key: &str, version| {
            let built = LookupTable::build(&table(&format!("name|risk\n{rows}"))).unwrap();
            built.evaluated_by(version).get("risk", key).map(str::to_owned)
        };
        let plain = "Caf\u{e9} Bleu";
        for odd in [
            "Caf\u{e9}\u{a0}Bleu",
            "Caf\u{e9} \tBleu",
            "Caf\u{e9}\u{200b} Bleu",
            "Cafe\u{301} Bleu",
        ] {
            for (cell, key) in [(plain, odd), (odd, plain)] {
                let row = format!("{cell}|high");
                assert_eq!(
                    get(&row, key, EvaluationVersion::V3).as_deref(),
                    Some("high"),
                    "{odd:?}"
                );
                assert_eq!(get(&row, key, EvaluationVersion::V2), None, "{odd:?}");
            }
            let both = format!("{plain}|high\n{odd}|low");
            assert_eq!(get(&both, odd, EvaluationVersion::V3).as_deref(), Some("low"), "{odd:?}");
        }
        for (row, other) in [("A B|x", "a b"), ("A B|x", "AB"), ("\u{200b}|x", "")] {
            assert_eq!(get(row, other, EvaluationVersion::V3), None, "{other:?}");
        }
    }

    #[test]
    fn every_fault_is_reported() {
        let check = |text: &str, expected: &[&str]| {
            let faults = LookupTable::build(&table(text)).unwrap_err();
            let paths: Vec<_> = faults.iter().map(|fault| fault.path.as_str()).collect();
            assert_eq!(paths, expected, "{text}");
        };
        check("a|b\n1|2\n1|3\n|4\n5", &["rows[1].columns[a]", "rows[2].columns[a]", "rows[3]"]);
        check("a|a\n1|2", &["columns[a]"]);
        check("", &["columns"]);
        assert!(LookupTable::build_keyed(&table("a\n1"), "z").is_err());
    }
}
