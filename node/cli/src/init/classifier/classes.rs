//! The classes in a column that people have typed, or that a data frame has saved.

use std::collections::BTreeMap;

use verdict_config::cell::{SpellingEvidence, is_missing, without_point_zero};

/// What people write in a row whose class they have not chosen yet.
const PLACEHOLDERS: [&str; 7] = ["tbd", "tbc", "todo", "to do", "n.a.", "??", "???"];

/// Returns the class that each distinct cell means. A cell that means "no class" has no entry.
///
/// Cells that differ only in case or spaces get their most frequent spelling, and `54.0` is `54`.
pub(super) fn name_classes<'c>(cells: impl Iterator<Item = &'c str>) -> BTreeMap<String, String> {
    let mut rows_by_cell: BTreeMap<&str, usize> = BTreeMap::new();
    for cell in cells.filter(|cell| !is_placeholder(cell)) {
        *rows_by_cell.entry(cell).or_default() += 1;
    }

    let mut evidence = SpellingEvidence::default();
    rows_by_cell.keys().for_each(|cell| evidence.add(cell));

    // Beside `gambling`, the word `none` is a class. Beside codes it is Python's missing value.
    let has_words =
        rows_by_cell.keys().any(|cell| !is_missing(cell) && cell.starts_with(char::is_alphabetic));
    rows_by_cell.retain(|cell, _| {
        evidence.key(cell).is_some() || (has_words && cell.eq_ignore_ascii_case("none"))
    });

    let mut spellings: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    let shorten = |cell: &'c str| {
        if evidence.has_float_keys() { without_point_zero(cell) } else { cell }
    };
    for &cell in rows_by_cell.keys() {
        let plain: String = shorten(cell).to_lowercase().split_whitespace().collect();
        spellings.entry(plain).or_default().push(cell);
    }

    let mut classes = BTreeMap::new();
    for mut alike in spellings.into_values() {
        alike.sort_by_key(|cell| std::cmp::Reverse(rows_by_cell[*cell]));
        let class = shorten(alike[0]);
        classes.extend(alike.iter().map(|cell| ((*cell).to_owned(), class.to_owned())));
    }
    classes
}

fn is_placeholder(cell: &str) -> bool {
    PLACEHOLDERS.iter().any(|word| cell.eq_ignore_ascii_case(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes and returns cells that are separated by commas.
    fn rename(cells: &str) -> String {
        let classes = name_classes(cells.split(','));
        let names: Vec<&str> =
            cells.split(',').map(|cell| classes.get(cell).map_or("", String::as_str)).collect();
        names.join(",")
    }

    #[test]
    fn a_class_has_one_spelling() {
        assert_eq!(rename("retail,Retail,RETAIL,Retail"), "Retail,Retail,Retail,Retail");
        assert_eq!(rename("realestate,Real Estate"), "Real Estate,Real Estate");
        assert_eq!(rename("54.0,54,08,31-33"), "54,54,08,31-33");
        assert_eq!(rename("1.0,1.1"), "1.0,1.1");
    }

    #[test]
    fn a_placeholder_is_no_class() {
        assert_eq!(rename("Retail,N/A,TBD,NA,?,,Other"), "Retail,,,,,,Other");
        assert_eq!(rename("54,None,nan"), "54,,");
        assert_eq!(rename("gambling,none"), "gambling,none");
        assert_eq!(rename("EU,NA,TBD"), "EU,NA,");
    }
}
