//! The choice of a table's texts and of its unit.
//!
//! The model reads only free text. Another column, such as a finer code, often reveals the class.

use std::collections::HashSet;

use verdict_config::cell::{ColumnRole, guess_role, is_missing, name_words, without_point_zero};
use verdict_config::csv::CsvText;
use verdict_history_files::description::Description;
use verdict_history_files::guess;
use verdict_tables::{TableReader, field_name, field_names};

use crate::Failure;

/// The rows that show the form of a column.
const SAMPLE_ROWS: usize = 2_000;
/// An encoder reads at most so many columns.
const TEXTS_MAX: usize = 4;
/// In a table with times, a label with fewer values is the status of a payment.
const DATED_CLASSES_MIN: usize = 6;
/// Texts about people and places say nothing about a class, and must not get into a table.
const PERSONAL_WORDS: [&str; 10] = [
    "address", "street", "city", "owner", "director", "contact", "person", "reviewer", "phone",
    "iban",
];
/// The name of the unit's field, unless the table has a column for it.
const UNIT_FIELD: &str = "id";
/// The words in the name of a column that identifies a business or customer.
const UNIT_WORDS: [&str; 16] = [
    "merchant", "mid", "business", "company", "firm", "customer", "client", "seller", "vendor",
    "supplier", "shop", "store", "id", "number", "no", "ref",
];

/// A column of the table, and the name that it has in the catalogue.
#[derive(Clone)]
pub(super) struct Column {
    pub position: usize,
    pub name: String,
    pub field: String,
}

pub(super) struct Columns {
    /// The longest text is the first.
    pub texts: Vec<Column>,
    pub label: Column,
    pub unit: Option<Column>,
    /// Experiments and erasures need a unit, so the flow has one even if the table has none.
    pub unit_field: String,
}

/// Returns whether a table has texts with classes, and is no history of decisions.
pub(super) fn has_texts(reader: &mut TableReader, label: &str) -> Result<bool, Failure> {
    let mut description = Description::default();
    guess::add_columns(&mut description, reader, None).map_err(|fault| vec![fault])?;

    let mut sample = reader.empty_table();
    let step = reader.rows() as usize / SAMPLE_ROWS + 1;
    for row in std::iter::from_fn(|| reader.read()).step_by(step) {
        sample.rows.push(&row.map_err(|fault| vec![fault])?.cells);
    }

    let columns = list_columns(&sample);
    let label = find(&columns, label)?;
    let is_time = |column: &Column| role(&sample, column) == Some(ColumnRole::Time);
    let has_times = !description.decisions.time.is_empty() || columns.iter().any(is_time);

    // The reason of a dispute has many values too, but most payments have none.
    let classes = values(&sample, &label);
    let [_, positives] = reader.evidence(&label.name).labels;
    let has_classes = positives == 0
        && classes.len() * 2 > sample.rows.len()
        && count_distinct(&classes) >= DATED_CLASSES_MIN;

    Ok((has_classes || !has_times) && !guess_texts(&sample, &columns, &label).is_empty())
}

impl Columns {
    /// Finds the named columns, and guesses those that have no name.
    pub fn choose(
        table: &CsvText,
        label: &str,
        texts: &[String],
        unit: Option<&str>,
    ) -> Result<Self, Failure> {
        let all = list_columns(table);
        let mut label = find(&all, label)?;
        // The label is no field, so it can keep a name that rules reserve.
        if field_name(&label.name) == label.name {
            label.field.clone_from(&label.name);
        }

        let named = texts.iter().map(|name| find(&all, name));
        let mut texts = named.collect::<Result<Vec<_>, _>>()?;
        if texts.is_empty() {
            texts = guess_texts(table, &all, &label);
        }
        texts.retain(|text| text.position != label.position);
        let length = |text: &Column| values(table, text).concat().len();
        texts.sort_by_cached_key(|text| (std::cmp::Reverse(length(text)), text.position));
        texts.dedup_by_key(|text| text.position);
        if texts.is_empty() {
            return Err(Failure::new("no column has free text: name one with --text"));
        }

        let is_text = |column: &Column| texts.iter().any(|text| text.position == column.position);
        let is_free = |column: &&Column| !is_text(column) && column.position != label.position;
        let free: Vec<&Column> = all.iter().filter(is_free).collect();
        let unit = match unit {
            Some(name) => Some(find(&all, name)?),
            None => guess_unit(table, &free),
        };
        let unit_field = unit.as_ref().map_or(UNIT_FIELD, |unit| unit.field.as_str()).to_owned();

        let unit = unit.filter(|unit| is_free(&unit));
        Ok(Self { texts, label, unit, unit_field })
    }

    /// Returns the columns of an example, in the order of its cells.
    pub fn kept(&self) -> impl Iterator<Item = &Column> {
        self.texts.iter().chain([&self.label]).chain(&self.unit)
    }

    pub fn header(&self) -> Vec<String> {
        self.kept().map(|column| column.field.clone()).collect()
    }

    pub fn describe(&self) -> String {
        let texts: Vec<&str> = self.texts.iter().map(|text| text.name.as_str()).collect();
        format!(
            "The model learns `{}` from `{}`; --text names other columns. Requests identify a \
             business or customer by `{}`; --unit names another column.",
            self.label.name,
            texts.join("` and `"),
            self.unit_field
        )
    }
}

fn list_columns(table: &CsvText) -> Vec<Column> {
    let names: Vec<&str> = table.header.iter().collect();
    let named = names.iter().zip(field_names(&names)).enumerate();
    named
        .map(|(position, (name, field))| Column { position, name: (*name).to_owned(), field })
        .collect()
}

fn find(columns: &[Column], name: &str) -> Result<Column, Failure> {
    columns.iter().find(|column| column.name == name).cloned().ok_or_else(|| {
        let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
        Failure::new(format!("the table has no column `{name}`: name one of {}", names.join(", ")))
    })
}

fn role(table: &CsvText, column: &Column) -> Option<ColumnRole> {
    guess_role(&column.name, table.cells(column.position))
}

/// Returns a sample of a column's cells from the whole table, which may be sorted by class.
fn values<'t>(table: &'t CsvText, column: &Column) -> Vec<&'t str> {
    let cells = table.cells(column.position).step_by(table.rows.len() / (SAMPLE_ROWS + 1) + 1);
    cells.map(str::trim).filter(|cell| !is_missing(cell)).collect()
}

fn count_distinct(values: &[&str]) -> usize {
    values.iter().collect::<HashSet<_>>().len()
}

/// Returns the column that identifies a business. A name says more than the form of the cells.
fn guess_unit(table: &CsvText, columns: &[&Column]) -> Option<Column> {
    let find = |fits: fn(&CsvText, &Column) -> bool| {
        columns.iter().copied().find(|column| fits(table, column)).cloned()
    };
    find(is_named_as_unit)
        .or_else(|| find(|table, column| role(table, column) == Some(ColumnRole::Id)))
        .or_else(|| find(has_ascending_numbers))
}

/// Returns whether a column is `id`, or has a name such as `merchant` and codes that hardly repeat.
fn is_named_as_unit(table: &CsvText, column: &Column) -> bool {
    if column.field == UNIT_FIELD {
        return true;
    }

    let cells = values(table, column);
    let is_code = |cell: &&str| cell.bytes().any(|byte| byte.is_ascii_digit()) && !is_phrase(cell);
    field_name(&column.name).split('_').all(|word| UNIT_WORDS.contains(&word))
        && cells.iter().all(is_code)
        && count_distinct(&cells) * 10 > cells.len() * 9
}

/// Returns whether each row has a larger whole number than the row before. An amount or a phone
/// number can be unique too, but an export is rarely in its order.
fn has_ascending_numbers(table: &CsvText, column: &Column) -> bool {
    let parse = |cell: &str| without_point_zero(cell.trim()).parse::<u64>().ok();
    let numbers: Option<Vec<u64>> = table.cells(column.position).map(parse).collect();
    let is_ascending = numbers.is_some_and(|numbers| numbers.is_sorted_by(|one, next| one < next));
    is_ascending && !is_personal(column) && role(table, column).is_none()
}

fn is_personal(column: &Column) -> bool {
    name_words(&column.name).iter().any(|word| PERSONAL_WORDS.contains(&word.as_str()))
}

/// Returns whether a cell has several words, or is in a script that needs no spaces.
fn is_phrase(cell: &str) -> bool {
    let words = cell.split_whitespace().filter(|word| word.contains(char::is_alphabetic));
    let is_ideograph = |letter: char| letter.is_alphabetic() && letter.len_utf8() > 2;
    words.count() > 1 || cell.contains(is_ideograph)
}

/// Returns the columns with free text. The title of a code repeats far more often than such a text.
fn guess_texts(table: &CsvText, columns: &[Column], label: &Column) -> Vec<Column> {
    let mut candidates = Vec::new();
    for column in columns.iter().filter(|column| column.position != label.position) {
        let cells = values(table, column);
        let phrases = cells.iter().filter(|cell| is_phrase(cell)).count();

        if phrases * 2 > cells.len() && !is_personal(column) && role(table, column).is_none() {
            candidates.push((count_distinct(&cells), column));
        }
    }

    let most = candidates.iter().map(|(distinct, _)| *distinct).max().unwrap_or(0);
    candidates.retain(|(distinct, _)| distinct * 2 > most);
    candidates.sort_by_key(|(distinct, _)| std::cmp::Reverse(*distinct));
    candidates.into_iter().take(TEXTS_MAX).map(|(_, column)| column.clone()).collect()
}

#[cfg(test)]
mod tests {
    use verdict_tables::ReadOptions;

    use super::*;

    fn open(header: &str, row: impl Fn(usize) -> String) -> TableReader {
        let lines: Vec<String> =
            std::iter::once(header.to_owned()).chain((0..60).map(row)).collect();
        let text = lines.join("\n");
        TableReader::from_stream(text.as_bytes(), "t.csv", &ReadOptions::default(), &mut |_, _| {})
            .unwrap()
    }

    #[test]
    fn only_free_text_is_learnt() {
        let header = "firm_id,name,What it does,Street address,code,title,label";
        let table = open(header, |row| {
            let class = row % 3;
            format!(
                "f{row},Firm A{row},sells the goods of kind {row},Long Road {row},{class}1,Trade T{class},{class}"
            )
        })
        .read_all(100)
        .unwrap();

        let columns = Columns::choose(&table, "label", &[], None).unwrap();
        assert_eq!(columns.header(), ["what_it_does", "name", "label", "firm_id"]);

        let named = Columns::choose(&table, "label", &["name".to_owned()], Some("code")).unwrap();
        assert_eq!(named.header(), ["name", "label", "code"]);
        assert!(Columns::choose(&table, "sector", &[], None).is_err());
    }

    #[test]
    fn a_column_of_unique_numbers_is_the_unit() {
        let find_unit = |name: &str, number: fn(usize) -> usize| {
            let row = |row: usize| format!("{},sells the goods {row},c{}", number(row), row % 3);
            let table = open(&format!("{name},text,class"), row).read_all(100).unwrap();
            Columns::choose(&table, "class", &[], None).unwrap().unit_field
        };
        let ascending: fn(usize) -> usize = |row| 10_000 + 7 * row;
        let shuffled: fn(usize) -> usize = |row| 10_000 + 37 * row % 61;

        assert_eq!(find_unit("merchant", shuffled), "merchant");
        assert_eq!(find_unit("Merchant", shuffled), "Merchant");
        assert_eq!(find_unit("crn", ascending), "crn");
        assert_eq!(find_unit("revenue", shuffled), "id");
        assert_eq!(find_unit("phone", ascending), "id");
        assert_eq!(find_unit("store", |row| row % 5), "id");
    }

    #[test]
    fn a_dated_table_needs_a_class_in_most_rows() {
        let check = |labelled_of_five: usize| {
            let row = |row: usize| {
                let is_labelled = row % 5 < labelled_of_five;
                let class = if is_labelled { format!("c{}", row % 7) } else { String::new() };
                format!("2026-01-02T10:00:00Z,sells the goods {row},{class}")
            };
            has_texts(&mut open("time,text,class", row), "class").unwrap()
        };
        assert!(check(4));
        assert!(!check(1));
    }

    #[test]
    fn payments_with_a_text_stay_a_history() {
        let check = |header: &str, classes: usize| {
            let row = |row: usize| {
                let first = if header.starts_with("time") { "2026-01-02T10:00:00Z" } else { "x" };
                format!("{first},sells the goods {row},c{}", row % classes)
            };
            has_texts(&mut open(header, row), "class").unwrap()
        };
        assert!(check("kind,text,class", 2));
        assert!(!check("time,text,class", 2));
        assert!(check("time,text,class", 10));

        let mut numbers = open("amount,class", |row| format!("{row},{}", row % 2));
        assert!(!has_texts(&mut numbers, "class").unwrap());
    }
}
