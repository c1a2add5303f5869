use serde_json::{Value as Json, json};

use super::*;
use crate::definition::ListPatch;

const HOUR_MS: i64 = 3_600_000;

fn file() -> ListDefinition {
    serde_json::from_value(json!({ "entries": [{ "value": "own" }] })).unwrap()
}

/// Applies a patch as the next revision, at the hour of that number.
fn patch(rows: &ListRows, author: &str, patch: Json) -> ListRows {
    let revision = rows.revision() + 1;
    let change = RowChange::new(revision, TimestampMs(revision as i64 * HOUR_MS), author, "why");
    let patch: ListPatch = serde_json::from_value(patch).unwrap();
    rows.patched(&file(), &patch, change).unwrap().0
}

fn block(day: u32) -> Json {
    json!({ "add": [{ "value": "card", "expires": format!("1970-01-{day:02}") }] })
}

fn active_ids(rows: &ListRows) -> Vec<u64> {
    rows.active(TimestampMs(0)).map(|row| row.id).collect()
}

#[test]
fn a_block_renews_its_authors_row_and_shortens_none() {
    let long = patch(&ListRows::default(), "ann", block(20));
    assert_eq!(active_ids(&patch(&long, "bob", block(20))), [1]);
    assert_eq!(active_ids(&patch(&long, "ann", block(21))), [2]);
    assert_eq!(active_ids(&patch(&long, "bob", block(21))), [1, 2]);

    let both = patch(&long, "ann", block(2));
    assert_eq!(active_ids(&both), [1, 2]);
    assert_eq!(active_ids(&patch(&both, "ann", json!({ "remove_rows": [2] }))), [1]);

    let none = patch(&both, "ann", json!({ "remove": ["card"] }));
    assert!(active_ids(&none).is_empty());
    assert_eq!(active_ids(&none.at_revision(1)), [1]);
    assert_eq!(none.changed_since(&both).len(), 2);
}

#[test]
fn a_removal_hides_the_lists_own_entry_until_its_row_is_removed() {
    let count = |rows: &ListRows| rows.merged(&file(), TimestampMs(0)).entries.len();
    let hidden = patch(&ListRows::default(), "ann", json!({ "remove": ["own"] }));
    assert_eq!(count(&hidden), 0);
    assert_eq!(count(&patch(&hidden, "ann", json!({ "remove_rows": [1] }))), 1);
}

#[test]
fn an_ended_row_counts_no_more_and_leaves_later() {
    let mut rows = patch(&ListRows::default(), "ann", block(2));
    rows.sweep(TimestampMs(24 * HOUR_MS), HOUR_MS, 10);
    assert_eq!((rows.open_len(), rows.open_bytes(), rows.iter().count()), (0, 0, 1));
    assert!(rows.get(1).unwrap().covers(TimestampMs(2 * HOUR_MS)));

    let text = serde_json::to_string(&rows).unwrap();
    assert_eq!(serde_json::from_str::<ListRows>(&text).unwrap(), rows);

    rows.sweep(TimestampMs(26 * HOUR_MS), HOUR_MS, 10);
    assert_eq!(rows.iter().count(), 0);
}
