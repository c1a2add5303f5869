//! Inference of column kinds: number, category or text.
//!
//! A wrong guess that users do not see causes silent errors. Every doubtful guess therefore adds a
//! note: digits that are codes, and cells that differ from the rest of their column.

use std::collections::BTreeSet;

use verdict_config::cell::{Spelling, is_missing, name_words};
use verdict_config::model::ColumnKind;

use super::reader::{Cells, quote_excerpt};

/// Maximum share of cells in a number column that are not numbers.
const UNREADABLE_SHARE_MAX: f64 = 0.05;
/// Maximum number of unreadable cells in a note.
const EXAMPLES_MAX: usize = 5;
/// Minimum number of cells for a note about categories that hardly repeat.
const UNIQUE_NOTE_CELLS_MIN: usize = 50;
/// Words in a column's name which indicate that its digits are codes. Codes identify things; their
/// order and distance have no meaning.
const CODE_WORDS: [&str; 28] = [
    "mcc",
    "bin",
    "bins",
    "iin",
    "zip",
    "zipcode",
    "postcode",
    "postalcode",
    "postal",
    "plz",
    "cep",
    "pincode",
    "code",
    "codes",
    "id",
    "ids",
    "sic",
    "naics",
    "nace",
    "isic",
    "hs",
    "iso",
    "bic",
    "swift",
    "fips",
    "area",
    "terminal",
    "branch",
];

/// Inferred kind of a column, with an optional note.
pub struct InferredKind {
    /// The kind.
    pub kind: ColumnKind,
    /// Information about the choice for the user.
    pub note: Option<String>,
}

/// Infers the kind of a column from its cells and its name.
pub fn infer(cells: &Cells<'_>, column: usize, may_be_text: bool) -> InferredKind {
    let numbers = NumberCounts::count(cells, column);
    let name = cells.names.get(column).map_or("", String::as_str);
    if numbers.are_most() {
        if let Some(reason) = numbers.code_reason(name) {
            let note = format!(
                "column `{name}` is read as a category, not as a number: {reason}. If it is an \
                 amount, rename it, or train for a flow whose field is a number"
            );
            return InferredKind { kind: ColumnKind::Category, note: Some(note) };
        }
        let note = (numbers.unreadable > 0).then(|| {
            format!(
                "column `{name}` is read as numbers; {} and counted as absent",
                numbers.unreadable_text()
            )
        });
        return InferredKind { kind: ColumnKind::Number, note };
    }
    let words: usize = cells.cells(column).map(|(_, cell)| cell.split_whitespace().count()).sum();
    let distinct: BTreeSet<&str> = cells.cells(column).map(|(_, cell)| cell).collect();
    let trimmed: BTreeSet<&str> = distinct.iter().map(|cell| cell.trim()).collect();
    if cells.spellings[column].are_ranges(trimmed.into_iter()) && code_word(name).is_none() {
        let note = format!("column `{name}` is read as numbers: each range counts as its middle");
        return InferredKind { kind: ColumnKind::Number, note: Some(note) };
    }
    let rows = cells.records.len();
    let sentences = words >= 3 * rows && distinct.len() * 2 > rows && rows >= 20;
    let kind = if may_be_text && sentences { ColumnKind::Text } else { ColumnKind::Category };
    // Text is read as a whole, so digits in it need no note.
    let is_category = kind == ColumnKind::Category;
    let is_mostly = |cells: usize| numbers.given > 0 && cells * 2 >= numbers.given;
    let readable = numbers.given - numbers.unreadable;
    let hardly_repeats =
        numbers.given >= UNIQUE_NOTE_CELLS_MIN && distinct.len() * 10 >= numbers.given * 9;
    let note = if is_mostly(readable) {
        Some(format!(
            "column `{name}` is read as a category, not as a number: {}. If it should be a number, \
             write the cells like 1234.5",
            numbers.unreadable_text()
        ))
    } else if is_category && hardly_repeats {
        Some(format!(
            "column `{name}` has another value in nearly every row, as an id has: it says nothing \
             about new records. Leave it out with --features"
        ))
    } else {
        None
    };
    InferredKind { kind, note }
}

/// Checks a column that is declared as a number and returns a note about unreadable cells. Returns
/// an error if too many cells are not numbers.
pub fn check_numbers(cells: &Cells<'_>, column: usize) -> Result<Option<String>, ()> {
    let numbers = NumberCounts::count(cells, column);
    if numbers.given > 0 && !numbers.are_most() {
        return Err(());
    }
    let name = cells.names.get(column).map_or("", String::as_str);
    Ok((numbers.unreadable > 0)
        .then(|| format!("column `{name}`: {} and counted as absent", numbers.unreadable_text())))
}

/// Returns whether a cell is written as a number, finite or not, or is empty. Bools are not
/// numbers: a column of them is a category unless it is declared as a number.
/// A number with two readings counts, so that its column reports it.
pub fn is_number(cell: &str, spelling: &Spelling) -> bool {
    is_missing(cell) || !matches!(spelling.plain_number(cell), Ok(None))
}

fn code_word(name: &str) -> Option<String> {
    name_words(name).into_iter().find(|word| CODE_WORDS.contains(&word.as_str()))
}

/// Counts of the cells of a column, by their form as numbers.
struct NumberCounts {
    /// Number of cells that are neither empty nor a word for "no value".
    given: usize,
    /// Number of these cells that are not numbers.
    unreadable: usize,
    /// The first unreadable cells, with their lines.
    examples: Vec<String>,
    /// A cell of digits that begins with 0.
    leading_zero: Option<String>,
    /// Whether every number consists only of digits.
    are_digits: bool,
}

impl NumberCounts {
    fn count(cells: &Cells<'_>, column: usize) -> Self {
        let mut numbers = Self {
            given: 0,
            unreadable: 0,
            examples: Vec::new(),
            leading_zero: None,
            are_digits: true,
        };
        for (line, cell) in cells.cells(column) {
            let cell = cell.trim();
            if is_missing(cell) {
                continue;
            }
            numbers.given += 1;
            if !is_number(cell, &cells.spellings[column]) {
                numbers.unreadable += 1;
                if numbers.examples.len() < EXAMPLES_MAX {
                    numbers.examples.push(format!("line {line} {}", quote_excerpt(cell)));
                }
                continue;
            }
            let are_digits = cell.bytes().all(|byte| byte.is_ascii_digit());
            numbers.are_digits &= are_digits;
            if are_digits && cell.len() > 1 && cell.starts_with('0') {
                numbers.leading_zero.get_or_insert_with(|| cell.to_owned());
            }
        }
        numbers
    }

    fn are_most(&self) -> bool {
        let share = self.unreadable as f64 / self.given.max(1) as f64;
        self.given > 0 && share <= UNREADABLE_SHARE_MAX
    }

    /// Returns the reason why the digits of a column are codes.
    fn code_reason(&self, name: &str) -> Option<String> {
        if !self.are_digits {
            return None;
        }
        if let Some(cell) = &self.leading_zero {
            return Some(format!("{} begins with 0", quote_excerpt(cell)));
        }
        Some(format!("its name has the word `{}`", code_word(name)?))
    }

    fn unreadable_text(&self) -> String {
        let more = self.unreadable - self.examples.len();
        let rest = if more > 0 { format!(" and {more} more") } else { String::new() };
        let (noun, verb) = if self.unreadable == 1 {
            ("cell", "is no number")
        } else {
            ("cells", "are no numbers")
        };
        format!(
            "{} of {} {noun} {verb} ({}{rest})",
            self.unreadable,
            self.given,
            self.examples.join(", ")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(name: &str, cells: &[&str], kind: ColumnKind, note: Option<&str>) {
        let text = format!(
            "{name},other\n{}",
            cells.iter().map(|c| format!("{c},x\n")).collect::<String>()
        );
        let table = super::super::reader::parse(text.as_bytes()).unwrap();
        let read = Cells::new(&table).unwrap();
        let found = infer(&read, 0, false);
        assert_eq!(found.kind, kind, "{name}: {:?}", found.note);
        let note_text = found.note.as_deref().unwrap_or_default();
        assert_eq!(found.note.is_some(), note.is_some(), "{name}: {note_text}");
        assert!(note_text.contains(note.unwrap_or_default()), "{note_text}");
    }

    #[test]
    fn codes_are_categories_and_amounts_are_numbers() {
        use ColumnKind::{Category, Number};
        check("mcc", &["5411", "7995"], Category, Some("`mcc`"));
        check("merchantPostCode", &["1010", "7995"], Category, Some("code"));
        check("card_bin", &["411111", "555555"], Category, Some("`bin`"));
        check("branch_nr", &["0042", "17"], Category, Some("begins with 0"));
        check("mcc", &["5411.5", "7995"], Number, None);
        check("amount", &["5411", "7995"], Number, None);
        check("share", &["0.5", "0"], Number, None);
        check("binary_size", &["1", "2"], Number, None);
        check("width", &["1", "2"], Number, None);
    }

    #[test]
    fn a_few_bad_cells_leave_a_column_of_numbers() {
        let mut cells = vec!["1.5"; 40];
        cells[7] = "n/k";
        check("amount", &cells, ColumnKind::Number, Some("line 9 `n/k`"));
        cells[8..20].fill("much");
        check("amount", &cells, ColumnKind::Category, Some("13 of 40 cells"));
        check("colour", &["red", "blue", "7"], ColumnKind::Category, None);
    }

    #[test]
    fn numbers_in_another_notation_are_numbers() {
        for cells in [
            ["\"1,5\"", "\"2,25\""],
            ["\"1,234.50\"", "12"],
            ["1'000", "\"-3,5\""],
            ["12 %", "7%"],
            ["€ 5", "$3.20"],
        ] {
            check("amount", &cells, ColumnKind::Number, None);
        }
        check(
            "score",
            &["735-739", "640-644", "810-814", "NA"],
            ColumnKind::Number,
            Some("middle"),
        );
        check("address", &["10.0.0.1", "10.0.0.2"], ColumnKind::Category, None);
        check("day", &["2026-01-31", "2026-02-01"], ColumnKind::Category, None);
        check("phone", &["030 1234", "030 5678"], ColumnKind::Category, None);
    }

    #[test]
    fn a_category_that_hardly_repeats_gets_a_note() {
        let ids: Vec<String> = (0..60).map(|number| format!("A{number}")).collect();
        let mut cells: Vec<&str> = ids.iter().map(String::as_str).collect();
        check("applicant", &cells, ColumnKind::Category, Some("another value in nearly every row"));
        cells[10..].fill("A1");
        check("applicant", &cells, ColumnKind::Category, None);
    }
}
