//! Requests of this node to other members: fetching missing blobs, and preparing for a change.
//!
//! Blobs arrive in pieces of a megabyte over a separate connection. The store checks them against
//! the requested hash.

use tokio::runtime::Handle;
use verdict_actors::blobs::{BlobSource, SourceError};
use verdict_actors::readiness::{PreparedFuture, ReadyPeers, RequiredBlobs};
use verdict_config::model::ModelFile;
use verdict_consensus::peers::{NodeRequest, NodeResponse};

use crate::Cluster;

/// The other members as a source of blobs. Blocking calls run their requests on `runtime`.
pub struct ClusterBlobs {
    cluster: Cluster,
    runtime: Handle,
}

impl ClusterBlobs {
    /// Creates the source; requests run on `runtime`.
    #[must_use]
    pub const fn new(cluster: Cluster, runtime: Handle) -> Self {
        Self { cluster, runtime }
    }

    fn request(&self, node_id: u64, request: &NodeRequest) -> Result<NodeResponse, SourceError> {
        let response = self.runtime.block_on(self.cluster.request(node_id, request));
        response.map_err(|error| SourceError::Unavailable(error.to_string()))
    }

    fn piece(&self, node_id: u64, request: &NodeRequest) -> Result<Vec<u8>, SourceError> {
        match self.request(node_id, request)? {
            NodeResponse::Chunk(bytes) => Ok(bytes),
            _ => Err(of_another_kind()),
        }
    }
}

fn of_another_kind() -> SourceError {
    SourceError::Invalid("the answer is of another kind".to_owned())
}

impl BlobSource for ClusterBlobs {
    fn nodes(&self) -> Vec<u64> {
        self.cluster.placement().holders_of_blob(self.cluster.node_id())
    }

    fn describe(&self, node_id: u64, hash: &str) -> Result<Vec<ModelFile>, SourceError> {
        let describe = NodeRequest::DescribeFolder { hash: hash.to_owned() };
        let NodeResponse::Folder(files) = self.request(node_id, &describe)? else {
            return Err(of_another_kind());
        };
        let file = |(path, sha256, size)| ModelFile { path, sha256, size };
        Ok(files.into_iter().map(file).collect())
    }

    fn file_piece(
        &self,
        node_id: u64,
        hash: &str,
        path: &str,
        offset: u64,
    ) -> Result<Vec<u8>, SourceError> {
        let (hash, path) = (hash.to_owned(), path.to_owned());
        self.piece(node_id, &NodeRequest::FolderChunk { hash, path, offset })
    }

    fn object_piece(&self, node_id: u64, hash: &str, offset: u64) -> Result<Vec<u8>, SourceError> {
        self.piece(node_id, &NodeRequest::ObjectChunk { hash: hash.to_owned(), offset })
    }
}

impl ReadyPeers for ClusterBlobs {
    fn prepare<'a>(&'a self, node_id: u64, needs: &'a RequiredBlobs) -> PreparedFuture<'a> {
        Box::pin(async move {
            let objects = needs.objects.iter().map(|object| (object.hash.0, object.bytes));
            let (models, objects) = (needs.models.clone(), objects.collect());
            let request = match &needs.proof {
                _ if self.cluster.is_voter() || !self.cluster.log().needs_proof() => {
                    NodeRequest::Prepare { models, objects }
                }
                Some(proof) => NodeRequest::PrepareProved { models, objects, proof: proof.into() },
                None => return Err("a learner asks for this with a person's proof".to_owned()),
            };
            match self.cluster.request(node_id, &request).await {
                Ok(NodeResponse::Prepared(preparations)) => Ok(preparations),
                Ok(_) => Err("the answer is of another kind".to_owned()),
                Err(error) => Err(error.to_string()),
            }
        })
    }
}
