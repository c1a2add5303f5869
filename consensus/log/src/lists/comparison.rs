//! The comparison of two editions, which may come from the same files although their entries differ.

use std::collections::BTreeSet;

use verdict_config::definition::{ListDefinition, ListEntry};

/// The column that an import derives from the list which it replaces, and not from its files.
const LINK: &str = "dismissal_link";

fn cell<'e>(entry: &'e ListEntry, column: &str) -> &'e str {
    entry.qualifiers.get(column).map_or("", String::as_str)
}

/// Returns whether two editions have the same entries, apart from the links of dismissals.
pub(super) fn has_same_entries(one: &ListDefinition, other: &ListDefinition) -> bool {
    let unlink = |mut entry: ListEntry| {
        entry.qualifiers.shift_remove(LINK);
        entry
    };
    one.entries.len() == other.entries.len()
        && one.entries.iter().map(unlink).eq(other.entries.iter().map(unlink))
}

/// Returns whether two editions agree in all that every release reads alike. Earlier releases read
/// fewer numbers and weak marks, and chose other main names.
pub(super) fn has_same_parties(one: &ListDefinition, other: &ListDefinition) -> bool {
    list_parties(one) == list_parties(other)
}

/// Returns the particulars and the names of each entry.
fn list_parties(list: &ListDefinition) -> BTreeSet<Vec<String>> {
    let describe = |entry: ListEntry| {
        let aliases = ["aliases", "weak_aliases"].map(|column| cell(&entry, column).split(';'));
        let mut names: BTreeSet<&str> = aliases.into_iter().flatten().collect();
        names.insert(&entry.value);
        names.remove("");

        let particulars = ["id", "type", "born", "country"].map(|column| cell(&entry, column));
        particulars.into_iter().chain(names).map(str::to_owned).collect::<Vec<_>>()
    };

    // A wallet without an owner has its number as its name. Earlier releases left it out.
    let is_party = |entry: &ListEntry| cell(entry, "identifier") != entry.value;
    list.entries.iter().filter(is_party).map(describe).collect()
}
