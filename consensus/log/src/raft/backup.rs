//! Backup, restore, and recovery of a cluster from its only surviving node.
//!
//! A backup is a snapshot file of the applied state. It is consistent, contains its own hash and
//! names its cluster. A restore begins a new cluster with another id, so that returning nodes of
//! the old cluster are rejected.

use std::path::Path;
use std::sync::Arc;

use openraft::EntryPayload as Content;
use serde::Serialize;

use super::blobs::{self, ApplyError, Blobs};
use super::folder::{FolderIdentity, FolderStart, Seed, create_raft_folder, open_folder};
use super::log_store::opening;
use super::options::RaftLogOptions;
use super::replicated_state::ReplicatedState;
use super::snapshot_file;
use super::state_machine;
use super::types::{NodeAttributes, NodeId};
use crate::apply::{LogPosition, apply_unchecked};
use crate::catalogue::Catalogue;
use crate::checkpoints::Checkpoints;
use crate::command::{Author, Change, ChangeSet, Propose};
use crate::digest::ContentHash;
use crate::error::{LogError, Unreadable};
use crate::migrations::state as migration;
use crate::state_folder::{corruption, io_error, write_private};

/// The number of entries read at once.
const READ_ENTRIES: u64 = 256;
/// The author of the change with which a restore repeats revocations and holds.
const RESTORE_AUTHOR: &str = "duty:restore";

/// The description of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BackupInfo {
    /// The id of the cluster that the backup comes from.
    pub cluster_id: String,
    /// The revision of the catalogue.
    pub revision: u64,
    /// The index of the last entry in the backup.
    pub log_index: u64,
    /// Length in bytes.
    pub bytes: u64,
    /// SHA-256 of the file.
    pub sha256: ContentHash,
    /// The hash of the state.
    pub state_hash: ContentHash,
    /// The position before which the audit's entries are in files, and not in the state.
    #[serde(skip)]
    pub audit_stored: u64,
    /// The members of the cluster.
    #[serde(skip)]
    pub members: Vec<NodeId>,
}

fn info(state: &ReplicatedState, bytes: &[u8]) -> BackupInfo {
    BackupInfo {
        cluster_id: state.cluster.cluster_id.clone(),
        revision: state.catalogue.revision(),
        log_index: state.last_applied.map_or(0, |id| id.index),
        bytes: bytes.len() as u64,
        sha256: ContentHash::of(bytes),
        state_hash: state.catalogue.state_hash(),
        audit_stored: state.catalogue.audit().map_or(0, |chain| chain.stored()),
        members: state.members.membership().nodes().map(|(id, _)| *id).collect(),
    }
}

/// Writes a state as a backup, atomically and durably.
pub fn write_backup(state: &ReplicatedState, path: &Path) -> Result<BackupInfo, LogError> {
    let bytes = snapshot_file::encode(state)
        .map_err(|error| io_error(path, std::io::Error::other(error.to_string())))?;
    let name = path.file_name().and_then(|name| name.to_str());
    let (Some(folder), Some(name)) = (path.parent(), name) else {
        return Err(io_error(path, std::io::Error::from(std::io::ErrorKind::InvalidInput)));
    };
    let here = if folder.as_os_str().is_empty() { Path::new(".") } else { folder };
    write_private(here, name, &bytes)?;
    Ok(info(state, &bytes))
}

fn read_backup_file(path: &Path) -> Result<(ReplicatedState, BackupInfo), LogError> {
    let file = snapshot_file::SnapshotFile::open(path).map_err(|source| io_error(path, source))?;
    let bytes = file.read().map_err(|source| io_error(path, source))?;
    let state = snapshot_file::decode_state(&bytes)
        .map_err(|unreadable| unreadable.into_log_error(path))?;
    let info = info(&state, &bytes);
    Ok((state, info))
}

/// Reads and verifies a backup, and returns its description.
///
/// # Errors
/// The disk failed, or the backup is corrupted.
pub fn check_backup(path: &Path) -> Result<BackupInfo, LogError> {
    read_backup_file(path).map(|(_, info)| info)
}

/// Returns the migrated catalogue and the checkpoints of a backup.
///
/// # Errors
/// Those of [`check_backup`].
pub fn read_backup(path: &Path) -> Result<(Arc<Catalogue>, Checkpoints), LogError> {
    read_backup_file(path)
        .map(|(state, _)| (migration::in_memory(&state.catalogue), state.cluster.checkpoints))
}

/// Creates the folder of a new cluster's first node from a backup. It keeps the catalogue, the
/// history and the request ids, but not the members. The revision continues at the next multiple of
/// [`REVISION_STEP`](crate::REVISION_STEP). `amend` adapts the checkpoints to the new cluster.
/// The first revision repeats the `later` changes, if there are any.
///
/// # Errors
/// The disk failed, the backup is corrupted, or the new cluster has the id of the old one.
pub fn restore_backup(
    backup: &Path,
    folder: &Path,
    identity: &FolderIdentity,
    attributes: NodeAttributes,
    later: &[Change],
    amend: impl FnOnce(&Catalogue, &mut Checkpoints),
) -> Result<BackupInfo, LogError> {
    let (mut state, info) = read_backup_file(backup)?;
    amend(&migration::in_memory(&state.catalogue), &mut state.cluster.checkpoints);
    create_new_cluster(state, folder, identity, attributes, later)?;
    Ok(info)
}

fn create_new_cluster(
    state: ReplicatedState,
    folder: &Path,
    identity: &FolderIdentity,
    attributes: NodeAttributes,
    later: &[Change],
) -> Result<(), LogError> {
    if state.cluster.cluster_id == identity.cluster_id {
        let detail = "a cluster that begins again needs an id of its own".to_owned();
        return Err(LogError::Foreign { folder: folder.display().to_string(), detail });
    }
    let mut catalogue = Catalogue::clone(&state.catalogue);
    // The old cluster may have made further revisions after this state.
    catalogue.skip_revisions_after_restore();
    let log_index = state.last_applied.map_or(0, |id| id.index);
    repeat_changes(&mut catalogue, later, log_index);

    let seed = Seed {
        version: catalogue.version,
        attributes,
        log_index,
        next_node_id: state.cluster.next_node_id,
        unit_key: state.cluster.unit_key,
        checkpoints: state.cluster.checkpoints,
        catalogue,
    };
    create_raft_folder(folder, identity, FolderStart::Bootstrap(Box::new(seed)))
}

fn repeat_changes(catalogue: &mut Catalogue, changes: &[Change], log_index: u64) {
    if changes.is_empty() {
        return;
    }

    let request_id = format!("verdict-restore-{}", catalogue.next_revision());
    let change_set = ChangeSet::new(request_id, "changed after the backup", changes.to_vec());
    let propose = Propose { change_set, author: Author::named(RESTORE_AUTHOR), at: catalogue.at() };
    apply_unchecked(catalogue, &propose, LogPosition { index: log_index, position: 0 });
}

/// The report of a recovery from the only surviving node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SurvivorReport {
    /// The revision of the catalogue.
    pub revision: u64,
    /// The index of the last entry.
    pub log_index: u64,
    /// Entries that may not have been committed. They are applied, because one of them may have
    /// been acknowledged.
    pub uncertain_entries: u64,
    /// The other members of the old cluster.
    pub left_behind: Vec<NodeId>,
}

/// Begins a new cluster with the state of the only surviving node, when the majority of the old
/// cluster is permanently lost. The node must be stopped. Changes that the others had acknowledged
/// and this node never received are lost. Therefore an operator must decide, and the old folder
/// stays unchanged. `amend` adapts the checkpoints to the new cluster, and gets the members that it
/// leaves behind.
///
/// # Errors
/// The errors of opening the log and of creating the new folder.
pub fn recover_survivor(
    from: &Path,
    to: &Path,
    cluster_id: &str,
    options: &RaftLogOptions,
    amend: impl FnOnce(&Catalogue, &mut Checkpoints, &[NodeId]),
) -> Result<SurvivorReport, LogError> {
    let (_locked, identity) = open_folder(from)?;
    let store_path = from.join("store");
    let engine = (options.engine)(&store_path).map_err(|source| io_error(&store_path, source))?;
    let (store, _) = opening::open(from, engine)?;
    let empty = Catalogue::new(options.limits);
    let (_, shared) = state_machine::open(&from.join("snapshots"), empty, store.purged())?;
    let mut state = shared.state();
    let committed = store.committed().map_or(0, |id| id.index);
    let mut uncertain_entries = 0;
    let last = store.last().map_or(0, |id| id.index);
    let mut next = state.last_applied.map_or(0, |id| id.index.saturating_add(1));
    while next <= last {
        let end = next.saturating_add(READ_ENTRIES);
        let entries = store
            .read(next, end, usize::MAX)
            .map_err(|error| corruption(&store_path, 0, error.to_string()))?;
        let Some(entry) = entries.last() else { break };
        next = entry.log_id.index.saturating_add(1);
        for entry in &entries {
            if entry.log_id.index > committed && !matches!(entry.payload, Content::Blank) {
                uncertain_entries += 1;
            }
            let failed = |error: ApplyError| match error {
                ApplyError::Unreadable(error) => {
                    Unreadable::from(error).into_log_error(&store_path)
                }
                missing => corruption(&store_path, 0, missing.to_string()),
            };
            match state.apply(entry, &Blobs::new()) {
                Err(ApplyError::Missing(wanted)) => {
                    let blobs = blobs::load(options.blobs.as_ref(), &wanted, false);
                    state.apply(entry, &blobs).map_err(failed)?
                }
                applied => applied.map_err(failed)?,
            };
        }
    }
    let members = state.members.membership().clone();
    let node_id = identity.node_id;
    let attributes = members.get_node(&node_id).cloned().unwrap_or_default();
    let report = SurvivorReport {
        revision: state.catalogue.revision(),
        log_index: state.last_applied.map_or(0, |id| id.index),
        uncertain_entries,
        left_behind: members.nodes().map(|(id, _)| *id).filter(|id| *id != node_id).collect(),
    };
    let identity = FolderIdentity { cluster_id: cluster_id.to_owned(), node_id };
    amend(
        &migration::in_memory(&state.catalogue),
        &mut state.cluster.checkpoints,
        &report.left_behind,
    );
    create_new_cluster(state, to, &identity, attributes, &[])?;
    let SurvivorReport { revision, log_index, uncertain_entries, .. } = &report;
    tracing::warn!(
        revision,
        log_index,
        uncertain_entries,
        "a new cluster begins with the state of one node"
    );
    Ok(report)
}

#[cfg(test)]
mod tests;
