//! Retries of requests that another node has decided.
//!
//! Batches of windows announce which member decided a `request_id`. Only that member has the
//! record, so this node asks it. If it is silent, the retry reads the windows as its first attempt
//! did. A retry that overtakes the batch is decided twice, and the journal takes the later event out
//! of the windows. The heir of a journal announces its requests, and responds for it.

use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use verdict_config::definition::RecordMode;
use verdict_journal::{DecisionId, RequestGuard};

use super::Decision;
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::recording::{DecisionResponse, Recording, RequestTurn};
use crate::retries::{FirstResponse, Retry};

impl RuntimeCore {
    /// Returns the response to a request that an inherited journal has.
    pub(crate) fn inherited_response(
        &self,
        flow: &str,
        request_id: &str,
        body_sha256: &[u8; 32],
    ) -> Result<Option<DecisionResponse>, RuntimeError> {
        let inherited: Vec<_> = self.journals.inherited.read().values().cloned().collect();

        for old in inherited.into_iter().map(|journal| Recording { journal }) {
            if let Some(response) = old.known_response(flow, request_id, body_sha256)? {
                return Ok(Some(response));
            }
        }
        Ok(None)
    }
}

impl Decision<'_> {
    /// Prepares what batches will announce of a decision.
    pub(super) fn prepare_announcement(&self, id: DecisionId, guard: &RequestGuard) {
        let Some(request) = self.shared_request else { return };
        if guard.is_replacement() {
            self.core.recording.journal.windows().forget_first_decision(request);
        }
        if !self.core.windows.peers.is_alone() {
            self.core.windows.peers.readings.add_own(id, self.shared_body(), &self.readings);
        }
    }

    /// Returns the first decision if another node made one, and else the reservation.
    pub(super) async fn find_elsewhere(
        &self,
        mut guard: RequestGuard,
        request_id: &str,
        body_sha256: [u8; 32],
    ) -> Result<RequestTurn, RuntimeError> {
        let (peers, flow) = (&self.core.windows.peers, &self.served.flow);
        let (store, now) =
            (self.core.recording.journal.windows(), verdict_supervision::clock::now());
        let first = self.shared_request.and_then(|request| store.first_decision(request, now));
        let first = first.filter(|first| !first.is_inherited());
        let first = first.and_then(|first| Some((first, self.core.first_decisions.get()?)));

        if first.as_ref().is_none_or(|(first, _)| !peers.is_member(first.origin))
            && let Some(response) =
                self.core.inherited_response(flow.name(), request_id, &body_sha256)?
        {
            return Ok(RequestTurn::Decided(Box::new(response)));
        }

        let retry = || Retry {
            flow: flow.name().to_string(),
            request_id: request_id.to_owned(),
            body_sha256,
        };
        let Some((first, source)) = first else {
            if self.shared_request.is_some_and(|it| store.is_first_decision_forgotten(it))
                && let Some(response) = self.ask_heirs(retry).await
            {
                return Ok(RequestTurn::Decided(response));
            }
            return Ok(RequestTurn::Reserved(guard));
        };

        let announced = peers.readings.of_decision(DecisionId(first.decision));
        if announced.is_some_and(|(body, _)| body != self.shared_body()) {
            return Err(RuntimeError::RequestIdConflict(request_id.to_owned()));
        }
        let node_id = first.origin;
        // A removed member never returns, so an error would only repeat itself.
        if !peers.is_member(node_id) {
            if let Some(response) = self.ask_heirs(retry).await {
                return Ok(RequestTurn::Decided(response));
            }
            guard.mark_repeat();
            return Ok(RequestTurn::Reserved(guard));
        }

        let limit = self.retry_timeout();
        // A batch would otherwise wait for a silent node once for each of its items.
        let silence = Duration::from_millis(peers.settings().partial_after_ms).max(limit);
        let fetched = match peers.lag_of(node_id).filter(|lag| *lag > silence) {
            Some(lag) => Ok(Err(format!("no batch of windows for {lag:.0?}"))),
            None => tokio::time::timeout(limit, source.fetch(node_id, retry())).await,
        };
        match fetched.unwrap_or_else(|_| Err(format!("no response within {limit:?}"))) {
            Ok(FirstResponse::Found(response)) => return Ok(RequestTurn::Decided(response)),
            Ok(FirstResponse::Conflict) => {
                return Err(RuntimeError::RequestIdConflict(request_id.to_owned()));
            }
            Ok(FirstResponse::Unknown) => guard.mark_replacement(),
            Err(detail) if flow.record_mode() == RecordMode::Durable => {
                return Err(RuntimeError::FirstDecisionAway { node_id, detail });
            }
            Err(detail) => {
                tracing::debug!(node_id, detail, "a retry is decided again");
                guard.mark_repeat();
            }
        }
        Ok(RequestTurn::Reserved(guard))
    }

    /// Asks all members for a removed member's decision, which its heir may not have announced yet.
    async fn ask_heirs(&self, retry: impl Fn() -> Retry) -> Option<Box<DecisionResponse>> {
        let source = self.core.first_decisions.get()?;
        let roster = self.core.windows.peers.roster();
        let mut responses: FuturesUnordered<_> =
            roster.iter().map(|member| source.fetch(member.node_id, retry())).collect();

        let first_found = async {
            while let Some(response) = responses.next().await {
                if let Ok(FirstResponse::Found(response)) = response {
                    return Some(response);
                }
            }
            None
        };
        tokio::time::timeout(self.retry_timeout(), first_found).await.ok()?
    }

    /// A new decision may need the other half of the time that is left.
    fn retry_timeout(&self) -> Duration {
        Duration::from_millis(self.core.windows.peers.settings().retry_timeout_ms)
            .min(self.timing.deadline.saturating_duration_since(Instant::now()) / 2)
    }
}
