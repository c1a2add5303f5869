//! The command `apply`, which sends the plan of a folder and prints the result.

use serde_json::{Value as Json, json};
use verdict_api::{ChangeResponse, GET_SESSION, Role};
use verdict_compiler::acceptance::refuse_unread_files;
use verdict_config::ObjectKind;
use verdict_config::catalogue::{EXPORT_FILE, FOLDER_FILE, read_files};
use verdict_consensus::{Change, Op};

use super::bases::{Identity, hash_path};
use super::exported_defaults::refuse_exported_defaults;
use super::plan::{Folder, Plan};
use super::secrets::{hash_lists, skip_hashed_entries};
use super::{
    ApplyArgs, editions, fetch_kinds, promotion, propose, read_catalogue, shapes_files, texts,
};
use crate::admin::{changes, models};
use crate::client::{Client, HttpClient, Response, call_route};
use crate::drafts::Drafting;
use crate::merge::{FolderSettings, Strategy};
use crate::output::{BAD, GOOD, Output, WARN};
use crate::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure, catalogue_dir};

/// Applies a catalogue folder, or the catalogue of another cluster, to a node.
pub fn apply(arguments: &ApplyArgs, output: &Output) -> CommandResult {
    let dir = match (&arguments.dir, &arguments.source.from) {
        (Some(dir), _) => dir,
        (None, Some(url)) => return promotion::promote(arguments, url, output),
        (None, None) => return Err(Failure::new("name a folder, or a cluster with --from")),
    };
    let files = read_catalogue(dir)?;
    let mut text = read_files(&files)?;
    let settings = FolderSettings::read(&files)?;
    let why = arguments.accepted.add_to(&settings.add_accepted(&arguments.why));
    let export_note = files.get(EXPORT_FILE).map(Vec::as_slice);
    let mut harms = refuse_unread_files(&text.remarks, &why);
    harms.extend(refuse_exported_defaults(&text, export_note, &why, |_| true));
    if !harms.is_empty() {
        return Err(Failure::Faults(harms));
    }
    for remark in &text.remarks {
        output.note(remark.to_string());
    }
    if settings.asks_to_overwrite && !arguments.no_merge {
        output.note(format!(
            "`merge: false` in {FOLDER_FILE} has no effect: remove it. Only --no-merge overwrites."
        ));
    }
    let identity = Identity { name: settings.name, path_hash: hash_path(dir), export_note };

    let mut client = arguments.target.connect()?;
    let mut present = fetch_kinds(&mut client, shapes_files)?;
    let in_clear = hash_lists(&mut client, &mut text, &present)?.skipped;
    let reason = "only an editor can hash their sensitive values";
    skip_hashed_entries(&mut text, &in_clear, &present, reason, output);
    let folder = Folder::open(&mut client, &text, &identity, arguments, output)?;

    // A publisher's edition goes alone if the rest of the folder becomes a draft, or fails.
    let mut pending = Vec::new();
    if !arguments.dry_run {
        pending = editions::find_new(&text, &folder.bases, &present);
    }
    let mut publish_editions = |client: &mut HttpClient| {
        editions::publish(client, &std::mem::take(&mut pending), &why, output)
    };
    let has_published = arguments.as_draft.is_some() && publish_editions(&mut client);
    if has_published {
        present = fetch_kinds(&mut client, shapes_files)?;
    }

    let plan = folder.plan(&mut client, &present, arguments, output).inspect_err(|_| {
        publish_editions(&mut client);
    })?;
    if plan.is_empty() {
        let message = if has_published {
            "Nothing else differs, so no draft is saved."
        } else if plan.keeps_learnt {
            "The node keeps what it has learnt. Nothing else differs."
        } else {
            "The node says what the folder says already."
        };
        return report_no_changes(&mut client, &plan, message, arguments, output);
    }
    if arguments.exit_code {
        return Ok(report_drift(&plan, output));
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
    send(&mut client, &plan, &why, arguments, output).inspect_err(|_| {
        publish_editions(&mut client);
    })
}

/// Sends a plan whose models are staged, and prints the result.
pub(super) fn send(
    client: &mut HttpClient,
    plan: &Plan<'_>,
    why: &str,
    &ApplyArgs { dry_run, ref as_draft, .. }: &ApplyArgs,
    output: &Output,
) -> CommandResult {
    let Plan { changes, sources, .. } = plan;
    if let Some(name) = as_draft.as_ref().filter(|_| !dry_run) {
        let all = [changes.as_slice(), sources.as_slice()].concat();
        let saved = propose(&mut Drafting::new(client, name, output), &all, why, false)?;
        store_base(client, plan, name.split('@').next(), output)?;
        return changes::show_applied(&saved, output);
    }
    let of_texts = texts::describe(sources, changes);
    let parts = catalogue_dir::batches_with_sources(changes.clone(), sources.clone());
    let count_parts = parts.len();

    let mut responses = Vec::new();
    for part in parts {
        responses.push(match as_draft {
            Some(name) => propose(&mut Drafting::new(client, name, output), &part, why, dry_run)?,
            None => propose(client, &part, why, dry_run)?,
        });
        // A later change set can refer to objects that an earlier one creates, so a dry run covers
        // only the first.
        if dry_run && count_parts > 1 {
            output.note(format!(
                "The changes need {count_parts} change sets; the node looked at the first only."
            ));
            break;
        }
    }
    if !dry_run {
        store_base(client, plan, None, output)?;
    }

    if output.is_json() {
        print_json(join_responses(&responses)?, plan, output);
        return Ok(EXIT_OK);
    }
    for change in changes {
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

/// Has the cluster remember the folder. Only a merge fails without that.
fn store_base(
    client: &mut HttpClient,
    plan: &Plan<'_>,
    draft: Option<&str>,
    output: &Output,
) -> Result<(), Failure> {
    let reason = match plan.folder.bases.store(client, &plan.unpruned, draft) {
        Ok(()) => return Ok(()),
        Err(Failure::Failed(reason)) => reason,
        Err(Failure::Faults(faults)) => verdict_config::fault::summary(&faults),
    };

    // A viewer can apply only a folder that changes nothing.
    let session = call_route(client, GET_SESSION.call(&())).and_then(|reply| reply.read());
    let is_reader = session.is_ok_and(|session| session.role < Role::Editor);
    let message =
        format!("the cluster has the folder's changes, but not its base for merges: {reason}");
    if plan.folder.strategy != Strategy::Replace && !is_reader {
        return Err(Failure::new(format!("{message} Run the command again.")));
    }
    if !(is_reader && plan.is_empty()) {
        output.warn(message);
    }
    Ok(())
}

/// Returns the responses to several change sets as one: the last revision, all changes, and the
/// revision of each change set. A single response stays as the node sent it.
fn join_responses(responses: &[Response]) -> Result<Json, Failure> {
    if let [response] = responses {
        return Ok(response.json.clone());
    }

    let mut applied = Vec::new();
    let mut revisions = Vec::new();
    for response in responses {
        let done: verdict_api::Applied = response.read()?;
        applied.extend(done.applied);
        revisions.push(done.revision);
    }
    Ok(json!({ "revision": revisions.last(), "applied": applied, "change_sets": revisions }))
}

fn print_json(mut result: Json, plan: &Plan<'_>, output: &Output) {
    if let Some(fields) = result.as_object_mut().filter(|_| !plan.later.is_empty()) {
        fields.insert("later_changes".to_owned(), json!(plan.later));
    }
    output.json(&result);
}

/// Ends the command for an empty plan.
pub(super) fn report_no_changes(
    client: &mut HttpClient,
    plan: &Plan<'_>,
    message: &str,
    arguments: &ApplyArgs,
    output: &Output,
) -> CommandResult {
    if !arguments.dry_run {
        store_base(client, plan, None, output)?;
    }

    if output.is_json() {
        print_json(json!({ "applied": [] }), plan, output);
    } else if plan.later.is_empty() {
        output.print(message);
    } else {
        output
            .print("The folder has nothing new. `verdict export` gives it the cluster's changes.");
    }

    let has_drift = !plan.later.is_empty();
    Ok(if arguments.exit_code && has_drift { EXIT_FAULTS } else { EXIT_OK })
}

/// Prints a plan without sending it, so that a viewer's key is enough and no refusal hides the drift.
pub(super) fn report_drift(plan: &Plan<'_>, output: &Output) -> u8 {
    if output.is_json() {
        let describe = |change: &Change| {
            let op = if change.op == Op::Delete { "delete" } else { "put" };
            json!({ "kind": change.kind, "name": change.name, "op": op })
        };
        let applied: Vec<Json> = plan.changes.iter().map(describe).collect();
        print_json(json!({ "dry_run": true, "applied": applied }), plan, output);
    }

    plan.changes.iter().for_each(|change| output.print(change_line(change, output)));
    texts::describe(&plan.sources, &plan.changes).iter().for_each(|line| output.print(line));
    output.print("The folder and the cluster differ.");
    EXIT_FAULTS
}

fn change_line(change: &Change, output: &Output) -> String {
    let sign = match (change.op, change.expected_revision) {
        (Op::Delete, _) => output.styled(BAD, "-"),
        (Op::Put, Some(0)) => output.styled(GOOD, "+"),
        (Op::Put | Op::Patch, _) => output.styled(WARN, "~"),
    };
    format!("{sign} {} {}", change.kind, change.name)
}
