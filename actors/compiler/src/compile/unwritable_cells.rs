//! Findings for lists and tables with text that their CSV files cannot hold. HTTP accepts any text,
//! but one such cell makes the reader reject the whole exported folder.

use verdict_config::definition::{ListDefinition, ListEntry, TableDefinition};
use verdict_config::{ChangeRejection, Code, ObjectId};

use super::list_entries::doubtful_entries;
use crate::ObjectFinding;

/// Returns why no cell can hold a text. Only comments can have several lines.
fn describe_unwritable(text: &str, is_comment: bool) -> Option<&'static str> {
    if text.contains('\0') {
        Some("the text holds a character U+0000, which no file can hold: remove it")
    } else if text.contains(['\n', '\r']) && !is_comment {
        Some("the text holds a line break, which no file can hold: write it in one line")
    } else {
        None
    }
}

/// Returns why a file cannot have a column of this name.
fn describe_column(name: &str) -> Option<&'static str> {
    let unnamed = "a column has no name, so that no file can hold it: name or remove it";
    name.trim().is_empty().then_some(unnamed).or_else(|| describe_unwritable(name, false))
}

fn refusal(id: &ObjectId, path: String, message: &str) -> ObjectFinding {
    ObjectFinding {
        refusal: Some(ChangeRejection::new(Code::InvalidValue)),
        ..ObjectFinding::new(id.clone(), "unwritable", path, message.to_owned())
    }
}

pub(super) fn find_in_entry(entry: &ListEntry) -> Option<(String, &'static str)> {
    let comment = entry.comment.as_deref().and_then(|text| describe_unwritable(text, true));
    let found = describe_unwritable(&entry.value, false).map(|message| ("value", message));
    let found = found.or_else(|| comment.map(|message| ("comment", message)));
    found.map(|(key, message)| (key.to_owned(), message)).or_else(|| {
        entry.qualifiers.iter().find_map(|(name, text)| {
            let message = describe_column(name).or_else(|| describe_unwritable(text, false))?;
            Some((format!("qualifiers.{name}"), message))
        })
    })
}

/// Returns the finding for a list's first text that its file cannot hold.
pub(super) fn find_in_list(id: &ObjectId, list: &ListDefinition) -> Option<ObjectFinding> {
    doubtful_entries(list).find_map(|(at, entry)| {
        let (key, message) = find_in_entry(&entry)?;
        Some(refusal(id, format!("entries[{at}].{key}"), message))
    })
}

/// Returns the finding for a table's first text that its file cannot hold.
pub(super) fn find_in_table(id: &ObjectId, table: &TableDefinition) -> Option<ObjectFinding> {
    let mut names = table.columns.iter();
    if let Some((name, message)) = names.find_map(|name| Some((name, describe_column(name)?))) {
        return Some(refusal(id, format!("columns[{name}]"), message));
    }
    table.rows.iter().enumerate().find_map(|(at, row)| {
        table.columns.iter().zip(row).find_map(|(name, cell)| {
            let message = describe_unwritable(cell, name.starts_with('#'))?;
            Some(refusal(id, format!("rows[{at}].columns[{name}]"), message))
        })
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};
    use verdict_config::{ObjectKind, ObjectName};

    use super::*;

    fn id(kind: ObjectKind) -> ObjectId {
        ObjectId { kind, name: ObjectName::new(kind, "x").unwrap() }
    }

    #[test]
    fn list_entries_that_no_file_can_hold_are_found() {
        let check = |entry: Json, expected: Option<&str>| {
            let list = serde_json::from_value(json!({ "entries": [entry] })).unwrap();
            let found = find_in_list(&id(ObjectKind::List), &list);
            assert_eq!(found.map(|finding| finding.path).as_deref(), expected);
        };
        check(json!({ "value": "a\nb" }), Some("entries[0].value"));
        check(json!({ "value": "a\u{0}b" }), Some("entries[0].value"));
        check(json!({ "value": "a", "comment": "two\nlines" }), None);
        check(json!({ "value": "a", "qualifiers": { "": "b" } }), Some("entries[0].qualifiers."));
        let path = Some("entries[0].qualifiers.country");
        check(json!({ "value": "a", "qualifiers": { "country": "G\rB" } }), path);
        check(json!({ "value": "a, \"b\"; c\t" }), None);
    }

    #[test]
    fn table_cells_that_no_file_can_hold_are_found() {
        let check = |columns: [&str; 2], cells: [&str; 2], expected: Option<&str>| {
            let table = json!({ "columns": columns, "rows": [["x", "y"], cells] });
            let table = serde_json::from_value(table).unwrap();
            let found = find_in_table(&id(ObjectKind::Table), &table);
            assert_eq!(found.map(|finding| finding.path).as_deref(), expected);
        };
        check(["a", "b"], ["1", "2\n"], Some("rows[1].columns[b]"));
        check(["a", "#"], ["1", "2\n"], None);
        check(["a", " "], ["1", "2"], Some("columns[ ]"));
        check(["a", "b"], ["1", "2"], None);
    }
}
