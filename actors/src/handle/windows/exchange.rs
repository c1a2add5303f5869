//! The runtime's side of the exchange of windows between members.

use std::sync::Arc;

use verdict_journal::Journal;

use crate::error::RuntimeError;
use crate::handle::parts::Windows;
use crate::recording::RequestTurn;
use crate::windows::peers::{FirstResponse, Retry, WindowPeers};

impl<'a> Windows<'a> {
    /// Returns the other members as sources of window counts.
    #[must_use]
    pub fn window_peers(self) -> &'a Arc<WindowPeers> {
        &self.core.window_peers
    }

    /// Returns the journal, whose windows the members exchange.
    #[must_use]
    pub fn window_journal(self) -> &'a Journal {
        &self.core.recording.journal
    }

    /// Returns this node's response to a request that a client has repeated at another member.
    ///
    /// # Errors
    /// The journal cannot be read.
    pub async fn first_response(self, retry: &Retry) -> Result<FirstResponse, RuntimeError> {
        let Retry { flow, request_id, body_sha256 } = retry;
        match self.core.recording.reserve_request(flow, request_id, body_sha256).await {
            Ok(RequestTurn::Decided(response)) => Ok(FirstResponse::Found(response)),
            Ok(RequestTurn::Reserved(_)) => Ok(FirstResponse::Unknown),
            Err(RuntimeError::RequestIdConflict(_)) => Ok(FirstResponse::Conflict),
            Err(error) => Err(error),
        }
    }
}
