//! The rows of a table of texts, divided into training and test.

use std::collections::{BTreeMap, BTreeSet};

use sha2::{Digest, Sha256};
use verdict_config::cell::SpellingEvidence;
use verdict_config::csv::{CsvRow, CsvText};
use verdict_config::personal;

use super::classes::name_classes;
use super::columns::Columns;
use crate::Failure;

/// The test takes a tenth of the rows within these bounds, but at most a fifth.
const TEST_ROWS_MIN: usize = 200;
const TEST_ROWS_MAX: usize = 2_000;
/// A smaller class needs all its rows for the training.
const TESTED_CLASS_ROWS_MIN: usize = 10;
/// Every node has the catalogue's tables in memory.
const TABLE_BYTES_MAX: usize = 4 << 20;
/// The rows of each class that the table has even beyond its size.
const CLASS_ROWS_MIN: usize = 5;
/// The fewest rows with the word of the example rule, and its fewest letters.
const WORD_ROWS_MIN: usize = 10;
const WORD_CHARS_MIN: usize = 4;

/// The cells of [`Columns::kept`].
pub(super) type Example = Vec<String>;

/// Both parts are in a random order that depends only on the texts.
pub(super) struct Examples {
    pub training: Vec<Example>,
    pub test: Vec<Example>,
    /// The number of rows without a text or a class.
    pub skipped: usize,
    /// The words such as `TBD` that stand in place of a class.
    pub placeholders: BTreeSet<String>,
    /// The position of the class in an example. The texts come before it.
    class_cell: usize,
}

impl Examples {
    /// Holds rows out. Equal texts get into the same part, because a test on a learnt text proves nothing.
    pub fn split(table: &CsvText, columns: &Columns) -> Result<Self, Failure> {
        let class_cell = columns.texts.len();
        let mut rows: Vec<Example> =
            table.rows.iter().map(|row| read_example(row, columns)).collect();
        let placeholders = unify_classes(&mut rows, class_cell);
        if columns.unit.is_some() {
            unify_ids(&mut rows, class_cell + 1);
        }

        rows.retain(|row| {
            !row[class_cell].is_empty() && row[..class_cell].iter().any(|text| !text.is_empty())
        });
        let skipped = table.rows.len() - rows.len();

        let mut class_rows: BTreeMap<String, usize> = BTreeMap::new();
        for row in &rows {
            *class_rows.entry(row[class_cell].clone()).or_default() += 1;
        }

        rows.sort_by_cached_key(|row| hash_text(row));
        let wanted = (rows.len() / 10).clamp(TEST_ROWS_MIN, TEST_ROWS_MAX).min(rows.len() / 5);
        let boundary = rows.get(wanted).map(|row| hash_text(row)).unwrap_or_default();
        let (test, training): (Vec<Example>, Vec<Example>) = rows.into_iter().partition(|row| {
            hash_text(row) < boundary && class_rows[&row[class_cell]] >= TESTED_CLASS_ROWS_MIN
        });

        if test.is_empty() {
            return Err(Failure::new(format!(
                "no row can be held out for a test: give each class of `{}` at least \
                 {TESTED_CLASS_ROWS_MIN} different texts, or use `verdict train --from-titles`",
                columns.label.name
            )));
        }
        Ok(Self { training, test, skipped, placeholders, class_cell })
    }

    /// Returns the training rows that fit into a table of the catalogue, with every class.
    pub fn sample_training(&self) -> Vec<Example> {
        let mut class_rows: BTreeMap<&str, usize> = BTreeMap::new();
        let mut bytes = 0;
        let mut sample = Vec::new();
        for row in &self.training {
            let count = class_rows.entry(&row[self.class_cell]).or_default();
            *count += 1;
            bytes += row.iter().map(String::len).sum::<usize>();
            if bytes <= TABLE_BYTES_MAX || *count <= CLASS_ROWS_MIN {
                sample.push(row.clone());
            }
        }
        sample
    }

    /// Returns the most frequent word that only one class has in its first text, and that class.
    pub fn find_keyword(&self) -> Option<(String, &str)> {
        let mut classes_by_word: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for row in &self.training {
            let text = row[0].to_lowercase();
            let words: BTreeSet<&str> =
                text.split(|letter: char| !letter.is_alphanumeric()).collect();
            for word in words.into_iter().filter(|word| is_keyword(word)) {
                classes_by_word.entry(word.to_owned()).or_default().push(&row[self.class_cell]);
            }
        }

        classes_by_word.retain(|_, classes| {
            classes.len() >= WORD_ROWS_MIN && classes.iter().all(|class| *class == classes[0])
        });
        let best = classes_by_word.into_iter().max_by_key(|(_, classes)| classes.len());
        best.map(|(word, classes)| (word, classes[0]))
    }

    pub fn any_class(&self) -> &str {
        self.training.first().map_or("", |row| &row[self.class_cell])
    }
}

/// Gives each class one spelling, and empties the cells that name no class. Returns their words.
fn unify_classes(rows: &mut [Example], cell: usize) -> BTreeSet<String> {
    let classes = name_classes(rows.iter().map(|row| row[cell].as_str()));
    let mut placeholders = BTreeSet::new();
    for row in rows {
        let written = std::mem::take(&mut row[cell]);
        if let Some(class) = classes.get(&written) {
            row[cell].clone_from(class);
        } else if !written.is_empty() {
            placeholders.insert(written);
        }
    }
    placeholders
}

/// Writes each id as an application sends it, so that an erasure of `17` finds the row of `17.0`.
fn unify_ids(rows: &mut [Example], cell: usize) {
    let mut evidence = SpellingEvidence::default();
    rows.iter().for_each(|row| evidence.add(&row[cell]));
    for row in rows {
        let id = evidence.key(&row[cell]).unwrap_or_default().to_owned();
        row[cell] = id;
    }
}

fn is_keyword(word: &str) -> bool {
    word.len() >= WORD_CHARS_MIN && word.bytes().all(|letter| letter.is_ascii_lowercase())
}

/// A cell of a catalogue's table has one line, and every viewer could read its e-mail addresses or card numbers.
fn read_example(row: CsvRow<'_>, columns: &Columns) -> Example {
    let cells = columns.kept().map(|column| row.get(column.position).unwrap_or_default());
    let clean =
        |cell: &str| personal::redact(&cell.split_whitespace().collect::<Vec<_>>().join(" "));
    cells.map(clean).collect()
}

/// Hashes the first cell that has a text.
fn hash_text(row: &[String]) -> [u8; 32] {
    let text = row.iter().find(|cell| !cell.is_empty());
    Sha256::digest(text.map(|text| text.to_lowercase()).unwrap_or_default()).into()
}

#[cfg(test)]
mod tests {
    use verdict_config::csv::{CsvOptions, read_csv};

    use super::*;

    #[test]
    fn the_test_has_no_learnt_text_and_takes_no_row_of_a_small_class() {
        let mut text =
            "text,class\n,farm\nsome words,\n\"write to\nann@example.com\",rare\n".to_owned();
        for row in 0..200 {
            let (word, class) = if row % 4 == 0 { ("shoes", "shop") } else { ("wheat", "farm") };
            text += &format!("sells {word} {},{class}\n", row % 100);
        }
        let table = read_csv(text.as_bytes(), &CsvOptions::default()).unwrap();
        let columns = Columns::choose(&table, "class", &[], None).unwrap();
        let examples = Examples::split(&table, &columns).unwrap();

        assert_eq!(examples.skipped, 2);
        assert!((36..=40).contains(&examples.test.len()), "{}", examples.test.len());
        assert!(examples.test.iter().all(|row| !examples.training.contains(row)));

        let rare = examples.training.iter().find(|row| row[1] == "rare").unwrap();
        assert_eq!(rare[0], "write to [redacted]@example.com");
        assert_eq!(examples.find_keyword(), Some(("wheat".to_owned(), "farm")));
    }

    #[test]
    fn an_untidy_file_gives_the_rows_of_the_clean_file() {
        let split = |classes: [&str; 5], id_ending: &str| {
            let mut text = "id,text,class\n".to_owned();
            for row in 0..100 {
                text += &format!("{row}{id_ending},sells the goods {row},{}\n", classes[row % 5]);
            }
            let table = read_csv(text.as_bytes(), &CsvOptions::default()).unwrap();
            let columns = Columns::choose(&table, "class", &[], None).unwrap();
            let examples = Examples::split(&table, &columns).unwrap();
            (examples.training, examples.test)
        };

        let typed = split(["Retail", "Retail ", "retail", "TBD", "Farm"], "");
        assert_eq!(typed, split(["Retail", "Retail", "Retail", "", "Farm"], ""));

        let saved = split(["54.0", "54.0", "31.0", "nan", "11.0"], ".0");
        assert_eq!(saved, split(["54", "54", "31", "", "11"], ""));
    }
}
