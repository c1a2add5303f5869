//! The check for lists that others write, and that lack `managed_by` or a reader.

use std::collections::BTreeSet;

use verdict_api::{HISTORY, HistoryFilter, Object};
use verdict_config::ObjectKind;
use verdict_config::definition::ListEntry;

use super::{Level, Report};
use crate::Failure;
use crate::admin::changes;
use crate::client::{Client, call_route};

/// The number of a list's newest changes in which a patch counts.
const CHANGES_READ: u64 = 5;

pub(super) fn check_lists(client: &mut dyn Client, report: &mut Report) {
    // A node in trouble should not have to send all its lists.
    if report.failures == 0 && add_findings(client, report).is_err() {
        let remedy = "Run `verdict admin list show` for the cause.";
        report.add("lists", Level::Skipped, "they cannot be read", remedy);
    }
}

fn add_findings(client: &mut dyn Client, report: &mut Report) -> Result<(), Failure> {
    let queues = changes::list(client, ObjectKind::Queue)?;
    let offered = queues.iter().filter_map(|queue| queue.body["lists"].as_array()).flatten();
    let offered: Vec<&str> = offered.filter_map(|name| name.as_str()).collect();

    let read = find_read_lists(client)?;
    let warnings = report.warnings;
    for list in changes::list(client, ObjectKind::List)? {
        let name = list.name.as_str();
        let is_managed =
            matches!(list.body["managed_by"].as_str(), Some("publisher" | "reviewers"));
        if is_managed && !list.body["entries"][0].is_null() && !read.contains(name) {
            let found = format!("no rule reads the list {name}, so its entries stop nobody");
            let remedy = "Let a rule read it, or give it `managed_by: folder` and delete it.";
            report.add("lists", Level::Warning, &found, remedy);
        }

        let (writer, maintainer) = if !list.body["managed_by"].is_null() {
            continue;
        } else if !list.body["published"].is_null() {
            ("has a publisher's editions", "publisher")
        } else if offered.contains(&name) || has_hashes(&list) || is_patched(client, name) {
            ("gets single entries from people", "reviewers")
        } else {
            continue;
        };

        let found = format!("the list {name} {writer}, and does not say who maintains it");
        let remedy = format!(
            "Write `managed_by: {maintainer}` into lists/{name}.yaml, or `folder` if its file is the \
             source, and apply it."
        );
        report.add("lists", Level::Warning, &found, &remedy);
    }

    if report.warnings == warnings {
        report.pass("lists", "none lacks its maintainer or its reader");
    }
    Ok(())
}

fn find_read_lists(client: &mut dyn Client) -> Result<BTreeSet<String>, Failure> {
    let mut names = BTreeSet::new();
    for kind in [ObjectKind::Flow, ObjectKind::RuleSet] {
        for object in changes::list(client, kind)? {
            let text = object.body.to_string();
            let references =
                kind.object_type().references_in_text(text.as_bytes(), &|_, _| BTreeSet::new());
            let lists =
                references.into_iter().filter(|found| found.kinds.contains(&ObjectKind::List));
            names.extend(lists.map(|found| found.name));
        }
    }
    Ok(names)
}

fn has_hashes(list: &Object) -> bool {
    let mut entries = list.body["entries"].as_array().into_iter().flatten();
    entries.any(|entry| entry["value"].as_str().and_then(ListEntry::hash_key).is_some())
}

fn is_patched(client: &mut dyn Client, name: &str) -> bool {
    let filter = HistoryFilter {
        kind: Some(ObjectKind::List),
        name: Some(name.to_owned()),
        limit: Some(CHANGES_READ),
        ..HistoryFilter::default()
    };
    let page = call_route(client, HISTORY.call(&filter)).and_then(|reply| reply.read());
    page.is_ok_and(|page| page.entries.iter().any(|entry| entry.patch.is_some()))
}
