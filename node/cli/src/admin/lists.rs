//! The command `verdict admin list`.

mod removal;

use std::collections::BTreeSet;

use clap::Subcommand;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json, json};
use verdict_admin::ObjectChange;
use verdict_api::DryRun;
use verdict_config::ObjectKind;
use verdict_config::TimestampMs;
use verdict_config::definition::{ListDefinition, ListPatch, SIGNATURE_COLUMNS};
use verdict_config::time::parse_duration_ms;
use verdict_consensus::Op;

use super::changes::{self, Edit, WriteArgs};
use crate::client::Client;
use crate::output::{Output, as_text};
use crate::{CommandResult, EXIT_OK, Failure, completion};

/// Maximum length of the values in a default reason.
const NAMED_BYTES_MAX: usize = 1_500;

/// The value of a list.
#[derive(Serialize, Deserialize)]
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

/// Commands for lists.
#[derive(Debug, Subcommand)]
pub enum ListCommand {
    /// Add values to a list. For existing values, the expiry and comment are replaced.
    #[command(
        after_help = "Example: verdict admin list add gambling \"fruit machine\" --comment \"case 7\""
    )]
    Add {
        /// Name of the list.
        #[arg(add = completion::object_names(ObjectKind::List))]
        name: String,
        /// Values to add.
        #[arg(required = true)]
        values: Vec<String>,
        /// Expiry time of the values, or a duration from now such as 30d.
        #[arg(long, value_name = "TIME")]
        expires: Option<String>,
        /// Comment on the values.
        #[arg(long, value_name = "TEXT")]
        comment: Option<String>,
        /// The case that led to the values, in a list that reviewers manage. It needs --comment.
        #[arg(long, value_name = "ID", requires = "comment")]
        case: Option<u64>,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// Remove values from a list. A value such as an IBAN also finds its hashed entries.
    #[command(after_help = "Example: verdict admin list remove gambling \"fruit machine\"")]
    Remove {
        /// Name of the list.
        #[arg(add = completion::object_names(ObjectKind::List))]
        name: String,
        /// Values to remove.
        #[arg(required = true)]
        values: Vec<String>,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// Show all lists, or the values of one.
    #[command(after_help = "Example: verdict admin list show gambling")]
    Show {
        /// Name of the list; default: all lists with their sizes.
        #[arg(add = completion::object_names(ObjectKind::List))]
        name: Option<String>,
    },
}

/// Runs a list command.
pub fn run(command: &ListCommand, client: &mut dyn Client, output: &Output) -> CommandResult {
    match command {
        ListCommand::Show { name: None } => show_all(client, output),
        ListCommand::Show { name: Some(name) } => show(client, name, output),
        ListCommand::Add { name, values, expires, comment, case, write } => {
            let mut others = Map::new();
            if let Some(case) = case {
                others.insert("qualifiers".to_owned(), json!({ "case": case.to_string() }));
            }
            let expires = expires.as_deref().map(resolve_expiry);
            let entry = |value: &String| Entry {
                value: value.clone(),
                expires: expires.clone(),
                comment: comment.clone(),
                others: others.clone(),
            };
            let entries: Vec<Entry> = values.iter().map(entry).collect();
            let why = format!("add {} to list {name}", describe(values));
            send_patch(client, name, json!({ "add": entries }), &Edit { write, why }, output)
        }
        ListCommand::Remove { name, values, write } => {
            let list: ListDefinition =
                changes::value(&changes::read(client, ObjectKind::List, name)?)?;
            // The history then gets the hashes, and not the sensitive values.
            let values = removal::find_stored(&list.entries, values);
            let why = format!("remove {} from list {name}", describe(&values));
            send_patch(client, name, json!({ "remove": values }), &Edit { write, why }, output)
        }
    }
}

/// Turns a duration into the time at its end. The node reads any other text.
fn resolve_expiry(text: &str) -> String {
    let duration_ms = parse_duration_ms(text).filter(|_| TimestampMs::parse(text).is_err());
    let end =
        |duration_ms| TimestampMs(verdict_supervision::clock::now().0.saturating_add(duration_ms));
    duration_ms.map_or_else(|| text.to_owned(), |duration_ms| end(duration_ms).to_string())
}

/// Names values for a reason, whose length is limited.
fn describe(values: &[String]) -> String {
    let named = values.join(", ");
    if named.len() <= NAMED_BYTES_MAX { named } else { format!("{} values", values.len()) }
}

/// Sends a patch, unless its dry run shows that the list would stay as it is.
fn send_patch(
    client: &mut dyn Client,
    name: &str,
    patch: Json,
    edit: &Edit<'_>,
    output: &Output,
) -> CommandResult {
    let mut patch = ListPatch::read(patch.to_string().as_bytes())?;
    let to_changes = |patch: &ListPatch| {
        let change = changes::put(ObjectKind::List, name, None, changes::to_value(patch)?);
        Ok::<_, Failure>(vec![ObjectChange { op: Op::Patch, ..change }])
    };
    let trial = WriteArgs { dry_run: true, ..edit.write.clone() };
    let effect: DryRun = changes::send(client, to_changes(&patch)?, &trial, &edit.why)?.read()?;
    if let Some((before, after)) =
        effect.differences.into_iter().find_map(|it| it.before.zip(it.after))
    {
        let replaced = ListDefinition::deserialize(&before.body).unwrap_or_default();
        keep_expiries(&mut patch, &replaced);
        if before.body == after.body || patch == ListPatch::default() {
            return changes::show_unchanged(ObjectKind::List, name, before.revision, output);
        }
        warn_of_lost_ends(&patch, &replaced, output);
    }
    changes::propose(client, to_changes(&patch)?, edit.write, &edit.why, output)
}

/// Warns if entries that would have ended become permanent, as by a new comment alone.
fn warn_of_lost_ends(patch: &ListPatch, replaced: &ListDefinition, output: &Output) {
    let permanent = patch.add.iter().filter(|entry| entry.expires.is_none());
    let permanent: BTreeSet<&str> = permanent.map(|entry| entry.value.as_str()).collect();
    for (_, entry) in replaced.entries.with_values(&permanent) {
        if let Some(end) = entry.expires.filter(|end| *end > verdict_supervision::clock::now()) {
            let value = entry.value;
            output.warn(format!("{value:?} loses its end: add --expires {end} to keep it"));
        }
    }
}

/// Leaves out each value that is still listed, unless it gets a new expiry or comment.
fn keep_expiries(patch: &mut ListPatch, present: &ListDefinition) {
    let now = Some(verdict_supervision::clock::now());
    let lasting = present.entries.iter().filter(|entry| entry.expires > now);
    let lasting: BTreeSet<String> = lasting.map(|entry| entry.value).collect();
    patch
        .add
        .retain(|it| it.expires.is_some() || it.comment.is_some() || !lasting.contains(&it.value));
}

fn show_all(client: &mut dyn Client, output: &Output) -> CommandResult {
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
    let lists = changes::list(client, ObjectKind::List)?;
    let sizes = lists.iter().map(|list| {
        let List { entries, managed_by } = changes::value(list)?;
        Ok(Size {
            name: list.name.clone(),
            revision: list.revision,
            entries: entries.len(),
            managed_by,
        })
    });
    let lists = sizes.collect::<Result<Vec<_>, Failure>>()?;
    if output.is_json() {
        output.json(&Lists { lists });
        return Ok(EXIT_OK);
    }
    let rows = lists.into_iter().map(|list| {
        vec![
            list.name,
            list.entries.to_string(),
            list.revision.to_string(),
            as_text(&list.managed_by),
        ]
    });
    output.table(&["list", "entries", "revision", "managed by"], rows.collect());
    Ok(EXIT_OK)
}

fn show(client: &mut dyn Client, name: &str, output: &Output) -> CommandResult {
    #[derive(Serialize)]
    struct Shown<'a> {
        name: &'a str,
        revision: u64,
        entries: Vec<Entry>,
    }
    let object = changes::read(client, ObjectKind::List, name)?;
    let List { entries, managed_by } = changes::value(&object)?;
    if output.is_json() {
        output.json(&Shown { name, revision: object.revision, entries });
        return Ok(EXIT_OK);
    }

    let is_signed = managed_by.as_deref() == Some("reviewers");
    let further: &[&str] = if is_signed { &SIGNATURE_COLUMNS } else { &[] };
    let to_row = |entry: Entry| {
        let qualifiers = entry.others.get("qualifiers").unwrap_or(&Json::Null);
        let mut row = vec![entry.value, as_text(&entry.expires), as_text(&entry.comment)];
        row.extend(further.iter().map(|column| as_text(&qualifiers[*column])));
        row
    };
    let header = [["value", "expires", "comment"].as_slice(), further].concat();
    output.table(&header, entries.into_iter().map(to_row).collect());
    Ok(EXIT_OK)
}
