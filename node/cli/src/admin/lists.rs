//! The command `verdict admin list`.

mod showing;

use std::collections::BTreeSet;

use clap::Subcommand;
use serde::Deserialize;
use serde_json::json;
use verdict_admin::ObjectChange;
use verdict_api::DryRun;
use verdict_config::definition::{ListDefinition, ListPatch};
use verdict_config::time::parse_duration_ms;
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::Op;
use verdict_supervision::clock;

use super::changes::{self, Edit, WriteArgs};
use crate::client::Client;
use crate::output::Output;
use crate::{CommandResult, Failure, completion};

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
            let expires = expires.as_deref().map(resolve_expiry);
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
            send_patch(client, name, &patch, &Edit { write, why }, output)
        }
    }
}

/// Turns a duration into the time at its end. The node reads any other text.
fn resolve_expiry(text: &str) -> String {
    let duration_ms = parse_duration_ms(text).filter(|_| TimestampMs::parse(text).is_err());
    let end = |duration_ms| TimestampMs(clock::now().0.saturating_add(duration_ms));
    duration_ms.map_or_else(|| text.to_owned(), |duration_ms| end(duration_ms).to_string())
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
    if let Some((before, after)) = effect
        .differences
        .into_iter()
        .find_map(|difference| difference.before.zip(difference.after))
    {
        let renewed = ListDefinition::deserialize(&before.body).unwrap_or_default();
        let added = ListDefinition::deserialize(&after.body).unwrap_or_default();
        keep_ends(&mut patch, &renewed, &added, output);
        if before.body == after.body || patch.count() == 0 {
            return changes::show_unchanged(ObjectKind::List, name, before.revision, output);
        }
    }
    changes::propose(client, to_changes(&patch)?, edit.write, &edit.why, output)
}

/// Leaves out each value whose row would lose its end, unless it gets a comment: then it only warns.
/// `added` has the values as the list stores them, which can be hashes.
fn keep_ends(
    patch: &mut ListPatch,
    renewed: &ListDefinition,
    added: &ListDefinition,
    output: &Output,
) {
    let Some(first) = patch.add.first().filter(|entry| entry.expires.is_none()) else { return };
    let now = Some(clock::now());
    let ending = renewed.entries.iter().filter(|entry| entry.expires > now);

    if first.comment.is_some() {
        for (value, end) in ending.filter_map(|entry| Some((entry.value, entry.expires?))) {
            output.warn(format!("{value:?} loses its end: add --expires {end} to keep it"));
        }
        return;
    }

    let ending: BTreeSet<String> = ending.map(|entry| entry.value).collect();
    if !ending.is_empty() {
        patch.add = added.entries.iter().filter(|entry| !ending.contains(&entry.value)).collect();
    }
}
