//! The command `verdict admin list`.

mod covering;
mod showing;

use std::collections::BTreeSet;

use clap::Subcommand;
use serde::Deserialize;
use serde_json::json;
use verdict_admin::ObjectChange;
use verdict_api::{ChangeResponse, DryRun};
use verdict_config::definition::{ListDefinition, ListEntry, ListPatch};
use verdict_config::time::parse_duration_ms;
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::Op;
use verdict_supervision::clock;

use super::changes::{self, Edit, WriteArgs};
use crate::client::Client;
use crate::output::Output;
use crate::{CommandResult, EXIT_OK, Failure, completion};

/// Commands for lists.
#[derive(Debug, Subcommand)]
pub enum ListCommand {
    /// Add values to a list. Each gets a row with its author, and no other row becomes shorter.
    #[command(
        after_help = "Example: verdict admin list add gambling \"fruit machine\" --comment \"case 7\""
    )]
    Add {
        /// Name of the list.
        #[arg(add = completion::object_names(ObjectKind::List))]
        name: String,
        /// Values to add, or their aliases.
        #[arg(required = true)]
        values: Vec<String>,
        /// Expiry time of the values, or a duration from now such as 30d.
        #[arg(long, value_name = "TIME")]
        expires: Option<String>,
        /// Comment on the values.
        #[arg(long, value_name = "TEXT")]
        comment: Option<String>,
        /// The case that led to the values. It needs --comment.
        #[arg(long, value_name = "ID", requires = "comment")]
        case: Option<u64>,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// Remove values from a list, or single rows. A sensitive value or its alias finds its hashes.
    ///
    /// The exit status is 3 if a network, a range or a domain of the list still matches a removed value.
    #[command(after_help = "Example: verdict admin list remove gambling \"fruit machine\"")]
    Remove {
        /// Name of the list.
        #[arg(add = completion::object_names(ObjectKind::List))]
        name: String,
        /// Values to remove, with all their rows.
        #[arg(required_unless_present = "rows")]
        values: Vec<String>,
        /// Remove only this row, by its number in `list show`.
        #[arg(long = "row", value_name = "NUMBER")]
        rows: Vec<u64>,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// Show all lists, or the entries of one: who added each, when, why, and until when.
    #[command(after_help = "Example: verdict admin list show gambling")]
    Show {
        /// Name of the list; default: all lists with their sizes.
        #[arg(add = completion::object_names(ObjectKind::List))]
        name: Option<String>,
        /// Also show the rows that have expired or were removed.
        #[arg(long, requires = "name")]
        ended: bool,
    },
}

/// Runs a list command.
pub fn run(command: &ListCommand, client: &mut dyn Client, output: &Output) -> CommandResult {
    match command {
        ListCommand::Show { name: None, .. } => showing::show_all(client, output),
        ListCommand::Show { name: Some(name), ended } => {
            showing::show(client, name, *ended, output)
        }
        ListCommand::Add { name, values, expires, comment, case, write } => {
            let expires = expires.as_deref().map(|text| resolve_expiry(text, clock::now()));
            let expires = expires.transpose().map_err(Failure::new)?;
            let qualifiers =
                case.map_or_else(|| json!({}), |case| json!({ "case": case.to_string() }));
            let entries = values.iter().map(|value| {
                json!({ "value": value, "expires": expires, "comment": comment, "qualifiers": qualifiers })
            });
            let patch = json!({ "add": Vec::from_iter(entries) });
            let patch = ListPatch::read(patch.to_string().as_bytes())?;

            let why = format!("add {} to list {name}", count(values.len()));
            send_patch(client, name, &patch, &Edit { write, why }, output)
        }
        ListCommand::Remove { name, values, rows, write } => {
            let patch = ListPatch {
                remove: values.clone(),
                remove_rows: rows.clone(),
                ..ListPatch::default()
            };
            let why = format!("remove {} from list {name}", count(patch.count()));
            send_patch(client, name, &patch, &Edit { write, why }, output)?;
            covering::report(client, name, values, output)
        }
    }
}

/// Returns the time that `--expires` names, or the end of its duration. It refuses `6m`, because people
/// mean months, and an end that has passed, because such an entry would never match.
fn resolve_expiry(text: &str, now: TimestampMs) -> Result<String, String> {
    if text.strip_suffix('m').is_some_and(|number| number.parse::<u64>().is_ok()) {
        return Err(format!(
            "--expires {text}: `m` means minutes, not months: write days, such as 180d, or {text}in"
        ));
    }

    let duration = text.strip_suffix("in").filter(|rest| rest.ends_with('m')).unwrap_or(text);
    let after = |duration_ms: i64| TimestampMs(now.0.saturating_add(duration_ms));
    let time = TimestampMs::parse(text).ok();
    match time.or_else(|| parse_duration_ms(duration).map(after)) {
        Some(end) if end <= now => Err(format!(
            "--expires {text}: {end} has passed, so the entry would never match: give a later \
             time, or a duration such as 1d"
        )),
        Some(end) if time.is_none() => Ok(end.to_string()),
        // The patch reads a time, and reports any other text.
        _ => Ok(text.to_owned()),
    }
}

/// Names entries for a reason. The audit keeps reasons for years, so it gets no value.
fn count(entries: usize) -> String {
    if entries == 1 { "an entry".to_owned() } else { format!("{entries} entries") }
}

/// Sends a patch, unless its dry run shows that the list would stay as it is.
fn send_patch(
    client: &mut dyn Client,
    name: &str,
    patch: &ListPatch,
    edit: &Edit<'_>,
    output: &Output,
) -> CommandResult {
    let to_changes = |patch: &ListPatch| {
        let change = changes::put(ObjectKind::List, name, None, changes::to_value(patch)?);
        Ok::<_, Failure>(vec![ObjectChange { op: Op::Patch, ..change }])
    };
    let trial = WriteArgs { dry_run: true, ..edit.write.clone() };
    let effect: DryRun = changes::send(client, to_changes(patch)?, &trial, &edit.why)?.read()?;

    let mut patch = patch.clone();
    let mut lines = Vec::new();
    if let Some((before, after)) = effect
        .differences
        .into_iter()
        .find_map(|difference| difference.before.zip(difference.after))
    {
        let renewed = ListDefinition::deserialize(&before.body).unwrap_or_default();
        let added = ListDefinition::deserialize(&after.body).unwrap_or_default();
        let left_out = keep_ends(&mut patch, &renewed, &added, output);
        if before.body == after.body || patch.count() == 0 {
            return changes::show_unchanged(ObjectKind::List, name, before.revision, output);
        }
        lines = describe_removed(name, &patch, &renewed);
        let sent = added.entries.iter().filter(|entry| !left_out.contains(&entry.value));
        lines.extend(sent.map(|entry| describe_added(name, &entry)));
    }

    let response = changes::send(client, to_changes(&patch)?, edit.write, &edit.why)?;
    if output.is_json() || client.is_drafting() {
        return changes::show_applied(&response, output);
    }
    let ChangeResponse::Applied(done) = changes::read_change(&response)? else {
        return changes::show_applied(&response, output);
    };
    for line in lines {
        output.line(line);
    }
    changes::show_findings(&done.findings, output);
    output.print(format!("Revision {}.", done.revision));
    Ok(EXIT_OK)
}

fn quote(value: &str) -> String {
    let is_hash = ListEntry::hash_key(value).is_some();
    if is_hash { "a sensitive value".to_owned() } else { format!("{value:?}") }
}

/// Returns a line for each removed entry. An addition gets none, because it only renews entries.
fn describe_removed(name: &str, patch: &ListPatch, removed: &ListDefinition) -> Vec<String> {
    let entries = removed.entries.iter().filter(|_| patch.add.is_empty());
    entries.map(|entry| format!("Removed {} from the list {name}.", quote(&entry.value))).collect()
}

fn describe_added(name: &str, entry: &ListEntry) -> String {
    let end = entry.expires.map(|end| format!(", until {end}")).unwrap_or_default();
    format!("Added {} to the list {name}{end}.", quote(&entry.value))
}

/// Leaves out each value whose row would lose its end, unless it gets a comment: then it only warns.
/// `added` has the values as the list stores them, which can be hashes. Returns those left out.
fn keep_ends(
    patch: &mut ListPatch,
    renewed: &ListDefinition,
    added: &ListDefinition,
    output: &Output,
) -> BTreeSet<String> {
    let Some(first) = patch.add.first().filter(|entry| entry.expires.is_none()) else {
        return BTreeSet::new();
    };
    let now = Some(clock::now());
    let ending = renewed.entries.iter().filter(|entry| entry.expires > now);

    if first.comment.is_some() {
        for (value, end) in ending.filter_map(|entry| Some((entry.value, entry.expires?))) {
            output.warn(format!("{value:?} loses its end: add --expires {end} to keep it"));
        }
        return BTreeSet::new();
    }

    let ending: BTreeSet<String> = ending.map(|entry| entry.value).collect();
    if !ending.is_empty() {
        patch.add = added.entries.iter().filter(|entry| !ending.contains(&entry.value)).collect();
    }
    ending
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expiry_lies_ahead_and_is_not_mistaken_for_months() {
        let now = TimestampMs::parse("2027-01-09T12:00:00Z").unwrap();
        for text in ["2027-01-09", "2020-01-01", "0s", "-1d", "6m"] {
            assert!(resolve_expiry(text, now).is_err(), "{text}");
        }

        let in_six_minutes = TimestampMs(now.0 + 360_000).to_string();
        assert_eq!(resolve_expiry("6min", now).unwrap(), in_six_minutes);
        assert_eq!(resolve_expiry("360s", now).unwrap(), in_six_minutes);
        assert_eq!(resolve_expiry("2027-01-10", now).unwrap(), "2027-01-10");
    }
}
