//! The clusters that share a store: whose each backup is, and which cluster has replaced which.
//!
//! ```text
//! backups/ID/owner.CLUSTER        empty; the first object of a backup
//! owners/CLUSTER/origin           the clusters from which CLUSTER was restored
//! owners/CLUSTER/adopted/OTHER    empty
//! owners/CLUSTER/beside/OTHER     empty; CLUSTER still ran after OTHER was restored from its backup
//! ```
//!
//! Only CLUSTER writes these objects, and none of them changes. So they need no lock, and a restore can
//! read them when no cluster is left.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use verdict_config::settings::ArchiveSettings;
use verdict_store::StoreError;
use verdict_supervision::clock::now;

use super::ownership::{Origin, Ownership};
use super::places::{Manifest, Places, Step, time_of};

/// Time between two looks for the note of a running cluster.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// Time in which a running cluster notes a restored one in a folder, and in a bucket. Both exceed two
/// of its leader's looks.
pub(super) const FOLDER_SILENCE: Duration = Duration::from_secs(3);
const BUCKET_SILENCE: Duration = Duration::from_secs(45);

/// Returns the time after which a cluster that has not noted a restored one counts as stopped.
pub(super) fn silence_of(store: &ArchiveSettings) -> Duration {
    if store.bucket().is_some() { BUCKET_SILENCE } else { FOLDER_SILENCE }
}

/// What a cluster has published about itself.
#[derive(Default)]
struct Published {
    origin: Origin,
    adopted: BTreeSet<String>,
    beside: BTreeSet<String>,
}

/// A complete or unfinished backup.
#[derive(Default)]
pub(crate) struct ListedBackup {
    /// `None` for an earlier release's backup without a readable manifest.
    pub owner: Option<String>,
    /// Whether it has the object with its owner, which earlier releases did not write.
    is_marked: bool,
    pub is_complete: bool,
}

/// The clusters and backups of a store at one listing.
#[derive(Default)]
pub(crate) struct Owners {
    pub backups: BTreeMap<String, ListedBackup>,
    clusters: BTreeMap<String, Published>,
    /// The lineage of each cluster, if the store has backups of earlier releases.
    lineages: BTreeMap<String, String>,
    /// The clusters that the running restore ignores.
    ignored: BTreeSet<String>,
}

impl Places {
    pub fn mark_owner(&self, id: &str, cluster_id: &str) -> Step<()> {
        Ok(self.data.put(&format!("backups/{id}/owner.{cluster_id}"), &[])?)
    }

    /// Publishes a running cluster's origin and adoptions, and the restored clusters that run beside it.
    pub fn publish(&self, own: &Ownership) -> Step<()> {
        let mut clusters = self.read_published()?;
        let published = clusters.remove(&own.cluster_id).unwrap_or_default();

        let mut missing = Vec::new();
        if published.origin.ancestors != own.origin.ancestors && !own.origin.ancestors.is_empty() {
            missing.push(("origin".to_owned(), serde_json::to_vec(&own.origin)?));
        }
        for other in own.adopted.difference(&published.adopted) {
            missing.push((format!("adopted/{other}"), Vec::new()));
        }
        for (other, Published { origin, .. }) in &clusters {
            let Some(parent) = origin.ancestors.last() else { continue };
            let is_later = *parent == own.cluster_id || origin.restored_at > own.origin.restored_at;
            if own.owns(parent) && is_later && !published.beside.contains(other) {
                missing.push((format!("beside/{other}"), Vec::new()));
            }
        }

        // The archive begins a store, because only it can detect an empty mount point.
        if missing.is_empty() || self.data.region()?.is_none() {
            return Ok(());
        }
        for (name, content) in missing {
            self.data.put(&format!("owners/{}/{name}", own.cluster_id), &content)?;
        }
        Ok(())
    }

    /// Returns whether a cluster runs. It gets the time to note a restored cluster that never starts.
    pub fn is_running(&self, cluster_id: &str) -> Step<bool> {
        let ancestors = vec![cluster_id.to_owned()];
        let origin = Origin { ancestors, restored_at: Some(now()), ..Origin::default() };
        let probe = format!("probe-{}", ulid::Ulid::generate());
        self.publish(&Ownership { cluster_id: probe.clone(), origin, ..Ownership::default() })?;

        let deadline = Instant::now() + silence_of(self.data.settings());
        let mut running: Vec<(String, Published)> = Vec::new();
        while running.is_empty() && Instant::now() < deadline {
            std::thread::sleep(PROBE_INTERVAL);
            running.extend(self.read_published()?);
            running.retain(|(_, published)| published.beside.contains(&probe));
        }

        // These objects do no harm if they stay.
        let _ = self.data.delete(&format!("owners/{probe}/origin"));
        for (other, _) in &running {
            let _ = self.data.delete(&format!("owners/{other}/beside/{probe}"));
        }
        Ok(!running.is_empty())
    }

    fn read_published(&self) -> Step<BTreeMap<String, Published>> {
        let mut clusters: BTreeMap<String, Published> = BTreeMap::new();
        for object in self.data.list("owners/")? {
            let parts: Vec<&str> = object.name.split('/').collect();
            let [_, cluster_id, fact @ ..] = parts.as_slice() else { continue };
            let published = clusters.entry((*cluster_id).to_owned()).or_default();

            match *fact {
                // A cluster with a corrupted origin counts as unrelated until it publishes again.
                ["origin"] => {
                    let bytes = match self.data.get(&object.name, None) {
                        // A restore deletes the origin of its probe.
                        Err(StoreError::Absent(_)) => continue,
                        read => read?,
                    };
                    published.origin = serde_json::from_slice(&bytes).unwrap_or_default();
                }
                ["adopted", other] => {
                    published.adopted.insert(other.to_owned());
                }
                ["beside", other] => {
                    published.beside.insert(other.to_owned());
                }
                _ => {}
            }
        }
        Ok(clusters)
    }

    /// Lists the clusters and their backups.
    pub fn owners(&self) -> Step<Owners> {
        let mut owners = Owners { clusters: self.read_published()?, ..Owners::default() };
        for object in self.data.list("backups/")? {
            let path = object.name.trim_start_matches("backups/").split_once('/');
            let Some((id, name)) = path.filter(|(id, _)| time_of(id).is_some()) else { continue };

            let backup = owners.backups.entry(id.to_owned()).or_default();
            backup.is_complete |= name == "manifest.json";
            if let Some(owner) = name.strip_prefix("owner.") {
                backup.owner = Some(owner.to_owned());
                backup.is_marked = true;
            }
        }
        if owners.backups.values().all(|backup| backup.is_marked) {
            return Ok(owners);
        }

        for (id, backup) in &mut owners.backups {
            let is_known = backup.owner.as_ref().is_some_and(|id| owners.lineages.contains_key(id));
            if is_known || !backup.is_complete {
                continue;
            }
            let manifest = match self.manifest(id) {
                Err(StoreError::Absent(_)) => continue,
                read => read?,
            };
            if let Ok(Manifest { cluster_id, lineage, .. }) = manifest {
                backup.owner = Some(cluster_id.clone());
                owners.lineages.insert(cluster_id, lineage);
            }
        }
        Ok(owners)
    }
}

impl Owners {
    /// Adds what a running cluster may not have published yet.
    pub fn with(mut self, own: &Ownership) -> Self {
        let published = self.clusters.entry(own.cluster_id.clone()).or_default();
        published.origin.clone_from(&own.origin);
        published.adopted.clone_from(&own.adopted);
        self
    }

    /// Treats some restored clusters as copies, although no running cluster has noted them.
    pub fn ignoring(self, ignored: BTreeSet<String>) -> Step<Self> {
        if let Some(unknown) = ignored.iter().find(|cluster| self.ancestors(cluster).is_empty()) {
            let advice = "`verdict restore --dry-run` names those that it can ignore";
            return Err(format!("the store has no restored cluster {unknown:?}: {advice}").into());
        }
        Ok(Self { ignored, ..self })
    }

    fn is_ignored(&self, cluster: &str) -> bool {
        self.ignored.contains(cluster)
            || self.clusters.values().any(|other| other.origin.ignored.contains(cluster))
    }

    pub fn owner_of(&self, id: &str) -> Option<&str> {
        self.backups.get(id)?.owner.as_deref()
    }

    /// Returns the backups of a cluster with their ids, by date.
    pub fn backups_of(&self, cluster: &str) -> Vec<(&String, &ListedBackup)> {
        self.backups.iter().filter(|(_, backup)| backup.owner.as_deref() == Some(cluster)).collect()
    }

    pub fn origin(&self, cluster: &str) -> Option<&Origin> {
        Some(&self.clusters.get(cluster)?.origin)
    }

    pub fn ancestors(&self, cluster: &str) -> &[String] {
        self.origin(cluster).map(|origin| origin.ancestors.as_slice()).unwrap_or_default()
    }

    pub fn descends_from(&self, cluster: &str, other: &str) -> bool {
        self.ancestors(cluster).iter().any(|ancestor| ancestor == other)
    }

    pub fn owns(&self, cluster: &str, other: &str) -> bool {
        let published = self.clusters.get(cluster);
        cluster == other || published.is_some_and(|published| published.adopted.contains(other))
    }

    /// Returns the clusters that have adopted a cluster.
    pub fn adopters(&self, cluster: &str) -> Vec<&str> {
        let all = self.clusters.keys().map(String::as_str);
        all.filter(|other| *other != cluster && self.owns(other, cluster)).collect()
    }

    /// Returns whether `other` has an adopter that is neither an ancestor nor a descendant of `cluster`.
    fn is_adopted_elsewhere(&self, cluster: &str, other: &str) -> bool {
        self.adopters(other).into_iter().any(|adopter| {
            adopter != cluster
                && !self.descends_from(cluster, adopter)
                && !self.descends_from(adopter, cluster)
        })
    }

    /// Returns the nearest ancestor that a cluster has not adopted.
    pub fn unadopted_ancestor(&self, cluster: &str) -> Option<&str> {
        let mut ancestors = self.ancestors(cluster).iter().map(String::as_str);
        ancestors.rfind(|ancestor| !self.owns(cluster, ancestor))
    }

    /// Returns whether the owner of the backup from which a cluster began still ran afterwards.
    fn began_beside_parent(&self, cluster: &str) -> bool {
        let Some(origin) = self.origin(cluster) else { return false };
        let Some(parent) = origin.ancestors.last() else { return false };

        let was_seen = self.clusters.values().any(|other| other.beside.contains(cluster));
        let backups = self.backups_of(parent);
        let has_later_backup = backups.iter().any(|(id, _)| time_of(id) > origin.restored_at);
        (was_seen || has_later_backup) && !self.owns(cluster, parent)
    }

    /// Returns whether a cluster was restored from another one, which has shown no sign of life since.
    pub fn succeeds(&self, cluster: &str, other: &str) -> bool {
        let ancestors = self.ancestors(cluster);
        let position = ancestors.iter().position(|ancestor| ancestor == other);
        let first = ancestors.first().map_or(cluster, String::as_str);
        if position.is_none() && !self.succeeds_by_lineage(first, other) {
            return false;
        }

        let between = ancestors.iter().skip(position.map_or(0, |position| position + 1));
        let mut links = between.map(String::as_str).chain([cluster]);
        !links.any(|link| {
            self.began_beside_parent(link) || (self.is_ignored(link) && !self.owns(link, other))
        })
    }

    /// Does the same for a restore by an earlier release, which published no origin and kept the lineage.
    fn succeeds_by_lineage(&self, cluster: &str, other: &str) -> bool {
        let lineage = self.lineages.get(cluster);
        let first = self.backups_of(cluster).first().map(|(id, _)| *id);
        let earlier = self.backups_of(other);

        lineage.is_some()
            && lineage == self.lineages.get(other)
            && earlier.iter().all(|(id, backup)| !backup.is_marked && Some(*id) < first)
    }

    /// Returns whether a cluster was restored beside a running one, as a staging cluster is.
    pub fn is_copy(&self, cluster: &str) -> bool {
        let mut ancestors = self.ancestors(cluster).iter();
        ancestors.any(|ancestor| !self.owns(cluster, ancestor) && !self.succeeds(cluster, ancestor))
    }

    /// Returns whether a cluster succeeds one that would have shown a sign of life. An earlier release
    /// does not publish that it runs beside a restored cluster.
    pub fn has_replaced(&self, cluster: &str, other: &str) -> bool {
        let would_publish = self.backups_of(other).iter().any(|(_, backup)| backup.is_marked);
        let was_replaced = !self.descends_from(cluster, other) || !self.adopters(other).is_empty();
        self.succeeds(cluster, other)
            && (would_publish || self.origin(other).is_some() || was_replaced)
            && !self.is_adopted_elsewhere(cluster, other)
    }

    /// Returns whether a restore may take a newer backup of `cluster` without asking about `other`.
    pub fn supersedes(&self, cluster: &str, other: &str) -> bool {
        let first = self.ancestors(cluster).first().map_or(cluster, String::as_str);
        let is_own_copy = self.is_copy(other) && self.descends_from(other, first);

        self.owns(cluster, other)
            || self.has_replaced(cluster, other)
            || (is_own_copy && !self.is_copy(cluster))
    }

    /// Returns whether the erasures of `author` hold for a cluster that still exists.
    pub fn erases_in(&self, author: &str, cluster: &str) -> bool {
        self.owns(author, cluster) || self.descends_from(cluster, author)
    }

    /// Returns whether the erasures of `author` may destroy keys in the backups of a cluster. Nobody can
    /// undo that, so a successor counts only after an adoption by itself or by a descendant.
    pub fn destroys_keys_of(&self, author: &str, cluster: &str) -> bool {
        let mut adopters = self.adopters(cluster).into_iter();
        let is_confirmed = adopters.any(|adopter| self.descends_from(adopter, author));
        self.erases_in(author, cluster) || (is_confirmed && self.succeeds(author, cluster))
    }

    /// Returns whether a restore applies the erasures of `author` to a backup of a cluster.
    pub fn erases_in_backups(&self, author: &str, cluster: &str) -> bool {
        self.erases_in(author, cluster) || self.succeeds(author, cluster)
    }
}
