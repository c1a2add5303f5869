//! The choice of the backup that a restore or a verification reads. Every function blocks.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use verdict_api::StoredBackup;
use verdict_config::settings::Settings;

use super::owners::Owners;
use super::places::{Manifest, Places, Step};

/// Returns the stores of the settings, and the named backup or else the newest.
pub(crate) fn open_backup(settings: &Settings, id: Option<&str>) -> Step<(Places, Manifest)> {
    let places = Places::require(settings)?;
    let url = &settings.archive.url;
    let ids = places.complete_ids()?;
    if let Some(id) = id.filter(|id| ids.iter().any(|known| known == id)) {
        let manifest = places.manifest(id)??;
        return Ok((places, manifest));
    }
    let all = places.manifests()?;
    // A manifest that cannot be read may be the newest, and its error says so.
    let is_unreadable = |id: &&String| all.iter().all(|manifest| manifest.id != **id);
    let unreadable = ids.iter().find(is_unreadable);
    let newest = unreadable.max(all.first().map(|manifest| &manifest.id));
    let newest = newest.ok_or_else(|| format!("{url} has no complete backup"))?;
    if let Some(id) = id {
        return Err(format!("{url} has no complete backup {id:?}: the newest is {newest}").into());
    }
    let owners = places.owners()?;
    let choices = newest_of_each_cluster(&all, &owners);
    if choices.len() > 1 {
        let describe = |backup: &StoredBackup| {
            let StoredBackup { id, at, cluster_id, revision, records, .. } = backup;
            let remark =
                if owners.is_copy(cluster_id) { ", a copy of a running cluster" } else { "" };
            format!(
                "\n  {id}: {records} records, revision {revision}, {at}, cluster {cluster_id}{remark}"
            )
        };
        let (first, lines) = (&choices[0].id, choices.iter().map(describe).collect::<String>());
        let text = format!("{url} has backups of several clusters: name one, such as {first}");
        return Err(format!("{text}. The newest of each cluster are:{lines}").into());
    }
    let manifest = places.manifest(newest)??;
    Ok((places, manifest))
}

/// Returns the newest backup of each cluster that no other one has replaced, the fullest first and copies
/// last. A cluster that was founded by mistake after a loss has the newest backup, and little in it.
fn newest_of_each_cluster(manifests: &[Manifest], owners: &Owners) -> Vec<StoredBackup> {
    let mut newer: BTreeSet<&str> = BTreeSet::new();
    let mut choices = Vec::new();
    for manifest in manifests {
        let owner = manifest.cluster_id.as_str();
        if !newer.contains(owner) && !newer.iter().any(|other| owners.supersedes(other, owner)) {
            choices.push(manifest.describe());
        }
        newer.insert(owner);
    }

    choices.sort_by_key(|backup| {
        (owners.is_copy(&backup.cluster_id), Reverse((backup.records, backup.revision)))
    });
    choices
}

/// Returns the newest backup of the same cluster that has passed its verification, apart from one.
pub(crate) fn other_verified(places: &Places, failed: &Manifest) -> Option<String> {
    let (all, results) = (places.manifests().ok()?.into_iter(), places.results().ok()?);
    let others = all.filter(|it| it.cluster_id == failed.cluster_id && it.id != failed.id);
    others.map(|manifest| manifest.id).find(|id| results.has_passed(id) && !results.has_failed(id))
}
