//! Snapshot files. They are written, synced and renamed, so that each is complete or absent.
//!
//! ```text
//!   VERDICTX | SHA-256 of the rest | length u32, envelope: log id, members, cluster | catalogue
//! ```

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::replicated_state::{ClusterState, ReplicatedState};
use super::types::{LogId, StoredMembership};
use super::wire::{LogIdV1, MembersV1};
use crate::catalogue::{Bytes, SNAPSHOT_BYTES_MAX, decode_snapshot, encode_snapshot};
use crate::checkpoints::{CHECKPOINTS_BYTES_MAX, Checkpoints};
use crate::command::{EnvelopeError, decode, open, seal};
use crate::digest::ContentHash;
use crate::error::{LogError, Unreadable};
use crate::migrations::state as migration;
use crate::state_folder::{io_error, write_whole};
use crate::unit_key::UnitKey;

const MAGIC: [u8; 8] = *b"VERDICTX";
const META_MAGIC: [u8; 4] = *b"VDRS";
const META_VERSION: u16 = 2;
const META_BYTES_MAX: usize = (16 << 20) + 2 * CHECKPOINTS_BYTES_MAX;
/// The longest snapshot file in bytes.
pub const FILE_BYTES_MAX: u64 = (SNAPSHOT_BYTES_MAX + META_BYTES_MAX + 64) as u64;

/// A snapshot on disk. The open handle retains its bytes while it is being sent, even if a newer
/// snapshot replaces the file.
#[derive(Debug, Clone)]
pub struct SnapshotFile {
    pub path: PathBuf,
    pub bytes: u64,
    file: Arc<File>,
}

impl SnapshotFile {
    pub fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let bytes = file.metadata()?.len();
        Ok(Self { path: path.to_owned(), bytes, file: Arc::new(file) })
    }

    /// Creates an empty file for a snapshot to be received.
    pub fn create(path: &Path) -> io::Result<Self> {
        let file = File::options().read(true).write(true).create(true).truncate(true).open(path)?;
        Ok(Self { path: path.to_owned(), bytes: 0, file: Arc::new(file) })
    }

    /// Appends the next received chunk.
    pub fn append(&mut self, data: &[u8]) -> io::Result<()> {
        self.file.write_all_at(data, self.bytes)?;
        self.bytes += data.len() as u64;
        Ok(())
    }

    /// Reads at most `length` bytes from `offset` on.
    pub fn read_chunk(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        let left = usize::try_from(self.bytes.saturating_sub(offset)).unwrap_or(usize::MAX);
        let mut chunk = vec![0; left.min(length)];
        self.file.read_exact_at(&mut chunk, offset)?;
        Ok(chunk)
    }

    /// Reads the whole file.
    pub fn read(&self) -> io::Result<Vec<u8>> {
        if self.bytes > FILE_BYTES_MAX {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the snapshot is larger than allowed",
            ));
        }
        self.read_chunk(0, usize::MAX)
    }
}

#[derive(Serialize, Deserialize)]
struct MetaV1 {
    last: Option<LogIdV1>,
    members: MembersV1,
    cluster_id: String,
    version: u16,
    next_node_id: u64,
    pending: Vec<(u64, String)>,
}

/// Version 2 adds the key for hashes of units, and the checkpoints.
#[derive(Serialize, Deserialize)]
struct MetaV2 {
    meta: MetaV1,
    unit_key: Option<[u8; 16]>,
    checkpoints: Vec<(String, Bytes)>,
}

pub fn name(index: u64) -> String {
    format!("{SNAPSHOT}-{index:020}.vraft")
}

/// Encodes a state as a snapshot.
pub fn encode(state: &ReplicatedState) -> Result<Vec<u8>, EnvelopeError> {
    let cluster = &state.cluster;
    let meta = MetaV1 {
        last: state.last_applied.as_ref().map(LogIdV1::from),
        members: (&state.members).into(),
        cluster_id: cluster.cluster_id.clone(),
        version: state.catalogue.version,
        next_node_id: cluster.next_node_id,
        pending: cluster.pending.iter().map(|(id, request)| (*id, request.clone())).collect(),
    };
    let unit_key = cluster.unit_key.map(|key| key.0);
    let cases = cluster.checkpoints.cases().0.iter().map(|(name, value)| (name.as_str(), value));
    let checkpoints: Vec<_> = (cluster.checkpoints.iter().chain(cases))
        .map(|(name, value)| (name.to_owned(), Bytes(Arc::clone(value))))
        .collect();
    let meta = seal(META_MAGIC, META_VERSION, &MetaV2 { meta, unit_key, checkpoints })?;
    let length = u32::try_from(meta.len()).unwrap_or(u32::MAX);
    let catalogue = encode_snapshot(&state.catalogue)?;
    let mut body = Vec::with_capacity(4 + meta.len() + catalogue.len());
    body.extend_from_slice(&length.to_le_bytes());
    body.extend_from_slice(&meta);
    body.extend_from_slice(&catalogue);
    let mut bytes = MAGIC.to_vec();
    bytes.extend_from_slice(&ContentHash::of(&body).0);
    bytes.append(&mut body);
    Ok(bytes)
}

/// Decodes a state.
///
/// # Errors
/// The bytes are corrupted or come from a newer program. The SHA-256 distinguishes the two cases.
pub fn decode_state(bytes: &[u8]) -> Result<ReplicatedState, Unreadable> {
    let corruption = |detail: &str| Unreadable::Damaged(detail.to_owned());
    let truncated = || corruption("it is cut off");
    let rest = bytes
        .strip_prefix(&MAGIC)
        .ok_or_else(|| corruption("it does not begin as a snapshot does"))?;
    let (hash, body) = rest.split_first_chunk::<32>().ok_or_else(truncated)?;
    if ContentHash::of(body).0 != *hash {
        return Err(corruption("its checksum does not match"));
    }
    let (length, rest) = body.split_first_chunk::<4>().ok_or_else(truncated)?;
    let length = u32::from_le_bytes(*length) as usize;
    let (meta, catalogue) = rest.split_at_checked(length).ok_or_else(truncated)?;
    let (format, meta) = open(META_MAGIC, META_VERSION, META_BYTES_MAX, meta)?;
    let MetaV2 { meta, unit_key, checkpoints: stored } = match format {
        1 => MetaV2 { meta: decode(meta)?, unit_key: None, checkpoints: Vec::new() },
        _ => decode(meta)?,
    };
    let mut checkpoints = Checkpoints::default();
    for (name, value) in stored {
        checkpoints.set(&name, Some(value.0)).map_err(EnvelopeError::Payload)?;
    }
    migration::check_known(meta.version)?;
    let cluster = ClusterState {
        cluster_id: meta.cluster_id,
        next_node_id: meta.next_node_id,
        pending: meta.pending.into_iter().collect(),
        unit_key: unit_key.map(UnitKey),
        checkpoints,
    };
    Ok(ReplicatedState {
        last_applied: meta.last.map(LogId::from),
        members: StoredMembership::try_from(meta.members)?,
        cluster,
        catalogue: Arc::new(decode_snapshot(catalogue)?.at_version(meta.version)),
    })
}

pub fn write(folder: &Path, index: u64, bytes: &[u8]) -> Result<SnapshotFile, LogError> {
    let name = name(index);
    write_whole(folder, &name, bytes)?;
    let path = folder.join(name);
    SnapshotFile::open(&path).map_err(|source| io_error(&path, source))
}

/// The prefix of snapshot names.
pub const SNAPSHOT: &str = "snapshot";
/// The prefix of copy names.
pub const COPY: &str = "copy";

pub fn copy_name(index: u64) -> String {
    format!("{COPY}-{index:020}.vraft")
}

/// Writes a copy of a snapshot that no older one could replace.
pub fn write_copy(folder: &Path, index: u64, bytes: &[u8]) -> Result<(), LogError> {
    write_whole(folder, &copy_name(index), bytes)
}

/// Reads a snapshot from a file. Returns the state and its bytes.
pub fn read(path: &Path) -> Result<Result<(ReplicatedState, Vec<u8>), Unreadable>, LogError> {
    let mut bytes = Vec::new();
    let mut file = File::open(path).map_err(|source| io_error(path, source))?;
    (&mut file)
        .take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)
        .map_err(|source| io_error(path, source))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Ok(Err(Unreadable::Damaged("beyond the limit".to_owned())));
    }
    Ok(decode_state(&bytes).map(|state| (state, bytes)))
}
