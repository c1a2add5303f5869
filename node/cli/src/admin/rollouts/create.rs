//! The command `verdict admin rollout create`.

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::{Map, Value as Json, json};
use verdict_config::ObjectKind;
use verdict_config::catalogue::{decode_utf8, read_yaml};

use crate::admin::changes::{self, WriteArgs};
use crate::admin::experiments::read_object;
use crate::admin::models::{ModelFolder, put_keeping_ownership, wait_until_loaded};
use crate::client::Client;
use crate::output::Output;
use crate::{CommandResult, EXIT_OK, Failure, data, train};

pub(super) const HELP: &str = "Example: verdict admin rollout create rollouts/risk-2.yaml
         verdict admin rollout create risk-2 --flow payment --alias risk=risk-2
         verdict admin rollout create stricter --flow payment --rules rules/fraud.yaml";

/// Arguments of `rollout create`. Options add to a file.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// A file that ends in .yaml, .yml or .json; or the key, with --flow or --experiment.
    #[arg(value_name = "FILE|KEY")]
    source: String,
    /// The flow whose decisions are split and judged.
    #[arg(long)]
    flow: Option<String>,
    /// Move an alias to a model of the catalogue.
    #[arg(long, value_name = "ALIAS=MODEL", value_parser = parse_pair)]
    alias: Vec<(String, String)>,
    /// Change the default variant of a flag.
    #[arg(long, value_name = "FLAG=VARIANT", value_parser = parse_pair)]
    flag: Vec<(String, String)>,
    /// Upload a model's folder as the new version of this name.
    #[arg(long, value_name = "NAME=DIR", value_parser = parse_pair)]
    model: Vec<(String, String)>,
    /// Replace a rule set or a flow by the one in a file.
    #[arg(long, value_name = "FILE")]
    rules: Vec<PathBuf>,
    /// Raise the allocation of a running experiment.
    #[arg(long, value_name = "KEY")]
    experiment: Option<String>,
    /// Wait for `verdict admin rollout start`.
    #[arg(long)]
    draft: bool,
    /// Replace a rollout of this key that has not started, or has ended.
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    write: WriteArgs,
}

fn parse_pair(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

pub(super) fn run(
    arguments: &CreateArgs,
    client: &mut dyn Client,
    output: &Output,
) -> CommandResult {
    let CreateArgs { flow, experiment, write, .. } = arguments;
    let (key, mut value) = read_source(arguments)?;
    let mut patch = Map::new();
    for (member, name) in [("flow", flow), ("experiment", experiment)] {
        patch.extend(name.iter().map(|name| (member.to_owned(), json!(name))));
    }
    for (member, pairs) in [("aliases", &arguments.alias), ("flags", &arguments.flag)] {
        let mut all = value[member].as_object().cloned().unwrap_or_default();
        all.extend(pairs.iter().map(|(name, target)| (name.clone(), json!(target))));
        patch.extend((!all.is_empty()).then(|| (member.to_owned(), all.into())));
    }
    let mut objects = value["changes"].as_array().cloned().unwrap_or_default();
    objects.extend(read_challenger(arguments, client, output)?);
    patch.extend((!objects.is_empty()).then(|| ("changes".to_owned(), objects.into())));
    patch.extend(arguments.draft.then(|| ("draft".to_owned(), true.into())));
    changes::patch(&mut value, &patch)?;
    let next = if value["draft"] == true { "start" } else { "show" };
    let put = changes::put(ObjectKind::Rollout, &key, (!arguments.replace).then_some(0), value);
    let why = format!("verdict admin rollout create {key}");
    changes::propose(client, vec![put], write, &why, output)?;
    if !output.is_json() && !write.dry_run {
        output.print(format!("Next: verdict admin rollout {next} {key}"));
    }
    Ok(EXIT_OK)
}

/// Returns the key, and the value to which the options add.
fn read_source(arguments: &CreateArgs) -> Result<(String, Json), Failure> {
    let CreateArgs { source, flow, experiment, alias, flag, model, rules, .. } = arguments;
    let (path, has_target) = (Path::new(source), flow.is_some() || experiment.is_some());
    if has_target && ![".yaml", ".yml", ".json"].iter().any(|ending| source.ends_with(ending)) {
        return Ok((source.clone(), json!({ "rollout": source })));
    }
    if has_target || alias.len() + flag.len() + model.len() + rules.len() > 0 {
        // The file alone need not be valid. The node checks the whole value.
        let bytes = data::read_bytes(path)?;
        let text = decode_utf8(&bytes).map_err(|fault| data::in_file(vec![fault], path))?;
        let value = read_yaml(source, text)?.json;
        if let Some(key) = value["rollout"].as_str() {
            return Ok((key.to_owned(), value));
        }
    }
    let object = read_object(path, &[ObjectKind::Rollout])?;
    Ok((object.id.name.to_string(), object.body))
}

/// Reads the files that the options name, and uploads the models.
fn read_challenger(
    arguments: &CreateArgs,
    client: &mut dyn Client,
    output: &Output,
) -> Result<Vec<Json>, Failure> {
    let mut objects = Vec::new();
    for file in &arguments.rules {
        let object = read_object(file, &[ObjectKind::RuleSet, ObjectKind::Flow])?;
        objects
            .push(json!({ "kind": object.id.kind, "name": object.id.name, "body": object.body }));
    }
    for (name, folder) in &arguments.model {
        let model = client.upload_model(train::list_folder(Path::new(folder))?, output)?;
        wait_until_loaded(client, &[model.read::<ModelFolder>()?.content_hash], output)?;
        let put = put_keeping_ownership(client, ObjectKind::Model, name, model.json)?;
        objects.push(json!({ "kind": put.kind, "name": name, "body": put.body }));
    }
    Ok(objects)
}
