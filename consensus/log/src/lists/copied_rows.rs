//! The rows of people in a put. A program that reads a list, edits it and puts it back sends them along.
//!
//! In the list's value they would outlast their removal, so the plan takes them out.

use std::collections::BTreeSet;

use verdict_config::definition::{ListDefinition, ListEntry, Maintainer};
use verdict_config::{FromText, ObjectKind};

use crate::catalogue::Catalogue;
use crate::command::{Change, Op};

/// Returns whether a change may have been made from a list as people read it.
pub(super) fn may_copy_rows(catalogue: &Catalogue, change: &Change) -> bool {
    let has_marks = |text: &str| text.contains("\"author\"") || text.contains("\"reviewers\"");
    change.kind == ObjectKind::List
        && change.op == Op::Put
        && catalogue.rows_of(&change.name).revision() > 0
        && change.body.as_deref().is_some_and(|body| str::from_utf8(body).is_ok_and(has_marks))
}

/// Returns the value of such a change without those rows, if it differs.
pub(super) fn without_rows(catalogue: &Catalogue, change: &Change) -> Option<ListDefinition> {
    let wanted = ListDefinition::from_text(change.body.as_deref()?).ok()?;
    let present = catalogue.find(change.kind, &change.name)?.list().ok()?;
    let rows = catalogue.rows_of(&change.name);

    let signed: BTreeSet<_> =
        rows.iter().map(|row| (row.value.as_str(), row.added.author.as_str())).collect();
    let is_row = |entry: &ListEntry| {
        let author = entry.qualifiers.get("author");
        author.is_some_and(|author| signed.contains(&(entry.value.as_str(), author.as_str())))
    };
    let own: Vec<ListEntry> = wanted.entries.iter().filter(|entry| !is_row(entry)).collect();
    if own.len() == wanted.entries.len() && wanted.managed_by != Some(Maintainer::Reviewers) {
        return None;
    }

    // The reader did not get the entries that people have removed.
    let shown = present.entries.iter().filter(|entry| !rows.hides(&entry.value));
    let is_unedited = shown.eq(own.iter().cloned());
    let entries = if is_unedited { present.entries.clone() } else { own.into() };
    (entries != wanted.entries).then_some(ListDefinition { entries, ..wanted })
}
