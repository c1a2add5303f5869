//! Notes of revoked keys in the store, so that no restore accepts such a key again.
//!
//! A note is the empty object `revocations/CLUSTER/REVISION-FINGERPRINT`. Every member writes the same
//! ones, so each region's store has them, and a lost leader takes none with it.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use verdict_cluster::duty::{Duty, DutyResult, Next};
use verdict_config::definition::KeyDefinition;
use verdict_config::{FromText, ObjectKind};
use verdict_consensus::{BackupInfo, Catalogue, Change, HistoryEntry, Log, read_backup};

use super::change_notes::{Note, missing_notes, parse_note};
use super::holds;
use super::owners::Owners;
use super::places::{Places, Step, hash_bytes};
use super::shared::blocking;
use crate::Records;
use crate::handle::Agent;

const FOLDER: &str = "revocations/";
/// The pause after a failure. The alerts of the archive report a store that is away.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// Returns the hash of what a key accepts: an API key, an operator's signature or a group.
fn fingerprint(body: &[u8]) -> Option<String> {
    let key = KeyDefinition::from_text(body).ok()?;
    let digits = key.hash.or(key.public_key).map(|digits| digits.to_ascii_lowercase());
    Some(hash_bytes(digits.or(key.group)?.as_bytes()))
}

/// Returns the notes for the changes after a revision.
fn notes_after(catalogue: &Catalogue, revision: u64) -> Vec<Note> {
    let changes = catalogue.history_entries().take_while(|entry| entry.head.revision > revision);
    let mut revoked: Vec<(u64, String)> = changes.filter_map(|entry| ended_key(entry)).collect();
    if !revoked.is_empty() {
        let keys = catalogue.of_kind(ObjectKind::Key);
        let present: BTreeSet<String> = keys.filter_map(|key| fingerprint(&key.body)).collect();
        revoked.retain(|(_, fingerprint)| !present.contains(fingerprint));
    }
    let names = revoked.iter().map(|(revision, fingerprint)| format!("{revision}-{fingerprint}"));
    names.map(|name| Note { name, content: Vec::new() }).collect()
}

/// Returns the revision and the fingerprint of a key that a change has replaced or deleted.
fn ended_key(entry: &HistoryEntry) -> Option<(u64, String)> {
    if entry.object.kind != ObjectKind::Key {
        return None;
    }

    let before = entry.before.as_ref()?.body.as_deref()?;
    // Most sessions end this way, and an expired key needs no note.
    if KeyDefinition::from_text(before).ok()?.expires.is_some_and(|end| end <= entry.head.at) {
        return None;
    }
    Some((entry.head.revision, fingerprint(before)?))
}

impl Places {
    /// Returns what a restore repeats on a backup's state: revocations, and changes of holds.
    pub fn later_changes(
        &self,
        owners: &Owners,
        state: &Path,
        info: &BackupInfo,
    ) -> Step<Vec<Change>> {
        let mut revoked = BTreeSet::new();
        for object in self.data.list(FOLDER)? {
            let Some((author, revision, fingerprint)) = parse_note(FOLDER, &object.name) else {
                continue;
            };
            if revision > info.revision && owners.erases_in_backups(author, &info.cluster_id) {
                revoked.insert(fingerprint.to_owned());
            }
        }

        let (catalogue, _) = read_backup(state)?;
        let is_revoked =
            |body: &[u8]| fingerprint(body).is_some_and(|hash| revoked.contains(&hash));
        let keys = catalogue.of_kind(ObjectKind::Key).filter(|key| is_revoked(&key.body));
        let deletions = keys.map(|key| Change::delete(ObjectKind::Key, key.id.name.as_str()));
        Ok(deletions.chain(self.later_holds(owners, &catalogue, info)?).collect())
    }
}

fn write_notes(cluster: &Records, catalogue: &Catalogue, after: u64) -> Step<()> {
    let of_keys = notes_after(catalogue, after);
    let of_holds = holds::notes_after(catalogue, after);
    if of_keys.is_empty() && of_holds.is_empty() {
        return Ok(());
    }

    let places = cluster.backups.places()?;
    let own = cluster.ownership();
    if !own.origin.ancestors.is_empty() {
        // A restore needs the origin to apply these notes to an ancestor's backup.
        places.publish(&own)?;
    }

    let folder = format!("{FOLDER}{}/", own.cluster_id);
    for note in missing_notes(&places.data, &folder, of_keys)? {
        places.data.put(&note.name, &note.content)?;
    }
    let folder = format!("{}{}/", holds::FOLDER, own.cluster_id);
    for note in missing_notes(&places.keys, &folder, of_holds)? {
        places.put_key(&note.name, &note.content)?;
    }
    Ok(())
}

/// Duty of every member: to store what a restore must know about changed keys, holds and secrets.
#[derive(Default)]
pub(crate) struct NoteKeyChanges {
    /// The revision up to which the store has all notes; `None` before the first success.
    noted: Option<u64>,
}

impl Duty for NoteKeyChanges {
    type Feature = Records;
    const NAME: &'static str = "key_notes";
    const PERIOD: Duration = Duration::from_millis(100);

    fn new(_: &Agent) -> Self {
        Self::default()
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let catalogue = agent.cluster.log().catalogue();
        let revision = catalogue.revision();
        if agent.cluster.backups.places.is_none() || self.noted == Some(revision) {
            return Ok(Next::Change);
        }

        let cluster = agent.cluster.clone();
        let noted = self.noted;
        let writing = blocking(move || {
            if noted.is_none() {
                cluster.backups.places()?.link_former_keys()?;
            }
            write_notes(&cluster, &catalogue, noted.unwrap_or(0))
        });
        if let Err(error) = writing.await {
            tracing::debug!(%error, "the store lacks notes of changed keys or holds");
            return Ok(Next::After(RETRY_PAUSE));
        }

        self.noted = Some(revision);
        Ok(Next::Change)
    }
}
