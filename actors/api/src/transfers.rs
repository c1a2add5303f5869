//! Transfers of files in pieces, for files that are larger than one call may be.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ModelObject, Role, Route, Typed};

/// Purpose of a transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TransferPurpose {
    /// Upload of a model's folder.
    Model,
    /// Download of a backup.
    Backup,
}

/// A request to begin a transfer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TransferRequest {
    /// The purpose.
    pub purpose: TransferPurpose,
    /// Size of the tar stream in bytes; only with `model`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
}

/// A transfer that has begun.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BegunTransfer {
    /// Id of the transfer.
    pub id: String,
    /// Maximum size of a piece in bytes.
    pub piece_bytes_max: u64,
    /// Id of the node that has the transfer; `null` without a cluster.
    pub node_id: Option<u64>,
}

/// A piece of an upload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TransferPiece {
    /// Position of its first byte.
    pub offset: u64,
    /// Its bytes in base64; at most 131,072 bytes.
    #[schemars(length(max = 174_764))]
    pub data: String,
}

/// The response to a piece, or to the request to stage the uploaded model.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum PieceResponse {
    /// The piece was stored.
    Received(ReceivedBytes),
    /// The model is being staged.
    Staging(TransferId),
}

/// The number of bytes that a node has received.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReceivedBytes {
    /// Bytes received so far.
    pub received: u64,
}

/// The id of a transfer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TransferId {
    /// Id of the transfer.
    pub id: String,
}

/// The state of a transfer or, with an offset, a piece of it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum TransferResponse {
    /// The state.
    State(TransferState),
    /// A piece of a download.
    Piece(DownloadedPiece),
}

/// A piece of a download.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DownloadedPiece {
    /// Position of its first byte.
    pub offset: u64,
    /// Its bytes in base64; empty at the end.
    pub data: String,
}

/// The state of a transfer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum TransferState {
    /// The node is receiving pieces.
    Receiving {
        /// Bytes received so far.
        received: u64,
    },
    /// The node is processing the file.
    Working,
    /// The transfer succeeded. A backup can now be read.
    Done {
        /// Size of the file in bytes.
        bytes: u64,
        /// The result.
        result: TransferResult,
    },
}

/// The result of a transfer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum TransferResult {
    /// The backup.
    Backup(BackupSummary),
    /// The staged model: the value for its object.
    Model(Box<ModelObject>),
}

/// A backup that can be read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupSummary {
    /// SHA-256 of the file in hexadecimal digits.
    pub sha256: String,
    /// The revision of the catalogue.
    pub revision: u64,
    /// Id of the cluster.
    pub cluster_id: String,
}

/// The transfer of [`SEND_PIECE`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UploadParameters {
    /// Id of the transfer. `:stage` after it stages the uploaded model.
    #[schemars(length(min = 26, max = 32))]
    pub id: String,
}

/// The transfer of [`READ_PIECE`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DownloadParameters {
    /// Id of the transfer.
    #[schemars(length(min = 26, max = 26))]
    pub id: String,
    /// Position of the requested piece; the state of the transfer if absent.
    pub offset: Option<u64>,
}

/// The transfer of [`END_TRANSFER`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TransferParameters {
    /// Id of the transfer.
    #[schemars(length(min = 26, max = 26))]
    pub id: String,
}

/// Begin of a transfer.
pub const BEGIN_TRANSFER: Typed<(), TransferRequest, BegunTransfer> = Route::post(
    "/v1/admin/transfers",
    "begin_transfer",
    "Begins an upload of a model's folder, or creates a backup for download.",
)
.role(Role::Editor)
.counted_as("/v1/admin")
.body()
.returns("The transfer.")
.refuses(&[404]);

/// Upload of a piece.
pub const SEND_PIECE: Typed<UploadParameters, TransferPiece, PieceResponse> =
    Route::post("/v1/admin/transfers/{id}", "send_piece", "Writes a piece of an upload.")
        .describe(
            "With `:stage` after the id, the uploaded model is staged for use in a change set. \
             The transfer's state shows when it is ready.",
        )
        .role(Role::Editor)
        .counted_as("/v1/admin")
        .parameters()
        .body()
        .returns("The number of received bytes.")
        .refuses(&[404]);

/// State of a transfer, or download of a piece.
pub const READ_PIECE: Typed<DownloadParameters, (), TransferResponse> = Route::get(
    "/v1/admin/transfers/{id}",
    "read_piece",
    "Returns the state of a transfer or, with an offset, a piece of it.",
)
.role(Role::Editor)
.counted_as("/v1/admin")
.parameters()
.returns("The state, or a piece.")
.refuses(&[404, 413, 422]);

/// End of a transfer.
pub const END_TRANSFER: Typed<TransferParameters, (), TransferId> = Route::delete(
    "/v1/admin/transfers/{id}",
    "end_transfer",
    "Ends a transfer and deletes its file.",
)
.role(Role::Editor)
.counted_as("/v1/admin")
.parameters()
.returns("The transfer has ended.")
.refuses(&[404]);
