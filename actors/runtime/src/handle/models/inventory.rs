//! List of this node's blobs and loaded models.

use std::collections::BTreeSet;

use verdict_blobs::BlobInventory;

use super::staging::model_error;
use crate::error::RuntimeError;
use crate::handle::parts::Models;

/// The blobs of a node, and which of its models are loaded.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct NodeBlobs {
    /// Blobs on the disk.
    pub held: BlobInventory,
    /// Content hashes of the loaded model folders.
    pub loaded: BTreeSet<String>,
}

impl Models<'_> {
    /// Lists this node's blobs.
    ///
    /// # Errors
    /// `Model` for a disk error.
    pub async fn list_blobs(self) -> Result<NodeBlobs, RuntimeError> {
        self.handle
            .blocking("holdings", |core| {
                let held = core.blobs.inventory().map_err(model_error)?;
                let hashes = held.folders.iter().map(|folder| &folder.hash);
                let loaded = hashes.filter(|hash| core.inference.is_loaded(hash));
                Ok(NodeBlobs { loaded: loaded.cloned().collect(), held })
            })
            .await
    }
}
