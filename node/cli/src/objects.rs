//! The commands `apply` and `export`, which exchange whole catalogues with a node.

mod promotion;
mod texts;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use clap::Args;
use serde::Serialize;
use serde_json::Value as Json;
use verdict_admin::{ChangeRequest, ObjectChange, Request};
use verdict_api::{AppliedChange, ChangeResponse, GET_MODEL, ModelParameters, ObjectList};
use verdict_config::catalogue::{CatalogueText, plan_files, read_files};
use verdict_config::{ObjectId, ObjectKind, ObjectName};
use verdict_consensus::{Change, Op};

use super::admin::{changes, models};
use super::client::{Client, HttpClient, Response};
use super::connect::Target;
use super::{CommandResult, EXIT_OK, Failure, data};
use crate::catalogue_dir::{self, PresentObject};
use crate::drafts::Drafting;
use crate::output::{BAD, GOOD, Output, WARN};

/// The text below the options of `apply`.
pub const APPLY_HELP: &str = "A version that learning has promoted from the folder's model stays, with its \
thresholds.

With --from, the command shows the difference and asks. Members, keys, \
experiments, rollouts and snoozes stay as they are.

Examples:
  verdict apply ./catalogue --why \"stricter gambling rules\"
  verdict apply --from https://staging:7700 --from-key staging.key --url https://prod:7700 --key prod.key";

/// Arguments of `apply`.
#[derive(Debug, Args)]
pub struct ApplyArgs {
    /// Catalogue folder to apply.
    #[arg(value_name = "DIR", required_unless_present = "from")]
    dir: Option<PathBuf>,
    #[command(flatten)]
    source: promotion::SourceArgs,
    /// Reason for the history.
    #[arg(long, value_name = "TEXT", default_value = "verdict apply")]
    why: String,
    /// Delete objects that the folder, or the cluster of --from, does not have.
    #[arg(long)]
    prune: bool,
    /// Serve the folder's models and thresholds, also where learning has promoted newer ones.
    #[arg(long)]
    force_models: bool,
    /// Only show the differences.
    #[arg(long)]
    dry_run: bool,
    /// Save the changes as this draft, and publish nothing. NAME@HASH replaces only that content.
    #[arg(long, value_name = "NAME", conflicts_with = "dry_run")]
    as_draft: Option<String>,
    #[command(flatten)]
    target: Target,
}

impl ApplyArgs {
    /// Creates the arguments that apply a complete folder without deleting anything.
    pub fn new(dir: PathBuf, why: &str, target: Target) -> Self {
        let source = promotion::SourceArgs::default();
        Self {
            dir: Some(dir),
            source,
            why: why.to_owned(),
            prune: false,
            force_models: false,
            dry_run: false,
            as_draft: None,
            target,
        }
    }
}

/// Arguments of `export`.
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Folder to write.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    #[command(flatten)]
    target: Target,
}

/// Fetches all objects of the node that can be stored as files.
pub(super) fn fetch(client: &mut dyn Client) -> Result<BTreeMap<ObjectId, PresentObject>, Failure> {
    fetch_kinds(client, catalogue_dir::has_files)
}

/// Returns whether objects of a kind decide what a folder must have.
pub(crate) fn shapes_files(kind: ObjectKind) -> bool {
    catalogue_dir::has_files(kind) || kind == ObjectKind::RolloutState
}

pub(crate) fn fetch_kinds(
    client: &mut dyn Client,
    is_wanted: fn(ObjectKind) -> bool,
) -> Result<BTreeMap<ObjectId, PresentObject>, Failure> {
    let mut present = BTreeMap::new();
    for kind in changes::kinds_of_cluster(client)?.into_iter().filter(|kind| is_wanted(*kind)) {
        let response = client.call(&Request::Objects { kind, names_only: false })?;
        for object in response.read::<ObjectList>()?.objects {
            let name = ObjectName::new(kind, object.name.as_str()).map_err(|fault| vec![fault])?;
            let object = PresentObject { revision: object.revision, body: object.body };
            present.insert(ObjectId { kind, name }, object);
        }
    }
    Ok(present)
}

/// The changes that make a node match a folder.
struct Plan {
    changes: Vec<Change>,
    /// The changes of the objects' texts.
    sources: Vec<Change>,
    /// Whether the results of learning differ from the folder.
    keeps_learnt: bool,
}

impl Plan {
    const fn is_empty(&self) -> bool {
        self.changes.is_empty() && self.sources.is_empty()
    }
}

fn plan(
    client: &mut HttpClient,
    text: &CatalogueText,
    present: &BTreeMap<ObjectId, PresentObject>,
    &ApplyArgs { prune, force_models, .. }: &ApplyArgs,
    output: &Output,
) -> Result<Plan, Failure> {
    let mut changes = catalogue_dir::changes(text, present, prune).map_err(anyhow::Error::from)?;
    let keeps_learnt = merge_learnt(client, text, &mut changes, force_models, output)?;
    for held in catalogue_dir::describe_held_kills(text, present, prune) {
        output.warn(held);
    }
    for (id, file) in &text.objects {
        if present
            .get(id)
            .and_then(|it| catalogue_dir::hold_listed(id, &file.body, &it.body))
            .is_some()
        {
            output.warn(format!(
                "the list {} keeps the hashes that reviewers and Block have added",
                id.name
            ));
        }
    }
    let sources = texts::changes(client, text, &changes, output)?;
    Ok(Plan { changes, sources, keeps_learnt })
}

/// Takes out of a folder's changes what would undo the cluster's learning, and warns of each
/// difference. Returns whether there is any.
pub(crate) fn merge_learnt(
    client: &mut dyn Client,
    text: &CatalogueText,
    changes: &mut Vec<Change>,
    force: bool,
    output: &Output,
) -> Result<bool, Failure> {
    let matters = |kind| catalogue_dir::shapes_learning(kind) || kind == ObjectKind::Rollout;
    if !changes.iter().any(|change| matters(change.kind)) {
        return Ok(false);
    }

    let present = fetch_kinds(client, catalogue_dir::shapes_learning)?;
    let mut notes = catalogue_dir::keep_learnt(text, &present, changes, force);
    if !force {
        notes.extend(catalogue_dir::keep_versions(text, &present, changes));
    }
    notes.iter().for_each(|note| output.warn(note));
    Ok(!notes.is_empty())
}

/// Applies a catalogue folder, or the catalogue of another cluster, to a node.
pub fn apply(arguments: &ApplyArgs, output: &Output) -> CommandResult {
    let dir = match (&arguments.dir, &arguments.source.from) {
        (Some(dir), _) => dir,
        (None, Some(url)) => return promotion::promote(arguments, url, output),
        (None, None) => return Err(Failure::new("name a folder, or a cluster with --from")),
    };
    let files = read_catalogue(dir)?;
    let text = read_files(&files)?;
    for remark in &text.remarks {
        output.note(remark.to_string());
    }
    let mut client = arguments.target.connect()?;
    let present = fetch_kinds(&mut client, shapes_files)?;
    let plan = plan(&mut client, &text, &present, arguments, output)?;
    if plan.is_empty() && plan.keeps_learnt {
        return report_no_changes(
            "The node keeps what it has learnt. Nothing else differs.",
            output,
        );
    }
    if plan.is_empty() {
        return report_no_changes("The node says what the folder says already.", output);
    }
    // A dry run sends the models too, because the node checks that it can load them. The node
    // removes models that no object names.
    let mut staged = Vec::new();
    for change in plan.changes.iter().filter(|it| it.kind == ObjectKind::Model && it.op == Op::Put)
    {
        let folder = dir.join("models").join(&change.name);
        let prefix = format!("models/{}/", change.name);
        let inner = files.keys().filter_map(|path| path.strip_prefix(&prefix));
        let places = inner.map(|path| (path.to_owned(), folder.join(path))).collect();
        let model = client.upload_model(places, output)?;
        staged.push(model.read::<models::ModelFolder>()?.content_hash);
    }
    models::wait_until_loaded(&mut client, &staged, output)?;
    send(&mut client, plan, &arguments.why, arguments, output)
}

/// Sends a plan whose models are staged, and prints the result.
fn send(
    client: &mut HttpClient,
    plan: Plan,
    why: &str,
    &ApplyArgs { dry_run, ref as_draft, .. }: &ApplyArgs,
    output: &Output,
) -> CommandResult {
    let Plan { changes, sources, .. } = plan;
    if let Some(name) = as_draft {
        let all = [changes, sources].concat();
        return changes::show_applied(
            &propose(&mut Drafting::new(client, name, output), &all, why, false)?,
            output,
        );
    }
    let of_texts = texts::describe(&sources, &changes);
    let parts = catalogue_dir::batches_with_sources(changes.clone(), sources);
    let (count_parts, mut responses) = (parts.len(), Vec::new());
    for part in parts {
        responses.push(propose(client, &part, why, dry_run)?);
        // A later change set can refer to objects that an earlier one creates, so a dry run covers
        // only the first.
        if dry_run && count_parts > 1 {
            output.note(format!(
                "The changes need {count_parts} change sets; the node looked at the first only."
            ));
            break;
        }
    }
    if output.is_json() {
        print_responses(&responses, output)?;
        return Ok(EXIT_OK);
    }
    for change in &changes {
        output.print(change_line(change, output));
    }
    of_texts.iter().for_each(|line| output.print(line));
    let mut revision = 0;
    for response in &responses {
        revision = match changes::read_change(response)? {
            ChangeResponse::Applied(done) => {
                changes::show_findings(&done.findings, output);
                done.revision
            }
            ChangeResponse::DryRun(effect) => {
                changes::show_findings(&effect.findings, output);
                effect.revision
            }
        };
    }
    let verb = if dry_run { "Would make" } else { "Made" };
    let count = changes.len() + of_texts.len();
    let noun = if count == 1 { "change" } else { "changes" };
    let parts = if count_parts > 1 && !dry_run {
        format!(", in {count_parts} change sets")
    } else {
        String::new()
    };
    output.print(format!("{verb} revision {revision} of {count} {noun}{parts}."));
    Ok(EXIT_OK)
}

/// Sends a change set.
pub(super) fn propose(
    client: &mut dyn Client,
    changes: &[Change],
    why: &str,
    dry_run: bool,
) -> Result<Response, Failure> {
    let changes = changes.iter().map(|change| ObjectChange {
        kind: change.kind,
        name: change.name.to_string(),
        op: change.op,
        expected_revision: change.expected_revision,
        body: change.body.as_deref().and_then(|body| serde_json::from_slice(body).ok()),
    });
    client.call(&Request::Change(ChangeRequest {
        request_id: changes::request_id(),
        why: why.to_owned(),
        dry_run,
        changes: changes.collect(),
    }))
}

/// Prints the responses to several change sets as one: the last revision, all changes, and the
/// revision of each change set. A single response is printed as the node sent it.
fn print_responses(responses: &[Response], output: &Output) -> Result<(), Failure> {
    #[derive(Serialize)]
    struct Merged {
        revision: u64,
        applied: Vec<AppliedChange>,
        change_sets: Vec<u64>,
    }
    if let [response] = responses {
        output.json(&response.json);
        return Ok(());
    }
    let mut merged = Merged { revision: 0, applied: Vec::new(), change_sets: Vec::new() };
    for response in responses {
        let done: verdict_api::Applied = response.read()?;
        merged.revision = done.revision;
        merged.applied.extend(done.applied);
        merged.change_sets.push(done.revision);
    }
    output.json(&merged);
    Ok(())
}

fn report_no_changes(text: &str, output: &Output) -> CommandResult {
    #[derive(Serialize)]
    struct NothingApplied {
        applied: [(); 0],
    }
    if output.is_json() {
        output.json(&NothingApplied { applied: [] });
    } else {
        output.print(text);
    }
    Ok(EXIT_OK)
}

fn change_line(change: &Change, output: &Output) -> String {
    let sign = match (change.op, change.expected_revision) {
        (Op::Delete, _) => output.styled(BAD, "-"),
        (Op::Put, Some(0)) => output.styled(GOOD, "+"),
        (Op::Put | Op::Patch, _) => output.styled(WARN, "~"),
    };
    format!("{sign} {} {}", change.kind, change.name)
}

fn read_catalogue(dir: &Path) -> Result<BTreeMap<String, Vec<u8>>, Failure> {
    catalogue_dir::read_dir(dir).map_err(|error| Failure::new(error.to_string()))
}

/// Writes the JSON Schemas for editors next to the files that refer to them.
pub fn write_schemas(dir: &Path) -> Result<(), Failure> {
    catalogue_dir::write_schemas(dir).map_err(|error| Failure::new(error.to_string()))
}

/// An export that deletes fewer files than this is always allowed.
const DELETES_CHECKED_MIN: usize = 3;

/// Rejects an export that would delete most files of a folder. The usual cause is a node that has
/// no catalogue yet, and the folder may be the only copy.
fn reject_mass_deletes(deleted: usize, files: usize, dir: &Path) -> Result<(), Failure> {
    if deleted < DELETES_CHECKED_MIN || deleted * 2 <= files {
        return Ok(());
    }
    Err(Failure::new(format!(
        "the node lacks the objects of {deleted} of the {files} files and models in {}, and the \
         export would delete them: export to an empty folder, or delete them first",
        dir.display(),
    )))
}

/// Puts an export into the audit. An older node has none, and rejects the parameter.
fn record_export(client: &HttpClient) -> Result<(), Failure> {
    let audited = verdict_api::ObjectListParameters {
        kind: ObjectKind::Flow,
        revision: None,
        bodies: Some(false),
        export: Some(true),
    };
    client.send(&verdict_api::LIST_OBJECTS.call(&audited)).map(drop)
}

/// Writes a node's catalogue to a folder. Files with equivalent content stay unchanged.
pub fn export(arguments: &ExportArgs, output: &Output) -> CommandResult {
    #[derive(Serialize)]
    struct Exported<'a> {
        dir: &'a Path,
        written: usize,
        deleted: usize,
        models: usize,
    }
    let mut client = arguments.target.connect()?;
    record_export(&client)?;
    let present = fetch_kinds(&mut client, shapes_files)?;
    let stored = |id: &ObjectId| Some(present.get(id)?.body.clone());
    let objects: BTreeMap<ObjectId, Json> = present
        .iter()
        .filter(|(id, _)| catalogue_dir::has_files(id.kind))
        .map(|(id, object)| (id.clone(), catalogue_dir::exported_value(id, &object.body, stored)))
        .collect();
    std::fs::create_dir_all(&arguments.dir)
        .map_err(|error| Failure::new(data::unwritable(&arguments.dir, &error)))?;
    let stored_files = read_catalogue(&arguments.dir)?;
    let text = read_files(&stored_files)?;
    let mut plan = plan_files(&text, &objects)?;
    texts::plan(&mut client, &text, &objects, &mut plan, output)?;
    let written = plan.writes.len();
    let mut deleted = plan.deletes.len() + plan.model_deletes.len();
    let files: BTreeSet<&str> = text.objects.values().map(|object| object.file.as_str()).collect();
    reject_mass_deletes(deleted, files.len(), &arguments.dir)?;
    for (path, bytes) in &plan.writes {
        data::write_bytes(&arguments.dir.join(path), bytes)?;
    }
    for path in &plan.deletes {
        std::fs::remove_file(arguments.dir.join(path)).map_err(anyhow::Error::from)?;
    }
    for path in &plan.model_deletes {
        std::fs::remove_dir_all(arguments.dir.join(path)).map_err(anyhow::Error::from)?;
    }
    write_schemas(&arguments.dir)?;
    let bar = output.progress(plan.models.len() as u64, "fetching models");
    for name in plan.models.keys() {
        let fetched = fetch_model(&client, &arguments.dir, name.as_str())?;

        // A file of the earlier version, such as its card, would make the folder another model.
        let prefix = format!("models/{name}/");
        let earlier = stored_files.keys().filter(|path| path.starts_with(&prefix));
        for path in earlier.map(|path| arguments.dir.join(path)) {
            if !fetched.contains(&path) {
                std::fs::remove_file(path).map_err(anyhow::Error::from)?;
                deleted += 1;
            }
        }
        bar.inc(1);
    }
    bar.finish_and_clear();
    if output.is_json() {
        let (dir, models) = (&arguments.dir, plan.models.len());
        output.json(&Exported { dir, written, deleted, models });
    } else {
        output.print(format!(
            "Wrote {written} files and {} model folders to {}; deleted {deleted}.",
            plan.models.len(),
            arguments.dir.display(),
        ));
    }
    Ok(EXIT_OK)
}

/// Writes the files of a model, and returns their paths.
fn fetch_model(client: &HttpClient, dir: &Path, name: &str) -> Result<Vec<PathBuf>, Failure> {
    let folder = dir.join("models").join(name);
    let body = client.read_stream(&GET_MODEL.call(&ModelParameters { name: name.to_owned() }))?;
    let mut archive = tar::Archive::new(body);
    let mut written = Vec::new();
    for entry in archive.entries().map_err(anyhow::Error::from)? {
        let mut entry = entry.map_err(anyhow::Error::from)?;
        // `unpack_in` never writes outside the folder, regardless of the paths in the stream.
        std::fs::create_dir_all(&folder).map_err(anyhow::Error::from)?;
        entry.unpack_in(&folder).map_err(anyhow::Error::from)?;
        written.push(folder.join(entry.path().map_err(anyhow::Error::from)?));
    }
    Ok(written)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_export_never_deletes_most_of_a_folder() {
        let allowed = |deleted, files| reject_mass_deletes(deleted, files, Path::new("c")).is_ok();
        assert!(allowed(0, 0) && allowed(2, 2) && allowed(3, 6));
        assert!(!allowed(3, 3) && !allowed(4, 6) && !allowed(86, 86));
    }
}
