//! Models and aliases: `verdict admin model`, and `verdict model push`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde::{Deserialize, Serialize};
use verdict_admin::ObjectChange;
use verdict_api::{ChangeResponse, GET_MODEL, ModelParameters, ModelReadiness, Object};
use verdict_config::ObjectKind;
use verdict_config::kinds::Ownership;

use super::changes::{self, WriteArgs};
use crate::client::{Client, Sent};
use crate::model::{ConversionArgs, import_for_push};
use crate::output::{GOOD, Output};
use crate::{CommandResult, EXIT_OK, Failure, completion, train};

/// Interval between checks of the nodes' progress.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of checks while nodes load a model. After that the model is proposed anyway, and
/// the error names the nodes that are not ready.
const POLLS_MAX: u32 = 600;
/// Number of digits of a content hash in tables.
const DIGITS_SHOWN: usize = 12;

/// Commands for models.
#[derive(Debug, Subcommand)]
pub enum ModelCommand {
    /// List the models and their aliases.
    #[command(after_help = "Example: verdict admin model list")]
    List,
    /// Point an alias to a model version, which all flows with this alias then use.
    #[command(after_help = "Example: verdict admin model activate industry industry-v2")]
    Activate {
        /// Name of the alias.
        #[arg(add = completion::object_names(ObjectKind::Alias))]
        alias: String,
        /// Name of the model.
        #[arg(add = completion::object_names(ObjectKind::Model))]
        model: String,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// Upload a model's folder, wait until every node has loaded it, and add it to the catalogue.
    #[command(
        after_help = "Example: verdict admin model push models/industry-v2 --name industry-v2"
    )]
    Push(Box<PushArgs>),
    /// Show an alias.
    #[command(after_help = "Example: verdict admin model alias industry")]
    Alias {
        /// Name of the alias.
        #[arg(add = completion::object_names(ObjectKind::Alias))]
        name: String,
    },
}

/// Arguments of `model push`.
#[derive(Debug, Args)]
pub struct PushArgs {
    /// Model folder, or any folder or file that `verdict model import` reads.
    #[arg(value_name = "DIR|FILE")]
    dir: PathBuf,
    /// Name of the model in the catalogue.
    #[arg(long, value_name = "NAME")]
    name: String,
    #[command(flatten)]
    write: WriteArgs,
    #[command(flatten)]
    conversion: ConversionArgs,
}

/// The value of an alias.
#[derive(Serialize, Deserialize)]
struct Alias {
    model: String,
}

/// The part of a model's value that identifies its folder.
#[derive(Deserialize)]
pub struct ModelFolder {
    /// Content hash of the folder.
    pub content_hash: String,
}

/// Runs a model command.
pub fn run(command: &ModelCommand, client: &mut dyn Client, output: &Output) -> CommandResult {
    match command {
        ModelCommand::List => list(client, output),
        ModelCommand::Push(arguments) => push(arguments, client, output),
        ModelCommand::Alias { name } => {
            changes::show_object(client, ObjectKind::Alias, name, output)
        }
        ModelCommand::Activate { alias, model, write } => {
            let why = format!("activate model {model} as {alias}");
            let value = changes::to_value(&Alias { model: model.clone() })?;
            let change = put_keeping_ownership(client, ObjectKind::Alias, alias, value)?;
            changes::propose(client, vec![change], write, &why, output)
        }
    }
}

/// Returns a change that replaces an object's value but keeps its owner, purpose and review date.
pub(super) fn put_keeping_ownership(
    client: &mut dyn Client,
    kind: ObjectKind,
    name: &str,
    mut value: serde_json::Value,
) -> Result<ObjectChange, Failure> {
    if let Some(present) = changes::list(client, kind)?.iter().find(|object| object.name == name) {
        Ownership::keep(&present.body, &mut value);
    }
    Ok(changes::put(kind, name, None, value))
}

/// Uploads a model folder, waits until the nodes have loaded it, and adds it to the catalogue.
pub fn push(arguments: &PushArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    /// The response to the change, and the model.
    #[derive(Serialize)]
    struct Pushed<'a> {
        #[serde(flatten)]
        change: &'a serde_json::Value,
        name: &'a str,
        content_hash: &'a str,
    }
    let PushArgs { dir, name, write, conversion } = arguments;
    let imported = import_for_push(dir, name, conversion, output)?;
    let dir = imported.as_ref().map_or(dir.as_path(), tempfile::TempDir::path);
    let model = client.upload_model(train::list_folder(dir)?, output)?;
    let ModelFolder { content_hash } = model.read()?;
    wait_until_loaded(client, std::slice::from_ref(&content_hash), output)?;
    let change = put_keeping_ownership(client, ObjectKind::Model, name, model.json)?;
    let response = changes::send(client, vec![change], write, &format!("push model {name}"))?;
    if output.is_json() {
        output.json(&Pushed { change: &response.json, name, content_hash: &content_hash });
        return Ok(EXIT_OK);
    }
    match changes::read_change(&response)? {
        ChangeResponse::DryRun(_) => changes::show_applied(&response, output),
        ChangeResponse::Applied(done) => {
            changes::show_findings(&done.findings, output);
            let (verb, revision) = (output.styled(GOOD, "Pushed"), done.revision);
            output.print(format!("{verb} model {name} ({content_hash}) at revision {revision}."));
            Ok(EXIT_OK)
        }
    }
}

/// Shows how many nodes have loaded staged models, until all reachable ones have.
pub fn wait_until_loaded(
    client: &mut dyn Client,
    content_hashes: &[String],
    output: &Output,
) -> Result<(), Failure> {
    let bar = output.progress(0, "nodes are loading the models");
    for _ in 0..POLLS_MAX {
        let (mut ready, mut reachable) = (0, 0);
        for content_hash in content_hashes {
            let request =
                GET_MODEL.call(&ModelParameters { name: content_hash.clone() }).verb("readiness");
            let ModelReadiness { nodes, .. } = client.call(&request)?.read()?;
            for node in nodes.iter().filter(|node| node.reachable) {
                reachable += 1;
                ready += u64::from(node.ready);
            }
        }
        bar.set_length(reachable);
        bar.set_position(ready);
        if ready == reachable {
            break;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    bar.finish_and_clear();
    Ok(())
}

fn list(client: &mut dyn Client, output: &Output) -> CommandResult {
    #[derive(Serialize)]
    struct Models {
        models: Vec<Sent<Object>>,
        aliases: Vec<Sent<Object>>,
    }
    let models = changes::list(client, ObjectKind::Model)?;
    let aliases = changes::list(client, ObjectKind::Alias)?;
    if output.is_json() {
        output.json(&Models { models, aliases });
        return Ok(EXIT_OK);
    }
    let targets = aliases.iter().map(|alias| {
        let Alias { model } = changes::value(alias)?;
        Ok((alias.name.as_str(), model))
    });
    let targets: Vec<(&str, String)> = targets.collect::<Result<_, Failure>>()?;
    let rows = models.iter().map(|model| {
        let ModelFolder { content_hash } = changes::value(model)?;
        let names = targets.iter().filter(|(_, target)| *target == model.name);
        let names: Vec<&str> = names.map(|(alias, _)| *alias).collect();
        let content: String = content_hash.chars().take(DIGITS_SHOWN).collect();
        Ok(vec![model.name.clone(), content, names.join(", "), model.revision.to_string()])
    });
    let rows = rows.collect::<Result<_, Failure>>()?;
    output.table(&["model", "content", "aliases", "revision"], rows);
    Ok(EXIT_OK)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::client::tests::FakeNode;
    use crate::output::Output;

    #[test]
    fn a_pushed_model_is_proposed_once_every_reachable_node_has_loaded_it() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("model.json"), r#"{"network":"trees"}"#).unwrap();
        let node = |ready: bool, reachable: bool| json!({ "node_id": 1, "voter": true, "reachable": reachable, "ready": ready, "reason": null });
        let readiness = |ready: bool| json!({ "content_hash": "ab", "nodes": [node(ready, true), node(false, false)] });
        let model = json!({ "content_hash": "ab", "new": 1 });
        let present = json!({ "objects": [{ "kind": "model", "name": "risk", "revision": 3,
            "hash": "", "body": { "content_hash": "cd", "owner": "fraud", "old": 1 } }] });
        let applied = json!({ "revision": 7, "applied": [] });
        let mut requests = Vec::new();
        let mut client = FakeNode {
            responses: vec![model.clone(), readiness(false), readiness(true), present, applied],
            requests: &mut requests,
        };
        let write = WriteArgs::default();
        let arguments = PushArgs {
            dir: folder.path().to_owned(),
            name: "risk".to_owned(),
            write,
            conversion: ConversionArgs::default(),
        };
        assert_eq!(push(&arguments, &mut client, &Output::silent()).ok(), Some(EXIT_OK));
        let paths: Vec<&str> = requests.iter().map(|request| request.path.as_str()).collect();
        let readiness = "/v1/models/ab:readiness";
        assert_eq!(paths, [readiness, readiness, "/v1/objects/model", "/v1/changes"]);
        let change: verdict_admin::ChangeRequest = requests[3].read_body().unwrap();
        // The value is what the node sent, with the members that this program does not know, and the
        // owner of the model that it replaces.
        let expected = json!({ "content_hash": "ab", "new": 1, "owner": "fraud" });
        assert_eq!(change.changes[0].body, Some(expected));
    }
}
