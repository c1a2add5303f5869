//! Blobs between members: fetching missing blobs, and preparing for a change.
//!
//! Blobs arrive in pieces of a megabyte over a separate connection. The store checks them against
//! the requested hash.

use serde::{Deserialize, Serialize};
use serde_bytes as as_bytes;
use tokio::runtime::Handle;
use verdict_actors::NodeBlobs;
use verdict_actors::readiness::{
    Preparation, PreparedFuture, ReadyPeers, RequiredBlobs, TrialFuture,
};
use verdict_blobs::{BlobInventory, BlobSource, SourceError, StoredBlob};
use verdict_compiler::FlowChange;
use verdict_config::model::ModelFile;
use verdict_consensus::{BlobRef, ContentHash, Proof, ProofV1};

use crate::topic::{Incoming, Senders, Topic};
use crate::trials::TrialRequest;
use crate::{Cluster, ClusterError};

/// The length of a chunk of a blob in bytes.
pub const BLOB_CHUNK_BYTES: usize = 1 << 20;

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

    fn request(&self, node_id: u64, request: &BlobRequest) -> Result<BlobResponse, SourceError> {
        let response = self.runtime.block_on(self.cluster.request(node_id, request));
        response.map_err(|error| SourceError::Unavailable(error.to_string()))
    }

    fn piece(&self, node_id: u64, request: &BlobRequest) -> Result<Vec<u8>, SourceError> {
        match self.request(node_id, request)? {
            BlobResponse::Chunk(bytes) => Ok(bytes),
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
        let describe = BlobRequest::DescribeFolder { hash: hash.to_owned() };
        let BlobResponse::Folder(files) = self.request(node_id, &describe)? else {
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
        self.piece(node_id, &BlobRequest::FolderChunk { hash, path, offset })
    }

    fn object_piece(&self, node_id: u64, hash: &str, offset: u64) -> Result<Vec<u8>, SourceError> {
        self.piece(node_id, &BlobRequest::ObjectChunk { hash: hash.to_owned(), offset })
    }
}

impl ReadyPeers for ClusterBlobs {
    fn prepare<'a>(&'a self, node_id: u64, needs: &'a RequiredBlobs) -> PreparedFuture<'a> {
        Box::pin(async move {
            let objects = needs.objects.iter().map(|object| (object.hash.0, object.bytes));
            let (models, objects) = (needs.models.clone(), objects.collect());
            let request = match &needs.proof {
                _ if self.cluster.is_voter() => BlobRequest::Prepare { models, objects },
                Some(proof) => BlobRequest::PrepareProved { models, objects, proof: proof.into() },
                None => return Err("a learner asks for this with a person's proof".to_owned()),
            };
            match self.cluster.request(node_id, &request).await {
                Ok(BlobResponse::Prepared(preparations)) => Ok(preparations),
                Ok(_) => Err("the answer is of another kind".to_owned()),
                Err(error) => Err(error.to_string()),
            }
        })
    }

    fn try_requests<'a>(
        &'a self,
        node_id: u64,
        change: &'a FlowChange,
        proof: Option<&'a Proof>,
    ) -> TrialFuture<'a> {
        Box::pin(async move {
            let proof = proof.filter(|_| !self.cluster.is_voter()).map(ProofV1::from);
            let request = TrialRequest { change: change.clone(), proof };
            self.cluster.request(node_id, &request).await.map_err(|error| error.to_string())
        })
    }
}

impl Cluster {
    /// Lists the blobs of another member.
    ///
    /// # Errors
    /// The member cannot be reached, or cannot read its store.
    pub async fn list_blobs_of(&self, node_id: u64) -> Result<NodeBlobs, ClusterError> {
        let response = self.request(node_id, &BlobRequest::ListBlobs).await?;
        let BlobResponse::Blobs { folders, objects, left_out } = response else {
            return Err(ClusterError::unexpected_response());
        };
        let loaded = folders.iter().filter(|(.., loaded)| *loaded);
        let loaded = loaded.map(|(hash, ..)| hash.clone()).collect();
        let folders = folders.into_iter().map(|(hash, bytes, _)| StoredBlob { hash, bytes });
        let objects = objects.into_iter().map(|(hash, bytes)| StoredBlob { hash, bytes });
        let held =
            BlobInventory { folders: folders.collect(), objects: objects.collect(), left_out };
        Ok(NodeBlobs { held, loaded })
    }
}

/// The requests about blobs.
#[derive(Clone, Serialize, Deserialize)]
pub enum BlobRequest {
    /// Lists the files of a model folder.
    DescribeFolder {
        /// The folder's content hash.
        hash: String,
    },
    /// Reads a chunk of a file in a model folder, at most [`BLOB_CHUNK_BYTES`] long.
    FolderChunk {
        /// The folder's content hash.
        hash: String,
        /// The file's path in the folder.
        path: String,
        /// The offset of the chunk in bytes.
        offset: u64,
    },
    /// Reads a chunk of an object's value, at most [`BLOB_CHUNK_BYTES`] long.
    ObjectChunk {
        /// The hash of the value, in hex.
        hash: String,
        /// The offset of the chunk in bytes.
        offset: u64,
    },
    /// Fetches, verifies, loads and warms what a change needs. The work continues after the
    /// response.
    Prepare {
        /// Content hashes of model folders.
        models: Vec<String>,
        /// Hashes and lengths of object values.
        objects: Vec<([u8; 32], u64)>,
    },
    /// Does the same as `Prepare`, on behalf of a person with this proof. Learners send it.
    PrepareProved {
        /// Content hashes of model folders.
        models: Vec<String>,
        /// Hashes and lengths of object values.
        objects: Vec<([u8; 32], u64)>,
        /// The person's proof.
        proof: ProofV1,
    },
    /// Lists the blobs of the called node: model folders and large object values.
    ListBlobs,
}

/// The responses of the topic `blobs`.
#[derive(Debug, Serialize, Deserialize)]
pub enum BlobResponse {
    /// The files of a folder: path, SHA-256 in hex, bytes.
    Folder(Vec<(String, String, u64)>),
    /// A chunk of a file. It is shorter at the end of the file.
    Chunk(#[serde(with = "as_bytes")] Vec<u8>),
    /// The progress of models, then of objects, in the order of the request.
    Prepared(Vec<Preparation>),
    /// The blobs of the node, sorted by hash.
    Blobs {
        /// Model folders: content hash in hex, bytes, whether it is loaded.
        folders: Vec<(String, u64, bool)>,
        /// Values of large objects: hash in hex, bytes.
        objects: Vec<(String, u64)>,
        /// The number of blobs that are not listed.
        left_out: u64,
    },
}

impl Topic for BlobRequest {
    type Feature = Cluster;
    const NAME: &'static str = "blobs";
    type Response = BlobResponse;

    fn senders(&self) -> Senders {
        match self {
            Self::Prepare { .. } => Senders::Voters,
            Self::DescribeFolder { .. }
            | Self::FolderChunk { .. }
            | Self::ObjectChunk { .. }
            | Self::PrepareProved { .. }
            | Self::ListBlobs => Senders::Members,
        }
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        let Incoming { from, cluster, runtime } = incoming;
        let prepare = |models, objects: Vec<([u8; 32], u64)>| {
            let object = |(hash, bytes)| BlobRef { hash: ContentHash(hash), bytes };
            let objects = objects.into_iter().map(object).collect();
            let needs = RequiredBlobs { models, objects, proof: None };
            BlobResponse::Prepared(runtime.models().prepare(&needs, Some(from)))
        };
        Ok(match self {
            Self::DescribeFolder { hash } => {
                let files = runtime.models().describe_model(hash).await?.into_iter();
                BlobResponse::Folder(
                    files.map(|file| (file.path, file.sha256, file.size)).collect(),
                )
            }
            Self::FolderChunk { hash, path, offset } => BlobResponse::Chunk(
                runtime.models().model_piece(hash, path, (offset, BLOB_CHUNK_BYTES)).await?,
            ),
            Self::ObjectChunk { hash, offset } => BlobResponse::Chunk(
                runtime.models().object_piece(hash, (offset, BLOB_CHUNK_BYTES)).await?,
            ),
            Self::Prepare { models, objects } => prepare(models, objects),
            Self::PrepareProved { models, objects, proof } => {
                cluster.require_known_person(from, &proof.into())?;
                prepare(models, objects)
            }
            Self::ListBlobs => {
                let NodeBlobs { held, loaded } = runtime.models().list_blobs().await?;
                let folder =
                    |StoredBlob { hash, bytes }| (hash.clone(), bytes, loaded.contains(&hash));
                BlobResponse::Blobs {
                    folders: held.folders.into_iter().map(folder).collect(),
                    objects: held.objects.into_iter().map(|blob| (blob.hash, blob.bytes)).collect(),
                    left_out: held.left_out,
                }
            }
        })
    }
}
