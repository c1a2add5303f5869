//! The links that keep dismissals when an entry is only read more fully than before.
//!
//! Any change of an entry ends its dismissals. Without these links, the first import after an
//! upgrade would reopen the hits of every entry that gains a BIC or gets another main name.

use std::collections::{BTreeSet, HashMap};

use verdict_config::definition::{ListDefinition, ListEntry};
use verdict_rules::names::link_dismissals;

use super::numbers::longest_digits;

fn cell<'e>(entry: &'e ListEntry, column: &str) -> &'e str {
    entry.qualifiers.get(column).map_or("", String::as_str)
}

fn names<'e>(entry: &'e ListEntry, columns: &[&str]) -> BTreeSet<&'e str> {
    let aliases = columns.iter().flat_map(|column| cell(entry, column).split(';'));
    aliases.chain([entry.value.as_str()]).filter(|name| !name.is_empty()).collect()
}

/// Returns whether two forms of an entry have the same names, particulars and documents.
fn says_the_same(entry: &ListEntry, earlier: &ListEntry, documents: &[String]) -> bool {
    let is_equal = |column: &str| cell(entry, column) == cell(earlier, column);
    let has_number = |owner: &ListEntry, number: &str| {
        cell(owner, "identifier").contains(longest_digits(number))
    };
    let all = ["aliases", "weak_aliases"];

    ["type", "born", "country", "programme"].into_iter().all(is_equal)
        && names(entry, &all) == names(earlier, &all)
        && names(entry, &["aliases"]).is_subset(&names(earlier, &["aliases"]))
        && documents.iter().all(|number| has_number(earlier, number))
        && cell(earlier, "identifier").split(';').all(|number| has_number(entry, number))
}

/// Links entries to their present forms. `documents` has the first number of each document, by entry.
pub fn link(
    entries: &mut [ListEntry],
    before: &ListDefinition,
    documents: &HashMap<String, Vec<String>>,
) {
    let with_id = |entry: ListEntry| (cell(&entry, "id").to_owned(), entry);
    let present: HashMap<_, _> = before.entries.iter().map(with_id).collect();

    for entry in entries {
        let id = cell(entry, "id");
        let documents = documents.get(id).map_or(&[][..], Vec::as_slice);
        let Some(earlier) = present.get(id) else { continue };
        if *earlier != *entry && says_the_same(entry, earlier, documents) {
            link_dismissals(entry, earlier);
        }
    }
}
