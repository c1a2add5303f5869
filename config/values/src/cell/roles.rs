//! Recognition of columns that identify or date a row. They differ between any two files, and say
//! nothing about new rows.

use std::collections::HashSet;

use super::is_missing;
use super::times::is_date;

/// Number of cells that are examined.
const SAMPLE_CELLS: usize = 10_000;
/// Minimum number of cells that show an id.
const ID_CELLS_MIN: usize = 20;
const ID_WORDS: [&str; 10] =
    ["id", "uuid", "guid", "index", "idx", "key", "row", "no", "nr", "unnamed"];
const TIME_WORDS: [&str; 7] = ["time", "timestamp", "ts", "at", "date", "epoch", "created"];

/// The meaning of a column that describes no property of its rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColumnRole {
    /// Another value in every row.
    Id,
    /// A date or a time.
    Time,
    /// Names of people, written as `Curie, Marie`.
    Person,
}

impl std::fmt::Display for ColumnRole {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(match self {
            Self::Id => "an id",
            Self::Time => "a time",
            Self::Person => "a person's name",
        })
    }
}

/// Returns the role of a column, from its name and its first cells.
pub fn guess_role<'a>(name: &str, cells: impl Iterator<Item = &'a str>) -> Option<ColumnRole> {
    let given = cells.map(str::trim).filter(|cell| !is_missing(cell));
    let cells: Vec<&str> = given.take(SAMPLE_CELLS).collect();
    let most = |holds: &dyn Fn(&str) -> bool| {
        let exceptions = cells.iter().filter(|cell| !holds(cell)).take(cells.len() / 20 + 1);
        !cells.is_empty() && exceptions.count() <= cells.len() / 20
    };
    let words = name_words(name);
    let is_named = |names: &[&str]| words.iter().any(|word| names.contains(&word.as_str()));
    let is_epoch = |cell: &str| {
        matches!(cell.len(), 10 | 13) && cell.starts_with('1') && cell.parse::<u64>().is_ok()
    };
    if most(&is_date) || (is_named(&TIME_WORDS) && most(&is_epoch)) {
        return Some(ColumnRole::Time);
    }
    let distinct = cells.iter().collect::<HashSet<_>>().len();
    let hardly_repeats = distinct >= ID_CELLS_MIN && distinct * 10 >= cells.len() * 9;
    if hardly_repeats && is_named(&["name"]) && most(&|cell| cell.contains(", ")) {
        return Some(ColumnRole::Person);
    }
    if cells.len() < ID_CELLS_MIN || distinct < cells.len() {
        return None;
    }
    // A price index and an amount can differ in every row, too.
    let is_code = |cell: &str| {
        cell.trim_end_matches(".0").chars().all(|it| it.is_alphanumeric() || "-_".contains(it))
    };
    let is_mixed = |cell: &str| {
        cell.len() >= 8 && cell.contains(char::is_alphabetic) && cell.parse::<f64>().is_err()
    };
    let is_running = || {
        let steps = cells
            .windows(2)
            .map(|pair| pair[1].parse::<i128>().ok()?.checked_sub(pair[0].parse().ok()?));
        steps.into_iter().all(|step| step == Some(1))
    };
    let is_id = is_named(&ID_WORDS) || most(&is_mixed) || (is_named(&["number"]) && is_running());
    (most(&is_code) && is_id).then_some(ColumnRole::Id)
}

/// Splits a column's name into words in lower case: `merchantPostCode2` gives `merchant`, `post`,
/// `code` and `postcode`.
#[must_use]
pub fn name_words(name: &str) -> Vec<String> {
    let mut words = split_name(name);
    let joined: Vec<String> = words.windows(2).map(|pair| pair.concat()).collect();
    words.extend(joined);
    words
}

/// Returns the single words of a name in lower case.
#[must_use]
pub fn split_name(name: &str) -> Vec<String> {
    let mut words: Vec<String> = Vec::new();
    let mut after_lower = false;
    for character in name.chars() {
        if !character.is_alphabetic() {
            words.push(String::new());
            after_lower = false;
            continue;
        }
        if words.is_empty() || (character.is_uppercase() && after_lower) {
            words.push(String::new());
        }
        after_lower = character.is_lowercase();
        if let Some(word) = words.last_mut() {
            word.extend(character.to_lowercase());
        }
    }
    words.retain(|word| !word.is_empty());
    words
}
