//! The part of the store that a cluster may change: its own, and that of the clusters that it has adopted.
//!
//! A restore cannot detect whether the old cluster is lost or still runs, so the new one adopts nothing.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_consensus::Checkpoints;
use verdict_journal::JournalId;

pub(crate) const CHECKPOINT: &str = "store_ownership";
/// The most ancestors that a cluster stores. The oldest one goes first.
const ANCESTORS_MAX: usize = 256;

/// The clusters from which `restore` or `recover` made a cluster.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Origin {
    /// Oldest first. Empty for a cluster that was founded, or that a release before version 13 restored.
    pub ancestors: Vec<String>,
    /// The time of the restore. No backup that existed then has a later date.
    pub restored_at: Option<TimestampMs>,
    /// The regions of the members that the restore brought, if it left out other regions.
    pub regions: BTreeSet<String>,
    /// The restored clusters that were only tests, as the operator of this restore has stated.
    pub ignored: BTreeSet<String>,
}

/// The content of the checkpoint, with the id of its cluster.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Ownership {
    #[serde(skip)]
    pub cluster_id: String,
    pub origin: Origin,
    pub adopted: BTreeSet<String>,
    /// The journals that the last restore brought. An ancestor may still write their archive.
    pub restored_journals: BTreeSet<JournalId>,
}

impl Ownership {
    pub fn read(checkpoints: &Checkpoints, cluster_id: &str) -> Self {
        let stored = checkpoints.get(CHECKPOINT);
        let parsed: Option<Self> = stored.and_then(|bytes| serde_json::from_slice(bytes).ok());
        Self { cluster_id: cluster_id.to_owned(), ..parsed.unwrap_or_default() }
    }

    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    pub fn write(&self, checkpoints: &mut Checkpoints) -> Result<(), String> {
        checkpoints.set(CHECKPOINT, Some(self.encode().into()))
    }

    pub fn owns(&self, cluster_id: &str) -> bool {
        self.cluster_id == cluster_id || self.adopted.contains(cluster_id)
    }

    /// Returns whether an ancestor may still run. The tables and all objects without an owner are then
    /// the ancestor's.
    pub fn awaits_adoption(&self) -> bool {
        self.origin.ancestors.iter().any(|ancestor| !self.owns(ancestor))
    }

    /// Returns whether the cluster may change an object. Earlier releases wrote objects without an owner.
    pub fn may_change(&self, owner: Option<&str>) -> bool {
        owner.map_or_else(|| !self.awaits_adoption(), |owner| self.owns(owner))
    }

    pub fn may_archive(&self, journal: JournalId) -> bool {
        !(self.restored_journals.contains(&journal) && self.awaits_adoption())
    }

    /// Returns the ownership of a cluster that `restore` makes from this one.
    pub fn restored(self, at: TimestampMs, restored_journals: BTreeSet<JournalId>) -> Self {
        Self { adopted: BTreeSet::new(), restored_journals, ..self.recovered(at) }
    }

    /// Returns the ownership of a cluster that `recover` makes from this one. The survivor is the same
    /// writer under a new id.
    pub fn recovered(mut self, at: TimestampMs) -> Self {
        let parent = std::mem::take(&mut self.cluster_id);
        if self.origin.ancestors.len() >= ANCESTORS_MAX {
            self.adopted.remove(&self.origin.ancestors.remove(0));
        }

        self.origin.ancestors.push(parent.clone());
        self.origin.restored_at = Some(at);
        self.origin.regions.clear();
        self.adopted.insert(parent);
        self
    }
}
