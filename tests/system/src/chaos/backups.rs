//! Backups to the store during the faults, and the proof at the end that they restore.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use tokio::time::Instant;
use verdict_harness::layout::Layout;
use verdict_harness::setup::{Setup, setup};
use verdict_harness::topology::Place;
use verdict_supervision::clock::system_now;

use super::cluster::Cluster;
use super::history::Record;
use super::http::ApiRequest;
use super::load::ClientContext;
use super::records::{self, ARRIVAL_TIMEOUT, Kept, fetch};

/// The settings of backups. Rotation deletes none, so that the end can check each.
pub const SETTINGS: &str = "[backup]\ninterval_seconds = 120\nkeep = 1000\n\
    secret = 'a secret for the backups of one run'\n";
/// The settings with which a restore opens these backups.
const RESTORE_SETTINGS: &str = "[backup]\nsecret = 'a secret for the backups of one run'\n";
const PATH: &str = "/v1/admin/backups";
/// A job reads thousands of small objects, which took a minute on a busy machine.
pub const JOB_TIMEOUT: Duration = Duration::from_secs(600);
const JOB_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A backup that a client has requested, and that has reported success.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    /// Its id.
    pub id: String,
    /// Time of the request, in microseconds.
    pub begin_us: u64,
}

/// The check of a requested or scheduled backup at the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verified {
    /// The backup.
    pub id: String,
    /// Its age by its id. A negative one is from a wrong clock.
    pub age_ms: i64,
    /// What `verdict backup --verify` has printed, if it failed.
    pub fault: Option<String>,
}

/// Lets the leader make or verify a backup, and returns the job after its end.
///
/// # Errors
/// The job does not start, its leader goes, or it takes too long.
pub async fn run_job(cluster: &Cluster, request: &Json) -> Result<Json> {
    let node = cluster.leader().await.context("no leader is seen")?;
    let started = fetch(cluster, node, ApiRequest::post(PATH, request)).await?;
    let until = Instant::now() + JOB_TIMEOUT;
    while Instant::now() < until {
        tokio::time::sleep(JOB_POLL_INTERVAL).await;
        let job = fetch(cluster, node, ApiRequest::get(PATH)).await?["job"].take();
        ensure!(job["id"] == started["id"], "another job has replaced {started}");
        if job["done"] == true {
            return Ok(job);
        }
    }
    bail!("the job {started} does not end")
}

/// Makes a backup, and records its success.
///
/// # Errors
/// The backup fails, as it may during a fault.
pub async fn make(shared: &ClientContext) -> Result<Backup> {
    let begin_us = shared.recorder.now_us();
    let job = run_job(&shared.cluster, &json!({ "verify": false })).await?;
    ensure!(job["error"].is_null(), "the backup fails: {}", job["error"]);
    let id = job["backup"].as_str().context("an id")?.to_owned();
    let backup = Backup { id, begin_us };
    shared.recorder.add(Record::BackedUp(backup.clone()));
    Ok(backup)
}

/// Makes a backup of a repaired cluster. Another job may still run there.
///
/// # Errors
/// No backup succeeds in time.
pub async fn make_after_repair(shared: &ClientContext) -> Result<Backup> {
    let until = Instant::now() + JOB_TIMEOUT;
    loop {
        let made = make(shared).await;
        if made.is_ok() || Instant::now() >= until {
            return made;
        }
        tokio::time::sleep(JOB_POLL_INTERVAL).await;
    }
}

/// Returns the time in a ULID.
fn time_ms_of(id: &str) -> i64 {
    let digit = |letter: char| "0123456789ABCDEFGHJKMNPQRSTVWXYZ".find(letter).unwrap_or(0) as i64;
    id.chars().take(10).fold(0, |time, letter| time * 32 + digit(letter))
}

/// Verifies every backup in a copy of the store, and restores a cluster from `last`.
///
/// # Errors
/// Errors of the harness. Faults of the backups are in the history.
pub async fn record_restores(
    shared: &ClientContext,
    folder: &Path,
    last: Backup,
    is_whole: impl Fn(&[Record], &Backup, &Kept) -> bool,
) -> Result<()> {
    let folder = std::path::absolute(folder)?;
    let store = folder.join("store");
    shared.services.write_store(&store)?;
    let archive = format!("[archive]\nurl = {store:?}\nparquet = false\n{RESTORE_SETTINGS}");
    let settings = folder.join("verify.toml");
    std::fs::write(
        &settings,
        format!("[node]\ndata_dir = {:?}\n{archive}", folder.join("verify")),
    )?;
    let records = shared.recorder.records();
    let program = shared.cluster.program();
    for id in list_reported(&records, &store) {
        let age_ms = system_now().0 - time_ms_of(&id);
        let mut command = Command::new(&program);
        command.args(["backup", "--verify", &id, "--config"]).arg(&settings).stdin(Stdio::null());
        let output = tokio::task::block_in_place(|| command.output())?;
        let printed =
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        let fault = (!output.status.success()).then_some(printed);
        shared.recorder.add(Record::Verified(Verified { id, age_ms, fault }));
    }
    let setup = Setup { sections: archive.leak(), ..setup(0) };
    let layout = Layout { setup, ..Layout::near(&[Place::voter("local", "local")]) };
    let restoring = async {
        let into = folder.join("restored-from-store");
        let new = Cluster::restored_in(&program, &into, layout, Some(Path::new(&last.id))).await?;
        let until = Instant::now() + ARRIVAL_TIMEOUT;
        loop {
            let is_last = Instant::now() >= until;
            let kept = records::read_kept(&new, &records).await;
            let is_settled = kept.as_ref().is_ok_and(|kept| is_whole(&records, &last, kept));
            if is_settled || is_last {
                return kept;
            }
            tokio::time::sleep(JOB_POLL_INTERVAL).await;
        }
    };
    let kept: Result<Kept> = restoring.await;
    let kept = kept.map(Box::new).map_err(|error| format!("{error:#}"));
    shared.recorder.add(Record::RestoredFromStore { backup: last, kept });
    Ok(())
}

/// Returns the backups that have reported success to a client, or have a manifest.
fn list_reported(records: &[Record], store: &Path) -> BTreeSet<String> {
    let requested = records.iter().filter_map(|record| match record {
        Record::BackedUp(backup) => Some(backup.id.clone()),
        _ => None,
    });
    let folders = std::fs::read_dir(store.join("backups")).into_iter().flatten().flatten();
    let complete = folders.filter(|entry| entry.path().join("manifest.json").is_file());
    let complete = complete.map(|entry| entry.file_name().to_string_lossy().into_owned());
    requested.chain(complete).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_id_of_a_backup_begins_with_its_time() {
        assert_eq!(super::time_ms_of("00000001AZ7777777777777777"), 32 * 32 + 10 * 32 + 31);
    }
}
