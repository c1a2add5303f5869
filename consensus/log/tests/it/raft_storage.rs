//! Tests of disk failures, corruption and lost data under the replicated log.

use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};

use verdict_config::Code;
use verdict_consensus::{
    EngineBatch, Log, LogEngine, Peer, PeerChannel, PeerFuture, PeerTransport, ProposeError,
    RaftLogOptions, open_sled,
};

use super::cluster::{Cluster, bootstrap, open_alone, options, propose, until};

/// An engine whose writes or syncs fail with a preset error of the operating system.
struct Failing {
    inner: Arc<dyn LogEngine>,
    sync_errno: Arc<AtomicI32>,
    write_errno: Arc<AtomicI32>,
}

fn errno(number: &AtomicI32) -> io::Result<()> {
    match number.load(Ordering::SeqCst) {
        0 => Ok(()),
        number => Err(io::Error::from_raw_os_error(number)),
    }
}

impl LogEngine for Failing {
    fn write(&self, batch: EngineBatch) -> io::Result<()> {
        errno(&self.write_errno)?;
        self.inner.write(batch)
    }

    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.inner.get(key)
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> io::Result<()> {
        self.inner.scan(from, to, visit)
    }

    fn sync(&self) -> io::Result<()> {
        errno(&self.sync_errno)?;
        self.inner.sync()
    }
}

#[derive(Default, Clone)]
struct Faults {
    sync_errno: Arc<AtomicI32>,
    write_errno: Arc<AtomicI32>,
}

impl Faults {
    fn options(&self) -> RaftLogOptions {
        let (sync_errno, write_errno) =
            (Arc::clone(&self.sync_errno), Arc::clone(&self.write_errno));
        let engine = move |path: &Path| -> io::Result<Arc<dyn LogEngine>> {
            let (sync_errno, write_errno) = (Arc::clone(&sync_errno), Arc::clone(&write_errno));
            Ok(Arc::new(Failing { inner: open_sled(path)?, sync_errno, write_errno }))
        };
        RaftLogOptions { engine: Arc::new(engine), ..options() }
    }
}

const EIO: i32 = 5;
const ENOSPC: i32 = 28;

#[tokio::test]
async fn a_failed_sync_or_a_full_disk_ends_the_log() {
    for (on_sync, number) in [(true, EIO), (true, ENOSPC), (false, ENOSPC)] {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("raft");
        bootstrap(&folder);
        let faults = Faults::default();
        let log = open_alone(&folder, faults.options()).unwrap();
        for number in 1..=5 {
            propose(&log, number).await.unwrap();
        }
        let fault = if on_sync { &faults.sync_errno } else { &faults.write_errno };
        fault.store(number, Ordering::SeqCst);
        let failed = propose(&log, 6).await.unwrap_err();
        assert_eq!(failed.code(), Code::StorageFailed, "{failed}");
        // The log does not retry, even when the disk works again.
        fault.store(0, Ordering::SeqCst);
        assert!(matches!(propose(&log, 7).await, Err(ProposeError::Storage(_))));
        until("the log says so", || log.status().failed.is_some()).await;
        assert_eq!(log.catalogue().revision(), 5);
        drop(log);
        // Acknowledged changes are present. The failed one may be present too, and is applied at
        // most once.
        let log = open_alone(&folder, options()).unwrap();
        assert!((5..=6).contains(&log.catalogue().revision()));
        assert_eq!(propose(&log, 6).await.unwrap().revision, 6);
    }
}

async fn filled(folder: &Path, changes: i64) {
    bootstrap(folder);
    let log = open_alone(folder, options()).unwrap();
    for number in 1..=changes {
        propose(&log, number).await.unwrap();
    }
    log.drain().await;
}

/// Corruption is either detected or has no effect.
#[tokio::test]
async fn a_flipped_bit_prevents_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let whole = dir.path().join("whole");
    filled(&whole, 60).await;
    let path = whole.join("store").join("db");
    let bytes = std::fs::read(&path).unwrap();
    // The request ids mark the positions of entries in the file. One bit of each is flipped.
    let needle = b"r5";
    let places: Vec<usize> = bytes
        .windows(needle.len())
        .enumerate()
        .filter(|(_, window)| *window == needle)
        .map(|(at, _)| at)
        .collect();
    assert!(places.len() > 3, "{places:?}");
    let mut refused = 0;
    for place in places.iter().step_by((places.len() / 8).max(1)) {
        let copy = dir.path().join(format!("copy-{place}"));
        copy_folder(&whole, &copy);
        let file =
            std::fs::File::options().write(true).open(copy.join("store").join("db")).unwrap();
        file.write_all_at(&[bytes[*place] ^ 1], *place as u64).unwrap();
        match open_alone(&copy, options()) {
            Err(error) => {
                let code = error.code();
                assert!([Code::StateDamaged, Code::StateGap].contains(&code), "{code} {error}");
                refused += 1;
            }
            // sled no longer reads the page with the flipped bit.
            Ok(log) => assert_eq!(log.catalogue().revision(), 60),
        }
    }
    assert!(refused > 0, "no flipped bit was ever noticed");
}

#[tokio::test]
async fn a_log_that_lost_its_end_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let (older, newer) = (dir.path().join("older"), dir.path().join("newer"));
    filled(&older, 10).await;
    copy_folder(&older, &newer);
    let log = open_alone(&newer, options()).unwrap();
    for number in 11..=20 {
        propose(&log, number).await.unwrap();
    }
    log.drain().await;
    // An older store with the current mark simulates a disk that lost its last syncs.
    std::fs::remove_dir_all(newer.join("store")).unwrap();
    copy_folder(&older.join("store"), &newer.join("store"));
    let error = open_alone(&newer, options()).err().unwrap();
    assert_eq!(error.code(), Code::StateGap, "{error}");
    // The store is missing.
    std::fs::remove_dir_all(newer.join("store")).unwrap();
    assert_eq!(open_alone(&newer, options()).err().unwrap().code(), Code::StateGap);
    // The snapshot is missing.
    std::fs::remove_dir_all(older.join("snapshots")).unwrap();
    assert_eq!(open_alone(&older, options()).err().unwrap().code(), Code::StateDamaged);
}

fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let target = to.join(path.file_name().unwrap());
        if path.is_dir() {
            copy_folder(&path, &target);
        } else {
            std::fs::copy(&path, &target).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_disk_fails_is_replaced() {
    let mut cluster = Cluster::alone(options());
    let faults = Faults::default();
    let healthy = std::mem::replace(&mut cluster.options, faults.options());
    let sick = cluster.add_learner().await;
    cluster.promote(sick).await;
    cluster.options = healthy;
    let third = cluster.add_learner().await;
    cluster.promote(third).await;
    // Makes the node with the failing disk the leader. Voters may reject it while the lease of the
    // previous leader lasts. Elections in quick succession would start new terms before the
    // previous one is decided.
    for _ in 0..10 {
        cluster.nodes[&sick].elect().await.unwrap();
        let elected = async {
            while cluster.nodes[&1].leader() != Some(sick) {
                tokio::time::sleep(std::time::Duration::from_millis(5)).await;
            }
        };
        if tokio::time::timeout(std::time::Duration::from_secs(2), elected).await.is_ok() {
            break;
        }
    }
    assert_eq!(cluster.nodes[&1].leader(), Some(sick));
    let last = propose(&cluster.nodes[&third], 1).await.unwrap().revision;
    faults.sync_errno.store(EIO, Ordering::SeqCst);
    // Clients of other nodes do not notice the failure, and the failed node reports it.
    assert_eq!(propose(&cluster.nodes[&third], 2).await.unwrap().revision, last + 1);
    until("the sick node says so", || cluster.nodes[&sick].status().failed.is_some()).await;
    let failed = propose(&cluster.nodes[&sick], 3).await.unwrap_err();
    assert_eq!(failed.code(), Code::StorageFailed);
    cluster.kill(sick);
    cluster.agree(last + 1).await;
    // With a working disk, the node returns and catches up.
    cluster.open(sick).unwrap();
    cluster.agree(last + 1).await;
}

/// A transport that flips a bit in the first snapshot chunks that it sends.
struct Corrupting {
    inner: Arc<dyn PeerTransport>,
    left: Arc<AtomicI32>,
}

impl PeerTransport for Corrupting {
    fn call(
        &self,
        peer: Peer,
        channel: PeerChannel,
        mut request: Vec<u8>,
        timeout: std::time::Duration,
    ) -> PeerFuture<'_> {
        if channel == PeerChannel::Snapshot
            && self.left.fetch_sub(1, Ordering::SeqCst) > 0
            && let Some(last) = request.last_mut()
        {
            *last ^= 1;
        }
        self.inner.call(peer, channel, request, timeout)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_corrupted_in_transit_is_sent_again() {
    let mut cluster = Cluster::alone(options());
    cluster.kill(1);
    let left = Arc::new(AtomicI32::new(2));
    let counted = Arc::clone(&left);
    cluster.wrap =
        Some(Arc::new(move |inner| Arc::new(Corrupting { inner, left: Arc::clone(&counted) })));
    cluster.open(1).unwrap();
    for number in 1..=10 {
        propose(&cluster.nodes[&1], number).await.unwrap();
    }
    // A new node receives the initial state as a snapshot.
    let second = cluster.add_learner().await;
    cluster.agree(10).await;
    assert!(left.load(Ordering::SeqCst) < 0, "it was sent more than twice");
    assert_eq!(cluster.nodes[&second].status().failed, None);
}
