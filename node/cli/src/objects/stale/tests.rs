use serde_json::json;
use verdict_config::{ObjectKind, ObjectName};

use super::*;

/// A rule's id, its limit and its points.
type Rule = (&'static str, u32, u32);

fn rule_set(rules: &[Rule]) -> Json {
    let to_rule = |(id, limit, points): &Rule| json!({ "id": id, "when": format!("amount > {limit}"), "then": { "points": points } });
    json!({ "rule_set": "risk", "flow": "pay", "rules": rules.iter().map(to_rule).collect::<Json>() })
}

/// Returns the history of some versions, newest first. The author `git` applies a folder.
fn history(versions: &[(&str, &[Rule])]) -> Vec<HistoryEntry> {
    let version = |index: usize| json!({ "revision": index + 1, "hash": "", "bytes": 0, "body": rule_set(versions[index].1) });
    let entry = |index: usize| {
        let author = versions[index].0;
        let entry = json!({
            "revision": index + 1, "log_index": index, "author": author, "why": "",
            "at": "2026-01-01T00:00:00Z",
            "request_id": if author == "git" { "apply-1" } else { "1" },
            "kind": "rule_set", "name": "risk", "op": "put", "evidence": [], "is_fact": false,
            "before": index.checked_sub(1).map(version), "after": version(index),
        });
        serde_json::from_value(entry).unwrap()
    };
    (0..versions.len()).rev().map(entry).collect()
}

/// Returns the places at which Ann's file lacks a change.
fn lacking(entries: &[HistoryEntry], file: &[Rule], copied_revision: Option<u64>) -> Vec<String> {
    let kind = ObjectKind::RuleSet;
    let id = ObjectId { kind, name: ObjectName::new(kind, "risk").unwrap() };
    let present = &entries[0].after.as_ref().unwrap().body;

    let mut review = Review::new(&id, "ann", &rule_set(file), present);
    let _ = entries.iter().all(|entry| review.visit(entry, copied_revision));
    review.finish().into_iter().flat_map(|change| change.places).collect()
}

const FIRST: &[Rule] = &[("a", 1, 10), ("b", 1, 10)];

#[test]
fn an_old_copy_lacks_a_later_edit_even_of_the_rule_that_it_edits() {
    let entries = history(&[("git", FIRST), ("git", &[("a", 2, 10), ("b", 1, 10)])]);

    assert_eq!(lacking(&entries, &[("a", 1, 10), ("b", 5, 10)], None), ["rule a"]);
    assert_eq!(lacking(&entries, &[("a", 1, 50), ("b", 1, 10)], None), ["rule a"]);
    assert_eq!(lacking(&entries, &[("a", 3, 10), ("b", 1, 10)], None), ["rule a"]);
    assert!(lacking(&entries, &[("a", 2, 50), ("b", 5, 10)], None).is_empty());
}

#[test]
fn an_old_copy_lacks_an_added_rule_and_brings_back_a_removed_one() {
    let entries = history(&[("git", FIRST), ("bob", &[("a", 1, 10), ("c", 1, 10)])]);

    assert_eq!(lacking(&entries, FIRST, None), ["rule b", "rule c"]);
}

#[test]
fn a_merged_draft_does_not_make_its_file_current() {
    let entries = history(&[
        ("git", FIRST),
        ("bob", &[("a", 2, 10), ("b", 1, 10)]),
        ("ann", &[("a", 2, 10), ("b", 5, 10)]),
    ]);

    assert_eq!(lacking(&entries, &[("a", 1, 10), ("b", 5, 20)], None), ["rule a"]);
    assert!(lacking(&entries, &[("a", 2, 10), ("b", 6, 10)], None).is_empty());
}

#[test]
fn a_file_may_edit_and_remove_what_its_author_must_have_seen() {
    let entries = history(&[
        ("git", FIRST),
        ("bob", &[("a", 2, 10), ("b", 1, 10)]),
        ("bob", &[("a", 2, 10), ("b", 1, 10), ("c", 1, 10)]),
    ]);

    assert!(lacking(&entries, &[("a", 3, 10), ("c", 1, 10)], None).is_empty());
    assert!(lacking(&entries, FIRST, Some(3)).is_empty());
    assert_eq!(lacking(&entries, FIRST, Some(2)), ["rule c"]);

    // A revision of another cluster proves nothing.
    assert_eq!(lacking(&entries, FIRST, Some(900)), ["rule a", "rule c"]);
}

#[test]
fn without_old_values_a_file_removes_nothing() {
    let mut entries = history(&[("git", FIRST), ("bob", &[("a", 2, 10), ("b", 1, 10)])]);
    entries[0].before.as_mut().unwrap().body = Json::Null;

    assert_eq!(lacking(&entries, &[("a", 2, 10)], None), ["rule b"]);
}
