//! Duty of the leader: to destroy the keys of erased units in every backup of keys.
//!
//! Only the leader rewrites these objects, so no rewrite undoes another.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use verdict_actors::Handle;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_journal::{ErasureNote, erase_in_folder};
use verdict_supervision::clock::now;
use verdict_time::CalendarInstant;

use super::newest::age_at;
use super::notes::{FOLDER, StoredNote};
use super::places::{Step, path_in, time_of};
use super::shared::{Backups, blocking};
use crate::handle::{Agent, Leader};

/// Time between two looks at the store. After an erasure the leader looks in every round for as long,
/// because the notes of other members may still arrive.
const LOOK_INTERVAL: Duration = Duration::from_secs(30);
/// Time by which a note outlasts the backups from before it. The copy of an absent member may be old.
const NOTE_MARGIN_MS: i64 = 30 * 86_400_000;

/// The notes that are applied to all of some objects with keys, by their names.
#[derive(Default)]
struct Applied {
    notes: BTreeMap<String, ErasureNote>,
    keys: BTreeSet<String>,
}

pub(crate) struct EraseKeys {
    runtime: Handle,
    applied: Applied,
    woken: Option<CalendarInstant>,
    looked: Option<CalendarInstant>,
}

impl LeaderDuty for EraseKeys {
    type Feature = crate::Records;
    const NAME: &'static str = "backup_keys";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(agent: &Agent) -> Self {
        Self {
            runtime: agent.runtime.clone(),
            applied: Applied::default(),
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
        let before = std::mem::take(&mut self.applied);
        let applied = blocking(move || apply_notes(&cluster.backups, before)).await;
        self.looked = Some(CalendarInstant::now());
        let failure = applied.map(|applied| self.applied = applied).err();
        let text = failure.map(|error| format!("backups may have keys of erased units: {error}"));
        self.runtime.journals().set_trouble("backup_keys_unerased", text);
        Ok(Next::Period)
    }
}

fn apply_notes(backups: &Backups, mut before: Applied) -> Step<Applied> {
    let (places, _turn) = (backups.places()?, backups.keys_turn.lock());
    let (keys, mut applied) = (places.backups_of_keys()?, Applied::default());
    let time_in = |name: &str, position| name.split('/').nth(position).and_then(time_of);
    let dates = || keys.iter().filter_map(|(_, units)| time_in(units, 1));
    let oldest = dates().fold(now(), Ord::min);
    // A backup with a date in the future may be older than any note.
    let has_wrong_date = dates().any(|date| age_at(date, now()).is_none());
    let mut new = BTreeSet::new();
    for name in places.data.list(&format!("{FOLDER}/"))?.into_iter().map(|object| object.name) {
        let is_old = time_in(&name, 2).is_some_and(|at| at.0 < oldest.0 - NOTE_MARGIN_MS);
        // The date of a note may be wrong too, so none goes before it is applied.
        if is_old && !has_wrong_date && before.notes.contains_key(&name) {
            places.data.delete(&name)?;
        } else if let Some(note) = before.notes.remove(&name) {
            applied.notes.insert(name, note);
        } else {
            let stored: StoredNote = places.get_json(&name)?;
            applied.notes.insert(name.clone(), stored.note);
            new.insert(name);
        }
    }
    for (journal, units) in keys {
        let (prefix, is_known) = (format!("{FOLDER}/{journal}/"), before.keys.contains(&units));
        let is_due = |name: &String| name.starts_with(&prefix) && (!is_known || new.contains(name));
        let due = applied.notes.iter().filter(|(name, _)| is_due(name));
        let due: Vec<ErasureNote> = due.map(|(_, note)| note.clone()).collect();
        if !due.is_empty() {
            let scratch = backups.scratch()?;
            let path = path_in(&scratch.0, "keys/units")?;
            places.keys.get_to_file(&units, &path)?;
            if erase_in_folder(&scratch.0, &due)? {
                places.keys.put_file(&units, &path)?;
            }
        }
        applied.keys.insert(units);
    }
    Ok(applied)
}
