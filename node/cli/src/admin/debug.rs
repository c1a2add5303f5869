//! The command `verdict admin debug`, which writes a bundle for a report of a problem.
//!
//! The bundle has names, numbers and states. It has no values of objects, no records, and no free
//! text of people, because each of them can hold a secret or an input.

use std::path::PathBuf;

use clap::Args;
use serde_json::{Value as Json, json};
use verdict_api::{
    ALERTS, AUTHORITY, BACKUPS, BLOBS, HISTORY, HistoryFilter, MEMBERS, REFUSALS, STATUS,
};
use verdict_config::Code;
use verdict_disk::{Access, PendingFile};

use crate::client::{Client, call_route};
use crate::output::Output;
use crate::{CommandResult, EXIT_OK, Failure, data, doctor, settings};

/// The text below the options of `debug`.
pub const HELP: &str =
    "The bundle has names, addresses, numbers and states of the responding node. \
It has no keys, values of objects, reasons, records or log.

Example: verdict admin debug --config node.toml --out debug.tar";

/// The word in place of a text that is left out.
const LEFT_OUT: &str = "(left out)";

/// The fields whose texts stay, by their names. A text of any other field is left out.
const PLAIN_FIELDS: [&str; 42] = [
    "address",
    "admin_address",
    "at",
    "author",
    "certified_by",
    "cluster_id",
    "code",
    "content_hash",
    "data_dir",
    "flow",
    "flows",
    "format",
    "http_address",
    "http_advertise",
    "id",
    "issues",
    "kind",
    "last_success_at",
    "level",
    "model",
    "models",
    "name",
    "network",
    "newest",
    "next",
    "now",
    "op",
    "peer_address",
    "peer_advertise",
    "peers",
    "problem",
    "region",
    "resolved_at",
    "role",
    "severity",
    "shown",
    "since",
    "state",
    "subject",
    "until",
    "version",
    "zone",
];

/// Arguments of `debug`.
#[derive(Debug, Args)]
pub struct DebugArgs {
    /// File to write.
    #[arg(long, value_name = "FILE", default_value = "verdict-debug.tar")]
    out: PathBuf,
    /// Settings file of the node, to add its effective settings.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

/// Replaces the texts of all fields that are not known to be plain. So a new field is safe.
fn leave_out_texts(value: &mut Json, is_plain: bool) {
    match value {
        Json::String(text) if !is_plain && !text.is_empty() => LEFT_OUT.clone_into(text),
        Json::Array(items) => items.iter_mut().for_each(|item| leave_out_texts(item, is_plain)),
        Json::Object(fields) => {
            for (name, field) in fields {
                match name.as_str() {
                    // People choose the names of the fields in these.
                    "body" | "evidence" | "headers" | "template" => *field = LEFT_OUT.into(),
                    name => leave_out_texts(field, PLAIN_FIELDS.contains(&name)),
                }
            }
        }
        _ => {}
    }
}

/// Returns the files of a bundle, and the names of the parts that the node did not provide.
fn collect(client: &mut dyn Client) -> (Vec<(&'static str, Json)>, Vec<String>) {
    let (mut parts, mut missing) = (Vec::new(), Vec::new());
    let history = HistoryFilter { limit: Some(200), bodies: Some(false), ..Default::default() };
    for (name, call) in [
        ("members", MEMBERS.call(&Default::default()).into()),
        ("authority", AUTHORITY.call(&()).into()),
        ("blobs", BLOBS.call(&()).into()),
        ("alerts", ALERTS.call(&()).into()),
        ("refusals", REFUSALS.call(&()).into()),
        ("backups", BACKUPS.call(&()).into()),
        ("history", HISTORY.call(&history).into()),
    ] {
        match client.call(&call) {
            Ok(response) => parts.push((name, response.json)),
            Err(failure) => {
                let cause = match doctor::code_of(&failure) {
                    Some(Code::RouteNotFound) => "not set up on this node",
                    code => code.map_or("no response", |code| code.title()),
                };
                missing.push(format!("{name}: {cause}"));
            }
        }
    }
    (parts, missing)
}

/// Writes the bundle.
pub fn run(arguments: &DebugArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    let settings =
        arguments.config.as_ref().map(|path| settings::load_file(path, &[])).transpose()?;
    let status = call_route(client, STATUS.call(&Default::default()))?.untyped().json;
    let (mut parts, missing) = collect(client);
    parts.push(("status", status));
    parts.extend(settings.map(|settings| ("settings", settings::redacted(&settings))));
    parts.iter_mut().for_each(|(_, part)| leave_out_texts(part, false));
    parts.push(("doctor", json!(doctor::check_node(client))));
    let (program, at) = (env!("CARGO_PKG_VERSION"), verdict_supervision::clock::now());
    parts.push(("bundle", json!({ "program": program, "at": at, "missing": missing })));

    let path = &arguments.out;
    let write = || {
        let (pending, file) =
            PendingFile::create(&path.with_added_extension("partial"), Access::Owner)?;
        let mut tar = tar::Builder::new(file);
        for (name, part) in &parts {
            let (name, text) = (format!("verdict-debug/{name}.json"), format!("{part:#}\n"));
            verdict_cluster::archive::append(&mut tar, &name, text.len() as u64, text.as_bytes())?;
        }
        tar.finish()?;
        pending.rename(path)
    };
    if path.exists() && !path.is_file() {
        return Err(Failure::new(format!("{} is no file: name one with --out", path.display())));
    }
    write().map_err(|error| Failure::new(data::unwritable(path, &error)))?;
    let names: Vec<&str> = parts.iter().map(|(name, _)| *name).collect();
    if output.is_json() {
        output.json(&json!({ "file": path, "parts": names, "missing": missing }));
    }
    missing.iter().for_each(|part| output.print(format!("Without {part}.")));
    output.print(format!("Wrote {}: {}.", path.display(), names.join(", ")));
    Ok(EXIT_OK)
}
