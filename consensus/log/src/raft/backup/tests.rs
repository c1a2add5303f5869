//! Tests of backups from clusters with other versions.

use std::sync::Arc;

use verdict_config::{Code, TimestampMs};

use super::*;
use crate::{CLUSTER_VERSION, Log, NoPeers, RaftLog};

/// Writes a backup of a cluster with the given version.
fn backup_of(folder: &Path, version: u16) -> std::path::PathBuf {
    let mut state = ReplicatedState::empty(Catalogue::default());
    state.cluster.cluster_id = "old".to_owned();
    let mut catalogue = Catalogue::clone(&state.catalogue).at_version(version);
    catalogue.revision = 7;
    state.catalogue = Arc::new(catalogue);
    let path = folder.join("backup");
    write_backup(&state, &path).unwrap();
    path
}

fn restore(backup: &Path, to: &Path) -> Result<BackupInfo, LogError> {
    let identity = FolderIdentity { cluster_id: "new".to_owned(), node_id: 1 };
    restore_backup(backup, to, &identity, NodeAttributes::default(), &[], |_, _| {})
}

fn restored(folder: &Path) -> Arc<Catalogue> {
    let options = RaftLogOptions::new(|| TimestampMs(0));
    let (log, _) = RaftLog::open(folder, None, options, Arc::new(NoPeers)).unwrap();
    assert_eq!(log.cluster().unwrap().version, CLUSTER_VERSION);
    assert!(log.unit_key().is_some());
    log.catalogue()
}

#[test]
fn restoring_an_older_version_makes_a_new_revision() {
    let dir = tempfile::tempdir().unwrap();
    let (backup, to) = (backup_of(dir.path(), 2), dir.path().join("raft"));
    assert_eq!(restore(&backup, &to).unwrap().revision, 7);
    let catalogue = restored(&to);
    assert_eq!((catalogue.revision(), catalogue.next_revision()), (1_000_000, 1_000_001));
}

#[test]
fn restoring_the_same_version_keeps_the_revision() {
    let dir = tempfile::tempdir().unwrap();
    let (backup, to) = (backup_of(dir.path(), CLUSTER_VERSION), dir.path().join("raft"));
    restore(&backup, &to).unwrap();
    let catalogue = restored(&to);
    assert_eq!((catalogue.revision(), catalogue.next_revision()), (7, 1_000_000));
}

#[test]
fn a_backup_of_a_newer_version_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let (backup, to) = (backup_of(dir.path(), CLUSTER_VERSION + 1), dir.path().join("raft"));
    let refused = restore(&backup, &to).unwrap_err();
    let (next, own) = (u32::from(CLUSTER_VERSION) + 1, u32::from(CLUSTER_VERSION));
    let LogError::Newer { found, known, .. } = refused else { panic!("{refused}") };
    assert_eq!((found, known), (next, own));
    assert_eq!(check_backup(&backup).unwrap_err().code(), Code::StateVersion);
    assert!(!to.exists());
}
