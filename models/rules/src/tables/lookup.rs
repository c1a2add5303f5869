//! Look-up tables: a key column, and columns of text that the key selects.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use verdict_config::definition::TableDefinition;
use verdict_config::{Code, EvaluationVersion, Fault, Faults};

use super::range_keys::{RangeKeys, has_end_columns};
use super::ranges::KeyRange;
use crate::folding::fold_key;

/// A table keyed by its first column. Keys and cells are trimmed, and case counts.
#[derive(Debug, Clone)]
pub struct LookupTable {
    table: Arc<TableDefinition>,
    keys: Arc<Keys>,
    /// Whether a key of digits is a BIN, which also finds the prefixes and ranges around it.
    takes_bins: bool,
}

/// The rows of a table by their keys.
#[derive(Debug, Default)]
struct Keys {
    exact: HashMap<Box<str>, u32>,
    /// The rows whose key changes by [`fold_key`], by the result. `None` if keys must be exact.
    folded: Option<HashMap<Box<str>, u32>>,
    ranges: RangeKeys,
    /// Whether the second column ends each range. An equal first column then says little.
    has_ends: bool,
}

impl LookupTable {
    /// Returns the look-up of a table. All rules of the present evaluation version share one index.
    /// `is_for_bins` says that the names of the table or of the key mention BINs.
    ///
    /// # Errors
    /// Every fault: no column, a duplicate column name, a row of another width, an empty or
    /// duplicate key.
    pub fn build(
        table: &Arc<TableDefinition>,
        version: EvaluationVersion,
        is_for_bins: bool,
    ) -> Result<Self, Faults> {
        let build = || Keys::build(table, version).map(Arc::new);
        let is_current = version == EvaluationVersion::CURRENT;
        let keys = if is_current { table.index(build)? } else { build()? };
        let takes_bins = is_for_bins || keys.ranges.has_bins;
        Ok(Self { table: Arc::clone(table), keys, takes_bins })
    }

    fn find_row(&self, key: &str) -> Option<u32> {
        let ranges = &self.keys.ranges;
        let by_bin = || self.takes_bins.then(|| ranges.find_bin(key)).flatten();
        let by_range = || ranges.find_address(key).or_else(by_bin);
        if self.keys.has_ends {
            by_range().or_else(|| self.keys.find_text(key))
        } else {
            self.keys.find_text(key).or_else(by_range)
        }
    }

    /// Returns the position of a column.
    #[must_use]
    pub fn column(&self, name: &str) -> Option<u32> {
        let mut columns = (0u32..).zip(&self.table.columns);
        columns.find(|(_, column)| column.trim() == name).map(|(position, _)| position)
    }

    /// Returns the cell in a column of the row with a key, or `None` if there is no such row or
    /// column or the cell is empty.
    #[must_use]
    pub fn get_at(&self, column: u32, key: &str) -> Option<&str> {
        let row = self.table.rows.get(self.find_row(key)? as usize)?;
        let cell = row.get(column as usize)?.trim();
        (!cell.is_empty()).then_some(cell)
    }

    /// Returns the first row of a range table that no address or BIN can find, and what to write.
    pub(crate) fn dead_row(&self) -> Option<(u32, &'static str)> {
        let ranges = &self.keys.ranges;
        let address = "the key is no range of IP addresses: write a network such as \
                       `203.0.113.0/24`, or the lower address before the higher one";
        let bin = "the key is no range of BINs: write six or eight digits, and the lower BIN \
                   before the higher one";

        let dead_bin = ranges.dead_bin_row.filter(|_| self.takes_bins).map(|row| (row, bin));
        ranges.dead_address_row.map(|row| (row, address)).or(dead_bin)
    }
}

impl Keys {
    fn build(table: &TableDefinition, version: EvaluationVersion) -> Result<Self, Faults> {
        let Some(key_column) = table.columns.first() else {
            let message = "the table has no column: write a header line with the key column first";
            return Err(vec![Fault::new(Code::TableInvalid, "columns", message)]);
        };
        let mut faults = Faults::new();
        let mut names = HashSet::new();
        for name in table.columns.iter().filter(|name| !names.insert(name.trim())) {
            let message = format!("the column {name:?} occurs twice: rename one");
            faults.push(Fault::new(Code::TableInvalid, format!("columns[{name}]"), message));
        }

        let reads_ranges = version >= EvaluationVersion::V6;
        let has_ends = reads_ranges && has_end_columns(&table.columns);
        let mut keys = Self { has_ends, ..Self::default() };
        for (index, row) in (0u32..).zip(&table.rows) {
            if row.len() != table.columns.len() {
                let message = format!("{} cells for {} columns", row.len(), table.columns.len());
                faults.push(Fault::new(Code::TableInvalid, format!("rows[{index}]"), message));
            } else if let Err(message) = keys.add_text(index, row) {
                let path = format!("rows[{index}].columns[{key_column}]");
                faults.push(Fault::new(Code::TableInvalid, path, message));
            }
        }
        if !faults.is_empty() {
            return Err(faults);
        }

        if version >= EvaluationVersion::V3 {
            keys.folded = Some(fold_keys(&keys.exact));
        }
        if reads_ranges {
            keys.ranges = RangeKeys::build(table);
        }
        Ok(keys)
    }

    /// Adds a row under the text of its key. The row has a cell for each column.
    fn add_text(&mut self, index: u32, row: &[String]) -> Result<(), String> {
        let key = row[0].trim();
        if key.is_empty() {
            return Err("the key is empty: write one or remove the row".to_owned());
        }

        // The index of ranges finds these rows, and a table may have a million of them.
        let has_addresses = self.has_ends && key.contains(['.', ':']);
        if has_addresses && KeyRange::parse_addresses(key, row[1].trim()).is_some() {
            return Ok(());
        }

        let first = *self.exact.entry(key.into()).or_insert(index);
        // Ranges may begin at the same number.
        let may_repeat = self.has_ends && key.bytes().all(|byte| byte.is_ascii_digit());
        if first == index || may_repeat {
            return Ok(());
        }
        Err(format!("the key {key:?} occurs in row {} too: remove one of the rows", first + 1))
    }

    /// Finds a key as text. From version 3 on, a key without an exact match finds a row that differs
    /// only in white space, invisible characters or the encoding of accents. Exact matches go first,
    /// so a table with two such spellings stays valid.
    fn find_text(&self, key: &str) -> Option<u32> {
        let row = self.exact.get(key.trim()).or_else(|| {
            let folded_rows = self.folded.as_ref()?;
            let folded = fold_key(key);
            self.exact.get(&*folded).or_else(|| folded_rows.get(&*folded))
        });
        row.copied()
    }
}

fn fold_keys(exact: &HashMap<Box<str>, u32>) -> HashMap<Box<str>, u32> {
    let mut folded_rows = HashMap::<Box<str>, u32>::new();
    for (key, row) in exact {
        let folded = fold_key(key);
        if *folded != **key && !folded.is_empty() {
            let first = folded_rows.entry(folded.into()).or_insert(*row);
            *first = (*first).min(*row);
        }
    }
    folded_rows
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(text: &str) -> Arc<TableDefinition> {
        let mut lines = text.lines().map(|line| line.split('|').map(str::to_owned).collect());
        Arc::new(TableDefinition {
            columns: lines.next().unwrap_or_default(),
            rows: lines.collect(),
            ..TableDefinition::default()
        })
    }

    fn build(text: &str) -> Result<LookupTable, Faults> {
        LookupTable::build(&table(text), EvaluationVersion::CURRENT, false)
    }

    /// Checks the last cell of the row that each key finds. An empty text stands for no row.
    #[track_caller]
    fn check_rows(built: &LookupTable, expected: &[(&str, &str)]) {
        let column = built.table.columns.len() as u32 - 1;
        for (key, cell) in expected {
            assert_eq!(built.get_at(column, key).unwrap_or_default(), *cell, "{key}");
        }
    }

    #[test]
    fn an_address_in_any_spelling_finds_the_narrowest_range() {
        let networks = "net|x\n10.0.0.0/8|wide\n10.1.0.0/16|narrow\n10.1.2.3|one\n\
                        2001:db8::/32|six\n11.0.0.5 - 11.0.0.9|span\nunknown|text";
        let expected = [
            ("10.255.255.255", "wide"),
            ("::ffff:10.1.0.0", "narrow"),
            ("10.1.2.3:443", "one"),
            ("10.1.2.4", "narrow"),
            ("2001:0DB8:0:0:0:0:0:1", "six"),
            ("11.0.0.9", "span"),
            ("11.0.0.10", ""),
            ("10.0.0.0/8", "wide"),
            ("unknown", "text"),
        ];
        check_rows(&build(networks).unwrap(), &expected);

        let ends = "ip_from|ip_to|x\n16777216|16777471|int\n16777216|16777217|less\n\
                    281470698521088|281470698521343|mapped\nff00::|\
                    ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff|top";
        let expected = [
            ("1.0.0.0", "less"),
            ("1.0.0.255", "int"),
            ("1.0.1.0", ""),
            ("1.0.2.7", "mapped"),
            ("::1.0.0.9", ""),
            ("ffff::1", "top"),
        ];
        check_rows(&build(ends).unwrap(), &expected);
    }

    #[test]
    fn a_bin_finds_the_most_specific_row() {
        let bins = "iin_start|iin_end|x\n400000|400099|range\n400000||six\n40000012||eight\n\
                    50000050|50000199.0|long";
        let expected = [
            ("400000", "six"),
            ("40000011", "six"),
            ("40000012", "eight"),
            ("4000 0012 3456 7890", "eight"),
            ("400099******1234", "range"),
            ("400100", ""),
            ("50000050", "long"),
            ("500000", ""),
            ("500001", "long"),
            ("40000", ""),
        ];
        check_rows(&build(bins).unwrap(), &expected);
        check_rows(&build("p|x\n400000-400099|range").unwrap(), &[("40005012", "range")]);
    }

    #[test]
    fn other_ids_and_earlier_versions_match_only_whole() {
        let ids = table("id|x\n400000|id");
        let of = |version, is_for_bins| LookupTable::build(&ids, version, is_for_bins).unwrap();
        let plain = of(EvaluationVersion::CURRENT, false);
        let for_bins = of(EvaluationVersion::CURRENT, true);

        check_rows(&plain, &[("40000012", "")]);
        check_rows(&for_bins, &[("40000012", "id")]);
        check_rows(&of(EvaluationVersion::V5, true), &[("40000012", "")]);
        assert!(Arc::ptr_eq(&plain.keys, &for_bins.keys));
    }

    #[test]
    fn a_mistyped_range_is_found() {
        let dead_row = |text: &str| build(text).unwrap().dead_row().map(|(row, _)| row);
        assert_eq!(dead_row("net\n10.0.0.0/8\n10.0.0.0/33"), Some(1));
        assert_eq!(dead_row("first|last\n10.0.0.9|10.0.0.1\n10.0.1.0|10.0.1.9"), Some(0));
        assert_eq!(dead_row("bin\n400000\n400099-400050"), Some(1));
        assert_eq!(dead_row("net\n10.0.0.0/8\nunknown"), None);
        assert_eq!(dead_row("naics\n722511\n72"), None);
    }

    #[test]
    fn cells_are_read_by_key() {
        let codes = build("naics|mcc|sic\n72|5812|5812\n 44 |5311|\n").unwrap();
        let check = |column: &str, key: &str, expected: Option<&str>| {
            let cell = codes.column(column).and_then(|column| codes.get_at(column, key));
            assert_eq!(cell, expected, "{column} of {key}");
        };
        check("mcc", "72", Some("5812"));
        check("mcc", " 44", Some("5311"));
        check("sic", "44", None);
        check("naics", "44", Some("44"));
        check("mcc", "99", None);
        check("mce", "72", None);
        assert_eq!(codes.get_at(7, "72"), None);
    }

    #[test]
    fn keys_that_look_the_same_match_from_version_3_on() {
        let get = |rows: &str, key: &str, version| {
            let built = LookupTable::build(&table(&format!("name|risk\n{rows}")), version, false);
            built.unwrap().get_at(1, key).map(str::to_owned)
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
            let faults = build(text).unwrap_err();
            let paths: Vec<_> = faults.iter().map(|fault| fault.path.as_str()).collect();
            assert_eq!(paths, expected, "{text}");
        };
        check("a|b\n1|2\n1|3\n|4\n5", &["rows[1].columns[a]", "rows[2].columns[a]", "rows[3]"]);
        check("a|a\n1|2", &["columns[a]"]);
        check("", &["columns"]);
    }
}
