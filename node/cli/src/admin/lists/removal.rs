//! The entries that a person means by a value, although the list has only its hash.

use std::collections::BTreeSet;

use verdict_config::NormalForm;
use verdict_config::definition::{ListEntries, ListEntry};
use verdict_config::party::Party;
use verdict_rules::lists::CodeList;

/// Shorter texts are ids or codes, whose punctuation counts.
const LINK_CHARS_MIN: usize = 8;

/// Returns the stored values for those that a person typed. One without any stays, for the node's error.
pub(super) fn find_stored(entries: &ListEntries, typed: &[String]) -> Vec<String> {
    let stored: BTreeSet<String> = entries.iter().map(|entry| entry.value).collect();
    let keys: BTreeSet<&str> =
        stored.iter().filter_map(|value| ListEntry::hash_key(value)).collect();
    let find_hashes = |texts: &[String]| -> Vec<String> {
        let hashes = texts
            .iter()
            .flat_map(|text| keys.iter().map(move |key| CodeList::hashed_entry(key, text)));
        hashes.filter(|hash| stored.contains(hash)).collect()
    };

    let mut all = Vec::new();
    for value in typed {
        let mut found = find_hashes(std::slice::from_ref(value));
        found.extend(stored.get(value).cloned());
        // A termination lists a plain name as a party too.
        found.extend(find_hashes(&Party::of_text(value).unwrap_or_default().listed_texts()));

        if let Some(form) = guess_form(value) {
            let normal = form.apply(value);
            found.extend(find_hashes(std::slice::from_ref(&normal)));
            // The other spellings of a web address are wider, and may be another merchant's.
            if found.is_empty() || form == NormalForm::Phone {
                found.extend(find_hashes(&form.other_spellings(&normal)));
            }
            if found.is_empty() && form == NormalForm::Iban {
                found.extend(stored.get(&normal).cloned());
            }
        }

        if found.is_empty() {
            found.push(value.clone());
        }
        all.extend(BTreeSet::from_iter(found));
    }
    all
}

/// Returns the normal form that a text looks like. A list does not say from which fields it was filled.
fn guess_form(text: &str) -> Option<NormalForm> {
    let is_iban = NormalForm::Iban.apply(text).as_bytes().first_chunk::<4>().is_some_and(|start| {
        start[..2].iter().all(u8::is_ascii_alphabetic) && start[2..].iter().all(u8::is_ascii_digit)
    });
    let has_space = text.trim().contains(char::is_whitespace);

    match text {
        _ if text.len() < LINK_CHARS_MIN => None,
        _ if !text.contains(char::is_alphabetic) => Some(NormalForm::Phone),
        _ if text.contains('@') && !text.contains('/') => Some(NormalForm::Email),
        _ if text.contains('.') && !has_space => Some(NormalForm::UrlWithQuery),
        _ if is_iban => Some(NormalForm::Iban),
        _ => has_space.then_some(NormalForm::Address),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_finds_its_hash_and_no_other() {
        let hash = |text| CodeList::hashed_entry(&"a".repeat(32), text);
        let entry = |text| ListEntry {
            value: hash(text),
            expires: None,
            comment: None,
            qualifiers: Default::default(),
        };
        let texts = ["XX0012345678", "442079460100", "a.example/p?id=1", "a.example/p", "17"];
        let entries: ListEntries = texts.map(entry).to_vec().into();

        let typed =
            ["xx00 1234 5678", "+44 20 7946 0100", "https://a.example/p?id=1", "merchant-17"];
        assert_eq!(
            find_stored(&entries, &typed.map(str::to_owned)),
            [hash(texts[0]), hash(texts[1]), hash(texts[2]), typed[3].to_owned()]
        );
    }
}
