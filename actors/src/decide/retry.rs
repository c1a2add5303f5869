//! Retries of requests that another node has decided.
//!
//! Batches of windows announce which member decided a `request_id`. Only that member has the
//! record, so this node asks it. A retry that overtakes the batch is decided twice, and the journal
//! takes the later event out of the windows. No batch announces the decisions of a restored cluster,
//! so they are found in the inherited journals.

use std::time::{Duration, Instant};

use verdict_config::definition::RecordMode;
use verdict_journal::RequestGuard;

use super::Decision;
use crate::error::RuntimeError;
use crate::recording::{Recording, RequestTurn};
use crate::windows::peers::{FirstResponse, Retry};

impl Decision<'_> {
    /// Returns the first decision if another node made one, and else the reservation.
    pub(super) async fn find_elsewhere(
        &self,
        mut guard: RequestGuard,
        request_id: &str,
        body_sha256: [u8; 32],
    ) -> Result<RequestTurn, RuntimeError> {
        let (peers, flow) = (&self.core.window_peers, &self.served.flow);
        let announced = || self.core.recording.journal.decided_elsewhere(flow.name(), request_id);
        let first = if peers.is_alone() { None } else { announced() };
        let Some((first, source)) = first.and_then(|it| Some((it, peers.first_decisions()?)))
        else {
            let inherited: Vec<_> = self.core.journals.inherited.read().values().cloned().collect();
            for old in inherited.into_iter().map(|journal| Recording { journal }) {
                if let Some(response) = old.known_response(flow.name(), request_id, &body_sha256)? {
                    return Ok(RequestTurn::Decided(Box::new(response)));
                }
            }
            return Ok(RequestTurn::Reserved(guard));
        };
        let node_id = first.origin;
        let is_member = peers.roster().iter().any(|peer| peer.node_id == node_id);
        // A removed member never returns, so an error would only repeat itself.
        if is_member {
            let retry = Retry {
                flow: flow.name().to_string(),
                request_id: request_id.to_owned(),
                body_sha256,
            };
            // A new decision may need the other half of the time.
            let limit = Duration::from_millis(peers.settings().retry_timeout_ms)
                .min(self.timing.deadline.saturating_duration_since(Instant::now()) / 2);
            let fetched = tokio::time::timeout(limit, source.fetch(node_id, retry)).await;
            match fetched.unwrap_or_else(|_| Err(format!("no response within {limit:?}"))) {
                Ok(FirstResponse::Found(response)) => return Ok(RequestTurn::Decided(response)),
                Ok(FirstResponse::Conflict) => {
                    return Err(RuntimeError::RequestIdConflict(request_id.to_owned()));
                }
                Ok(FirstResponse::Unknown) => return Ok(RequestTurn::Reserved(guard)),
                Err(detail) if flow.record_mode() == RecordMode::Durable => {
                    return Err(RuntimeError::FirstDecisionAway { node_id, detail });
                }
                Err(detail) => tracing::debug!(node_id, detail, "a retry is decided again"),
            }
        }
        guard.mark_repeat();
        Ok(RequestTurn::Reserved(guard))
    }
}
