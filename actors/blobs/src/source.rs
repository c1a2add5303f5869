//! Interface to the nodes from which missing blobs are fetched.

use verdict_config::model::ModelFile;

/// Maximum size in bytes of a piece.
pub const PIECE_BYTES_MAX: usize = 1 << 20;

/// Reason why a node provided no data.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SourceError {
    /// The node is unreachable or does not have the blob.
    #[error("{0}")]
    Unavailable(String),
    /// The node sent an invalid response, for example one of another kind.
    #[error("{0}")]
    Invalid(String),
}

/// Access to other nodes' blobs, piece by piece. Blocking. The store verifies all data against the
/// requested hash.
pub trait BlobSource: Send + Sync {
    /// Returns the nodes to ask, in order of preference.
    fn nodes(&self) -> Vec<u64>;

    /// Returns the file list of a model folder.
    ///
    /// # Errors
    /// The node is unreachable or does not have the folder.
    fn describe(&self, node_id: u64, hash: &str) -> Result<Vec<ModelFile>, SourceError>;

    /// Returns at most [`PIECE_BYTES_MAX`] bytes of a file in a model folder from `offset` on; none
    /// beyond its end.
    ///
    /// # Errors
    /// The errors of [`BlobSource::describe`].
    fn file_piece(
        &self,
        node_id: u64,
        hash: &str,
        path: &str,
        offset: u64,
    ) -> Result<Vec<u8>, SourceError>;

    /// Returns a piece of an object's value, as [`BlobSource::file_piece`].
    ///
    /// # Errors
    /// The errors of [`BlobSource::describe`].
    fn object_piece(&self, node_id: u64, hash: &str, offset: u64) -> Result<Vec<u8>, SourceError>;
}
