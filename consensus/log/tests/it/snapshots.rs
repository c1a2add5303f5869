//! Tests of corrupted snapshots on disk.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use verdict_consensus::{Log, NoPeers, RaftLog, RaftLogOptions, RaftLogRecovery, recover_survivor};

use super::cluster::{bootstrap, open_alone, options, propose, until};

fn few_entries() -> RaftLogOptions {
    RaftLogOptions { snapshot_entries: 20, entries_kept: 1, ..options() }
}

/// Returns the usable snapshots by name, the newest last.
fn snapshots(folder: &Path) -> Vec<PathBuf> {
    let files = std::fs::read_dir(folder.join("snapshots")).unwrap();
    let mut paths: Vec<PathBuf> = files.map(|file| file.unwrap().path()).collect();
    paths.retain(|path| {
        let name = path.file_name().unwrap().to_str().unwrap();
        name.starts_with("snapshot-") && name.ends_with(".vraft")
    });
    paths.sort();
    paths
}

/// Flips a bit in the middle of a file.
fn flip(path: &Path) {
    let mut bytes = std::fs::read(path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(path, bytes).unwrap();
}

fn open(folder: &Path) -> (RaftLog, RaftLogRecovery) {
    RaftLog::open(folder, None, few_entries(), Arc::new(NoPeers)).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_previous_snapshot_and_the_log_replace_a_corrupted_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path().join("raft");
    bootstrap(&folder);
    // The first snapshot has no older one, so its copy replaces it.
    flip(&snapshots(&folder)[0]);
    let log = open_alone(&folder, few_entries()).unwrap();
    for number in 1..=120 {
        propose(&log, number).await.unwrap();
    }
    until("there are two snapshots, and the log before them is gone", || {
        snapshots(&folder).len() == 2 && log.status().purged_index > 0
    })
    .await;
    let hash = log.catalogue().state_hash();
    log.drain().await;

    flip(snapshots(&folder).last().unwrap());
    // This node may be the only survivor, and it has the complete state.
    let recovered = dir.path().join("recovered");
    let report =
        recover_survivor(&folder, &recovered, "another", &few_entries(), |_, _, _| {}).unwrap();
    assert_eq!(report.revision, 120);
    let again = open_alone(&recovered, few_entries()).unwrap();
    assert_eq!(again.catalogue().revision(), 120);
    again.drain().await;

    let (log, _) = open(&folder);
    assert_eq!(log.catalogue().state_hash(), hash);
    log.drain().await;
    // The corruption is counted once, and the remaining snapshot is not deleted.
    assert_eq!(snapshots(&folder).len(), 1);
    let (log, recovery) = open(&folder);
    assert_eq!((recovery.snapshots_corrupted, log.catalogue().state_hash()), (0, hash));
    for number in 121..=200 {
        propose(&log, number).await.unwrap();
    }
    until("there are two snapshots again", || snapshots(&folder).len() == 2).await;
    log.drain().await;
    flip(snapshots(&folder).last().unwrap());
    let (log, recovery) = open(&folder);
    assert_eq!((recovery.snapshots_corrupted, log.catalogue().revision()), (1, 200));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_installed_snapshot_has_a_copy() {
    let mut cluster = super::cluster::Cluster::of(3, few_entries()).await;
    let behind = cluster.follower().await;
    cluster.network.isolate(behind);
    let leader = cluster.leader().await;
    let at = cluster.nodes[&behind].cluster().unwrap().last_index;
    let mut revision = 0;
    for number in 1..=100 {
        revision = propose(&cluster.nodes[&leader], number).await.unwrap().revision;
    }
    let leading = &cluster.nodes[&leader];
    until("the log was purged", || leading.cluster().unwrap().purged_index > at + 1).await;
    cluster.network.heal();
    cluster.agree(revision).await;
    cluster.kill(behind);
    flip(snapshots(&cluster.folder(behind)).last().unwrap());
    cluster.open(behind).unwrap();
    cluster.agree(revision).await;
}

fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let place = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_folder(&entry.path(), &place);
        } else {
            std::fs::copy(entry.path(), place).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupted_newest_snapshot_does_not_prevent_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path().join("raft");
    bootstrap(&folder);
    let log = open_alone(&folder, few_entries()).unwrap();
    for number in 1..=60 {
        propose(&log, number).await.unwrap();
    }
    until("there are two snapshots, and the log before them is gone", || {
        snapshots(&folder).len() == 2 && log.status().purged_index > 0
    })
    .await;
    let hash = log.catalogue().state_hash();
    log.drain().await;
    let newest = snapshots(&folder).pop().unwrap();
    let whole = std::fs::read(&newest).unwrap();
    let flipped = |at: usize| {
        let mut bytes = whole.clone();
        bytes[at] ^= 1;
        bytes
    };
    // Damage to the magic, the hash, the length of the metadata, the metadata and the end;
    // truncated files; an empty file; a file with an extra byte.
    let damages = [
        flipped(0),
        flipped(10),
        flipped(41),
        flipped(60),
        flipped(whole.len() - 1),
        whole[..whole.len() / 2].to_vec(),
        whole[..3].to_vec(),
        Vec::new(),
        [whole.clone(), vec![0]].concat(),
    ];
    for (number, damage) in damages.into_iter().enumerate() {
        let copy = dir.path().join(number.to_string());
        copy_folder(&folder, &copy);
        std::fs::write(snapshots(&copy).last().unwrap(), damage).unwrap();
        let (log, recovery) = open(&copy);
        let found = (recovery.snapshots_corrupted, log.catalogue().state_hash());
        assert_eq!(found, (1, hash), "damage {number}");
        log.drain().await;
    }
    // If both snapshots are corrupted, the node reports it instead of starting with an empty state.
    snapshots(&folder).iter().for_each(|path| flip(path));
    let refused = RaftLog::open(&folder, None, few_entries(), Arc::new(NoPeers));
    let Err(error) = refused else { panic!("it began with nothing") };
    assert_eq!(error.code(), verdict_config::Code::StateDamaged, "{error}");
}
