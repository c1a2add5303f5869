//! The forms of `backup` and `restore` that use the store, and the verification of any backup.

use std::path::Path;
use std::time::Duration;

use serde_json::json;
use verdict_api::{
    ADOPT_BACKUPS, AdoptedClusters, BACKUPS, BackupAdoption, BackupCheck, BackupJob, BackupList,
    BackupRequest, OtherCluster, START_BACKUP, StoredBackup,
};
use verdict_config::Code;
use verdict_records::backups::restore::{self, RestoreOptions, Restored, is_backup_id};
use verdict_records::recovery;

use super::{BackupArgs, RestoreArgs};
use crate::client::{Client, call_route};
use crate::doctor::describe_other_cluster;
use crate::output::{BAD, GOOD, Output, as_text};
use crate::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Returns an argument if it is the id of a backup, and no file has that name.
pub(super) fn backup_id(argument: Option<&Path>) -> Option<&str> {
    argument.filter(|path| !path.exists())?.to_str().filter(|text| is_backup_id(text))
}

/// Lets the leader do a job, and shows its steps. Returns the ended job, and the backups after it.
fn run_job(
    request: &BackupRequest,
    client: &mut dyn Client,
    output: &Output,
) -> Result<(BackupJob, Vec<StoredBackup>), Failure> {
    let mut has_waited = false;
    let mut last: BackupJob = loop {
        match call_route(client, START_BACKUP.call(&()).body(request)) {
            Err(Failure::Failed(text)) if text.contains(Code::Overloaded.as_str()) => {
                if !std::mem::replace(&mut has_waited, true) {
                    output.note("waiting for the leader's running job");
                }
                std::thread::sleep(POLL_INTERVAL);
            }
            started => break started?.read()?,
        }
    };
    loop {
        std::thread::sleep(POLL_INTERVAL);
        let BackupList { job, backups, .. } = call_route(client, BACKUPS.call(&()))?.read()?;
        let lost = "the leader has another job, or is another node: see `verdict backup --list`";
        let job = job.filter(|job| job.id == last.id).ok_or_else(|| Failure::new(lost))?;
        if job.done {
            return Ok((job, backups.unwrap_or_default()));
        } else if job.step != last.step {
            output.note(&job.step);
        }
        last = job;
    }
}

/// Makes, lists or verifies backups in the cluster's store.
pub(super) fn backup(
    arguments: &BackupArgs,
    client: &mut dyn Client,
    output: &Output,
) -> CommandResult {
    if let Some(cluster) = &arguments.adopt {
        let adoption = BackupAdoption { cluster: cluster.clone(), force: arguments.force };
        let reply = call_route(client, ADOPT_BACKUPS.call(&()).body(&adoption))?;
        return reply.show(output, |result| show_adopted(&result, output));
    }
    if arguments.list {
        let listed = call_route(client, BACKUPS.call(&()))?;
        return listed.show(output, |list| show_backups(&list, output));
    }
    let backup = backup_id(arguments.file.as_deref()).map(str::to_owned);
    let request = BackupRequest { verify: arguments.verify, backup };
    let (BackupJob { backup, error, mut checks, .. }, backups) = run_job(&request, client, output)?;
    if arguments.verify {
        checks.extend(error.map(fault_of_whole));
        return show_verified(backup.as_deref(), &checks, output);
    }
    let made = backups.iter().find(|it| Some(&it.id) == backup.as_ref() && error.is_none());
    let reason = error.as_deref().unwrap_or("the store does not list it");
    let made = made.ok_or_else(|| Failure::new(format!("the backup is not complete: {reason}")))?;
    if output.is_json() {
        output.json(made);
    }
    let StoredBackup { id, revision, journals, records, .. } = made;
    let done = output.styled(GOOD, "Wrote");
    output.print(format!(
        "{done} backup {id}: revision {revision}, {records} records in {journals} journals"
    ));
    Ok(EXIT_OK)
}

fn show_adopted(result: &AdoptedClusters, output: &Output) {
    if result.adopted.is_empty() {
        output.print(
            "Nothing to adopt. `verdict backup --list` names the other clusters in the store.",
        );
    }
    for OtherCluster { cluster_id, backups, erasures, .. } in &result.adopted {
        let done = output.styled(GOOD, "Adopted");
        output.print(format!(
            "{done} cluster {cluster_id}. Backups that now rotate: {backups}. Erasures that now reach \
             them: {erasures}."
        ));
    }
}

fn show_backups(list: &BackupList, output: &Output) {
    let row = |it: &StoredBackup| {
        let numbers = [it.revision, it.journals, it.records].map(|number| number.to_string());
        let verified = it.verified_at.map_or_else(|| "no".to_owned(), |at| as_text(&at));
        let texts = [it.id.clone(), as_text(&it.at), it.cluster_id.clone()];
        texts.into_iter().chain(numbers).chain([verified]).collect()
    };
    match &list.backups {
        Some(backups) if backups.is_empty() => output.print("The store has no complete backup."),
        Some(backups) => {
            let head = ["backup", "at", "cluster", "revision", "journals", "records", "verified"];
            output.table(&head, backups.iter().map(row).collect());
        }
        None => output.print("The leader makes or verifies a backup: ask again after its end."),
    }
    for other in &list.others {
        let (found, remedy) = describe_other_cluster(other);
        output.note(format!("{found}. {remedy}"));
    }
    if let Some(error) = list.job.as_ref().and_then(|job| job.error.as_ref()) {
        output.warn(format!("the last job failed: {error}"));
    }
}

fn fault_of_whole(fault: String) -> BackupCheck {
    BackupCheck { part: "backup".to_owned(), found: None, fault: Some(fault) }
}

/// Verifies a file, or a backup in the store of some settings.
pub(super) fn verify_here(arguments: &BackupArgs, output: &Output) -> CommandResult {
    let (file, id) = (arguments.file.as_deref(), backup_id(arguments.file.as_deref()));
    let (backup, checks) = match (&arguments.config, file.filter(|_| id.is_none())) {
        (Some(config), None) => {
            let settings = crate::settings::load_file(config, &[])?;
            match restore::verify(&settings, id, &|step| output.note(step)) {
                Ok((id, checks)) => (Some(id), checks),
                Err(error) => (id.map(str::to_owned), vec![fault_of_whole(error.to_string())]),
            }
        }
        (_, file) => {
            let file =
                file.ok_or_else(|| Failure::new("name a FILE, or settings with --config"))?;
            let check = recovery::verify_file(file).map_or_else(fault_of_whole, |info| {
                let found = format!("revision {} of cluster {}", info.revision, info.cluster_id);
                BackupCheck { part: "state and models".into(), found: Some(found), fault: None }
            });
            output.note(super::FILE_LACKS);
            (Some(file.display().to_string()), vec![check])
        }
    };
    show_verified(backup.as_deref(), &checks, output)
}

fn show_checks(checks: &[BackupCheck], output: &Output) {
    let row = |check: &BackupCheck| {
        let state = if check.fault.is_some() { "fault" } else { "ok" };
        let text = check.fault.as_ref().or(check.found.as_ref()).cloned().unwrap_or_default();
        vec![check.part.clone(), state.to_owned(), text]
    };
    output.table(&["part", "result", "found"], checks.iter().map(row).collect());
}

fn show_verified(backup: Option<&str>, checks: &[BackupCheck], output: &Output) -> CommandResult {
    let is_good = checks.iter().all(|check| check.fault.is_none());
    if output.is_json() {
        output.json(&json!({ "backup": backup, "ok": is_good, "checks": checks }));
    }
    show_checks(checks, output);
    let (style, word) = if is_good { (GOOD, "Verified") } else { (BAD, "Not verified") };
    output.print(format!("{}: {}", output.styled(style, word), backup.unwrap_or("no backup")));
    Ok(if is_good { EXIT_OK } else { EXIT_FAULTS })
}

/// Creates a new cluster from a backup in the store.
pub(super) fn restore(arguments: &RestoreArgs, output: &Output) -> CommandResult {
    let settings = crate::settings::load_file(&arguments.config, &[])?;
    let RestoreArgs { dry_run, outside_regions, accept_loss, drill, .. } = *arguments;
    let mut other_stores = Vec::new();
    for path in &arguments.with_store {
        other_stores.push(crate::settings::load_file(path, &[])?);
    }

    let (backup, progress) =
        (backup_id(arguments.file.as_deref()), &|step: &str| output.note(step));
    let options = RestoreOptions {
        backup,
        dry_run,
        outside_regions,
        accept_loss,
        drill,
        other_stores: &other_stores,
        ignored_clusters: &arguments.ignore_cluster,
        progress,
    };
    let restored = restore::restore(&settings, &options);
    let Restored { backup, info, rows, checks, left_out, warnings } =
        restored.map_err(|error| Failure::new(error.to_string()))?;
    if output.is_json() {
        let plan =
            super::RestorePlan { info: &info, rows: &rows, dry_run, drill, warnings: &warnings };
        let mut plan = json!(plan);
        (plan["backup"], plan["checks"]) = (json!(backup), json!(checks));
        plan["left_out"] = json!(left_out);
        output.json(&plan);
    }
    show_checks(&checks, output);
    let next = if dry_run { "" } else { " Start the node, then let others join." };
    output.print(format!(
        "{} backup {} of cluster {} as a new cluster. What happened after {} is lost, apart from erasures and revoked keys.{next}",
        output.styled(GOOD, if dry_run { "Would restore" } else { "Restored" }),
        backup.id,
        backup.cluster_id,
        as_text(&backup.at),
    ));
    output.print(arguments.consequences());
    for warning in left_out.iter().chain(&warnings) {
        output.warn(warning);
    }
    Ok(EXIT_OK)
}
