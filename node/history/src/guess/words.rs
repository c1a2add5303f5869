//! The meanings of the words in a column of outcomes or labels, such as `Paid` and `Failed`.

use std::collections::{BTreeMap, BTreeSet};

use verdict_config::Fault;
use verdict_config::cell::{is_missing, parse_label};
use verdict_tables::TableReader;

use super::{DISPUTE_WORDS, Sample};
use crate::description::{FileDescription, UNKNOWN};
use crate::names::{has_word, is_named};

/// A column with more words is no status.
const WORDS_MAX: usize = 64;
const STATUS_NAMES: &str =
    "status outcome result paymentstatus transactionstatus financialstatus acquirerresponse";
/// These show the status of a payment, whatever its other words are.
const FAILURE_WORDS: &str = "failed declined refused";
/// A payment that was refunded or disputed had gone through.
const OUTCOMES: [(&str, &str); 5] = [
    (
        "approve",
        "approve approved accepted paid succeeded success successful completed captured uncaptured \
         settled sentforsettle authorised authorized refunded partiallyrefunded reversed disputed \
         chargeback chargedback abgeschlossen bezahlt",
    ),
    (
        "decline",
        "decline declined failed failure refused denied rejected error canceled cancelled voided \
         expired incomplete notenoughbalance insufficientfunds abgelehnt fehlgeschlagen",
    ),
    ("block", "block blocked blockcard"),
    ("review", "review inreview manualreview held onhold"),
    ("challenge", "challenge challenged"),
];
const LABELS: [(&str, &str); 2] = [
    ("positive", "chargeback chargedback disputed betrug fraude frode"),
    ("negative", "ok normal valid notfraud nofraud nonfraud keinbetrug"),
];

fn meaning_of(word: &str, meanings: &[(&'static str, &str)]) -> &'static str {
    meanings
        .iter()
        .find(|(_, words)| is_named(word, words))
        .map_or(UNKNOWN, |(meaning, _)| *meaning)
}

impl Sample<'_> {
    /// Returns the column that says whether each payment went through.
    pub(super) fn find_status(&self, label: Option<&str>) -> Option<String> {
        let is_known =
            |cell: &str| meaning_of(cell, &OUTCOMES) != UNKNOWN || is_named(cell, "pending");
        let has_failures = |name: &str| {
            let words: BTreeSet<&str> = self.cells(name).into_iter().collect();
            words.len() <= WORDS_MAX && words.iter().any(|word| is_named(word, FAILURE_WORDS))
        };
        let is_status = |name: &&str| {
            Some(*name) != label
                && is_named(name, STATUS_NAMES)
                && (self.are_most(name, &is_known) || has_failures(name))
        };
        self.names().into_iter().find(is_status).map(str::to_owned)
    }
}

/// Adds each word of the outcomes and labels that has no meaning yet, and rewinds the table.
///
/// # Errors
/// The file cannot be read.
pub fn add_words(file: &mut FileDescription, table: &mut TableReader) -> Result<(), Fault> {
    let columns =
        [&file.outcome, &file.label].map(|name| table.header().find_column(name.as_ref()?));
    if columns == [None; 2] {
        return Ok(());
    }

    let mut found: [BTreeSet<String>; 2] = Default::default();
    while let Some(row) = table.read().transpose()? {
        for (column, words) in columns.iter().zip(&mut found) {
            let cell = column.and_then(|column| row.cells.get(column)).unwrap_or_default().trim();
            if words.len() <= WORDS_MAX && !words.contains(cell) && !is_missing(cell) {
                words.insert(cell.to_owned());
            }
        }
    }
    let [outcomes, labels] =
        found.map(|words| if words.len() > WORDS_MAX { BTreeSet::new() } else { words });

    for word in &outcomes {
        add_word(&mut file.outcome_words, word, meaning_of(word, &OUTCOMES));
    }

    let are_disputes = file
        .label
        .as_ref()
        .is_some_and(|name| has_word(name, DISPUTE_WORDS) && has_word(name, "reason"));
    for word in labels.iter().filter(|word| parse_label(word).is_none()) {
        let meaning = if are_disputes { "positive" } else { meaning_of(word, &LABELS) };
        add_word(&mut file.label_words, word, meaning);
    }
    table.rewind()
}

fn add_word(words: &mut BTreeMap<String, String>, word: &str, meaning: &str) {
    if words.keys().all(|known| known.to_lowercase() != word.to_lowercase()) {
        words.insert(word.to_owned(), meaning.to_owned());
    }
}
