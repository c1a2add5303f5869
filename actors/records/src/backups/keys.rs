//! Duty of the leader: to destroy the keys of erased units in every backup that the cluster owns.
//!
//! Only the leader rewrites these objects, or the member that it asks in another region. So no rewrite
//! undoes another.

use std::collections::BTreeSet;
use std::collections::btree_map::Entry;
use std::sync::atomic::Ordering;
use std::time::Duration;

use verdict_actors::Handle;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_journal::{ErasureNote, JournalId, erase_in_folder};
use verdict_supervision::clock::now;
use verdict_time::CalendarInstant;

use super::newest::age_at;
use super::places::{Step, path_in, time_of};
use super::region_messages::{StoreTask, TaskResult};
use super::regions::run_in;
use super::shared::{AppliedNotes, blocking};
use super::stored_notes::NoteName;
use crate::Records;
use crate::handle::{Agent, Leader};

/// Time between two looks at the store. After an erasure the leader looks in every round for as long,
/// because the notes of other members may still arrive.
const LOOK_INTERVAL: Duration = Duration::from_secs(30);
/// Time by which a note outlasts the backups from before it. The copy of an absent member may be old.
const NOTE_MARGIN_MS: i64 = 30 * 86_400_000;

pub(crate) struct EraseKeys {
    runtime: Handle,
    /// The number of this node's erasures before the last run that reached all stores.
    erasures: u64,
    woken: Option<CalendarInstant>,
    looked: Option<CalendarInstant>,
}

impl LeaderDuty for EraseKeys {
    type Feature = Records;
    const NAME: &'static str = "backup_keys";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(agent: &Agent) -> Self {
        Self {
            runtime: agent.runtime.clone(),
            erasures: agent.cluster.erasures_performed(),
            woken: None,
            looked: None,
        }
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let (cluster, backups) = (leader.cluster.clone(), &leader.cluster.backups);
        if backups.places.is_none() {
            return Ok(Next::Change);
        }

        if backups.must_erase.swap(false, Ordering::SeqCst) {
            self.woken = Some(CalendarInstant::now());
        }
        let is_recent =
            |at: Option<CalendarInstant>| at.is_some_and(|at| at.elapsed() < LOOK_INTERVAL);
        if is_recent(self.looked) && !is_recent(self.woken) {
            return Ok(Next::Period);
        }

        let erasures = cluster.erasures_performed();
        // An earlier leader may have rewritten the keys, so a term begins with all notes.
        let mut results = vec![erase_keys(&cluster, self.looked.is_none()).await];
        let other_regions = backups.found.lock().other_regions.clone();
        for region in other_regions {
            let result = run_in(&cluster, &region, &StoreTask::Erase).await;
            results.push(result.map(|result| match result {
                Some(TaskResult::Unerased(cause)) => Some(format!("in {region}: {cause}")),
                _ => None,
            }));
        }
        self.looked = Some(CalendarInstant::now());
        if results.iter().all(Result::is_ok) {
            self.erasures = erasures;
        }

        // Without an erasure, a store that is away has only the alert of the archive.
        let has_erased = erasures != self.erasures;
        let cause = results.into_iter().find_map(|result| match result {
            Ok(cause) => cause,
            Err(error) => has_erased.then(|| error.to_string()),
        });
        let text = cause.map(|cause| format!("backups may have keys of erased units: {cause}"));
        self.runtime.journals().set_trouble("backup_keys_unerased", text);
        Ok(Next::Period)
    }
}

/// Applies the new notes in this node's store. Returns the cause if a note waits. An error means that the
/// store fails while no note is known to wait.
pub(super) async fn erase_keys(cluster: &Records, from_start: bool) -> Step<Option<String>> {
    let cluster = cluster.clone();
    blocking(move || {
        let mut applied = cluster.backups.keys_turn.lock();
        let adopted = cluster.ownership().adopted;
        if from_start || adopted != applied.adopted {
            *applied = AppliedNotes { adopted, ..AppliedNotes::default() };
        }

        match apply_new_notes(&cluster, &mut applied) {
            Err(error) if applied.is_behind => Ok(Some(error.to_string())),
            result => result.map(|()| None),
        }
    })
    .await
}

fn apply_new_notes(cluster: &Records, applied: &mut AppliedNotes) -> Step<()> {
    let places = cluster.backups.places()?;
    let names = places.note_names()?;
    if names.is_empty() {
        applied.is_behind = false;
        return Ok(());
    }
    applied.is_behind |= names != applied.names;

    let keys = places.backups_of_keys()?;
    let objects: BTreeSet<String> = keys.iter().map(|(_, units)| units.clone()).collect();
    applied.is_behind |= objects != applied.keys;
    if !applied.is_behind {
        return Ok(());
    }

    apply_notes(cluster, &names, &keys, applied)?;
    applied.is_behind = false;
    applied.keys = objects;
    applied.names = names;
    delete_old_notes(cluster, applied)
}

/// Returns the id of the backup that has an object with keys.
pub(super) fn backup_of(object: &str) -> &str {
    object.split('/').nth(1).unwrap_or_default()
}

/// Applies new notes to all keys that the cluster owns, and all notes to its new keys.
fn apply_notes(
    cluster: &Records,
    names: &[NoteName],
    keys: &[(JournalId, String)],
    applied: &mut AppliedNotes,
) -> Step<()> {
    let places = cluster.backups.places()?;
    let own = cluster.ownership();
    let owners = places.owners()?.with(&own);
    let known: BTreeSet<&String> = applied.names.iter().map(|name| &name.object).collect();

    for (journal, units) in keys {
        let owner = owners.owner_of(backup_of(units));
        if !own.may_change(owner) {
            continue;
        }
        let applies = |author: &str| match owner.filter(|owner| *owner != own.cluster_id) {
            Some(adopted) => owners.destroys_keys_of(author, adopted),
            None => owners.erases_in(author, &own.cluster_id),
        };

        let mut due: Vec<ErasureNote> = Vec::new();
        for name in names.iter().filter(|name| name.journal == *journal) {
            let is_applied = applied.keys.contains(units) && known.contains(&name.object);
            if is_applied || !name.cluster_id.as_deref().is_none_or(applies) {
                continue;
            }
            let stored = match applied.notes.entry(name.object.clone()) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => entry.insert(places.get_json(&name.object)?),
            };
            if stored.cluster_id.as_deref().is_none_or(applies) {
                due.push(stored.note.clone());
            }
        }
        if due.is_empty() {
            continue;
        }

        let scratch = cluster.backups.scratch()?;
        let path = path_in(&scratch.0, "keys/units")?;
        let envelope = places.get_key_file(units, &path)?;
        if erase_in_folder(&scratch.0, &due)? {
            places.replace_key_file(units, &path, envelope)?;
        }
    }
    Ok(())
}

/// Deletes the cluster's applied notes that are older than the backups of all clusters.
fn delete_old_notes(cluster: &Records, applied: &mut AppliedNotes) -> Step<()> {
    let listed: BTreeSet<&String> = applied.names.iter().map(|name| &name.object).collect();
    applied.notes.retain(|object, _| listed.contains(object));

    let dates = || applied.keys.iter().filter_map(|units| time_of(backup_of(units)));
    let own = cluster.ownership();
    // A backup with a date in the future may be older than any note. The date of a note may be wrong
    // too, so none goes before it has reached the backups of the ancestors.
    if own.awaits_adoption() || dates().any(|date| age_at(date, now()).is_none()) {
        return Ok(());
    }

    let places = cluster.backups.places()?;
    let oldest = dates().fold(now(), Ord::min);
    for name in &applied.names {
        let is_old = name.written_at.is_some_and(|at| at.0 < oldest.0 - NOTE_MARGIN_MS);
        if is_old && own.may_change(name.cluster_id.as_deref()) {
            places.data.delete(&name.object)?;
        }
    }
    Ok(())
}
