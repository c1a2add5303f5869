//! The networks, ranges and domains of a list that still match a value after its removal.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use verdict_config::matching::{Patterns, Subject, canonical, range_keys};
use verdict_config::{ObjectKind, TimestampMs};
use verdict_supervision::clock;

use crate::admin::changes;
use crate::client::Client;
use crate::output::Output;
use crate::{CommandResult, EXIT_FAULTS, EXIT_OK};

#[derive(Deserialize)]
struct List {
    entries: Vec<Entry>,
}

#[derive(Deserialize)]
struct Entry {
    value: String,
    expires: Option<TimestampMs>,
}

/// Prints an error for each removed value that a wider entry matches, and returns the exit status.
pub(super) fn report(
    client: &mut dyn Client,
    name: &str,
    removed: &[String],
    output: &Output,
) -> CommandResult {
    // A list can be long, and most values lie in no wider entry.
    let subject = Subject::from_names(&[name]);
    if !removed.iter().any(|value| Patterns::ALL.find(&to_key(value), subject, |_| true)) {
        return Ok(EXIT_OK);
    }

    let list: List = changes::value(&changes::read(client, ObjectKind::List, name)?)?;
    let now = clock::now();
    let active = list.entries.iter().filter(|entry| entry.expires.is_none_or(|end| now < end));
    let entries: Vec<&str> = active.map(|entry| entry.value.as_str()).collect();

    let covered = find_covered(&entries, removed, subject);
    for (value, entry) in &covered {
        output.error(format!(
            "the list {name} still matches {value:?}, by its entry {entry:?}: remove that entry \
             too, or replace it by narrower ones"
        ));
    }
    Ok(if covered.is_empty() { EXIT_OK } else { EXIT_FAULTS })
}

fn to_key(value: &str) -> String {
    canonical(&value.to_lowercase()).into_owned()
}

/// Returns each removed value that lies in another entry, with that entry.
fn find_covered<'a>(
    entries: &[&'a str],
    removed: &'a [String],
    subject: Subject,
) -> BTreeMap<&'a str, &'a str> {
    // After a dry run, the list still has the removed values.
    let gone: BTreeSet<String> = removed.iter().map(|value| to_key(value)).collect();
    let mut patterns = Patterns::default();
    let mut index: BTreeMap<String, &'a str> = BTreeMap::new();
    for &entry in entries {
        let own_key = to_key(entry);
        if gone.contains(&own_key) {
            continue;
        }
        for key in range_keys(&own_key).into_iter().chain([own_key]) {
            patterns.add(&key);
            index.insert(key, entry);
        }
    }

    let mut covered = BTreeMap::new();
    for value in removed {
        let own_key = to_key(value);
        let mut wider = index.get(&own_key).copied();
        patterns.find(&own_key, subject, |key| {
            wider = wider.or(index.get(key).copied());
            wider.is_some()
        });
        covered.extend(wider.map(|entry| (value.as_str(), entry)));
    }
    covered
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wider_entry_that_stays_covers_a_value() {
        let entries = ["203.0.113.0/24", "Mail.example", "198.51.100.0/24", "other.example"];
        let removed =
            ["203.0.113.9", "a@mail.example", "198.51.100.1", "198.51.100.0/24", "other.example"]
                .map(str::to_owned);

        let expected = [("203.0.113.9", "203.0.113.0/24"), ("a@mail.example", "Mail.example")];
        assert_eq!(find_covered(&entries, &removed, Subject::Other), BTreeMap::from(expected));
    }
}
