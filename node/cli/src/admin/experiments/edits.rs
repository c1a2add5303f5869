//! The commands `create`, `allocate` and `force`, which put the object of an experiment.

use std::path::{Path, PathBuf};

use clap::Args;
use serde::Deserialize;
use serde_json::{Map, Value as Json, json};
use verdict_config::catalogue::{SourceObject, decode_utf8, read_files, read_yaml};
use verdict_config::definition::{ForcedArm, hash_unit};
use verdict_config::flags::Percent;
use verdict_config::{Faults, ObjectKind};

use crate::admin::changes::{self, Edit, WriteArgs};
use crate::client::Client;
use crate::output::Output;
use crate::{CommandResult, Failure, data};

/// Arguments of `experiment allocate`.
#[derive(Debug, Args)]
pub struct AllocateArgs {
    /// Key of the experiment.
    #[arg(id = "experiment", value_name = "KEY")]
    key: String,
    /// Share of eligible customers or cards (units), 0 to 100 in steps of 0.001.
    #[arg(value_parser = parse_percent)]
    percent: Percent,
    /// Weights of the arms in the part of the allocation that is not open yet.
    #[arg(long, value_name = "A,B", value_delimiter = ',')]
    weights: Vec<u32>,
    #[command(flatten)]
    write: WriteArgs,
}

/// Arguments of `experiment force`.
#[derive(Debug, Args)]
pub struct ForceArgs {
    /// Key of the experiment.
    #[arg(id = "experiment", value_name = "KEY")]
    key: String,
    /// The tester's customer or card id (unit), as requests send it.
    #[arg(long)]
    unit: String,
    /// The arm.
    #[arg(long, required_unless_present = "remove")]
    arm: Option<String>,
    /// Assign the unit like any other again.
    #[arg(long, conflicts_with = "arm")]
    remove: bool,
    #[command(flatten)]
    write: WriteArgs,
}

/// The members of an experiment that the commands edit.
#[derive(Deserialize)]
struct Edited {
    salt: Option<String>,
    arms: Vec<Map<String, Json>>,
    #[serde(default)]
    forced: Vec<ForcedArm>,
}

fn parse_percent(text: &str) -> Result<Percent, String> {
    Percent::new(text.trim_end_matches('%').parse().map_err(|_| "write a number from 0 to 100")?)
}

pub(super) fn create(
    files: &[PathBuf],
    replace: bool,
    write: &WriteArgs,
    client: &mut dyn Client,
    output: &Output,
) -> CommandResult {
    let kinds = [ObjectKind::Experiment, ObjectKind::Metric, ObjectKind::Label];
    let mut puts = Vec::new();
    for file in files {
        let SourceObject { id, body, .. } = read_object(file, &kinds)?;
        puts.push(changes::put(id.kind, id.name.as_str(), (!replace).then_some(0), body));
    }
    changes::propose(client, puts, write, "verdict admin experiment create", output)
}

/// Reads a file as if it were in a catalogue folder, so that faults have lines and columns.
pub fn read_object(path: &Path, kinds: &[ObjectKind]) -> Result<SourceObject, Failure> {
    let in_file = |mut faults: Faults| {
        faults.iter_mut().for_each(|fault| fault.file = None);
        data::in_file(faults, path)
    };
    let bytes = data::read_bytes(path)?;
    let text = decode_utf8(&bytes).map_err(|fault| in_file(vec![fault]))?;
    let json = read_yaml("", text).map_err(in_file)?.json;
    let unnamed = || {
        let keys: Vec<_> = kinds.iter().map(|kind| format!("`{kind}: NAME`")).collect();
        let advice = format!("begin the file with {}", keys.join(" or "));
        Failure::new(format!("{} names no object: {advice}", path.display()))
    };
    let place = kinds.iter().find_map(|kind| {
        let folder = kind.object_type().properties().file?.folder;
        Some(format!("{folder}/{}.yaml", json[kind.as_str()].as_str()?))
    });
    let folder = read_files(&[(place.ok_or_else(unnamed)?, bytes)].into()).map_err(in_file)?;
    folder.objects.into_values().next().ok_or_else(unnamed)
}

pub(super) fn allocate(
    arguments: &AllocateArgs,
    client: &mut dyn Client,
    output: &Output,
) -> CommandResult {
    let AllocateArgs { key, percent, weights, write } = arguments;
    let object = changes::read(client, ObjectKind::Experiment, key)?;
    let mut edited = object.body.clone();
    changes::patch(&mut edited, &json!({ "allocation": percent }))?;
    if !weights.is_empty() {
        let Edited { mut arms, .. } = changes::value(&object)?;
        if weights.len() != arms.len() {
            return Err(Failure::new(format!(
                "{key} has {} arms: give one weight for each",
                arms.len()
            )));
        }
        for (arm, weight) in arms.iter_mut().zip(weights) {
            arm.insert("weight".to_owned(), json!(weight));
        }
        changes::patch(&mut edited, &json!({ "arms": arms }))?;
    }
    let why = format!("verdict admin experiment allocate {key}");
    changes::replace(client, &object, edited, &Edit { write, why }, output)
}

pub(super) fn force(
    arguments: &ForceArgs,
    client: &mut dyn Client,
    output: &Output,
) -> CommandResult {
    let ForceArgs { key, unit, arm, write, .. } = arguments;
    let object = changes::read(client, ObjectKind::Experiment, key)?;
    let Edited { salt, mut forced, .. } = changes::value(&object)?;
    let unit_hash = hex::encode(hash_unit(salt.as_deref().unwrap_or(key), key, unit));
    forced.retain(|forced| forced.unit_hash != unit_hash);
    forced.extend(arm.clone().map(|arm| ForcedArm { unit_hash, arm }));
    forced.sort_by(|left, right| left.unit_hash.cmp(&right.unit_hash));
    let mut edited = object.body.clone();
    changes::patch(&mut edited, &json!({ "forced": (!forced.is_empty()).then_some(forced) }))?;
    let why = format!("verdict admin experiment force {key}");
    changes::replace(client, &object, edited, &Edit { write, why }, output)
}
