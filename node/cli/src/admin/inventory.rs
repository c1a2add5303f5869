//! The command `verdict admin inventory`: who answers for the objects of the catalogue, and which
//! reviews are due.

use std::cmp::Reverse;

use clap::Args;
use serde::Serialize;
use verdict_api::ObjectList;
use verdict_config::kinds::{Ownership, OwnershipPlace};
use verdict_config::{ObjectKind, ObjectType, TimestampMs};

use crate::client::Client;
use crate::output::{BAD, Output, for_spreadsheet};
use crate::{CommandResult, EXIT_OK, Failure};

/// Help text of the command.
pub const HELP: &str = "Examples:\n  verdict admin inventory --overdue\n  verdict admin inventory \
    --csv > inventory.csv";

/// Arguments of `inventory`.
#[derive(Debug, Args)]
pub struct InventoryArgs {
    /// Write CSV, for example for a spreadsheet.
    #[arg(long)]
    csv: bool,
    /// Show only objects whose review is overdue.
    #[arg(long)]
    overdue: bool,
}

/// The output with `--json`.
#[derive(Serialize)]
struct Inventory {
    objects: Vec<InventoryItem>,
    /// Number of objects whose review is overdue.
    overdue: usize,
}

/// An object with its ownership.
#[derive(Debug, PartialEq, Serialize)]
struct InventoryItem {
    kind: ObjectKind,
    name: String,
    owner: Option<String>,
    purpose: Option<String>,
    review_by: Option<String>,
    /// Days since the review was due; `null` if it is not overdue.
    overdue_days: Option<u32>,
}

impl InventoryItem {
    fn new(kind: ObjectKind, name: String, ownership: Ownership, now: TimestampMs) -> Self {
        let overdue_days = ownership.days_overdue(now);
        let Ownership { owner, purpose, review_by } = ownership;
        let review_by = review_by.map(|date| date.to_string());
        Self { kind, name, owner, purpose, review_by, overdue_days }
    }

    fn cells(&self) -> Vec<String> {
        let text = |text: &Option<String>| text.clone().unwrap_or_default();
        vec![
            self.kind.to_string(),
            self.name.clone(),
            text(&self.owner),
            text(&self.purpose),
            text(&self.review_by),
            self.overdue_days.map(|days| days.to_string()).unwrap_or_default(),
        ]
    }
}

/// Sorts the most urgent objects first: the longest overdue, then the next to review, then those
/// without a date.
fn sort_by_urgency(items: &mut [InventoryItem]) {
    items.sort_by(|one, other| {
        let key = |item: &InventoryItem| (Reverse(item.overdue_days), item.review_by.is_none());
        key(one)
            .cmp(&key(other))
            .then_with(|| one.review_by.cmp(&other.review_by))
            .then_with(|| (one.kind, &one.name).cmp(&(other.kind, &other.name)))
    });
}

fn fetch(client: &mut dyn Client, now: TimestampMs) -> Result<Vec<InventoryItem>, Failure> {
    let mut items = Vec::new();
    let has_owner = |row: &ObjectType| row.properties().ownership != OwnershipPlace::Nowhere;
    let reads_keys = super::keys::may_read_keys(client)?;
    for kind in ObjectKind::ALL.into_iter().filter(|kind| *kind != ObjectKind::Key || reads_keys) {
        if !ObjectType::ALL.iter().any(|row| row.kind() == kind && has_owner(row)) {
            continue;
        }
        let listed: ObjectList = client.object_names(kind)?.read()?;
        let owned = listed.objects.into_iter();
        items.extend(owned.filter(|object| has_owner(&ObjectType::of(kind, &object.name))).map(
            |object| {
                InventoryItem::new(kind, object.name, object.ownership.unwrap_or_default(), now)
            },
        ));
    }
    sort_by_urgency(&mut items);
    Ok(items)
}

fn to_csv(items: &[InventoryItem]) -> String {
    let mut writer = csv::Writer::from_writer(Vec::new());
    // Writing to memory does not fail, and every row has the header's length.
    let _ = writer.write_record(["kind", "name", "owner", "purpose", "review_by", "overdue_days"]);
    for item in items {
        let _ = writer.write_record(item.cells().iter().map(|cell| for_spreadsheet(cell)));
    }
    String::from_utf8_lossy(&writer.into_inner().unwrap_or_default()).into_owned()
}

/// Lists the objects, the most urgent first.
pub fn run(arguments: &InventoryArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    let mut items = fetch(client, verdict_supervision::clock::now())?;
    let (all, overdue) =
        (items.len(), items.iter().filter(|item| item.overdue_days.is_some()).count());
    items.retain(|item| !arguments.overdue || item.overdue_days.is_some());
    if arguments.csv {
        output.raw(to_csv(&items).trim_end());
    } else if output.is_json() {
        output.json(&Inventory { objects: items, overdue });
    } else {
        let rows = items.iter().map(|item| {
            let mut cells = item.cells();
            if let Some(days) = item.overdue_days {
                cells[5] = output.styled(BAD, &format!("{days} days"));
            }
            cells
        });
        output.table(&["kind", "name", "owner", "purpose", "review by", "overdue"], rows.collect());
        output.print(format!("{overdue} of {all} objects are overdue for review."));
    }
    Ok(EXIT_OK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_urgent_objects_come_first() {
        let now = TimestampMs::parse("2026-06-30").unwrap();
        let item = |name: &str, review_by: Option<&str>| {
            let review_by = review_by.map(|date| date.parse().unwrap());
            let ownership = Ownership { review_by, ..Ownership::default() };
            InventoryItem::new(ObjectKind::List, name.to_owned(), ownership, now)
        };
        let mut items = vec![
            item("none", None),
            item("later", Some("2027-01-01")),
            item("today", Some("2026-06-30")),
            item("late", Some("2026-06-01")),
            item("latest", Some("2025-06-30")),
            item("also-none", None),
        ];
        sort_by_urgency(&mut items);
        let found: Vec<_> = items.iter().map(|item| (&*item.name, item.overdue_days)).collect();
        let expected = [
            ("latest", Some(365)),
            ("late", Some(29)),
            ("today", None),
            ("later", None),
            ("also-none", None),
            ("none", None),
        ];
        assert_eq!(found, expected);
    }
}
