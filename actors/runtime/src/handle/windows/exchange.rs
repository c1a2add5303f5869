//! The runtime's side of the exchange of windows between members.

use std::sync::Arc;

use verdict_journal::Journal;
use verdict_window_counts::peers::WindowPeers;

use crate::error::RuntimeError;
use crate::handle::parts::Windows;
use crate::recording::RequestTurn;
use crate::retries::{FirstDecisions, FirstResponse, Retry};

impl<'a> Windows<'a> {
    /// Returns the other members as sources of window counts.
    #[must_use]
    pub fn window_peers(self) -> &'a Arc<WindowPeers> {
        &self.core.windows.peers
    }

    /// Returns the journal, whose windows the members exchange.
    #[must_use]
    pub fn window_journal(self) -> &'a Journal {
        &self.core.recording.journal
    }

    /// Takes the events of own decisions that another node made first out of their windows. Returns how
    /// many had events. Blocking.
    ///
    /// # Errors
    /// The disk fails. The next call tries again.
    pub fn remove_duplicates(self) -> Result<u64, RuntimeError> {
        Ok(self.core.windows.remove_duplicates()?)
    }

    /// Sets the way to the first decisions of other members. Only the first call has an effect.
    pub fn set_first_decisions(self, source: Arc<dyn FirstDecisions>) {
        drop(self.core.first_decisions.set(source));
    }

    /// Returns this node's response to a request that a client has repeated at another member.
    ///
    /// # Errors
    /// The journal cannot be read.
    pub async fn first_response(self, retry: &Retry) -> Result<FirstResponse, RuntimeError> {
        let Retry { flow, request_id, body_sha256 } = retry;
        match self.core.recording.reserve_request(flow, request_id, body_sha256).await {
            Ok(RequestTurn::Decided(mut response)) => {
                let mode =
                    self.core.serving.state().flows.get(flow).map(|it| it.flow.record_mode());
                let journal = &self.core.recording.journal;
                if mode == Some(verdict_config::definition::RecordMode::Durable)
                    && !self.core.copying.confirm_durable(journal, None).await
                {
                    response.mark_not_replicated();
                }
                Ok(FirstResponse::Found(response))
            }
            Ok(RequestTurn::Reserved(_)) => {
                match self.core.inherited_response(flow, request_id, body_sha256) {
                    Ok(Some(response)) => Ok(FirstResponse::Found(Box::new(response))),
                    Ok(None) => Ok(FirstResponse::Unknown),
                    Err(RuntimeError::RequestIdConflict(_)) => Ok(FirstResponse::Conflict),
                    Err(error) => Err(error),
                }
            }
            Err(RuntimeError::RequestIdConflict(_)) => Ok(FirstResponse::Conflict),
            Err(error) => Err(error),
        }
    }
}
