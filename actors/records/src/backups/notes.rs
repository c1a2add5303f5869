//! Erasures on their way to the store, as notes that have no unit in clear text.
//!
//! A note is for one journal. Each member writes those of its own journals, so a running backup is
//! covered, and those of its copies, so that no lost disk takes the only note with it. The node that
//! got the request adds those of all other journals in the backups of keys.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use verdict_actors::{Handle, RuntimeError};
use verdict_config::TimestampMs;

use verdict_cluster::ClusterError;
use verdict_cluster::duty::{Duty, DutyResult, Next};
use verdict_experiments::event::UnitId;
use verdict_journal::{ErasureNote, Journal, JournalId, files};
use verdict_supervision::clock::now;

use super::keys::backup_of;
use super::places::{Step, path_in};
use super::shared::blocking;
use super::stored_notes::{StoredNote, note_object};
use super::wrapping::Locked;
use crate::Records;
use crate::handle::Agent;

/// The folder of the queue in the state folder.
const FOLDER: &str = "erasures";
/// Time for which the response to an erasure waits for the store.
const UPLOAD_WAIT: Duration = Duration::from_millis(1_500);
/// The folder of the copies in the state folder.
pub(crate) const COPIES_FOLDER: &str = "copies";
/// The alert about erasures in the queue.
pub(crate) const WAITING_ALERT: &str = "erasures_waiting";
const CONTEXT: &[u8] = b"waiting erasure";

/// An erasure in the queue.
#[derive(Serialize, Deserialize)]
struct Waiting {
    id: String,
    unit: Option<UnitId>,
    ordered: TimestampMs,
    notes: Vec<(JournalId, ErasureNote)>,
    /// The encrypted unit. Version 11 has it only on the node that got the request.
    sealed: Option<Vec<u8>>,
    /// Whether another node got the request, and writes the notes of other journals.
    #[serde(default)]
    is_passed_on: bool,
}

impl Waiting {
    fn unit_name(&self, runtime: &Handle) -> Step<Option<String>> {
        let Some(sealed) = &self.sealed else { return Ok(None) };
        let name = runtime.journals().current().unseal(sealed, CONTEXT);
        Ok(Some(String::from_utf8(name.ok_or("a waiting erasure does not decrypt")?)?))
    }

    /// Returns whether this node has got a journal since the erasure, as `recover` takes from a backup.
    fn has_missed_journal(&self, runtime: &Handle) -> bool {
        let is_noted = |id| self.notes.iter().any(|(noted, _)| *noted == id);
        !runtime.journals().owned().iter().all(|journal| is_noted(journal.id()))
    }
}

impl Records {
    /// Runs `erase`, and brings the erasure to the store, now or later. `ordered` is `None` on the node
    /// that got the request.
    pub(crate) async fn erase_with_notes(
        &self,
        runtime: &Handle,
        (unit, ordered): (&str, Option<TimestampMs>),
    ) -> Result<bool, RuntimeError> {
        let erase = async {
            let found = runtime.outcomes().erase_unit_before(unit, ordered).await;
            self.erasures.fetch_add(1, Ordering::Release);
            found
        };
        let backups = &self.backups;
        if backups.places.is_none() {
            return erase.await;
        }
        // A note names the keys that exist, so it comes first.
        let (cluster, handle, unit) = (self.clone(), runtime.clone(), unit.to_owned());
        let queued = blocking(move || enqueue(&cluster, &handle, &unit, ordered)).await;
        let found = erase.await?;
        let path = queued.map_err(|error| {
            RuntimeError::Internal(format!(
                "backups still have the unit, so erase it again: {error}"
            ))
        })?;
        if !backups.notes_wait.load(Ordering::SeqCst) {
            let (cluster, handle) = (self.clone(), runtime.clone());
            let uploading = blocking(move || upload(&cluster, &handle, path));
            if !matches!(tokio::time::timeout(UPLOAD_WAIT, uploading).await, Ok(Ok(()))) {
                backups.notes_wait.store(true, Ordering::SeqCst);
            }
        }
        Ok(found)
    }
}

fn enqueue(
    cluster: &Records,
    runtime: &Handle,
    name: &str,
    ordered: Option<TimestampMs>,
) -> Step<PathBuf> {
    let (unit, mut notes) = (runtime.experiments().unit_id(name), Vec::new());
    for journal in runtime.journals().owned() {
        notes.push((journal.id(), ErasureNote::new(journal.folder(), name, unit, ordered)?));
    }
    let data_dir = cluster.backups.data_dir();
    for copy in runtime.journals().copies().list() {
        let folder = data_dir.join(COPIES_FOLDER).join(copy.id.to_string());
        // The copy may have left meanwhile.
        notes.extend(ErasureNote::new(&folder, name, unit, ordered).map(|note| (copy.id, note)));
    }
    let own = runtime.journals().current();
    let (sealed, is_passed_on) =
        (Some(own.seal(None, name.as_bytes(), CONTEXT)?), ordered.is_some());
    let id = ulid::Ulid::from_parts(now().0.unsigned_abs(), rand::random()).to_string();
    let waiting =
        Waiting { id, unit, ordered: ordered.unwrap_or_else(now), notes, sealed, is_passed_on };
    let path = path_in(&data_dir.join(FOLDER), &waiting.id)?;
    files::sync_folder(&data_dir)?;
    files::replace_file(&data_dir.join(FOLDER), &waiting.id, &serde_json::to_vec(&waiting)?)?;
    Ok(path)
}

/// Moves an erasure from the queue to the store. A repetition changes nothing.
fn upload(cluster: &Records, runtime: &Handle, path: PathBuf) -> Step<()> {
    let (backups, places) = (&cluster.backups, cluster.backups.places()?);
    let bytes = match std::fs::read(&path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        bytes => bytes?,
    };
    let waiting: Waiting = serde_json::from_slice(&bytes)?;
    let Waiting { ref id, unit, ordered, ref notes, .. } = waiting;
    let own = cluster.ownership();
    if !own.origin.ancestors.is_empty() {
        // A restore needs the origin to apply these notes to an ancestor's backup.
        places.publish(&own)?;
    }

    let policy = runtime.journals().current().policy();
    // A name that does not decrypt must not hold up the notes.
    let unit_name = waiting.unit_name(runtime).ok().flatten();
    let last_texts = unit_name.map(|name| runtime.journals().current().last_text_tags(&name));
    let last_texts = last_texts.unwrap_or_default();
    let put = |journal: JournalId, note: ErasureNote| -> Step<()> {
        let note = note.with_unit_fields(&policy).with_last_texts(last_texts.clone());
        let cluster_id = Some(own.cluster_id.clone());
        let note = serde_json::to_vec(&StoredNote { unit, ordered, note, cluster_id })?;
        Ok(places.data.put(&note_object(&own, journal, id), &note)?)
    };
    notes.iter().try_for_each(|(journal, note)| put(*journal, note.clone()))?;

    // The node that got the request reaches only the store of its own region.
    let has_other_stores = !backups.found.lock().other_regions.is_empty();
    let is_for_all =
        !waiting.is_passed_on || has_other_stores || waiting.has_missed_journal(runtime);
    if is_for_all && let Some(name) = waiting.unit_name(runtime)? {
        // An unfinished backup may lack its master key, and stays if it is another cluster's.
        let stored = places.keys.list("keys/")?;
        let mut keys = places.backups_of_keys()?;
        keys.retain(|(_, units)| {
            let master = master_object(units);
            stored.iter().any(|object| object.name == master)
        });

        // The newest backup of each journal's keys comes last, and stays.
        let mut others: BTreeMap<_, _> = keys.into_iter().collect();
        others.retain(|journal, _| notes.iter().all(|(own, _)| own != journal));
        for (journal, units) in others {
            let scratch = backups.scratch()?;
            let master = path_in(&scratch.0, "keys/master")?;
            if let Err(error) = places.get_key_file(&master_object(&units), &master) {
                // Another cluster in this store may have its own secret.
                let is_foreign = error.is::<Locked>()
                    && !own.may_change(places.owners()?.owner_of(backup_of(&units)));
                if is_foreign {
                    continue;
                }
                return Err(error);
            }
            // The note names the keys, because their member may be away and never return.
            places.get_key_file(&units, &scratch.0.join("keys/units"))?;
            put(journal, ErasureNote::new(&scratch.0, &name, unit, Some(ordered))?)?;
        }
    }
    backups.must_erase.store(true, Ordering::SeqCst);
    let _ = std::fs::remove_file(path);
    Ok(())
}

fn master_object(units: &str) -> String {
    format!("{}master", units.trim_end_matches("units"))
}

/// Applies the waiting erasures to the journals that `recover` has taken from the store without them.
async fn erase_in_recovered(agent: &Agent) -> Result<(), ClusterError> {
    let (folder, runtime) = (agent.cluster.backups.data_dir().join(FOLDER), agent.runtime.clone());
    let read = move |entry: std::fs::DirEntry| {
        let waiting: Waiting = serde_json::from_slice(&std::fs::read(entry.path()).ok()?).ok()?;
        let name = waiting.unit_name(&runtime).ok()??;
        waiting.has_missed_journal(&runtime).then_some((name, waiting.ordered))
    };
    let reading = move || {
        let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
        Ok(entries.filter_map(read).collect::<Vec<_>>())
    };
    for (unit, ordered) in blocking(reading).await.unwrap_or_default() {
        agent.runtime.outcomes().erase_unit_before(&unit, Some(ordered)).await?;
    }
    Ok(())
}

/// Applies the notes that the store has for an open journal.
pub(crate) async fn erase_by_stored_notes(cluster: &Records, journal: Journal) -> Step<()> {
    let cluster = cluster.clone();
    blocking(move || {
        let Some(places) = &cluster.backups.places else { return Ok(()) };
        let own = cluster.ownership();
        let owners = places.owners()?.with(&own);

        let applies = |author: &str| owners.erases_in(author, &own.cluster_id);
        let found = places.notes_for(journal.id(), &applies)?;
        journal.erase_by_notes(&found.erasures())?;
        found.require_complete()
    })
    .await
}

/// Duty of every member: to upload the erasures that the store did not take at once.
#[derive(Default)]
pub(crate) struct UploadErasures {
    has_begun: bool,
}

impl Duty for UploadErasures {
    type Feature = Records;
    const NAME: &'static str = "erasure_notes";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self::default()
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let (backups, Agent { cluster, runtime, .. }) = (&agent.cluster.backups, agent.clone());
        if backups.places.is_none() {
            return Ok(Next::Change);
        }
        if !self.has_begun {
            erase_in_recovered(agent).await?;
            self.has_begun = true;
        }
        let folder = backups.data_dir().join(FOLDER);
        let uploading = blocking(move || {
            let names = if folder.exists() { files::names(&folder)? } else { Vec::new() };
            let mut result = Ok(());
            for name in names.iter().filter(|name| !name.ends_with(".tmp")) {
                match upload(&cluster, &runtime, folder.join(name)) {
                    Err(error) if error.is::<verdict_store::StoreError>() => return Err(error),
                    // One corrupted entry must not hold up the others.
                    uploaded => result = result.and(uploaded),
                }
            }
            result
        });
        let failure = uploading.await.err();
        backups.notes_wait.store(failure.is_some(), Ordering::SeqCst);
        let text = failure.map(|error| format!("erasures have not reached the backups: {error}"));
        agent.runtime.journals().set_trouble(WAITING_ALERT, text);
        Ok(Next::Period)
    }
}
