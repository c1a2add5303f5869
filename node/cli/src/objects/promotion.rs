//! The command `apply --from`, which promotes the catalogue of one cluster to another.
//!
//! Definitions and models travel. What a cluster runs or has learned about its own units stays, on
//! both sides: it is neither copied nor deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal;
use std::path::PathBuf;

use clap::Args;
use serde::Deserialize;
use serde_json::Value as Json;
use verdict_api::{GET_SESSION, LIST_OBJECTS, ObjectListParameters, STATUS};
use verdict_config::catalogue::{CatalogueText, SourceObject, plan_files, read_files};
use verdict_config::definition::{ListKey, RolloutState};
use verdict_config::{ObjectId, ObjectKind, ObjectName, ObjectType};
use verdict_consensus::{Change, Op};

use super::applying::{report_drift, report_no_changes, send};
use super::bases::Identity;
use super::exporting::{fetch_model, record_export};
use super::plan::Folder;
use super::secrets::{hash_lists, skip_hashed_entries};
use super::{ApplyArgs, fetch_kinds, shapes_files, texts};
use crate::admin::{changes, models};
use crate::catalogue_dir::{self, PresentObject, killed_variant};
use crate::client::{Client, HttpClient, call_route, require_success};
use crate::connect::{read_key, with_scheme};
use crate::output::Output;
use crate::{CommandResult, Failure};

/// The cluster from which a catalogue is promoted.
#[derive(Debug, Default, Args)]
pub(super) struct SourceArgs {
    /// Promote the catalogue and the models of the cluster at this URL, in place of a folder.
    #[arg(long, value_name = "URL", conflicts_with = "dir")]
    pub from: Option<String>,
    /// File with an API key of that cluster; default: VERDICT_FROM_API_KEY, or your login. A viewer's key is enough.
    #[arg(long, value_name = "FILE", conflicts_with = "dir")]
    from_key: Option<PathBuf>,
    /// PEM file of the certificate authority that signed that cluster's certificate.
    #[arg(long, value_name = "FILE", conflicts_with = "dir")]
    from_ca: Option<PathBuf>,
    /// Promote without asking.
    #[arg(long, conflicts_with = "dir")]
    yes: bool,
}

impl SourceArgs {
    /// Creates the client of the source. It never gets the target's key.
    fn connect(&self, url: &str) -> Result<HttpClient, Failure> {
        let url = with_scheme(url.to_owned());
        let session = || crate::login::sessions().shift_remove(url.trim_end_matches('/'));
        let key = match &self.from_key {
            Some(file) => read_key(file)?,
            None => std::env::var("VERDICT_FROM_API_KEY").ok().or_else(session).ok_or_else(|| {
                Failure::new(
                    "the cluster of --from needs its own API key: name its file with --from-key, \
                     or set VERDICT_FROM_API_KEY",
                )
            })?,
        };
        let ca = self.from_ca.clone().or_else(|| crate::login::ca_file(&url));
        HttpClient::new(url, Some(key), ca.as_deref())
    }
}

/// The objects of the source at one revision.
struct Source {
    /// The cluster and the revision, for the history.
    origin: String,
    /// The name under which the target remembers the last promotion.
    name: String,
    objects: BTreeMap<ObjectId, Json>,
}

fn read_source(client: &mut HttpClient) -> Result<Source, Failure> {
    let status = client.send(&STATUS.call(&Default::default()))?;
    if status.status == 401 {
        return Err(Failure::new("it does not take the API key of --from-key"));
    }
    let status = require_success(status)?;
    if status["stale"] == true {
        return Err(Failure::new("the node is cut off from its cluster: name another node"));
    }
    if client.send(&GET_SESSION.call(&()))?.json["is_limited"] == true {
        return Err(Failure::new("its key is limited to flows or regions: name one that is not"));
    }
    record_export(client)?;
    let revision = &status["runtime"]["log"]["revision"];
    let mut objects = BTreeMap::new();
    for kind in ObjectKind::ALL {
        if !catalogue_dir::has_files(kind) {
            continue;
        }
        let revision = revision.as_u64();
        let parameters = ObjectListParameters { kind, revision, bodies: None, export: None };
        for object in call_route(client, LIST_OBJECTS.call(&parameters))?.read()?.objects {
            let name = ObjectName::new(kind, object.name.as_str()).map_err(|fault| vec![fault])?;
            objects.insert(ObjectId { kind, name }, object.body);
        }
    }
    let cluster = status["cluster"]["cluster_id"].as_str().unwrap_or_default();
    let origin = format!("revision {revision} of the cluster {cluster}");
    Ok(Source { origin, name: format!("cluster-{}", cluster.to_lowercase()), objects })
}

/// Returns whether an object belongs to the traffic or the units of one cluster.
fn is_local(id: &ObjectId, body: &Json) -> bool {
    match id.object_type() {
        ObjectType::Experiment
        | ObjectType::ExperimentPolicy
        | ObjectType::Rollout
        | ObjectType::Snooze
        | ObjectType::SnoozeList => true,
        ObjectType::Profile => body["source"] == "live",
        other => other.properties().file.is_none(),
    }
}

/// Removes from both sides the objects that a promotion must not touch.
fn leave_out(
    wanted: &mut BTreeMap<ObjectId, Json>,
    present: &mut BTreeMap<ObjectId, PresentObject>,
    output: &Output,
) {
    let mut in_rollouts = BTreeMap::new();
    for (id, object) in present.iter().filter(|(id, _)| id.kind == ObjectKind::RolloutState) {
        let state = RolloutState::deserialize(&object.body).ok();
        let live = state.filter(|state| !state.phase.is_terminal());
        let bases = live.into_iter().flat_map(|state| state.bases.into_keys());
        in_rollouts.extend(bases.map(|base| (base, id.name.clone())));
    }
    let ids: BTreeSet<ObjectId> = wanted.keys().chain(present.keys()).cloned().collect();
    for id in ids {
        let (new, old) = (wanted.get(&id), present.get(&id).map(|object| &object.body));
        let reason = if new.is_some_and(|body| killed_variant(&id, body).is_some()) {
            Some("it is killed in the source".to_owned())
        } else {
            let rollout = in_rollouts.get(&id.to_string());
            rollout.map(|rollout| format!("a change would end the target's rollout {rollout}"))
        };
        if let Some(reason) = reason.as_ref().filter(|_| new != old) {
            output.warn(format!("{id} is not promoted: {reason}"));
        }
        if reason.is_some() || new.into_iter().chain(old).any(|body| is_local(&id, body)) {
            wanted.remove(&id);
            present.remove(&id);
        }
    }
    // A flag keeps the experiment that it has in the target.
    for (id, flag) in wanted.iter_mut().filter(|(id, _)| id.kind == ObjectKind::Flag) {
        let Some(fields) = flag.as_object_mut() else { continue };
        match present.get(id).and_then(|object| object.body.get("experiment")) {
            Some(experiment) => fields.insert("experiment".to_owned(), experiment.clone()),
            None => fields.shift_remove("experiment"),
        };
    }
}

/// Returns objects as the folder that an export of them would be, without the files of models.
fn as_folder(
    source: &mut HttpClient,
    objects: BTreeMap<ObjectId, Json>,
    output: &Output,
) -> Result<CatalogueText, Failure> {
    let empty = CatalogueText::default();
    let mut plan = plan_files(&empty, &objects)?;
    texts::plan(source, &empty, &objects, &mut plan, output)?;
    let mut folder = read_files(&plan.writes)?;
    let mut files = std::mem::take(&mut folder.objects);
    for (id, body) in objects {
        let file = files.remove(&id).map(|object| object.file).unwrap_or_default();
        folder.objects.insert(id.clone(), SourceObject { id, body, file, ownership_file: None });
    }
    Ok(folder)
}

fn body_of(change: &Change) -> Option<Json> {
    serde_json::from_slice(change.body.as_deref()?).ok()
}

fn show_change(change: &Change, present: &BTreeMap<ObjectId, PresentObject>, output: &Output) {
    let before = change.object().ok().and_then(|id| Some(present.get(&id)?.body.clone()));
    let mut bodies = [before, body_of(change)];
    let [old, new] = bodies.each_ref().map(|body| body.as_ref().map(|it| &it["content_hash"]));
    if change.kind == ObjectKind::Model && old != new {
        // The manifests of other weights differ in thousands of lines.
        bodies = [old.cloned(), new.cloned()];
    }
    let [before, after] = bodies;
    changes::show_difference(change.kind, &change.name, before.as_ref(), after.as_ref(), output);
}

fn confirm(origin: &str, output: &Output) -> Result<(), Failure> {
    let mut answer = String::new();
    if std::io::stdin().is_terminal() && !output.is_json() {
        output.note(format!("Promote {origin}? Type yes."));
        std::io::stdin().read_line(&mut answer).map_err(anyhow::Error::from)?;
    }
    if answer.trim() == "yes" {
        return Ok(());
    }
    Err(Failure::new("nothing was changed: confirm with --yes, or only look with --dry-run"))
}

/// Copies a model's folder through this machine. Returns its content hash.
fn copy_model(
    source: &HttpClient,
    target: &mut HttpClient,
    change: &Change,
    output: &Output,
) -> Result<String, Failure> {
    let (scratch, name) = (tempfile::tempdir().map_err(anyhow::Error::from)?, &change.name);
    fetch_model(source, scratch.path(), name)?;
    let files = catalogue_dir::list_dir(&scratch.path().join("models").join(name));
    let files = files.map_err(|error| Failure::new(error.to_string()))?;
    let staged = target.upload_model(files.into_iter().collect(), output)?;
    let hash = staged.read::<models::ModelFolder>()?.content_hash;
    if body_of(change).is_some_and(|body| body["content_hash"] == hash) {
        return Ok(hash);
    }
    Err(Failure::new(format!("the model {name} has changed in the source: run the command again")))
}

/// Shows the difference between two clusters, and applies it to the target.
pub(super) fn promote(arguments: &ApplyArgs, url: &str, output: &Output) -> CommandResult {
    let mut source = arguments.source.connect(url)?;
    let mut target = arguments.target.connect()?;
    let Source { origin, name, mut objects } = read_source(&mut source).map_err(|it| match it {
        Failure::Failed(text) => Failure::new(format!("the cluster of --from: {text}")),
        faults @ Failure::Faults(_) => faults,
    })?;
    objects.iter_mut().for_each(|(id, body)| catalogue_dir::drop_reviewed_entries(id, body));
    let mut present = fetch_kinds(&mut target, shapes_files)?;
    let of_target: Vec<ObjectId> = present.keys().cloned().collect();
    leave_out(&mut objects, &mut present, output);
    if objects.is_empty() {
        return Err(Failure::new(format!("{origin} has nothing to promote: check --from")));
    }
    let has_hashes = |(id, body): &(&ObjectId, &Json)| {
        id.kind == ObjectKind::List && ListKey::is_in(&body["entries"].to_string())
    };
    let hashed: Vec<ObjectId> =
        objects.iter().filter(has_hashes).map(|(id, _)| id.clone()).collect();
    let mut text = as_folder(&mut source, objects, output)?;
    let reason = "each cluster has its own hashes, so apply the list's file to both";
    skip_hashed_entries(&mut text, &hashed, &present, reason, output);
    hash_lists(&mut target, &mut text, &present)?;
    let identity = Identity { name: Some(name), ..Identity::default() };
    let folder = Folder::open(&mut target, &text, &identity, arguments, output)?;
    let mut plan = folder.plan(&mut target, &present, arguments, output)?;

    // An object that is left out keeps its base for the next promotion.
    plan.unpruned.extend(of_target.into_iter().filter(|id| !present.contains_key(id)));

    if plan.is_empty() {
        let message = "The target has what the source has already.";
        return report_no_changes(&mut target, &plan, message, arguments, output);
    }
    plan.changes.iter().for_each(|change| show_change(change, &present, output));
    if arguments.exit_code {
        return Ok(report_drift(&plan, output));
    }
    if !arguments.dry_run && !arguments.source.yes {
        texts::describe(&plan.sources, &plan.changes).iter().for_each(|line| output.print(line));
        confirm(&origin, output)?;
    }
    let mut staged = Vec::new();
    for change in plan.changes.iter().filter(|it| it.kind == ObjectKind::Model && it.op == Op::Put)
    {
        // A model that only gets another owner may be one that the target has learnt.
        let stored = change.object().ok().and_then(|id| present.get(&id));
        let wanted = body_of(change).unwrap_or_default();
        if stored.is_none_or(|stored| stored.body["content_hash"] != wanted["content_hash"]) {
            staged.push(copy_model(&source, &mut target, change, output)?);
        }
    }
    models::wait_until_loaded(&mut target, &staged, output)?;
    let why = arguments.accepted.add_to(&format!("{} (from {origin})", arguments.why));
    send(&mut target, &plan, &why, arguments, output)
}
