//! Models and the blobs that the nodes store.
//!
//! A staged model is described by [`ModelObject`], the value for its object in the catalogue.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
pub use verdict_config::model::ModelObject;

use crate::{Area, Content, Deadline, Problem, Response, Role, Route, Typed};

/// The nodes that have loaded a model's folder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ModelReadiness {
    /// Content hash of the folder.
    pub content_hash: String,
    /// Every member.
    pub nodes: Vec<NodeReadiness>,
}

/// A node's readiness for a model.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeReadiness {
    /// Id of the node.
    pub node_id: u64,
    /// The node's region. A change waits only for the regions of the flows that it concerns.
    #[serde(default)]
    pub region: String,
    /// Whether the node is a voter.
    pub voter: bool,
    /// Whether the node is reachable. A change does not wait for an unreachable node.
    pub reachable: bool,
    /// Whether the node has fetched, verified, loaded and warmed the model.
    pub ready: bool,
    /// The reason if the node is not ready.
    pub reason: Option<String>,
}

/// The distribution of blobs over the nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BlobDistribution {
    /// Id of the node that responds.
    pub node_id: u64,
    /// The catalogue's models on this node.
    pub models: Vec<ServedModel>,
    /// The nodes that could be asked, by id.
    pub nodes: Vec<NodeBlobs>,
    /// The nodes that could not be asked.
    pub not_asked: Vec<UnreachedNode>,
}

/// A model of the catalogue on the node that responds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServedModel {
    /// Name of the model.
    pub model: String,
    /// Content hash of its folder.
    pub content_hash: String,
    /// Whether the model is loaded.
    pub loaded: bool,
}

/// The blobs of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeBlobs {
    /// Id of the node.
    pub node_id: u64,
    /// The catalogue's models.
    pub models: Vec<StoredModel>,
    /// Number of stored model folders.
    pub folders: u64,
    /// Their size in bytes.
    pub folder_bytes: u64,
    /// Content hashes of folders that no model refers to; at most 100.
    pub unnamed: Vec<String>,
    /// Number of stored large objects.
    pub objects: u64,
    /// Their size in bytes.
    pub object_bytes: u64,
    /// Number of blobs that the node's list omits.
    pub left_out: u64,
}

/// A model of the catalogue on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoredModel {
    /// Name of the model.
    pub model: String,
    /// Content hash of its folder.
    pub content_hash: String,
    /// Whether the node stores the folder.
    pub present: bool,
    /// Whether the model is loaded.
    pub loaded: bool,
}

/// A node that could not be asked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnreachedNode {
    /// Id of the node.
    pub node_id: u64,
    /// The reason.
    pub reason: String,
}

/// The model of [`GET_MODEL`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ModelParameters {
    /// The model's name; or a content hash and `:readiness`, for the nodes that have loaded the
    /// folder.
    #[schemars(length(min = 1, max = 80))]
    pub name: String,
}

/// Upload of a model.
pub const STAGE_MODEL: Typed<(), (), ModelObject> = Route::post(
    "/v1/models",
    "stage_model",
    "Stages a model folder and returns the value of the model's object.",
)
.describe("The body is a tar stream with the folder's files.")
.area(Area::Changing)
.role(Role::Editor)
.deadline(Deadline::Upload)
.contents(&[Content::bytes("application/octet-stream")])
.returns("The value of the model's object.")
.refuses(&[422]);

/// Download of a model.
pub const GET_MODEL: Typed<ModelParameters, (), ModelReadiness> =
    Route::get("/v1/models/{name}", "get_model", "Returns a model's folder as a tar stream.")
        .describe("With `CONTENT_HASH:readiness`, it returns which nodes have loaded the model.")
        .area(Area::Changing)
        .role(Role::Viewer)
        .deadline(Deadline::Upload)
        .counted_as("/v1/models")
        .parameters()
        .responds(
            Response::new(
                200,
                "The folder's files, or the nodes.",
                &[Content::bytes("application/x-tar"), Content::json::<ModelReadiness>()],
            ),
            &[],
        )
        .refuses(&[404]);

/// Distribution of blobs.
pub const BLOBS: Typed<(), (), BlobDistribution> = Route::get(
    "/v1/admin/blobs",
    "blobs",
    "Lists the blobs on each node: the catalogue's models, and other contents of the stores.",
)
.describe("Nodes that could not be asked are in `not_asked`, with the reason.")
.role(Role::Viewer)
.counted_as("/v1/admin")
.returns("The blobs of each node.")
.refuses(&[404]);

/// The model of [`INFER`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InferenceParameters {
    /// The name of a model or an alias, and `:infer`.
    #[schemars(length(min = 1, max = 80))]
    pub name: String,
}

/// Rows for a model.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct InferenceRequest {
    /// Objects with the model's columns. An absent column or `null` is a missing value.
    #[schemars(with = "Vec<Map<String, Json>>", length(max = 1000))]
    pub rows: Vec<Json>,
}

/// Outputs of a model.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct InferenceResponse {
    /// Name of the model in the catalogue, also if the request named an alias.
    pub model: String,
    /// Version of the model, for people.
    pub version: String,
    /// Content hash of the model's folder.
    pub content_hash: String,
    /// Name of the engine that ran the model.
    pub engine: String,
    /// One output per row, in order.
    pub outputs: Vec<RowOutput>,
    /// Positions of the rows, from 0, with a text that has more tokens than the model reads.
    #[serde(default)]
    pub cut_rows: Vec<usize>,
    /// Longest time that a row waited for a compute thread, in microseconds.
    pub queue_us: u64,
    /// Compute time of all rows, in microseconds; 0 if all outputs were cached.
    pub compute_us: u64,
}

/// Output of a model for one row.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum RowOutput {
    /// Scores.
    Scores {
        /// Probability of each label, or the score `anomaly`.
        scores: BTreeMap<String, f32>,
        /// Distance from the training data; `null` if the model measures none.
        distance: Option<f32>,
        /// Whether the row is unlike the training data; `null` if the model does not decide that.
        out_of_distribution: Option<bool>,
    },
    /// A vector.
    Embedding {
        /// The values.
        embedding: Vec<f32>,
    },
    /// The row has no output.
    Error {
        /// The reason.
        error: Problem,
    },
}

/// Outputs of a model.
pub const INFER: Typed<InferenceParameters, InferenceRequest, InferenceResponse> =
    Route::post("/v1/models/{name}", "infer", "Computes a model's outputs for rows, without a flow.")
        .describe(
            "The name is that of a model or an alias, and `:infer`. A row that fails has an error in \
             its place. The request is not recorded and causes no exposure. A key that is limited to \
             flows may ask the models that one of its flows can call.",
        )
        .area(Area::Deciding)
        .role(Role::Decider)
        .counted_as("/v1/models")
        .parameters()
        .body()
        .returns("The outputs, in the order of the rows.")
        .refuses(&[404]);
