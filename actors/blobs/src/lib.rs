//! Local blob store: model folders and large objects on disk, by content hash.
//!
//! ```text
//! blobs/HASH/model.json ...      a model folder: complete, synced, immutable
//! blobs/objects/HASH             the value of a large object, likewise
//! blobs/.staging-N/              being written; removed at the next start
//! blobs/.partial-HASH/           being fetched from another node; resumed after a restart
//! ```
//!
//! Incoming bytes are hashed as a stream and written under a temporary name. Every file and folder
//! is synced, and then the blob is renamed to its hash. So a blob under its hash is complete.
//!
//! Every load verifies the hash again, and a periodic check reads all that can be repaired
//! (`Handle::check_blobs`). A corrupted blob is fetched from another node. A blob that no retained
//! revision names is removed after an hour, the time that a client has between staging a folder and
//! proposing the change.

mod corruption;
mod fetch;
mod inventory;
mod objects;
mod source;
mod store;
mod writer;

pub use corruption::{PlaceProbe, PlaceStep};
pub use fetch::BlobCounts;
pub use inventory::{BlobInventory, INVENTORY_MAX, StoredBlob};
pub use source::{BlobSource, PIECE_BYTES_MAX, SourceError};
pub use store::{BlobStore, LogSpan};
pub use writer::{FolderWriter, Staged};

use std::collections::BTreeMap;
use std::io;
use std::path::{Component, Path};
use std::time::Duration;

use verdict_config::Code;
use verdict_config::model::{ModelFile, content_hash, sha256_hex};

/// Files of a model folder: relative path to bytes.
pub type Files = BTreeMap<String, Vec<u8>>;

/// Maximum files in a model folder.
pub const FILES_MAX: usize = 256;
/// Maximum size of a model folder in bytes.
pub const FOLDER_BYTES_MAX: u64 = 2 << 30;
/// Maximum size of an object's value in bytes.
pub const OBJECT_BYTES_MAX: u64 = verdict_consensus::STORED_BYTES_MAX;
/// How long the store keeps a blob that nothing references.
pub const UNREFERENCED_RETENTION: Duration = Duration::from_secs(3_600);

/// Error of the blob store.
#[derive(Debug, thiserror::Error)]
pub enum BlobError {
    /// The store does not have the blob, and no other node provided it.
    #[error("this node does not have the blob {0}, and no other node gave it")]
    Absent(String),
    /// The blob's content does not match its hash.
    #[error("the blob {hash} is corrupted: {detail}")]
    Corrupted {
        /// The expected hash.
        hash: String,
        /// The mismatch.
        detail: String,
    },
    /// The files are not a valid model folder.
    #[error("{0}")]
    Invalid(String),
    /// A disk error.
    #[error("the folder blobs of the state folder: {}", verdict_config::error_messages::plain_io_error(.0))]
    Io(#[from] io::Error),
}

impl BlobError {
    /// Returns the stable error code.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::Absent(_) => Code::ModelNotFound,
            Self::Corrupted { .. } => Code::StateDamaged,
            Self::Invalid(_) => Code::ModelInvalid,
            Self::Io(_) => Code::StorageFailed,
        }
    }

    /// Returns whether a retry may succeed.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        matches!(self, Self::Io(_))
    }
}

/// Returns the content hash of a model folder, as in the catalogue's model objects.
#[must_use]
pub fn hash_of(files: &Files) -> String {
    let describe = |(path, bytes): (&String, &Vec<u8>)| ModelFile {
        path: path.clone(),
        sha256: sha256_hex(bytes),
        size: bytes.len() as u64,
    };
    content_hash(&files.iter().map(describe).collect::<Vec<_>>())
}

fn is_hash(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// Checks a content hash. Hashes are file names, so this also rejects paths.
fn check_hash(hash: &str) -> Result<(), BlobError> {
    if is_hash(hash) {
        return Ok(());
    }
    let shown: String = hash.chars().take(80).collect();
    Err(BlobError::Invalid(format!("{shown:?} is no content hash")))
}

/// Checks the number, sizes and paths of a folder's files.
fn check_shape(files: &[ModelFile]) -> Result<(), BlobError> {
    if files.is_empty() || files.len() > FILES_MAX {
        let text = format!("a model folder has 1 to {FILES_MAX} files, got {}", files.len());
        return Err(BlobError::Invalid(text));
    }
    let bytes = files.iter().fold(0u64, |sum, file| sum.saturating_add(file.size));
    check_bytes(bytes)?;
    files.iter().try_for_each(|file| check_path(&file.path))
}

fn check_bytes(bytes: u64) -> Result<(), BlobError> {
    if bytes > FOLDER_BYTES_MAX {
        let text = format!("a model folder has at most {FOLDER_BYTES_MAX} bytes, got {bytes}");
        return Err(BlobError::Invalid(text));
    }
    Ok(())
}

fn check_path(path: &str) -> Result<(), BlobError> {
    let inside =
        Path::new(path).components().all(|component| matches!(component, Component::Normal(_)));
    if path.is_empty() || path.len() > 255 || !inside {
        let shown: String = path.chars().take(80).collect();
        return Err(BlobError::Invalid(format!("{shown:?} is no path within a folder")));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
