//! The command `verdict admin list show`.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use verdict_api::{GET_OBJECT, LIST_ROWS, ListRow, ListRowFilter, ObjectParameters};
use verdict_config::ObjectKind;

use crate::admin::changes;
use crate::client::{Client, call_route};
use crate::output::{Output, as_text};
use crate::{CommandResult, EXIT_OK, Failure};

/// The rows of one request.
const PAGE_ROWS: u64 = 10_000;
const COLUMNS: [&str; 7] = ["value", "expires", "comment", "author", "case", "added", "row"];

/// The value of a list.
#[derive(Deserialize)]
struct List {
    entries: Vec<Entry>,
    managed_by: Option<String>,
}

/// An entry of a list.
#[derive(Serialize, Deserialize)]
struct Entry {
    value: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    comment: Option<String>,
    #[serde(flatten)]
    others: Map<String, Json>,
}

/// Returns the rows of a list, oldest first.
fn read_rows(client: &mut dyn Client, name: &str, ended: bool) -> Result<Vec<ListRow>, Failure> {
    let mut filter = ListRowFilter {
        name: name.to_owned(),
        ended: Some(ended),
        limit: Some(PAGE_ROWS),
        ..ListRowFilter::default()
    };
    let mut rows = Vec::new();
    loop {
        let page = call_route(client, LIST_ROWS.call(&filter))?.read()?;
        rows.extend(page.rows);
        filter.cursor = page.next;
        if filter.cursor.is_none() {
            rows.reverse();
            return Ok(rows);
        }
    }
}

/// Returns the entries of a list's value that nobody has removed.
fn drop_hidden(mut entries: Vec<Entry>, rows: &[ListRow]) -> Vec<Entry> {
    let removals = rows.iter().filter(|row| row.hides && row.removed.is_none());
    let hidden: BTreeSet<&str> = removals.map(|row| row.value.as_str()).collect();
    entries.retain(|entry| !hidden.contains(entry.value.as_str()));
    entries
}

pub(super) fn show_all(client: &mut dyn Client, output: &Output) -> CommandResult {
    #[derive(Serialize)]
    struct Lists {
        lists: Vec<Size>,
    }
    #[derive(Serialize)]
    struct Size {
        name: String,
        revision: u64,
        entries: usize,
        #[serde(skip_serializing_if = "Option::is_none")]
        managed_by: Option<String>,
    }
    let mut lists = Vec::new();
    for list in changes::list(client, ObjectKind::List)? {
        let List { entries, managed_by } = changes::value(&list)?;
        let rows = read_rows(client, &list.name, false)?;
        let added = rows.iter().filter(|row| !row.hides).count();
        let entries = drop_hidden(entries, &rows).len() + added;
        lists.push(Size { name: list.name.clone(), revision: list.revision, entries, managed_by });
    }
    if output.is_json() {
        output.json(&Lists { lists });
        return Ok(EXIT_OK);
    }

    let lines = lists.into_iter().map(|list| {
        vec![
            list.name,
            list.entries.to_string(),
            list.revision.to_string(),
            as_text(&list.managed_by),
        ]
    });
    output.table(&["list", "entries", "revision", "managed by"], lines.collect());
    Ok(EXIT_OK)
}

pub(super) fn show(
    client: &mut dyn Client,
    name: &str,
    ended: bool,
    output: &Output,
) -> CommandResult {
    #[derive(Serialize)]
    struct Shown<'a> {
        name: &'a str,
        revision: u64,
        /// The entries in effect.
        entries: Vec<Entry>,
        rows: Vec<ListRow>,
    }
    // A person sees each row once, so the table needs the value without them.
    let own = Some(!output.is_json());
    let parameters =
        ObjectParameters { kind: ObjectKind::List, name: name.to_owned(), revision: None, own };
    let object = call_route(client, GET_OBJECT.call(&parameters))?.read()?;
    let List { entries, .. } = changes::value(&object)?;
    let rows = read_rows(client, name, ended)?;
    if output.is_json() {
        output.json(&Shown { name, revision: object.revision, entries, rows });
        return Ok(EXIT_OK);
    }

    let mut lines: Vec<_> = drop_hidden(entries, &rows).into_iter().map(describe_entry).collect();
    lines.extend(rows.into_iter().filter(|row| ended || !row.hides).map(describe_row));
    let mut header = COLUMNS.to_vec();
    header.extend(ended.then_some("removed"));
    for line in &mut lines {
        line.resize(header.len(), String::new());
    }
    output.table(&header, lines);
    Ok(EXIT_OK)
}

fn describe_entry(entry: Entry) -> Vec<String> {
    vec![entry.value, as_text(&entry.expires), as_text(&entry.comment)]
}

fn describe_row(row: ListRow) -> Vec<String> {
    let ListRow { id, value, hides, expires, comment, qualifiers, added, removed } = row;
    let value = if hides { format!("{value} (taken off the list)") } else { value };
    let removal =
        removed.map(|change| format!("{} by {}: {}", change.at, change.author, change.why));
    vec![
        value,
        as_text(&expires),
        comment.unwrap_or(added.why),
        added.author,
        as_text(&qualifiers.get("case")),
        added.at.to_string(),
        id.to_string(),
        as_text(&removal),
    ]
}
