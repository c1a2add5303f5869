//! One spelling for each label and each boolean, where joined files have several.

use std::collections::{BTreeMap, BTreeSet};

use verdict_config::cell::{is_missing, other_spellings, parse_bool};
use verdict_config::model::{ColumnKind, ModelValue};

use super::Dataset;

/// Returns the spelling to keep for each text that has a shorter one among `texts`.
fn replacements(texts: &BTreeSet<&str>) -> BTreeMap<String, String> {
    // Among other categories, `NO` may be Norway.
    let are_booleans = texts.iter().all(|text| parse_bool(text).is_some() || is_missing(text));
    let is_number = |text: &str| text.parse::<f64>().is_ok();
    let replacement = |text: &&str| {
        let others = other_spellings(text).filter_map(|other| texts.get(&*other).copied());
        let others = others.filter(|other| are_booleans || (is_number(other) && is_number(text)));
        let kept = others.chain([*text]).min_by_key(|other| (other.len(), *other))?;
        (kept != *text).then(|| ((*text).to_owned(), kept.to_owned()))
    };
    texts.iter().filter_map(replacement).collect()
}

/// Gives equal labels and categories one spelling. Returns a note for each column that had several.
pub(super) fn unify(dataset: &mut Dataset) -> Vec<String> {
    let note = |place: &str, replaced: &BTreeMap<String, String>| {
        replaced
            .first_key_value()
            .map(|(text, kept)| format!("{place} `{text}` counts as `{kept}`"))
    };
    let replaced = replacements(&dataset.label_names.iter().map(String::as_str).collect());
    let mut notes = Vec::from_iter(note("the label", &replaced));
    rename_labels(dataset, |name| replaced.get(name).cloned());
    for (at, column) in
        dataset.columns.iter().enumerate().filter(|(_, it)| it.kind == ColumnKind::Category)
    {
        let texts = dataset.rows.iter().filter_map(|row| crate::features::text(&row[at]));
        let replaced = replacements(&texts.collect());
        notes.extend(note(&format!("in column `{}`,", column.name), &replaced));
        for row in dataset.rows.iter_mut().filter(|_| !replaced.is_empty()) {
            if let ModelValue::Text(text) = &mut row[at]
                && let Some(kept) = replaced.get(text)
            {
                text.clone_from(kept);
            }
        }
    }
    notes
}

/// Gives each label the spelling that a model has for it.
pub(super) fn match_labels(dataset: &mut Dataset, known: &[String]) {
    let find = |name: &str| known.iter().find(|label| *label == name).cloned();
    rename_labels(dataset, |name| {
        find(name).or_else(|| other_spellings(name).find_map(|it| find(&it)))
    });
}

fn rename_labels(dataset: &mut Dataset, rename: impl Fn(&str) -> Option<String>) {
    let renamed: Vec<String> = dataset
        .label_names
        .iter()
        .map(|name| rename(name).unwrap_or_else(|| name.clone()))
        .collect();
    dataset.label_names = BTreeSet::from_iter(renamed.clone()).into_iter().collect();
    for label in &mut dataset.labels {
        let position = renamed
            .get(*label as usize)
            .and_then(|name| dataset.label_names.binary_search(name).ok());
        *label = position.unwrap_or_default() as u32;
    }
}
