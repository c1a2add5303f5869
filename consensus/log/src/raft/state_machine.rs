//! The implementation of openraft's state machine.
//!
//! ```text
//!   start:  newest valid snapshot ─> entries after it, up to `committed` ─> ready
//!   apply:  ReplicatedState::apply (pure) ─> watch<Arc<Catalogue>>, watch<applied index>
//!   every N entries: ReplicatedState ─> file (write, sync, rename, sync folder) ─> log is purged
//! ```
//!
//! The state is in memory. The log and the previous snapshot make it durable. Storing each applied
//! entry again would double the bytes and syncs of every change, and the catalogue must be in
//! memory anyway. The cost is a replay at the start, which the snapshot policy bounds: 10,000
//! entries take a fraction of a second.

use std::collections::BTreeSet;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use openraft::storage::{RaftStateMachine, Snapshot};
use openraft::{AnyError, OptionalSend, RaftSnapshotBuilder, SnapshotMeta, StorageIOError};
use parking_lot::Mutex;
use tokio::sync::watch;
use verdict_backoff::BackOff;

use super::blobs::{self, ApplyError, BlobLoader, Blobs};
use super::probe::{Probe, Step};
use super::replicated_state::ReplicatedState;
use super::snapshot_file::{self, SnapshotFile};
use super::snapshots;
use super::speculative_apply::SpeculativeApply;
use super::types::{
    Entry, EntryReply, LogId, NodeAttributes, NodeId, StorageError, StoredMembership, TypeConfig,
};
use crate::catalogue::Catalogue;
use crate::checkpoints::Checkpoints;
use crate::command::BlobRef;
use crate::error::LogError;
use crate::migrations::state as migration;
use crate::state_folder::{corruption, io_error, numbered};
use crate::unit_key::UnitKey;

/// The first delay between attempts to fetch a missing blob. It doubles.
const FETCH_PAUSE_MIN: Duration = Duration::from_millis(100);
const FETCH_PAUSE_MAX: Duration = Duration::from_secs(2);

/// The number of retained snapshots. The older one serves if the newest is corrupted.
const SNAPSHOTS_KEPT: usize = 2;

type Meta = SnapshotMeta<NodeId, NodeAttributes>;

/// The part of the state machine that other modules read.
pub struct SharedState {
    folder: PathBuf,
    /// Held while snapshot files are written or deleted. Two writers of one snapshot, such as two
    /// deliveries of it, would take each other's temporary file.
    writing: Mutex<()>,
    state: Mutex<ReplicatedState>,
    /// The speculative apply of the entry that this node proposed as leader.
    speculative: Mutex<Option<SpeculativeApply>>,
    current: Mutex<Option<(Meta, SnapshotFile)>>,
    /// The served catalogue, which is always migrated.
    catalogues: watch::Sender<Arc<Catalogue>>,
    /// The index of the last applied entry.
    applied: watch::Sender<u64>,
    /// The index of the entry with the applied members.
    memberships: watch::Sender<u64>,
    incoming: AtomicU64,
    /// The blob without which the next entry cannot be applied.
    missing_blob: Mutex<Option<String>>,
    /// Bytes of entries applied since the newest snapshot.
    pub bytes_since_snapshot: AtomicU64,
    /// Change sets applied since the newest snapshot.
    pub changes_since_snapshot: AtomicU64,
    pub snapshot_bytes: AtomicU64,
    /// The index of the snapshot before the newest one, or 0 if there is none.
    older_snapshot: AtomicU64,
    /// The number of corrupted snapshots that were found when the log was opened.
    corrupted: u64,
    probe: OnceLock<Probe>,
    /// A copy of the state's key, which decisions read without a lock.
    unit_key: OnceLock<UnitKey>,
}

/// The state machine, owned by openraft.
pub struct StateMachine {
    shared: Arc<SharedState>,
    blobs: Option<Arc<dyn BlobLoader>>,
}

impl StateMachine {
    /// Sets the blob store.
    pub fn with_blobs(self, blobs: Option<Arc<dyn BlobLoader>>) -> Self {
        Self { blobs, ..self }
    }

    /// Loads the blobs of an entry from this node or others. It waits until all are present,
    /// because this node cannot continue without them.
    async fn load_blobs(&self, wanted: &BTreeSet<BlobRef>) -> Blobs {
        let mut pauses = BackOff::new(FETCH_PAUSE_MIN, FETCH_PAUSE_MAX);
        loop {
            let (store, looked_for) = (self.blobs.clone(), wanted.clone());
            let finding = move || blobs::load(store.as_ref(), &looked_for, true);
            let found = tokio::task::spawn_blocking(finding).await.unwrap_or_default();
            let missing = wanted.iter().find(|body| !found.contains_key(body));
            let text = missing.map(|body| {
                format!("the body {} of {} bytes has to be fetched", body.hash, body.bytes)
            });
            let Some(missing_blob) = text else {
                *self.shared.missing_blob.lock() = None;
                return found;
            };
            tracing::warn!(
                waits_for = missing_blob,
                "an entry waits for a blob: start a node that has it"
            );
            *self.shared.missing_blob.lock() = Some(missing_blob);
            tokio::time::sleep(pauses.next_pause()).await;
        }
    }
}

/// Converts a panic to an error. openraft would not notice the panic and would wait for ever.
fn catch_panic<T>(work: impl FnOnce() -> T) -> Result<T, &'static str> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|_| "a panic while entries were applied")
}

fn apply_error(log_id: Option<LogId>, error: impl std::fmt::Display) -> StorageError {
    let index = log_id.map(|id| id.index);
    tracing::error!(
        index,
        %error,
        "an entry of the log cannot be applied: start the newest program"
    );
    let error = AnyError::error(error);
    match log_id {
        Some(log_id) => StorageIOError::apply(log_id, error).into(),
        None => StorageIOError::write_state_machine(error).into(),
    }
}

fn snapshot_meta(state: &ReplicatedState, hash: &str) -> Meta {
    let at = state.last_applied;
    let term = at.map_or(0, |id| id.leader_id.term);
    let index = at.map_or(0, |id| id.index);
    Meta {
        last_log_id: at,
        last_membership: state.members.clone(),
        snapshot_id: format!("{term}-{index}-{hash}"),
    }
}

fn applied_index(state: &ReplicatedState) -> u64 {
    state.last_applied.map_or(0, |id| id.index)
}

fn fingerprint(bytes: &[u8]) -> String {
    hex::encode(bytes.get(8..16).unwrap_or_default())
}

fn snapshot_error(error: &(impl std::error::Error + 'static)) -> StorageError {
    StorageIOError::write_snapshot(None, AnyError::new(error)).into()
}

impl SharedState {
    /// Sets the probe, once and before Raft starts.
    pub fn set_probe(&self, probe: Probe) {
        let _ = self.probe.set(probe);
    }

    fn call_probe(&self, step: Step) {
        if let Some(probe) = self.probe.get() {
            probe(step);
        }
    }

    /// Returns a watch of the applied catalogue.
    pub fn watch(&self) -> watch::Receiver<Arc<Catalogue>> {
        self.catalogues.subscribe()
    }

    /// Returns a watch of the last applied index.
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.applied.subscribe()
    }

    /// Returns a watch of the index of the entry with the applied members.
    pub fn memberships(&self) -> watch::Receiver<u64> {
        self.memberships.subscribe()
    }

    /// Returns whether a node was removed from the cluster, according to the applied log.
    pub fn is_removed(&self, node_id: NodeId) -> bool {
        self.state.lock().is_removed(node_id)
    }

    /// Returns the voters of the applied membership.
    pub fn committed_voters(&self) -> BTreeSet<NodeId> {
        self.state.lock().members.membership().voter_ids().collect()
    }

    /// Returns the complete current state.
    pub fn state(&self) -> ReplicatedState {
        self.state.lock().clone()
    }

    /// Returns the applied catalogue, and the index of the last applied entry.
    pub fn applied_catalogue(&self) -> (Arc<Catalogue>, u64) {
        let state = self.state.lock();
        (Arc::clone(&state.catalogue), state.last_applied.map_or(0, |id| id.index))
    }

    /// Stores the speculative apply of an entry that is about to be proposed, or clears it with
    /// `None`.
    pub fn set_speculative(&self, speculative: Option<SpeculativeApply>) {
        *self.speculative.lock() = speculative;
    }

    fn speculative_result(&self, entry: &Entry, state: &ReplicatedState) -> Option<Arc<Catalogue>> {
        self.speculative.lock().as_ref()?.for_entry(entry, &state.catalogue)
    }

    /// Returns the term of the last applied entry.
    pub fn applied_term(&self) -> u64 {
        self.state.lock().last_applied.map_or(0, |id| id.leader_id.term)
    }

    /// Returns whether the stored state still needs the migration entry.
    pub fn is_migration_pending(&self) -> bool {
        migration::is_pending(&self.state.lock().catalogue)
    }

    /// Returns the applied checkpoints.
    pub fn checkpoints(&self) -> Checkpoints {
        self.state.lock().cluster.checkpoints.clone()
    }

    /// Returns the key for hashes of units.
    pub fn unit_key(&self) -> Option<UnitKey> {
        self.unit_key.get().copied()
    }

    /// Returns the log id of the last applied entry.
    pub fn last_applied(&self) -> Option<LogId> {
        self.state.lock().last_applied
    }

    /// Describes the blob that the next entry waits for.
    pub fn missing_blob(&self) -> Option<String> {
        self.missing_blob.lock().clone()
    }

    /// Creates the file for the next snapshot to be received.
    pub fn incoming(&self) -> std::io::Result<SnapshotFile> {
        let number = self.incoming.fetch_add(1, Ordering::Relaxed);
        SnapshotFile::create(&self.folder.join(format!("incoming-{number}.part")))
    }

    fn publish(&self, state: &ReplicatedState) {
        // The key comes first, because the catalogue may have experiments.
        if let Some(key) = state.cluster.unit_key {
            self.unit_key.get_or_init(|| key);
        }
        let served = migration::in_memory(&state.catalogue);
        self.catalogues.send_if_modified(|shown| {
            let before = std::mem::replace(shown, served);
            // An entry that only extends the audit wakes no watcher.
            before.revision() != shown.revision()
        });
        self.applied.send_replace(state.last_applied.map_or(0, |id| id.index));
        let members = state.members.log_id().map_or(0, |id| id.index);
        self.memberships.send_if_modified(|shown| {
            let other = *shown != members;
            *shown = members;
            other
        });
    }

    /// Writes the snapshot of a state that is ahead of this one, so that the next start finds it.
    /// The state is committed, so this is safe in any case.
    pub fn write_received_snapshot(
        &self,
        state: &ReplicatedState,
        bytes: &[u8],
    ) -> Result<(), LogError> {
        let index = state.last_applied.map_or(0, |id| id.index);
        let _writing = self.writing.lock();
        if index > *self.applied.borrow() {
            snapshot_file::write(&self.folder, index, bytes)?;
        }
        Ok(())
    }

    /// Writes a state as the newest snapshot and deletes old ones.
    fn write_snapshot(
        &self,
        state: &ReplicatedState,
        bytes: &[u8],
    ) -> Result<(Meta, SnapshotFile), LogError> {
        let index = state.last_applied.map_or(0, |id| id.index);
        let _writing = self.writing.lock();
        let file = snapshot_file::write(&self.folder, index, bytes)?;
        let snapshot = (snapshot_meta(state, &fingerprint(bytes)), file);
        {
            let mut current = self.current.lock();
            let newer = current
                .as_ref()
                .is_none_or(|(meta, _)| meta.last_log_id.map(|id| id.index) <= Some(index));
            if newer {
                *current = Some(snapshot.clone());
            }
        }
        self.bytes_since_snapshot.store(0, Ordering::Relaxed);
        self.changes_since_snapshot.store(0, Ordering::Relaxed);
        self.snapshot_bytes.store(snapshot.1.bytes, Ordering::Relaxed);
        let mut older = numbered(&self.folder, snapshot_file::SNAPSHOT, ".vraft")?;
        self.older_snapshot.store(before_newest(&older), Ordering::SeqCst);
        older.truncate(older.len().saturating_sub(SNAPSHOTS_KEPT));
        let mut copies = numbered(&self.folder, snapshot_file::COPY, ".vraft")?;
        copies.retain(|(copied, _)| *copied < index);
        for (_, path) in older.into_iter().chain(copies) {
            fs::remove_file(&path).map_err(|source| io_error(&path, source))?;
        }
        Ok(snapshot)
    }

    /// Returns the index of the snapshot before the newest one. The log after it is retained.
    pub fn older_snapshot(&self) -> u64 {
        self.older_snapshot.load(Ordering::SeqCst)
    }

    /// Returns the number of corrupted snapshots that were found when the log was opened.
    pub fn corrupted_snapshots(&self) -> u64 {
        self.corrupted
    }
}

/// Returns the index of the snapshot before the newest one, or 0 if there is none.
fn before_newest(snapshots: &[(u64, PathBuf)]) -> u64 {
    snapshots.iter().rev().nth(1).map_or(0, |(index, _)| *index)
}

/// Opens the state machine in a folder of snapshots. `purged` is the last purged entry, which a
/// snapshot must cover.
pub fn open(
    folder: &Path,
    empty: Catalogue,
    purged: Option<LogId>,
) -> Result<(StateMachine, Arc<SharedState>), LogError> {
    fs::create_dir_all(folder).map_err(|source| io_error(folder, source))?;
    let mut found = snapshots::choose(folder)?;
    let index = found.last_index();
    if index < purged.map(|id| id.index) || found.is_lost() {
        let detail = "no whole snapshot reaches to where the log begins";
        return Err(corruption(folder, 0, detail));
    }
    let path = found.repair(folder)?;
    for (_, path) in numbered(folder, "incoming", ".part")? {
        fs::remove_file(&path).map_err(|source| io_error(&path, source))?;
    }
    let corrupted = found.corrupted;
    let mut state = ReplicatedState::empty(empty);
    let mut current = None;
    if let (Some(read), Some(path)) = (found.state, path) {
        let file = SnapshotFile::open(&path).map_err(|source| io_error(&path, source))?;
        let head = file.read_chunk(0, 16).map_err(|source| io_error(&path, source))?;
        current = Some((snapshot_meta(&read, &fingerprint(&head)), file));
        state = read;
    }
    let older = before_newest(&numbered(folder, snapshot_file::SNAPSHOT, ".vraft")?);
    let snapshot_bytes = current.as_ref().map_or(0, |(_, file)| file.bytes);
    let shared = Arc::new(SharedState {
        folder: folder.to_owned(),
        writing: Mutex::new(()),
        catalogues: watch::channel(migration::in_memory(&state.catalogue)).0,
        applied: watch::channel(index.unwrap_or(0)).0,
        memberships: watch::channel(state.members.log_id().map_or(0, |id| id.index)).0,
        unit_key: state.cluster.unit_key.map(OnceLock::from).unwrap_or_default(),
        state: Mutex::new(state),
        speculative: Mutex::new(None),
        current: Mutex::new(current),
        incoming: AtomicU64::new(0),
        missing_blob: Mutex::new(None),
        bytes_since_snapshot: AtomicU64::new(0),
        changes_since_snapshot: AtomicU64::new(0),
        snapshot_bytes: AtomicU64::new(snapshot_bytes),
        older_snapshot: AtomicU64::new(older),
        corrupted,
        probe: OnceLock::new(),
    });
    Ok((StateMachine { shared: Arc::clone(&shared), blobs: None }, shared))
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), StorageError> {
        let state = self.shared.state.lock();
        Ok((state.last_applied, state.members.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<EntryReply>, StorageError>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let shared = Arc::clone(&self.shared);
        let mut state = shared.state();
        let revision = state.catalogue.revision();
        let (mut replies, mut bytes, mut last) = (Vec::new(), 0, state.last_applied);
        catch_panic(|| shared.call_probe(Step::Apply)).map_err(|error| apply_error(last, error))?;
        for entry in entries {
            if let openraft::EntryPayload::Normal(payload) = &entry.payload {
                bytes += payload.0.len() as u64;
            }
            last = Some(entry.log_id);
            if let Some(catalogue) = shared.speculative_result(&entry, &state) {
                replies.push(state.apply_precomputed(entry.log_id, catalogue));
                continue;
            }
            let mut found = Blobs::new();
            let reply = loop {
                let applied = catch_panic(|| state.apply(&entry, &found));
                match applied.map_err(|error| apply_error(last, error))? {
                    Ok(reply) => break reply,
                    Err(ApplyError::Missing(wanted)) => {
                        // This node serves the earlier entries while it waits.
                        *shared.state.lock() = state.clone();
                        shared.publish(&state);
                        found = self.load_blobs(&wanted).await;
                    }
                    Err(error) => return Err(apply_error(last, error)),
                }
            };
            replies.push(reply);
        }
        let changes = state.catalogue.revision().saturating_sub(revision);
        // A patch is short, but a restart that applies it again copies its whole list.
        bytes += state.catalogue.patched_bytes_since(revision) / 64;
        // A blob stays on the disk, and a restart reads it, for as long as its entry does.
        bytes += state.catalogue.blob_bytes_since(revision);
        shared.bytes_since_snapshot.fetch_add(bytes, Ordering::Relaxed);
        shared.changes_since_snapshot.fetch_add(changes, Ordering::Relaxed);
        let shown = catch_panic(|| {
            shared.call_probe(Step::Show);
            *shared.state.lock() = state.clone();
            shared.publish(&state);
        });
        shown.map_err(|error| apply_error(last, error))?;
        Ok(replies)
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder { state: self.shared.state(), shared: Arc::clone(&self.shared) }
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<SnapshotFile>, StorageError> {
        self.shared.incoming().map(Box::new).map_err(|error| snapshot_error(&error))
    }

    async fn install_snapshot(
        &mut self,
        meta: &Meta,
        snapshot: Box<SnapshotFile>,
    ) -> Result<(), StorageError> {
        let (shared, last) = (Arc::clone(&self.shared), meta.last_log_id);
        let (file, path) = (SnapshotFile::clone(&snapshot), snapshot.path.clone());
        let install = move || {
            shared.call_probe(Step::InstallSnapshot);
            let bytes = file.read().map_err(|source| io_error(&file.path, source))?;
            let state = snapshot_file::decode_state(&bytes)
                .map_err(|unreadable| unreadable.into_log_error(&file.path))?;
            if state.last_applied != last {
                return Err(corruption(&file.path, 0, "it is of another place in the log"));
            }
            shared.write_snapshot(&state, &bytes)?;
            // The log before the snapshot is purged, so no older snapshot could replace it.
            let _writing = shared.writing.lock();
            snapshot_file::write_copy(&shared.folder, applied_index(&state), &bytes)?;
            Ok(state)
        };
        let installed = tokio::task::spawn_blocking(install).await;
        let installed = installed.map_err(|error| snapshot_error(&error))?;
        let state = installed.map_err(|error: LogError| snapshot_error(&error))?;
        *self.shared.state.lock() = state.clone();
        self.shared.publish(&state);
        if path.extension().is_some_and(|extension| extension == "part") {
            // The snapshot now has its own file. The next start removes a remaining temporary file.
            let _ = fs::remove_file(&path);
        }
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<TypeConfig>>, StorageError> {
        let current = self.shared.current.lock().clone();
        Ok(current.map(|(meta, file)| Snapshot { meta, snapshot: Box::new(file) }))
    }
}

/// The builder of a snapshot. It holds the state at the time of the request.
pub struct SnapshotBuilder {
    state: ReplicatedState,
    shared: Arc<SharedState>,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    async fn build_snapshot(&mut self) -> Result<Snapshot<TypeConfig>, StorageError> {
        let (state, shared) = (self.state.clone(), Arc::clone(&self.shared));
        // Encoding and syncing would block a Raft worker.
        let build = move || {
            shared.call_probe(Step::BuildSnapshot);
            let too_long = |error: crate::EnvelopeError| LogError::Start(error.to_string());
            let bytes = snapshot_file::encode(&state).map_err(too_long)?;
            shared.write_snapshot(&state, &bytes)
        };
        let built = tokio::task::spawn_blocking(build).await;
        let written = built.map_err(|error| snapshot_error(&error))?;
        let (meta, file) = written.map_err(|error| snapshot_error(&error))?;
        Ok(Snapshot { meta, snapshot: Box::new(file) })
    }
}
