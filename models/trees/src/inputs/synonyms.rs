//! Spellings of booleans, whole numbers and missing values in CatBoost's categories.
//!
//! CatBoost hashes the bool `True` as `1`, and the text `"True"` as it is. Its file has only hashes,
//! so the spelling that a model learnt is found by trying the usual ones.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::statistics::{KeyPart, key_of_category};
use super::{Encoding, Inputs};
use crate::forest::{Forest, Node, Test};

/// Spellings of true and false.
const BOOLEANS: [[&str; 2]; 8] = [
    ["1", "0"],
    ["1.0", "0.0"],
    ["True", "False"],
    ["true", "false"],
    ["TRUE", "FALSE"],
    ["Yes", "No"],
    ["yes", "no"],
    ["YES", "NO"],
];
/// The text that `str` makes of a missing value of pandas.
const MISSING: &str = "nan";
/// Spellings of a missing value.
const ABSENT: [&str; 3] = [MISSING, "", "None"];

/// Replacement of the hash of one spelling by that of the spelling which the model learnt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Synonym {
    /// Position of the column.
    pub column: usize,
    given: u32,
    learnt: u32,
}

impl Synonym {
    pub(super) fn apply(self, row: &mut [f64]) {
        if row[self.column] == f64::from(self.given) {
            row[self.column] = f64::from(self.learnt);
        }
    }
}

fn hash(text: &str) -> u32 {
    Encoding::CatBoostHash.encode_text(Some(text)) as u32
}

/// Returns `3.0` and `3` if only the second is learnt, and the reverse, for codes below 1,000.
fn spell_numbers(is_learnt: impl Fn(&str) -> bool) -> impl Iterator<Item = [String; 2]> {
    let pairs = (0..1_000).flat_map(|number| {
        let [short, long] = [number.to_string(), format!("{number}.0")];
        [[short.clone(), long.clone()], [long, short]]
    });
    pairs.filter(move |[given, learnt]| is_learnt(learnt) && !is_learnt(given))
}

impl Inputs {
    /// Returns whether the model has learnt a category of a column, or `None` if it cannot tell. Of
    /// CatBoost's columns, only one with its own statistics shows all its categories.
    #[must_use]
    pub fn knows(&self, column: usize, category: &str) -> Option<bool> {
        if let Encoding::Codes(codes) = self.columns.get(column)? {
            return Some(codes.contains_key(category));
        }
        let table = self.statistics.iter().find(|it| it.key == [KeyPart::Category { column }])?;
        let has = |text: &str| table.hashes.binary_search(&key_of_category(hash(text))).is_ok();
        if has(category) {
            return Some(true);
        }
        // The synonyms spell booleans, so that a folder without them keeps its scores.
        let words = BOOLEANS.into_iter().flatten().chain(ABSENT);
        (words.filter(|word| has(word)).count() < table.hashes.len()).then_some(false)
    }

    /// Returns the synonyms that the categories in a forest and in these statistics call for.
    #[must_use]
    pub fn find_synonyms(&self, forest: &Forest) -> Vec<Synonym> {
        let mut synonyms = Vec::new();
        for (column, keys) in self.find_learnt_keys(forest) {
            let key = |text: &&str| key_of_category(hash(text));
            let is_learnt = |text: &&str| keys.contains(&key(text));
            let mut add = |given: &str, learnt: &str| {
                synonyms.push(Synonym { column, given: hash(given), learnt: hash(learnt) });
            };
            if is_learnt(&MISSING) && !is_learnt(&"") {
                add("", MISSING);
            }
            let absent = ABSENT.into_iter().filter(is_learnt).count();
            let is_whole_column = |pair: &&[&str; 2]| {
                let found = pair.iter().copied().filter(is_learnt).count();
                found > 0 && found + absent == keys.len()
            };
            let Some(learnt) = BOOLEANS.iter().find(is_whole_column) else {
                // A model finds the spellings of a counted column by `knows`.
                if self.knows(column, "").is_none() {
                    let pairs = spell_numbers(|text| is_learnt(&text));
                    pairs.for_each(|[given, learnt]| add(&given, &learnt));
                }
                continue;
            };
            for given in BOOLEANS.iter().filter(|given| *given != learnt) {
                given.iter().zip(learnt).for_each(|(given, learnt)| add(given, learnt));
            }
        }
        synonyms
    }

    /// Returns the keys of the categories that the model tests or counts, by column.
    fn find_learnt_keys(&self, forest: &Forest) -> BTreeMap<usize, BTreeSet<u64>> {
        let mut keys = BTreeMap::<usize, BTreeSet<u64>>::new();
        for node in forest.parts().trees.iter().flat_map(|tree| &tree.nodes) {
            if let Node::Split { feature, test: Test::Equal(hash), .. } = node {
                keys.entry(*feature as usize).or_default().insert(key_of_category(*hash as u32));
            }
        }
        for statistics in &self.statistics {
            if let [KeyPart::Category { column }] = statistics.key[..] {
                keys.entry(column).or_default().extend(&statistics.hashes);
            }
            for part in &statistics.key {
                if let KeyPart::Equal { column, hash } = *part {
                    keys.entry(column).or_default().insert(key_of_category(hash));
                }
            }
        }
        keys.retain(|column, _| self.columns.get(*column) == Some(&Encoding::CatBoostHash));
        keys
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_whole_number_gets_its_other_spelling_unless_that_is_learnt_too() {
        let pairs = super::spell_numbers(|text| ["2", "3.0", "4", "4.0"].contains(&text));
        assert_eq!(Vec::from_iter(pairs), [["2.0", "2"], ["3", "3.0"]]);
    }
}
