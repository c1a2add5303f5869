//! Start of the supervision tree on a node's state folder.

mod platform;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use verdict_actors::readiness::ReadyPeers;
use verdict_actors::{Handle, Runtime, RuntimeOptions, StartError};
use verdict_blobs::BlobStore;
use verdict_compiler::LastCompiled;
use verdict_config::settings::Settings;
use verdict_consensus::Log;
use verdict_disk::state_files;
use verdict_journal::CorruptedRange;

use crate::node_error::{NodeError, state_error};

pub(super) use platform::adapt_to_platform;

/// Makes room on a full disk, as far as the journal's retention allows.
pub(super) fn trim_journal(settings: &Settings) -> Result<(), NodeError> {
    if !settings.archive.url.is_empty() {
        // The oldest segments may be those that a store has not taken yet.
        return Ok(());
    }
    let (folder, limits) = (Path::new(&settings.node.data_dir).join("journal"), &settings.journal);
    let bytes_max = Some(limits.retention_bytes).filter(|bytes| *bytes > 0).unwrap_or(u64::MAX);
    verdict_journal::trim_if_full(&folder, bytes_max, limits.segment_bytes)
        .map_err(|error| state_error(error.code(), &error))
}

/// Opens the blob store in the state folder.
///
/// # Errors
/// A disk error.
pub fn open_blobs(settings: &Settings) -> Result<BlobStore, NodeError> {
    let opened = BlobStore::open(Path::new(&settings.node.data_dir).join("blobs"));
    opened.map_err(|error| state_error(error.code(), &error))
}

/// Components that the supervision tree needs at start.
pub struct RuntimeParts {
    /// The open log.
    pub log: Arc<dyn Log>,
    /// The blob store.
    pub blobs: BlobStore,
    /// The other nodes, which prepare a model before it becomes active.
    pub peers: Option<Arc<dyn ReadyPeers>>,
    /// The last compiled state, shared with the log's validator.
    pub compiled: LastCompiled,
    /// Whether the cluster is a drill, which runs without its Valkey on purpose.
    pub is_drill: bool,
}

/// Starts the supervision tree with an open log.
///
/// # Errors
/// A state folder that is corrupted, newer than the program, or in use; a catalogue that cannot be
/// served.
pub async fn start_runtime(
    settings: &Settings,
    parts: RuntimeParts,
    node_id: u64,
) -> Result<Handle, NodeError> {
    let RuntimeParts { log, blobs, peers, compiled, is_drill } = parts;
    let data_dir = PathBuf::from(&settings.node.data_dir);
    let store = verdict_store::Store::open_for_node(&settings.archive, Some(&data_dir));
    let mut options = RuntimeOptions::from_settings(data_dir, log, settings);
    options.archive = store.map_err(|fault| NodeError::Settings([fault].into_iter().collect()))?;
    (options.blobs, options.peers) = (Some(blobs), peers);
    options.compiled = compiled;
    options.is_drill = is_drill;
    let beyond = |_| NodeError::Process(format!("node id {node_id} is beyond 65535"));
    options.node_id = u16::try_from(node_id).map_err(beyond)?;
    let started = Runtime::start(options).await;
    let (handle, report) =
        started.map_err(|error: StartError| state_error(error.code(), &error))?;
    let measuring = handle.supervise(verdict_server::metrics::process::child(settings)).await;
    measuring.map_err(|error| NodeError::Process(error.to_string()))?;
    let journal = &report.journal;
    tracing::info!(
        segments = journal.segments,
        records_read = journal.records_read,
        torn_bytes = journal.torn_bytes,
        indexes_rebuilt = journal.indexes_rebuilt,
        window_series = journal.window_series,
        damage = journal.damage.len(),
        "the journal is open"
    );

    // A state file holds no records, and its read has logged the effect.
    let is_state_file = |name: &str| state_files::ALL.iter().any(|file| file.name == name);
    for damage in report.journal.damage.iter().filter(|damage| !is_state_file(&damage.file)) {
        let CorruptedRange { file, offset, bytes, records, detail } = damage;
        tracing::error!(
            file,
            offset,
            bytes,
            records,
            detail,
            "records of the journal cannot be read: check the disk; the node goes on without them"
        );
    }
    Ok(handle)
}
