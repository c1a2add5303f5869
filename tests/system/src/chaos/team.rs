//! The objects of a team whose pipeline, analyst, cron job and reviewers write at once.
//!
//! Each writer sends a reason of its own, so the oracle finds its revisions in the catalogue's history.

use std::path::Path;

use anyhow::Result;
use serde_json::{Value as Json, json};

use super::catalogue::put;

/// The name of the flow, and of the rule set and the list that the folder shares with the analyst.
pub const SHARED: &str = "team";
/// The list that a publisher maintains.
pub const PUBLISHED: &str = "team_published";
/// The list that reviewers maintain.
pub const REVIEWED: &str = "team_reviewed";

/// The reason of a merge, and the prefix of the folder's rules and entries.
pub const RELEASE: &str = "release";
/// The reason of an analyst's change, and the prefix of its rules and entries.
pub const EDIT: &str = "edit";
/// The reason of a publisher's import.
pub const EDITION: &str = "edition";
/// The reason of a reviewer's entry.
pub const REVIEW: &str = "review";

/// The date of all editions. With equal dates, only the list's declaration protects the entries.
pub const EDITION_DATE: &str = "2025-06-01";
/// The date of the folder's sample, and of a stale import.
pub const OLD_DATE: &str = "2024-06-01";

/// Returns a rule without any effect on other flows.
#[must_use]
pub fn rule(id: &str) -> Json {
    json!({ "id": id, "when": "amount > 0", "then": { "points": 1 } })
}

/// Returns the import of an edition with one entry.
#[must_use]
pub fn edition(date: &str, value: &str) -> Json {
    let entries = [json!({ "value": value })];
    let list = json!({ "entries": entries, "published": date, "managed_by": "publisher" });
    put("list", PUBLISHED, list)
}

/// Returns the patch that adds a value to a list, and removes others.
#[must_use]
pub fn patch(list: &str, added: &str, removed: &[&str]) -> Json {
    let body = json!({ "add": [{ "value": added }], "remove": removed });
    json!({ "kind": "list", "name": list, "op": "patch", "body": body })
}

/// Returns the ids of a rule set's rules, or the values of a list's entries, that have a prefix.
#[must_use]
pub fn names_with<'a>(object: &'a Json, prefix: &str) -> Vec<&'a str> {
    let rules = object["rules"].as_array().into_iter().flatten().map(|rule| &rule["id"]);
    let entries = object["entries"].as_array().into_iter().flatten().map(|entry| &entry["value"]);

    rules.chain(entries).filter_map(Json::as_str).filter(|name| name.starts_with(prefix)).collect()
}

/// Writes the folder of a release. Its rule and its entry have a new name, so a rollback of an
/// earlier release causes no conflict.
///
/// # Errors
/// A disk error.
pub fn write_folder(folder: &Path, release: &str) -> Result<()> {
    let fields = json!({ "amount": { "type": "int" } });
    let flow = json!({ "flow": SHARED, "fields": fields, "rules": [SHARED] });
    let rules = json!({ "rule_set": SHARED, "flow": SHARED, "rules": [rule(release)] });
    let publisher = format!("managed_by: publisher\npublished: {OLD_DATE}\n");
    let entries = format!("value\n{release}\n");

    let files = [
        ("verdict-folder.yaml".to_owned(), format!("name: {SHARED}\n")),
        (format!("flows/{SHARED}.yaml"), flow.to_string()),
        (format!("rules/{SHARED}.yaml"), rules.to_string()),
        (format!("lists/{SHARED}.csv"), entries.clone()),
        (format!("lists/{SHARED}.yaml"), "managed_by: folder\n".to_owned()),
        (format!("lists/{PUBLISHED}.csv"), entries.clone()),
        (format!("lists/{PUBLISHED}.yaml"), publisher),
        (format!("lists/{REVIEWED}.csv"), entries),
        (format!("lists/{REVIEWED}.yaml"), "managed_by: reviewers\n".to_owned()),
    ];

    for kind in ["flows", "rules", "lists"] {
        std::fs::create_dir_all(folder.join(kind))?;
    }
    for (name, text) in files {
        std::fs::write(folder.join(name), text)?;
    }
    Ok(())
}
