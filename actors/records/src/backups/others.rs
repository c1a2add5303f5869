//! The other clusters in a store, and the work that waits for their adoption. Every function blocks.

use std::collections::BTreeSet;

use verdict_api::OtherCluster;
use verdict_config::TimestampMs;
use verdict_config::settings::Settings;

use super::owners::Owners;
use super::places::{Places, Step, time_of};
use super::stored_notes::{NoteName, StoredNote};

/// The most notes that a count of erasures reads, newest first. Each one costs a request.
const NOTES_READ_MAX: usize = 200;

/// A store as one cluster sees it.
pub struct StoreOverview {
    /// The dates of the cluster's complete backups.
    pub backups: Vec<TimestampMs>,
    /// The clusters that it has not adopted.
    pub others: Vec<OtherCluster>,
}

/// Reads the store of some settings without a running node. Without a cluster, all backups count.
///
/// # Errors
/// The settings name no valid store, or the store fails.
pub fn read_overview(settings: &Settings, cluster_id: Option<&str>) -> Step<StoreOverview> {
    let places = Places::require(settings)?;
    let owners = places.owners()?;

    let mut backups = Vec::new();
    for (id, backup) in &owners.backups {
        if backup.is_complete && (cluster_id.is_none() || cluster_id == backup.owner.as_deref()) {
            backups.extend(time_of(id));
        }
    }
    let others = cluster_id.map(|own| describe_others(&places, &owners, own)).transpose()?;
    Ok(StoreOverview { backups, others: others.unwrap_or_default() })
}

/// Describes the clusters that `own` has not adopted.
pub(crate) fn describe_others(
    places: &Places,
    owners: &Owners,
    own: &str,
) -> Step<Vec<OtherCluster>> {
    let mut ids: BTreeSet<&str> =
        owners.backups.values().filter_map(|backup| backup.owner.as_deref()).collect();
    ids.extend(owners.ancestors(own).iter().map(String::as_str));
    ids.extend(owners.adopters(own));
    ids.retain(|other| !owners.owns(own, other));
    if ids.is_empty() {
        return Ok(Vec::new());
    }

    let notes = read_newest_notes(places, owners, own)?;
    let mut others = Vec::new();
    for other in ids {
        let backups = owners.backups_of(other);
        let is_waiting = |note: &&StoredNote| !backups.is_empty() && waits_for(note, owners, other);
        let units: BTreeSet<_> = notes.iter().filter(is_waiting).map(|note| note.unit).collect();

        let is_earlier = |adopter: &&str| owners.descends_from(own, adopter);
        let is_unclaimed = owners.adopters(other).iter().all(is_earlier);
        // After a restore by an earlier release, the cluster has no origin and writes `parquet/`.
        let is_in_origin = owners.descends_from(own, other);
        others.push(OtherCluster {
            cluster_id: other.to_owned(),
            backups: backups.iter().filter(|(_, backup)| backup.is_complete).count() as u64,
            erasures: units.len() as u64,
            ancestor: is_in_origin || owners.succeeds(own, other),
            parquet_folder: is_in_origin.then(|| format!("clusters/{own}/parquet/")),
            may_run: !(owners.has_replaced(own, other) && is_unclaimed),
            adopter: owners.owns(other, own),
        });
    }
    Ok(others)
}

/// Returns whether the backups of a cluster may have the unit of another cluster's note.
fn waits_for(note: &StoredNote, owners: &Owners, cluster: &str) -> bool {
    let restored_at = owners.origin(cluster).and_then(|origin| origin.restored_at);
    let is_foreign = note.cluster_id.as_deref().is_some_and(|id| !owners.owns(id, cluster));
    is_foreign && Some(note.ordered) > restored_at
}

/// Reads the newest notes that hold for a cluster.
fn read_newest_notes(places: &Places, owners: &Owners, own: &str) -> Step<Vec<StoredNote>> {
    let applies = |author: &str| owners.erases_in(author, own);
    let mut names = places.note_names()?;
    names.retain(|name| name.cluster_id.as_deref().is_none_or(applies));
    // One erasure has a note for each journal, all with the same time.
    let order = |name: &NoteName| (name.cluster_id.is_some(), name.written_at);
    names.sort_by_key(order);
    names.dedup_by_key(|name| order(name));

    // The alert `backup_keys_unerased` reports a corrupted note.
    let newest = names.iter().rev().take(NOTES_READ_MAX);
    let notes = newest.filter_map(|name| places.get_json::<StoredNote>(&name.object).ok());
    Ok(notes.filter(|note| note.cluster_id.as_deref().is_some_and(applies)).collect())
}
