//! Download of missing or corrupted blobs from other nodes.
//!
//! ```text
//! fetch(hash) ─ one per hash, two in all ─> rounds over the nodes, with pauses
//!    node: describe ─> file by file: hash the local part, request the rest in pieces
//!            │ wrong description:                   │ ends early: the next node continues
//!            └ skip the node in this fetch          └ wrong hash: restart from a single node
//!    every file complete ─> folders synced ─> renamed to its hash
//! ```
//!
//! Each piece is written to disk as it arrives. Pieces survive the failure of the source node and a
//! restart of this process.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use ring::digest::{Context, SHA256};
use verdict_config::model::{ModelFile, content_hash};

use super::source::{BlobSource, PIECE_BYTES_MAX, SourceError};
use super::store::{BlobStore, PARTIAL};
use super::writer::{copy_hashed, sync_folders};
use super::{BlobError, check_shape};

/// Maximum concurrent fetches. Further ones wait.
const FETCHES_MAX: usize = 2;
/// Rounds over all nodes before a fetch fails.
const ROUNDS_MAX: u32 = 4;
/// Pause after the first round. It doubles with each round.
const ROUND_PAUSE: Duration = Duration::from_millis(50);
/// First pause before an unavailable hash is requested again. It doubles up to `RETRY_PAUSE_MAX`.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(250);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);
/// Maximum unavailable hashes that are remembered.
const RETRY_STATES_MAX: usize = 1_024;

/// Counts of fetched and corrupted blobs since the start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, serde::Serialize)]
pub struct BlobCounts {
    /// Fetched model folders and objects.
    #[serde(rename = "brought")]
    pub fetched: u64,
    /// Bytes received over the network.
    pub bytes: u64,
    /// Bytes of earlier attempts that were reused.
    pub bytes_resumed: u64,
    /// Invalid responses from other nodes.
    #[serde(rename = "lies")]
    pub invalid_responses: u64,
    /// Transfers that ended early.
    pub cut_short: u64,
    /// Fetches that failed after all rounds.
    #[serde(rename = "given_up")]
    pub failed: u64,
    /// Corrupted blobs found on this disk.
    #[serde(rename = "damaged")]
    pub corrupted: u64,
    /// Corrupted blobs that were replaced by an intact copy.
    pub repaired: u64,
}

#[derive(Default)]
struct Counters {
    fetched: AtomicU64,
    bytes: AtomicU64,
    bytes_resumed: AtomicU64,
    invalid_responses: AtomicU64,
    cut_short: AtomicU64,
    failed: AtomicU64,
}

/// Retry state of an unavailable hash.
struct RetryState {
    until: Instant,
    failures: u32,
}

/// State shared by all fetches.
#[derive(Default)]
pub(super) struct Fetches {
    running: Mutex<usize>,
    freed: Condvar,
    by_hash: Mutex<HashMap<String, Arc<Mutex<()>>>>,
    retries: Mutex<HashMap<String, RetryState>>,
    counters: Counters,
}

/// Reason why a node did not provide the complete blob.
pub(super) enum FetchFailure {
    /// The local disk failed, so another node does not help.
    Disk(BlobError),
    /// The node is unreachable, does not have the blob, or ended the transfer early.
    Unavailable(String),
    /// The node sent invalid data.
    Invalid(String),
}

impl From<io::Error> for FetchFailure {
    fn from(error: io::Error) -> Self {
        Self::Disk(error.into())
    }
}

impl From<BlobError> for FetchFailure {
    fn from(error: BlobError) -> Self {
        Self::Disk(error)
    }
}

impl From<SourceError> for FetchFailure {
    fn from(error: SourceError) -> Self {
        match error {
            SourceError::Unavailable(detail) => Self::Unavailable(detail),
            SourceError::Invalid(detail) => Self::Invalid(detail),
        }
    }
}

impl Fetches {
    pub(super) fn counts(&self) -> BlobCounts {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        BlobCounts {
            fetched: load(&self.counters.fetched),
            bytes: load(&self.counters.bytes),
            bytes_resumed: load(&self.counters.bytes_resumed),
            invalid_responses: load(&self.counters.invalid_responses),
            cut_short: load(&self.counters.cut_short),
            failed: load(&self.counters.failed),
            ..BlobCounts::default()
        }
    }

    fn acquire_slot(&self) -> FetchSlot<'_> {
        let mut running = self.running.lock();
        while *running >= FETCHES_MAX {
            self.freed.wait(&mut running);
        }
        *running += 1;
        FetchSlot(self)
    }

    fn hash_lock(&self, hash: &str) -> Arc<Mutex<()>> {
        let mut all = self.by_hash.lock();
        all.retain(|_, one| Arc::strong_count(one) > 1);
        Arc::clone(all.entry(hash.to_owned()).or_default())
    }

    fn must_wait(&self, hash: &str) -> bool {
        self.retries.lock().get(hash).is_some_and(|retry| retry.until > Instant::now())
    }

    fn record_failure(&self, hash: &str) {
        self.counters.failed.fetch_add(1, Ordering::Relaxed);
        let now = Instant::now();
        let mut retries = self.retries.lock();
        if retries.len() >= RETRY_STATES_MAX {
            retries.retain(|_, retry| retry.until > now);
        }
        if retries.len() >= RETRY_STATES_MAX && !retries.contains_key(hash) {
            return;
        }
        let retry =
            retries.entry(hash.to_owned()).or_insert(RetryState { until: now, failures: 0 });
        let pause =
            RETRY_PAUSE_MIN.saturating_mul(1 << retry.failures.min(10)).min(RETRY_PAUSE_MAX);
        (retry.until, retry.failures) = (now + pause, retry.failures.saturating_add(1));
    }

    fn count_failure(&self, failure: &FetchFailure, cut_short: bool) {
        if matches!(failure, FetchFailure::Invalid(_)) {
            self.counters.invalid_responses.fetch_add(1, Ordering::Relaxed);
            metrics::counter!("verdict_blob_lies_total").increment(1);
        } else if cut_short {
            self.counters.cut_short.fetch_add(1, Ordering::Relaxed);
            metrics::counter!("verdict_blob_cut_short_total").increment(1);
        }
    }
}

/// Slot of a running fetch, freed on drop.
struct FetchSlot<'own>(&'own Fetches);

impl Drop for FetchSlot<'_> {
    fn drop(&mut self) {
        *self.0.running.lock() -= 1;
        self.0.freed.notify_one();
    }
}

/// A file to fetch.
pub(super) struct ExpectedFile<'own> {
    pub path: &'own Path,
    pub sha256: &'own str,
    pub size: u64,
}

/// Source nodes of each unfinished file's bytes; `None` for bytes of an earlier process.
pub(super) type FetchSources = BTreeMap<String, BTreeSet<Option<u64>>>;

impl BlobStore {
    /// Fetches a model folder from other nodes, trying `first` before the others. An intact local
    /// copy stays as it is. Blocking.
    ///
    /// # Errors
    /// `Absent` if no node provided it, or a disk error.
    pub fn fetch(&self, hash: &str, first: Option<u64>) -> Result<(), BlobError> {
        let place = self.folder_path(hash)?;
        self.fetch_with(
            hash,
            first,
            || place.is_dir() && self.is_intact(hash),
            |node, sources| self.fetch_folder_from(node, hash, sources),
        )
    }

    /// Tries one node after another until `from` has fetched the complete blob.
    pub(super) fn fetch_with(
        &self,
        hash: &str,
        first: Option<u64>,
        is_here: impl Fn() -> bool,
        from: impl Fn(u64, &mut FetchSources) -> Result<(), FetchFailure>,
    ) -> Result<(), BlobError> {
        let fetches = &self.shared.fetches;
        let absent = || BlobError::Absent(hash.to_owned());
        let source = Arc::clone(self.source().ok_or_else(absent)?);
        if first.is_none() && fetches.must_wait(hash) {
            return Err(absent());
        }
        let lock = fetches.hash_lock(hash);
        let _guard = lock.lock();
        if is_here() {
            return Ok(());
        }
        let _slot = fetches.acquire_slot();
        let mut invalid_nodes = BTreeSet::new();
        let mut sources = FetchSources::new();
        for round in 0..ROUNDS_MAX {
            let others = source.nodes().into_iter().filter(|node| Some(*node) != first);
            for node in first.into_iter().chain(others) {
                if invalid_nodes.contains(&node) {
                    continue;
                }
                match from(node, &mut sources) {
                    Ok(()) => {
                        fetches.counters.fetched.fetch_add(1, Ordering::Relaxed);
                        fetches.retries.lock().remove(hash);
                        self.renew_retention(hash);
                        tracing::info!(hash, node, "blob fetched");
                        return Ok(());
                    }
                    Err(FetchFailure::Disk(error)) => return Err(error),
                    Err(FetchFailure::Unavailable(detail)) => {
                        tracing::debug!(hash, node, detail, "not from there");
                    }
                    Err(FetchFailure::Invalid(detail)) => {
                        tracing::error!(
                            hash,
                            node,
                            detail,
                            "blob refused: the node sent other bytes; check the disk of that node"
                        );
                        invalid_nodes.insert(node);
                    }
                }
            }
            std::thread::sleep(ROUND_PAUSE.saturating_mul(1 << round));
        }
        fetches.record_failure(hash);
        Err(absent())
    }

    fn fetch_folder_from(
        &self,
        node: u64,
        hash: &str,
        sources: &mut FetchSources,
    ) -> Result<(), FetchFailure> {
        let Some(source) = self.source() else {
            return Err(FetchFailure::Unavailable("nobody can be asked".to_owned()));
        };
        let files = self.fetch_file_list(&**source, node, hash)?;
        let partial = self.shared.root.join(format!("{PARTIAL}{hash}"));
        fs::create_dir_all(&partial)?;
        for file in &files {
            let place = partial.join(&file.path);
            if let Some(parent) = place.parent() {
                fs::create_dir_all(parent)?;
            }
            let wanted = ExpectedFile { path: &place, sha256: &file.sha256, size: file.size };
            let piece = |offset| source.file_piece(node, hash, &file.path, offset);
            self.fetch_file(node, &file.path, &wanted, &piece, sources)?;
        }
        sync_folders(&partial, &files)?;
        self.put_in_place(&partial, hash)?;
        Ok(())
    }

    /// Requests a folder's file list from a node, and checks it against the folder's hash. That
    /// hash does not cover file sizes; only a file's own hash reveals a wrong size.
    fn fetch_file_list(
        &self,
        source: &dyn BlobSource,
        node: u64,
        hash: &str,
    ) -> Result<Vec<ModelFile>, FetchFailure> {
        let listed = source.describe(node, hash).map_err(FetchFailure::from).and_then(|files| {
            if content_hash(&files) != hash {
                return Err(FetchFailure::Invalid("it describes another folder".to_owned()));
            }
            check_shape(&files).map_err(|error| FetchFailure::Invalid(error.to_string()))?;
            Ok(files)
        });
        listed.inspect_err(|failure| self.shared.fetches.count_failure(failure, false))
    }

    /// Fetches the missing part of one file from one node. Bytes of earlier attempts are kept, even
    /// across a restart. If the complete file has a wrong hash, the fetch of this file starts
    /// again. Only a node that sent the whole file is blamed.
    pub(super) fn fetch_file(
        &self,
        node: u64,
        name: &str,
        wanted: &ExpectedFile<'_>,
        piece: &dyn Fn(u64) -> Result<Vec<u8>, SourceError>,
        sources: &mut FetchSources,
    ) -> Result<(), FetchFailure> {
        for _ in 0..2 {
            if self.resume_file(node, name, wanted, piece, sources)? {
                sources.remove(name);
                return Ok(());
            }
            fs::remove_file(wanted.path)?;
            let alone = sources.remove(name).is_none_or(|by| by == BTreeSet::from([Some(node)]));
            if alone {
                let failure = FetchFailure::Invalid(format!("{name} is not what its hash says"));
                self.shared.fetches.count_failure(&failure, false);
                return Err(failure);
            }
        }
        Err(FetchFailure::Unavailable(format!("{name} is not what its hash says")))
    }

    /// Fetches the missing bytes, and returns whether the complete file has the expected hash.
    fn resume_file(
        &self,
        node: u64,
        name: &str,
        wanted: &ExpectedFile<'_>,
        piece: &dyn Fn(u64) -> Result<Vec<u8>, SourceError>,
        sources: &mut FetchSources,
    ) -> Result<bool, FetchFailure> {
        let fetches = &self.shared.fetches;
        let mut file = File::options().create(true).append(true).open(wanted.path)?;
        let mut length = file.metadata()?.len();
        if length > wanted.size {
            // An earlier node reported a larger size.
            file.set_len(0)?;
            length = 0;
            sources.remove(name);
        }
        let mut hasher = Context::new(&SHA256);
        if length > 0 {
            copy_hashed(&mut File::open(wanted.path)?, &mut HashWriter(&mut hasher))?;
            sources.entry(name.to_owned()).or_insert_with(|| BTreeSet::from([None]));
            if length < wanted.size {
                fetches.counters.bytes_resumed.fetch_add(length, Ordering::Relaxed);
            }
        }
        while length < wanted.size {
            let bytes = piece(length).map_err(|error| {
                let failure = FetchFailure::from(error);
                fetches.count_failure(&failure, false);
                failure
            })?;
            let left = wanted.size - length;
            if bytes.is_empty() {
                let failure = FetchFailure::Unavailable(format!("{name} ends {left} bytes early"));
                fetches.count_failure(&failure, true);
                return Err(failure);
            }
            if bytes.len() > PIECE_BYTES_MAX || bytes.len() as u64 > left {
                let failure =
                    FetchFailure::Invalid(format!("a piece of {name} is longer than asked for"));
                fetches.count_failure(&failure, false);
                return Err(failure);
            }
            sources.entry(name.to_owned()).or_default().insert(Some(node));
            hasher.update(&bytes);
            file.write_all(&bytes)?;
            length += bytes.len() as u64;
            fetches.counters.bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        }
        if hex::encode(hasher.finish()) != wanted.sha256 {
            return Ok(false);
        }
        file.sync_all()?;
        Ok(true)
    }
}

/// A writer that only hashes its input.
struct HashWriter<'own>(&'own mut Context);

impl Write for HashWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
