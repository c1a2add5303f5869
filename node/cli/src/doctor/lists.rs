//! The check for lists that people or a publisher fill, and that no rule reads.

use std::collections::BTreeSet;

use verdict_api::{LIST_ROWS, ListRowFilter};
use verdict_config::ObjectKind;

use super::{Level, Report};
use crate::Failure;
use crate::admin::changes;
use crate::client::{Client, call_route};

pub(super) fn check_lists(client: &mut dyn Client, report: &mut Report) {
    // A node in trouble should not have to send all its lists.
    if report.failures == 0 && add_findings(client, report).is_err() {
        let remedy = "Run `verdict admin list show` for the cause.";
        report.add("lists", Level::Skipped, "they cannot be read", remedy);
    }
}

fn add_findings(client: &mut dyn Client, report: &mut Report) -> Result<(), Failure> {
    let read = find_read_lists(client)?;
    let warnings = report.warnings;
    for list in changes::list(client, ObjectKind::List)? {
        let name = list.name.as_str();
        if read.contains(name) {
            continue;
        }

        let is_managed =
            matches!(list.body["managed_by"].as_str(), Some("publisher" | "reviewers"));
        if (is_managed && !list.body["entries"][0].is_null()) || has_rows(client, name)? {
            let found = format!("no rule reads the list {name}, so its entries stop nobody");
            report.add("lists", Level::Warning, &found, "Let a rule read it, or delete it.");
        }
    }

    if report.warnings == warnings {
        report.pass("lists", "none lacks its reader");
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

fn has_rows(client: &mut dyn Client, name: &str) -> Result<bool, Failure> {
    let filter = ListRowFilter { name: name.to_owned(), ..ListRowFilter::default() };
    let page = call_route(client, LIST_ROWS.call(&filter))?.read()?;
    Ok(page.rows.iter().any(|row| !row.hides))
}
