//! Transfer of data that is too long for one call, in pieces: a model's folder to a node, or a
//! backup from a node. Pure.
//!
//! ```text
//! begin(model, bytes) ─> id      begin(backup) ─> id
//! send(id, offset, data) ...     state(id) until done: bytes, sha256
//! stage(id), state(id): object   read(id, offset) ...
//! end(id)                        end(id)
//! ```
//!
//! A transfer belongs to the node that began it and to the key that requested it. Each piece may be
//! sent or read again. Data is base64, because requests and responses are JSON.

use serde::{Deserialize, Serialize};
pub use verdict_api::TransferPurpose;
use verdict_api::{self as api, RouteCall};
use verdict_config::settings::Role;

/// A step of a transfer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "step", rename_all = "snake_case", deny_unknown_fields)]
pub enum Transfer {
    /// Begins a transfer.
    Begin {
        /// Purpose of the transfer.
        purpose: TransferPurpose,
        /// Number of bytes to send; only for a model's folder, as a tar stream.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        bytes: Option<u64>,
    },
    /// Sends a piece.
    Send {
        /// Id of the transfer.
        id: String,
        /// Offset of the piece in bytes.
        offset: u64,
        /// Bytes of the piece as base64; at most `piece_bytes_max` from the response to `begin`.
        data: String,
    },
    /// Prepares the sent data, so that a change set can refer to it.
    Stage {
        /// Id of the transfer.
        id: String,
    },
    /// Returns the progress.
    State {
        /// Id of the transfer.
        id: String,
    },
    /// Reads a piece.
    Read {
        /// Id of the transfer.
        id: String,
        /// Offset of the piece in bytes.
        offset: u64,
    },
    /// Ends a transfer.
    End {
        /// Id of the transfer.
        id: String,
    },
}

impl Transfer {
    /// Returns the declaration of the route that handles the step.
    #[must_use]
    pub const fn declaration(&self) -> &'static api::Route {
        match self {
            Self::Begin { .. } => &api::BEGIN_TRANSFER.route,
            Self::Send { .. } | Self::Stage { .. } => &api::SEND_PIECE.route,
            Self::State { .. } | Self::Read { .. } => &api::READ_PIECE.route,
            Self::End { .. } => &api::END_TRANSFER.route,
        }
    }

    /// Returns the weakest role that may send the step. Later steps are limited to the operator who
    /// began the transfer.
    #[must_use]
    pub fn required_role(&self) -> Role {
        match self {
            Self::Begin { purpose: TransferPurpose::Backup, .. } => Role::Operator,
            _ => self.declaration().access.role().unwrap_or(Role::Editor),
        }
    }

    /// Returns the call of the HTTP route that handles the step.
    #[must_use]
    pub fn route(&self) -> RouteCall {
        match self {
            Self::Begin { purpose, bytes } => {
                let request = api::TransferRequest { purpose: *purpose, bytes: *bytes };
                api::BEGIN_TRANSFER.call(&()).body(&request).into()
            }
            Self::Send { id, offset, data } => {
                let piece = api::TransferPiece { offset: *offset, data: data.clone() };
                api::SEND_PIECE.call(&api::UploadParameters { id: id.clone() }).body(&piece).into()
            }
            Self::Stage { id } => {
                let call = api::SEND_PIECE.call(&api::UploadParameters { id: id.clone() });
                RouteCall::from(call.verb("stage")).body(&serde_json::Map::new())
            }
            Self::State { id } => api::READ_PIECE
                .call(&api::DownloadParameters { id: id.clone(), offset: None })
                .into(),
            Self::Read { id, offset } => {
                let offset = Some(*offset);
                api::READ_PIECE.call(&api::DownloadParameters { id: id.clone(), offset }).into()
            }
            Self::End { id } => {
                api::END_TRANSFER.call(&api::TransferParameters { id: id.clone() }).into()
            }
        }
    }
}
