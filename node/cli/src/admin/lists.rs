//! The command `verdict admin list`.

use clap::Subcommand;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use verdict_config::ObjectKind;

use super::changes::{self, Edit, WriteArgs};
use crate::client::Client;
use crate::output::{Output, as_text};
use crate::{CommandResult, EXIT_OK, Failure, completion};

/// The value of a list.
#[derive(Serialize, Deserialize)]
struct List {
    entries: Vec<Entry>,
}

/// An entry of a list. Edits keep its other members.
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
        /// Expiry time of the values.
        #[arg(long, value_name = "TIME")]
        expires: Option<String>,
        /// Comment on the values.
        #[arg(long, value_name = "TEXT")]
        comment: Option<String>,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// Remove values from a list.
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
        ListCommand::Add { name, values, expires, comment, write } => {
            let why = format!("add {} to list {name}", values.join(", "));
            edit(client, name, write, &why, output, |entries| {
                for value in values {
                    let (expires, comment) = (expires.clone(), comment.clone());
                    match entries.iter_mut().find(|known| known.value == *value) {
                        // Without a new expiry or comment the existing entry stays unchanged.
                        Some(_) if expires.is_none() && comment.is_none() => {}
                        Some(known) => (known.expires, known.comment) = (expires, comment),
                        None => {
                            let (value, others) = (value.clone(), Map::new());
                            entries.push(Entry { value, expires, comment, others });
                        }
                    }
                }
                Ok(())
            })
        }
        ListCommand::Remove { name, values, write } => {
            let why = format!("remove {} from list {name}", values.join(", "));
            edit(client, name, write, &why, output, |entries| {
                for value in values {
                    let before = entries.len();
                    entries.retain(|known| known.value != *value);
                    if entries.len() == before {
                        return Err(Failure::new(format!(
                            "{value:?} is not in the list {name}: `verdict admin list show {name}` \
                             shows its values"
                        )));
                    }
                }
                Ok(())
            })
        }
    }
}

fn edit(
    client: &mut dyn Client,
    name: &str,
    write: &WriteArgs,
    why: &str,
    output: &Output,
    change: impl Fn(&mut Vec<Entry>) -> Result<(), Failure>,
) -> CommandResult {
    let object = changes::read(client, ObjectKind::List, name)?;
    let mut list: List = changes::value(&object)?;
    change(&mut list.entries)?;
    let mut edited = object.body.clone();
    changes::patch(&mut edited, &list)?;
    changes::replace(client, &object, edited, &Edit { write, why: why.to_owned() }, output)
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
    }
    let lists = changes::list(client, ObjectKind::List)?;
    let sizes = lists.iter().map(|list| {
        let entries = changes::value::<List>(list)?.entries.len();
        Ok(Size { name: list.name.clone(), revision: list.revision, entries })
    });
    let lists = sizes.collect::<Result<Vec<_>, Failure>>()?;
    if output.is_json() {
        output.json(&Lists { lists });
        return Ok(EXIT_OK);
    }
    let rows = lists
        .into_iter()
        .map(|list| vec![list.name, list.entries.to_string(), list.revision.to_string()]);
    output.table(&["list", "entries", "revision"], rows.collect());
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
    let List { entries } = changes::value(&object)?;
    if output.is_json() {
        output.json(&Shown { name, revision: object.revision, entries });
        return Ok(EXIT_OK);
    }
    let rows = entries
        .into_iter()
        .map(|entry| vec![entry.value, as_text(&entry.expires), as_text(&entry.comment)]);
    output.table(&["value", "expires", "comment"], rows.collect());
    Ok(EXIT_OK)
}
